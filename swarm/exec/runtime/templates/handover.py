"""The executor's side: it gives its first task to a fork of a template, unless that would change anything."""

from __future__ import annotations

import contextlib
import os
import pickle
import socket
import sys
import tempfile
from collections.abc import Callable, Sequence
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar, cast, final

from swarm.exec.runtime.templates.messages import (
    Fetch,
    Lookups,
    Place,
    Request,
    Settings,
    receive,
    send,
    socket_pair,
)
from swarm.serialization.modules.leading_imports import is_installed_folder, project_folders
from swarm.workspace.paths import UNOBSERVED

T = TypeVar("T")

_OF_THE_EXECUTOR: Final = ("TMPDIR", "PYTHONPATH", "PWD")
REQUESTS_MAX: Final = 6
"""A template may be outdated, and the next one may end at a module that it cannot share. Either may
get the request again while it is ending."""


class Inherited(NamedTuple):
    """What the fork of a template starts with.

    Attributes:
        handle: of the task whose permit its predecessor has taken, 0 in any other executor.
        received: all that the node has sent to that.
        known: the values of its `Handover.once`.
        variables: those that the imports have set, or removed (None).
    """

    handle: int = 0
    received: bytes = b""
    known: tuple[tuple[str, Any], ...] = ()
    variables: tuple[tuple[str, str | None], ...] = ()
    lookups: Lookups = Lookups()


class Offer(NamedTuple):
    """A first task that can still begin again.

    Attributes:
        prefix, setup: see `Settings`.
        fetch: answers a `Fetch`.
        flush: sends the node all that the executor has to say.
    """

    handle: int
    prefix: str
    setup: list[Callable[[], object]]
    fetch: Callable[[str, str], bool]
    flush: Callable[[], None]


@final
class Handover:
    """That of this process.

    Attributes:
        received: gathers what the node sends while a handover is possible, else None.
        offer: is set by the executor when the task's environment is ready.
        obstacle: why it has not come about.
        of_node: the variables with which the executor has begun; empty on a node without templates.
    """

    def __init__(self) -> None:
        self.inherited = Inherited()
        self.received: bytearray | None = None
        self.offer: Offer | None = None
        self.obstacle = ""
        self.of_node: dict[str, str] = {}
        self._known: dict[str, Any] = {}

    def once(self, name: str, compute: Callable[[], T]) -> T:
        """Return a picklable value of the first task, which a fork takes from its predecessor."""
        known = dict(self.inherited.known)
        value: T = known[name] if name in known else compute()
        self._known[name] = value
        return value

    def open(self, server: socket.socket, place: Place, descriptors: Sequence[int]) -> None:
        """Allow a handover, given the socket to the fork server and the descriptors of a new executor."""
        channel, _, _, page, permits = descriptors
        self._server, self._place, self.of_node = server, place, dict(os.environ)
        self._descriptors, self.received = [channel, 1, 2, os.dup(page), permits], bytearray()

    def close(self) -> None:
        """Come before any code of the user runs, where the imports would have begun."""
        if self.received is not None:
            self._server.close()
            os.close(self._descriptors[3])
        self.received = self.offer = None
        for name, value in self.inherited.variables:
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        self.inherited = Inherited(lookups=self.inherited.lookups)

    def share_imports(
        self, modules: Sequence[str], *setup: Callable[[], object], stays: bool = False
    ) -> None:
        """Do `swarm.adapter.workers.share_imports`."""
        is_needed = not all(map(sys.modules.__contains__, modules))
        if is_needed and self.offer and (settings := self._settings(self.offer, setup)):
            with contextlib.suppress(OSError):  # out of descriptors or memory
                for _ in range(REQUESTS_MAX):
                    if self._ask(self.offer, Request(settings, tuple(modules), stays)):
                        break
        self.close()
        for path in self.inherited.lookups.paths:  # for the record of this executor's tracer
            os.access(path, os.F_OK)

    def _settings(self, offer: Offer, setup: Sequence[Callable[[], object]]) -> Settings | None:
        changed = [name for name, _ in os.environ.items() - self.of_node.items()]
        private = sorted([one for one in changed if one in _OF_THE_EXECUTOR or one.startswith("SWARM_")])
        variables = sorted([one for one in os.environ.items() if one[0] not in private])
        if self.names_project(dict(variables), project_folders()):
            self.obstacle = "a variable names a file of the project"
            return None
        path, patches = filter(is_installed_folder, sys.path), pickle.dumps([*offer.setup, *setup])
        return Settings(
            tuple(variables), tuple(private), tuple(path), offer.prefix, patches, self._place.is_own
        )

    def names_project(self, variables: dict[str, str], projects: list[str]) -> bool:
        """Return whether a variable that is not the node's has a path that only traced processes find."""
        folders = {self._place.home, os.path.realpath(self._place.home), *filter(os.path.isabs, projects)}
        values = [value for _, value in variables.items() - self.of_node.items()]
        return any([folder in value for folder in folders for value in values])

    def _ask(self, offer: Offer, request: Request) -> bool:
        """Return False if the template has ended. After a handover, this process is killed instead."""
        line, theirs = socket_pair()
        with line:
            with theirs:
                send(self._server, request, [theirs.fileno()])
            if (answer := await_imports(line, offer.fetch)) is None:
                return False
            self.obstacle = answer if isinstance(answer, str) else found_in(project_folders(), answer)
            if self.obstacle or request.is_ahead:
                return True
            offer.flush()
            with tempfile.TemporaryFile(dir=self._place.home) as file:
                pickle.dump(
                    Inherited(offer.handle, bytes(self.received or b""), tuple(self._known.items())), file
                )
                file.seek(0)
                send(line, self._place, [*self._descriptors, file.fileno()])
            receive(line)
        return False


def await_imports(line: socket.socket, fetch: Callable[[str, str], bool]) -> Lookups | str | None:
    """Return the answer to a `Request`: a text if it is refused, and None if the template has ended."""
    while isinstance(answer := receive(line)[0], Fetch):
        send(line, fetch(*answer))
    return cast("Lookups | str | None", answer)


def found_in(folders: list[str], lookups: Lookups, cwd: Path = Path()) -> str:
    """Return what the imports would have found in a folder, with further ones in `sys.path`; "" for none."""
    modules = (lookups.modules | lookups.preloaded) - {"swarm", "__main__", "sitecustomize", "usercustomize"}
    for folder in filter(os.path.lexists, folders):
        is_listed = Path(folder).is_dir()  # else it is an archive
        names = os.listdir(folder + UNOBSERVED) if is_listed else modules  # noqa: PTH208 - it drops dots
        for module in modules.intersection([one.partition(".")[0] for one in names]):
            spec = PathFinder.find_spec(module, [folder])
            if spec and (spec.origin or module in lookups.missing):
                return f"the project has a module {module}"
        for name in [one for one in names if one.endswith((".dist-info", ".egg-info"))]:
            if any([_letters(name).startswith(_letters(one)) for one in lookups.distributions]):
                return f"the project has {name}"
    return next((f"{one} exists" for one in lookups.paths if os.path.lexists(cwd / one)), "")


def _letters(name: str) -> str:
    return "".join(filter(str.isalnum, name.lower()))


handover: Final = Handover()
