"""Which Python files the archives of an environment hold."""

from __future__ import annotations

import functools
import io
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Protocol

from swarm.client.specs.parts import Data
from swarm.exec.ipc.environment import described
from swarm.serialization.sent_modules import SentModules, digest


class Follower(Protocol):
    """Adds what tasks import to their environments; see `swarm.client.inference.following`."""

    may_leave: bool
    modules: list[bytes]

    def note_value(self, data: Data) -> None: ...
    def for_call(
        self, environment: bytes, function: Data, payload: bytes, inputs: Iterable[object]
    ) -> bytes: ...
    def for_script(self, environment: bytes, payload: Mapping[str, Any], path: Path | None) -> bytes: ...
    def for_program(self, environment: bytes) -> bytes: ...
    def offered(self) -> str: ...
    def with_catalog(self, environment: bytes) -> bytes: ...
    def naming_catalog(self, environment: bytes) -> bytes: ...
    def last(self, environment: bytes) -> bytes: ...


class SettingsFollower(Protocol):
    """Adds the time zone and named variables to environments; see `swarm.client.inference.settings`."""

    def current(self) -> dict[str, str]: ...
    def note(self, environment: bytes, texts: Iterable[bytes], values: Iterable[object] = ()) -> None: ...
    def applied(self, environment: bytes, is_named: bool = False) -> bytes: ...


@functools.lru_cache(maxsize=64)
def modules_of(environment: bytes) -> SentModules | None:
    """Return the modules of an environment that this process has packed, None if it has no folders."""
    from swarm.client.specs.environments import archives_of, module_digests  # most programs name none

    description = described(environment)
    first = int(bool(description.working_dir))
    archives = [archive.data for archive in archives_of(environment)[: first + len(description.modules)]]
    working = module_digests(environment) | _digests(archives[:first])
    return SentModules(working, _digests(archives[first:])) if archives or working else None


def sources_of(environment: bytes) -> dict[str, bytes]:
    """Return the Python files of an environment that this process has packed, by their paths."""
    from swarm.client.specs.environments import archives_of, workspace_of  # likewise

    if not environment:
        return {}
    count = bool(described(environment).working_dir) + len(described(environment).modules)
    found = _sources([archive.data for archive in archives_of(environment)[:count]])
    workspace = workspace_of(environment)
    return found if workspace is None else found | workspace.python_sources()


def _digests(archives: list[bytes]) -> dict[str, bytes]:
    return {name: digest(source) for name, source in _sources(archives).items()}


def _sources(archives: list[bytes]) -> dict[str, bytes]:
    import zipfile  # likewise

    found: dict[str, bytes] = {}
    for data in reversed(archives):  # the first is the first in `sys.path`
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            found |= {name: archive.read(name) for name in archive.namelist() if name.endswith(".py")}
    return found
