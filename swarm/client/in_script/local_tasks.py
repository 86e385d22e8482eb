"""Runs the units of a graph in this process, with the random streams that they would have on a node."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any, Final, final

from swarm.client.in_script.calls import Scratch, run_work
from swarm.client.in_script.inputs import UnitInputs
from swarm.client.in_script.items import split_here
from swarm.client.in_script.units import Role, Unit, Units
from swarm.client.jobs.task_errors import error_of
from swarm.client.specs.pickling.capture import seeded_generators
from swarm.client.specs.tasks import Call, Program
from swarm.client.state.sharing import Sharing, own_modules
from swarm.core.errors import SwarmError
from swarm.exec.runtime.failures import AttemptFailed, failure_of
from swarm.state import generators
from swarm.state.declarations import declared, is_among
from swarm.state.process_watch import ProcessWatch
from swarm.state.variables import VariableWatch, held_by, named_arguments
from swarm.wire.messages import ERROR_FUNCTION, INLINE_SIZE_MAX


@final
class LocalTasks:
    """Those of one graph.

    Args:
        salt: as in `GraphRules`.

    Attributes:
        streamed: by their ids, the generators from whose streams tasks have drawn.
    """

    def __init__(self, units: Units, sharing: Sharing, salt: bytes) -> None:
        self.inputs: Final = UnitInputs(units, sharing)
        self.streamed: Final[dict[int, Any]] = {}
        self._units: Final = units
        self._sharing: Final = sharing
        self._salt: Final = salt

    def run(self, unit: Unit, is_compared: bool = False, may_seed: bool = False) -> list[str]:
        """Run and end a unit; if it `is_compared`, return the labels of the variables that it has changed.

        One that `may_seed` gets the generators themselves. Raises GraphError if the graph is faulty.
        """
        changed: list[str] = []
        with contextlib.closing(Scratch()) as scratch:
            try:
                if unit.role is Role.SPLIT:
                    lists = [self.inputs.read(unit, node, 0) for node in unit.sources]
                    split_here(self._units, unit, lists[0] if lists else None)
                elif unit.work is None:
                    self._units.end(unit, [])
                else:
                    work = self._loaded(unit, scratch)
                    with contextlib.ExitStack() as stack:
                        if unit.role is Role.TASK and isinstance(work, Call):
                            stack.enter_context(self._seeding() if may_seed else self._streams(unit))
                        if is_compared:
                            stack.enter_context(self._comparing(unit, work, changed))
                        values = run_work(work, unit.name, scratch)
                    self._units.end(unit, values)
            except AttemptFailed as error:
                self._units.end(unit, None, error_of(error.failure, unit.name, ""))
        for source in unit.sources.values():
            release(source)
        return changed

    def _loaded(self, unit: Unit, scratch: Scratch) -> Call | Program:
        try:
            return self.inputs.for_script(unit, scratch)
        except (AttemptFailed, SwarmError):
            raise
        except Exception as error:  # unpickling runs the user's code
            prefix = f"the arguments of {unit.name!r} cannot be loaded: "
            raise AttemptFailed(failure_of(error, ERROR_FUNCTION, prefix)) from None

    @contextlib.contextmanager
    def _streams(self, unit: Unit) -> Iterator[None]:
        sharing, task = self._sharing, unit.node
        reached, given = sharing.generators_of(task.key)
        name = repr(task.key) if task.name() in sharing.repeated_names else unit.name
        started: list[tuple[Any, Any, Any]] = []
        for generator in {id(one): one for one in [*seeded_generators(), *reached, *given]}.values():
            start = before = generators.state_of(generator)
            if self._salt or not sharing.is_exact(task.key, generator):
                base = sharing.bases.setdefault(id(generator), generators.digest_of_state(before))
                start = generators.stream_state(generator, base, self._salt, name.encode())
                generators.set_state(generator, start)
            started.append((generator, before, start))
        try:
            yield
        finally:
            for generator, before, start in started:
                has_drawn = generators.state_of(generator) != start
                if start is not before:
                    self.streamed.update({id(generator): generator} if has_drawn else {})
                    generators.set_state(generator, before)
                elif has_drawn:
                    sharing.drawers[id(generator)] = task.key

    @contextlib.contextmanager
    def _seeding(self) -> Iterator[None]:
        known = {id(one): one for one in [*self._sharing.generators(), generators.shared_generator("random")]}
        before = {key: generators.state_of(one) for key, one in known.items()}
        try:
            yield
        finally:
            for key, generator in known.items():
                if generators.state_of(generator) != before[key]:
                    self._sharing.bases.pop(key, None)
                    self._sharing.drawers.pop(key, None)
                    generators.note_seeded(generator)

    @contextlib.contextmanager
    def _comparing(self, unit: Unit, work: Call | Program, changed: list[str]) -> Iterator[None]:
        assert isinstance(work, Call), "a command changes no variable"
        node = unit.node.key
        named = named_arguments(work.function, work.args, work.kwargs)
        if not (self.inputs.watched(unit) or node in self._sharing.has_shared_items):
            places = self._sharing.arguments.get(node, ())
            named = {name: named[name] for at, name in enumerate(named) if at in places or name in places}
        exempt = declared.union(self._sharing.private.get(node, ()))
        watch = VariableWatch(held_by(work.function) | named, own_modules(), (), exempt)
        process = ProcessWatch()
        process.begin()
        try:
            yield
        finally:
            labels = [one.label for one in [*watch.rebound(), *watch.mutated()]]
            labels += process.changes(watch.codes)
            changed += [label for label in labels if not is_among(label, declared)]


def release(unit: Unit) -> None:
    """Let go of a unit's large values if nobody needs them any more."""
    if unit.values and not unit.readers and not unit.is_kept:
        if any([one.stored is None or len(one.stored[0]) > INLINE_SIZE_MAX for one in unit.values]):
            unit.values = []
