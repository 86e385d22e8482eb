"""The `GraphRules` and `CallRules` of one job of a graph, which follow from its `Sharing`."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.specs.pickling.capture import seeded_generators
from swarm.client.specs.tasks import Call
from swarm.client.state.sharing import Sharing
from swarm.state.declarations import declared
from swarm.state.generators import digest_of_generator
from swarm.state.script_state import NO_RULES, CallRules, GraphRules

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask


@final
class JobRules:
    """They hold for the states that the script's generators have now.

    Args:
        is_checked, salt: as in `GraphRules`. With a salt, no task goes on from the state of a generator that
            others reach too.
        is_round: whether the tasks of the job bring their rules.

    Attributes:
        generators: those that tasks can reach, by their ids.
        digests: of their states, likewise.
        special: the nodes that may have rules of their own.
    """

    def __init__(self, sharing: Sharing, is_checked: bool, salt: bytes = b"", is_round: bool = False) -> None:
        self.sharing: Final = sharing
        self.generators: Final = {id(one): one for one in sharing.generators()}
        self.digests: Final = {key: digest_of_generator(one) for key, one in self.generators.items()}
        self._seeded: Final = seeded_generators()
        self._salt: Final = salt
        bases = [(digest, sharing.bases.setdefault(key, digest)) for key, digest in self.digests.items()]
        moved = tuple([(digest, base) for digest, base in bases if digest != base])
        self.of_graph: Final = GraphRules(True, is_checked, tuple(sorted(declared)), salt, moved)
        self.special: Final = {
            *sharing.arguments,
            *sharing.has_shared_items,
            *sharing.private,
            *sharing.inputs,
        }
        if self.generators and not is_round:
            tasks = sharing.submitted_plan.tasks
            self.special.update([task.key for task in tasks if self.of_draws(task) != NO_RULES])

    def of_call(
        self, task: GraphTask, call: Call, nodes_in: Callable[[Call], Iterable[Hashable]]
    ) -> CallRules:
        """Return those of a node, given its work with all arguments, and what finds the nodes among those."""
        rules = self.of_draws(task) if self.generators else NO_RULES
        if not self.of_graph.is_checked:
            return rules
        sharing = self.sharing
        places = list(sharing.arguments.get(task.key, ()))
        sources = sharing.inputs.get(task.key, set()) | ({task.key} & sharing.has_shared_items)
        given: list[tuple[int | str, object]] = [*enumerate(call.args), *call.kwargs.items()]
        for place, value in given if sources else ():
            alone = replace(call, args=(value,), kwargs={})
            if place not in places and not sources.isdisjoint(nodes_in(alone)):
                places.append(place)
        return rules._replace(arguments=tuple(places), own=sharing.private.get(task.key, ()))

    def of_draws(self, task: GraphTask) -> CallRules:
        """Return those that concern random numbers."""
        if task.key not in self.sharing.functions:
            return NO_RULES
        reached, given = self.sharing.generators_of(task.key)
        exact = [self.digests[id(one)] for one in [*self._seeded, *reached] if self.is_exact(task.key, one)]
        streamed = [self.digests[id(one)] for one in given if not self.is_exact(task.key, one)]
        salt = repr(task.key).encode() if task.name() in self.sharing.repeated_names else b""
        return CallRules(exact=tuple(exact), streamed=tuple(streamed), salt=salt)

    def is_exact(self, node: Hashable, generator: Any) -> bool:
        """Return what `Sharing.is_exact` does, unless an earlier graph may still be drawing."""
        return not self._salt and self.sharing.is_exact(node, generator)

    def generator_at(self, node: Hashable, digest: bytes, taken: list[Any]) -> Any:
        """Return the first generator of a node that had some state and is not `taken`; None if unknown."""
        reached, given = self.sharing.generators_of(node)
        found = [one for one in [*self._seeded, *reached, *given] if self.digests[id(one)] == digest]
        return next((one for one in found if not any([one is other for other in taken])), None)
