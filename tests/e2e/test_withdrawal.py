"""A command is taken from its node only while it has had no effect outside its folder."""

import os
import socket
import sys
from pathlib import Path

import pytest

from swarm.exec.ipc.withdrawal import CLAIM, WAITS, end_withdrawal, withdraw
from tests.mesh_processes import Host, finished, wait_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs the tracer")
SCRATCH = "$(dirname $TMPDIR)"
both_kinds = pytest.mark.parametrize("flags", [(), ("--workspace",)])


@pytest.fixture(scope="module")
def node():
    host = Host()
    try:
        made = host.node("mine", "--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        made.begin("--new")
        made.wait_ready()
        (host.folder / "project").mkdir()
        host.prefix = [*host.prefix, "env", "-C", "project"]
        yield made
    finally:
        host.close()


def start_map(node, flags, *scripts):
    return node.host.swarm(
        "map", f"--home={node.home.root}", *flags, "--", "bash", "-c", "{}", ":::", *scripts
    )


@both_kinds
def test_what_counts_as_an_effect(node, flags, tmp_path):
    os.mkfifo(tmp_path / "queue")
    datagram = "from _socket import *; socket(AF_UNIX, SOCK_DGRAM)"
    with socket.create_server(("127.0.0.1", 0)) as server, (tmp_path / "queue").open("r+b", 0) as queue:
        queue.write(b"ticket\n")
        effects = {
            f"read ticket < {tmp_path}/queue": True,
            "head -c 1 /dev/urandom /dev/zero missing &> /dev/null": False,
            f"{sys.executable} -ISc '{datagram}'": True,
            f"echo >> {tmp_path}/__pycache__.log": True,
            f"echo >> {tmp_path}/log": True,
            "mkdir d; echo > d/a; mv d/a b; touch b; ln b c; rm -r b c d; cat /etc/passwd > /dev/null": False,
            f"ln -s {tmp_path}/log link; echo > link; rm link": True,
            f"ln -s $PWD {tmp_path}/link": True,
            f"mv {tmp_path}/log here; rm here": True,
            "sleep 9 & kill $!": False,
            f"kill -CONT {os.getpid()}": True,
            f"echo > /dev/tcp/127.0.0.1/{server.getsockname()[1]}": True,
            f"echo text >&2; until [ -f {SCRATCH}/{CLAIM} ]; do sleep 0.1; done": True,
        }
        scripts = [f"{one}; [ -f {SCRATCH}/{CLAIM} ] && echo True || echo False" for one in effects]
        code, out, err = finished(start_map(node, flags, *scripts))
    assert (code, out.split()) == (0, list(map(str, effects.values()))), err
    assert not list((node.host.folder / "project").rglob(f"*{CLAIM}"))


@both_kinds
def test_a_withdrawn_command_stops_before_its_first_effect(node, flags, tmp_path):
    wait = f"mkfifo {SCRATCH}/go; read < {SCRATCH}/go; rm {SCRATCH}/go"
    client = start_map(node, flags, f"[ -e {SCRATCH}/{CLAIM} ] || {{ {wait}; }}; echo > {tmp_path}/a")

    def homes():
        return [Path(at) for at, names, _ in os.walk(node.home.root) if WAITS in names]

    wait_for(lambda: any((one / "go").exists() for one in homes()), 120.0)
    (home,) = homes()
    assert not withdraw(home), "it only waits"
    (home / WAITS).rmdir()
    assert withdraw(home)
    assert [path.name for path in home.glob(".swarm-*") if not path.exists()] == [], "no link dangles"
    (home / "go").write_text("\n")
    # The node knows nothing of this withdrawal, so each attempt fails in the same executor.
    assert (finished(client)[0] != 0, (tmp_path / "a").exists()) == (True, False)
    end_withdrawal(home)
    assert finished(start_map(node, flags, f"echo > {tmp_path}/a"))[0] == 0
    assert (home.exists(), (tmp_path / "a").exists()) == (True, True)
