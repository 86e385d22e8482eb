"""Which cipher two ends agree on."""

import _ssl
import contextlib
import ssl

import pytest

from swarm.net.security import ciphers
from swarm.net.security.identity import NodeKey
from swarm.net.security.keys import ALPN_SWARM, MeshKeys
from swarm.net.security.tls_ring import TlsRing


@pytest.mark.skipif(not hasattr(_ssl, "__file__"), reason="OpenSSL is linked into this Python")
@pytest.mark.parametrize("slow", [(), ("client",), ("server",), ("client", "server")])
def test_chacha_is_chosen_if_aes_is_slow_at_either_end(slow, monkeypatch):
    keys, up, down = MeshKeys(bytes(32)), ssl.MemoryBIO(), ssl.MemoryBIO()
    monkeypatch.setattr(ciphers, "is_aes_slow", lambda: "server" in slow)
    server = TlsRing(keys.node_credentials(NodeKey.generate())).server_context().wrap_bio(up, down, True)
    monkeypatch.setattr(ciphers, "is_aes_slow", lambda: "client" in slow)
    context = keys.client_credentials().client_context(ALPN_SWARM)
    client = context.wrap_bio(down, up, False, context.server_name)
    for end in (client, server) * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.write(b"hello")
    assert server.read() == b"hello"
    assert ("CHACHA20" if slow else "AES") in server.cipher()[0]
