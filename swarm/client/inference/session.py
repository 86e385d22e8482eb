"""The packages and own modules that follow the work of one session.

What a session has needed once, its later tasks get too: they may take the results of earlier ones, and an
executor has to restart for each change of environment. The code that resolves packages is imported when work
needs some.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.session import Session
from swarm.client.console.stderr import say_once
from swarm.client.packages.project_files import header_lines
from swarm.client.packages.required_python import warn_of_pythons
from swarm.client.specs import environments
from swarm.client.specs.parts import Data
from swarm.client.specs.sent_code import sources_of
from swarm.client.specs.source.source_needs import needs_of_source
from swarm.core.errors import ConfigError
from swarm.core.ids import Address
from swarm.exec.ipc.environment import described
from swarm.net.security.keys import Credentials
from swarm.packages.catalog import NODE_MODULES_VARIABLE, PLUGINS_VARIABLE
from swarm.serialization.modules.needed_modules import OPTIONAL

if TYPE_CHECKING:
    from swarm.client.inference.imported import Imported
    from swarm.client.inference.nodes import Node
    from swarm.client.packages.requirements import Requirements
    from swarm.packages.installed import Installed
    from swarm.packages.locks import Lock

_FRESH_S: Final = 1.0
"""For so long, nodes and modules are taken to be as they were."""


@final
class SessionPackages:
    """Completes the environments of a session's tasks; safe in any thread.

    Args:
        session: knows the members.
        access: as for `swarm.client.inference.following.Following`.
        state: returns the stamp of the installation, and whether extras are sent ahead.

    Attributes:
        named_locks: the lines that stand for locks of requirements which the user has named.
        script: the program whose declarations count.
        has_sent: whether wheels were uploaded for this session's work.
    """

    def __init__(
        self,
        session: Session,
        access: Callable[[], tuple[Credentials, list[Address], str]],
        state: Callable[[], tuple[str, bool]],
    ) -> None:
        self._state = state
        self._last_state = state()
        self.named_locks: Final[set[str]] = set()
        self.script = _main_script()
        self._session = session
        self._access = access
        self._lock = threading.Lock()
        self._needs: set[str] = set()
        self._modules: dict[Path, tuple[object, Data]] = {}
        self._with_modules: dict[tuple[bytes, ...], bytes] = {}
        self._complete: dict[bytes, bytes] = {}
        self._last: dict[bytes, bytes] = {}
        self._locks: dict[object, Lock | None] = {}
        self._peers = session.peers
        self._members = {peer.node for peer in session.peers}
        self._fresh_until_s = 0.0
        self._leaves_out = False
        self.has_sent = False
        self._uniform: dict[str, str] = {}

    def with_modules(self, environment: bytes) -> bytes:
        """Return an environment with the own modules that have been found."""
        archives = {path: data for path, (_, data) in list(self._modules.items())}
        key = (environment, *[data.key for data in archives.values()])
        if (found := self._with_modules.get(key)) is None:
            from swarm.client.inference.import_folders import with_own_modules  # it loads zipfile

            found = self._with_modules[key] = with_own_modules(environment, archives, self)
        return found

    def module_keys(self) -> list[bytes]:
        """Return what changes with those modules."""
        return [data.key for _, data in list(self._modules.values())]

    def last(self, environment: bytes) -> bytes:
        """Return what the last task in an environment got, without waiting."""
        return self._last.get(environment, environment)

    def for_task(self, environment: bytes, needs: set[str], is_apart: bool) -> bytes:
        """Return the environment for a task, or raise ConfigError if no node can have its packages.

        Args:
            environment: the one that it names.
            needs: of its pickles.
            is_apart: it takes no result of another task.
        """
        with self._lock:
            self._refresh()
            if is_apart and not needs and self._leaves_out and not _lines_of(environment):
                return self.with_modules(environment)
            if not needs <= self._needs or environment not in self._complete:
                script = _main_script()
                found = self._last[environment] = self._completed(
                    environment, self._needs | needs, {}, script, ""
                )
                self._complete = {**(self._complete if needs <= self._needs else {}), environment: found}
                self._needs |= needs
            return self._complete[environment]

    def for_script(
        self, environment: bytes, payload: Mapping[str, Any], path: Path | None, needs: set[str]
    ) -> bytes:
        """Return the environment for a script, whose tasks inherit it; raises as :meth:`for_task`."""
        sent = sources_of(environment)
        sources = [payload["source"], *[sent[word] for word in payload.get("args", ()) if word in sent]]
        needs = needs | {need for source in sources for need in needs_of_source(source)}
        with self._lock:
            self._refresh()
            self.script = path
            return self._completed(environment, needs, payload.get("files", {}), path, payload["source"])

    def add_need(self, need: str) -> None:
        """Send something ahead from now on."""
        with self._lock:
            if need not in self._needs:
                self._needs = self._needs | {need}
                self._complete = {}

    def _refresh(self) -> None:
        if (state := self._state()) != self._last_state:
            self._last_state = state
            self._complete = {}
            self._locks = {}
            importlib.invalidate_caches()
        if time.monotonic() > self._fresh_until_s and self._has_changed():
            self._complete = {}

    def _has_changed(self) -> bool:
        self._fresh_until_s = time.monotonic() + _FRESH_S
        peers = self._session.peers
        members = {peer.node for peer in peers}
        has_new_nodes = not members <= self._members or (self._leaves_out and peers is not self._peers)
        self._peers = peers
        self._members = members
        if has_new_nodes:
            self._locks = {}
            self._uniform = {}
            self._leaves_out = False
        edited = [path for path, (stamp, _) in self._modules.items() if _stamp_of(path) != stamp]
        for path in edited:
            del self._modules[path]
            self._with_modules = {}
        return has_new_nodes or bool(edited)

    def _completed(
        self,
        environment: bytes,
        needs: set[str],
        files: Mapping[str, bytes],
        script: Path | None,
        source: str,
    ) -> bytes:
        lines = _lines_of(environment)
        if not (needs or lines or header_lines(source, script)):
            return environment
        from swarm.client.packages.declared import declarations, falls_back
        from swarm.packages.installed import installed_here
        from swarm.packages.plugins import unused_plugins

        installed = installed_here()
        imported = self._imported(environment, needs, files, installed)
        if not lines and falls_back(imported.missing, script, source):
            installed = installed_here()
            imported = self._imported(environment, needs, files, installed)
        plugins = [] if source else unused_plugins(script, imported.requirements, installed)
        if plugins:
            imported = self._imported(
                environment, needs | {OPTIONAL + one for one in plugins}, files, installed
            )
        if lines:
            lock = self._lock_of_named(lines, installed)
        else:
            ahead = (imported.companions() if self._last_state[1] else {}) | imported.requirements
            named, inferred = declarations(script, source, installed, ahead, imported.missing)
            lock = self._lock_of(named, inferred, installed) if named.lines or inferred else None
            lock, lines = lock if lock and _has_effect(lock, installed) else None, named.lines
        found = environments.extended(
            self.with_modules(environment), [], lock.packed() if lock else b"", self
        )
        self.named_locks.update(_lines_of(found) if lines else [])
        told = {PLUGINS_VARIABLE: plugins, NODE_MODULES_VARIABLE: [] if lines else sorted(imported.elsewhere)}
        variables = {name: " ".join(modules) for name, modules in told.items() if modules}
        return environments.with_variables(found, variables, self) if variables else found

    def _imported(
        self, environment: bytes, needs: set[str], files: Mapping[str, bytes], installed: dict[str, Installed]
    ) -> Imported:
        """Return what the work imports, after packing the own modules among that."""
        from swarm.client.inference.imported import Imported

        tried = set(self._modules)
        while True:
            archives = [data for _, data in self._modules.values()]
            sources = sources_of(environments.extended(environment, archives, b"", self))
            found = Imported(needs, {**sources, **files}, installed)
            if found.own <= tried:
                return found
            for path in sorted(found.own - tried):
                tried.add(path)
                try:
                    self._modules[path] = (_stamp_of(path), environments.packed_unasked(path))
                except ConfigError as error:
                    say_once(f"the module {path.stem} is not sent: {error}")

    def _lock_of_named(self, lines: list[str], installed: dict[str, Installed]) -> Lock | None:
        """Return None where the nodes are to try for themselves: they may have an index or a compiler."""
        from swarm.client.inference.nodes import Nodes
        from swarm.packages.sources import Unavailable

        named = environments.requirements_of(lines)
        try:
            return self._lock_of(named, {}, installed) if named else None
        except Unavailable as error:
            if error.is_certain:
                raise
            way = Nodes(*self._access()[:2])
            if error.wanted and not any([way.may_get(*pair) for pair in error.wanted.items()]):
                raise Unavailable(f"{error.reason}, and no node's own pip finds it", error.cure) from None
            self._locks[repr((lines, []))] = None
            say_once(
                f"{error.reason.rpartition('; ')[2]}, so the nodes try with their own pip; else {error.cure}"
            )
            return None

    def _lock_of(
        self, named: Requirements, inferred: dict[str, str], installed: dict[str, Installed]
    ) -> Lock | None:
        from swarm.client.inference.nodes import Nodes
        from swarm.client.inference.planning import Planning, has_all

        key = repr((named.lines, sorted(inferred.items())))
        versions = {name: one.version for name, one in installed.items()}
        is_more = named.lines or any([one.partition("[")[0] not in installed for one in inferred])
        if key not in self._locks and (is_more or versions != self._uniform):
            credentials, addresses, signer = self._access()
            way = Nodes(credentials, addresses)
            nodes = self._usable(way.survey(), signer)
            warn_of_pythons(_main_script(), {one.name: one.platform.minor for one in nodes})
            self._uniform = versions if nodes and all([has_all(one, installed) for one in nodes]) else {}
            is_needed = nodes and (is_more or not self._uniform)
            planning = Planning(nodes, installed, named, inferred)
            lock = planning.lock(way.send) if is_needed else None
            self.has_sent |= planning.has_sent
            self._locks[key] = lock
            self._leaves_out |= bool(lock and lock.left_out)
        return self._locks.get(key)

    def _usable(self, nodes: list[Node], signer: str) -> list[Node]:
        """Return the nodes that take the work. A silent one uses the plan of another of its platform."""
        willing = [node for node in nodes if not node.trusts or signer in node.trusts]
        known = {str(node.platform) for node in willing if node.packages is not None}
        return [node for node in willing if node.packages is not None or str(node.platform) not in known]


def _has_effect(lock: Lock, installed: Mapping[str, Installed]) -> bool:
    own = [pair for plan in lock.plans for pair in plan.own.items() if pair[0] in installed]
    is_other = any([version != installed[name].version for name, version in own])
    return is_other or bool(lock.left_out) or any([plan.wheels for plan in lock.plans])


def _main_script() -> Path | None:
    main = getattr(sys.modules.get("__main__"), "__file__", None)
    return Path(main) if main and "-packages" not in main else None


def _lines_of(environment: bytes) -> list[str]:
    return described(environment).requirements


def _stamp_of(module: Path) -> object:
    with contextlib.suppress(OSError):
        return [os.stat(path).st_mtime_ns for path in (*module.rglob("*.py"), module) if path.is_file()]  # noqa: PTH116
    return None
