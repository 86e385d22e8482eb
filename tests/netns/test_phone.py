"""Everything works on a phone, or costs only that phone. `tests/netns/phone.py` describes the imitation."""

from __future__ import annotations

import json
import os

import pytest

from swarm.exec.isolation.android import CHILD_COUNT_MAX
from swarm.home.directory import running_pid
from tests.mesh_processes import finished, wait_for
from tests.netns import test_household as journeys
from tests.netns.household import Household, needs_household
from tests.netns.phone import MOBILE_DATA, PREFIX, WIFI, ProcessKiller

pytestmark = needs_household(has_phone=True)

JOBLIB = """
import joblib, subprocess
def work(n):
    return int(subprocess.check_output(["expr", str(n), "+", "1"]))
print(sum(joblib.Parallel(-1)(joblib.delayed(work)(n) for n in range(12))))
"""
POOL = """
import multiprocessing, os, socket, subprocess, sys, tempfile, time
def work(n):
    time.sleep(0.2)
    {call}
    return n
if __name__ == "__main__":
    with multiprocessing.Pool(2) as pool:
        print(sum(pool.map(work, range(12), 1)))
"""
BATTERY = """echo started >> ~/asked; sleep 1
echo '{"present": true, "percentage": 95, "plugged": "PLUGGED_AC", "status": "FULL", "temperature": 30.5}'"""


@pytest.fixture(scope="module")
def only_phone():
    with Household(
        pythons=(), packages=("joblib", "dask", "ipykernel", "pyspark", "streamparse"), has_phone=True
    ) as made:
        made.start()
        yield made


@pytest.fixture
def alone(only_phone):
    """Give a household whose only node is a phone."""
    only_phone.clear_work()
    return only_phone


@pytest.fixture(scope="module")
def phone_and_board():
    with Household(pythons=["3.14"], packages=("joblib",), has_phone=True) as made:
        made.start()
        yield made


@pytest.fixture
def both(phone_and_board):
    """Give a household with the board n0 and a phone."""
    phone_and_board.clear_work()
    return phone_and_board


def accepted(errors):
    """Return the nodes with accepted calls, given the standard error of ``--timeline``."""
    return {line.split()[3][:-1] for line in errors.splitlines() if "s call accepted" in line}


@pytest.mark.gate
def test_a_phone_joins_by_the_line_and_runs_joblib_calls_that_start_programs(alone):
    assert alone[0].sh("sv status swarm").startswith(f"run: swarm: (pid {alone[0].node.pid})")
    alone.write("job.py", JOBLIB)
    output, errors = alone.sh("swarm python --remote --timeline job.py")
    assert (output, accepted(errors)) == ("78\n", {"phone"}), errors


@pytest.mark.parametrize(
    "line",
    [
        *("ls /", "ls /tmp", "ls /dev/shm", "ls /usr/bin", "ls /sys/class/net", "cat /proc/stat"),
        *("cat /proc/net/route", "touch a && ln a b", "python -Ic 'import os; os.link'"),
        "python -c 'import ctypes; ctypes.CDLL(None).syscall(434, 1, 0)'",
    ],
)
def test_the_imitation_refuses_what_android_refuses(alone, line):
    assert finished(alone[0].host.spawn("sh", "-c", line))[0] not in (0, 126, 127)


def test_it_is_named_after_its_model(alone):
    python = "~/.local/share/swarm/current/bin/python"
    source = "from swarm.daemon.sensors.host import host_name; print(host_name())"
    assert alone[0].sh(f"{python} -c '{source}'") == "Pocket-7\n"


def test_the_doctors_samples_pass(alone):
    alone.sh("swarm doctor --work")


@pytest.mark.parametrize(
    "journey",
    [
        *("quickstart", "ray", "hadoop_streaming", "spark_counts_the_words_of_a_text", "rain", "bigflow"),
        *("executor", "joblib", "notebook"),
    ],
)
def test_a_journey_of_the_household(alone, journey):
    with alone.boards_work():
        getattr(journeys, f"test_{journey}")(alone)


def test_a_dask_graph_a_workflow_and_make(alone):
    graph = """import dask, swarm.compat.dask as mesh
print(dask.delayed(sum)([1, 2]).compute(scheduler=mesh.get))"""
    alone.write("in", "b\na\n")
    alone.write("tool", "#!/usr/bin/env bash\nsleep 0.2; sort $1\n").chmod(0o755)
    alone.write(
        "flow.toml",
        '[[tasks]]\nid = "a"\ncommand = "./tool in > a"\n'
        '[[tasks]]\nid = "b"\nneeds = ["a"]\ncommand = "cat a a > b"',
    )
    (alone.work / "Makefile").write_text("all: 1.z 2.z 3.z 4.z 5.z 6.z\n%.z: b\n\t./tool $< > $@\n")
    with alone.boards_work():
        assert alone.run(graph) == "3"
    assert alone.sh("swarm submit --workspace flow.toml >&2; cat b")[0] == "a\nb\na\nb\n"
    output, errors = alone.sh("swarm make --remote --timeline -sj; cat *.z")
    assert (output, accepted(errors)) == ("a\na\nb\nb\n" * 6, {"phone"}), errors


@pytest.mark.parametrize(
    "call",
    [
        "multiprocessing.get_context('fork').Lock()",
        "import _posixshmem as m; m.shm_open(name := f'/{os.getpid()}.{n}', 0o302); m.shm_unlink(name)",
        "subprocess.run('f=$(mktemp); echo > $f; rm $f', shell=True, check=True)",
        "subprocess.run([sys.executable, '-c', 'import tempfile; tempfile.TemporaryFile()'], check=True)",
    ],
)
def test_what_its_libraries_do_is_no_act_of_a_call(alone, call):
    alone.write("job.py", POOL.format(call=call))
    output, errors = alone.sh("swarm python --remote --timeline job.py")
    assert (output, accepted(errors)) == ("66\n", {"phone"}), errors


def test_its_temporary_folder_is_not_taken_for_part_of_its_python(alone):
    (alone.client.folder / ".host/tmp/flag").touch()
    alone.write("job.py", POOL.format(call="n *= n > 9 and os.path.exists(f'{tempfile.gettempdir()}/flag')"))
    assert alone.sh("swarm python --remote job.py")[0] == "21\n"


def test_a_failed_hard_link_is_an_error_if_no_other_node_can_make_it(alone):
    alone.write("task", "echo x > a; ln a b; rm a")
    report = json.loads(alone.sh('swarm map --json --range 1-2 -- sh -c "$(cat task)"', code=1)[0])
    assert report["missed"] == ["ln"]


def test_runit_restarts_a_killed_node_and_termux_a_killed_runit(alone):
    phone = alone[0]
    before = phone.node.ready
    phone.node.kill()
    phone.wait_ready()
    phone.restart()
    assert phone.node.ready["id"] == before["id"]
    assert alone.run("print(swarm.connect().submit(pow, 2, 5).result())") == "32"


@pytest.mark.parametrize("line", ["swarm stop; swarm join", "swarm join --restart"])
def test_a_changed_setting_leaves_the_node_in_its_service(alone, line):
    phone, tag = alone[0], f"changed={len(line)}"
    phone.sh(f"{line} --tag {tag}")
    killed = running_pid(phone.node.home)
    phone.node.kill()
    wait_for(lambda: running_pid(phone.node.home) not in (None, killed), 40.0, "a restart by runit")
    phone.wait_ready()
    assert any(tag in row["tags"] for row in phone.node.ask("nodes") if row["state"] == "alive")


@pytest.mark.soak
def test_it_asks_for_its_battery_seldom_and_never_beside_all_executors():
    filling = """import time
with swarm.connect() as mesh:
    mesh.gather([mesh.submit(swarm.task(time.sleep, 15, cpus=cpus)) for cpus in (0, 1)])"""
    with Household(pythons=(), packages=(), has_phone=True) as house:
        phone = house[0]
        phone.install("termux-battery-status", BATTERY)
        house.start()
        wait_for(lambda: phone.node.ask("status")["battery"] == 95, 20.0, "its battery is known")
        before = phone.sh("cat asked").split()
        with ProcessKiller(phone.node) as killer:
            house.run(filling)
        assert len(phone.sh("cat asked").split()) <= len(before) + 2, "at most before and after the tasks"
        assert (killer.killed, killer.most) == (0, CHILD_COUNT_MAX - 1), "no call is pinned to the phone"


@pytest.mark.parametrize(
    "line",
    [
        "find $1 -exec nl $1 ';'",
        "echo $1 | xargs nl",
        "env nl $1 | cat",
        "/usr/bin/nl $1 | cat",
        "ln $1 $1.b && sed s/^/1\\ / $1.b",
    ],
)
def test_a_task_that_lacks_a_program_or_links_there_moves_to_the_board(both, line):
    both.write("task", f"sleep 0.3; echo x > $1; {line}; rm $1")
    output, errors = both.sh('swarm map --range 1-8 -- sh -c "$(cat task)" sh {}')
    assert output.split() == ["1", "x"] * 8, errors


@pytest.mark.parametrize(
    "oddity",
    [f"echo >> {PREFIX}/var/log/wrapper", "echo >> /data/local/wrapper", "echo >> ~/wrapper.log"],
)
def test_an_odd_program_costs_only_the_phone(both, oddity):
    both[1].install("uname", oddity)
    both.write("job.py", POOL.format(call="subprocess.run('uname', stdout=subprocess.DEVNULL)"))
    output, errors = both.sh("swarm python --remote --timeline job.py")
    assert (output, accepted(errors)) == ("66\n", {"n0"}), errors
    assert "does not run on phone" in errors


def test_no_task_data_and_no_packages_cross_mobile_data(both):
    def network():
        return {row["name"]: row["network"] for row in json.loads(both.command("nodes", "--json"))}["phone"]

    phone = both[1]
    both.add_packages("inflection")
    for number in range(4):
        (both.work / f"{number}.bin").write_bytes(os.urandom(2_000_000))
    both.write("job.py", JOBLIB)
    both.write("sizes.py", "import inflection, os\nprint(len(open('0.bin', 'rb').read()))")
    phone.use_network(MOBILE_DATA)
    try:
        wait_for(lambda: network() == "cellular", 30.0, "mobile data is noticed")
        before = phone.traffic_bytes()
        both.sh("swarm map *.bin --save out -- gzip {}; swarm map --workspace *.bin -- cksum {}")
        assert both.sh("swarm python --remote job.py; swarm submit sizes.py")[0] == "78\n2000000\n"
        large = """import os
with swarm.connect() as mesh:
    print(mesh.gather(mesh.map(len, [mesh.put(os.urandom(2_000_000))] * 4)))"""
        assert both.run(large) == str([2_000_000] * 4)
        assert phone.traffic_bytes() - before < 1_000_000
        assert not list(phone.node.home.root.rglob("inflection*"))
    finally:
        phone.use_network(WIFI)
    wait_for(lambda: network() == "wifi", 30.0, "Wi-Fi is noticed")
    assert both.sh("swarm submit --tag node=phone sizes.py")[0] == "2000000\n"
