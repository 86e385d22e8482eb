"""Constellation programs, alone and deployed to three nodes from a machine that is no member."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import textwrap

import pytest

import swarm
from swarm.compat import constellation
from swarm.compat.constellation import Cpu, Mem, Resources
from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.wire.processes import LIVING
from tests.mesh_processes import EXAMPLES, clean_environment, is_running, wait_for

FIBONACCI = str(EXAMPLES / "constellation_fibonacci.py")
HEAD = "import os, sys, time\nfrom swarm.compat.constellation import *\n"


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=3, cores=1) as opened:
        yield opened


@pytest.fixture
def start(mesh, tmp_path):
    """Start a program with `python`, or with `swarm deploy` and some options."""
    started = []

    def start(source, *words, deploy=None, **variables):
        path = source
        if not source.endswith(".py"):
            path = tmp_path / "program.py"
            path.write_text(HEAD + textwrap.dedent(source))
        command = [] if deploy is None else ["-m", "swarm", "deploy", *deploy]
        invitation = mesh.nodes_started.invitation.to_text()
        environment = clean_environment(SWARM_HOME=str(tmp_path), SWARM_MESH=invitation, **variables)
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        started.append(subprocess.Popen([sys.executable, *command, path, *words], env=environment, **pipes))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


def ended(process):
    out, err = process.communicate(timeout=280)
    return process.returncode, out.decode(errors="replace"), err.decode(errors="replace")


def living(mesh):
    return [row for row in mesh.processes() if row["state"] in LIVING]


def tree_of(out):
    """Return (stdout, exit, children) of the first process; each event has to come where it belongs."""
    nodes, gone = {}, set()
    for line in out.splitlines():
        ((kind, (pid, *fields)),) = json.loads(line).items()
        assert pid not in gone
        assert pid in nodes or not nodes
        node = nodes.setdefault(pid, [b"", None, []])
        if kind == "spawn":
            assert fields[0] not in nodes
            node[2].append(nodes.setdefault(fields[0], [b"", None, []]))
        elif kind == "output":
            node[0] += bytes(fields[1]) if fields[0] == 1 else b""
        else:
            node[1] = fields[0]
            gone.add(pid)
    assert gone == set(nodes)
    return next(iter(nodes.values()))


def test_fibonacci_alone(start):
    code, out, err = ended(start(FIBONACCI, "6"))
    assert (code, out, err.count(": exited: 0\n"), err.count("\n")) == (0, "8\n", 24, 24), err


# 177 processes take a minute of processor time, which starves the nodes of tests that run beside it.
@pytest.mark.gate
@pytest.mark.parametrize(
    ("n", "value", "count"), [(6, 8, 25), pytest.param(10, 55, 177, marks=pytest.mark.soak)]
)
def test_fibonacci_deployed_leaves_no_process(mesh, start, n, value, count):
    code, out, err = ended(start(FIBONACCI, str(n), deploy=()))
    assert (code, out[7:], err.count(": exited: 0\n"), err.count("\n")) == (
        0,
        f": {value}\n",
        count,
        count,
    ), err
    assert living(mesh) == []


TREE = """
    def first(parent):
        os.write(1, bytes(range(256)))
        spawn(Resources(), lambda _parent: (time.sleep(0.5), print("orphan", flush=True), os.abort()))
        sys.exit(3)

    print("before init")
    init(Resources(mem="50 MiB"))
    print(resources(), sys.argv[1:])
    spawn(Resources(), first)
"""


def test_the_tree_of_output_and_exits_is_the_same_alone_and_deployed(start):
    orphan = [b"orphan\n", {"Error": {"Unix": {"Signal": "SIGABRT"}}}, []]
    first = [bytes(range(256)), {"Error": {"Unix": {"Status": 3}}}, [orphan]]
    said = b"before init\nResources(mem=52428800, cpu=4096) ['--flag']\n"
    code, out, err = ended(start(TREE, "--flag", deploy=("--format", "json")))
    assert (code, tree_of(out)) == (1, [said, "Success", [first]]), err
    code, out, err = ended(start(TREE, "--flag", CONSTELLATION_FORMAT="json"))
    assert (code, tree_of(out.removeprefix("before init\n"))) == (1, [said, "Success", [first]]), err


CHANNELS = """
    import dataclasses, trio

    @dataclasses.dataclass
    class Note:
        text: str

    async def echo(parent):
        async with Sender(parent) as sender, Receiver(parent) as receiver:
            async for note in receiver:
                await sender.asend(Note(note.text.upper()))
        print("the parent has exited")

    def refused(make):
        try:
            make()
        except Exception as error:
            print(type(error).__name__, error)

    async def main():
        child = await aspawn(Resources(), echo)
        silent = Receiver(await atry_spawn(Resources(), lambda parent: list(Receiver(parent))))
        sender, receiver = Sender(child), Receiver(child)
        await sender.asend(Note("hi"))
        print((await aselect([silent, receiver])).recv() == Note("HI"))
        refused(lambda: Sender(child))
        assert await Receiver(spawn(Resources(), lambda parent: Sender(parent).send(1))).arecv() == 1

    refused(pid)
    init(Resources())
    trio.run(main)
    refused(lambda: Sender(pid()))
    refused(Receiver(spawn(Resources(), lambda parent: os.kill(os.getpid(), 9))).recv)
    refused(init)
"""


@pytest.mark.parametrize("deploy", [None, ()], ids=["alone", "deployed"])
def test_channels_and_their_misuse(start, deploy):
    _, out, err = ended(start(CHANNELS, deploy=deploy))
    for text in (
        "call init(Resources()) first",
        "True\n",
        "a second Sender(",
        "is a channel to oneself",
        "PeerLost process",
        "init() has been called already",
        ": the parent has exited\n",
    ):
        assert out.count(text) == 1, out + err
    assert ": exited: SIGKILL\n" in err


CAPACITY = """
    init(Resources(cpu=Cpu.CORE / 2))
    count = 0
    try:
        while True:
            try_spawn(Resources(cpu=0.5), lambda parent: list(Receiver(parent)))
            count += 1
    except NoCapacity:
        print(count, "fit")
    try:
        spawn(Resources(cpu=2.0), print)
    except NoCapacity as error:
        print(error)
"""


def test_resources_are_counted_with_those_of_the_program(start):
    code, out, err = ended(start(CAPACITY, deploy=()))
    assert (code, "5 fit" in out, "1 cores of the 2 asked for" in out) == (0, True, True), out + err
    code, _, err = ended(start("init(Resources(cpu=9.0))", deploy=()))
    assert (code, "no node can ever run 'program.py'" in err) == (1, True), err


def test_a_program_that_fails_before_init_shows_why(start):
    code, _, err = ended(start("import no_such_module", deploy=()))
    assert (code, "No module named 'no_such_module'" in err, ": exited: 1" in err) == (1, True, True), err


STAYING = """
    init(Resources())
    spawn(Resources(), lambda parent: (print(os.getpid(), flush=True), time.sleep(600)))
    time.sleep(600)
"""


@pytest.mark.parametrize("deploy", [None, ()], ids=["alone", "deployed"])
def test_an_interrupt_ends_all_processes(mesh, start, deploy):
    program = start(STAYING, deploy=deploy)
    child = int(program.stdout.readline().split()[1])
    program.send_signal(signal.SIGINT)
    assert ended(program)[0] != 0
    wait_for(lambda: not is_running(child), what="the child runs on")
    assert living(mesh) == []


def test_resources():
    assert (
        Resources()
        == Resources.default()
        == Resources("100 MiB", Cpu.CORE / 16)
        == Resources(100 * Mem.MIB, 1 / 16)
    )
    with pytest.raises(ConfigError, match="'lots'"):
        Resources(mem="lots")
    with pytest.raises(ConfigError, match="-1"):
        Resources(cpu=-1)
    with pytest.raises(LocalProtocolError, match="call init"):
        constellation.spawn(Resources(), print)


ARGUMENTS = """
    init(Resources())
    print(Receiver(spawn(Resources(), lambda parent: Sender(parent).send(sys.argv[1:]))).recv())
"""


@pytest.mark.parametrize("deploy", [None, ()], ids=["alone", "deployed"])
def test_a_child_has_the_arguments_of_the_program(start, deploy):
    code, out, err = ended(start(ARGUMENTS, "--size", "a b", deploy=deploy))
    assert (code, out.endswith("['--size', 'a b']\n")) == (0, True), out + err
