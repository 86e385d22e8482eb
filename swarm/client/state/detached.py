"""Judges in advance what the tasks of a detached graph could report, since no `StateGuard` may hear them."""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from swarm.client.state.guard import EXAMPLES_MAX, kind_of, why_missed
from swarm.client.state.readers import Caller, Change
from swarm.serialization.serialize import function_name
from swarm.state.generators import generators_in
from swarm.state.global_uses import own_modules
from swarm.state.global_watch import Variable
from swarm.state.script_state import ARGUMENTS, CURE_FOR_DRAWS, ENVIRON
from swarm.state.slots import HELD, shown, slots_of, value_of

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask


def forbidden_uses(
    tasks: Sequence[GraphTask], functions: Sequence[object]
) -> Iterator[tuple[object, dict[Variable, str], dict[Variable, str]]]:
    """Yield functions with their `ScriptState.unchanged` and `undrawn`, given that of each task or None."""
    callers = _callers_of(functions)
    counts = Counter[Caller]()
    earlier = defaultdict[Caller, set[Caller]](set)
    ancestors: list[set[Caller]] = []  # of each task, with itself
    for task, caller in zip(tasks, callers, strict=True):
        ancestors.append(set[Caller]().union(*[ancestors[need] for need in task.needs]))
        if caller is not None:
            earlier[caller] |= ancestors[-1]
            ancestors[-1].add(caller)
            counts[caller] += 2 if task.fans_out() else 1
    for caller in counts:
        unchanged, undrawn = {}, {}
        later = [other for other in counts if caller in earlier[other]]
        beside = [other for other in counts if other not in earlier[caller]]
        beside = [other for other in beside if other is not caller or counts[caller] > 1]
        for variable in _variables_of(caller):
            change = Change(variable, caller)
            readers = itertools.chain(
                filter(change.is_missed_by, later), filter(change.is_continued_by, beside)
            )
            if reader := next(readers, None):
                unchanged[variable] = why_missed(reader.function, caller.function, variable)
            if generators_in(value_of(variable, caller.function)):
                if sum([count for other, count in counts.items() if change.is_missed_by(other)]) > 1:
                    undrawn[variable] = _why_repeated(caller.function, f"in {shown(variable)!r}")
        yield caller.function, unchanged, undrawn
    given = [generators_in(_arguments_of(task)) for task in tasks]
    uses = Counter([id(generator) for found in given for generator in found])
    for task, function, found in zip(tasks, functions, given, strict=True):
        if any([uses[id(generator)] > 1 or task.fans_out() for generator in found]):
            yield function, {}, {(ARGUMENTS, "", ""): _why_repeated(function, "among their arguments")}


def _callers_of(functions: Sequence[object]) -> list[Caller | None]:
    examples = defaultdict[int, list[Caller]](list)
    by_id: dict[int, Caller] = {}
    for function in functions:
        if function is not None and id(function) not in by_id:
            alike = examples[kind_of(getattr(function, "func", function))]
            if len(alike) < EXAMPLES_MAX:
                alike.append(Caller(function))
            by_id[id(function)] = alike[-1]
    return [by_id.get(id(function)) for function in functions]


def _variables_of(caller: Caller) -> list[Variable]:
    """Return those that a function may change."""
    slots = slots_of(caller.function, own_modules().values())
    found = {variable for variable in slots if variable[0] == HELD or caller.reach.uses(variable)}
    for code in [function.__code__ for function in caller.functions]:
        if "environ" in code.co_names:
            found.update([(*ENVIRON, text) for text in code.co_consts if isinstance(text, str)])
    return sorted(found)


def _arguments_of(task: GraphTask) -> object:
    work = task.attributes.get("task")
    return getattr(work, "args", ()), getattr(work, "kwargs", {})


def _why_repeated(function: object, place: str) -> str:
    who = f"{function_name(function)!r} and another task"
    return f"{who} draw the same numbers from the generator {place}; {CURE_FOR_DRAWS}"
