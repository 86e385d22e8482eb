"""What somebody looks for in the mesh, and the check of it before anything is sent."""

from __future__ import annotations

from typing import Final, NamedTuple

from swarm.registry.records import (
    BadService,
    Params,
    check_flag,
    check_group,
    check_name,
    check_params,
    shown,
)

TIMEOUT_S: Final = 3.0
RETRIES: Final = 1
TIMEOUT_MAX_S: Final = 60.0
RETRIES_MAX: Final = 20
NODES_MAX: Final = 100_000


class Wish(NamedTuple):
    """What is looked for.

    Attributes:
        name: of the service.
        params: values that it must have.
        group: it must be found in this multicast group, "" for any.
        node: only this one, by name, beginning of its id or address; "" for any.
        max_nodes: so many are enough, 0 for all.
        exclude: nodes not to be listed: names, beginnings of ids, addresses.
        timeout_s: seconds that a node has to answer, each time.
        retries: how often those that did not are asked again.
        has_details: whether the parameters of the services found are wanted.
    """

    name: str
    params: Params = {}  # noqa: RUF012 - nobody changes it
    group: str = ""
    node: str = ""
    max_nodes: int = 0
    exclude: tuple[str, ...] = ()
    timeout_s: float = TIMEOUT_S
    retries: int = RETRIES
    has_details: bool = True


def wish_of(args: dict[str, object]) -> Wish:
    """Return what is looked for, from the arguments of a call.

    Raises:
        BadService: one is of the wrong type or out of range.
    """
    name = check_name(args.get("service"))
    group = check_group(args["group"]) if args.get("group") else ""
    node = check_node(args["node"]) if args.get("node") else ""
    exclude = args.get("exclude") or []
    if not isinstance(exclude, (list, tuple)) or not all(isinstance(item, str) for item in exclude):
        raise BadService(f"exclude is a list of names, ids or addresses of nodes, not {shown(exclude)}")
    timeout_ms = number_of(args, "timeout", TIMEOUT_S * 1000, 1, TIMEOUT_MAX_S * 1000)
    params: Params = check_params(args.get("params") or {})
    return Wish(
        name,
        params=params,
        group=group,
        node=node,
        max_nodes=int(number_of(args, "max_nodes", 0, 1, NODES_MAX, is_whole=True)),
        exclude=tuple(exclude),
        timeout_s=timeout_ms / 1000,
        retries=int(number_of(args, "retries", RETRIES, 0, RETRIES_MAX, is_whole=True)),
        has_details=check_flag("details", args.get("details", True)),
    )


def check_node(node: object) -> str:
    """Return what names a node; raises BadService for anything else."""
    if not isinstance(node, str) or not node:
        raise BadService(f"node is the name, id or address of a node, not {shown(node)}")
    return node


def number_of(
    args: dict[str, object], name: str, default: float, least: float, most: float, is_whole: bool = False
) -> float:
    """Return a number of a call; one that is missing, or None, is the default.

    Raises:
        BadService: it is none, or not from `least` to `most`.
    """
    value = args.get(name)
    if value is None:
        return default
    if isinstance(value, bool) or not isinstance(value, int if is_whole else (int, float)):
        raise BadService(f"{name} is a {'whole number' if is_whole else 'number'}, not {shown(value)}")
    if not least <= value <= most:
        raise BadService(f"{name} is from {least:g} to {most:g}, not {shown(value)}")
    return value
