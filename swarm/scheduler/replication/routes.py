"""Choosing the next transfer of an object: to which node, and whether that one fetches or a holder pushes.

Objects normally travel over a connection that the receiver opens. Where that fails, a third node fetches the
object and becomes a *relay*, or the holder opens the connection and pushes, as one behind NAT must. Nothing
is probed: failed transfers are remembered for a while (`Worker.cut_from`, `Worker.cut_to`), untried routes go
first, and among the others the one that failed longest ago.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, final

from swarm.scheduler.workers import Worker


@final
class Route:
    """One transfer that could be ordered.

    Attributes:
        target: gets the object.
        pusher: the holder that pushes it; None when the target fetches it.
        cut_until: until when this route is believed to be cut, 0 if it is not.
        rank: the lowest is the best.
    """

    def __init__(
        self, target: Worker, pusher: Worker | None, cut_until: float, cost: float, tie: bytes
    ) -> None:
        self.target: Final = target
        self.pusher: Final = pusher
        self.cut_until: Final = cut_until
        self.rank: Final = (cut_until, cost, tie)


def can_fetch(taker: Worker, holders: list[Worker], now: float) -> bool:
    """Return whether a node has an object or can fetch it, as far as is known."""
    return any([taker.cut_from.get(holder.node, now) <= now for holder in holders])


def choose_route(
    seed: bytes, holders: list[Worker], targets: list[Worker], taker: Worker | None, now: float
) -> Route | None:
    """Return the best transfer to one of `targets`, None if there is none.

    Args:
        seed: spreads equal choices over the nodes.
        holders: have the object; at least one.
        targets: may get it.
        taker: the node that must be able to fetch the object afterwards. With None, a replica is wanted, and
            another host comes first.
        now: seconds.
    """
    hosts = [holder.host for holder in holders if not holder.is_draining]
    failures = [len([one for one in targets if not can_fetch(one, [holder], now)]) for holder in holders]
    routes: list[Route] = []
    for target in targets:
        if taker is None:
            cost = 1000.0 if target.host in hosts else 0.0
        elif can_fetch(taker, [target], now):
            # A node that has relayed before is the likeliest to reach both ends. So is the leader, which has
            # other work and is asked only after another node has failed.
            is_likely = target.has_relayed or (target.is_leader and min(failures) > 1)
            cost = 0.0 if target is taker else 0.1 if is_likely else 0.3 if target.is_leader else 0.2
        else:
            continue
        tie = blake2b(seed + target.node, digest_size=8).digest()
        # A holder that two nodes could not reach is probably behind NAT: pushing then comes first.
        until = min([target.cut_from.get(holder.node, 0.0) for holder in holders])
        routes.append(Route(target, None, until if until > now else 0.0, cost + min(failures), tie))
        for holder in holders:
            if holder.has_reported:
                until = holder.cut_to.get(target.node, 0.0)
                push_cost = cost + 1.5 + len([end for end in holder.cut_to.values() if end > now]) / 4
                routes.append(Route(target, holder, until if until > now else 0.0, push_cost, tie))
    return min(routes, key=_rank_of) if routes else None


def _rank_of(route: Route) -> tuple[float, float, bytes]:
    return route.rank
