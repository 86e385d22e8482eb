"""Where a task or actor runs: scheduling strategies, labels and bundles become options of swarm."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from swarm import Future
from swarm.compat.ray import bundles, cluster, session
from swarm.compat.ray.bundles import Claim, Place
from swarm.compat.ray.exceptions import TaskPlacementGroupRemoved, TaskUnschedulableError, unsupported
from swarm.compat.ray.options import NODE_PREFIX, demand_of, reservation_of
from swarm.compat.ray.placement_groups import PlacementGroup
from swarm.errors import ActorDied


@dataclass
class PlacementGroupSchedulingStrategy:
    """Run in a bundle of a placement group; index -1 means any that is large enough."""

    placement_group: PlacementGroup | None
    placement_group_bundle_index: int = -1
    placement_group_capture_child_tasks: bool | None = None


@dataclass
class NodeAffinitySchedulingStrategy:
    """Run on one node; with `soft`, anywhere if that node is not in the mesh or too small."""

    node_id: str
    soft: bool


@final
class Request:
    """What one task or actor asks for.

    Attributes:
        group: its placement group, None for none.
        claim: to a bundle of that group.
        answer: the ledger's to that claim, which :meth:`options` waits for.
        context: what it inherits.

    Raises:
        ValueError: it fits no bundle of its group.
        UnsupportedError: names the strategy.
    """

    def __init__(self, scope: session.Scope, options: Mapping[str, Any], cpus: float) -> None:
        self._options: Final = options
        self._demand: Final = demand_of(options, cpus)
        self._environment: Final = scope.environment(options.get("runtime_env"))
        self._strategy: Final = _strategy_of(options, scope.context)
        self.group: PlacementGroup | None = None
        self.claim: Claim | None = None
        self.answer: Future[Place] | None = None
        membership = None
        if isinstance(self._strategy, PlacementGroupSchedulingStrategy) and self._strategy.placement_group:
            self.group = self._strategy.placement_group
            self.claim = self.group.claim(self._strategy.placement_group_bundle_index, self._demand)
            membership = (
                self.group,
                bool(self._strategy.placement_group_capture_child_tasks),
                self.claim.key,
                self.claim.bundles,
            )
        self.context: Final = scope.child_context(
            options.get("runtime_env"), group=membership, resources=self._demand
        )

    def options(self, variables: Mapping[str, str] | None = None) -> dict[str, Any]:
        """Return swarm's options, with further environment variables.

        Raises:
            TaskUnschedulableError: the node that it is pinned to is not in the mesh.
            TaskPlacementGroupRemoved: its group is gone.
        """
        chosen, tags = reservation_of(self._demand), self._label_tags()
        variables = dict(variables or {})
        if self.group is not None:  # the bundle holds the reservation
            node, held = self._place(self.group)
            chosen = {"cpus": 0.0}
            tags.append(f"id={node}")
            variables.update(held if "GPU" in self._demand else {})
        else:
            tags += self._node_tags()
        environment = self._environment
        if variables:
            environment = {**environment, "env_vars": {**environment.get("env_vars", {}), **variables}}
        return {**chosen, "tags": tuple(tags), "environment": environment}

    def enqueue(
        self, scope: session.Scope, is_wanted: Callable[[], bool], start: Callable[[], Future[Any] | None]
    ) -> None:
        """Have `start` submit a task once its bundle has room, and hold the room until the task ends."""
        claim = self.claim
        assert claim is not None, "it runs in a group"

        def on_answer(answer: Future[Place]) -> None:
            self.answer = answer
            future = start()
            claim.settle(None if future is None else {"job": scope.job().id, "task": future.task})
            if future is not None:
                future.add_done_callback(lambda _: claim.settle(None))

        bundles.enqueue(claim, is_wanted, on_answer)

    def _place(self, group: PlacementGroup) -> Place:
        assert self.claim is not None and self.answer is not None, "the ledger was asked"  # noqa: PT018
        try:
            return self.answer.result()
        except ActorDied:
            raise TaskPlacementGroupRemoved(f"the placement group {group.id} was removed") from None

    def _label_tags(self) -> list[str]:
        labels = dict(self._options.get("label_selector", {}))
        if "accelerator_type" in self._options:
            labels["accelerator_type"] = self._options["accelerator_type"]
        for key, value in labels.items():
            if value.startswith(("!", "in(")):
                raise unsupported(f"the label selector {key}: {value!r}", "only equality is")
        return [f"{'id' if key == cluster.NODE_ID_LABEL else key}={value}" for key, value in labels.items()]

    def _node_tags(self) -> list[str]:
        strategy = self._strategy
        hosts = [name for name in self._demand if name.startswith(NODE_PREFIX)]
        if isinstance(strategy, NodeAffinitySchedulingStrategy):
            rows, wanted = (
                [row for row in cluster.living() if row["id"] == strategy.node_id],
                strategy.node_id,
            )
        elif hosts:
            rows, wanted = cluster.living(), hosts[0]
        else:
            return []
        for row in rows:
            total = cluster.total_of(row)
            if all([total.get(name, 0) >= amount for name, amount in self._demand.items()]):
                return [f"id={row['id']}"]
        if isinstance(strategy, NodeAffinitySchedulingStrategy) and strategy.soft:
            return []
        raise TaskUnschedulableError(f"node {wanted} is not in the mesh, or does not have {self._demand}")


def _strategy_of(options: Mapping[str, Any], context: session.Context) -> object:
    strategy = options.get("scheduling_strategy")
    if strategy is None and options.get("placement_group", "default") != "default":
        return PlacementGroupSchedulingStrategy(
            options["placement_group"],
            options.get("placement_group_bundle_index", -1),
            options.get("placement_group_capture_child_tasks"),
        )
    if strategy is None and context.group is not None and context.group[1]:
        return PlacementGroupSchedulingStrategy(context.group[0], -1, True)
    if isinstance(strategy, (PlacementGroupSchedulingStrategy, NodeAffinitySchedulingStrategy)):
        return strategy
    if strategy not in (None, "DEFAULT", "SPREAD"):
        raise unsupported(f"the scheduling_strategy {strategy!r}")
    return None
