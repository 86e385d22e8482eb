"""The results of a job: listed, and fetched one task at a time."""

from __future__ import annotations

import contextlib
import sys
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final

from swarm.client.management.queries import ASK_TIMEOUT_S, Say, warn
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


def list_results(
    opened: Session, identity: str | bytes, with_printed: bool = False, say: Say = warn
) -> tuple[str, list[list[Result]]]:
    """Return the state of a job and its results, task by task; for a retry also those of the jobs before it.

    With `with_printed`, the standard output of a script that has ended is one of them.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.client.errors import Refused

    answer = _all_pages(opened, identity)
    state, shift = str(answer["state"]), 0
    found: dict[int, list[Result]] = {}
    seen: list[bytes] = []
    is_printed = with_printed and answer.get("is_script") and state != "running"
    printed = _printed_by_script(opened, answer["job"], say) if is_printed else None
    while answer["job"] not in seen:
        seen.append(answer["job"])
        for order, results in groupby(answer["results"], lambda result: result.order):
            found.setdefault(order, list(results))
        if answer.get("retry_of"):
            shift += answer["shift"]
            try:
                answer = _all_pages(opened, answer["retry_of"], shift, answer["origins"])
            except Refused as error:
                say(f"the results from before the retry are missing: {error}")
    if printed is not None:
        found.setdefault(printed.order, []).append(printed)
    return state, [found[order] for order in sorted(found)]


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


def _all_pages(
    opened: Session, identity: str | bytes, shift: int = 0, origins: tuple[str, ...] | None = None
) -> dict[str, Any]:
    """Return the last page with the results of all. Rows take more memory than results, so none is kept."""
    page: dict[str, Any] = {"job": identity, "next": 0}
    results: list[Result] = []
    while "next" in page:
        page = dict(opened.call("results", {"job": page["job"], "first": page["next"]}, ASK_TIMEOUT_S))
        origins = tuple(map(str, page.get("origins", ()))) if origins is None else origins
        results += [_result(page["job"], row, row["task"] + shift, origins) for row in page["results"]]
    return {**page, "results": results, "origins": origins}


def _result(job: bytes, row: dict[str, Any], order: int, origins: tuple[str, ...]) -> Result:
    role, path = sys.intern(row.get("role", VALUE)), row.get("path", "")  # a leader of 0.1.0 tells neither
    return Result(
        job,
        row["task"],
        row["output"],
        order,
        row["name"],
        role,
        path,
        row["size"],
        row["encoding"],
        row["data"],
        origins=origins,
    )


def is_text(data: bytes) -> bool:
    """Return whether bytes are UTF-8 text."""
    try:
        return "\0" not in data.decode()
    except UnicodeDecodeError:
        return False


def report_fetched(opened: Session, tasks: list[list[Result]]) -> None:
    """Tell the mesh that these, all results of an ended job, are saved: a full store may then drop them."""
    for job in {results[0].job for results in tasks}:
        with contextlib.suppress(SwarmError, TimeoutError):  # they merely stay for longer
            opened.call("fetched", {"job": job}, ASK_TIMEOUT_S)
