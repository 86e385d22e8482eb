"""Sends what a running task has imported; the requests are those of `swarm.packages.catalog`."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from swarm.client.inference.catalogs import Catalog
from swarm.client.inference.imported import places_of
from swarm.client.inference.nodes import Node, Nodes
from swarm.client.inference.planning import COPIES, Planning
from swarm.client.packages.declared import declarations
from swarm.client.specs.environments import packed_unasked
from swarm.core.errors import ConfigError, ConnectionLost
from swarm.exec.ipc.wheels import wheel_file
from swarm.packages.active import active
from swarm.packages.catalog import read_catalog
from swarm.packages.conflicts import conflict
from swarm.packages.installed import installed_here
from swarm.packages.locks import Wheel
from swarm.packages.sources import Unavailable
from swarm.wire.facts import digest_of


def publish(way: Nodes, catalog: Catalog) -> bool:
    """Give a catalog to some nodes, from which the others can take it; return whether any has it."""
    with contextlib.suppress(ConnectionLost):
        nodes = [node for node in way.survey() if node.packages is not None and not node.closed]
        holders = 0
        for node in sorted(nodes, key=lambda one: wheel_file(catalog.digest) not in one.wheels):
            with contextlib.suppress(ConfigError, OSError):
                holders += holders < COPIES and bool(_send(way, node, "catalog", catalog.data))
        return holders > 0
    return False


def supply_packages(
    way: Nodes,
    catalog: Catalog,
    script: Path | None,
    name: str,
    wanted: list[str],
    fixed: dict[str, str],
    arrived: list[str],
) -> list[Wheel]:
    """Return the wheels for some distributions, once the node with a name can get them.

    Args:
        way: reaches the nodes.
        catalog: the present one.
        script: the program, whose project may name the sources of packages.
        name: of the node.
        wanted: the distributions.
        fixed: the versions that the node's environment was made with.
        arrived: the distributions that it has got from here.

    Raises:
        ConfigError: why there are none, with the cure.
    """
    installed, nodes = installed_here(), way.survey()
    node = _named(nodes, name)
    for one in wanted:
        if one not in installed or installed[one].origin[1]:
            raise ConfigError(f"{one} is no longer installed on the submitter's computer; install it again")
    there = {one: installed[one].version for one in (*fixed, *arrived) if one in installed}
    own = {one: version for one, version in (node.packages or {}).items() if one not in wanted}
    others = [one for one in nodes if one is not node and not one.closed]

    def send(target: Node, wheels: Mapping[Wheel, Path]) -> str:
        copies = {wheel: sum([wheel_file(wheel.digest) in one.wheels for one in others]) for wheel in wheels}
        return way.send(target, {wheel: path for wheel, path in wheels.items() if copies[wheel] < COPIES})

    sources = declarations(script, "", installed, dict.fromkeys(wanted, ""), ())[0]
    planning = Planning([node._replace(packages=own | there)], installed, sources, dict.fromkeys(wanted, ""))
    try:
        wheels = [wheel for wheel in planning.lock(send).plans[0].wheels if wheel.name not in fixed]
    except Unavailable as error:
        raise ConfigError(f"{error.reason.rpartition(f'for {name}, ')[2]}; {error.cure}") from None
    differing = {one: version for one, version in fixed.items() if there.get(one) != version}
    for sent in [installed[wheel.name] for wheel in wheels if wheel.name in installed]:
        if needed := conflict(sent.metadata, differing, node.platform):
            raise ConfigError(f"{sent.name} {sent.version} needs {needed}; name it in the requirements")
        tops = {line.partition("/")[0].partition(",")[0] for line in sent.record.splitlines()}
        catalog.note_sent([sent.folder.parent / top for top in tops - {"", ".", "..", "__pycache__"}])
    return wheels


def supply_module(way: Nodes, catalog: Catalog, name: str, module: str) -> list[Wheel]:
    """Return the archives of a module of an editable install, once a node has them; raises ConfigError."""
    if not any(
        [one.origin == "editable" and module in one.modules for one in read_catalog(catalog.data).values()]
    ):
        raise ConfigError(f"{module} is not installed on the submitter's computer; install it again")
    node = _named(way.survey(), name)
    places = places_of(module) or [Path(place) for place in active().places_of(module)]
    if any([place.is_file() and place.suffix != ".py" for place in places]):
        raise ConfigError(f"{module} is compiled, and belongs to no package; install it on the node")
    return [_send(way, node, module, packed_unasked(place).data) for place in places]


def _named(nodes: Sequence[Node], name: str) -> Node:
    for node in sorted(nodes, key=lambda one: one.name != name):
        if name in (node.name, node.name[:-9]):  # an older node does not know that it is called NAME-ID
            return node
    raise ConfigError(f"the submitter's node does not know {name}; check `swarm nodes`, and submit again")


def _send(way: Nodes, node: Node, label: str, data: bytes) -> Wheel:
    wheel = Wheel(label, digest_of(data), len(data))
    if wheel_file(wheel.digest) not in node.wheels:
        if node.closed:
            raise ConfigError(f"transfers are forbidden now ({node.closed}); submit again later")
        with tempfile.TemporaryDirectory(prefix=".swarm-") as scratch:
            Path(scratch, "data").write_bytes(data)
            if why := way.send(node, {wheel: Path(scratch, "data")}):
                raise ConfigError(why)
    return wheel
