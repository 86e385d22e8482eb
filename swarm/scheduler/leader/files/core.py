"""The leader's answers to requests about files (docs/internals/files.md).

One piece of background work takes the requests in turn, so each is atomic however many steps it takes. A
change is answered when its record is on the disks of its keepers. A write first waits, aside, until its
blocks have their copies. Requests may be repeated: the token in a row tells that its request has been carried
out.

An error of the file system is an answer like any other: ``{"errno": its name, "path": where}``. While
absent members may have names that this leader has not seen, answers have their number in ``"down"`` and their
names in ``"absent"``.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterator
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, JobId, NodeId
from swarm.scheduler.background import WAIT, Background
from swarm.scheduler.leader.answers.queries import CODE_USAGE
from swarm.scheduler.leader.files.absences import OWN_PAST, STOPPED, Absences
from swarm.scheduler.leader.files.attendance import Attendance
from swarm.scheduler.leader.files.blocks import LOST, PENDING, SAFE, Blocks
from swarm.scheduler.leader.files.log import PART_WEIGHT, NameLog, weight_of
from swarm.scheduler.leader.files.names import Names
from swarm.scheduler.leader.lost_clients import LostClients
from swarm.scheduler.leader.retention.archive_reader import Request
from swarm.scheduler.replication.replicator import Replicator
from swarm.scheduler.term import Part, Term
from swarm.wire.codec import Body
from swarm.wire.files import (
    BLOCK_BYTES,
    NAMES_PREFIX,
    BlockRef,
    Row,
    blocks_untrusted,
    is_normal,
    parent_of,
    row_untrusted,
)
from swarm.wire.job_part import Read

NAMES_MAX: Final = 500_000
REQUESTS_MAX: Final = 10_000
"""Further requests get no answer, and their clients ask again."""
DAMAGED_MAX: Final = 1000
LOCATED_MAX: Final = 32
LOOK_S: Final = 0.25
LOOK_AGAIN_S: Final = 60.0
REPORTS_S: Final = 10.0
"""So long a leader that knows no names waits for members that have not reported, before it answers."""
HOLD_S: Final = 3.0
"""So long a write waits for its blocks before its client is told how they are doing."""


@final
class _Failed(Exception):
    """An error of the file system: the name of its errno, and the path that it is about."""


@final
class _Call:
    """A request with its arguments. Of a write, `unsafe` has the blocks that it still waits for."""

    def __init__(self, asked: Request, now: float) -> None:
        self.asked: Final = asked
        self.until: Final = now + HOLD_S
        self.rows: list[Row] = []
        self.unsafe: list[BlockRef] = []
        self.is_staged = False

    def arg(self, name: str) -> Body:
        return Body([self.asked.args.get(name)])

    def flag(self, name: str) -> bool:
        return self.asked.args.get(name) is True

    def path(self, name: str = "path") -> str:
        path = self.arg(name).take_text()
        if not is_normal(path):
            raise DecodeError(f"{path[:100]!r} is no absolute path")
        return path


@final
class Files(Part):
    """See the module's text."""

    def __init__(self, term: Term, background: Background, replicator: Replicator, lost: LostClients) -> None:
        super().__init__(term)
        self._background: Final = background
        self._lost: Final = lost
        self.names: Final = Names()
        self.blocks: Final = Blocks(term, replicator)
        self.log: Final = NameLog(term, background, self.names, self.blocks)
        self._calls: Final[deque[_Call]] = deque()
        self._staged: list[_Call] = []
        self._unanswered: Final[deque[tuple[int, _Call, object]]] = deque()
        self.absences = Absences([])
        self._attendance: Final = Attendance(term, lost)
        self._patient_until, self._serve_at = math.inf, math.inf

    # Inputs

    def ask(self, asked: Request, now: float) -> None:
        """Take a request."""
        if len(self._calls) + len(self._staged) + len(self._unanswered) < REQUESTS_MAX:
            self._calls.append(_Call(asked, now))
            self.wake(now)

    def note_record(self, job: JobId, now: float) -> None:
        """Take news of a name record."""
        self.log.note_record(job)
        self.wake(now)

    def on_accepted(self, job: JobId, holders: list[NodeId], now: float) -> None:
        """Take that a part which this node submitted is on the disks of its keepers."""
        self.log.on_accepted(job, holders)
        self.wake(now)

    def forget_job(self, job: JobId) -> None:
        """Take that a record has a tombstone."""
        self.log.forget_record(job)

    def note_members(self, now: float) -> None:
        """See who is absent."""
        self._patient_until = min(self._patient_until, now + REPORTS_S)
        if self._background.has(NAMES_PREFIX) or self.absences.last_seen(STOPPED):
            self.wake(now)

    def wake(self, now: float) -> None:
        """Have the work go on."""
        if self._background.has(NAMES_PREFIX):
            self._background.wake(NAMES_PREFIX, now)
        else:
            self._background.add(NAMES_PREFIX, self._serve(), now)

    def next_deadline(self) -> float:
        """Return when the writes that wait for their blocks are looked at."""
        return 0.0 if self._staged and self.blocks.has_news else min(self.due_at, self._serve_at)

    def handle_deadline(self, now: float) -> None:
        """Let the writes go on whose blocks are safe, or that have waited long enough."""
        if now >= self._serve_at:
            self._serve_at = math.inf
            self.wake(now)
        staged, self._staged, self.blocks.has_news = self._staged, [], False
        for call in staged:
            state = SAFE
            while call.unsafe and state == SAFE:
                state = self.blocks.state(call.unsafe[-1], len(call.rows) > 0)
                if state == SAFE:
                    call.unsafe.pop()
            if state == SAFE:
                self._calls.append(call)
                self.wake(now)
            elif state in (PENDING, LOST) and now < call.until:  # its holder may not have told of it yet
                self._staged.append(call)
                self.wake_at(now + LOOK_S)
            else:
                word = "pending" if state == PENDING else "lost" if state == LOST else "stuck"
                self._answer(call, True, {word: call.unsafe[-1].to_wire()})

    def bytes_held(self, reads: tuple[Read, ...]) -> dict[NodeId, int]:
        """Return how many bytes of some ranges of files each node has; of a long range, of its beginning."""
        held: dict[NodeId, int] = {}
        for path, start, end in reads:
            row = self.names.find(path)
            first = start // BLOCK_BYTES
            blocks = [] if row is None else row.content.blocks[first : first + LOCATED_MAX]
            for index, block in enumerate(blocks, first):
                stop = min(end, (index + 1) * BLOCK_BYTES, 0 if row is None else row.content.size)
                size = stop - max(start, index * BLOCK_BYTES)
                for node in self.blocks.holders(block.name) if size > 0 else []:
                    held[node] = held.get(node, 0) + size
        return held

    def add_only_on(self, node: object, alone: dict[str, object]) -> None:
        """Add to the answer to "only_on" the blocks that no node has that stays, or too few."""
        if isinstance(node, bytes) and self.blocks.needed.get(node):
            alone["needed"] = self.blocks.needed[node]
        count, size = self.blocks.alone.get(node, (0, 0)) if isinstance(node, bytes) else (0, 0)
        if count:
            alone["blocks"], alone["bytes"] = count, Body([alone["bytes"]]).take_int() + size

    # The work

    def _serve(self) -> Iterator[int]:
        log = self.log
        while True:
            yield from log.read()
            is_early = self._look_around()
            yield from log.removals.release()
            if log.is_due() and (not self._calls or log.ended < log.begun):
                yield from log.write(self._lost.is_any_lost())
                while self._unanswered and self._unanswered[0][0] <= log.ended:
                    _, call, value = self._unanswered.popleft()
                    self._answer(call, True, value)
            elif self._calls and not log.is_awaited() and not is_early:
                for _ in range(len(self._calls)):
                    yield from self._carry_out(self._calls.popleft())
                if log.ended == log.begun:
                    yield from log.write(self._lost.is_any_lost())
            else:
                self._serve_at = self._patient_until if is_early else log.removals.due_at()
                if (
                    log.removals.is_waiting() or self.blocks.is_reading
                ):  # nothing tells that those have given up
                    self._serve_at = min(self._serve_at, self._background.now + LOOK_AGAIN_S)
                yield 1 if log.has_whole() else WAIT

    def _look_around(self) -> bool:
        """See who may have names that this leader lacks; return whether requests are to wait for them."""
        attendance, absences = self._attendance, self.absences
        silent = attendance.silent()
        self.log.removals.note_absent(attendance.absent(absences) + silent)
        attendance.look(absences, [] if self.log.has_read else absences.last_seen(STOPPED))
        if self.log.has_read and not attendance.missed and attendance.has_sound_peer():
            self.term.effects.extend(absences.forget(OWN_PAST))
        return len(silent) > 0 and not self.names.rows and self._background.now < self._patient_until

    def _carry_out(self, call: _Call) -> Iterator[int]:
        try:
            what = call.arg("do").take_text()
            if what in ("write", "mkdir", "move"):
                yield from self._change(call, what)
            else:
                self._answer(call, True, self._read(call, what))
                yield PART_WEIGHT if what == "list" else 10
        except _Failed as error:
            self._answer(call, True, {"errno": error.args[0], "path": error.args[1]})
        except DecodeError as error:
            self._answer(
                call, False, {"code": CODE_USAGE, "message": f"a faulty request about files: {error}"}
            )

    def _answer(self, call: _Call, ok: bool, value: object) -> None:
        if isinstance(value, dict) and call.asked.args.get("do") != "write":
            value.update(self._attendance.gaps(self.absences, self.absences.is_amnesiac))
        self.term.effects.append(call.asked.reply(ok, value))

    # Reading

    def _read(self, call: _Call, what: str) -> dict[str, object]:
        blocks = self.blocks
        if what == "usage":
            told: dict[str, object] = {"files": self.names.files, "size": self.names.size}
            told.update({"stored": blocks.stored, "missing": blocks.missing, "lost": blocks.lost})
            told["damaged"] = list(blocks.damaged.values())[:DAMAGED_MAX]
            return {**told, "nodes": [one.node for one in blocks.takers()]}
        if what == "locate":
            return self._locate(call)
        if what not in ("stat", "list"):
            raise DecodeError(f"unknown operation {what[:100]!r}")
        rows = [self._existing(call.path())]
        is_paged, with_blocks = what == "list" and rows[0].is_folder(), call.flag("blocks")
        if is_paged:
            rows = self.names.below(
                rows[0].path, call.arg("after").take_text(), call.flag("deep"), PART_WEIGHT
            )
        page: list[object] = []
        weight = 0
        for row in rows:
            if weight < PART_WEIGHT:
                refs = row.content.blocks if with_blocks else []
                page.append([row.to_wire(with_blocks), [blocks.holders(ref.name) for ref in refs]])
                weight += 1 + len(refs)
        return {"rows": page, "more": is_paged and weight >= PART_WEIGHT}

    def _locate(self, call: _Call) -> dict[str, object]:
        now, name = self._background.now, blocks_untrusted([call.asked.args.get("block")])[0].name
        if call.flag("bring"):
            self.blocks.bring(name, call.asked.node, now)
        if "damaged" in call.asked.args:
            self.blocks.verify(name, call.arg("damaged").take_id(NODE_ID_SIZE))
        return {
            "holders": self.blocks.holders(name),
            "is_removed": self.blocks.is_removed(name),
            "is_damaged": name in self.blocks.damaged,
        }

    def _existing(self, path: str) -> Row:
        row = self.names.nearest(path)
        if row.path != path:
            raise _Failed("ENOENT" if row.is_folder() else "ENOTDIR", path)
        return row

    # Changing

    def _change(self, call: _Call, what: str) -> Iterator[int]:
        token = call.arg("token").take_bytes()
        if what == "write" and not call.is_staged:
            yield from self._stage(call, token)
            return
        if what == "write":
            yield from self._write(call, token)
        elif token in self.names.tokens:
            pass  # it is asked again, because the answer was lost
        elif what == "mkdir":
            self._mkdir(call, token)
        else:
            yield from self._move(call, token)
        if self.log.needed() > self.log.ended and (what != "write" or call.rows):
            self._unanswered.append((self.log.needed(), call, {}))
        else:
            self._answer(call, True, {})

    def _stage(self, call: _Call, token: bytes) -> Iterator[int]:
        """Have the blocks of a write replicated; without files it is the part of a long one."""
        now, copies = self._background.now, call.arg("copies").take_index()
        refs = {ref.name: ref for ref in blocks_untrusted(call.arg("blocks").take_list())}
        for item in call.arg("files").take_list():
            row = row_untrusted(item)
            call.rows.append(row)
            if row.path and row.id not in self.names.rows:
                self._check_write(row.path, call)
                refs.update({ref.name: ref for ref in row.content.blocks})
            yield 2 * weight_of(row)
        for ref in refs.values():
            self.blocks.stage(ref, copies, now + 2 * HOLD_S if call.rows else 0.0, now)
            yield 2
        call.unsafe, call.is_staged = list(refs.values()), True
        self._staged.append(call)
        self.wake_at(now)

    def _write(self, call: _Call, token: bytes) -> Iterator[int]:
        """Give files their names. A row without a path stands for a file that its writer has given up."""
        new = [row for row in call.rows if row.id not in self.names.rows]
        paths = {row.path: True for row in new}
        for row in [row for row in new if row.path]:
            self._check_write(row.path, call)
            if parent_of(row.path) in paths:
                raise _Failed("ENOTDIR", row.path)
            yield 1
        for row in call.rows:
            known = self.names.rows.get(row.id)
            if known is None and row.path:
                self._make_way(row.path, token, row.content.mtime)
            self.log.change(known or row)  # again if it is known: its record may be on one disk only
            yield 2 * weight_of(row)

    def _check_new(self, path: str) -> Row | None:
        """Return what has a path; fail if nothing can have it."""
        row = self.names.nearest(path)
        if row.path == path:
            return row
        if not row.is_folder():
            raise _Failed("ENOTDIR", path)
        if len(self.names) >= NAMES_MAX:
            raise _Failed("EDQUOT", path)
        return None

    def _check_write(self, path: str, call: _Call) -> None:
        row = self._check_new(path)
        if row is not None and (row.is_folder() or not call.flag("overwrite")):
            raise _Failed("EISDIR" if row.is_folder() else "EEXIST", path)
        replaces = call.asked.args.get("replaces")
        if replaces and (row is None or row.id != replaces):
            raise _Failed("ESTALE", path)

    def _make_way(self, path: str, token: bytes, mtime: float) -> None:
        """Remove what has a path, and make the folders above it."""
        row = self.names.find(path)
        if row is not None:
            self.log.change(row.replaced())
        while self.names.find(parent_of(path)) is None:
            path = parent_of(path)
            self.log.change(self.names.new_folder(path, token, mtime))

    def _mkdir(self, call: _Call, token: bytes) -> None:
        path, mtime = call.path(), call.arg("mtime").take_number()
        row = self._check_new(path)
        if row is None:
            self._make_way(path, token, mtime)
            self.log.change(self.names.new_folder(path, token, mtime))
        elif not row.is_folder() or not call.flag("overwrite"):
            raise _Failed("EEXIST", path)

    def _move(self, call: _Call, token: bytes) -> Iterator[int]:
        """Rename a file or a folder with all that is in it, or without a target remove it."""
        source = self._existing(call.path())
        target = call.path("target") if "target" in call.asked.args else ""
        if source.path == "/" or target.startswith(source.path + "/"):
            raise _Failed("EINVAL", target or source.path)
        if target == source.path:
            return
        if target:
            self._check_target(source, target, call.flag("overwrite"))
            self._make_way(target, token, call.arg("mtime").take_number())
        elif not call.flag("deep") and self.names.below(source.path, "", True, 1):
            raise _Failed("ENOTEMPTY", source.path)
        rows = [source]
        while rows:
            for row in rows:
                self.log.change(row.moved(target and target + row.path[len(source.path) :], token))
                yield 1 if target else weight_of(row)
            rows = self.names.below(source.path, "", True, PART_WEIGHT)

    def _check_target(self, source: Row, target: str, may_overwrite: bool) -> None:
        row = self._check_new(target)
        if row is None:
            return
        if not may_overwrite:
            raise _Failed("EEXIST", target)
        if row.is_folder() != source.is_folder():
            raise _Failed("EISDIR" if row.is_folder() else "ENOTDIR", target)
        if self.names.below(target, "", True, 1):
            raise _Failed("ENOTEMPTY", target)
