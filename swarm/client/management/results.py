"""The results of a job: listed, and fetched one task at a time."""

from __future__ import annotations

import contextlib
import heapq
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.management.queries import ASK_TIMEOUT_S, Say, warn
from swarm.client.shrinking import Shrunk
from swarm.core.errors import SwarmError

if TYPE_CHECKING:
    from swarm.client.management.session import Session

VALUE: Final = "value"
STDOUT: Final = "stdout"
FILE: Final = "file"
CREATED: Final = "created"
"""The roles of `swarm.scheduler.leader.results`."""


@dataclass(frozen=True, slots=True)
class Result:
    """One output of a task.

    Attributes:
        job, task, output: where the mesh has it.
        order: the index of its task in the job that was asked for, which may be a retry of `job`.
        name: of the task.
        role, path: what it is, and the path of a declared file.
        data: None while it has not been fetched.
        is_from_log: it is what a script printed.
        origins: the submitter's folders that the job's files came from.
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
    is_from_log: bool = False
    origins: tuple[str, ...] = ()

    def key(self) -> str:
        """Return what it is called among the outputs of its task."""
        return {STDOUT: "stdout", CREATED: "files"}.get(self.role) or self.path or str(self.output)

    def fetched(self, opened: Session) -> Result:
        """Return it with its bytes; raises Refused when the mesh has lost them."""
        if self.data is not None:
            return self
        return replace(self, data=opened.fetch_output(self.job, self.task, self.output)[0])

    def load(self) -> object:
        """Return the value of the fetched bytes; raises whatever unpickling it raises."""
        from swarm.serialization.serialize import load_value

        assert self.data is not None, "a result is fetched before it is loaded"
        return load_value(self.data, self.encoding)

    def value(self) -> object:
        """Return the value of the fetched bytes, or a text that says why they cannot be loaded."""
        try:
            return self.load()
        except Exception as error:
            return f"<{self.size} bytes that cannot be loaded here: {error}>"


@final
class _JobResults:
    """The results of one job, in order; `shift` and `origins` are those of the retry that was asked for."""

    def __init__(
        self, opened: Session, identity: str | bytes, shift: int = 0, origins: tuple[str, ...] | None = None
    ) -> None:
        self._pages: list[
            tuple[Shrunk[list[tuple[int, int, str, str, str, int, int]]], list[bytes | None]]
        ] = []
        page: dict[str, Any] = {"job": identity, "next": 0}
        while "next" in page:
            page = dict(opened.call("results", {"job": page["job"], "first": page["next"]}, ASK_TIMEOUT_S))
            rows = page.pop("results")
            self._pages.append((Shrunk(list(map(_described, rows))), [row["data"] for row in rows]))
        self.answer: Final = page
        self.shift: Final = shift
        self.origins: Final = tuple(map(str, page.get("origins", ()))) if origins is None else origins

    def __iter__(self) -> Iterator[list[Result]]:
        job, shift = self.answer["job"], self.shift
        for rows, contents in self._pages:  # the outputs of a task are on one page
            results = (
                Result(job, row[0], row[1], row[0] + shift, *row[2:], data, False, self.origins)
                for row, data in zip(rows.restored(), contents, strict=True)
            )
            yield from (list(own) for _, own in groupby(results, lambda result: result.task))


@final
class Listing:
    """The results of a job, task by task in their order. It keeps them in little memory, and makes them anew.

    Args:
        jobs: the results of the job, and of those before it; the first that has a task counts.
        printed: goes behind the other results of its task.
    """

    def __init__(self, jobs: list[_JobResults], printed: Result | None) -> None:
        self._jobs, self._printed = jobs, printed

    def jobs(self) -> list[tuple[bytes, tuple[str, ...]]]:
        """Return the id and the origins of the job, and of those before it."""
        return [(one.answer["job"], one.origins) for one in self._jobs]

    def __iter__(self) -> Iterator[list[Result]]:
        printed = [] if self._printed is None else [self._printed]
        merged = heapq.merge(*self._jobs, [printed] if printed else [], key=_order)
        for order, (first, *others) in groupby(merged, _order):
            yield first + printed if others and printed and order == _order(printed) else first


def _order(results: list[Result]) -> int:
    return results[0].order


def list_results(
    opened: Session, identity: str | bytes, with_printed: bool = False, say: Say = warn
) -> tuple[str, Listing]:
    """Return the state of a job and its results, task by task; for a retry also those of the jobs before it.

    With `with_printed`, the standard output of a script that has ended is one of them.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.client.errors import Refused

    last = _JobResults(opened, identity)
    state = str(last.answer["state"])
    is_printed = with_printed and last.answer.get("is_script") and state != "running"
    printed = _printed_by_script(opened, last.answer["job"], say) if is_printed else None
    jobs: dict[bytes, _JobResults] = {}
    while last.answer["job"] not in jobs:
        jobs[last.answer["job"]] = last
        if last.answer.get("retry_of"):
            try:
                shift = last.shift + last.answer["shift"]
                last = _JobResults(opened, last.answer["retry_of"], shift, last.origins)
            except Refused as error:
                say(f"the results from before the retry are missing: {error}")
    return state, Listing(list(jobs.values()), printed)


def _printed_by_script(opened: Session, job: bytes, say: Say) -> Result | None:
    """Return the standard output of a script's last attempt, which the mesh keeps in the log."""
    from swarm.wire.messages import ENCODING_RAW

    rows = [row for row in opened.call("logs", {"job": job}, ASK_TIMEOUT_S) if row["data"]]
    script = opened.call("job", {"job": job}, ASK_TIMEOUT_S)["tasks_detail"][0]
    task = script["task"]
    last = max([script["attempts"], *[row["attempt"] for row in rows if row["task"] == task]])
    own = [row for row in rows if (row["task"], row["attempt"], row["stream"]) == (task, last, 1)]
    data = b"".join([row["data"] for row in own])
    is_cut = own[-1]["offset"] + len(own[-1]["data"]) > len(data) if own else False
    if is_cut or (not own and any([row["task"] != task for row in rows])):  # a notice of the mesh
        say(
            "the start of the script's output is missing, as the mesh keeps the last 1 MiB of a job's log; "
            "let the script write long output to a file"
        )
    if not data:
        return None
    return Result(job, task, 1, task, script["name"], STDOUT, "", len(data), ENCODING_RAW, data, True)


def _described(row: dict[str, Any]) -> tuple[int, int, str, str, str, int, int]:
    role, path = sys.intern(row.get("role", VALUE)), row.get("path", "")  # a leader of 0.1.0 tells neither
    return row["task"], row["output"], row["name"], role, path, row["size"], row["encoding"]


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
