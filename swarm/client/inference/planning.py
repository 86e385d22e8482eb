"""Choosing the wheels of every node, sending those that it lacks, and telling the user."""

from __future__ import annotations

import tempfile
import zipfile
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, final

from swarm.client.console.stderr import say, say_once
from swarm.client.inference.nodes import NO_ROOM, Node
from swarm.client.jobs.notices.left_out import say_left_out
from swarm.client.packages.downloads import cache_folder, written
from swarm.client.packages.requirements import Requirements
from swarm.client.packages.status import status
from swarm.core.errors import ConfigError
from swarm.exec.ipc.wheels import wheel_file
from swarm.formats.secrets import masked
from swarm.packages.installed import OF_SWARM, Installed
from swarm.packages.locks import Lock, Plan, Wheel
from swarm.packages.pacing import SENT_PER_S, package_pacer
from swarm.packages.resolver import Resolver
from swarm.packages.sources import Unavailable
from swarm.packages.wheel_cache import Release
from swarm.serialization.modules.needed_modules import LAZY, OPTIONAL
from swarm.trees.walk import listed

COPIES: Final = 2
"""The client gives a wheel to so many of the nodes that need it; the others fetch it from those."""
_NAMES_SHOWN_MAX: Final = 6


@final
class Planning:
    """Makes one lock.

    Args:
        nodes: the oldest Python first.
        installed: the distributions of this computer.
        named: the requirements that the user has named.
        inferred: further ones, each with the prefix of its need.

    Attributes:
        has_sent: whether any node lacked wheels that only this computer had.
    """

    def __init__(
        self,
        nodes: list[Node],
        installed: dict[str, Installed],
        named: Requirements,
        inferred: Mapping[str, str],
    ) -> None:
        self._nodes, self._installed, self._named, self._inferred = nodes, installed, named, inferred
        self._chosen: dict[str, list[Release]] = {}
        self._failed: dict[str, Unavailable] = {}
        self._skipped: dict[tuple[str, str], list[str]] = {}  # package and why -> nodes
        self.has_sent = False

    def lock(self, send: Callable[[Node, Mapping[Wheel, Path]], str]) -> Lock:
        """Return the lock, once the nodes can get its wheels without this computer.

        Raises:
            Unavailable: no node can have the packages.
            ConfigError: the requirements are faulty, or the wheels cannot be kept here.
        """
        try:
            with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
                given = Path(scratch)
                written(self._named, given)
                links = list(dict.fromkeys([path.parent for path in self._named.links]))
                lines, indexes = [*self._named.options, *self._named.lines], self._named.indexes
                resolver = Resolver(lines, self._installed, cache_folder(given), given, links, indexes)
                with status(resolver.activity):
                    self._resolve(resolver, [OPTIONAL])
                    if not self._chosen and LAZY in self._inferred.values():
                        self._resolve(resolver, [OPTIONAL, LAZY])
                self._check_nodes()
                self._tell_left_out()
                self._tell_differences()
                self._send(send)
        except OSError as error:
            raise ConfigError(f"cannot keep the wheels for the nodes on this computer: {error}") from None
        left_out = self._tell_left_out()
        return Lock(self._plans(), left_out)

    def _resolve(self, resolver: Resolver, dispensable: list[str]) -> None:
        self._failed.clear()
        self._skipped.clear()
        for node in self._nodes:
            has, wanted = node.packages or {}, dict(self._inferred)
            names = {one.partition("[")[0] for one in wanted}
            needed = {one.partition("[")[0] for one, prefix in wanted.items() if prefix != OPTIONAL}
            own = [Release(name, has[name], "") for name in sorted(names) if name in has]
            is_installed = not self._named.lines and names <= self._installed.keys()
            if is_installed and has_all(node, self._installed):
                self._chosen[node.name] = own
            while node.name not in self._chosen and node.name not in self._failed:
                try:
                    order = sorted(wanted, key=wanted.__getitem__)  # the strongest first, to be blamed
                    self._chosen[node.name] = resolver.resolve(node.platform, has, order)
                except Unavailable as error:
                    if wanted.pop(error.root, "") in dispensable:
                        skipped = (masked(error.root), f"{error.reason}; {error.cure}")
                        self._skipped.setdefault(skipped, []).append(node.name)
                    elif not self._named.lines and needed <= has.keys():
                        self._chosen[node.name] = own
                    else:
                        self._failed[node.name] = error

    def _check_nodes(self) -> None:
        for node in self._nodes:
            lacking = self._lacking(node)
            why = f"transfers are forbidden now ({node.closed}); submit again later" if node.closed else ""
            if sum([wheel.size + _unpacked_size(path) for wheel, path in lacking.items()]) > node.room:
                why = NO_ROOM
            if lacking and why:
                self._leave_out(node, why)

    def _leave_out(self, node: Node, why: str) -> None:
        del self._chosen[node.name]
        reason, _, cure = why.rpartition("; ")
        self._failed[node.name] = Unavailable(reason, cure)

    def _send(self, send: Callable[[Node, Mapping[Wheel, Path]], str]) -> None:
        for node in self._nodes:
            holders = [one for one in self._nodes if not one.closed]
            rare = {
                wheel: path
                for wheel, path in self._lacking(node).items()
                if sum([wheel_file(wheel.digest) in one.wheels for one in holders]) < COPIES
            }
            if rare:
                package_pacer.get()(sum([wheel.size for wheel in rare]) / SENT_PER_S)
            if rare and not self.has_sent:
                self.has_sent = True
                self._tell_sent()
            if rare and (why := send(node, rare)):
                self._leave_out(node, why)
            else:
                node.wheels.update([wheel_file(wheel.digest) for wheel in rare])

    def _lacking(self, node: Node) -> dict[Wheel, Path]:
        wheels = {one.wheel: one.path for one in self._chosen.get(node.name, []) if one.wheel and one.path}
        return {wheel: path for wheel, path in wheels.items() if wheel_file(wheel.digest) not in node.wheels}

    def _tell_sent(self) -> None:
        lacking = {
            node.name: found for node in self._nodes if (found := self._lacking(node)) and not node.closed
        }
        wheels = sorted({wheel for found in lacking.values() for wheel in found}, key=lambda one: -one.size)
        size = max([sum([wheel.size for wheel in found]) for found in lacking.values()])
        amount = f"{size / 1e6:.1f} MB" if size >= 100_000 else f"{size / 1e3:.1f} kB"
        packages = _listed([" ".join(wheel.file.split("-")[:2]) for wheel in wheels])
        say(f"swarm: sending {packages} to {_listed(lacking)} ({amount}{' each' * (len(lacking) > 1)})\n")

    def _tell_left_out(self) -> dict[str, str]:
        groups: dict[tuple[str, str], list[str]] = {}
        for name, error in self._failed.items():
            groups.setdefault((error.reason, error.cure), []).append(name)
        if not self._chosen:
            (reason, cure), names = next(iter(groups.items()))
            alike = [name for name, error in self._failed.items() if error.cure[:20] == cure[:20]]
            is_certain = all([error.is_certain for error in self._failed.values()])
            reason = f"no node can have the packages; for {_listed(names)}, {reason}"
            failure = Unavailable(
                reason, cure.replace("{nodes}", ",".join(alike)) + self._age(names), is_certain
            )
            doubts = [error.wanted for error in self._failed.values() if not error.is_certain]
            if all([wanted == doubts[0] for wanted in doubts]):
                failure.wanted = next(iter(doubts), {})
            raise failure
        found: dict[str, str] = {}
        for (reason, cure), names in groups.items():
            why = f"{reason}; {cure.replace('{nodes}', ','.join(names))}"
            say_left_out(names, why, note=self._age(names))
            found |= dict.fromkeys(names, why)
        return found

    def _age(self, names: list[str]) -> str:
        notes = self._failed[names[0]].remembered_in
        return f" (remembered for a day; delete {notes} to ask the index again)" if notes else ""

    def _tell_differences(self) -> None:
        by_nodes: dict[str, list[tuple[str, str]]] = {}
        for skipped, names in self._skipped.items():
            if taking := [name for name in names if name in self._chosen]:
                by_nodes.setdefault(",".join(taking), []).append(skipped)
        for nodes, [(package, why), *others] in by_nodes.items():
            also = f" (nor {_listed([other for other, _ in others])})" if others else ""
            say_once(f"{package} is not sent to {nodes}{also}: {why.replace('{nodes}', nodes)}")
        places: dict[str, dict[str, list[str]]] = {}
        for node, releases in self._chosen.items():
            for release in releases:
                places.setdefault(release.name, {}).setdefault(release.version, []).append(node)
        found: list[str] = []
        for name in sorted(places.keys() - OF_SWARM):
            if name in self._installed:
                places[name].setdefault(self._installed[name].version, []).insert(0, "this computer")
            if len(places[name]) > 1:
                versions = [f"{version} on {_listed(having)}" for version, having in places[name].items()]
                found.append(f"{name} is {' but '.join(versions)}")
        if found:
            say_once(
                f"package versions differ: {'; '.join(found)}; for equal results, install the oldest here"
            )

    def _plans(self) -> list[Plan]:
        plans: dict[str, Plan] = {}
        for node in self._nodes:
            if (releases := self._chosen.get(node.name)) is not None:
                own = {
                    one.name: one.version for one in releases if not one.wheel and one.name not in OF_SWARM
                }
                plan = Plan(node.platform, [one.wheel for one in releases if one.wheel], own, [])
                plans.setdefault(repr(plan), plan).nodes.append(node.name)
        # Without names, the lock stays the same while nodes of one kind come and go.
        platforms = [plan.platform for plan in plans.values()]
        return [
            one if platforms.count(one.platform) > 1 else one._replace(nodes=[]) for one in plans.values()
        ]


def _unpacked_size(wheel: Path) -> int:
    with zipfile.ZipFile(wheel) as archive:
        return sum([member.file_size for member in archive.infolist()])


def _listed(words: Iterable[str]) -> str:
    return listed(list(dict.fromkeys(words)), _NAMES_SHOWN_MAX)


def has_all(node: Node, installed: Mapping[str, Installed]) -> bool:
    """Return whether a node has every package of this computer, as its own node has."""
    return all([(node.packages or {}).get(name) == one.version for name, one in installed.items()])
