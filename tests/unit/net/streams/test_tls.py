"""A sender sees how much its slow receiver has yet to take."""

import socket
import sys
from types import SimpleNamespace

from swarm.net.streams.tls import count_unacknowledged


def test_macos_is_asked_by_its_socket_option(monkeypatch):
    mac = SimpleNamespace(getsockopt=lambda *option: {(socket.SOL_SOCKET, 0x1024): 700}[option])
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "darwin")
        assert count_unacknowledged(mac) == 700
