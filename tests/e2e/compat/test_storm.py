"""streamparse projects on nodes that see neither the project nor streamparse."""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

import psutil
import pytest

from swarm.cli.main import run
from swarm.compat.storm import control
from swarm.compat.storm.project import Project
from swarm.compat.storm.topology import TopologyError
from tests.apart import mesh_apart
from tests.mesh_processes import EXAMPLES, is_running, wait_for
from tests.storm_projects import Watched, write_project

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def projects(tmp_path_factory):
    return tmp_path_factory.mktemp("projects")


@pytest.fixture(scope="module")
def mesh(projects):
    libraries = [Path(importlib.util.find_spec(name).origin).parent for name in ("streamparse", "thriftpy2")]
    with mesh_apart(projects, EXAMPLES, *libraries) as mesh:
        yield mesh


@pytest.fixture
def start(mesh, projects, request, monkeypatch):
    root = projects / request.node.originalname
    monkeypatch.delitem(sys.modules, "parts", raising=False)

    def start(topology, parts="", files=None, is_active=True, is_forced=False, **options):
        path = write_project(root, topology, parts)
        for name, text in (files or {}).items():
            (root / name).write_text(text)
        project = Project(path)
        control.submit(mesh, project, project.topology(options=options), False, is_active, is_forced)
        return Watched(mesh, "test")

    yield start
    sys.modules.pop("parts", None)
    with contextlib.suppress(TopologyError):
        control.Running(mesh, "test").kill(0)


@pytest.mark.gate
def test_example_from_the_command_line(mesh, capsys):
    def storm(*words):
        code = run(["storm", *words])
        output = capsys.readouterr()
        return code, output.out + output.err

    def rows():
        (topology,) = json.loads(storm("list", "--json")[1])
        return {row["name"]: row for row in topology["components"]}

    path = str(EXAMPLES / "storm/topologies/wordcount.py")
    words = [sys.executable, "-m", "swarm", "storm", "submit", path]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as submit:
        try:
            assert any("most common: [('" in line for line in submit.stdout)
            assert storm("deactivate", "wordcount") == (0, "topology wordcount is inactive\n")
            emitted = rows()["sentences"]["emitted"]
            assert storm("rebalance", "wordcount", "-n", "1", "-e", "count=1")[1].endswith("on 1 node\n")
            assert rows()["sentences"]["emitted"] == rows()["sentences"]["acked"] >= emitted > 0
            assert rows()["count"]["tasks"] == 1
            assert rows()["count"]["acked"] == rows()["split"]["emitted"]
            assert " inactive " in storm("list")[1]
            emitted = rows()["sentences"]["emitted"]
            assert storm("activate", "wordcount")[0] == 0
            wait_for(lambda: rows()["sentences"]["acked"] > emitted)
            assert rows()["sentences"]["latency_s"] > 0
            assert "most common" in storm("logs", "wordcount")[1]
            assert "it has sentences, split, count" in storm("rebalance", "wordcount", "-e", "cont=1")[1]
            assert storm("kill", "x") == (1, "swarm: no topology is called 'x'; running: wordcount\n")
        finally:
            submit.send_signal(signal.SIGINT)
            submit.communicate()
    assert submit.returncode == 130
    wait_for(lambda: all(row["state"] != "running" for row in mesh.processes()))


# A bolt that knows nothing of pystorm: it leaves out need_task_ids, and gives its anchor as a string.
RELAY = r"""
import json, os, sys
def read():
    return json.loads("".join(iter(sys.stdin.readline, "end\n")))
def send(message):
    print(json.dumps(message, indent=1), "end", sep="\n", flush=True)
context, waiting = read()["context"], []
send({"pid": os.getpid()})
while True:
    tup = waiting.pop(0) if waiting else read()
    if tup["stream"] == "__heartbeat":
        send({"command": "sync"})
        continue
    if len(sys.argv) > 1:
        said = {"by": context["componentid"], "task": context["taskid"], "values": tup["tuple"]}
        send({"command": "log", "msg": "SAY " + json.dumps(said)})
    else:
        send({"command": "emit", "tuple": tup["tuple"], "anchors": tup["id"]})
        while not isinstance(tasks := read(), list):
            waiting.append(tasks)
        assert len(tasks) == 6, tasks
    send({"command": "ack", "id": tup["id"]})
"""


def test_groupings_and_other_languages(start):
    watched = start(
        """
        def sink(inputs):
            return ShellBolt.spec(command="python", script="relay.py sink", inputs=inputs, par=2)
        keys = Keys.spec()
        relay = ShellBolt.spec(command="python", script="relay.py", inputs=[keys], outputs=["n", "key"])
        shuffle, every = sink([relay]), sink({relay: Grouping.ALL})
        fields, one = sink({relay: Grouping.fields("key")}), sink({relay: Grouping.GLOBAL})
        local, direct = sink({relay: Grouping.LOCAL_OR_SHUFFLE}), sink({keys["aimed"]: Grouping.DIRECT})
        """,
        """
        class Keys(Sentences):
            outputs = ["n", "key", Stream(["n"], "aimed", direct=True)]

            def send(self, n):
                tasks = [int(k) for k, name in self.context["task->component"].items() if name == "direct"]
                self.emit([n], stream="aimed", direct_task=tasks[n % 2])
                assert self.emit([n, (n % 10, "x")], tup_id=n, need_task_ids=True) == [2]
        """,
        {"src/relay.py": RELAY, "config.json": '{"serializer": "msgpack"}'},
        count=40,
    )
    assert watched.wait_said("keys")[0]["failed"] == 0

    def numbers(bolt, count=40):
        tasks = {}
        for said in watched.wait_said(bolt, count):
            tasks.setdefault(said["task"], []).append(said["values"][0])
        return [tasks[task] for task in sorted(tasks)]

    everything, halves = list(range(40)), [list(range(0, 40, 2)), list(range(1, 40, 2))]
    assert sorted(numbers("shuffle")) == numbers("direct") == halves
    assert numbers("every", 80) == [everything] * 2
    assert numbers("one") == numbers("local") == [everything]
    first, second = ({n % 10 for n in got} for got in numbers("fields"))
    assert first.isdisjoint(second)


def test_replay_after_failure_timeout_crash_and_garbage(start):
    watched = start(
        """
        sentences = Again.spec()
        pairs = Pairs.spec(inputs=[sentences], config={"topology.tick.tuple.freq.secs": 0.05})
        moody = Moody.spec(inputs=[pairs])
        """,
        """
        class Again(Sentences):
            outputs, tries = ["n", "attempt"], Counter()

            def next_tuple(self):
                if self.acked == self.next:
                    super().next_tuple()

            def send(self, n):
                self.tries[n] += 1
                self.emit([n, self.tries[n]], tup_id=n)
                say(self, n=n)

        class Pairs(BatchingBolt):
            outputs = ["n", "attempt"]

            def process_batch(self, key, tups):
                for tup in tups:
                    self.emit(tup.values, anchors=[tup, *tups])

        class Moody(Bolt):
            auto_ack = False

            def process(self, tup):
                if tup.values.attempt > 1 or tup.values.n == 0:
                    self.ack(tup)
                elif tup.values.n == 1:
                    self.fail(tup)
                elif tup.values.n == 2:
                    raise ValueError("bad mood")
                elif tup.values.n == 3:
                    print("hello there", flush=True)
        """,
        count=5,
        **{"topology.message.timeout.secs": 2},
    )
    wait_for(lambda: any("seconds" in said for said in watched.said("sentences")), 60)
    tries = Counter(said.get("n") for said in watched.said("sentences"))
    assert min(tries[n] for n in (1, 2, 3, 4)) >= 2
    log = "\n".join(watched.lines)
    assert "bolt 'moody' (task 3) exited with code 1: ValueError: bad mood" in log
    assert "bolt 'moody' (task 3) wrote 'hello there', which is no multilang message" in log


@pytest.mark.parametrize(
    ("command", "script", "message"),
    [
        ("sh", "-c 'echo no database >&2; exit 3'", "exited with code 3: no database"),
        ("sh", "-c 'echo Welcome; sleep 600'", "wrote 'Welcome', which is no multilang message"),
        ("sh", "-c 'sleep 600 & exit 2'", "exited with code 2"),
        (
            "sh",
            "-c 'echo {}; sleep 600'",
            "wrote '{}' and no more for 1 s; follow each message by a line 'end'",
        ),
        ("rubyy", "a.rb", "cannot run 'rubyy': No such file or directory"),
    ],
)
def test_component_that_cannot_start_is_named(mesh, start, command, script, message):
    options = {"topology.subprocess.timeout.secs": 1} if "no more" in message else {}
    with pytest.raises(TopologyError, match=rf"on pi., spout 'feed' \(task 1\) {message}"):
        start(f"feed = ShellSpout.spec(command={command!r}, script={script!r}, outputs=['x'])", **options)
    wait_for(lambda: not control.names(mesh))


def test_inactive_spout_that_cannot_start_is_named(start):
    parts = "class Broken(Sentences):\n    def initialize(self, *_): raise KeyError('db')"
    with pytest.raises(TopologyError, match=r"spout 'feed' \(task 1\) exited with code 1: KeyError: 'db'"):
        start("feed = Broken.spec()", parts, is_active=False)


def test_spout_that_crashes_when_activated_is_named(start):
    parts = "class Broken(Sentences):\n    def activate(self): raise KeyError('db')"
    with pytest.raises(TopologyError, match=r"spout 'feed' \(task 1\) exited with code 1: KeyError: 'db'"):
        start("feed = Broken.spec()", parts, count=1)


def test_spout_that_survives_an_error_when_activated_starts(start):
    parts = "class Tough(Sentences):\n    exit_on_exception = False\n    def activate(self): raise KeyError"
    assert start("feed = Tough.spec()", parts, count=1).wait_said("feed")[0]["failed"] == 0


# Only task 1 starts. It logs its pid, and that of a program which it has started.
FEED = r"""
say() { printf '%s\nend\n' "$1"; }
read -r handshake; read -r end
case "$handshake" in *'"taskid":1,'*) ;; *) exit 4;; esac
say '{"pid": 1}'
sleep 600 &
say '{"command": "log", "msg": "SAY {\"by\": \"feed\", \"pids\": ['"$$, $!"']}"}'
while read -r command && read -r end; do say '{"command": "sync"}'; done
"""


def test_no_program_is_left_and_no_command_hangs(start):
    body, files = (
        "feed = ShellSpout.spec(command='sh', script='feed.sh', outputs=['x'])",
        {"src/feed.sh": FEED},
    )
    watched = start(body, files=files)
    own, started = watched.wait_said("feed")[0]["pids"]
    os.kill(own, signal.SIGKILL)
    wait_for(lambda: not Path(f"/proc/{started}").exists())
    watched.wait_said("feed", 2)
    with pytest.raises(TopologyError, match=r"is stalled: spout 'feed' \(task 2\) exited with code 4"):
        watched.rebalance(1, {"feed": 2}, 0)
    watched.rebalance(1, {"feed": 1}, 0)
    watched.kill(0.5)
    pids = [json.loads(line.partition("SAY ")[2])["pids"] for line in watched.lines if "SAY " in line]
    wait_for(lambda: not any(is_running(pid) for pair in pids for pid in pair))


def test_a_silent_master_is_listed(mesh, start, monkeypatch, capsys):
    start("feed = Sentences.spec()", count=1)
    parents = [mesh.options(cpus=0, tags=[f"name=pi{n}"]).submit(os.getppid).result() for n in (0, 1)]
    executors = [child for parent in parents for child in psutil.Process(parent).children()]
    monkeypatch.setattr("swarm.cli.storm.LIST_WAIT_S", 0.5)
    monkeypatch.setattr("swarm.client.processes.post.LINGER_S", 3600)  # beyond the test's time limit

    def signal_all(number):
        for executor in executors:
            with contextlib.suppress(psutil.NoSuchProcess):
                executor.send_signal(number)

    signal_all(signal.SIGSTOP)
    try:
        assert run(["storm", "list", "--json"]) == 0
    finally:
        signal_all(signal.SIGCONT)
    assert [row["state"] for row in json.loads(capsys.readouterr().out)] == ["unreachable"]


@pytest.mark.soak
def test_missing_requirement_leaves_the_old_topology(start):
    body = "feed = Sentences.spec()"
    watched = start(body, count=1)
    with pytest.raises(TopologyError, match=r"(?s)cannot start: .*absent==1"):
        start(body, files={"virtualenvs/test.txt": "--no-index\nabsent==1"}, is_forced=True)
    assert watched.status()["state"] == "active"
