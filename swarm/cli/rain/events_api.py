"""``POST /events`` of a server. It has no authentication, so it is served on loopback only."""

from __future__ import annotations

import http.server
import json
import socketserver
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Final, final
from urllib.parse import urlsplit

from swarm.compat.rain.cluster.event_log import EventLog
from swarm.core.errors import ConfigError
from swarm.home.rain_registry import is_loopback

REQUEST_SIZE_MAX: Final = 64 * 1024


@final
class EventsServer(socketserver.ThreadingTCPServer):
    """Listens from the moment it is made; `catch_up` is called before each search.

    Raises:
        ConfigError: the port is taken.
    """

    allow_reuse_address = daemon_threads = True

    def __init__(self, port: int, log: EventLog, catch_up: Callable[[], None]) -> None:
        self.log = log
        self.catch_up = catch_up
        try:
            super().__init__(("127.0.0.1", port), _Handler)
        except OSError as error:
            raise ConfigError(
                f"cannot listen on port {port}: {error.strerror}; change --http-listen"
            ) from None


class _Handler(http.server.BaseHTTPRequestHandler):
    server: EventsServer
    timeout = 30.0

    def do_POST(self) -> None:
        try:
            size = int(self.headers.get("Content-Length", 0))
            if not 0 <= size <= REQUEST_SIZE_MAX:
                raise ValueError(f"a request has at most {REQUEST_SIZE_MAX} bytes")
            body = self.rfile.read(size)
            # A web page could reach this port under a name of its own (DNS rebinding).
            if not is_loopback(urlsplit(f"//{self.headers.get('Host', 'localhost')}").hostname or ""):
                self._answer(HTTPStatus.FORBIDDEN, {"error": "ask for the host localhost"})
            elif urlsplit(self.path).path != "/events":
                self._answer(HTTPStatus.NOT_FOUND, {"error": "only /events is served here"})
            else:
                self.server.catch_up()
                self._answer(HTTPStatus.OK, self.server.log.search(json.loads(body or b"{}")))
        except (ValueError, RecursionError) as error:
            self._answer(HTTPStatus.BAD_REQUEST, {"error": str(error)})

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002 - the name in the base class
        """Say nothing: a program may ask every second."""

    def _answer(self, status: HTTPStatus, value: object) -> None:
        data = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)
