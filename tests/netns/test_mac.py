"""A Mac is the laptop and a full member, alone and beside a board."""

from __future__ import annotations

import json
import shlex

import pytest

from tests.mesh_processes import is_running, wait_for
from tests.netns import mac
from tests.netns.first_commands import run_first_commands
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import REPOSITORY

pytestmark = needs_household()

PYTHON_STARTS = """python3 -c 'import subprocess; print(subprocess.Popen(["sleep", "600"]STREAMS).pid)'"""
WITHOUT_STREAMS = ", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL"
POOL = """
import multiprocessing, os, time
def work(number):
    time.sleep(0.2)
    with open("data.txt") as file:
        size = len(file.read())
    os.remove(f"{number}.old")
    return size + number
if __name__ == "__main__":
    for number in range(12):
        open(f"{number}.old", "w").close()
    with multiprocessing.Pool(2) as pool:
        print(sum(pool.map(work, range(12), 1)))
"""


@pytest.fixture(scope="module")
def running_household():
    """Give a Mac as the laptop, with its node, and a board, after the first commands."""
    with Household(pythons=("3.11",), packages=()) as house:
        mac.convert_laptop(house)
        house.client.node("laptop")  # so that it is stopped in the end
        run_first_commands(house, f"--offline --wheels {house.offered}")
        yield house


@pytest.mark.gate
def test_the_first_commands_make_a_mesh_of_both_systems(house):
    nodes = json.loads(house.sh("swarm nodes --json")[0])
    assert {node["platform"] for node in nodes} == {"darwin", "linux"}


@pytest.mark.gate
def test_the_calls_of_a_pool_may_use_files(house):
    house.write("data.txt", "hello\n")
    house.write("pool.py", POOL)
    output, errors = house.sh("SWARM_REMOTE=1 swarm python pool.py")
    assert output == "138\n"
    assert "Error" not in errors


def test_a_missing_tool_is_to_come_from_homebrew(house):
    assert "`brew install distcc`" in house.sh("PATH=$(dirname $(which swarm)) swarm cc true", code=2)[1]


def test_the_doctor_finds_no_failure(house):
    told = json.loads(house.sh("swarm doctor --work --on laptop --json")[0])
    assert told["problems"] == 0


def test_a_node_without_the_permission_for_the_local_network_is_reported(house):
    def codes(command, key):
        return [one["code"] for one in json.loads(house.sh(f"swarm {command} --json || true")[0])[key]]

    house.sh("swarm stop; LOCAL_NETWORK_DENIED=1 swarm join")
    try:
        wait_for(lambda: "local_network_denied" in codes("status", "notices"))
        assert "local_network_denied" in codes("doctor --seconds 2", "findings")
    finally:
        house.sh("swarm stop; swarm join")
    assert "local_network_denied" not in codes("status", "notices")


@pytest.mark.gate
@pytest.mark.parametrize(
    "start",
    [
        "nohup sleep 600 >/dev/null 2>&1 & echo $!",
        PYTHON_STARTS.replace("STREAMS", ""),
        PYTHON_STARTS.replace("STREAMS", WITHOUT_STREAMS),
    ],
)
def test_what_a_command_leaves_running_is_killed(house, start):
    pid = int(house.sh(f"swarm submit --tag os=darwin --command -- sh -c {shlex.quote(start)}")[0])
    wait_for(lambda: not is_running(pid), 5)  # an idle executor would take it along later


def test_a_command_that_leaves_nothing_keeps_its_executor(house):
    output, _ = house.sh("swarm map --tag os=darwin --range 1-12 -- sh -c 'true | true; echo $PPID'")
    assert len(set(output.split())) < 12


def test_the_next_task_waits_until_the_output_of_c_code_is_read(house):
    source = """
        import os, select, threading
        from swarm.exec.ipc import outbox
        reading, writing = os.pipe()
        shown = os.dup(1)
        os.dup2(writing, 1)
        os.write(1, b"of the task before")
        outbox._RAW_PATIENCE_S = 60
        threading.Timer(0.2, os.read, [reading, 99]).start()
        outbox.RawStreams().wait_until_read()
        os.write(shown, b"unread" if select.select([reading], [], [], 0)[0] else b"read")
    """
    house.write("raw.py", source)
    assert house.sh("python raw.py")[0] == "read"


def test_an_executor_that_leaks_descriptors_is_replaced(house):
    source = """
        import os, swarm
        def leak(_):
            return len([os.open(os.devnull, os.O_RDONLY) for _ in range(os.sysconf("SC_OPEN_MAX") // 8)])
        with swarm.connect() as mesh:
            print(len([mesh.submit(leak, n, tags=["os=darwin"], retries=0).result() for n in range(20)]))
    """
    house.write("leak.py", source)
    assert house.sh("python leak.py")[0] == "20\n"


WORKFLOW = """
[[tasks]]
id = "split"
command = "mkdir parts seen; seq 6 | split -l 1 - parts/"

[[tasks]]
id = "pack"
needs = ["split"]
for_files = "parts/*"
command = "gzip {}; ls parts | grep -c gz > seen/{/}"

[[tasks]]
id = "unordered"
for_each = [1, 2]
command = "cat seen/* | xargs > {}.txt"
"""


@pytest.mark.gate
def test_the_pipeline_of_the_examples_is_right(house):
    example = (REPOSITORY / "examples/pipeline.py").read_text()
    house.write("pipeline.py", example.replace("5000000", "500").replace("200000", "100"))
    assert house.sh("python pipeline.py; xz -dc numbers.xz")[0] == house.sh("seq 500")[0]


@pytest.mark.gate
def test_steps_that_lack_edges_give_the_files_of_a_shell_script(house):
    house.write("flow.toml", WORKFLOW)
    house.sh("swarm submit --workspace --tag os=darwin flow.toml")
    assert house.sh("cat 1.txt 2.txt")[0] == "1 2 3 4 5 6\n" * 2


def test_a_step_that_allows_failures_follows_the_items_that_succeed(house):
    steps = [
        {"id": "make", "for_each": [1, 2, 3], "command": "[ {} != 2 ] && touch {}.made", "retries": 0},
        {"id": "other", "command": "touch other.made"},
        {"id": "report", "allow_failure": ["make"], "command": "echo *.made > report"},
    ]
    house.write("flow.json", json.dumps({"tasks": steps}))
    house.sh("swarm submit --workspace --tag os=darwin flow.json", code=1)
    assert house.sh("cat report")[0] == "1.made 3.made other.made\n"


GRAPH = """
import ctypes, glob, os, pathlib, subprocess, sys, networkx, swarm
def write():
    pathlib.Path("data/notes.txt").write_text("new")
def read(*_):
    print("reading", file=sys.stderr)
    return READ
graph = networkx.DiGraph()
graph.add_node("writer", task=write)
graph.add_node("reader", task=read)
with swarm.connect() as mesh:
    print(mesh.run_graph(graph, tags=["os=darwin"]).results()["reader"])
"""
TUNED = """
import os, sys, networkx, swarm, tuning
def rate():
    import tuning
    return tuning.RATE
tuning.RATE = int(sys.argv[1])
graph = networkx.DiGraph()
graph.add_node("rate", task=rate)
graph.add_node("token", task=lambda _: os.urandom(8).hex())
graph.add_node("wait", task=lambda _: None)
networkx.add_path(graph, ["rate", "wait", "token"])
with swarm.connect() as mesh:
    results = mesh.run_graph(graph, keep=["rate"], tags=["os=darwin"]).results()
print(results["rate"], results["token"])
"""
IN_FOLDER = 'os.read(os.open("notes.txt", os.O_RDONLY, dir_fd=os.open("data", os.O_RDONLY)), 9)'
BY_ENTRIES = 'sum(entry.stat().st_size for entry in os.scandir("data"))'
PROGRAM = 'subprocess.getoutput("cat data/notes.txt")'


@pytest.mark.parametrize(
    "use",
    [
        pytest.param('open("data/notes.txt").read()', marks=pytest.mark.gate),
        'os.path.exists("data/notes.txt")',
        'glob.glob("data/*.txt")',
        IN_FOLDER,
    ],
)
def test_the_missing_edge_of_a_function_is_named(house, use):
    house.sh("mkdir data; touch data/other" + "; echo old > data/notes.txt" * ("read" in use))
    house.write("graph.py", GRAPH.replace("READ", use))
    output, errors = house.sh("swarm submit graph.py", code=1)
    assert not output
    assert "let 'reader' need 'writer'" in errors


def test_functions_that_use_other_files_run_side_by_side(house):
    house.sh("mkdir data; touch data/a.csv")
    house.write("graph.py", GRAPH.replace("READ", 'glob.glob("data/*.csv")'))
    output, errors = house.sh("swarm submit graph.py")
    assert output == "['data/a.csv']\n"
    assert "one at a time" not in errors


def test_a_function_is_told_of_the_files_that_it_misses(house):
    house.sh("mkdir data; touch data/other ../sought")
    house.write("graph.py", GRAPH.replace("READ", 'os.path.exists("thguos/.."[::-1])'))
    _, errors = house.sh("swarm submit graph.py || true")
    assert "sought" in errors


@pytest.mark.gate
def test_functions_that_start_programs_give_the_answer_of_a_script(house):
    house.sh("mkdir data; echo old > data/notes.txt")
    house.write("graph.py", GRAPH.replace("READ", PROGRAM))
    assert house.sh("swarm submit graph.py")[0] == "new\n"
    house.sh("echo old > data/notes.txt")
    assert house.sh("swarm submit --unchecked graph.py")[0] == "old\n"


def test_a_failure_ends_no_task_that_only_takes_its_turn(house):
    source = GRAPH.replace("READ", PROGRAM).replace("tags=", 'on_error="continue", retries=0, tags=')
    house.write("graph.py", source.replace('.results()["reader"]', '.result("reader")'))
    output, errors = house.sh("swarm submit graph.py", code=1)  # the script does not read the failure
    assert "No such file" in output
    assert "task 'writer' failed" in errors


def test_native_code_that_was_not_foreseen_is_an_error(house):
    house.sh("mkdir data; touch data/other")
    house.write("graph.py", GRAPH.replace("READ", 'ctypes.CDLL(None).access(b"data/notes.txt", 0)'))
    output, errors = house.sh("swarm submit graph.py", code=1)
    assert not output
    assert "'reader' was not traced" in errors


@pytest.mark.parametrize("use", ['open("data/table").read()', BY_ENTRIES])
def test_a_function_is_reused_until_its_file_changes(house, use):
    house.sh("mkdir data; echo 1 > data/table")
    house.write("graph.py", GRAPH.replace("READ", use).replace('graph.add_node("writer", task=write)', ""))
    first, _ = house.sh("swarm submit --reuse graph.py")
    output, errors = house.sh("swarm submit --reuse graph.py")
    assert output == first
    assert "reading" not in errors
    assert house.sh("echo 22 > data/table; swarm submit --reuse graph.py")[0] != first


def test_steps_with_an_id_are_refused_at_their_start(house):
    step = {"id": "make", "for_each": [1, 2], "command": "touch {}.made", "tags": ["os=darwin"]}
    house.write("flow.json", json.dumps({"tasks": [step]}))
    assert "--unchecked" in house.sh("swarm submit --workspace --id first flow.json", code=2)[1]
    assert not list(house.work.glob("*.made"))
    house.sh("swarm submit --workspace --id first --unchecked --with flow.json flow.json")
    assert len(list(house.work.glob("*.made"))) == 2


def test_steps_avoid_a_mac_that_only_helps_until_it_is_alone():
    with Household(pythons=("3.11",), packages=(), has_mac=True) as house:
        house.start()
        house.write(
            "flow.json",
            json.dumps({"tasks": [{"id": "make", "for_each": [*range(6)], "command": "touch {}.made"}]}),
        )
        with house.boards_work():
            house.sh("swarm submit --workspace flow.json")
        assert len(list(house.work.glob("*.made"))) == 6
        house.write("tagged.json", (house.work / "flow.json").read_text().replace("made", "tagged"))
        assert "one at a time" not in house.sh("swarm submit --workspace --tag os=linux tagged.json")[1]
        house.write("named.json", (house.work / "flow.json").read_text().replace("made", "named"))
        first = json.loads(house.sh("swarm submit --workspace --json --id once named.json")[0])["job"]
        house.sh("swarm map --workspace --range 1-8 -- sleep 0.2")
        assert house[-1].tasks_done() == 0
        house.sh("rm *.named")  # files that a command names are part of its id
        house[-1].kill()
        wait_for(lambda: house[0].node.ask("status")["members"]["alive"] == 1)
        assert json.loads(house.sh("swarm submit --workspace --json --id once named.json")[0])["job"] == first
        house[-1].restart()
        house.leader()
        house.power_off(house[0])  # so it is only suspected at first
        wait_for(lambda: house[-1].node.ask("status")["members"]["alive"] == 1)
        house.clear_work()
        house.write("flow.toml", WORKFLOW)
        house.sh("swarm submit --workspace flow.toml")
        assert house.sh("cat 2.txt")[0] == "1 2 3 4 5 6\n"
        house.clear_work()
        house.write("flow.toml", WORKFLOW.replace("gzip {};", "gzip {}; su --version > /dev/null;"))
        house.sh("swarm submit --workspace flow.toml")
        assert house.sh("cat 2.txt")[0] == "1 2 3 4 5 6\n"


def test_items_that_the_mesh_makes_avoid_a_mac_even_if_it_wakes_up_late():
    steps = [
        {"id": "list", "command": "sleep $WAIT; touch $(seq -f %g.in 8)"},
        {"id": "use", "needs": ["list"], "for_files": "*.in", "command": "sleep 0.5; touch {.}.out"},
    ]
    with Household(pythons=("3.11",), packages=(), has_mac=True) as house:
        house.start()
        house.write("flow.json", json.dumps({"tasks": steps}))
        house.sh("swarm submit --env WAIT=0 flow.json; rm *.in *.out")
        assert house[-1].tasks_done() == 0
        house[-1].kill()
        wait_for(lambda: house[0].node.ask("status")["members"]["dead"] == 1, 90)
        job = house.sh("swarm submit --detach --env WAIT=15 flow.json")[0].split()[-1]
        house[-1].restart()
        house.sh(f"swarm attach {job}")
        assert len(list(house.work.glob("*.out"))) == 8
        assert house[-1].tasks_done() == 0


def test_a_changed_module_reruns_only_the_tasks_that_import_it(house):
    house.write("tuning.py", "RATE = 1")
    house.write("graph.py", TUNED)
    first = house.sh("swarm submit graph.py -- 2")[0].split()
    second = house.sh("swarm submit --reuse graph.py -- 3")[0].split()
    assert (first[0], second[0], second[1]) == ("2", "3", first[1])


def test_a_script_stays_on_a_board_that_lacks_the_programs_of_a_mac(house):
    source = """
        import sys, time, swarm
        with swarm.connect() as mesh:
            print(sys.platform, mesh.submit(time.sleep, 3).result())
    """
    house.write("waits.py", source)
    output, errors = house.sh("swarm submit --tag os=linux waits.py")
    assert output == "linux None\n"
    assert "caffeinate" not in errors


@pytest.mark.parametrize("way", ["python", "swarm submit"])
def test_work_in_a_subfolder_has_the_project(house, way):
    source = """
        import pathlib, networkx, swarm
        def double():
            pathlib.Path("../data/twice").write_text(2 * pathlib.Path("../data/once").read_text())
        graph = networkx.DiGraph()
        graph.add_node("double", task=double)
        with swarm.connect() as mesh:
            mesh.run_graph(graph, tags=["os=darwin"]).results()
    """
    house.write("notebooks/double.py", source)
    house.write("pyproject.toml", "")
    house.write("data/once", "a")
    assert house.sh(f"cd notebooks; {way} double.py; cat ../data/twice")[0] == "aa"
