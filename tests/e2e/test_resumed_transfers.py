"""A daemon that is killed while it receives a large object goes on where it was."""

from __future__ import annotations

import os
import signal
import subprocess
import zlib

import pytest

import swarm
from swarm.home.api_client import call_local
from swarm.home.directory import Home
from tests.mesh_processes import Host, free_port, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
SIZE = 32_000_000

# The daemon's own main function. It copies as from another host, and is killed when such a share has come.
DAEMON = """
import os, signal, sys
from swarm.net.transfer import object_client, partial_downloads as drafts
object_client.link_untrusted = lambda *_: False
add = drafts.Draft.add
def add_or_die(draft, blocks):
    add(draft, blocks)
    if draft.here.bit_count() > float(sys.argv[1]) * draft.blocks.whole.bit_count():
        os.kill(os.getpid(), signal.SIGKILL)
drafts.Draft.add = add_or_die
from swarm.daemon.daemon import main
sys.exit(main(sys.argv[2:]))
"""


@pytest.mark.slow
def test_a_transfer_goes_on_after_sigkill(host: Host) -> None:
    holder = host.node("holder", *ALONE)
    environment = {"SWARM_MESH": holder.join("--new")["invitation"]}
    home = Home(host.folder / "taker")
    words = ["--home", str(home.root), "--name", "taker", "--port", str(free_port()), *ALONE]

    def start(fatal_share: float) -> subprocess.Popen[str]:
        return host.spawn(host.python, "-c", DAEMON, str(fatal_share), *words, environment=environment)

    with swarm.connect(home=holder.home.root) as mesh:
        made = mesh.submit(os.urandom, SIZE, tags=["node=holder"])
        wanted = mesh.submit(zlib.crc32, made, tags=["node=holder"]).result(60)
        first = start(0.25)
        found = mesh.submit(zlib.crc32, made, tags=["node=taker"])
        assert first.wait(60) == -signal.SIGKILL
        start(1.0)
        assert found.result(90) == wanted
        counts = wait_for(lambda: call_local(home, "statistics"))["fetches"]
        assert counts["resumed"] == 1
        assert 0 < counts["bytes_in"] < 0.8 * SIZE
