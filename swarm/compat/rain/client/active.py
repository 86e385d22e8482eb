"""Which session new tasks and data objects belong to."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Protocol

from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.model.ids import ID


class SessionLike(Protocol):
    """What tasks and data objects need of `swarm.compat.rain.client.session.Session`."""

    _tasks: list[Any]
    _dataobjs: list[Any]
    _functions: dict[Any, Any]

    def _next_id(self) -> ID: ...
    def wait(self, items: Iterable[Any]) -> None: ...
    def update(self, items: Iterable[Any]) -> None: ...
    def unkeep(self, dataobjects: Iterable[Any]) -> None: ...
    def fetch(self, dataobject: Any) -> DataInstance: ...


bound: Final[list[SessionLike]] = []
"""Sessions whose ``with`` blocks are running, the innermost last."""
default: Final[list[SessionLike]] = []
"""The default session, if there is one."""


def get_active_session() -> SessionLike:
    """Return the session of the innermost ``with`` block, else the default one.

    Raises:
        RainException: there is neither.
    """
    if not bound and not default:
        raise RainException("No active session")
    return (bound or default)[-1]
