"""What a script that runs inside the mesh asks and submits so that it may be done again."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Mapping
from typing import Any, Final, Protocol, final

from swarm.client.console.stderr import say
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.reruns import found_untrusted, graph_numbers, script_attempt
from swarm.core.ids import short
from swarm.wire.job_part import REUSE

PATIENCE_S: Final = 60.0
"""How long a script waits for a leader: the one that was may have died with the node that ran the script."""


class Caller(Protocol):
    """The parts of a mesh that are needed here."""

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Ask the mesh."""

    def start_job(self, job: ClientJob, with_output: bool = False) -> None:
        """Send a job and follow it."""

    def wait_accepted(self, job: ClientJob) -> None:
        """Wait until a job is kept."""


def ask_patiently(mesh: Caller, op: str, args: Mapping[str, object], timeout: float | None = None) -> Any:
    """Return the answer to a question, asked again while there is no leader.

    Raises:
        Refused: the mesh says no, or has no leader for `PATIENCE_S`.
    """
    give_up_at = time.monotonic() + PATIENCE_S
    while True:
        try:
            return mesh.call(op, args, timeout)  # which waits itself before it says that there is no leader
        except Refused as error:
            if error.code != CODE_NO_MESH or time.monotonic() > give_up_at:
                raise


@final
class Patient:
    """Stands for a mesh, and asks all its questions by :func:`ask_patiently`."""

    def __init__(self, mesh: Any) -> None:
        self._mesh = mesh
        self.call: Final = functools.partial(ask_patiently, mesh)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._mesh, name)


def pick_up_graph(mesh: Caller, job: ClientJob, parent: str, kept: list[int]) -> list[bytes]:
    """Turn a script's unsent graph into the equal one of an earlier attempt, if there is one.

    The n-th graph of an attempt is compared with the n-th of the others. Those that are not picked up are
    abandoned (`swarm.scheduler.jobs.reruns`), and their ids are returned.

    Raises:
        Refused: the mesh has no leader.
    """
    assert job.builder.keys is not None, "the jobs of scripts have keys"
    number = next(graph_numbers)
    digests: Any = job.meta.get(REUSE, {})
    late_modules = [digests[name] for name in sorted(digests) if name]
    content = job.builder.keys.of_graph(kept, job.meta["on_error"], *late_modules)
    question = {"parent": parent, "session": number, "graph": content, **script_attempt()}
    rows = ask_patiently(mesh, "submitted", question)
    job.meta.update({"session_number": number, "life": len(rows), "graph": content})
    equal = next((found for found in map(found_untrusted, rows) if found.digests), None)
    if equal is not None:
        job.job = equal.job
        job.builder.take_over(equal.digests, equal.parts)
    others = [row["job"] for row in rows if row["job"] != job.job]
    for other in others:
        with contextlib.suppress(Refused):  # it may have expired since
            ask_patiently(mesh, "cancel", {"job": other, "abandon": True})
    if equal is None and rows and rows[-1]["graph"] != content:
        old = f"job {short(rows[-1]['job'])}"
        fate = "is replaced" if rows[-1]["has_ended"] else "is stopped, and is cancelled when the script ends"
        say(f"swarm: the restarted script has built another graph, so {old} {fate}\n")
    return others


def is_submitted(mesh: Caller, job: ClientJob) -> bool:
    """Return whether the mesh has all tasks of a job with this one's id."""
    try:
        return bool(ask_patiently(mesh, "job", {"job": job.job})["tasks"]["total"] >= job.builder.run_count)
    except Refused:
        return False
