"""The list of bugs to plant, and how one is planted and looked for."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import sims
import swarm

LIST = Path(__file__).with_name("bugs.toml")
SEEDS = Path(__file__).with_name("seeds.toml")
SEEDS_KEPT = 3
"""For each bug. A seed draws the same faults after the code has changed, so it often finds the bug again."""
_HEADING = (
    "# Seeds that have found each bug, the latest first. They are tried first; `make planted` updates them.\n"
)


@dataclass(frozen=True, kw_only=True)
class Edit:
    """One change of a source file: `find` occurs in `file` exactly once and becomes `replace`."""

    file: str
    find: str
    replace: str


@dataclass(frozen=True, kw_only=True)
class Bug:
    """A bug to plant.

    Attributes:
        name: of the bug, as on the command line.
        what: one sentence about it.
        edits: the changes that make it.
        checkers: those that may find it, by their numbers.
        profile: of the soak.
        first: the seed to begin with.
        seeds: how many seeds it may take.
    """

    name: str
    what: str
    edits: tuple[Edit, ...]
    checkers: tuple[str, ...]
    profile: str
    first: int
    seeds: int


@dataclass(frozen=True, kw_only=True)
class Finding:
    """What came of looking for a bug.

    Attributes:
        checker: which fired, "" for none.
        seed: the last that was run.
        seeds: how many seeds were run.
        text: the violation.
        is_expected: whether the checker is one of those meant for the bug.
    """

    checker: str
    seed: int
    seeds: int
    text: str
    is_expected: bool


def load_bugs(path: Path = LIST) -> list[Bug]:
    """Return the bugs of a list, in its order.

    Raises:
        ValueError: two bugs share a name.
    """
    bugs: list[Bug] = []
    for row in tomllib.loads(path.read_text(encoding="utf-8"))["bug"]:
        edits = [Edit(file=edit["file"], find=edit["find"], replace=edit["replace"]) for edit in row["edits"]]
        bug = Bug(
            name=row["name"],
            what=row["what"],
            edits=tuple(edits),
            checkers=tuple(row["checkers"]),
            profile=row.get("profile", "soak"),
            first=row.get("first", 0),
            seeds=row.get("seeds", 20),
        )
        if bug.name in [other.name for other in bugs]:
            raise ValueError(f"{path}: two bugs are called {bug.name!r}")
        bugs.append(bug)
    return bugs


def load_seeds(path: Path = SEEDS) -> dict[str, list[int]]:
    """Return, by name, the seeds that have found each bug before, the latest first."""
    return tomllib.loads(path.read_text(encoding="utf-8")) if path.exists() else {}


def record_seed(path: Path, bug: Bug, seed: int) -> None:
    """Note in such a file that a seed has found a bug."""
    known = load_seeds(path)
    known[bug.name] = list(dict.fromkeys([seed, *known.get(bug.name, [])]))[:SEEDS_KEPT]
    lines = [f"{name} = {seeds}\n" for name, seeds in sorted(known.items())]
    path.write_text(_HEADING + "".join(lines), encoding="utf-8")


def patched(bug: Bug) -> dict[str, str]:
    """Return the text of each file that a bug changes.

    Raises:
        ValueError: an edit does not fit the sources; names it.
    """
    root = Path(str(swarm.__file__)).parent.parent
    texts: dict[str, str] = {}
    for edit in bug.edits:
        text = texts.get(edit.file) or (root / edit.file).read_text(encoding="utf-8")
        count = text.count(edit.find)
        if count != 1:
            raise ValueError(
                f"bug {bug.name!r}: {edit.find[:60]!r} occurs {count} times in {edit.file}, not once"
            )
        texts[edit.file] = text.replace(edit.find, edit.replace)
    return texts


def plant(bug: Bug, folder: Path) -> Path:
    """Return a folder with a copy of the sources that has the bug, and the bytecode of the other modules.

    Raises:
        ValueError: an edit does not fit the sources; names it.
    """
    place, texts = folder / bug.name, patched(bug)
    for package in (swarm, sims):
        source = Path(str(package.__file__)).parent
        shutil.copytree(source, place / source.name, ignore=shutil.ignore_patterns("*.so", "*.pyc.*"))
    for file, text in texts.items():
        path = place / file
        path.write_text(text, encoding="utf-8")
        for stale in path.parent.glob(f"__pycache__/{path.stem}.*"):
            stale.unlink()
    return place


def look_for(bug: Bug, folder: Path, likely: Sequence[int] = ()) -> Finding:
    """Plant a bug and run the soak on it, seed after seed, until a checker fires.

    Args:
        bug: which.
        folder: where the copy is made; it is removed afterwards.
        likely: seeds to try first, if they are among the bug's. Unless one finds it, all are run as usual.
    """
    place = plant(bug, folder)
    allowed = range(bug.first, bug.first + bug.seeds)
    rows: list[dict[str, Any]] = []
    for seeds in [*[range(seed, seed + 1) for seed in likely if seed in allowed], allowed]:
        rows += _soak(bug, place, seeds)
        if rows[-1]["checker"] in bug.checkers:
            break
    shutil.rmtree(place)
    last = rows[-1]
    return Finding(
        checker=last["checker"],
        seed=last["seed"],
        seeds=len(rows),
        text=last["text"],
        is_expected=last["checker"] in bug.checkers,
    )


def _soak(bug: Bug, place: Path, seeds: range) -> list[dict[str, Any]]:
    """Return the verdicts of seeds up to the first violation."""
    command = [sys.executable, "-P", "-m", "sims.soak", "--json", "--processes", "1", "--stop"]
    command += ["--profile", bug.profile, "--first", str(seeds.start), "--seeds", str(len(seeds))]
    environment = {**os.environ, "PYTHONPATH": str(place)}
    ended = subprocess.run(command, cwd=place, env=environment, capture_output=True, text=True, check=False)
    rows = [json.loads(line) for line in ended.stdout.splitlines()]
    if not rows:
        raise RuntimeError(f"the soak did not run with bug {bug.name!r}:\n{ended.stderr}")
    return rows
