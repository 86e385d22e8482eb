"""Every kind of work saves as a local run would, and loses nothing of the user's.

``SWARM_SAVING_SEEDS=FIRST:END`` draws other cases.
"""

import os
import time
from pathlib import Path

import pytest

from tests.e2e.test_laptop_apart import write
from tests.e2e.test_workspace import apart, laptop, state  # noqa: F401 - fixtures
from tests.saving.on_nodes import KINDS, check_on_node

pytestmark = [pytest.mark.slow, pytest.mark.gate]
# ruff: noqa: F811 - fixtures

SEEDS = range(*map(int, os.environ.get("SWARM_SAVING_SEEDS", f"0:{len(KINDS)}").split(":")))


@pytest.mark.parametrize(("kind", "seed"), [(KINDS[seed % len(KINDS)], seed) for seed in SEEDS])
def test_drawn_operations_and_edits_give_the_files_of_a_local_run(laptop, kind, seed):
    check_on_node(laptop, kind, seed)


def job_in(errors):
    return errors.partition("job ")[2].split()[0]


def test_later_commands_do_not_repeat_a_save(laptop):
    given = {"notes": "precious\n", "settings": "1\n", "log": "old\n", "data/a": "1\n"}
    tidy = "rm notes; sed -i s/1/2/ settings; echo row >>log; mv data moved; ln -s moved data"
    slow = 'needs = ["tidy"]\ncommand = "sleep 1; cat data/a >count"\ntimeout_s = 0.5'
    write(
        {**given, "flow.toml": f'[[tasks]]\nid = "tidy"\ncommand = "{tidy}"\n[[tasks]]\nid = "count"\n{slow}'}
    )
    first = job_in(laptop.run("submit", "flow.toml", code=1)[1])
    assert (Path("notes").exists(), Path("log").read_text()) == (False, "old\nrow\n")
    write({name: given[name] for name in ("notes", "settings", "log")})
    restored = state(Path())
    laptop.run("attach", first, code=1)
    assert state(Path()) == restored
    second = job_in(laptop.run("retry", "--timeout=60", first)[1])
    laptop.run("results", second)
    assert state(Path()) == restored | {"count": b"1\n"}
    laptop.run("results", second, "--save", ".")
    assert state(Path()) == restored | {"count": b"1\n", "settings.graph": b"2\n"}


@pytest.mark.parametrize("command", ["results", "retry"])
def test_a_killed_command_leaves_no_half_of_an_append(laptop, command):
    rows = 'open("rows", "a").writelines(f"{number:09}\\n" * 100_000 for number in range(20))'
    write({"rows": "head\n", "add.py": rows})
    with laptop.start("submit", "add.py") as submit:
        while Path("rows").stat().st_size == 5 and submit.poll() is None:
            time.sleep(0.001)
        submit.kill()
        job = job_in(submit.communicate()[1])
    laptop.run(command, job)
    assert Path("rows").read_text() == "head\n" + "".join(
        [f"{number:09}\n" * 100_000 for number in range(20)]
    )
    assert set(state(Path())) == {"rows", "add.py"}


FILING = """
import os, networkx, swarm, sys
def file(camera):
    number = 0
    while os.path.exists(f"all/{number}"):
        number += 1
    os.rename(f"{camera}/img", f"all/{number}")
with swarm.connect() as mesh:
    if sys.argv[1] == "futures":
        swarm.gather([mesh.submit(file, camera) for camera in "ab"])
    else:
        graph = networkx.DiGraph()
        graph.add_nodes_from([(camera, {"task": swarm.task(file, camera)}) for camera in "ab"])
        mesh.run_graph(graph).result()
"""


@pytest.mark.parametrize(
    "line", ["map a/img b/img -- mv -n {} all/", "submit job.py futures", "submit job.py graph"]
)
def test_files_that_unordered_tasks_move_to_one_name_are_not_lost(laptop, line):
    write({"a/img": "first", "b/img": "second", "all/note": "", "job.py": FILING})
    laptop.run(*line.split(), code=0 if line.endswith("graph") else 1)  # whose tasks then run in turn
    kept = [content for name, content in state(Path()).items() if not name.startswith("swarm-")]
    assert b"first" in kept
    assert b"second" in kept


def test_a_moved_file_keeps_its_time_and_its_other_name(laptop):
    write({"a": "photo"})
    os.utime("a", (1e9, 1e9))
    os.link("a", "favourite")
    laptop.run("submit", "--command", "--", "mv", "a", "b")
    assert (Path("b").stat().st_mtime, Path("b").samefile("favourite")) == (1e9, True)


@pytest.mark.parametrize("words", [["--command", "--", "sh", "job.sh"], ["flow.toml"]])
def test_a_moved_folder_takes_its_repository_along_although_its_name_is_used_again(laptop, words):
    write(
        {"site/page": "old", "site/.git/HEAD": "main", "job.sh": "mv site old; mkdir site; echo new >site/x"}
    )
    write({"flow.toml": '[[tasks]]\nid = "t"\ncommand = "sh job.sh"'})
    os.utime("site", (1e9, 1e9))
    laptop.run("submit", *words)
    assert (state(Path("site")), Path("old/.git/HEAD").read_text()) == ({"x": b"new\n"}, "main")
