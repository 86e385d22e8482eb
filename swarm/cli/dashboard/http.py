"""One HTTP request on a connection, parsed by h11, and its response or its upgrade to a WebSocket."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, cast, final
from urllib.parse import parse_qsl, quote, unquote

import h11
import trio
import trio_websocket

from swarm.net.streams.http_stream import SEND_SIZE, HttpStream
from swarm.net.streams.tls import TlsStream

STALL_S: Final = 60.0
HEAD_TIMEOUT_S: Final = 10.0
LINGER_S: Final = 1.0
JSON_SIZE_MAX: Final = 256 * 1024
PAGE_SIZE: Final = 200
TEXT: Final = "text/plain; charset=utf-8"
HTML: Final = "text/html; charset=utf-8"
POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types plot"
)
_HEADERS: Final = {
    "content-security-policy": POLICY,
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-store",
    "connection": "close",
}


class HttpError(Exception):
    """A request is refused with a status and one line of text."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True)
class Request:
    """The head of a request; the path is decoded, and the names of headers are lower case."""

    method: str
    path: str
    query: Mapping[str, str]
    headers: Mapping[str, str]


def to_json(value: object) -> str:
    """Return compact JSON in ASCII, so that half a character in a name cannot break a message."""
    return json.dumps(value, separators=(",", ":"), default=str)


def json_object(text: str | bytes) -> dict[str, Any]:
    """Return the JSON object that a browser has sent; raise HttpError for anything else."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(value := json.loads(text), dict):
            return value
    raise HttpError(400, "expected a JSON object")


def field(fields: Mapping[str, Any], name: str, default: Any) -> Any:
    """Return a field of a request, which must have the type of its default; raise HttpError otherwise."""
    value = fields.get(name, default)
    if type(value) is not type(default):
        raise HttpError(400, f"{name} must be of type {type(default).__name__}, not {value!r:.100}")
    return value


def page_of(fields: Mapping[str, Any], size: int = PAGE_SIZE) -> slice:
    """Return which rows of a long list a request asks for by ``first``."""
    first = max(0, field(fields, "first", 0))
    return slice(first, first + size)


@final
class Exchange:
    """A connection that carries one request."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._http = HttpStream(cast(TlsStream, stream), h11.SERVER)
        self._head: h11.Request | None = None

    async def read(self) -> Request:
        """Return the request; raises what `HttpStream` does, and trio.TooSlowError."""
        with trio.fail_after(HEAD_TIMEOUT_S):
            head = await self._http.next_event()
        if not isinstance(head, h11.Request):
            raise trio.BrokenResourceError
        self._head = head
        path, _, query = head.target.decode("latin-1").partition("?")
        headers = {name.decode(): value.decode("latin-1") for name, value in head.headers}
        return Request(head.method.decode(), unquote(path), dict(parse_qsl(query)), headers)

    async def next_piece(self) -> bytes:
        """Return the next bytes of the body, b"" at its end."""
        if self._http.connection.their_state is not h11.SEND_BODY:
            return b""
        with trio.fail_after(STALL_S):
            event = await self._http.next_event()
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    async def read_json(self) -> dict[str, Any]:
        """Return the body; raise HttpError unless it is a JSON object of moderate size."""
        body = b""
        while piece := await self.next_piece():
            body += piece
            if len(body) > JSON_SIZE_MAX:
                raise HttpError(413, f"a request has at most {JSON_SIZE_MAX} bytes")
        return json_object(body)

    async def send(self, text: str, kind: str = TEXT, status: int = 200, location: str = "") -> None:
        """Respond with text."""
        body = text.encode(errors="replace")
        await self._send_head(status, kind, len(body), {"location": location} if location else {})
        if self._head is None or self._head.method != b"HEAD":
            await self._send(h11.Data(data=body))

    async def send_json(self, value: object) -> None:
        """Respond with JSON."""
        await self.send(to_json(value), "application/json")

    async def send_file(self, path: Path) -> None:
        """Respond with a file that the browser saves under its name, and never shows."""
        saving = {"content-disposition": f"attachment; filename*=UTF-8''{quote(path.name, errors='replace')}"}
        size = (await trio.Path(path).stat()).st_size
        await self._send_head(200, "application/octet-stream", size, saving)
        async with await trio.open_file(path, "rb") as file:
            while piece := await file.read(SEND_SIZE):
                await self._send(h11.Data(data=piece))

    async def refuse(self, error: HttpError) -> None:
        """Respond with an error, and take in a body that is still coming: closing would reset the answer."""
        await self.send(f"{error}\n", status=error.status)
        with trio.move_on_after(LINGER_S):
            while await self.next_piece():
                continue

    @contextlib.asynccontextmanager
    async def websocket(self) -> AsyncIterator[trio_websocket.WebSocketConnection]:
        """Upgrade the connection; trio-websocket wants to read the request itself, so it is replayed."""
        assert self._head is not None, "the request is read first"
        head = b"".join([b"%s: %s\r\n" % header for header in self._head.headers])
        stream = trio.StapledStream(self._stream, _Replay(b"GET / HTTP/1.1\r\n%s\r\n" % head, self._stream))
        async with trio.open_nursery() as nursery:
            with trio.fail_after(HEAD_TIMEOUT_S):
                request = await trio_websocket.wrap_server_stream(
                    nursery, stream, max_message_size=JSON_SIZE_MAX
                )
            yield await request.accept()
            nursery.cancel_scope.cancel()

    async def _send_head(self, status: int, kind: str, size: int, more: dict[str, str]) -> None:
        headers = {**_HEADERS, "content-type": kind, "content-length": str(size), **more}
        await self._send(h11.Response(status_code=status, headers=list(headers.items())))

    async def _send(self, event: h11.Event) -> None:
        with trio.fail_after(STALL_S):
            await self._http.send(event)


@final
class _Replay(trio.abc.ReceiveStream):
    """Gives some bytes, then those of a stream."""

    def __init__(self, first: bytes, stream: trio.abc.Stream) -> None:
        self._first = first
        self._stream = stream

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        first, self._first = self._first, b""
        return first or await self._stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        await self._stream.aclose()
