"""A lock: the exact wheels for each kind of node. It is the last input of the tasks that need them.

Wheels are no inputs. They are objects of no job, named by their digests, which stay in the stores of the
nodes that use them. So a node gets only its own, and only once.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from swarm.core.errors import DecodeError
from swarm.packages.platforms import Platform, normalized
from swarm.wire.codec import pack, unpack_untrusted


class Wheel(NamedTuple):
    """A wheel's file name, its digest as an object, and its size in bytes."""

    file: str
    digest: bytes
    size: int

    @property
    def name(self) -> str:
        """The normalized name of its distribution."""
        return normalized(self.file.partition("-")[0])


class Plan(NamedTuple):
    """What nodes of one platform install, if they have the `own` versions of the other packages.

    It names its `nodes` only if there is another plan for that platform.
    """

    platform: Platform
    wheels: list[Wheel]
    own: dict[str, str]
    nodes: list[str]


class Lock(NamedTuple):
    """The plans, and why the nodes with some names have none."""

    plans: list[Plan]
    left_out: dict[str, str]

    def packed(self) -> bytes:
        """Return its bytes."""
        plans = [
            [list(plan.platform), [list(one) for one in plan.wheels], plan.own, plan.nodes]
            for plan in self.plans
        ]
        return pack([plans, self.left_out])

    def plan_for(self, node: str, platform: Platform, installed: Mapping[str, str]) -> Plan | None:
        """Return the plan for a node. One that has joined later may use that of a similar platform."""
        fitting = [
            plan
            for plan in self.plans
            if plan.own.items() <= installed.items()
            and (plan.platform.minor <= platform.minor or not plan.wheels)
            and all([platform.takes(wheel.file) for wheel in plan.wheels])
        ]
        return max(
            fitting,
            key=lambda plan: (node in plan.nodes, plan.platform == platform, len(plan.own)),
            default=None,
        )


def read_lock(data: bytes) -> Lock:
    """Return the lock that has these bytes; raises DecodeError."""
    fields: Any = unpack_untrusted(data)
    try:
        plans = [Plan(Platform(*plan[0]), [Wheel(*one) for one in plan[1]], *plan[2:]) for plan in fields[0]]
        if isinstance(fields[1], dict) and all(map(_is_valid, plans)):
            return Lock(plans, fields[1])
    except (TypeError, LookupError):
        pass
    raise DecodeError("the lock of the packages is malformed; submit the work again")


def _is_valid(plan: Plan) -> bool:
    return (
        list(map(type, [*plan.platform, plan.own, plan.nodes]))
        == [*[str] * len(Platform._fields), dict, list]
        and re.match(r"3\.[0-9]{1,3}(\.|$)", plan.platform.python) is not None
        and all(
            [list(map(type, one)) == [str, bytes, int] and one.file.count("-") >= 2 for one in plan.wheels]
        )
    )
