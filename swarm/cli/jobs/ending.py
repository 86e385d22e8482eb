"""What submit, map, attach and retry say at their end: results, failures, and how and where the job ran."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.detached.destinations import note_saved, remember_destination
from swarm.cli.jobs.detached.missed_data import report_missed
from swarm.cli.jobs.retrying.submissions import running_update, submission_of
from swarm.cli.jobs.saving.delivery import Delivery, default_folder
from swarm.cli.jobs.unfinished.failed import save_failed_files
from swarm.cli.jobs.unfinished.partial import drop_partial_files
from swarm.cli.shared import complain, print_json, to_json
from swarm.cli.text import counted, printable
from swarm.client.management.destinations import destination_of
from swarm.client.management.queries import asker, job_details, job_row, with_work
from swarm.client.management.results import Listing, has_files, list_results
from swarm.client.views.scripts import Row, as_one, shown_total
from swarm.client.views.usage import job_usage_line
from swarm.core.errors import AttemptsExhausted, SwarmError
from swarm.core.ids import short
from swarm.trees.walk import listed
from swarm.wire.job_part import ALLOWS_FAILURE

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh
    from swarm.client.views.own_node import Stopwatch

FAILURES_SHOWN_MAX: Final = 20
NAMES_SHOWN_MAX: Final = 10


def show_detached(opened: Mesh, job: ClientJob, delivery: Delivery) -> None:
    """Name an accepted job, and say whether it needs this computer and how to return to it."""
    from swarm.cli.jobs.detached.independence import why_needed, why_one_copy

    is_remembered = remember_destination(job.job, delivery)
    is_copied, why = opened.wait_copied(job), why_needed(opened, job)
    name, count = short(job.job), job.builder.run_count
    if delivery.as_json:
        tasks = {"total": count, "done": 0, "failed": 0}
        report = {"job": name, "state": job.state, "tasks": tasks, "attempts": 0, "wall_s": 0.0}
        print_json({**report, "runs_elsewhere": not why})
    else:
        click.echo(name)
        advice = "" if why else "; you can close this computer"
        complain(f"job {name} is submitted ({counted(count, 'task')}){advice}")
        if is_remembered:
            complain(f"`swarm attach {name}` waits for it and saves its files")
        else:
            complain(
                f"wait for it with `swarm attach {name}`, or later run `swarm results {name} --save DIR`"
            )
    if delivery.has_destination() and not is_remembered:
        complain(f"nothing is saved with --detach; give the directory to `swarm attach {name}`")
    if crowded := why_one_copy(opened):
        complain(f"warning: {crowded}")
    if why:
        advice = "; keep this computer on" if opened.engine.local_nodes() else ""
        complain(f"warning: {why}{advice}")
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
    stopwatch: Stopwatch | None = None,
    is_reused: bool = False,
) -> int:
    """Deliver the results of a job that has ended and say how it went; return the exit code.

    Args:
        opened, job: the mesh and the job.
        delivery: where the results go.
        more: fields of the JSON besides, or instead of, the usual ones.
        shows_output: what its tasks printed was shown, so it is not repeated with a failure.
        hint: a likely cure, said if tasks failed.
        stopwatch: of this command, if it has submitted the job.
        is_reused: it has found the job submitted under its ``--id``.
    """
    name = short(job.job)
    total, done, failed, _ = job.counts
    row = with_work(asker(opened), job_row(asker(opened), name))
    tasks = list_results(opened, job.job, say=complain)[1]
    delivery.expect(tasks)
    try:
        delivery.deliver_steps(opened, tasks, tasks)
        if delivery.missing_edges:
            job.state = "failed"
        delivery.deliver(opened, tasks)
    except (SwarmError, TimeoutError, KeyboardInterrupt):
        cure = f"`swarm results {name} --save DIR` saves them"
        cure += "; without --save they go where they were meant to" if destination_of(name) else ""
        complain(f"job {name} has ended and keeps its results; {cure}")
        raise
    delivery.report_fetched(opened, tasks)
    note_saved(name, delivery)
    cause = _show_failures(opened, job, shows_output, bool(delivery.missing_edges)) if failed else ""
    if failed or job.state == "cancelled":
        save_failed_files(opened, name, delivery.save)
    elif delivery.places() and not delivery.lost:
        drop_partial_files(name, None if delivery.save == default_folder(job.job) else delivery.save)
    missed = report_missed(opened, tasks, job.news.missed_data, delivery.origins)
    stale = report_edges_of_map(opened, tasks, row)
    stale += [name for name in delivery.report_faults() if name not in stale]
    unrelocated = delivery.report_unrelocated()
    if delivery.as_json:
        counts = {"total": total, "done": done, "failed": failed}
        state = "failed" if "is_tolerated" in row else job.state
        report = {"job": name, "state": state, "tasks": counts, "attempts": job.attempts}
        report["usage"] = row.get("usage")
        if "work" in row:
            report["work"] = row["work"]
        faults = {"missed": missed, "stale": stale, "unrelocated": unrelocated}
        report.update({key: names for key, names in faults.items() if names})
        report.update(_report_of_steps(delivery))
        saved = {} if delivery.save is None else {"saved": str(delivery.save)}
        print_json({**report, "results": to_json(delivery.values_by_task()), **saved, **(more or {})})
    is_faulty = failed or delivery.lost or missed or stale or unrelocated or delivery.is_unverified
    is_faulty = is_faulty or "is_tolerated" in row
    if delivery.as_json and job.state == "done":
        return 1 if is_faulty else 0
    _show_review(row.get("usage") or {})
    if job.state != "done":
        _show_failed_end(job, row, delivery, tasks, cause, hint if failed else "")
        return 1
    where = _saved_where(delivery, tasks) or _how_to_fetch(name, tasks, shows_output, delivery.is_tree)
    if "is_tolerated" in row:
        tolerated = printable(row["reason"])
        complain(_joined(f"{_summary(row, job.state, delivery, 'has failed tasks')}: {tolerated}", where))
        return 1
    outcome = "ended without that data" if missed else "ended with that error" if is_faulty else "is done"
    complain(_joined(_summary(row, job.state, delivery, outcome), where))
    if missed:
        complain(_next_step(job, delivery, ""))
    elif not is_faulty and (last := _usage(opened, row, stopwatch, is_reused)):
        complain(last)
    return 1 if is_faulty else 0


def report_edges_of_map(opened: Mesh, results: Listing, row: Row) -> list[str]:
    """If a job is a map, name the files that one task has used and another has changed, and return them."""
    if not (row.get("is_map") and any(map(has_files, results))):
        return []
    from swarm.client.management.task_records import map_records
    from swarm.client.specs.allowed_misses import allows_missing
    from swarm.workspace.steps.edges import missing_edges
    from swarm.workspace.steps.ended_tasks import as_items

    records = as_items(map_records(opened, results, bool(row["tasks"]["failed"])))
    if allows_missing():
        records = [record._replace(listed={}) for record in records]
    edges = missing_edges(records)
    for edge in edges:
        cure = "or use a second map"
        if edge.use.startswith("lists"):
            cure += "; --allow-missing accepts listings as they are"
        complain(f"missing edge: {edge}, {cure}")
    return [edge.file for edge in edges]


def _show_failed_end(
    job: ClientJob, row: Row, delivery: Delivery, tasks: Listing, failure: str, hint: str
) -> None:
    """Say why a job has not succeeded, and what to do next."""
    outcome = "was cancelled" if job.state == "cancelled" else job.state
    summary = _summary(row, job.state, delivery, outcome) + _whole_cause(job, row, delivery, failure)
    advice = _joined(_saved_where(delivery, tasks), _next_step(job, delivery, hint))
    if row.get("work", {}).get("tasks", {}).get("failed"):
        advice = _joined(f"`swarm debug {row['job']}` stops at the task's error", advice)
    # A single task's error stands right above, and must not be buried; a tolerated one may be far above.
    if as_one(row)["tasks"]["total"] == 1 or ALLOWS_FAILURE in row:
        complain(_joined(summary, advice))
    else:
        complain(summary)
        complain(advice)


def _joined(*parts: str) -> str:
    return "; ".join(filter(None, parts))


def _usage(opened: Mesh, row: Row, stopwatch: Stopwatch | None, is_reused: bool) -> str:
    if is_reused:
        return "this work was submitted with the same --id before, and has not run again"
    if stopwatch is None:
        return job_usage_line(row)
    timed = row | {"wall_s": stopwatch.wall_s()}
    return job_usage_line(timed, stopwatch.cpu_s(), opened.following.has_sent_packages())


def _report_of_steps(delivery: Delivery) -> dict[str, object]:
    ran = [run.name for run in delivery.runs if not run.is_reused]
    edges = [
        {"steps": [edge.user.name, edge.writer.name], "file": edge.file} for edge in delivery.missing_edges
    ]
    return (
        {"ran": ran, "reused": len(delivery.runs) - len(ran), "missing_edges": edges} if delivery.runs else {}
    )


def _counts(row: Row, state: str, delivery: Delivery) -> str:
    """Return how much has succeeded: tasks, as `swarm jobs` counts them, or the steps of a workflow."""
    runs, ran = delivery.runs, [run.name for run in delivery.runs if not run.is_reused]
    if not runs:
        tasks = as_one(row)["tasks"]
        total = f"{shown_total(tasks)} {'task' if tasks['total'] == 1 else 'tasks'}"
        failed = f", {tasks['failed']} failed" if tasks["failed"] else ""
        return f"{tasks['done']} of {total} succeeded{failed}"
    # The tasks of a workflow include swarm's own, and a step that fans out has a run for each item.
    step_count = len({run.step for run in runs})
    all_runs = counted(len(runs), "step" if step_count == len(runs) else "run")
    text = f"{counted(step_count, 'step') if state == 'done' else all_runs} succeeded"
    if len(ran) < len(runs) or running_update():
        text += f"; reused {len(runs) - len(ran):,} of {all_runs}" + (f"; ran {listed(ran)}" if ran else "")
    return text


def _show_review(usage: dict[str, Any]) -> None:
    """Explain the errors that runs have printed which did not count, and checks that were left out."""
    for node, count, trouble in usage.get("discarded", ()):
        complain(printable(f"{counted(count, 'task')} ran again elsewhere, since on {node} {trouble}"))
    if "unchecked" in usage:
        count, effect = usage["unchecked"]
        what = f"warning: {counted(count, 'task')} on other nodes went unchecked"
        complain(printable(f"{what}; a task cannot be repeated here if {effect}"))


def _show_failures(opened: Mesh, job: ClientJob, shows_output: bool, lacks_edge: bool) -> str:
    """Say each error once, with the tasks that it ended; but of the first, return that line instead."""
    details = job_details(asker(opened), short(job.job))
    rows = [row for row in details["tasks_detail"] if row["state"] == "failed"]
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
    lines: list[str] = []
    for row, *others in groups[:FAILURES_SHOWN_MAX]:
        where = f" on {row['node']}" if row["node"] else ""
        line = printable(f"task {row['name']!r} failed{where}: {row['error']}")
        if "script" in details and row["node"]:  # its task has no meaning for the user
            line = printable(f"on {row['node']}, {row['error']}")
        error = job.failures.get(row["task"]) if row is rows[0] and job.builder.run_count else None
        is_process = getattr(error, "exit_code", None) is not None or getattr(error, "signal", None)
        is_told = error is None or (is_process and shows_output)
        line += printable("".join(str(error).partition("\n")[0].partition(PYTHONS_DIFFER)[1:]))
        if not is_told:
            line, _, traceback = str(error).partition("\n")
            if traceback.strip():
                complain(str(error))
        if others:
            names = ", ".join([repr(other["name"]) for other in others[:NAMES_SHOWN_MAX]])
            more = f", …; {listing}" if len(others) > NAMES_SHOWN_MAX else ""
            line += f"; {counted(len(others), 'more task')} failed like that: {names}{more}"
        lines.append(line)
    for line in lines[1:]:
        complain(line)
    if unlisted := sum(map(len, groups[FAILURES_SHOWN_MAX:])):
        complain(f"{unlisted} more failed; {listing}")
    return lines[0] if lines else ""


def _whole_cause(job: ClientJob, row: Row, delivery: Delivery, failure: str) -> str:
    """Return a colon and why a job has not succeeded, given the line of its first failure, if any."""
    if delivery.missing_edges:
        edge = delivery.missing_edges[0]
        return f": the steps {edge.writer.name!r} and {edge.user.name!r} conflict over {edge.file!r}"
    if failure and (cause := row.get("work", {}).get("cause")):
        return f": {failure}, after {printable(cause)}"
    return f": {failure or printable(job.reason)}" if failure or job.reason else ""


def _summary(row: Row, state: str, delivery: Delivery, outcome: str) -> str:
    line = f"job {row['job']} {outcome}"
    is_lone = row["tasks"]["total"] == 1 and not row.get("work", {}).get("tasks", {}).get("total")
    return line if is_lone and not delivery.runs else f"{line} ({_counts(row, state, delivery)})"


def _saved_where(delivery: Delivery, tasks: Listing) -> str:
    """Return where the results have been saved, "" if there is nothing to say."""
    if delivery.missing_edges and delivery.is_tree:
        return "no files were saved, since they may be stale"
    if delivery.is_tree:
        is_saved = any(map(has_files, tasks))
    else:
        is_saved = any(result.size for task in tasks for result in task)
    return f"its results are in {delivery.places_text()}" if is_saved and delivery.places() else ""


def _how_to_fetch(name: str, tasks: Listing, shows_output: bool, is_tree: bool) -> str:
    if not is_tree and any(result.size for task in tasks for result in task):
        return f"`swarm results {name} --save DIR` saves its results"
    return "" if shows_output else f"`swarm logs {name}` shows its output"


def _next_step(job: ClientJob, delivery: Delivery, hint: str) -> str:
    """Return the one command that goes on with a job that has not succeeded, after any likely cure.

    `swarm retry` runs the same code on the same files. So it is advised only where no task has failed by its
    own error, or where `--update` is not possible.
    """
    from swarm.client.jobs.task_errors import TYPE_ATTRIBUTE

    name, errors = short(job.job), list(job.failures.copy().values())
    _, done, failed, _ = job.counts
    is_from_outside = not failed or any(
        [isinstance(error, AttemptsExhausted) or getattr(error, "failure_code", "") for error in errors]
    )
    lacks_file = any([getattr(error, TYPE_ATTRIBUTE, "") == "FileUnavailable" for error in errors])
    needs_fix = job.state == "done" or lacks_file or delivery.missing_edges
    can_update = submission_of(name) is not None
    if not needs_fix and (is_from_outside or job.is_named or (done and not can_update)):
        return f"`swarm retry {name}` runs the tasks that did not succeed"
    step = (
        f"after a fix, `swarm retry --update {name}` goes on"
        if can_update
        else "fix that and submit it again"
    )
    return _joined(hint, step)
