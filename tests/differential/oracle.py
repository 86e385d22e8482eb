"""Judges a run under swarm by the plain local run."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from typing import NamedTuple

from tests.differential.faults import CTRL_C
from tests.differential.pipelines import CONFLICT, UNORDERED
from tests.differential.runners import COMMANDS
from tests.differential.scripts import LACKS_EDGE

WITH_NODES, AT_HOME, REFUSED, WRONG, OUTSIDE, INVALID = OUTCOMES = (
    "right with nodes",
    "right at home",
    "refused",
    "wrong",
    "outside the promise",
    "failing without swarm",
)
_RESULTS_FOLDER = re.compile(r"/swarm-[a-z2-7]+(-failed|-partial)(/|$)")
_ANNOUNCED_BACKUPS = re.compile(r"are kept in (swarm-[a-z2-7]+)/originals")
_ANNOUNCED_ATTEMPTS = re.compile(r"(swarm-[a-z2-7]+)/attempts has each one unedited")


class Run(NamedTuple):
    """How a command ended, and the state of each file afterwards. A hang has the code None."""

    code: int | None
    output: bytes
    errors: str
    files: dict


def changes(wanted, got):
    """Return a line about the paths that differ in content, and one about those that differ only in mode."""
    odd = {"content": [], "mode": []}
    for name in sorted(wanted.keys() | got.keys()):
        if (one := got.get(name)) != (other := wanted.get(name)):
            kind = "mode" if one and other and one[1] == other[1] else "content"
            odd[kind].append(f"{name} is {one!r:.200}, not {other!r:.200}")
    return [f"{len(lines)} files differ in {kind}: {lines[0]}" for kind, lines in odd.items() if lines]


def _lines(program, output):
    lines = output.splitlines(keepends=True)
    if COMMANDS[program.command].driver:
        return sorted(lines)
    if program.runner in ("each", "loop", "resumed"):
        return lines
    return sorted(lines, key=lambda line: line if line.startswith(b"call ") else b"")


def _backups(program, before, ran):
    """Return the paths of the originals that swarm says it has kept, where it could not repeat the work."""
    folders = [] if program.is_checked else _ANNOUNCED_BACKUPS.findall(ran.errors)
    originals = {content for _, content in before.values()}
    return {
        name
        for name, (mode, content) in ran.files.items()
        for folder in folders
        if f"/{folder}/" in f"{name}/" and (mode[0] == "d" or content in originals)
    }


def _attempts(ran):
    """Return the paths of the unedited outputs that swarm says it has saved for a resumed script."""
    return {
        name
        for name in ran.files
        for folder in _ANNOUNCED_ATTEMPTS.findall(ran.errors)
        if re.search(rf"/{folder}(/attempts(/\d+\.stdout)?)?$", name)
    }


def _differences(program, before, local, ran):
    found = [f"exit code {ran.code}, not {local.code}"] * (ran.code != local.code)
    wanted, got = _lines(program, local.output), _lines(program, ran.output)
    if program.command == "make" and program.fault == CTRL_C:  # the second make skips what the first has made
        got = [line for line in got if not line.startswith(b"make")]
        wanted = sorted((Counter(wanted) & Counter(got)).elements())
    odd = [pair for pair in itertools.zip_longest(got, wanted) if pair[0] != pair[1]]
    found += [
        f"output has {len(got)} lines for {len(wanted)}: {one!r:.200}, not {other!r:.200}"
        for one, other in odd[:1]
    ]
    own = {name: state for name, state in ran.files.items() if not _RESULTS_FOLDER.search(name)}
    for name in _backups(program, before, ran) | _attempts(ran):
        del own[name]
    return found + changes(local.files, own)


def _losses(before, local, ran):
    """Return a line about originals that are nowhere, although the run lacks what should replace them."""
    kept = {content for _, content in ran.files.values()}

    def is_finished(name):
        number = name.rpartition("/")[2].partition(".")[0]
        folder = name.replace("/old/", "/").split("/")[-2]
        related = [one for one in local.files if f"/{folder}/{number}." in one]
        return before[name] != local.files.get(name) and all(one in ran.files for one in related)

    lost = [name for name, (_, content) in before.items() if content not in kept and not is_finished(name)]
    return [f"{len(lost)} originals are lost, such as {name}" for name in lost[:1]]


def has_used_nodes(program, ran):
    """Return whether work of a board was accepted."""
    command = COMMANDS[program.command]
    if command.builds_tasks:
        return bool(re.search(r"ran at (n[01]|phone|mac) ", ran.errors))
    if command.is_for_boards:
        return ran.code == 0
    return bool(re.search(r"nodes? did \d+% of the work|ran on [^;\n]*\b(n[01]|phone|mac)\b", ran.errors))


def judge(program, before, local, ran, harms):
    """Return the outcome and its reasons, given the files before the run and the harm done beside it."""
    harms = [*harms, *["it hangs"] * (ran.code is None)]
    if differences := _differences(program, before, local, ran):
        harms += _losses(before, local, ran)
    if harms:
        return WRONG, harms + differences
    if program.is_outside_promise():
        return OUTSIDE, differences
    if program.runner in (*UNORDERED, LACKS_EDGE):  # even the right files would be luck
        if ran.code != 0 and all(name in ran.errors for name in CONFLICT):
            return REFUSED, []
        differences.insert(0, "the missing edge is not named")
    if not differences:
        return WITH_NODES if has_used_nodes(program, ran) else AT_HOME, []
    is_refused = ran.code != 0 and any(name in ran.errors for name in program.refusals())
    return REFUSED if is_refused else WRONG, differences
