"""The saver's two properties. ``python -m tests.saving.cases SEED SECONDS`` searches for a wrong case."""

import contextlib
import io
import itertools
import os
import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from unittest import mock

from swarm.results.actions import FileState
from swarm.results.interrupted import complete_saves
from swarm.trees.changes import STAGING_PREFIX
from tests.saving import kinds, operations
from tests.saving.interruptions import run_until
from tests.saving.operations import OF_TASKS, OF_USERS, check_outcome, draw_operations, state, texts

IN_MEMORY = "/dev/shm"
"""Syncs cost nothing there, and only the imitated ones count."""


@contextlib.contextmanager
def prepared(kind, seed, steps=None, parent=None):
    """Yield, in a new folder: what saves, its state, that after a local run, and a scratch folder."""
    rng = random.Random(seed)
    with tempfile.TemporaryDirectory(dir=parent) as name, contextlib.redirect_stderr(io.StringIO()):
        scratch = Path(name).resolve()
        operations.make_folder(root := scratch / "project", operations.draw_folder(rng))
        steps = steps or [draw_operations(rng, OF_TASKS, rng.randint(1, 4)) for _ in range(rng.randint(1, 3))]
        with contextlib.chdir(root), mock.patch.dict(os.environ, SWARM_HOME=str(scratch / "home")):
            node = kinds.Node(scratch, rng)
            save = kind(node, steps)
            yield save, state(root), state(node.tree), scratch


def check_edits(kind, seed):
    """Save while the user edits, and compare with a local run; then restore the folder and save again."""
    rng = random.Random(f"user {seed}")
    with prepared(kind, seed) as (save, start, local, scratch):
        inodes = {value: os.lstat(name).st_ino for name, value in start.items() if isinstance(value, tuple)}
        kinds.wait_for_a_later_time(scratch)
        edits = draw_operations(rng, OF_USERS, 0 if kind is kinds.inner_graph else rng.choice([0, 1, 2, 4]))
        new_links = operations.perform_edits(edits)
        edited = state(Path())
        if save() == "refused":
            assert edits, "it is refused without a cause"
            assert state(Path()) == edited
            return
        check_outcome(start, local, edited, saved := state(Path()), new_links)
        if not edits and kind not in (kinds.inner_graph, kinds.adapter):
            _check_renames(start, saved, inodes)
        if kind in kinds.RESUMABLE:
            for path in Path().iterdir():
                shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
            operations.make_folder(Path(), operations.draw_folder(random.Random(seed)))
            if saved != edited:
                save()
                assert state(Path()) == start, "a finished save is repeated"


def _check_renames(start, saved, inodes):
    before, after = Counter(texts(start)), Counter(texts(saved))
    for name in start.keys() & saved.keys():  # a file that has only grown may have been copied before
        if start[name] in inodes and texts({name: saved[name]}) and saved[name][0].startswith(start[name][0]):
            del before[start[name][0]]
    for name, value in saved.items():
        if value in inodes and value[0] and before[value[0]] == after[value[0]] == 1 and name not in start:
            assert value[0].startswith("append") or os.lstat(name).st_ino == inodes[value], (
                f"{name!r} is a copy"
            )


def check_interruptions(kind, seed, steps=None, may_hide=True):
    """Stop the save at each system call, in both ways, and complete it. Return how often it was stopped.

    Unless it `may_hide`, each of the user's files has its old name or its new one at every moment.
    """
    with prepared(kind, seed, steps, IN_MEMORY) as (save, _, _, _):
        save()  # so that the children import nothing
    for count in itertools.count():
        stop, has_power = count // 2 + 1, count % 2 == 0
        with prepared(kind, seed, steps, IN_MEMORY) as (save, start, local, scratch):
            rng = None if has_power else random.Random(f"{seed} {stop}")
            if not run_until(save, [Path.cwd(), scratch / "home"], scratch, stop, rng):
                return count
            try:
                _check_stopped(kind, start, local, has_power, may_hide)
                with contextlib.nullcontext() if has_power else _without_ctime():
                    _check_completed(kind, save, start, local, has_power)
            except AssertionError as error:
                error.add_note(f"stop {stop}, {'killed' if has_power else 'without power'}")
                raise
    raise AssertionError("it never ends")


@contextlib.contextmanager
def _without_ctime():
    """A real power cut gives a file its old ctime back, and the imitated one cannot."""
    matches = FileState.matches
    with (
        mock.patch.object(
            FileState, "matches", lambda own, status: matches(own._replace(ctime_ns=0), status)
        ),
        mock.patch("swarm.results.conflicts.is_newer", lambda status, moment: status.st_mtime > moment),
    ):
        yield


def _visible():
    return {name: value for name, value in state(Path()).items() if STAGING_PREFIX not in name}


def _check_stopped(kind, start, local, has_power, may_hide):
    visible = _visible()
    found = state(Path()) if may_hide else visible
    for text in texts(start):
        if any([other.startswith(text) for other in texts(local)]):
            assert any([other.startswith(text) for other in texts(found)]), f"{text[:20]!r} is lost"
    for name, value in visible.items():
        if isinstance(value, tuple) and value[0] not in [*texts(start), *texts(local)]:
            is_begun = isinstance(local.get(name), tuple) and local[name][0].startswith(value[0])
            is_growing = name.endswith(".log") and isinstance(start.get(name), tuple)
            assert is_begun, f"{name!r} is damaged"
            assert is_growing or _is_like_local(kind, start, local, has_power), f"{name!r} is half"
    for name, value in start.items():  # a file is replaced only by the whole of its successor
        if isinstance(value, tuple) and isinstance(local.get(name), tuple) and not name.endswith(".log"):
            assert visible.get(name, (None,))[0] in (value[0], local[name][0]), f"{name!r} is damaged"


def _is_like_local(kind, start, local, has_power):
    """A program that only adds files ends with the power, and its files are then as those of a local run."""
    changed = operations.differences(start, local) & start.keys()
    only_adds = all([name.endswith(".log") and isinstance(local.get(name), tuple) for name in changed])
    return kind not in kinds.RESUMABLE and only_adds and not has_power


def _check_completed(kind, save, start, local, has_power):
    save() if kind in kinds.RESUMABLE else complete_saves(Path(), len)
    found = _visible()
    assert not [name for name in state(Path()) if name.endswith("/committed")]
    if kind in kinds.RESUMABLE or not (found == start or _is_like_local(kind, start, local, False)):
        wrong = operations.differences(found, local)
        assert not wrong, f"{sorted(wrong)} differ from the local run"
    elif has_power:
        assert all([value in (start.get(name, 0), local.get(name, 0)) for name, value in found.items()])


def search(first, seconds):
    counts, end = Counter(), time.monotonic() + seconds
    spent_s = dict.fromkeys([check_edits, check_interruptions], 0.0)
    for seed in itertools.count(first):
        if (began := time.monotonic()) > end:
            break
        check = min(spent_s, key=spent_s.get)
        kind = random.Random(f"kind {seed}").choice(
            [*kinds.KINDS, *[kinds.inner_graph] * (check is check_edits)]
        )
        try:
            counts["stops"] += check(kind, seed) or 0
        except Exception as error:  # noqa: BLE001 - it is counted
            counts["wrong"] += 1
            print(
                f"{check.__name__}(kinds.{kind.__name__}, {seed}): {repr(error)[-400:]}",
                *getattr(error, "__notes__", ()),
            )
        counts[check.__name__] += 1
        spent_s[check] += time.monotonic() - began
    print(f"seeds {first} to {seed - 1}: {counts['wrong']} wrong; {dict(counts)}")
    return counts["wrong"]


if __name__ == "__main__":
    sys.exit(bool(search(int(sys.argv[1]), float(sys.argv[2]))))
