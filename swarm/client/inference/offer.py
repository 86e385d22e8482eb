"""Offers this computer's packages to the tasks of a session, which ask for those that they import."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.session import Session
from swarm.client.inference.catalogs import Catalog
from swarm.core.ids import Address, short
from swarm.net.security.keys import Credentials
from swarm.packages.catalog import CATALOG_TOPIC, MODULE_TOPIC, PACKAGES_TOPIC
from swarm.serialization.modules.needed_modules import OPTIONAL
from swarm.wire.codec import pack, unpack_untrusted

if TYPE_CHECKING:
    from swarm.client.inference.nodes import Nodes
    from swarm.client.inference.session import SessionPackages

_PUBLISHED_S: Final = 12 * 3600.0
"""Nodes keep a catalog for twice as long."""


@final
class Offer:
    """Safe in any thread. What resolves and sends packages is loaded with the first request.

    Args:
        session, access: as for `swarm.client.inference.following.Following`.
        handlers: those of the session's desk.
        ahead: returns what the session sends ahead.
    """

    def __init__(
        self,
        session: Session,
        access: Callable[[], tuple[Credentials, list[Address], str]],
        handlers: dict[str, Callable[[bytes], bytes]],
        ahead: Callable[[], SessionPackages],
    ) -> None:
        self._session, self._access, self._ahead = session, access, ahead
        self._catalogs: dict[str, Catalog] = {}
        self._making, self._sending = threading.Lock(), threading.Lock()
        handlers |= {CATALOG_TOPIC: self._catalog, PACKAGES_TOPIC: self._packages, MODULE_TOPIC: self._module}

    def name_of(self, stamp: str) -> str:
        """Return the value of `CATALOG_VARIABLE` for a stamp of the installation."""
        with self._making:
            if stamp not in self._catalogs:
                self._catalogs[stamp] = Catalog(stamp)
                self._publish(self._catalogs[stamp])
            return f"{self._catalogs[stamp].digest.hex()} {len(self._catalogs[stamp].data)}"

    def _publish(self, catalog: Catalog) -> None:
        """Leave it in the mesh, so that tasks can start while this computer sleeps."""
        mark = catalog.folder / short(min([self._session.node, *[one.node for one in self._session.peers]]))
        with contextlib.suppress(OSError):
            if abs(time.time() - mark.stat().st_mtime) < _PUBLISHED_S:
                return
        from swarm.client.inference.supply import publish

        if publish(self._way(), catalog):
            with contextlib.suppress(OSError):
                mark.touch()

    def _way(self) -> Nodes:
        from swarm.client.inference.nodes import Nodes

        return Nodes(*self._access()[:2])

    def _catalog(self, request: bytes) -> bytes:
        fields: Any = unpack_untrusted(request)
        return {one.digest: one.data for one in list(self._catalogs.values())}[fields[1]]

    def _packages(self, request: bytes) -> bytes:
        from swarm.client.inference.supply import supply_packages

        fields: Any = unpack_untrusted(request)
        with self._sending:  # all executors ask at once, and the later ones find the wheels there
            wheels = supply_packages(
                self._way(), list(self._catalogs.values())[-1], self._ahead().script, *fields[:4]
            )
        return pack([list(wheel) for wheel in wheels])

    def _module(self, request: bytes) -> bytes:
        from swarm.client.inference.supply import supply_module

        fields: Any = unpack_untrusted(request)
        with self._sending:
            archives = supply_module(self._way(), list(self._catalogs.values())[-1], *fields[:2])
        self._ahead().add_need(OPTIONAL + fields[1])  # so that edits are noticed
        return pack([list(archive) for archive in archives])
