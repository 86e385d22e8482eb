"""Work whose output or files would differ from those of a local run is made right, or exits with 1."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.test_leaving import attic  # noqa: F401 - a fixture
from tests.mesh_processes import clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def typed(attic, tmp_path):  # noqa: F811 - the fixture
    """Give a function that writes files into a project, types a line there, and returns how that ends."""
    (work := tmp_path / "work").mkdir()
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = clean_environment(SWARM_HOME=str(attic[1].home.root), PATH=path)

    def run(line, code=0, stdin=subprocess.DEVNULL, **scripts):
        for name, text in scripts.items():
            (work / f"{name}.py").write_text(text)
        words = ["sh", "-c", f"{line}\nexit"]
        done = subprocess.run(
            words, cwd=work, env=variables, stdin=stdin, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stderr
        return done

    return run


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells for whom a pipe was made")
@pytest.mark.parametrize("work", ["count.py", "--command -- sh -c 'cat | wc -l'"])
def test_a_slow_pipe_is_waited_for(typed, work):
    line = f"(until grep -qs waiting ../err; do sleep 0.1; done; seq 100) | swarm submit {work} 2> ../err"
    assert typed(line, count="import sys\nprint(len(list(sys.stdin)))").stdout == "100\n"


@pytest.mark.parametrize("kind", ["", "--command -- python"])
def test_a_silent_pipe_that_was_inherited_fails_only_its_readers(typed, kind):
    source, sink = os.pipe()
    with os.fdopen(source) as stdin, os.fdopen(sink, "w"):
        assert typed(f"swarm submit {kind} job.py", stdin=stdin, job="print(1)").stdout == "1\n"
        done = typed(f"swarm submit {kind} job.py", 1, stdin, job="print(len(open(0).read()))")
    assert (done.stdout, "--stdin" in done.stderr) == ("", True)


TASKS = """
import sys, networkx, swarm
def add(number):
    with open("table.csv", "a") as table, open("steps.txt", "a") as steps:
        table.write("name,count\\n" * (table.tell() == 0) + f"{number},1\\n")
        steps.write(f"start\\ndone with {number}\\n")
graph = networkx.DiGraph()
for number in range(3):
    graph.add_node(number, task=swarm.task(add, number))
if sys.argv[1].isdigit():
    sys.exit(add(sys.argv[1]))
with swarm.connect() as mesh:
    mesh.run_graph(graph).results() if sys.argv[1] == "graph" else mesh.gather(mesh.map(add, range(3)))
"""


@pytest.mark.parametrize(
    "line",
    [
        *[f"{way} job.py {kind}" for way in ("python", "swarm submit") for kind in ("graph", "futures")],
        "swarm map --range 0-2 -- python job.py",
    ],
)
def test_a_header_from_each_task_is_a_failure_whose_cure_works(typed, line):
    assert "create the file with its header" in typed(line, 1, job=TASKS).stderr
    typed(f"rm -f steps.txt; echo name,count > table.csv; {line}")
    assert typed("sort table.csv").stdout.split() == ["0,1", "1,1", "2,1", "name,count"]


def test_a_lock_that_two_tasks_take_is_a_failure_and_a_scratch_copy_is_none(typed):
    assert (
        "if it is a lock"
        in typed("swarm map --range 1-2 -- python job.py", 1, job="open('lock', 'x')").stderr
    )
    for _ in range(2):
        typed("rm -f lock*; swarm map --save out --range 1 -- python job.py")
    typed("echo 1 > a; echo 2 > b; swarm map a b -- sh -c 'cp {} tmp; cat tmp'")


UNORDERED = """
import contextlib, fcntl, os, pathlib, sqlite3, subprocess, sys, time, networkx, swarm
def lock(number):
    with contextlib.suppress(FileExistsError): open("taken", "x").close()
def database(number):
    with contextlib.closing(sqlite3.connect("rows.db")) as base, base:
        base.execute("create table if not exists rows (number)")
        base.execute("insert into rows values (?)", [number])
def counter(number):
    path = pathlib.Path("count")
    path.write_text(str(int(path.read_text()) + 1))
def first_copy(number):
    subprocess.run(f"echo {number} > {number}; cp -n {number} first", shell=True)
def harmless(number):
    fcntl.flock(os.open("guard", os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
    pathlib.Path("rows.db").unlink(missing_ok=True)
    database(number)
    pathlib.Path("count").write_text(str(number))
    pathlib.Path("count").read_text()
def late(work, number):
    time.sleep(0.5)
    work(number)
work = globals()[sys.argv[2]]
graph = networkx.DiGraph()
graph.add_nodes_from([(number, {"task": swarm.task(work, number)}) for number in range(2)])
with swarm.connect() as mesh:
    if sys.argv[1] == "graph":
        mesh.run_graph(graph).results()
    elif sys.argv[1] == "futures":
        mesh.gather([mesh.submit(late, work, number) for number in range(2)])
    else:
        for number in range(3): mesh.submit(work, number).result()
"""


@pytest.mark.parametrize(
    "start", ["python job.py graph", "python job.py futures", "swarm submit job.py -- futures"]
)
def test_unordered_tasks_that_build_on_one_file_fail(typed, start):
    typed("echo 0 > count", job=UNORDERED)
    for work, file in [
        ("lock", "taken"),
        ("database", "rows.db"),
        ("counter", "count"),
        ("first_copy", "first"),
    ]:
        errors = typed(f"{start} {work}", 1).stderr.splitlines()
        assert f"{file!r}" in [line for line in errors if not line.startswith("swarm: ")][-1]
    typed(f"rm -f rows*.db; {start} harmless")


SCRATCH = """
import pathlib, time, swarm
def work(number):
    time.sleep([0.6, 0, 0][number])
    pathlib.Path("tmp.txt").write_text(f"{number}\\n")
    return pathlib.Path("tmp.txt").read_text()
with swarm.connect() as mesh:
    print(*mesh.gather([mesh.submit(work, number) for number in range(3)]), sep="", end="")
"""


@pytest.mark.parametrize(
    "line",
    [
        "python job.py",
        "swarm submit job.py",
        "swarm map --range 0-2 -- sh -c '[ {} = 0 ] && sleep 2; echo {} > tmp.txt; cat tmp.txt'",
    ],
)
def test_of_a_scratch_file_the_last_task_s_version_stays(typed, line):
    for _ in range(2):  # the second run finds the file
        done = typed(line, job=SCRATCH)
        assert done.stdout == "0\n1\n2\n"
        assert "several" not in done.stderr
        assert typed("cat tmp*; echo old > tmp.txt").stdout == "2\n"


def test_futures_that_wait_for_each_other_may_update_a_file(typed):
    typed("echo 0 > count; python job.py turns counter && python job.py turns database", job=UNORDERED)
    assert typed("cat count").stdout == "3"


@pytest.mark.parametrize("line", ["swarm submit job.py", "python job.py graph", "python job.py future"])
def test_a_file_in_the_home_folder_that_a_task_could_not_replace_is_a_failure(typed, line):
    job = """
import os, sys, networkx, swarm
def write():
    with open("".join(reversed("tuo")), "w") as file: file.write(os.environ["WORD"])
graph = networkx.DiGraph()
graph.add_node("write", task=write)
if not sys.argv[1:]:
    sys.exit(write())
with swarm.connect() as mesh:
    (mesh.run_graph(graph) if sys.argv[1] == "graph" else mesh.submit(write)).result()
"""
    for _ in range(2):
        typed(f"HOME=$PWD WORD=old {line}", job=job)
    assert "delete yours first" in typed(f"HOME=$PWD WORD=new {line}", 1).stderr
    assert typed("cat out").stdout == "old"


@pytest.mark.parametrize("option", ["--quorum 1", ""])
def test_a_map_with_a_quorum_or_many_tasks_is_checked(typed, option):
    limit = "from swarm.cli.submit import map_tasks; map_tasks.REUSABLE_TASKS_MAX = 1\n" * (not option)
    start = f"{limit}import runpy; runpy.run_module('swarm', run_name='__main__')"
    line = f"python start.py map {option} --range 1-2 -- sh -c"
    assert typed(f"{line} 'echo {{}} > {{}}.a; cat {{}}.a'", start=start).stdout == "1\n2\n"
    assert "missing edge" in typed(f"{line} 'cat 1.a; echo new > {{}}.a'", 1).stderr


def test_a_task_with_too_many_reads_to_record_may_have_read_any_file(typed):
    fill = "import os\nos.mkdir('d')\nfor _ in range(1500): open('d/' + os.urandom(12).hex(), 'w').close()"
    line = "swarm map --quorum 1 --range 1-2 -- sh -c '[ {} = 1 ] && cat a d/* || echo new > %s'"
    typed(f"python fill.py; echo old > a; {line % 'b'}", fill=fill)
    assert "missing edge" in typed(line % "a", 1).stderr


@pytest.mark.parametrize(
    ("work", "code"),
    [
        ("mesh.actor(Log).add({})", 1),
        ("held = mesh.actor(Log).add({})", 1),
        ("mesh.actor(Log).add({}).exception()", 0),
        ("with mesh.open_job('a') as job: job.submit(swarm.task(int, 'x'))", 1),
        ("with mesh.open_job('a', fail_fast=True) as job: job.submit(swarm.task(int, 'x'))", 1),
        ("with mesh.open_job('a', fail_fast=True) as job: job.submit(swarm.task(int, 'x')).exception()", 0),
        ("swarm.adapter.exits.only_print_unread_errors(); mesh.actor(Log).add({})", 0),
    ],
)
def test_an_unread_error_of_an_actor_or_open_job_fails_the_program(typed, work, code):
    start = "import swarm, swarm.adapter.exits\nclass Log:\n    def add(self, row): return row['value']"
    typed("python job.py", code, job=f"{start}\nwith swarm.connect() as mesh:\n    {work}")


IN_TASK = """
import sys, swarm, swarm.fs
class Log:
    def add(self, row): return row["value"]
def actor(is_right):
    with swarm.connect() as mesh:
        log = mesh.actor(Log)
        future = log.add({})
        log.add({"value": 1}).result()
        is_right and future.exception()
def file(is_right):
    opened = swarm.fs.FileSystem().open("/notes", "w")
    opened.write("text")
    is_right and opened.close()
with swarm.connect() as mesh:
    for work in (actor, file):
        print(mesh.submit(work, False).exception(), mesh.submit(work, True).result(), sep="\\nresult ")
    held = swarm.fs.FileSystem().open("/held", "w") if sys.argv[1] == "held" else file(False)
"""


@pytest.mark.parametrize("ending", ["held", "dropped"])
def test_an_unread_error_or_an_unclosed_file_fails_its_task_or_program(typed, ending):
    actor, file, rest = typed(f"python job.py {ending}", 1, job=IN_TASK).stdout.split("\nresult None\n")
    assert "never retrieved" in actor
    assert "'/notes' was not written" in file
    assert not rest


OBSERVERS = """
import glob, os, shutil, subprocess, networkx, swarm
from pathlib import Path
def write(name):
    Path(name).write_text("x")
def tests_file():
    return os.path.exists("a") or write("a")
def claims_file():
    try: open("b", "x").close()
    except FileExistsError: return True
def removes_file():
    try: os.remove("c")
    except FileNotFoundError: return write("c")
    return write("c") or True
def tests_folder():
    if found := os.path.exists("d"): shutil.rmtree("d")
    os.mkdir("d"), os.mkdir("d/inner")
    return found
def lists_folder():
    Path("e").mkdir(exist_ok=True)
    return os.listdir("e") or write("e/f")
def makes_folders():
    os.makedirs("g/h/i", exist_ok=True), Path("j/k/l").mkdir(parents=True, exist_ok=True)
    write("g/h/i/m"), subprocess.run(["cp", "g/h/i/m", "n"], check=True)
    return os.urandom(8).hex()
graph = networkx.DiGraph()
for function in (tests_file, claims_file, removes_file, tests_folder, lists_folder, makes_folders):
    graph.add_node(function.__name__, task=function)
with swarm.connect() as mesh:
    *found, token = mesh.run_graph(graph).results().values()
print(token, *map(bool, found))
"""


def test_a_task_that_observes_its_own_output_is_not_reused(typed):
    first = typed("swarm submit --reuse job.py", job=OBSERVERS).stdout.split()
    second = typed("swarm submit --reuse job.py")
    assert first[1:] == ["False"] * 5
    assert second.stdout.split() == [first[0], *["True"] * 5], second.stderr


@pytest.mark.parametrize(
    ("script", "again"),
    [
        ("[ -e d/$0 ] && echo kept || cp in d/$0", "kept\n"),
        ("ls d; echo > d/$0", "1\n"),
        ("cp in d/$0; echo $$", None),
        ("cp -b in d/$0; [ -e d/$0~ ] && echo kept; true", "kept\n"),
    ],
)
def test_nor_is_that_of_a_map(typed, script, again):
    line = f"swarm map --reuse --range 1 -- sh -c '{script}'"
    first = typed(f"mkdir d; echo 1 > in; {line}").stdout
    assert typed(line).stdout == (again or first)


ABOVE = """
import sys, networkx, swarm
graph = networkx.DiGraph()
graph.add_node("cat", command="cat {}", for_files=sys.argv[1:])
with swarm.connect() as mesh:
    print(mesh.run_graph(graph, reuse=True).result().decode(), end="")
"""


@pytest.mark.parametrize("start", ["python ../job.py", "swarm submit ../job.py --"])
def test_commands_fan_out_over_files_above_their_folder_and_are_reused(typed, start):
    typed("mkdir logs sub; echo a > logs/a.log; echo b > sub/b.log; touch pyproject.toml", job=ABOVE)
    line = f"cd sub; {start} '*.log' '../logs/*.log'"
    assert typed(line).stdout == "b\na\n"
    again = typed(line)
    assert again.stdout == "b\na\n"
    assert "reused 3 of 3" in again.stderr
    typed("mkdir ../other; echo c > ../other/c.log")
    assert "--with" in typed(f"cd sub; {start} '*.log' '../../other/*.log'", 1).stderr
