"""Compares a node's run of some calls with a local one: values, output, exit statuses and files."""

from __future__ import annotations

import contextlib
import copy
import difflib
import locale
import os
import re
import tempfile
from collections import Counter
from pathlib import Path, PurePosixPath
from typing import Any, Final, final

from swarm.adapter.files import HeldWrites, Workspace, is_unlisted, reading
from swarm.adapter.traces import Doubt, Trace, absent_here
from swarm.errors import SwarmError
from swarm.pools.acceptance.evidence import failures_in
from swarm.pools.acceptance.sample import MADE, OUTPUT_BYTES_MAX, REMOVED, Sample
from swarm.pools.commit import TICK_S, changed_at
from swarm.pools.comparison import Difference, Parts, differences, parts_of, repeated
from swarm.pools.worker.task import Reply

_FILE_BYTES: Final = 16 * 1024 * 1024
_KEPT_BYTES_MAX: Final = 4 * _FILE_BYTES
_LINES_MAX: Final = 200
_RUNS_MAX: Final = 3
_PRINTED_TIME: Final = re.compile(
    r"\d[\d.,]* ?(?:[mµun]?s|secs?|(?:milli)?seconds?|min(?:ute)?s?|\w*/s(?:ec)?)\b|\d+:\d\d(?::\d\d)?"
)
"""Rounded durations, rates and clocks differ on a slower node, and yet may repeat there."""
_TIMED_OUT: Final = (-9, 124, 137)
"""How `subprocess` and `timeout` end a late program. A slower node would do so for more inputs."""
_NO: Final = 1
"""The status with which the likes of `grep`, `cmp` and `test` answer a question."""


@final
class Check:
    """Some calls on both sides; the node has a `version` of the workspace.

    A node repeats calls that differ. Its warm worker does so first, which is enough to excuse times and
    random numbers. What is left must also come from a new process.

    Attributes:
        found: the differences that every run has shown.
        first: the node's first reply.
        suffixes: of the files that this has changed.
        nearby: likewise for files that have changed here meanwhile, and are named after a command's argument.
    """

    def __init__(self, workspace: Workspace, version: Any) -> None:
        self.found: list[Difference] = []
        self.first, self.suffixes, self.nearby = Reply(), set[str](), set[str]()
        self._workspace, self._version, self._root, self._run_count = (
            workspace,
            version or {},
            workspace.top,
            0,
        )
        self._values: dict[tuple[int, int], list[Any]] = {}
        self._samples: list[Sample] = []
        self._kept: dict[str, bytes] = {}
        self._first: Parts | None = None

    def keep_local(self, order: tuple[int, int], values: list[Any], sample: Sample) -> None:
        """Keep the local values of a piece before the program can change them."""
        self._values[order] = values
        self._samples.append(sample)
        with contextlib.suppress(Exception):
            self._values[order] = copy.deepcopy(values)
        if sample.words and len(values) == 1:
            with contextlib.suppress(SwarmError):
                self._keep_files(sample)

    def _keep_files(self, sample: Sample) -> None:
        """Keep what its commands may have written: make may go on to rename, touch or delete that."""
        room = _KEPT_BYTES_MAX - sum(map(len, self._kept.values()))
        present = self._workspace.refresh()
        changed = [name for name, one in present.items() if one.is_file and one != self._version.get(name)]
        for name in dict.fromkeys([*self._local_changes(), *changed]):
            path = self._root / name
            with contextlib.suppress(OSError):
                if (
                    room > 0
                    and path.is_file()
                    and sample.began_at - TICK_S <= changed_at(path) <= sample.ended_at
                ):
                    self._kept[name] = _ends_of(path)
                    room -= len(self._kept[name])

    def needs_new_process(self) -> bool:
        """Return whether the next run is the last."""
        return self._run_count == _RUNS_MAX - 1

    def add_run(self, values: list[list[Any]], writes: HeldWrites, reply: Reply) -> bool:
        """Compare a run of the node, given the values of its pieces; True if that settles it."""
        trace = reply.trace
        if self._first is None:
            self.first = reply
            if self._is_home_lacking(trace):
                return True
        here, there = self._contents(writes)
        local = parts_of(_single([one for _, some in sorted(self._values.items()) for one in some]), here)
        remote = parts_of(_single([one for some in values for one in some]), there)
        for place, (_, part) in remote.items():
            # It varies at home. No repetition would show that, since a node's forks all have one address.
            if type(part.value) is int and part.value == reply.identity and place in local:
                local[place] = remote[place]
        texts = self._statuses(trace) | self._names(writes, reply) | self._outputs(reply)
        for place, pair in texts.items():
            local[place], remote[place] = [(place, parts_of(one, {})["result"][1]) for one in pair]
        if self._first is None:
            self._first, self.found = remote, differences(local, remote)
            self.suffixes, self.nearby = {PurePosixPath(one).suffix for one in writes.names()}, self._nearby()
        else:
            self.found = repeated(self.found, self._first, remote)
        self._run_count += 1
        return not self.found or self._run_count == _RUNS_MAX

    def judge_failures(self) -> tuple[dict[Doubt, int], set[Doubt]]:
        """Return for how many inputs home has confirmed each failure of the first run, and which not."""
        trace, confirmed = self.first.trace, dict[Doubt, int]()
        counts = Counter([status for _, status in self._local_statuses()])
        call_count = sum(map(len, self._values.values()))
        is_quiet = not any([number == 2 for number, _ in self.first.output])
        for one in [one for one in failures_in(trace) if one.status not in _TIMED_OUT]:
            # Inside a pipeline or a script, only the outcome tells. That is enough for a quiet "no".
            is_implied = one.status == _NO and is_quiet and not self.found
            confirmed[one] = min(counts[one.status], call_count) or int(is_implied)
        return confirmed, self._contradicted(trace)

    def _local_statuses(self) -> list[tuple[str, int]]:
        return [one for sample in self._samples for one in sample.statuses]

    def _contradicted(self, trace: Trace) -> set[Doubt]:
        statuses = self._local_statuses()
        names, codes = {name for name, _ in statuses}, {_shell_status(code) for _, code in statuses}
        return {
            one
            for one in failures_in(trace)
            if one.subject in names and _shell_status(one.status) not in codes
        }

    def _is_home_lacking(self, trace: Trace) -> bool:
        """Return whether the node has run cleanly, and with a program that the local calls did without."""
        words = {word for sample in self._samples for word in sample.words}
        names = (
            words & trace.builds.keys()
            if words
            else {one.name for one in trace.programs[:1]} & trace.builds.keys()
        )
        return bool(absent_here(names)) and not failures_in(trace)

    def _statuses(self, trace: Trace) -> dict[str, tuple[Any, Any]]:
        """Return the exit codes that only one side has had, as they are here and there."""
        local = self._local_statuses()
        codes = {0, *[_shell_status(one.status or 0) for one in trace.children]}
        remote = {one.program.name: one.status for one in trace.children}
        pairs: dict[str, tuple[Any, Any]] = {
            name: (code, remote.get(name, 0))
            for name, code in local
            if remote and _shell_status(code) not in codes
        }
        pairs |= {one.subject: (dict(local)[one.subject], one.status) for one in self._contradicted(trace)}
        return {f"the exit code of {name!r}": pair for name, pair in pairs.items()}

    def _outputs(self, reply: Reply) -> dict[str, tuple[Any, Any]]:
        """Return the lines that only one side has printed. Their order depends on buffers."""
        output, copies = reply.output[reply.setup_output :], [one.output for one in self._samples]
        texts = b"".join(filter(None, copies)), b"".join([data for number, data in output if number == 1])
        if None in copies or max(map(len, texts)) >= OUTPUT_BYTES_MAX:
            return {}
        here, there = [Counter(_PRINTED_TIME.sub("TIME", _decoded(one)).splitlines()) for one in texts]
        here, there = here - there, there - here
        # A worker's first call may tell what it loads, and log records are printed only here.
        is_first_here = any([one.is_first for one in self._samples])
        is_colder = is_first_here and not reply.is_first
        if not there and (is_colder or any([not number for number, _ in output])):
            return {}
        if not here and reply.is_first and not is_first_here and reply.is_changed:
            return {}
        local, remote = list(here.elements()), list(there.elements())
        if len(local) > len(remote) > 0:  # so that a varying line meets its like
            remote = remote[:5]
            local = [difflib.get_close_matches(one[:200], local[:_LINES_MAX], 1, 0)[0] for one in remote]
        return {"the output": ("\n".join(local), "\n".join(remote))}

    def _contents(self, writes: HeldWrites) -> tuple[dict[str, bytes], dict[str, bytes]]:
        """Return the files that the node has written, as they are here and there."""
        remote, local = dict[str, bytes](), dict[str, bytes]()
        for name, (path, is_append) in writes.files().items():
            remote[name] = _ends_of(path)
            with contextlib.suppress(OSError):
                if is_append:
                    local[name] = _closest_lines(remote[name], self._latest(name))
                elif name in self._kept:
                    local[name] = self._kept[name]
                else:
                    local[name] = remote[name] if self._is_rewritten(name) else _ends_of(self._root / name)
        return local, remote

    def _names(self, writes: HeldWrites, reply: Reply) -> dict[str, tuple[Any, Any]]:
        """Return the files that only one side has removed, or that only the local calls have written."""
        local, removed, names = self._local_changes(), writes.removed(), writes.names()
        pairs = {
            name: ("kept", "removed")
            for name in removed
            if (self._root / name).is_file() and not self._is_rewritten(name)
        }
        opened, lacked = reply.record.footprint.seen.written, list[str]()
        for name, change in sorted(local.items()):
            if change == REMOVED and name in self._version and name not in removed:
                pairs[name] = "removed", "kept"
            elif change != REMOVED and name not in names and (change == MADE or name not in opened):
                lacked.append(name)
        # A file that is named by chance, or after its worker, has a counterpart that does not exist here.
        if len(lacked) > len([one for one in writes.files() if not (self._root / one).exists()]):
            pairs |= dict.fromkeys(lacked, ("written", "unwritten"))
        pairs |= dict.fromkeys(self._changed_outside(reply), ("changed", "unchanged"))
        return {repr(name): pair for name, pair in pairs.items()}

    def _changed_outside(self, reply: Reply) -> list[str]:
        """Return the files of the local calls for which the node, had it done the same, would be refused."""
        footprint, root = reply.record.footprint, self._root.resolve()
        spared = [root / name for name in footprint.seen.written]
        if footprint.temporary:  # their names are random
            spared += [
                Path(tempfile.gettempdir()).resolve(),
                *{Path(one).parent for one in footprint.temporary},
            ]
        return [
            str(path)
            for path in sorted({Path(one) for sample in self._samples for one in sample.files})
            if path.parts[1:2] not in (("dev",), ("proc",)) and self._workspace.would_lose(path)
            if not (self._is_stream(str(path)) or any(map(path.is_relative_to, spared)))
        ]

    def _local_changes(self) -> dict[str, int]:
        found, root = dict[str, int](), self._root.resolve()
        for path, change in [
            (Path(one), change) for sample in self._samples for one, change in sample.files.items()
        ]:
            if path.is_relative_to(root) and self._workspace.covers(path):
                steps = [one for one in (path, *path.parents) if root in one.parents]
                if not any([is_unlisted(one.parent, one.name) for one in steps]):
                    found[path.relative_to(root).as_posix()] = change
        return found

    def _nearby(self) -> set[str]:
        """A program may derive the names of its files, as `gzip` does. Other calls run meanwhile, though."""
        stems = {_stem(word) for sample in self._samples for word in sample.words} - {""}
        if not stems:
            return set()
        began, ended = (
            min([one.began_at for one in self._samples]),
            max([one.ended_at for one in self._samples]),
        )
        present, starts = self._workspace.refresh(), tuple([stem + end for stem in stems for end in "-_"])
        return {
            PurePosixPath(name).suffix
            for name, one in (self._version | present).items()
            if one.is_file
            and f"{_stem(name)}-".startswith(starts)
            and (name not in present or began - TICK_S <= changed_at(self._root / name) <= ended)
            and not self._is_stream(name)
        }

    def _is_stream(self, name: str) -> bool:
        with contextlib.suppress(OSError):
            return any([(self._root / name).stat().st_ino in one.streams for one in self._samples])
        return False

    def _latest(self, name: str) -> bytes:
        is_gone = name in self._kept and not (self._root / name).exists()
        return self._kept[name] if is_gone else _ends_of(self._root / name)

    def _is_rewritten(self, name: str) -> bool:
        return (self._root / name).stat().st_mtime > max([one.ended_at for one in self._samples])


def _decoded(output: bytes) -> str:
    with contextlib.suppress(UnicodeError):
        return output.decode()
    return output.decode(locale.getencoding(), "replace")


def _stem(path: str) -> str:
    return path.rpartition("/")[2].partition(".")[0]


def _shell_status(status: int) -> int:
    return 128 - status if status < 0 else status


def _single(values: Any) -> Any:
    return values[0] if len(values) == 1 else values


def _ends_of(path: Path) -> bytes:
    """Return a large file without its middle. Its start tells its format, and appends are at its end."""
    with reading(path) as file:
        start = file.read(_FILE_BYTES // 2)
        file.seek(max(file.seek(0, os.SEEK_END) - _FILE_BYTES // 2, len(start)))
        return start + file.read()


def _closest_lines(appended: bytes, content: bytes) -> bytes:
    """Return the lines of a file, to which other calls append too, that correspond to a node's."""
    if appended in content:
        return appended
    lines, known = appended.splitlines(True), content.splitlines(True)
    present, recent = set(known), known[-_LINES_MAX - len(lines) :]
    for at in [at for at, line in enumerate(lines) if line not in present][:5]:
        closest = difflib.get_close_matches(
            lines[at][:200], by_start := {one[:200]: one for one in recent}, 1, 0
        )
        lines[at] = by_start[closest[0]] if closest else b"\n"
    return b"".join(lines)
