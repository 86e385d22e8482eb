"""Judges the reports of a job's tasks: whose results count, and where the script's generators stand then."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.state.job_rules import JobRules
from swarm.state import generators
from swarm.state.reasons import changing
from swarm.state.script_state import Report

if TYPE_CHECKING:
    import networkx

SEEDING: Final = "it seeds a random generator from which a later task draws"
_INPUT_OF_0_10: Final = "*"


class Drawn(NamedTuple):
    """A node that has drawn from a generator, and the generator's state afterwards; None for a stream."""

    key: Hashable
    generator: Any
    start: bytes
    end: Any

    def apply(self) -> None:
        """Move the generator on, unless the script has done so meanwhile."""
        if generators.digest_of_generator(self.generator) == self.start:
            end = self.end or generators.stream_state(self.generator, self.start)
            generators.set_state(self.generator, end)


@dataclass(slots=True)
class Verdict:
    """About the nodes of the job's own graph.

    Attributes:
        invalid: their results do not count, nor those of their descendants.
        in_script: they have to run in the script, each for a reason.
        drawers: they have drawn one behind the other, so each needs a job of its own.
        draws: what counts if its node does.
    """

    invalid: set[Hashable] = field(default_factory=set)
    in_script: dict[Hashable, str] = field(default_factory=dict)
    drawers: set[Hashable] = field(default_factory=set)
    draws: list[Drawn] = field(default_factory=list)


def judge(
    reports: list[tuple[Hashable, Report]],
    rules: JobRules,
    graph: networkx.DiGraph[Any],
    node_of: Callable[[Hashable], Hashable],
) -> Verdict:
    """Return the verdict on a job.

    Args:
        reports: each with a key of `graph`.
        rules, graph: of the job.
        node_of: returns the node of the user's graph for such a key.
    """
    verdict = Verdict()
    _judge_draws(verdict, reports, rules, graph, node_of)
    kinds = {key: rules.sharing.kind_of(node_of(key)) for key, _ in reports}
    for name in {name for _, report in reports for name in report.seeded}:
        seeding = {kinds[key] for key, report in reports if name in report.seeded}
        drawing = {kinds[key] for key, report in reports if name in report.drawn_from}
        if drawing:
            by_kind = {key: rules.sharing.kind_of(node_of(key)) for key in graph}
            before = _reached(graph.pred, [key for key, kind in by_kind.items() if kind in drawing])
            verdict.in_script |= {key: SEEDING for key in before if by_kind[key] in seeding}
    for key, report in reports:
        for variable in [one for one in report.changed if one[0] != _INPUT_OF_0_10]:
            verdict.in_script[key] = changing(".".join(filter(None, variable)).removeprefix("__main__."))
    for name in {name for _, report in reports for name in report.loaded}:
        if _has_other_reader(name, rules):
            verdict.in_script |= {key: changing(name) for key, report in reports if name in report.loaded}
    verdict.invalid.update(verdict.in_script)
    return verdict


def _judge_draws(
    verdict: Verdict,
    reports: list[tuple[Hashable, Report]],
    rules: JobRules,
    graph: networkx.DiGraph[Any],
    node_of: Callable[[Hashable], Hashable],
) -> None:
    by_generator = defaultdict[int, list[Drawn]](list)
    streams: list[Drawn] = []
    for key, report in reports:
        taken: list[Any] = []
        for draw in report.draws.values():
            if (generator := rules.generator_at(node_of(key), draw.start, taken)) is not None:
                taken.append(generator)
                by_generator[id(generator)].append(Drawn(key, generator, draw.start, draw.end))
        for digest in report.streamed:
            if (generator := rules.generator_at(node_of(key), digest, [])) is not None:
                streams.append(Drawn(key, generator, digest, None))
    for draws in by_generator.values():
        first, *others = sorted(draws, key=lambda draw: rules.sharing.positions[node_of(draw.key)])
        verdict.draws.append(first)
        verdict.invalid.update([draw.key for draw in others])
        if others and (later := _reached(graph.succ, [first.key]) & {draw.key for draw in others}):
            verdict.drawers.update([first.key, *later])
    verdict.draws += streams


def _has_other_reader(name: str, rules: JobRules) -> bool:
    """Return whether a function of the graph reads a variable that it would not load itself."""
    from swarm.state.global_uses import names_in  # few tasks load a model

    sharing = rules.sharing
    for node in {id(function): node for node, function in sharing.functions.items()}.values():
        codes = [code for watch in sharing.watches_of(node) for code in watch.codes]
        uses = [names_in(code) for code in codes if code.co_name != "__init__"]
        is_read = any([name in one.variables or name in one.others for one in uses])
        if is_read and not any([name in one.stored for one in uses]):
            return True
    return False


def _reached(neighbours: Any, keys: Iterable[Hashable]) -> set[Hashable]:
    """Return the nodes to which a path of at least one edge leads from some others."""
    found = set[Hashable]()
    waiting = list(keys)
    while waiting:
        new = [key for key in neighbours[waiting.pop()] if key not in found]
        found.update(new)
        waiting += new
    return found
