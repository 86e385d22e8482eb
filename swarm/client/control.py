"""Asking the daemon of any node, without a task: the caller's side of `swarm.daemon.control.server`."""

from __future__ import annotations

import contextlib
import functools
import getpass
import socket
from collections.abc import Mapping
from typing import Any, Final

import trio

from swarm.client.connection.locate import Reach
from swarm.client.node_rows import is_present
from swarm.client.specs.sendable import packed, readable
from swarm.core.errors import ConnectFailed
from swarm.core.ids import NODE_ID_SIZE, Address, NodeId, parse_short
from swarm.home.api_client import CallRefused
from swarm.home.directory import Home
from swarm.home.launch import ready_of
from swarm.net.dial import race_tls, upgrade_stream
from swarm.net.security.identity import NodeKey
from swarm.net.security.keys import ALPN_SWARM
from swarm.net.streams.websocket import LinkLost
from swarm.wire.codec import unpack_body_untrusted

DIRECT_TIMEOUT_S: Final = 2.5


def ask_daemon(
    reach: Reach, node: Mapping[str, Any], op: str, args: Mapping[str, object], timeout_s: float = 30.0
) -> Any:
    """Return the answer of a node's daemon; blocks. With the mesh's secret, the caller asks as a member.

    A present node that cannot be dialled is asked through another, except about keys: the answer may hold a
    new one, and that other node may be the one that is removed.

    Args:
        reach: the mesh.
        node: its row of `swarm nodes`.
        op, args: an operation of the local API.
        timeout_s: for all of it.

    Raises:
        CallRefused: the node says no.
        ConnectFailed: it cannot be reached, or does not answer; it may have acted all the same.
    """
    name = node["name"]
    node_id = parse_short(node["id"], NODE_ID_SIZE)
    fields = {"op": op, "args": dict(args), "by": _author(reach), "node": node_id, "timeout_s": timeout_s}
    request = packed(fields, f"the request {op!r}")
    may_relay = is_present(node) and not op.startswith("key_")
    addresses = [(host, port) for host, port in node["addresses"]]
    exchange = functools.partial(_exchange, reach, node_id, addresses, may_relay)
    try:
        body = unpack_body_untrusted(trio.run(exchange, request, timeout_s))
    except (ConnectFailed, LinkLost, trio.TooSlowError) as error:
        reason = str(error) or f"no answer within {timeout_s:g} s"
        doubt = "" if isinstance(error, ConnectFailed) else ", but may still carry out the request"
        raise ConnectFailed(
            f"{name} cannot be reached from here ({reason}){doubt}; see `swarm nodes`"
        ) from None
    code, value = body.take_int(), body.take_any()
    if code:
        raise CallRefused(code, f"{name}: {value}")
    return value


async def _exchange(
    reach: Reach, node_id: NodeId, addresses: list[Address], may_relay: bool, request: bytes, timeout_s: float
) -> bytes:
    credentials = reach.keys.node_credentials(NodeKey.generate()) if reach.keys else reach.credentials
    context = credentials.client_context(ALPN_SWARM)
    with trio.fail_after(timeout_s):
        try:
            with trio.fail_after(DIRECT_TIMEOUT_S if may_relay else timeout_s):
                stream, _ = await race_tls(addresses, context, node_id)
        except (ConnectFailed, trio.TooSlowError):
            if not may_relay:
                raise
            stream, _ = await race_tls([*reach.addresses, *reach.remembered_addresses()], context)
        websocket, _ = await upgrade_stream(stream, "/control")
        try:
            await websocket.send_messages([request])
            return (await websocket.receive_messages())[0]
        finally:
            await websocket.aclose()


def _author(reach: Reach) -> str:
    """Return who asks, as USER@HOST, with the name of this machine's node if it has one."""
    user = "?"
    with contextlib.suppress(OSError, KeyError):  # an account without a name
        user = getpass.getuser()
    own = ready_of(Home(reach.file.parent)) if reach.file else None
    return readable(f"{user}@{socket.gethostname()}" + (f" (node {own['name']})" if own else ""))
