"""What submit, map, attach and retry say at their end: results, failures, and how and where the job ran."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.delivery import Delivery, default_folder
from swarm.cli.jobs.detached.destinations import remember_destination
from swarm.cli.jobs.detached.missed_data import report_missed
from swarm.cli.jobs.retrying.submissions import running_update, submission_of
from swarm.cli.jobs.stale_reads import report_stale_reads
from swarm.cli.jobs.unfinished.failed import save_failed_files
from swarm.cli.jobs.unfinished.partial import drop_partial_files
from swarm.cli.shared import complain, print_json, to_json
from swarm.cli.text import counted, printable
from swarm.client.management.queries import asker, job_details, job_row
from swarm.client.management.results import Listing, list_results
from swarm.client.views.usage import job_usage_line

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

FAILURES_SHOWN_MAX: Final = 20
NAMES_SHOWN_MAX: Final = 10


def show_detached(opened: Mesh, job: ClientJob, delivery: Delivery) -> None:
    """Name an accepted job, and say whether it needs this computer and how to return to it."""
    from swarm.cli.jobs.detached.independence import why_needed, why_one_copy
    from swarm.core.ids import short

    is_remembered = remember_destination(job.job, delivery)
    is_copied, why = opened.wait_copied(job), why_needed(opened, job)
    name, count = short(job.job), job.builder.run_count
    if delivery.as_json:
        tasks = {"total": count, "done": 0, "failed": 0}
        report = {"job": name, "state": job.state, "tasks": tasks, "attempts": 0, "wall_s": 0.0}
        print_json({**report, "runs_elsewhere": not why})
    else:
        click.echo(name)
        complain(
            f"job {name} is submitted ({counted(count, 'task')})"
            + "; you can close this computer" * (not why)
        )
        if is_remembered:
            complain(f"`swarm attach {name}` in this folder waits for it and saves its files")
        else:
            complain(
                f"wait for it with `swarm attach {name}`, or later run `swarm results {name} --save DIR`"
            )
    if options := delivery.options():
        complain(f"without waiting, `swarm results {name}{options}` saves the files so far")
    elif delivery.has_destination() and not is_remembered:
        complain(f"nothing is saved with --detach; give the directory to `swarm attach {name}`")
    if crowded := why_one_copy(opened):
        complain(f"warning: {crowded}")
    if why:
        complain(f"warning: {why}" + "; keep this computer on" * bool(opened.engine.local_nodes()))
    elif not is_copied:
        node = printable(opened.engine.session.node_name)
        complain(
            f"warning: only node {node} has all files of this job so far; keep it on until the job has ended"
        )


def show_end(
    opened: Mesh,
    job: ClientJob,
    delivery: Delivery,
    more: dict[str, object] | None = None,
    *,
    shows_output: bool = True,
    hint: str = "",
    started: float | None = 0.0,
) -> int:
    """Deliver the results of a job that has ended and say how it went; return the exit code.

    Files that tasks created go into a new folder unless ``--save`` names one.

    Args:
        opened, job: the mesh and the job.
        delivery: where the results go.
        more: fields of the JSON besides, or instead of, the usual ones.
        shows_output: what its tasks printed was shown, so it is not repeated with a failure.
        hint: a likely cure, said if tasks failed.
        started: the `time.monotonic` at which this command began to submit the job, 0 if another did.
            None if this one has found it submitted under its ``--id``.
    """
    from swarm.core.errors import SwarmError
    from swarm.core.ids import short

    name = short(job.job)
    total, done, failed, _ = job.counts
    row = job_row(asker(opened), name)
    tasks = list_results(opened, job.job, say=complain)[1]
    delivery.expect(tasks)
    try:
        delivery.deliver_steps(opened, job.job, job.state, tasks)
        delivery.deliver(opened, tasks)
    except (SwarmError, TimeoutError, KeyboardInterrupt):
        complain(f"job {name} has ended and keeps its results; `swarm results {name} --save DIR` saves them")
        raise
    delivery.report_fetched(opened, tasks)
    if failed:
        _show_failures(opened, job, shows_output, hint, bool(delivery.missing_edges))
    if failed or job.state == "cancelled":
        save_failed_files(opened, name, delivery.save)
    elif delivery.places() and not delivery.lost:
        drop_partial_files(name, None if delivery.save == default_folder(job.job) else delivery.save)
    missed = report_missed(opened, tasks, job.news.missed_data or (), delivery.origins)
    stale = report_stale_reads(opened, tasks, delivery.save) if row.get("is_map") else []
    unrelocated = delivery.report_unrelocated()
    if delivery.as_json:
        counts = {"total": total, "done": done, "failed": failed}
        report = {"job": name, "state": job.state, "tasks": counts, "attempts": job.attempts}
        report["usage"] = row.get("usage")
        faults = {"missed": missed, "stale": stale, "unrelocated": unrelocated}
        report.update({key: names for key, names in faults.items() if names})
        report.update(_report_of_steps(delivery))
        saved = {} if delivery.save is None else {"saved": str(delivery.save)}
        print_json({**report, "results": to_json(delivery.values_by_task()), **saved, **(more or {})})
    if not delivery.as_json or job.state != "done":
        _show_steps(delivery)
        _show_review(row.get("usage") or {})
        _show_summary(job, name, delivery, tasks, bool(missed))
        if started is None:
            complain("this work was submitted with the same --id before, and has not run again")
        elif line := job_usage_line(row | ({"wall_s": time.monotonic() - started} if started else {})):
            complain(line)
        if (failed or missed) and submission_of(name):
            complain(
                f"after a fix, `swarm retry --update {name}` goes on, and reuses the work that still counts"
            )
    is_faulty = failed or delivery.lost or missed or stale or unrelocated or delivery.is_unverified
    return 0 if job.state == "done" and not is_faulty else 1


def _report_of_steps(delivery: Delivery) -> dict[str, object]:
    ran = [one.name for one in delivery.runs if not one.is_reused]
    edges = [{"steps": [one.user.name, one.writer.name], "file": one.file} for one in delivery.missing_edges]
    return (
        {"ran": ran, "reused": len(delivery.runs) - len(ran), "missing_edges": edges} if delivery.runs else {}
    )


def _show_steps(delivery: Delivery) -> None:
    from swarm.trees.walk import listed

    runs, ran = delivery.runs, [one.name for one in delivery.runs if not one.is_reused]
    if runs and (len(ran) < len(runs) or running_update()):
        complain(
            f"reused {len(runs) - len(ran):,} of {counted(len(runs), 'step')}"
            + f"; ran {listed(ran)}" * bool(ran)
        )


def _show_review(usage: dict[str, Any]) -> None:
    """Explain the errors that runs have printed which did not count, and checks that were left out."""
    for node, count, trouble in usage.get("discarded", ()):
        complain(printable(f"{counted(count, 'task')} ran again elsewhere, since on {node} {trouble}"))
    if "unchecked" in usage:
        count, effect = usage["unchecked"]
        what = f"warning: {counted(count, 'task')} on other nodes went unchecked"
        complain(printable(f"{what}; a task cannot be repeated here if {effect}"))


def _show_failures(opened: Mesh, job: ClientJob, shows_output: bool, hint: str, lacks_edge: bool) -> None:
    """Say each error once, with the tasks that it ended; the first one with its traceback."""
    from swarm.core.ids import short

    rows = [
        row for row in job_details(asker(opened), short(job.job))["tasks_detail"] if row["state"] == "failed"
    ]
    from swarm.exec.ipc.step_orders import CHECK_NAME, MERGE_NAME
    from swarm.serialization.modules.package_versions import PYTHONS_DIFFER

    # Other lines say why those tasks of a graph have failed.
    rows = [
        row for row in rows if row["name"] not in (CHECK_NAME, MERGE_NAME) or (row["node"] and not lacks_edge)
    ]
    rows.sort(key=lambda row: not row["node"])  # those that never ran are consequences
    by_error: dict[str, list[dict[str, Any]]] = {}
    for row in rows:
        by_error.setdefault(row["error"], []).append(row)
    groups, listing = list(by_error.values()), f"`swarm job {short(job.job)}` lists them"
    for row, *others in groups[:FAILURES_SHOWN_MAX]:
        where = f" on {row['node']}" if row["node"] else ""
        line = printable(f"task {row['name']!r} failed{where}: {row['error']}")
        error = job.failures.get(row["task"]) if row is rows[0] and job.builder.run_count else None
        is_process = getattr(error, "exit_code", None) is not None or getattr(error, "signal", None)
        is_told = error is None or (is_process and shows_output)
        line += printable("".join(str(error).partition("\n")[0].partition(PYTHONS_DIFFER)[1:]))
        complain(line if is_told else str(error))
        if others:
            names = ", ".join([repr(one["name"]) for one in others[:NAMES_SHOWN_MAX]])
            more = f", …; {listing}" if len(others) > NAMES_SHOWN_MAX else ""
            complain(f"{counted(len(others), 'more task')} failed like that: {names}{more}")
    if unlisted := sum(map(len, groups[FAILURES_SHOWN_MAX:])):
        complain(f"{unlisted} more failed; {listing}")
    if hint:
        complain(hint)


def _show_summary(job: ClientJob, name: str, delivery: Delivery, tasks: Listing, lacks_data: bool) -> None:
    total, done, failed, _ = job.counts
    state = {
        "done": "ended without that data" if lacks_data else "is done",
        "cancelled": "was cancelled",
    }.get(job.state, job.state)
    why = f": {printable(job.reason)}" if job.reason and job.state != "done" and not failed else ""
    counts = f"{done} of {counted(total, 'task')} succeeded" + (f", {failed} failed" if failed else "")
    if delivery.runs:  # its tasks include swarm's own, and batches of any size
        counts = (
            f"{len(delivery.runs)} of " * (job.state == "done")
            + f"{counted(len(delivery.runs), 'step')} succeeded"
        )
    if delivery.missing_edges and delivery.is_tree:
        where = "no files were saved, since they may be stale"
    elif not any(result.size for task in tasks for result in task):
        where = f"`swarm logs {name}` shows its output"
    elif places := delivery.places():
        where = f"its results are in {' and '.join(places)}"
    else:
        where = f"`swarm results {name} --save DIR` saves its results"
    complain(f"job {name} {state} ({counts}){why}")
    if job.state != "done" and not (lacks_data or delivery.missing_edges) and can_retry_help(job):
        complain(f"`swarm retry {name}{delivery.options()}` runs the tasks that did not succeed")
    complain(where)


def can_retry_help(job: ClientJob) -> bool:
    """Return whether `swarm retry`, which runs the same code on the same files, is worth advising.

    It is not where every task that ran has failed by its own error: there is something to fix, and no result
    to keep. But a job with ``--id`` can run again in no other way.
    """
    from swarm.core.errors import AttemptsExhausted

    errors = list(job.failures.copy().values())
    if any(["FileUnavailable" in str(error) for error in errors]):  # a retry would lack that file too
        return False
    _, done, failed, _ = job.counts
    is_from_outside = any(
        [isinstance(error, AttemptsExhausted) or getattr(error, "failure_code", "") for error in errors]
    )
    return bool(done) or not failed or is_from_outside or job.is_named
