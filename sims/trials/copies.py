"""L8 and L3 at the end of a trial: a quiet minute after the last fault jobs have all copies, equal ones."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from sims.checkers.base import Violation
from sims.checkers.checkpoints import JOB_SIZE, has_replacement
from sims.checkers.frames import read_intents
from sims.checkers.records import COPIES
from sims.mesh.host import Host
from sims.trials.trial import Trial
from swarm.wire.messages import INLINE_SIZE_MAX

QUIET_MINUTE_S: Final = 60.0
RESULT_COPIES: Final = 2
STEP_S: Final = 1.0


def judge_copies(trial: Trial, core: list[Host], since_s: float) -> None:
    """Demand L8 of every acknowledged job that is not forgotten, a minute after `since_s` at the earliest.

    A job that is on no disk of the core cannot be copied (record-elsewhere in `EXCUSES`). A disk that lost
    rows under a running node has fewer copies than that node believes, and than others do whom it told.

    Raises:
        Violation: a job has too few copies, too many on one machine, or ones that differ.
    """
    engine = trial.cluster.engine
    while engine.now < since_s + QUIET_MINUTE_S:
        trial.step(engine.now + STEP_S)
    _judge_results(trial, core)
    sound = [host for host in core if host.node_id not in trial.truth.forgot]
    _judge_records(trial, sound)
    for key in trial.records.acknowledged:
        job = key[:JOB_SIZE]
        if any([host.disk.row("tombs", job) is not None for host in core]):
            continue
        having = [
            host for host in core if host.disk.row("parts", key) is not None or has_replacement(host, key)
        ]
        if not [host for host in having if host in sound]:
            continue
        replacing = [host for host in trial.cluster.hosts if has_replacement(host, key)]
        if replacing and not [host for host in replacing if host in sound]:
            continue  # the checkpoint stands for the part, and it is elsewhere
        wanted = COPIES - trial.records.misled_count(key)
        machines = {host.machine() for host in having}
        if len(having) < min(wanted, len(sound)) or len(machines) < min(
            wanted, len({host.machine() for host in sound})
        ):
            names = ", ".join([host.spec.name for host in having])
            raise Violation(
                "L8",
                f"{engine.now:.3f} s: job {job.hex()[:6]} is on {names} only, "
                f"{engine.now - since_s:.0f} s after the last fault, with {len(sound)} nodes there",
            )


def _judge_records(trial: Trial, sound: list[Host]) -> None:
    """L3: all keepers of a job that has ended have the same end and the same completions on their disks."""
    limit_s = trial.cluster.engine.now + QUIET_MINUTE_S
    for _, client in trial.clients:
        while client.is_final() and (difference := records_differ(client.job, sound)):
            now = trial.cluster.engine.now
            if now > limit_s:
                raise Violation("L3", f"{now:.3f} s: job {client.job.hex()[:6]}: {difference}")
            trial.step(now + STEP_S)


def records_differ(job: bytes, hosts: list[Host]) -> str:
    """Return how the records of a job differ on the disks of the hosts that keep it, "" when they do not."""
    first = job + bytes(4)
    keepers = [
        host for host in hosts if host.disk.row("parts", first) is not None or has_replacement(host, first)
    ]
    for one, other in pairwise(keepers):
        names = f"{one.spec.name} and {other.spec.name}"
        if _end_of(one, job) != _end_of(other, job):
            return f"{names} keep different ends, {_end_of(one, job)} and {_end_of(other, job)}"
        if odd := set(one.disk.completions(job)) ^ set(other.disk.completions(job)):
            return f"{len(odd)} completions are kept by only one of {names}"
    return ""


def _end_of(host: Host, job: bytes) -> int:
    row = host.disk.row("intents", job)
    return 0 if row is None else int(read_intents(row)[2])


def _judge_results(trial: Trial, core: list[Host]) -> None:
    """Demand that results of ended jobs which are in a store of the core are in two, where all reach all.

    Those of a session were for its client alone.
    """
    if trial.case.is_core_relayed or trial.case.nat or len(core) < RESULT_COPIES:
        return
    for plan, client in trial.clients:
        if client.state != "done" or plan.size_bytes <= INLINE_SIZE_MAX or plan.is_random or plan.is_session:
            continue
        is_known = any([host.disk.row("parts", client.job + bytes(4)) is not None for host in core])
        if not is_known or any([host.disk.row("tombs", client.job) is not None for host in core]):
            continue
        for task, completion in client.results.items():
            name = (client.job, task, 0)
            digest = b"" if completion.outputs is None else completion.outputs[0].digest
            having = [host for host in core if host.store.get(name, (b"", 0))[0] == digest]
            if len(having) == 1:
                now, short = trial.cluster.engine.now, client.job.hex()[:6]
                text = f"the result of task {task} of job {short} is on {having[0].spec.name} alone"
                raise Violation("L8", f"{now:.3f} s: {text}")
