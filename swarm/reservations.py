"""Cores, memory and resources on several nodes, reserved all or none.

::

    from swarm.reservations import reserve

    with reserve([{"cpus": 2}] * 3, strategy="STRICT_SPREAD") as held:
        futures = [bundle.submitter.submit(train, rank) for rank, bundle in enumerate(held.bundles)]
        results = [future.result() for future in futures]

Each bundle is held by a process. Two clients may each get a part of what both want; whoever finds that the
rest has gone to another process releases its part, and tries again after a random pause.
"""

from __future__ import annotations

import contextlib
import math
import os
import random
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple, Self, TypeAlias, final

from swarm.client.mesh import Mesh, own_mesh
from swarm.client.node_rows import why_rejects, why_unavailable
from swarm.client.processes.options import ProcessOptions
from swarm.client.processes.process import ask
from swarm.client.submitter import Submitter
from swarm.core.errors import ConfigError, SwarmError, TransportError
from swarm.core.ids import short
from swarm.core.node_names import long_name
from swarm.processes import (
    LIVING_STATES,
    ChannelError,
    NoCapacity,
    Process,
    Receiver,
    Sender,
    parent_pid,
    select,
)
from swarm.wire.processes import FIND, NODE_LOST

__all__ = ["Bundle", "Reservation", "reserve", "unreserved"]

STRATEGIES: Final = ("PACK", "SPREAD", "STRICT_PACK", "STRICT_SPREAD")
LOOK_S: Final = 0.5
PATIENCE_S: Final = 60.0
"""How long some bundles are held while the others wait for tasks to end. The leader gives up a holder that
fails because of its node sooner than that, so the fault is reported."""
CUDA_VARIABLE: Final = "CUDA_VISIBLE_DEVICES"

Amounts: TypeAlias = dict[str, float]
_NODE: Final = "node "
"""Begins the name of an amount that only one node has; names of resources have no spaces."""


class Bundle(NamedTuple):
    """The part of a reservation that is on one node.

    Attributes:
        node: the name of the node.
        node_id: its id.
        cpus: the cores that are held.
        variables: ``CUDA_VISIBLE_DEVICES`` for the GPUs that are held.
        process: holds it; it ends when the node is lost.
        submitter: its `submit`, `map`, `spawn` and `actor` run on that node and reserve nothing more.
    """

    node: str
    node_id: str
    cpus: float
    variables: dict[str, str]
    process: Process
    submitter: Submitter


@final
class Reservation:
    """What :func:`reserve` returns. It ends with a `with` block, :meth:`release`, or its mesh.

    Attributes:
        bundles: in the order in which they were asked for.
    """

    def __init__(self, bundles: list[Bundle]) -> None:
        self.bundles: Final = bundles

    def release(self) -> None:
        """Free all bundles; harmless twice. Tasks that were submitted to them go on."""
        _kill([bundle.process for bundle in self.bundles])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.release()


def reserve(
    bundles: int | Sequence[Mapping[str, Any]],
    *,
    strategy: str = "PACK",
    nodes: Collection[str] | None = None,
    timeout: float | None = None,
    on_wait: Callable[[str], object] | None = None,
    function: Callable[[], object] | None = None,
    environment: Mapping[str, Any] | None = None,
    mesh: Mesh | None = None,
) -> Reservation:
    """Wait until all bundles can be held at once, and return them.

    Args:
        bundles: mappings such as ``{"cpus": 2, "memory": "1G", "gpu": 1, "node": "attic"}``, each for one
            node; other keys than `cpus`, `memory` and `node` are resources. Or a number of cores, which
            become one bundle on each node that gives some.
        strategy: PACK prefers few nodes and SPREAD many. STRICT_PACK insists on one node, and STRICT_SPREAD
            on another node for each bundle or core.
        nodes: names, ids or IP addresses of the nodes to choose from; by default all.
        timeout: seconds to wait at most.
        on_wait: called once, with a line for the user, if they are not free now.
        function: runs in the process that holds each bundle, within its limits; the bundle is free when it
            returns. It may be started and killed before the reservation is complete.
        environment: of that function, see :func:`swarm.connect`.
        mesh: by default the innermost open one.

    Raises:
        NoCapacity: the nodes that run tasks now could not hold them even if they were idle.
        TimeoutError: they did not become free in time; nothing is held.
        ConfigError: names the faulty argument.
    """
    mesh = mesh or own_mesh()
    request, nodes = _Request(bundles, strategy), [nodes] if isinstance(nodes, str) else nodes
    deadline = time.monotonic() + (math.inf if timeout is None else timeout)
    waiters = [on_wait] if on_wait else []

    def tell() -> None:
        if waiters:
            waiters.pop()(f"waiting until {request.text} are free")

    while True:
        rows = [row for row in mesh.nodes() if nodes is None or not names_of(row).isdisjoint(nodes)]
        rows = [row for row in rows if not why_unavailable(row) and not why_rejects(mesh, row)]
        rows.sort(key=lambda row: (-(row["slots_free"] or 0), row["name"]))
        if request.place(rows, {row["id"]: _total(row) for row in rows}) is None:
            raise NoCapacity(request.why_too_large(rows, nodes))
        placed = request.place(rows, _unreserved(mesh, rows, mesh.processes()))
        if placed is None:
            tell()
        elif held := _hold(mesh, placed, function, environment or {}, deadline, tell):
            return Reservation(held)
        if time.monotonic() >= deadline:
            raise TimeoutError(f"{request.text} were not free within {timeout:g} s; see `swarm top`")
        time.sleep(random.SystemRandom().uniform(0, 2 * LOOK_S))


def unreserved(mesh: Mesh | None = None) -> dict[str, Amounts]:
    """Return by node id the `cpus` and `memory` that no process holds, and the free units of resources."""
    mesh = mesh or own_mesh()
    return _unreserved(mesh, [row for row in mesh.nodes() if row["state"] == "alive"], mesh.processes())


def host_of(node: Mapping[str, Any]) -> str:
    """Return the IP address of a row of :meth:`swarm.Mesh.nodes`."""
    return str(node["address"]).rpartition(":")[0].strip("[]")


def names_of(node: Mapping[str, Any]) -> set[str]:
    """Return the name, with its id and without, the id and the IP address of a row of `Mesh.nodes`."""
    return {node["name"], node["name"].removesuffix(long_name("", node["id"])), node["id"], host_of(node)}


def node_of(mesh: Mesh, process: Mapping[str, Any], nodes: Sequence[Mapping[str, Any]]) -> str:
    """Return the id of the node of a row of :meth:`swarm.Mesh.processes`; "" if it has none.

    The row has only a name, so the leader is asked if several rows of :meth:`swarm.Mesh.nodes` have that.
    """
    found = [str(node["id"]) for node in nodes if node["name"] == process["node"]]
    return short(ask(mesh, FIND, {"pid": process["pid"]})["node_id"]) if len(found) > 1 else "".join(found)


def plan(bundles: list[Amounts], strategy: str, free: Mapping[str, Amounts]) -> list[str] | None:
    """Return a node for each bundle, given what is free by node; None if this finds no way.

    The bundles that the fewest nodes can take choose first, and of those the largest.
    """
    if strategy in ("PACK", "STRICT_PACK"):
        whole = _sum(bundles)
        for node in free:
            if fits(whole, free[node]):
                return [node] * len(bundles)
        if strategy == "STRICT_PACK":
            return None
    left, chosen = {node: dict(amounts) for node, amounts in free.items()}, [""] * len(bundles)
    choice = [
        (sum([fits(one, amounts) for amounts in left.values()]), -one.get("cpus", 0)) for one in bundles
    ]
    for index in sorted(range(len(bundles)), key=choice.__getitem__):
        nodes = [node for node in left if fits(bundles[index], left[node])]
        nodes = [node for node in nodes if strategy != "STRICT_SPREAD" or node not in chosen]
        if not nodes:
            return None
        chosen[index] = (max if strategy == "PACK" else min)(nodes, key=chosen.count)
        for name, amount in bundles[index].items():
            left[chosen[index]][name] -= amount
    return chosen


_Placed: TypeAlias = list[tuple[dict[str, Any], Amounts]]


@final
class _Request:
    def __init__(self, bundles: int | Sequence[Mapping[str, Any]], strategy: str) -> None:
        if strategy not in STRATEGIES:
            raise ConfigError(f"strategy is one of {', '.join(STRATEGIES)}, not {strategy!r}")
        self._strategy, self._cores = strategy, 0
        if isinstance(bundles, int) and not isinstance(bundles, bool) and bundles > 0:
            self._cores, self._bundles, self.text = bundles, [], f"{bundles} cores"
        elif isinstance(bundles, (list, tuple)) and bundles:
            self._bundles, self.text = [_checked(one) for one in bundles], f"the bundles {list(bundles)}"
        else:
            raise ConfigError(
                f"bundles are a number of cores or a list such as [{{'cpus': 2}}], not {bundles!r}"
            )

    def place(self, rows: list[dict[str, Any]], free: dict[str, Amounts]) -> _Placed | None:
        if self._cores > sum([amounts["cpus"] for amounts in free.values()]):
            return None
        bundles = self._bundles or [{"cpus": 1.0}] * self._cores
        by_id = {row["id"]: row for row in rows}
        named = {
            key: {**free[key], **{_NODE + name: math.inf for name in names_of(by_id[key])}} for key in by_id
        }
        nodes = plan(bundles, self._strategy, named)
        if nodes is None:
            return None
        if self._cores:
            return [(by_id[node], {"cpus": nodes.count(node)}) for node in dict.fromkeys(nodes)]
        return [(by_id[node], bundle) for node, bundle in zip(nodes, bundles, strict=True)]

    def why_too_large(self, rows: list[dict[str, Any]], nodes: Collection[str] | None) -> str:
        if nodes is not None and not rows:
            return f"none of the nodes {sorted(nodes)} runs tasks at present; see `swarm nodes`"
        known = {key for row in rows for key in [*_total(row), *[_NODE + name for name in names_of(row)]]}
        for key in [key for bundle in self._bundles for key in bundle if rows and bundle[key]]:
            if key not in known and key.startswith(_NODE):
                return f"no available node is called {key.removeprefix(_NODE)!r}; see `swarm nodes`"
            if key not in known:
                return f"no available node offers {key!r}; ask for cpus, memory, or a node's --resource"
        return (
            f"{self.text} do not fit on the {len(rows)} available nodes, which have "
            f"{sum([row['slots'] for row in rows]):g} cores; ask for less, or add nodes"
        )


def _checked(bundle: object) -> Amounts:
    if not isinstance(bundle, Mapping) or not bundle:
        raise ConfigError(f"a bundle is a mapping such as {{'cpus': 2}}, not {bundle!r}")
    units = {key: value for key, value in bundle.items() if key != "node"}
    task = ProcessOptions(_options(units), is_actor=False).task
    node = {_NODE + str(bundle["node"]): 1.0} if "node" in bundle else {}
    return {**units, "cpus": task.cpus, "memory": task.memory_bytes, **node}


def _options(bundle: Amounts) -> dict[str, Any]:
    units = {key: value for key, value in bundle.items() if not str(key).startswith(_NODE)}
    return {"cpus": units.pop("cpus", 0), "memory": units.pop("memory", 0), "resources": units or ()}


def _total(row: Mapping[str, Any]) -> Amounts:
    return {**row["resources"], "cpus": row["slots"] or 0, "memory": row["memory"] or 0}


def _unreserved(
    mesh: Mesh, rows: list[dict[str, Any]], processes: list[dict[str, Any]]
) -> dict[str, Amounts]:
    free = {row["id"]: {**_total(row), **row["resources_free"]} for row in rows}
    holders = [
        one for one in processes if one["state"] in LIVING_STATES and (one["cpus"] or one["memory_bytes"])
    ]
    everybody = mesh.nodes() if holders else []  # a node that was not chosen may have a chosen one's name
    for process in holders:
        if left := free.get(node_of(mesh, process, everybody)):
            left["cpus"] -= process["cpus"]
            left["memory"] -= process["memory_bytes"]
    return free


def _sum(bundles: list[Amounts]) -> Amounts:
    return {name: sum([bundle.get(name, 0) for bundle in bundles]) for name in set().union(*bundles)}


def fits(demand: Amounts, amounts: Amounts) -> bool:
    """Return whether there is enough of everything."""
    return all([amount <= amounts.get(name, 0) + 1e-9 for name, amount in demand.items() if amount])


def _hold(
    mesh: Mesh,
    placed: _Placed,
    function: Callable[[], object] | None,
    environment: Mapping[str, Any],
    deadline: float,
    tell: Callable[[], None],
) -> list[Bundle]:
    """Start the holders and wait until all run; return none if that has to be tried again."""
    holders: list[Process] = []
    variables: dict[object, dict[str, str]] = {}
    patient_until = time.monotonic() + PATIENCE_S
    try:
        for index, (row, bundle) in enumerate(placed):
            chosen = {**_options(bundle), "tags": [f"id={row['id']}"], "meta": {"bundle": index}}
            holders.append(mesh.options(**chosen, environment=environment).spawn(holder_of(function)))
        with contextlib.ExitStack() as stack:
            silent = [stack.enter_context(Receiver(holder.pid)) for holder in holders]
            while silent:
                try:
                    receiver = select(silent, LOOK_S)
                    variables[receiver.pid] = receiver.recv()
                    silent.remove(receiver)
                except TimeoutError:
                    is_waiting, is_taken = _look(mesh, placed, holders)
                    if is_taken or (is_waiting and time.monotonic() > min(patient_until, deadline)):
                        return []
                    if is_waiting:
                        tell()
    except NoCapacity:  # a node has gone
        return []
    except ChannelError:
        _raise_failure(placed, holders)
        return []
    finally:
        if len(variables) < len(placed):
            _kill(holders)
    return [
        Bundle(
            row["name"],
            row["id"],
            bundle["cpus"],
            variables[holder.pid],
            holder,
            mesh.options(cpus=0, tags=[f"id={row['id']}"]),
        )
        for (row, bundle), holder in zip(placed, holders, strict=True)
    ]


def _look(mesh: Mesh, placed: _Placed, holders: list[Process]) -> tuple[bool, bool]:
    """Return whether a holder waits for room, and whether it waits for more than the end of tasks."""
    processes = mesh.processes()
    waiting = {row["pid"] for row in processes if row["state"] == "waiting"}
    free = _unreserved(mesh, [row for row in mesh.nodes() if not why_unavailable(row)], processes)
    wanted: dict[str, list[Amounts]] = {}
    for (row, bundle), holder in zip(placed, holders, strict=True):
        # The leader may list a process that has just arrived before it has tried to place it.
        if str(holder.pid) in waiting and holder.look()["state"] == "waiting":
            wanted.setdefault(row["id"], []).append({key: bundle.get(key, 0) for key in ("cpus", "memory")})
    return bool(wanted), any([key not in free or not fits(_sum(wanted[key]), free[key]) for key in wanted])


def _raise_failure(placed: _Placed, holders: list[Process]) -> None:
    """Raise the error of a holder that could not start, unless its node was lost: it would only repeat."""
    for (row, _), holder in zip(placed, holders, strict=False):
        state = holder.look()
        if state["state"] in ("failed", "killed") and state.get("reason") != NODE_LOST:
            reason = state.get("reason") or "it was killed"
            raise SwarmError(f"cannot reserve on {row['name']}: {reason.splitlines()[0]}")


def _kill(holders: list[Process]) -> None:
    with contextlib.suppress(TransportError):  # they end with the session
        for holder in holders:
            holder.kill()


def holder_of(function: Callable[[], object] | None) -> Callable[[], None]:
    """Return what the process of a bundle runs."""

    def reservation() -> None:
        with Sender(parent_pid()) as sender:
            sender.send({CUDA_VARIABLE: os.environ.get(CUDA_VARIABLE, "")})
        if function is not None:
            function()
            return
        with contextlib.suppress(ChannelError):
            Receiver(parent_pid()).recv()

    return reservation
