"""What only the laptop can do runs on the laptop; without its node, an error names what is missing."""

from __future__ import annotations

import re

import pytest

from tests.differential.lacks import CANARY, LackingHousehold, Program, program_of
from tests.netns.household import needs_household

pytestmark = needs_household()

GRAPH = """
import networkx, os, pathlib, sys, time, swarm
def work():
    time.sleep(0.5)
    {}
graph = networkx.DiGraph()
for number in range(6):
    graph.add_node(number, task=work)
with swarm.connect() as mesh:
    print(*set(mesh.run_graph(graph, reuse="reuse" in sys.argv).results().values()))
"""


@pytest.fixture(scope="module")
def house():
    with LackingHousehold() as made:
        made.start(laptop_node=True, laptop_options=("--cores", "1"))
        yield made


@pytest.fixture(scope="module")
def boards():
    with LackingHousehold() as made:
        made.start()
        yield made


def errors_of(house, program, has_laptop_node=True):
    faults, errors = house.faults_of(program, has_laptop_node)
    assert not faults, errors
    return errors


@pytest.mark.gate
def test_tasks_and_their_script_move_home_and_the_others_stay_on_the_boards(house):
    errors = errors_of(house, Program("busy", "graph", ("ignored", "program", "secret"), "hidden"))
    assert re.search(r"plain counted on n\d", errors)
    assert (
        errors.count("work that needs '.env' (hidden) runs on this computer; to send it, add --with .env")
        == 1
    )


@pytest.mark.parametrize(
    "program",
    [
        Program("python", "graph", ("child", "linked", "setting")),
        Program("python", "futures", ("hidden", "caught", "line")),
        Program("submit", "futures", ("absolute", "redirected", "script")),
        Program("submit", "graph", ("memory",)),
        Program("busy", "graph", ("plain",), "program", "ignored"),
        Program("busy", "futures", ("plain",), "", "setting"),
        *map(program_of, range(3)),
    ],
    ids=str,
)
def test_a_program_gives_its_local_result(house, program):
    errors_of(house, program)


def test_a_huge_ignored_folder_is_read_at_home(house):
    house.clear_work()
    house.sh("echo many/ > .gitignore; mkdir many; cd many; seq 20001 | xargs touch; echo seven > 7")
    house.write("dag.py", GRAPH.format("return len(os.listdir('many')), pathlib.Path('many/7').read_text()"))
    assert house.sh("python dag.py")[0] == "(20001, 'seven\\n')\n"


@pytest.mark.parametrize("start", ["python dag.py reuse", "swarm submit --reuse dag.py"])
def test_git_reads_the_repository_at_home(house, start):
    house.clear_work()
    line = "git log -1 --format=%s; git status --short -uno"
    house.write("dag.py", GRAPH.format(f"import subprocess; return subprocess.getoutput({line!r})"))
    commit = "git -c user.name=a -c user.email=a@b commit -q --allow-empty -m"
    house.sh(f"git init -q; git add .; {commit} first")
    assert house.sh(start)[0] == "first\n"
    house.sh(f"{commit} second")
    assert house.sh(start)[0] == "second\n"
    assert (
        house.sh("swarm map --range 1-4 -- sh -c 'sleep 0.5; git log -1 --format=%s' {}")[0] == "second\n" * 4
    )
    assert "--with .git" in house.sh("swarm submit --tag node=n0 --command -- git log", code=1)[1]


def test_the_calls_of_a_long_map_move_home(house):
    house.clear_work()
    house.write(".env", "7")
    house.write(
        "many.py",
        """
        import pathlib, swarm, time
        def work(number):
            time.sleep(0.002)
            return int(pathlib.Path(".env").read_text()) if number > 1500 and number % 100 == 0 else 0
        with swarm.connect() as mesh:
            print(sum(mesh.gather(mesh.map(work, range(3001)))))
        """,
    )
    assert house.sh("python many.py")[0] == "105\n"


def test_the_commands_of_a_map_move_home(house):
    house.clear_work()
    house.write(".env", "7")
    line = """API_KEY=a swarm map --range 1-8 -- sh -c 'sleep 0.5; cat .env; echo "$API_KEY"' sh {}"""
    assert house.sh(line)[0] == "7a\n" * 8


def test_work_is_not_repeated_after_an_effect(house):
    house.clear_work()
    house.write(".env", CANARY)
    log = house[0].host.folder / ".host/tmp/effects"
    house.write("job.py", f"open({str(log)!r}, 'a').write('once'); open('.env').read()")
    assert "--with .env" in house.sh("swarm submit --tag node=n0 job.py", code=1)[1]
    assert log.read_text() == "once"


@pytest.mark.parametrize("start", ["python dag.py reuse", "swarm submit --reuse dag.py"])
def test_reuse_follows_what_stays_at_home(house, start):
    house.clear_work()
    house.write(".gitignore", "rate")
    house.write("dag.py", GRAPH.format("return pathlib.Path('rate').read_text() + os.getenv('API_KEY', '')"))
    house.write("rate", "1")
    assert house.sh(f"API_KEY=a {start}")[0] == "1a\n"
    assert "reused 6 of 6" in house.sh(f"API_KEY=a {start}")[1]
    assert house.sh(f"API_KEY=b {start}")[0] == "1b\n"
    house.write("rate", "2")
    assert house.sh(f"API_KEY=b {start}")[0] == "2b\n"


@pytest.mark.parametrize("need", ["ignored", "program", "secret", "setting"])
def test_without_the_laptops_node_the_error_names_the_need(boards, need):
    errors_of(boards, Program("submit", "graph", (need,)), has_laptop_node=False)


def test_one_error_has_the_line_that_sends_everything(boards):
    errors = errors_of(boards, Program("submit", "graph", ("ignored", "hidden", "secret")), False)
    assert "--with .env --with data --env API_KEY" in errors.splitlines()[-2]


def test_harmless_trouble_stays_on_the_boards(boards):
    errors_of(boards, Program("python", "futures", ("status", "nowhere")), has_laptop_node=False)


def test_a_script_with_a_computed_name_does_not_go_without_its_variable(boards):
    boards.clear_work()
    boards.write("tools/rate.sh", "echo ${RATE:-1}")
    boards.write(
        "dag.py", GRAPH.format("return os.popen('sh ' + os.path.abspath('tools/rate') + '.sh').read()")
    )
    assert "--env RATE" in boards.sh("RATE=2 python dag.py", code=1)[1]


@pytest.mark.parametrize(
    "start",
    ["python dag.py reuse", "swarm submit --reuse dag.py", "swarm map --reuse --range 1-1 -- sh rate.sh"],
)
def test_reuse_confirms_the_files_outside_the_folder(boards, start):
    boards.clear_work()
    for host in (boards.client, *[board.host for board in boards]):
        (host.folder / "rates.txt").write_text("1")
    boards.write("rate.sh", "cat ~/rates.txt")
    boards.write("dag.py", GRAPH.format("return (pathlib.Path.home() / 'rates.txt').read_text()"))
    assert boards.sh(start)[0].strip() == "1"
    assert re.search(r"reused (\d) of \1", boards.sh(start)[1])
    (boards.client.folder / "rates.txt").write_text("2")
    assert "rates.txt" in boards.sh(start, code=1)[1]
