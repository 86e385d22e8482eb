"""Work uses folders outside its project, on nodes that have another home and see nothing of the client's."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.test_laptop_apart import tree, write
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures
from tests.mesh_processes import thread_states, wait_for

pytestmark = pytest.mark.slow
# ruff: noqa: F811 - fixtures

IN_PLACE = ("--save", ".", "--tree")
UNTRACED = ("--env", "SWARM_WATCH_OPENS=0")
PHOTOS = {"Pictures/2024/a.jpg": "a", "Pictures/2024/b.jpg": "bb", "Pictures/2025/c.jpg": "ccc"}
EVERY_WAY = """
import os, shutil, sqlite3, subprocess
from pathlib import Path

photos, drive = Path.home() / "Pictures", Path(Path("drive.txt").read_text())
print(sorted(photos.rglob("*.jpg")), os.listdir(), Path("../Pictures").resolve(strict=True), __file__)
print(os.path.relpath(drive), (drive / "d").read_text(), shutil.disk_usage(drive).total > 0, flush=True)
(out := Path.home() / "Thumbs").mkdir()
shutil.copy2(photos / "2024/a.jpg", out)
(out / "index").write_text(str(sorted(photos.glob("*/*"))))
(out / ("long" * 60)).write_text("x")
os.symlink(photos / "2025/c.jpg", out / "link")
os.rename(photos / "2024/b.jpg", drive / "b.jpg")
sqlite3.connect(drive / "db").execute("create table t (a)").connection.close()
os.remove(drive / "db")
line = "cat ~/Thumbs/link; cd; cd Pictures; /bin/pwd; rm 2024/a.jpg; echo + >> ../../drive/d; ls > ~/code/o"
subprocess.run(line, shell=True, check=True)
"""
POOL = """
import multiprocessing, os, sys
from pathlib import Path

def shrink(path):
    target = Path(os.path.expanduser("{target}"), path.name)
    target.exists()
    target.write_text(path.read_text().upper())
    return "SWARM_NODE" in os.environ

if __name__ == "__main__":
    os.makedirs(os.path.expanduser("{target}"), exist_ok=True)
    with multiprocessing.Pool(2) as pool:
        print(all(pool.map(shrink, sorted(Path("{source}").expanduser().rglob("*.jpg")), 1)))
"""
ON_NODES = ("python", "--remote", "--unchecked")
THUMBS = {"a.jpg": "A", "b.jpg": "BB", "c.jpg": "CCC"}


@pytest.fixture
def home(laptop, monkeypatch):
    """Give a home folder with photos, and start in its folder `code`."""
    folder = laptop.project / "me"
    write({f"me/{name}": text for name, text in PHOTOS.items()})
    (folder / "code").mkdir()
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.chdir(folder / "code")
    return folder


def advice_in(errors):
    """Return the words of the one option that is advised."""
    (option,) = set(re.findall(r"to send it, add (--[^,;(\n]*)", errors))
    return shlex.split(option)


@pytest.mark.gate
@pytest.mark.parametrize("is_detached", [False, True])
def test_a_script_does_in_added_folders_what_it_does_at_home(laptop, home, is_detached):
    drive = laptop.project / "drive"
    write({"job.py": EVERY_WAY, "drive.txt": str(drive), drive / "d": "d"})
    before = tree(laptop.project)
    expected = subprocess.check_output([sys.executable, "job.py"], text=True), tree(laptop.project)
    shutil.rmtree(home / "Thumbs")
    for path in (drive / "b.jpg", Path("o")):
        path.unlink()
    write({laptop.project / name: text for name, text in before.items()})
    words = ["submit", "--with=~/Pictures", "--with", "../../drive", "job.py"]
    if is_detached:
        words = ["attach", laptop.run(*words, "--detach")[0].strip()]
    assert (laptop.run(*words, *IN_PLACE)[0], tree(laptop.project)) == expected


def test_a_plain_submit_leaves_the_folders_alone(laptop, home):
    line = "echo 1 > own; echo 2 > $0/2024/a.jpg"
    laptop.run("submit", "--save", "out", "--command", "--", "sh", "-c", line, str(home / "Pictures"))
    assert tree("out") == {"own": "1\n", "_parent/Pictures/2024/a.jpg": "2\n"}
    assert (home / "Pictures/2024/a.jpg").read_text() == "a"


def test_a_new_folder_in_the_home_returns_from_a_deeper_project(laptop, home, monkeypatch):
    write({"deep/job.py": POOL.format(source="../Pictures", target="~/Thumbs")})
    (home / "Pictures").rename("Pictures")
    monkeypatch.chdir("deep")
    laptop.run("submit", *IN_PLACE, "job.py", "../Pictures")
    assert tree(home / "Thumbs") == THUMBS


def test_a_pool_that_skips_finished_files_passes_its_check(laptop, home):
    code = POOL.format(source="~/Pictures", target="~/Thumbs").replace('"SWARM_NODE" in os.environ', "True")
    write({"job.py": code.replace("target.exists()", "if target.exists(): return False")})
    write({"../Thumbs/a.jpg": "old", **{f"../Pictures/z{number}.jpg": "z" for number in range(6)}})
    assert "% of the work" in laptop.run("python", "--remote", "job.py", "../Pictures")[1]


def test_the_folder_above_the_project_is_not_taken_for_empty(laptop, home, monkeypatch):
    code = "from pathlib import Path\nprint(len([*Path(__file__).resolve().parents[1].glob('*/*.jpg')]))"
    write({"job.py": code, "../Pictures/code/job.py": code})
    assert "--with" not in laptop.run("submit", "job.py", code=1)[1]  # a home folder cannot be added
    monkeypatch.chdir("../Pictures/code")
    option = advice_in(laptop.run("submit", "job.py", code=1)[1])
    assert laptop.run("submit", *option, "job.py")[0] == "3\n"


@pytest.mark.parametrize("options", [(), ("--with", "../Pictures")])
def test_a_search_for_packages_misses_no_data(laptop, home, options):
    code = """if True:
        import sys, importlib_metadata, multiprocessing, swarm, own
        sys.path.append(__file__.rsplit("/", 2)[0])
        importlib_metadata.entry_points()
        with swarm.connect() as mesh: mesh.submit(own.work).result()
    """
    write({"job.py": code, "own.py": "def work(): import click", "../notes": "1"})
    laptop.run("submit", *options, "job.py")


def test_hidden_files_and_the_home_folder_stay_here(laptop, home):
    write({"../Pictures/.token": "secret"})
    command = ("--command", "--", "sh", "-c", "cat $0/.tok*", "../Pictures")
    out, err = laptop.run("submit", *command, code=1)
    assert "secret" not in out
    assert laptop.run("submit", *advice_in(err), *command)[0] == "secret"
    assert "home folder" in laptop.run("python", "--with", "..", "-c", "", code=2)[1]


def test_a_map_takes_its_inputs_from_a_folder_behind_a_link(laptop, home):
    (home / "Pictures").rename(laptop.project / "disk")
    (home / "Pictures").symlink_to(laptop.project / "disk")
    (home / "Thumbs").mkdir()
    words = [*[str(home / name) for name in PHOTOS], "--", "sh", "-c", "tr a-z A-Z < {} > ~/Thumbs/{/}"]
    laptop.run("map", *words)
    assert tree(home / "Thumbs") == THUMBS


@pytest.mark.parametrize(
    ("source", "target", "wanted"),
    [
        ("~/Pictures", "~/Thumbs", "../Pictures"),
        ("../Pictures", "out", "../Pictures"),
        ("ignored", "out", "ignored"),
        ("own", "../Thumbs", "../Thumbs"),
    ],
)
def test_one_option_brings_a_pool_to_the_nodes(laptop, home, source, target, wanted):
    for name in ("own", "ignored"):
        shutil.copytree(home / "Pictures", name)
    write({"job.py": POOL.format(source=source, target=target), ".gitignore": "ignored/**/*.jpg"})
    write({"ignored/2024/README": "text"})
    out, err = laptop.run(*ON_NODES, "job.py")
    assert (out, Path(advice_in(err)[1]).resolve()) == ("False\n", Path(wanted).resolve())
    for path in Path(target).expanduser().iterdir():
        path.write_text("old")
    out, err = laptop.run(*ON_NODES, *advice_in(err), "job.py")
    assert (out, tree(Path(target).expanduser())) == ("True\n", THUMBS), err


def test_the_pool_of_a_submitted_script_has_its_folders(laptop, home):
    write({"job.py": POOL.format(source="~/Pictures", target="~/Thumbs")})
    err = laptop.run("submit", "--spread", *IN_PLACE, "job.py", "../Pictures")[1]
    assert (tree(home / "Thumbs"), "runs on the script's node" in err) == (THUMBS, False), err


def test_a_node_that_cannot_trace_refuses_added_folders(laptop, home):
    command = ("--command", "--", "sh", "-c", "ls ~/Pictures | wc -l")
    out, err = laptop.run("submit", *UNTRACED, "--with", "../Pictures", *command, code=1)
    assert (out, "SWARM_WATCH_OPENS" in err) == ("", True)


def count_in(folder):
    write({"where": folder})
    code = "print(len(list(Path(Path('where').read_text()).expanduser().resolve().rglob('*.jpg'))))"
    write({"job.py": f"from pathlib import Path\n{code}\nopen('made', 'w').close()"})


@pytest.mark.parametrize(
    ("start", "folder"),
    [("code", "~/Pictures"), ("code", "../Pictures"), ("code", "{}/Pictures"), (".", "~/Pictures")],
)
def test_missed_data_fails_with_an_option_that_sends_it(laptop, home, monkeypatch, start, folder):
    monkeypatch.chdir(home / start)
    count_in(folder.format(home))
    option = advice_in(laptop.run("submit", *IN_PLACE, "job.py", code=1)[1])
    assert (option, Path("made").exists()) == (["--with", str(home / "Pictures")], True)
    assert laptop.run("submit", *option, "job.py")[0] == "3\n"


def test_later_commands_check_detached_work(laptop, home):
    count_in("~/Pictures")
    job = laptop.run("submit", "--detach", "job.py")[0].strip()
    write({"../Pictures/new.jpg": "", "../new": ""})
    for command in (["attach"], ["results"], ["results", "--follow"]):
        assert advice_in(laptop.run(*command, job, code=1)[1]) == ["--with", str(home / "Pictures")]
    assert laptop.run("results", "--allow-missing", job)[0] == "0\n"
    assert "Pictures" not in "".join(laptop.run("logs", job))
    laptop.run("attach", laptop.run("submit", "--detach", "--allow-missing", "job.py")[0].strip())


def test_what_is_new_or_made_by_the_task_is_not_missed(laptop, home):
    write({"../log": "1", "../pyproject.toml": "", "../requirements.txt": ""})
    code = "import os, swarm; os.system('cat ../later ../log; echo > ../log')"
    write({"job.py": f"{code}\nwith swarm.connect() as mesh: mesh.submit(lambda: os.sep).result()"})
    job = laptop.run("submit", "--detach", "job.py")[0].strip()
    wait_for(lambda: json.loads(laptop.run("job", job, "--json")[0])["state"] == "done", 120.0, "the job")
    write({"../later": "1"})
    laptop.run("attach", job)


@pytest.mark.parametrize("words", [["job.py"], ["--command", "--", "sh", "-c", "ls ~/Pictures | wc -l"]])
def test_a_node_that_cannot_trace_reports_misses_too(laptop, home, words):
    count_in("~/Pictures")
    assert advice_in(laptop.run("submit", *UNTRACED, *words, code=1)[1]) == ["--with", str(home / "Pictures")]


def test_a_folder_beside_an_added_one_is_not_taken_for_empty(laptop, home):
    count_in("~/Pictures")
    (home / "Other").mkdir()
    err = laptop.run("submit", "--with", "../Other", "job.py", code=1)[1]
    assert advice_in(err) == ["--with", str(home / "Pictures")]


def test_a_map_is_advised_the_folder_of_all_that_it_misses(laptop, home):
    folder = "~/labels"
    write({Path(folder, str(number)).expanduser(): "x" for number in (1, 2)})
    write({"job.sh": f"cat {folder}/$1; true"})
    words = ["--range", "1-2", "--", "sh", "job.sh", "{}"]
    option = advice_in(laptop.run("map", *words, code=1)[1])
    assert (Path(option[-1]).name, laptop.run("map", *option, *words)[0]) == ("labels", "xx")


def test_detached_work_is_advised_the_folder_that_it_could_not_fetch(laptop, home):
    shutil.copytree(home / "Pictures", "data")
    words = ["--id", "once", "--command", "--", "sh", "-c", "cat $(echo atad | rev)/*/*.j$(echo pg)"]
    option = advice_in(laptop.run("submit", *words, code=1)[1])
    assert (option, laptop.run("submit", *option, *words)[0]) == (["--with", "data"], "abbccc")


def test_a_checkpoint_has_what_was_written_into_an_added_folder(laptop, home):
    first = "open('../Pictures/new', 'w').write('1'); open('state', 'w').write('1'); exit(1)"
    write({"job.py": f"import os\nif not os.path.exists('state'): {first}\nos.system('cat ~/Pictures/new')"})
    job = laptop.run("submit", "--detach", "--checkpoint", "state", "job.py", "../Pictures")[0].strip()
    laptop.run("attach", job, code=1)
    assert (laptop.run("retry", job, *IN_PLACE)[0], (home / "Pictures/new").read_text()) == ("1", "1")


def test_a_miss_outlasts_a_restart_of_the_mesh(laptop, home):
    count_in("~/Pictures")
    job = laptop.run("submit", "--detach", "job.py")[0].strip()
    laptop.run("attach", job, code=1)
    os.kill(pid := (node := laptop.host.nodes[0]).pid, signal.SIGTERM)
    wait_for(lambda: thread_states(pid) <= {"Z"}, 60.0)
    node.join()
    laptop.invitation = node.ask("invite", {"client": True})["invitation"]
    err = laptop.run("attach", job, code=1)[1]
    assert advice_in(err) == ["--with", str(home / "Pictures")]


@pytest.mark.parametrize(
    "command", [("map", "--range=1"), ("map", "--workspace", "--range=1"), ("submit", "--command")]
)
def test_the_secrets_of_a_whole_folder_are_named_and_arrive_when_opened(laptop, home, command):
    write({"data/a": "1", "data/.git/config": "2", "data/.env": "3", "../token": "4"})
    Path("data/link").symlink_to(home / "token")
    words = ["--with", "data", "--", "sh", "-c", "cat data/a data/.git/config"]
    out, err = laptop.run(*command, *words)
    assert (out, [name for name in (".env", ".git", "link") if f"data/{name}" not in err]) == ("12", [])
    if "submit" in command:
        files = json.loads(laptop.run(*command, "--dry-run", "--json", *words)[0])["files"]
        assert files["sent"] == []
