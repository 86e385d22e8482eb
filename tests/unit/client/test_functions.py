"""How the functions of a job become tasks: each once, with what they refer to."""

from __future__ import annotations

import sys
from types import ModuleType
from typing import Any

import cloudpickle
import pytest

from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.task_errors import fresh
from swarm.core.errors import SwarmError
from swarm.serialization.source.python_needs import explain_need
from swarm.wire.messages import KIND_PYTHON
from tests.unit.client.client_harness import FakeOwner, arguments, call, take

factor = 2


class Scale:
    offset = 0

    def apply(self, x: int) -> int:
        return x * factor + self.offset


def scaled(x: int) -> int:
    return Scale().apply(x)


@pytest.fixture
def job() -> ClientJob:
    return ClientJob(b"j" * 10, {}, FakeOwner())


def test_functions_made_anew_each_time_travel_once(job: ClientJob) -> None:
    held = [call(job, lambda: 1), call(job, lambda: 1)]
    assert len(held) == 2
    kinds = [task.kind for task in take(job).tasks]
    assert kinds.count(KIND_PYTHON) == 2


def test_futures_in_closures_are_inputs_too(job: ClientJob) -> None:
    one = call(job, max, 1, 2)
    table = {"k": [one]}
    total = call(job, lambda x: (table, x), 5)
    spec = take(job).tasks[total.task]
    assert spec.inputs == [one.task, 0]
    assert spec.name == "<lambda>"
    (function, *rest), _ = arguments(spec.payload)
    assert function(*rest) == ({"k": [("input", 0)]}, 5)


def test_functions_without_source_are_pinned_to_this_python(job: ClientJob) -> None:
    space: dict[str, Any] = {"__name__": "__main__"}
    exec("def lost(): return None", space)

    def own() -> None:
        return None

    held = [call(job, space["lost"]), call(job, own), call(job, max, 1, 2)]
    tasks = take(job).tasks
    assert [tasks[future.task].options.python[:2] for future in held] == ["3.", "", ""]
    assert job.builder.task_name(held[2].task) == "max"
    why = explain_need(tasks[held[0].task].options.python)
    assert why.startswith("'lost' (<string>, line 1) has no matching source")


def test_a_function_travels_again_when_its_variables_have_other_values(
    job: ClientJob, monkeypatch: pytest.MonkeyPatch
) -> None:
    power = 1

    def own(x: int) -> int:
        return int(scaled(x) ** power)

    held = [call(job, own, 1), call(job, own, 2)]
    monkeypatch.setattr(f"{__name__}.factor", 3)
    held += [call(job, own, 1), call(job, own, 2)]
    monkeypatch.setattr(Scale, "offset", 1)
    held.append(call(job, own, 1))
    power = 2
    held.append(call(job, own, 1))
    tasks = take(job).tasks
    functions = [tasks[future.task].function for future in held]
    assert functions[0] == functions[1]
    assert functions[2] == functions[3]
    assert len(set(functions)) == 4


def test_a_function_travels_again_when_a_variable_of_its_module_has_another_value(
    job: ClientJob, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings: Any = ModuleType("own_settings")
    exec("SCALE = OFFSET = UNUSED = 1\ndef shifted(): return OFFSET", vars(settings))
    monkeypatch.setitem(sys.modules, "own_settings", settings)
    cloudpickle.register_pickle_by_value(settings)

    def own() -> object:
        return settings.SCALE * settings.shifted()

    held = [call(job, own)]
    for name in ("UNUSED", "SCALE", "OFFSET"):
        setattr(settings, name, 2)
        held.append(call(job, own))
    cloudpickle.unregister_pickle_by_value(settings)
    tasks = take(job).tasks
    functions = [tasks[future.task].function for future in held]
    assert [functions.index(function) for function in functions] == [0, 1, 2, 3]


def test_the_error_of_a_task_keeps_its_message_when_it_is_handed_out() -> None:
    class WordyError(Exception):
        def __init__(self, what: object) -> None:
            super().__init__(f"bad {what}")

    kept = SwarmError("task failed")
    kept.__cause__ = WordyError(1)
    assert str(fresh(kept).__cause__) == "bad 1"


@pytest.mark.parametrize(("holder", "field"), [("names", "by_task"), ("pending", "tasks")])
def test_an_interrupt_while_a_task_is_added_does_not_shift_the_others(
    job: ClientJob, holder: str, field: str
) -> None:
    state = getattr(job.builder, holder)
    plain = type(getattr(state, field))

    class Interrupting(plain):
        def append(self, item: object) -> None:
            raise KeyboardInterrupt

        def __setitem__(self, place: Any, item: object) -> None:
            raise KeyboardInterrupt

    held = [call(job, max, 1, 2)]
    setattr(state, field, Interrupting(getattr(state, field)))
    with pytest.raises(KeyboardInterrupt):
        call(job, max, 3, 4)
    setattr(state, field, plain(getattr(state, field)))
    held.append(call(job, max, 5, 6))
    tasks = take(job).tasks
    assert [arguments(tasks[future.task].payload)[0] for future in held] == [(1, 2), (5, 6)]
