"""Who may use the dashboard: the holder of its token, under one of its own names, from its own page.

The token is never put into a cookie, because browsers send cookies to every port of a host. It comes in the
query, as a bearer token, or as the path prefix ``/t/TOKEN``, which the page's modules inherit.
"""

from __future__ import annotations

import hmac
import ipaddress
import math
import re
import secrets
import socket
import time
from dataclasses import replace
from typing import Final, final

from swarm.cli.dashboard.http import HttpError, Request
from swarm.core.errors import ConfigError

TOKEN_VARIABLE: Final = "SWARM_DASHBOARD_TOKEN"  # noqa: S105 - a name
TICKET_S: Final = 120.0
_TOKEN: Final = re.compile(r"[A-Za-z0-9_-]{16,200}")
_HOST: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::\d{1,5})?")
_PREFIX: Final = re.compile(r"/t/([^/]*)(/.*)", re.DOTALL)


def own_names(listen: str) -> list[str]:
    """Return the names under which browsers may know a dashboard; `listen` is "" for loopback."""
    machine = socket.gethostname().lower()
    names = [listen.lower(), machine, f"{machine.partition('.')[0]}.local"] if listen else []
    return list(dict.fromkeys(["localhost", *names]))


@final
class Access:
    """Checks requests.

    Args:
        token: "" for a random one.
        listen: the host that serves the network over TLS, "" for loopback only.
        is_read_only: refuse everything but reading.

    Raises:
        ConfigError: the token is too weak, or cannot stand in a URL.
    """

    def __init__(self, token: str = "", listen: str = "", is_read_only: bool = False) -> None:
        if token and not _TOKEN.fullmatch(token):
            raise ConfigError(f"{TOKEN_VARIABLE} must be 16 to 200 letters, digits, '-' or '_'; or unset it")
        self.token: Final = token or secrets.token_hex(20)
        self.scheme: Final = "https" if listen else "http"
        self.is_read_only: Final = is_read_only
        self._is_public = bool(listen)
        self._names = own_names(listen)
        self._ticket = ""
        self._ticket_until = -math.inf

    def new_ticket(self) -> str:
        """Return a secret that opens the page once: other users can read a browser's command line."""
        self._ticket = secrets.token_hex(20)
        self._ticket_until = time.monotonic() + TICKET_S
        return self._ticket

    def redeem(self, request: Request) -> bool:
        """Return whether a request has the ticket, which is then used up."""
        if time.monotonic() > self._ticket_until or not _is_same(request.query.get("ticket"), self._ticket):
            return False
        self._ticket_until = -math.inf
        return True

    def check_place(self, request: Request) -> None:
        """Raise HttpError for a request that another site has made, or has pointed its own name here for."""
        host = request.headers.get("host", "").lower()
        found = _HOST.fullmatch(host)
        if found is None or not self._is_own(found[1] or found[2]):
            raise HttpError(403, "unknown host name; use the URL that `swarm dashboard` printed")
        origin = f"{self.scheme}://{host}"
        if request.headers.get("origin", origin).lower() != origin:
            raise HttpError(403, "requests from other sites are refused")

    def admit(self, request: Request) -> Request:
        """Return the request without its token prefix; raise HttpError if it may not be answered."""
        given = request.query.get("token")
        kind, _, bearer = request.headers.get("authorization", "").partition(" ")
        if prefixed := _PREFIX.fullmatch(request.path):
            given, request = prefixed[1], replace(request, path=prefixed[2])
        elif kind.lower() == "bearer":
            given = bearer.strip()
        if not _is_same(given, self.token):
            raise HttpError(401, "the token is missing or wrong; use the URL that `swarm dashboard` printed")
        if self.is_read_only and request.method != "GET":
            raise HttpError(403, "this dashboard is read-only; start one without --read-only")
        return request

    def _is_own(self, name: str) -> bool:
        try:
            return ipaddress.ip_address(name).is_loopback or self._is_public  # addresses cannot be rebound
        except ValueError:
            return name in self._names


def _is_same(given: str | None, secret: str) -> bool:
    return given is not None and hmac.compare_digest(given.encode(errors="replace"), secret.encode())
