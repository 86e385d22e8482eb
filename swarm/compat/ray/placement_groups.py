"""Placement groups: bundles of resources that are reserved together.

A group is an actor that holds a reservation (`swarm.reservations`). Tasks and actors of the group are pinned
to the node of their bundle and reserve nothing themselves; they share the bundle as
`swarm.compat.ray.bundles` describes.
"""

from __future__ import annotations

import contextlib
import time
import uuid
from typing import TYPE_CHECKING, Any, Final, final

from swarm.compat.ray import cluster, session
from swarm.compat.ray.bundles import Bundle, Claim, Ledger, Place
from swarm.compat.ray.exceptions import unsupported
from swarm.compat.ray.object_ref import ObjectRef
from swarm.compat.ray.objects import wait
from swarm.compat.ray.options import NODE_PREFIX, reservation_of
from swarm.errors import NameTaken, NoCapacity, UnknownActor
from swarm.reservations import STRATEGIES, fits

if TYPE_CHECKING:
    from swarm import processes

LOOK_S: Final = 0.5
WAITING_MAX: Final = 10_000
"""Actors, and submitters of tasks, that may wait for room in one group."""
_NAMESPACE: Final = "placement groups of "


@final
class PlacementGroupID(str):
    """The id of a group: the pid of its actor."""

    __slots__ = ()

    def hex(self) -> str:
        """Return it as plain text."""
        return str(self)


@final
class PlacementGroup:
    """A handle of a group; it can be pickled.

    Attributes:
        id: names it.
        bundle_specs: the resources of its bundles.
    """

    def __init__(
        self, actor: processes.ActorHandle, bundles: list[Bundle], places: list[Place] | None = None
    ) -> None:
        from swarm.processes import pid_of  # executors do without the client if they can

        self.id: Final = PlacementGroupID(pid_of(actor))
        self.bundle_specs: Final = bundles
        self._actor, self._places = actor, places
        self._ready: ObjectRef[PlacementGroup] | None = None

    @property
    def bundle_count(self) -> int:
        """How many bundles it has."""
        return len(self.bundle_specs)

    def ready(self) -> ObjectRef[PlacementGroup]:
        """Return a reference that is ready when all bundles are reserved."""
        if self._ready is None:
            self._ready = ObjectRef(self._actor.reserved())
        return self._ready

    def wait(self, timeout_seconds: float = 30) -> bool:
        """Return whether all bundles are reserved within some seconds."""
        ready, _ = wait([self.ready()], timeout=timeout_seconds)
        return bool(ready) and self.ready().source().exception() is None

    def claim(self, index: int, demand: Bundle) -> Claim:
        """Return the claim of a task or actor to a bundle; for index -1, to any that is large enough.

        Raises:
            ValueError: there is no such bundle.
        """
        if not -1 <= index < self.bundle_count:
            raise ValueError(
                f"placement group bundle index {index} is invalid. Valid are -1 to {self.bundle_count - 1}."
            )
        allowed = range(self.bundle_count) if index < 0 else [index]
        fitting = [number for number in allowed if fits(demand, self.bundle_specs[number])]
        if not fitting:
            raise ValueError(
                f"Cannot schedule with the placement group because the resource request {demand} "
                f"cannot fit into any of the bundles {[self.bundle_specs[number] for number in allowed]}."
            )
        return Claim(self._actor, uuid.uuid4().hex, demand, tuple(fitting))

    def claim_of(self, context: session.Context) -> Claim:
        """Return the claim of a task or actor that runs in this group."""
        assert context.group is not None, "it runs in one"
        return Claim(self._actor, context.group[2], dict(context.resources or {}), context.group[3])

    def __reduce__(self) -> Any:
        return PlacementGroup, (self._actor, self.bundle_specs, self._places)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PlacementGroup) and other.id == self.id

    def __hash__(self) -> int:
        return hash(self.id)


def placement_group(
    bundles: Any,
    strategy: str | None = None,
    name: str = "",
    lifetime: str | None = None,
    **others: Any,
) -> PlacementGroup:
    """Begin to reserve bundles of resources, all or none; a group that does not fit stays pending.

    Args:
        bundles: such as ``[{"CPU": 2}, {"CPU": 1, "GPU": 1}]``.
        strategy: PACK (the default) and SPREAD prefer few or many nodes; the STRICT_ forms insist.
        name: for `get_placement_group`.
        lifetime: "detached" lets it outlive the driver.
        others: not supported.

    Raises:
        ValueError: names the faulty argument, or the name is taken.
    """
    for key in [key for key, value in others.items() if value is not None]:
        raise unsupported(f"placement_group({key}=...)")
    strategy = strategy or "PACK"
    if strategy not in STRATEGIES:
        raise ValueError(
            f"Invalid placement group strategy {strategy!r}. Supported strategies are: {STRATEGIES}."
        )
    if lifetime not in (None, "detached"):
        raise ValueError(f"Placement group `lifetime` must be either None or 'detached', not {lifetime!r}.")
    if not isinstance(bundles, list) or not bundles or not all(map(_is_bundle, bundles)):
        raise ValueError(
            f"Bundles must be a non-empty list of non-empty resource dictionaries, not {bundles!r}."
        )
    scope = session.scope()
    bundles = [{key: float(amount) for key, amount in bundle.items() if amount} for bundle in bundles]
    chosen: dict[str, Any] = {"detached": True} if lifetime else {"owner": scope.owner()}
    chosen.update(
        name=name,
        max_concurrency=WAITING_MAX,
        namespace=_NAMESPACE + scope.context.namespace,
        meta={"bundles": bundles, "strategy": strategy},
    )
    context = scope.context._replace(installer=None, runtime_env={}, group=None)
    try:
        actor = (
            session.mesh().options(**chosen, environment={}).actor(Reservation, context, bundles, strategy)
        )
    except NameTaken:
        raise ValueError(
            f"Failed to create placement group because the name {name!r} already exists."
        ) from None
    return PlacementGroup(actor, bundles)


def remove_placement_group(placement_group: PlacementGroup) -> None:
    """Free the bundles of a group and kill its actors."""
    members = [
        row["pid"] for row in session.living_processes() if row["meta"].get("ray_group") == placement_group.id
    ]
    for which in (placement_group._actor, *members):
        with contextlib.suppress(UnknownActor):
            session.mesh().kill(which)
    placement_group._places = placement_group._ready = None


def get_placement_group(placement_group_name: str) -> PlacementGroup:
    """Return the group with a name in this namespace; ValueError if there is none."""
    mesh = session.mesh()
    with contextlib.suppress(UnknownActor):
        if placement_group_name:
            actor = mesh.get_actor(placement_group_name, _NAMESPACE + session.scope().context.namespace)
            return PlacementGroup(actor, mesh.process(actor).info()["meta"]["bundles"])
    raise ValueError(f"Failed to look up placement group with name: {placement_group_name}")


def get_current_placement_group() -> PlacementGroup | None:
    """Return the group that this task or actor runs in, None for none."""
    membership = session.scope().context.group
    return None if membership is None else membership[0]


def placement_group_table(placement_group: PlacementGroup | None = None) -> dict[str, Any]:
    """Return the bundles, nodes and state (PENDING, CREATED or REMOVED) of a group, or of all by id."""
    from swarm.reservations import node_of

    rows, living = session.mesh().processes(), cluster.living()
    table: dict[str, Any] = {}
    for row in [row for row in rows if row["namespace"].startswith(_NAMESPACE)]:
        bundles = dict(enumerate(row["meta"]["bundles"]))
        holders = [one for one in rows if one["parent"] == row["pid"] and one["state"] == "running"]
        nodes = {one["meta"]["bundle"]: node_of(session.mesh(), one, living) for one in holders}
        state = "CREATED" if len(nodes) == len(bundles) else "PENDING"
        table[row["pid"]] = {
            "placement_group_id": row["pid"],
            "name": row["name"] or "",
            "bundles": bundles,
            "bundles_to_node_id": {index: nodes.get(index, "") for index in bundles},
            "strategy": row["meta"]["strategy"],
            "state": state if row["state"] in ("waiting", "running") else "REMOVED",
        }
    return table if placement_group is None else table.get(placement_group.id, {"state": "REMOVED"})


@final
class Reservation:
    """The actor that a group is; its constructor returns once all bundles are held."""

    def __init__(self, context: session.Context, bundles: list[Bundle], strategy: str) -> None:
        from swarm.reservations import reserve

        session.enter(context, "actor")
        wanted, is_told = [_in_our_terms(bundle) for bundle in bundles], False

        def on_wait(_reason: str) -> None:
            nonlocal is_told
            if not is_told:
                is_told = True
                nodes = f"{len(cluster.living())} nodes"
                session.say(
                    f"the placement group is pending: {bundles} do not fit as {strategy} on {nodes}\n"
                )

        held = None
        while held is None:
            try:
                held = reserve(wanted, strategy=strategy, on_wait=on_wait, mesh=session.mesh())
            except NoCapacity as error:  # nodes may join
                on_wait(str(error))
                time.sleep(LOOK_S)
        self._bundles = bundles
        self._places: list[Place] = [(one.node_id, one.variables) for one in held.bundles]
        self._ledger = Ledger(bundles, self._places)

    def in_ledger(self, method: str, *args: Any) -> Any:
        """Call a method of the ledger."""
        return getattr(self._ledger, method)(*args)

    def reserved(self) -> PlacementGroup:
        """Return the group, with its places."""
        from swarm.processes import current_actor

        return PlacementGroup(current_actor(), self._bundles, self._places)


def _in_our_terms(bundle: Bundle) -> dict[str, Any]:
    options = reservation_of(bundle)
    nodes = [("node", name.removeprefix(NODE_PREFIX)) for name in bundle if name.startswith(NODE_PREFIX)]
    return {**dict(options.pop("resources")), **options, **dict(nodes)}


def _is_bundle(bundle: object) -> bool:
    amounts = list(bundle.values()) if isinstance(bundle, dict) else []
    return all([isinstance(amount, (int, float)) and amount >= 0 for amount in amounts]) and any(amounts)
