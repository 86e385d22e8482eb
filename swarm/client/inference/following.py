"""Deciding whether a task needs packages or modules; what finds and sends them is loaded only then."""

from __future__ import annotations

import contextlib
import functools
import os
import pickle
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.session import Session
from swarm.client.inference.catalogs import Installation
from swarm.client.processes.desk import ask_desk
from swarm.client.specs.parts import Data
from swarm.core.ids import Address
from swarm.exec.ipc.environment import (
    INHERITED_VARIABLE,
    NEEDS_VARIABLE,
    PACKAGES_VARIABLE,
    PLATFORMS_VARIABLE,
    Description,
    attached,
    described,
    entered_folder,
)
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.net.security.keys import Credentials
from swarm.packages.catalog import CATALOG_VARIABLE, NAMED_VARIABLE, NODE_MODULES_VARIABLE, TOPICS
from swarm.serialization.modules.needed_modules import needs_in
from swarm.workspace.errors import ClientGone

if TYPE_CHECKING:
    from swarm.client.inference.offer import Offer
    from swarm.client.inference.session import SessionPackages

INFER_VARIABLE: Final = "SWARM_SEND_PACKAGES"
"""``0`` sends only what an environment names."""
_KNOWN_MAX: Final = 1024
_FRESH_S: Final = 0.01
"""For so long, packages are taken to be as they were: no installation is quicker."""


@final
class Following:
    """Returns the environments that the tasks of a session really get.

    Its methods raise ConfigError if no node can have the packages, and ConnectionLost if no node answers.

    Args:
        session: knows the members.
        access: returns credentials, addresses of nodes, and the id of the signing key or "".
        handlers: returns those of the session's desk.

    Attributes:
        infers: whether imports are followed.
        modules: changes with the own modules that are sent; empty if there are none.
        may_leave: whether work may outlive this session, and so takes the extras of its packages along.
        command_needs: of the command line that this session submits.
        node_modules: top-level modules of which the nodes keep their own.
    """

    def __init__(
        self,
        session: Session,
        access: Callable[[], tuple[Credentials, list[Address], str]],
        handlers: Callable[[], dict[str, Callable[[bytes], bytes]]],
    ) -> None:
        self._handlers = handlers
        self._installation = Installation()
        self._offer: Offer | None = None
        self._stamp = ""
        self._offered = ""
        self._fresh_until_s = 0.0
        self._with_catalog: dict[object, bytes] = {}
        self.may_leave = False
        self.command_needs: set[str] = set()
        self.node_modules: set[str] = set()
        self._session = session
        self._access = access
        # A node downloads only in a task of its own, which obeys the owner's policy.
        self._is_on_node = NODE_VARIABLE in os.environ
        self._entered = (
            entered_folder() or os.environ.get(INHERITED_VARIABLE) or os.environ.get(PACKAGES_VARIABLE, "")
        )
        self.infers = _is_wanted(os.environ) and not self._is_on_node
        self.modules: list[bytes] = []
        self._known: dict[bytes, set[str]] = {}
        self._plain: dict[bytes, bytes] = {}
        self._stored: set[str] = set()
        self._packages: SessionPackages | None = None
        self._lock = threading.Lock()

    def note_value(self, data: Data) -> None:
        """Take a value that later tasks may use."""
        if self.infers:
            self._stored = self._stored | self._needs_of(data)

    def for_call(self, environment: bytes, function: Data, payload: bytes, inputs: Iterable[object]) -> bytes:
        """Return the environment of a call, given what it is made of."""
        if not self.infers:
            return self.for_program(environment)
        needs, is_apart = self._needs_of(function), True
        if environment or self.command_needs:
            needs = needs | self._needs_beside(environment)
        if pickle.STACK_GLOBAL in payload:
            needs = needs | needs_in(payload)
        for source in inputs:
            if isinstance(source, Data):
                needs = needs | self._needs_of(source)
            elif is_apart:
                needs, is_apart = needs | self._stored, False
        if not needs and self._packages is None:
            return self.for_program(environment)
        packages = self._loaded()
        found = packages.for_task(environment, needs, is_apart)
        self.modules = packages.module_keys()
        return found

    def for_script(self, environment: bytes, payload: Mapping[str, Any], path: Path | None) -> bytes:
        """Return the environment of a script that was read from a path."""
        if not self.infers:
            return self.for_program(environment)
        return self._loaded().for_script(environment, payload, path, self._needs_beside(environment))

    def for_program(self, environment: bytes) -> bytes:
        """Return the environment of a task that has no imports besides those of its files."""
        found = self._plain.get(environment)
        if found is not None:
            return found
        found, needs = environment, self._needs_beside(environment) if self.infers else set[str]()
        if self._entered:
            from swarm.client.specs.environments import with_inherited_packages  # most tasks have none

            found = with_inherited_packages(environment, self._entered, self)
            self._handlers().update({one: functools.partial(_forward, self._entered, one) for one in TOPICS})
        elif needs or (environment and described(environment).requirements and not self._is_on_node):
            return self._loaded().for_task(environment, needs, True)
        self._plain[environment] = found
        return found

    def last(self, environment: bytes) -> bytes:
        """Return what the tasks before have got, without waiting: for further items of a map."""
        if self._packages is None:
            return self._plain.get(environment, environment)
        return self._packages.last(environment)

    def with_modules(self, environment: bytes) -> bytes:
        """Return an environment with the own modules that are sent."""
        return self._loaded().with_modules(environment) if self.modules else environment

    def has_sent_packages(self) -> bool:
        """Return whether this session has uploaded wheels, which later work finds on the nodes."""
        return self._packages is not None and self._packages.has_sent

    def offered(self) -> str:
        """Return the stamp of this computer's packages if tasks may have to ask for them, else ""."""
        if self.infers and (began_s := time.monotonic()) > self._fresh_until_s:
            self._stamp = self._installation.stamp()
            session = self._session
            is_same = all([peer.packages == self._installation.fingerprint for peer in session.peers])
            self._offered = "" if is_same else self._stamp
            # The program may be filling a large folder on its path with results.
            self._fresh_until_s = began_s + min(max(_FRESH_S, 20 * (time.monotonic() - began_s)), 1.0)
        return self._offered

    def with_catalog(self, environment: bytes) -> bytes:
        """Return an environment whose tasks get this computer's packages when they import them."""
        key = (environment, self._stamp, len(self.node_modules))
        if key not in self._with_catalog:
            self._with_catalog[key] = self._add_catalog(environment)
        return self._with_catalog[key]

    def naming_catalog(self, environment: bytes) -> bytes:
        """Return a task's final environment with the catalog, but with no way to ask for what that lists."""
        given = described(environment)
        found = given._replace(variables=given.variables | self._catalog_variables(given)).packed()
        return attached(environment).packed_with(found) if given.asks_client else found

    def _add_catalog(self, environment: bytes) -> bytes:
        from swarm.client.specs.environments import extended, with_variables  # equal computers need none

        if not (variables := self._catalog_variables(described(environment))):
            return environment
        return extended(with_variables(environment, variables, self), [], b"", self, asks_client=True)

    def _catalog_variables(self, given: Description) -> dict[str, str]:
        from swarm.client.inference.offer import Offer  # likewise

        if not _is_wanted(given.variables) or PLATFORMS_VARIABLE in given.variables:  # that only runs pip
            return {}
        with self._lock:
            self._offer = self._offer or Offer(self._session, self._access, self._handlers(), self._loaded)
        variables = {CATALOG_VARIABLE: self._offer.name_of(self._installation.stamp())}
        if self._packages is not None and not self._packages.named_locks.isdisjoint(given.requirements):
            variables[NAMED_VARIABLE] = "1"
        if self.node_modules:
            known = given.variables.get(NODE_MODULES_VARIABLE, "").split()
            variables[NODE_MODULES_VARIABLE] = " ".join(sorted(self.node_modules.union(known)))
        return variables

    def _state(self) -> tuple[str, bool]:
        self.offered()
        return self._stamp, self.may_leave

    def _needs_beside(self, environment: bytes) -> set[str]:
        return _needs_of_files(environment) | self.command_needs

    def _needs_of(self, data: Data) -> set[str]:
        found = self._known.get(data.key)
        if found is None:
            if len(self._known) > _KNOWN_MAX:
                self._known = {}
            found = self._known[data.key] = needs_in(data.data)
        return found

    def _loaded(self) -> SessionPackages:
        with self._lock:
            if self._packages is None:
                from swarm.client.inference.session import SessionPackages

                self._packages = SessionPackages(self._session, self._access, self._state)
            return self._packages


def _forward(entered: str, topic: str, request: bytes) -> bytes:
    """Pass a request on to the client of this task: tasks with its own workspace ask this session."""
    ticket = Path(entered, "ticket").read_bytes()
    with contextlib.suppress(ClientGone):
        return ticket and ask_desk(ticket, topic, request, lambda _is_away: None)
    return b""


def _is_wanted(variables: Mapping[str, str]) -> bool:
    return variables.get(INFER_VARIABLE, "").lower() not in ("0", "no", "off", "false")


@functools.lru_cache(maxsize=64)
def _needs_of_files(environment: bytes) -> set[str]:
    return set(described(environment).variables.get(NEEDS_VARIABLE, "").split())
