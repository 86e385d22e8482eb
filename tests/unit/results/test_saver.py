"""Cases of the saver's rules that the generator of `tests.saving` does not draw."""

import contextlib
import errno
import os
import random
import shutil
import sqlite3
import stat
import subprocess
import sys
import time
from pathlib import Path

import pytest

from swarm.home.directory import Home
from swarm.results import in_use, transaction
from swarm.results.appending import appended_bytes
from swarm.results.interrupted import complete_saves
from swarm.results.saver import Saver
from swarm.results.sources import Conflict, Doubt, SaveRules, Source, Turn
from swarm.results.staging import Staged
from swarm.serialization.folders.directories import write_mapping
from swarm.trees.originals import APPENDED, DELETED, REPLACED, UPDATED, Original
from tests.saving.operations import state


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))


def given(name, change=REPLACED):
    """Return the original of what is at a name now."""
    status = os.lstat(name)
    is_file = stat.S_ISREG(status.st_mode)
    return Original(b"", status.st_size * is_file, change, status.st_mtime_ns * is_file)


def save(files, originals=None, saver=None, key="t", **more):
    saver = saver or Saver(Path(), print, home=Home())
    with saver.new_area() as area:
        staged = Staged(area)
        for name, data in files.items():
            staged.add(name, stat.S_IFREG | 0o644, [data.encode() if isinstance(data, str) else data])
        staged.originals = originals or {}
        saver.save([Source(staged, key, key, **more)])
    return saver


def texts():
    return {name: value[0] for name, value in state(Path()).items() if value}


@contextlib.contextmanager
def held_by_another_program(name, mode):
    code = f"import sys; file = open({name!r}, {mode!r}); print(flush=True); sys.stdin.read()"
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as other:
        other.stdout.readline()
        yield


@pytest.fixture(params=["lease", "proc", "lsof"])
def way_to_tell(request, monkeypatch):
    if request.param != "lease":
        monkeypatch.setattr(in_use, "_is_lease_refused", lambda _path: None)
    if request.param == "lsof":
        monkeypatch.setattr(in_use, "PROC", Path("/nothing"))
        if not shutil.which("lsof"):
            pytest.skip("lsof is not installed")


@pytest.mark.usefixtures("way_to_tell")
def test_a_file_that_is_open_for_writing_stays_and_one_that_is_read_does_not():
    write_mapping({"log": "old", "gone": "old", "read": "old"}, Path())
    originals = {"log": given("log"), "gone": given("gone", DELETED), "read": given("read")}
    with held_by_another_program("log", "a"), held_by_another_program("read", "r"), Path("gone").open("a"):
        saver = save({"log": "new", "read": "new"}, originals)
    assert texts() == {"log": "old", "log.t": "new", "gone": "old", "read": "new"}
    assert list(saver.faults) == ["log"]


def rows_of(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
        return sorted([who for (who,) in database.execute("select who from runs")])


def insert_and_die(path, who):
    insert = f"(d := sqlite3.connect({path!r})).execute('insert into runs values (?)', [{who!r}])"
    subprocess.run(
        [sys.executable, "-c", f"import os, sqlite3; {insert}; d.commit(); os._exit(0)"], check=True
    )


@pytest.mark.parametrize("task_closes", [True, False])
@pytest.mark.parametrize("user", ["is connected", "has died", "has closed"])
def test_a_database_stays_together_with_its_side_files(user, task_closes):
    with contextlib.closing(sqlite3.connect("runs.db")) as database:
        database.executescript("pragma journal_mode = wal; create table runs (who)")
    original, given_at, node = given("runs.db"), time.time(), shutil.copytree(".", "../node")
    insert_and_die("../node/runs.db", "task")
    if task_closes:
        rows_of("../node/runs.db")
    files = {path.name: path.read_bytes() for path in Path(node).iterdir() if task_closes or "-" in path.name}
    insert_and_die("runs.db", "user")
    with contextlib.closing(sqlite3.connect("runs.db")) as database:
        if user != "has died":
            database.execute("select * from runs").fetchall()
        if user == "has closed":
            database.close()
        save(files, {"runs.db": original} if task_closes else {}, given_at=given_at)
    assert rows_of("runs.db") == ["user"]
    assert rows_of("runs.t.db") == ["task"] if task_closes else Path("runs.t.db-wal").exists()


def test_a_moved_folder_takes_along_what_no_task_sees():
    write_mapping({"old/a": "1", "old/.DS_Store": "2", "old/.git/HEAD": "3"}, Path())
    save({"new/b": "1"}, {"old": given("old", DELETED), "old/a": given("old/a", DELETED)})
    assert texts() == {"new/b": "1", "new/.DS_Store": "2", "new/.git/HEAD": "3"}
    assert not Path("old").exists()


def test_a_moved_folder_stays_for_a_new_or_open_file_of_the_user():
    write_mapping({"old/a": "1", "old/b": "2", "old/.DS_Store": "3", "old/new": "mine"}, Path())
    originals = {name: given(name, DELETED) for name in ("old", "old/a", "old/b")}
    with Path("old/b").open("a"):
        save({"new/a": "1", "new/b": "2"}, originals)
    assert texts() == {"new/a": "1", "new/b": "2", "new/.DS_Store": "3", "old/b": "2", "old/new": "mine"}


def test_what_no_task_sees_is_named_if_it_may_have_had_to_move(capsys):
    write_mapping({"old/a": "1", "old/.git/HEAD": "2"}, Path())
    save({"new/a": "1", "old/b": "3"}, {"old/a": given("old/a", DELETED)})
    assert "old/.git stays" in capsys.readouterr().out


def test_moved_files_keep_their_own_modes():
    write_mapping({"1": "one", "2": "second"}, Path())
    Path("2").chmod(0o444)
    save({"2": "one", "3": "second"}, {"1": given("1", DELETED), "2": given("2")})
    assert [stat.S_IMODE(Path(name).stat().st_mode) for name in "23"] == [0o644, 0o444]


@pytest.mark.parametrize("turns", [(0, 1), (1, 0)])
@pytest.mark.parametrize("task", ["moves", "moves and notes", "converts"])
def test_files_that_tasks_move_to_one_name_are_all_kept(turns, task):
    write_mapping({"0.jpg": "first", "1.jpg": "second"}, Path())
    saver = Saver(Path(), print, SaveRules(reports_updates=True))
    for turn in turns:
        files = {"all.jpg": Path(f"{turn}.jpg").read_text() + "!" * (task == "converts")}
        files |= {"scratch": str(turn)} if task == "moves and notes" else {}
        save(files, {f"{turn}.jpg": given(f"{turn}.jpg", DELETED)}, saver, str(turn), turn=Turn("", turn))
    found = texts()
    assert found.pop("scratch", "1") == "1"
    assert sorted([text.rstrip("!") for text in found.values()]) == ["first", "second"]
    assert list(saver.faults) == ["all.jpg"]


def test_a_moved_file_keeps_its_other_names_and_is_copied_where_links_are_impossible(monkeypatch):
    write_mapping({"a": "1", "b": "2"}, Path())
    os.link("a", "twin")
    save({"moved": "1"}, {"a": given("a", DELETED)}, given_at=time.time())
    assert Path("moved").samefile("twin")
    monkeypatch.delattr(os, "link")
    save({"other": "2"}, {"b": given("b", DELETED)})
    assert texts() == {"moved": "1", "twin": "1", "other": "2"}


def test_the_files_that_a_doubtful_task_displaces_are_kept():
    write_mapping(files := {"a": "1", "b": "2", "c": "3"}, Path())
    originals = {"a": given("a"), "b": given("b", DELETED), "c": given("c", DELETED)}
    save({"a": "", "d": "3"}, originals, doubt=Doubt("has failed", Path(), "job"))
    assert texts() == {"a": "", "d": "3"} | {
        f"swarm-job/originals/{name}": text for name, text in files.items()
    }


@pytest.mark.parametrize("seed", range(4))
def test_the_last_task_wins_a_scratch_file_also_across_commands(seed):
    turns, saved = random.Random(seed).sample(range(5), 5), []
    for turn in turns:
        saver = Saver(Path(), pytest.fail, home=Home(), scope="job")
        assert all([saver.has_saved(str(earlier), Turn("", earlier)) for earlier in saved])
        save({"tmp": str(turn)}, saver=saver, key=str(turn), turn=Turn("", turn))
        saved.append(turn)
    assert texts() == {"tmp": "4"}


@pytest.mark.parametrize(("first", "second"), [(0, 1), (1, 0)])
def test_a_lost_update_is_a_fault_even_if_the_versions_are_equal(first, second):
    write_mapping({"count": "9"}, Path())
    saver, originals = (
        Saver(Path(), print, SaveRules(reports_updates=True)),
        {"count": given("count", UPDATED)},
    )
    for turn in (first, second):
        save({"count": "10"}, originals, saver, str(turn), turn=Turn("", turn))
    assert (texts(), list(saver.faults)) == ({"count": "10"}, ["count"])


def test_a_file_that_changes_between_the_decision_and_the_action_stays():
    write_mapping({"a": "1", "b": "2"}, Path())
    saver = Saver(Path(), print, SaveRules(before_change=lambda path: path.write_text("mine")), Home())
    save({"a": "new"}, {"a": given("a"), "b": given("b", DELETED)}, saver)
    assert texts() == {"a": "mine", "a.t": "new", "b": "mine"}


def test_a_strict_save_that_loses_a_race_for_a_name_changes_nothing():
    write_mapping({"old": "1"}, Path())
    rules = SaveRules(is_strict=True, before_change=lambda _path: Path("z").write_text("mine"))
    files, originals = {"a.log": "row", "b/c": "2", "old": "3", "z": "4"}, {"old": given("old")}
    originals["a.log"] = Original(b"", 0, APPENDED)
    with pytest.raises(Conflict, match="z"):
        save(files, originals, Saver(Path(), print, rules, Home()), is_forced="a.log".__eq__)
    assert state(Path()) == {"old": ("1", False), "z": ("mine", False)}


def failing(monkeypatch, name, error):
    function = getattr(os, name)

    def fail_once(*arguments, **options):
        if ".swarm-staged" in str(arguments[-1]) or "home" in str(arguments[0]):
            return function(*arguments, **options)
        monkeypatch.setattr(os, name, function)
        raise error

    monkeypatch.setattr(os, name, fail_once)


def test_after_an_error_no_file_is_left_only_in_the_staging_folder(monkeypatch):
    write_mapping({"a": "1"}, Path())
    saver = Saver(Path(), print, home=Home())
    with saver.new_area() as area:
        (staged := Staged(area)).add("a", stat.S_IFDIR)
        staged.add("a/a", stat.S_IFREG, [b"edited"])
        staged.originals = {"a": given("a", DELETED)}
        failing(monkeypatch, "mkdir", OSError(errno.ENOSPC, "No space left on device"))
        with pytest.raises(OSError, match="No space"):
            saver.save([Source(staged, "t", "t")])
    assert [(name[:14], text) for name, text in texts().items()] == [("swarm-unsaved-", "edited")]


def test_ctrl_c_lets_the_transaction_end(monkeypatch):
    write_mapping({"a": "1", "b": "2"}, Path())
    failing(monkeypatch, "replace", KeyboardInterrupt())
    with pytest.raises(KeyboardInterrupt):
        save({"a": "new"}, {"a": given("a"), "b": given("b", DELETED)})
    assert state(Path()).keys() == {"a"}
    assert texts() == {"a": "new"}


def interrupt(monkeypatch, files, originals):
    """Leave a save that has its plan, and has done nothing."""
    with monkeypatch.context() as patch, contextlib.suppress(SystemExit):
        patch.setattr(transaction.Transaction, "run", lambda _self: sys.exit())
        save(files, originals)


def test_completing_a_save_spares_what_the_user_has_edited_or_opened_since(monkeypatch):
    write_mapping({"edited": "1", "open": "2", "gone": "3", "same": "4"}, Path())
    originals = {name: given(name, DELETED if name == "gone" else REPLACED) for name in texts()}
    interrupt(monkeypatch, dict.fromkeys(["edited", "open", "same", "made"], "new"), originals)
    write_mapping(mine := dict.fromkeys(["edited", "gone", "made"], "mine"), Path())
    with held_by_another_program("open", "a"):
        complete_saves(Path(), print)
    assert texts() == {**mine, "open": "2", **dict.fromkeys(["edited.t", "open.t", "made.t", "same"], "new")}


def test_a_plan_whose_staged_files_the_user_has_deleted_removes_nothing(monkeypatch):
    write_mapping({"a": "1"}, Path())
    interrupt(monkeypatch, {"a.gz": "packed"}, {"a": given("a", DELETED)})
    shutil.rmtree(next(Path().glob(".swarm-staged-*")))
    complete_saves(Path(), pytest.fail)
    assert (texts(), list(Home().saving.glob("*.json"))) == ({"a": "1"}, [])


@pytest.mark.parametrize(
    ("added", "count"),
    [("", 0), ("row 1\nro", 8), ("row 1\nrow 2\n", 12), ("mine\nrow 1\nrow 2\nmine\n", 12), ("row 9\n", 0)],
)
def test_an_interrupted_append_is_found_among_the_lines_of_others(added, count):
    write_mapping({"part": "row 1\nrow 2\n", "log": f"row 1\nrow 2\n{added}"}, Path())
    assert appended_bytes("part", 0, "log", 12) == count
