"""The results of a job: listed, and fetched one task at a time."""

from __future__ import annotations

import contextlib
import functools
import heapq
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final, TypeAlias, cast, final

from swarm.client.jobs.downloads import PIECE_BYTES, Downloads
from swarm.client.management.queries import ASK_TIMEOUT_S, Say, warn
from swarm.client.management.stdout import logged_stdout
from swarm.client.shrinking import Shrunk
from swarm.core.errors import SwarmError
from swarm.wire.fan_outs import places_in
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_LAYER, ENCODING_RAW, ENCODING_STEP

if TYPE_CHECKING:
    from swarm.client.management.session import Session
    from swarm.serialization.folders.snapshots import SnapshotReader

_Order: TypeAlias = Callable[[int], int | None]

VALUE: Final = "value"
STDOUT: Final = "stdout"
FILE: Final = "file"
CREATED: Final = "created"
"""The roles of `swarm.scheduler.leader.status.results`."""


@dataclass(frozen=True, slots=True)
class Result:
    """One output of a task.

    Attributes:
        job, task, output: where the mesh has it.
        order: the index of its task in the job that was asked for, which may be a retry of `job`.
        name: of the task.
        role, path: what it is, and the path of a declared file.
        data: None while it has not been fetched.
        is_printed: it is what a script or a single command printed.
        origins: the submitter's folders that the job's files came from.
        pieces: fetches and yields its bytes, if they are in a snapshot, a layer or a temporary file.
        step: for the files of a graph's step, its layer and its records as the mesh has them.
        place: orders it among the results of that job, also if it has fan-outs (`swarm.wire.fan_outs`).
        edits: for standard output that is joined from several attempts, those of `StdoutFile`.
        recomputes: the `save_key` of its task in the first job with a result, if a retry has run it again.
    """

    job: bytes
    task: int
    output: int
    order: int
    name: str
    role: str
    path: str
    size: int
    encoding: int
    data: bytes | None
    is_printed: bool = False
    origins: tuple[str, ...] = ()
    pieces: Callable[[], Iterator[bytes]] | None = None
    step: tuple[Result, ...] = ()
    edits: Sequence[tuple[int, str, str]] = ()
    place: int = 0
    recomputes: str = ""

    @property
    def save_key(self) -> str:
        """Identifies its task for the saver."""
        return f"{self.job.hex()} {self.task}"

    def key(self) -> str:
        """Return what it is called among the outputs of its task."""
        return {STDOUT: "stdout", CREATED: "files"}.get(self.role) or self.path or str(self.output)

    def content(self) -> Iterator[bytes]:
        """Yield the bytes of a fetched result; raises Refused when the mesh has lost a piece."""
        return self.pieces() if self.pieces and self.data is None else iter([self.data or b""])

    def fetched(self, opened: Session, is_lazy: bool = False) -> Result:
        """Return it with its bytes; raises Refused when the mesh has lost them.

        With `is_lazy`, large files stay out of memory, and only :meth:`content` has them. It then raises
        StorageError if this computer's disk is full.
        """
        if self.data is not None or (is_lazy and self.pieces):
            return self
        if self.pieces:
            return replace(self, data=b"".join(self.pieces()))
        if is_lazy and self.size > PIECE_BYTES and self.encoding in (ENCODING_RAW, ENCODING_DIRECTORY):
            downloads = Downloads(opened)
            path = downloads.fetch(self.job, self.task, self.output)
            return replace(self, pieces=functools.partial(downloads.pieces, path))
        return replace(self, data=opened.fetch_output(self.job, self.task, self.output)[0])

    def load(self) -> object:
        """Return the value of the fetched bytes; raises whatever unpickling it raises."""
        from swarm.serialization.serialize import load_value

        assert self.data is not None or self.pieces, "a result is fetched before it is loaded"
        return load_value(b"".join(self.content()), self.encoding)

    def value(self) -> object:
        """Return the value of the fetched bytes, or a text that says why they cannot be loaded."""
        try:
            return self.load()
        except Exception as error:
            return f"<{self.size} bytes that cannot be loaded here: {error}>"


@final
class _JobResults:
    """The results of one job, in order.

    Args:
        order_of: returns the index of a task in the retry that was asked for, None if that has dropped it.
        origins, retry_places: those of that retry.
        only: the index of the one task that is wanted, kept or not.

    Attributes:
        is_updated: whether a `swarm retry --update` has chosen among them.
        unstarted: a task and a program that it could not start, for each such pair.
    """

    def __init__(
        self,
        opened: Session,
        identity: str | bytes,
        order_of: _Order = int,
        origins: tuple[str, ...] | None = None,
        only: int | None = None,
        retry_places: dict[int, int] | None = None,
    ) -> None:
        self._pages: list[
            tuple[Shrunk[list[tuple[int, int, str, str, str, int, int]]], list[bytes | None]]
        ] = []
        self.unstarted: Final[list[tuple[int, str]]] = []
        page: dict[str, Any] = {"job": identity, "next": 0}
        while "next" in page:
            question = {"job": page["job"], "first": page["next"], "level": LEVEL, "task": only}
            page = dict(opened.call("results", question, ASK_TIMEOUT_S))
            rows = page.pop("results")
            self.unstarted.extend([(task, name) for task, name in page.pop("unstarted", ())])
            self._pages.append((Shrunk(list(map(_described, rows))), [row["data"] for row in rows]))
        self.answer: Final = page
        self._opened, self.order_of, self.is_updated = opened, order_of, False
        self.origins: Final = tuple(map(str, page.get("origins", ()))) if origins is None else origins
        self._own_places = places_in(page["places"]) if "places" in page else {}
        self._places = self._own_places if retry_places is None else retry_places

    def place_of(self, task: int) -> int:
        """Return the `Result.place` of one of its tasks."""
        order = cast("int", self.order_of(task))
        return self._places.get(order, order)

    @functools.cached_property
    def ranks(self) -> dict[int, int]:
        """If it has fan-outs, the number that each task has in a retry before the shift."""
        return {task: rank for rank, task in enumerate(self._own_places)}

    def earlier(self) -> _JobResults:
        """Return those of the job that this one retries; raises Refused."""
        shift, pairs = self.answer["shift"], self.answer.get("reused")
        places = None if pairs is None else dict(zip(pairs[1::2], pairs[::2], strict=True))

        def order_of(task: int) -> int | None:
            place = found.ranks.get(task, task) + shift if places is None else places.get(task)
            return None if place is None else self.order_of(place)

        found = _JobResults(self._opened, self.answer["retry_of"], order_of, self.origins, None, self._places)
        found.is_updated = self.is_updated or places is not None
        return found

    def __iter__(self) -> Iterator[list[Result]]:
        if "keeps_stdout" in self.answer:
            return ([_in_snapshot(self._opened, results[0], CREATED)] for results in self.stored())
        is_sorted = not (self.is_updated or self._own_places)
        return self.stored() if is_sorted else iter(sorted(self.stored(), key=_place))

    def stored(self) -> Iterator[list[Result]]:
        """Yield the outputs as the mesh has them."""
        job = self.answer["job"]
        for rows, contents in self._pages:  # the outputs of a task are on one page
            results = (
                Result(
                    job,
                    row[0],
                    row[1],
                    order,
                    *row[2:],
                    data,
                    False,
                    self.origins,
                    place=self.place_of(row[0]),
                )
                for row, data in zip(rows.restored(), contents, strict=True)
                if (order := self.order_of(row[0])) is not None
            )
            for own in (list(some) for _, some in groupby(results, lambda result: result.task)):
                if own[-1].encoding not in (ENCODING_LAYER, ENCODING_STEP):
                    yield own
                elif own[-1].encoding == ENCODING_STEP and own[-1].size:  # else no step has run in it
                    yield [*own[:-2], _files_of_step(self._opened, *own[-2:])]


@final
class Listing:
    """The results of a job, task by task in their order. It keeps them in little memory, and makes them anew.

    Args:
        jobs: the results of the job, and of those before it; the first that has a task counts.
        printed: goes behind the other results of its task.
        why_cut: why some of that is missing or in doubt, "" if it is whole.
    """

    def __init__(self, jobs: list[_JobResults], printed: Result | None, why_cut: str = "") -> None:
        self._jobs, self.printed, self.why_cut = jobs, printed, why_cut

    def unstarted(self, job: bytes) -> list[tuple[int, str]]:
        """Return the tasks of one of its jobs with each program that they could not start."""
        return [row for one in self._jobs if one.answer["job"] == job for row in one.unstarted]

    def jobs(self) -> list[tuple[bytes, tuple[str, ...]]]:
        """Return the id and the origins of the job, and of those before it up to the last update."""
        return [(one.answer["job"], one.origins) for one in self._jobs if not one.is_updated]

    def orders(self) -> list[tuple[bytes, Callable[[int], int]]]:
        """Return each job of a graph, the latest first, and what gives the `Result.place` of its tasks."""
        return [(one.answer["job"], one.place_of) for one in self._jobs]

    def __iter__(self) -> Iterator[list[Result]]:
        printed = [] if self.printed is None else [replace(self.printed, place=self.printed.order)]
        merged = heapq.merge(*self._jobs, [printed] if printed else [], key=_place)
        for place, (first, *others) in groupby(merged, _place):
            own = first
            if earlier := [results[0] for results in others if results[0].job != first[0].job]:
                own = [replace(result, recomputes=earlier[-1].save_key) for result in first]
            yield own + printed if others and printed and place == _place(printed) else own


def _place(results: list[Result]) -> int:
    return results[0].place


def list_results(
    opened: Session, identity: str | bytes, with_printed: bool = False, say: Say = warn
) -> tuple[str, Listing]:
    """Return the state of a job and its results, task by task; for a retry also those of the jobs before it.

    With `with_printed`, the standard output of a script or single command that has ended is one of them.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.client.errors import Refused

    last = _JobResults(opened, identity)
    state = str(last.answer["state"])
    printed, why_cut = None, ""
    if with_printed and state != "running" and last.answer.keys() & {"is_script", "keeps_stdout"}:
        printed, why_cut = _printed_by(opened, last, say)
    if why_cut:
        say(why_cut)
    jobs: dict[bytes, _JobResults] = {}
    while last.answer["job"] not in jobs:
        jobs[last.answer["job"]] = last
        if last.answer.get("retry_of") and last.answer.get("reused") != []:
            try:
                last = last.earlier()
            except Refused as error:
                say(f"the results from before the retry are missing: {error}")
    return state, Listing(list(jobs.values()), printed if printed and printed.size else None, why_cut)


def stored_results(opened: Session, identity: str, task: int) -> list[list[Result]]:
    """Return the results of one task although its job does not keep them, or [] if they are gone."""
    return [results for results in _JobResults(opened, identity, only=task) if results[0].task == task]


def _files_of_step(opened: Session, layer: Result, records: Result) -> Result:
    def pieces() -> Iterator[bytes]:
        from swarm.workspace.steps.layers import as_archive, combined, layer_untrusted

        downloads = Downloads(opened)
        source = downloads.fetch(layer.job, layer.task, layer.output) if layer.data is None else layer.data
        yield from as_archive(combined(layer_untrusted(source)))

    encoding, data = (ENCODING_DIRECTORY, None) if layer.size else (ENCODING_RAW, b"")
    return replace(
        layer, role=CREATED, path="", encoding=encoding, data=data, pieces=pieces, step=(layer, records)
    )


def open_snapshot(opened: Session, job: bytes, head: bytes) -> SnapshotReader:
    """Open a snapshot of a job; it raises Refused if a segment is out of reach, and DecodeError."""
    from swarm.serialization.folders.snapshots import SnapshotReader
    from swarm.wire.snapshots import Head, segment_name

    return SnapshotReader(Head(head), lambda one: opened.fetch_output(*segment_name(job, one.digest))[0])


def _in_snapshot(opened: Session, output: Result, role: str) -> Result:
    """Return the files or the standard output in an output that is the head of a snapshot."""
    from swarm.wire.messages import INLINE_SIZE_MAX
    from swarm.wire.snapshots import Head

    def pieces() -> Iterator[bytes]:
        if size:
            snapshot = open_snapshot(opened, output.job, head.data)
            yield from snapshot.as_tar() if role == CREATED else snapshot.read(snapshot.stdout)

    head = Head(output.fetched(opened).data or b"")
    size = head.files_bytes if role == CREATED else head.stdout_bytes
    data = b"".join(pieces()) if not size or (size <= INLINE_SIZE_MAX and not head.stored) else None
    encoding = ENCODING_DIRECTORY if size and role == CREATED else ENCODING_RAW
    found = replace(output, size=len(data) if data else size, encoding=encoding, data=data, pieces=pieces)
    return found if role == CREATED else replace(found, output=1, role=STDOUT, is_printed=True)


def _printed_by(opened: Session, listed: _JobResults, say: Say) -> tuple[Result, str]:
    """Return the standard output of the attempt that counted, and why some of it is missing."""
    from swarm.core.ids import short
    from swarm.wire.snapshots import Head

    job, is_kept = listed.answer["job"], "keeps_stdout" in listed.answer
    if is_kept and (results := next(listed.stored(), None)):
        result = results[0].fetched(opened)
        head, printed = Head(result.data or b""), _in_snapshot(opened, result, STDOUT)
        edits = open_snapshot(opened, job, head.data).note["edits"] if head.is_joined else ()
        return replace(printed, edits=edits), head.doubt
    row = opened.call("job", {"job": job}, ASK_TIMEOUT_S)["tasks_detail"][-1]
    task, (attempt, data, is_whole) = (
        row["task"],
        logged_stdout(opened, job, row, listed.answer.get("ran_on", b"")),
    )
    printed = Result(job, task, 1, task, row["name"], STDOUT, "", len(data), ENCODING_RAW, data, True)
    if is_kept:
        opened.caches.wait_stopped(short(job), True, say)
        if left := opened.caches.failed(short(job)).get(task):
            snapshot = opened.caches.open_snapshot(opened.caches.read(left), left.node)
            if snapshot.note["attempt"] == attempt:
                pieces = functools.partial(snapshot.read, snapshot.stdout)
                return replace(printed, size=snapshot.head.stdout_bytes, data=None, pieces=pieces), ""
    why = (
        "it was killed, or its node is out of reach" if is_kept else "it was submitted with an older release"
    )
    return (
        printed,
        "" if is_whole else f"some of the job's standard output is missing, as {why}; the log has 1 MiB",
    )


def _described(row: dict[str, Any]) -> tuple[int, int, str, str, str, int, int]:
    role, path = sys.intern(row["role"]), row["path"]
    if row["encoding"] in (ENCODING_LAYER, ENCODING_STEP):
        path = row["digest"].hex()  # a step whose result was lost may give another
    return row["task"], row["output"], row["name"], role, path, row["size"], row["encoding"]


def has_files(results: list[Result]) -> bool:
    """Return whether a task has written or declared a file."""
    return any([result.role == FILE or (result.role == CREATED and result.size) for result in results])


def is_text(data: bytes) -> bool:
    """Return whether bytes are UTF-8 text."""
    try:
        return "\0" not in data.decode()
    except UnicodeDecodeError:
        return False


def report_fetched(opened: Session, tasks: Iterable[list[Result]]) -> None:
    """Tell the mesh that these, all results of an ended job, are saved: a full store may then drop them."""
    for job in {results[0].job for results in tasks}:
        with contextlib.suppress(SwarmError, TimeoutError):  # they merely stay for longer
            opened.call("fetched", {"job": job}, ASK_TIMEOUT_S)
