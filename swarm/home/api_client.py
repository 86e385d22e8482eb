"""The caller's side of the local API: one blocking connection, standard library only.

Used by the command line, and by the launcher to stop a node. See `swarm.daemon.api.server` for the protocol.
"""

from __future__ import annotations

import base64
import json
import os
import socket
from typing import Any, Final

from swarm.core.errors import ConnectFailed, ConnectionLost, ProtocolError
from swarm.home.directory import Home, how_to_start, read_json_file
from swarm.home.gaps import warn_of_gaps
from swarm.home.json_text import to_json_value

TIMEOUT_S: Final = 30.0


class CallRefused(ProtocolError):
    """The node answered with an error; what was asked for was not done.

    Attributes:
        code: the exit code for the command line.
    """

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


def call_local(home: Home, op: str, args: dict[str, Any] | None = None, timeout_s: float = TIMEOUT_S) -> Any:
    """Return the answer of the node of `home` to one request, with bytes where the node sent bytes.

    Raises:
        ConnectFailed: no node runs there.
        CallRefused: the node says no.
        ConnectionLost: the node went away, or did not answer in time; it may or may not have acted.
    """
    with _connect(home, timeout_s) as connection:
        return _call(connection, op, args or {})


def _call(connection: socket.socket, op: str, args: dict[str, Any]) -> Any:
    request = {"id": 1, "op": op, "args": to_json_value(args)}
    try:
        connection.sendall(json.dumps(request).encode() + b"\n")
        with connection.makefile("rb") as answers:
            while True:
                line = answers.readline()
                if not line.endswith(b"\n"):
                    raise ConnectionLost(f"the node went away during {op!r}")
                answer = json.loads(line, object_hook=_from_json)
                if answer.get("id") == 1:
                    break
    except TimeoutError:
        raise ConnectionLost(f"the node did not answer {op!r} in time") from None
    except OSError as error:
        raise ConnectionLost(f"the node went away during {op!r}: {error}") from None
    warn_of_gaps(answer.get("gaps", {}))
    if answer.get("ok"):
        return answer.get("value")
    error_fields = answer.get("error", {})
    raise CallRefused(int(error_fields.get("code", 1)), str(error_fields.get("message", "")))


def _connect(home: Home, timeout_s: float) -> socket.socket:
    failed = f"no node runs in {home.root}; {how_to_start()}"
    address = read_json_file(home.api_address)
    try:
        if address is not None:
            connection = socket.create_connection((address["host"], address["port"]), timeout=timeout_s)
            connection.sendall(json.dumps({"token": address["token"]}).encode() + b"\n")
            return connection
        if not hasattr(socket, "AF_UNIX"):
            raise ConnectFailed(failed)
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(timeout_s)
        try:
            connection.connect(os.fspath(home.api_socket))
        except OSError:
            connection.close()
            raise
    except PermissionError:
        raise ConnectFailed(f"the node in {home.root} belongs to somebody else") from None
    except (OSError, KeyError):
        raise ConnectFailed(failed) from None
    return connection


def _from_json(value: dict[str, Any]) -> Any:
    text = value.get("base64")
    return base64.b64decode(text) if len(value) == 1 and isinstance(text, str) else value
