"""TLS with and without AES instructions: ``python -m tests.bench.ciphers [PYTHON...]``, on x86-64."""

import contextlib
import os
import ssl
import subprocess
import sys
import time

from swarm.net.security.identity import NodeKey
from swarm.net.security.keys import ALPN_SWARM, MeshKeys

MASKED = {"OPENSSL_ia32cap": "~0x200000200000000:0"}
"""Hides AES-NI, carry-less multiplication, and AVX2 and later, which leaves vectors as wide as a Pi's."""
RECORD, COUNT = bytes(16384), 10_000


def measure():
    credentials = MeshKeys(bytes(32)).node_credentials(NodeKey.generate())
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = credentials.server_context().wrap_bio(up, down, True)
    client = credentials.client_context(ALPN_SWARM).wrap_bio(down, up)
    for end in (client, server) * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    began_s = time.process_time()
    for _ in range(COUNT):
        client.write(RECORD)
        assert server.read(len(RECORD)) == RECORD
    rate = len(RECORD) * COUNT / (time.process_time() - began_s)
    print(f"{server.cipher()[0]}, {rate / 1e6:.0f} MB per CPU second of both ends")


if __name__ == "__main__":
    if sys.argv[1:] == ["--once"]:
        measure()
    else:
        for python in sys.argv[1:] or [sys.executable]:
            for title, variables in {"plain": {}, "masked": MASKED}.items():
                print(f"{python}, {title}: ", end="", flush=True)
                subprocess.run([python, "-I", __file__, "--once"], env=os.environ | variables, check=True)
