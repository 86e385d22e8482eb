"""Gives the random generators of a call their states, and notes what it does with them."""

from __future__ import annotations

import os
import sys
from typing import Any, NamedTuple, final

from swarm.state import generators
from swarm.state.generators import SHARED, Draw
from swarm.state.script_state import NO_RULES, CallRules, GraphRules, Report


class Source(NamedTuple):
    """A generator, the state that it has in the script with its digest, and its name in a `Report`."""

    generator: Any
    state: Any
    digest: bytes
    name: str


def source_of(generator: Any) -> Source:
    """Return a generator that has just been loaded."""
    digest = generators.digest_of_state(state := generators.state_of(generator))
    return Source(generator, state, digest, digest.hex())


@final
class TaskDraws:
    """Those of one executor.

    Attributes:
        started: the generators of the call in progress, each with the state that it has got.
    """

    def __init__(self) -> None:
        self.started: list[tuple[Source, Any]] = []
        self._seeds: dict[str, tuple[Any, bytes]] = {}
        self._graph = GraphRules()
        self._rules = NO_RULES
        self._task = ""
        self._stale = set(SHARED)  # their generators may have the state of an earlier program
        self._unseeded: dict[str, Any] = {}  # in a graph, the last states of the others
        self._begun: set[str] = set()

    def enter(self, seeds: dict[str, Any], graph: GraphRules) -> None:
        """Take the state of another script."""
        self._seeds = {module: (state, generators.digest_of_state(state)) for module, state in seeds.items()}
        self._graph = graph
        self._stale = set(SHARED)
        self._unseeded = {}

    def begin(self, task: str, rules: CallRules, reached: list[Source], given: list[Any]) -> None:
        """Come before a call, with the generators of its function and those among its arguments."""
        self._task = task
        self._rules = rules
        self._begun = set()
        self.take_new_modules()
        self.add(reached)
        for source in map(source_of, given):
            self._start(source, source.digest not in rules.streamed)

    def add(self, reached: list[Source]) -> None:
        """Take more generators of the function."""
        for source in reached:
            self._start(source, source.digest in self._rules.exact)

    def take_new_modules(self) -> None:
        """Start the generators of the modules that are loaded by now."""
        for module in SHARED:
            if module in sys.modules and module not in self._begun:
                if generator := generators.shared_generator(module):  # else its import has only begun
                    self._begun.add(module)
                    self._start_shared(module, generator)

    def _start_shared(self, module: str, generator: Any) -> None:
        if module in self._seeds:
            self.add([Source(generator, *self._seeds[module], module)])
            return
        if module in self._stale or generators.is_seeded(generator):
            generators.restart(generator, None)
            self._stale.discard(module)
            self._unseeded.pop(module, None)
        if self._graph.is_checked and module not in self._unseeded:
            self._unseeded[module] = generators.state_of(generator)

    def _start(self, source: Source, is_exact: bool) -> None:
        if any([source.generator is known.generator for known, _ in self.started]):
            return
        state = source.state
        if not is_exact:
            name = self._rules.salt or (self._task.encode() if self._graph.is_graph else os.urandom(16))
            base = dict(self._graph.bases).get(source.digest, source.digest)
            state = generators.stream_state(source.generator, base, self._graph.salt, name)
        generators.restart(source.generator, state)
        self.started.append((source, state))

    def finish(self) -> Report | None:
        """Return what the call has done, None for nothing."""
        report, streamed = Report([], {}, [], []), []
        for source, start in self.started:
            if generators.is_seeded(source.generator):
                report.seeded.append(source.name)
            elif (end := generators.state_of(source.generator)) != start:
                report.drawn_from.append(source.name)
                if start is source.state:
                    report.draws[len(report.draws)] = Draw(b"", source.digest, end)
                else:
                    streamed.append(source.digest)
        for module, start in self._unseeded.items():
            generator = generators.shared_generator(module)
            if generators.is_seeded(generator):
                report.seeded.append(module)
            elif (end := generators.state_of(generator)) != start:
                self._unseeded[module] = end
                report.drawn_from.append(module)
        return report._replace(streamed=tuple(streamed)) if report.seeded or report.drawn_from else None

    def undo(self) -> None:
        """Put back the generators of the last call, since its function stays loaded."""
        while self.started:
            source, _ = self.started.pop()
            if source.name not in SHARED:
                generators.set_state(source.generator, source.state)
