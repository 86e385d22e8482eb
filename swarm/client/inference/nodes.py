"""Asking the nodes what they have, and giving them wheels.

Both use connections and a thread of their own, since the caller may be the event loop of its session.
"""

from __future__ import annotations

import contextlib
import functools
import math
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar, final

import trio

from swarm.client.packages.status import status
from swarm.client.progress import is_wanted
from swarm.core.errors import ConnectionLost, ProtocolError, StorageError, TransportError
from swarm.core.ids import Address
from swarm.exec.ipc.wheels import wheel_name
from swarm.net.security.keys import Credentials
from swarm.net.streams.bulk import Span
from swarm.net.transfer.object_client import ObjectClient
from swarm.packages.locks import Wheel
from swarm.packages.pip import INDEX_TIMEOUT_S
from swarm.packages.platforms import Platform, assumed_platform
from swarm.packages.specifiers import allows
from swarm.wire.messages import ENCODING_RAW

T = TypeVar("T")

NO_ROOM: Final = "the disk has no room for the packages; free some space, or raise the setting `disk`"
PAUSE_MAX_S: Final = 120.0
"""How long it waits for a lost network, as a session does."""
_RETRY_S: Final = 1.0
_ANSWER_SIZE_MAX: Final = 64 * 1024 * 1024
_ANSWER_WAIT_S: Final = 15.0


class Node(NamedTuple):
    """A node that runs tasks.

    Attributes:
        packages: the version of each that its Python has; None if it has not answered.
        wheels: the names of those in its store.
        closed: why its owner forbids transfers, "" if they are allowed.
        trusts: ids of the keys whose work it runs; empty if it runs any.
        room: the bytes that its store could hold at most.
    """

    name: str
    addresses: list[Address]
    platform: Platform
    packages: dict[str, str] | None
    wheels: set[str]
    closed: str
    trusts: list[str]
    room: float = math.inf


@final
class Nodes:
    """The nodes of a mesh, as reached with some credentials through the first address that answers."""

    def __init__(self, credentials: Credentials, addresses: Sequence[Address]) -> None:
        self._credentials, self._addresses = credentials, list(addresses)
        self._doing = ""

    def survey(self) -> list[Node]:
        """Return the present nodes, the oldest Python first; ConnectionLost if none answers."""
        nodes = [_node_of(row, self._addresses[0]) for row in self._rows("all", _ANSWER_WAIT_S)]
        return sorted(nodes, key=lambda node: (node.platform.minor, node.name))

    def may_get(self, name: str, specifier: str) -> bool:
        """Return False if every node says that its own pip finds no such version of a package."""
        offers = [row.get("offered") for row in self._rows(f"all.{name}", _ANSWER_WAIT_S + INDEX_TIMEOUT_S)]
        return any([found is None or any([allows(specifier, one) for one in found]) for found in offers])

    def _rows(self, subject: str, wait_s: float) -> list[dict[str, Any]]:
        async def ask(client: ObjectClient, address: Address) -> Any:
            rows = await client.get_json(b"", [address], f"/packages/{subject}", _ANSWER_SIZE_MAX, wait_s)
            self._addresses.insert(0, address)
            return rows

        async def ask_any(client: ObjectClient) -> Any:
            doing = "asking the nodes for their packages" if is_wanted() else ""
            return await self._at_any(self._addresses, functools.partial(ask, client), doing)

        return list(self._run(ask_any))

    def send(self, node: Node, wheels: Mapping[Wheel, Path]) -> str:
        """Give wheels to a node, or to one from which it can fetch them; return why not, else "".

        Raises:
            ConnectionLost: no node has been within reach for `PAUSE_MAX_S`.
        """
        addresses = [*node.addresses, *self._addresses]

        async def put(client: ObjectClient, wheel: Wheel, address: Address) -> None:
            span = Span(str(wheels[wheel]), 0, wheel.size)
            await client.put_object(address, wheel_name(wheel.digest), span, ENCODING_RAW, wheel.digest)
            addresses.insert(0, address)

        async def put_all(client: ObjectClient) -> None:
            sent, total = 0, sum([wheel.size for wheel in wheels])
            for wheel in wheels:
                amount = f"{sent / 1e6:.1f} of {total / 1e6:.1f} MB done"
                doing = f"uploading {wheel.file.split('-')[0]} to {node.name} ({amount})"
                await self._at_any(addresses, functools.partial(put, client, wheel), doing)
                sent += wheel.size

        try:
            self._run(put_all)
        except StorageError:
            return NO_ROOM
        return ""

    async def _at_any(
        self, addresses: list[Address], request: Callable[[Address], Awaitable[T]], doing: str
    ) -> T:
        """Make a request at the first address that answers, and pause while none does."""
        self._doing, deadline = doing, math.inf
        while trio.current_time() < deadline:
            for address in dict.fromkeys(addresses):
                with contextlib.suppress(TransportError, ProtocolError):
                    return await request(address)
            self._doing = f"the connection broke; {doing or 'the submission'} goes on when a node answers"
            deadline = min(deadline, trio.current_time() + PAUSE_MAX_S)
            await trio.sleep(_RETRY_S)
        raise ConnectionLost(
            f"no node has answered for {PAUSE_MAX_S:g} s; check `swarm nodes`, and submit again"
        )

    def _run(self, function: Callable[[ObjectClient], Awaitable[T]]) -> T:
        outcome: Future[T] = Future()

        async def main() -> None:
            try:
                async with ObjectClient(self._credentials) as client:
                    result = await function(client)
                outcome.set_result(result)
            except BaseException as error:
                outcome.set_exception(error)

        thread = threading.Thread(target=trio.run, args=(main,), name="swarm packages", daemon=True)
        thread.start()
        with status(lambda: self._doing):
            while thread.is_alive():
                thread.join(0.5)  # in steps that Ctrl-C can end also on Windows
        return outcome.result(0)


def _node_of(row: dict[str, Any], entry: Address) -> Node:
    told = [(host, port) for host, port in row["addresses"]] if "platform" in row else []
    told.sort(key=lambda address: address[0].rpartition(".")[0] != entry[0].rpartition(".")[0])
    return Node(
        row["name"],
        [entry] if row["is_entry"] else told,
        Platform(*row["platform"]) if "platform" in row else assumed_platform(row["facts"]),
        row.get("packages"),
        set(row.get("wheels", ())),
        row.get("closed", ""),
        row["trusts"],
        row.get("room", math.inf),
    )
