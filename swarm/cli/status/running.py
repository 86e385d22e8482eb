"""`swarm ps` and `swarm stack`: what the nodes run at this moment."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.selection import choose_sorted
from swarm.cli.shared import (
    complain,
    connect,
    job_argument,
    json_option,
    mesh_options,
    print_json,
    size_text,
    task_argument,
)
from swarm.cli.status.node_tasks import scripts_of, stack_of, task_label, work_of
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import printable, printable_lines
from swarm.client.management.queries import asker, job_details, job_with_task, with_work
from swarm.client.node_rows import is_present
from swarm.core.errors import SwarmError
from swarm.formats.terminal import seconds_text


@click.command("ps")
@click.argument("selected", metavar="[NODE]...", nargs=-1)
@wide_option
@mesh_options
@json_option
def ps_command(selected: tuple[str, ...], wide: bool, home: Path | None, mesh: str, as_json: bool) -> int:
    """List the tasks on each node, and the bytes in its store.

    NODE is a name, ID or tag; the default is all live nodes. A task is running, frozen by a pause, fetching
    its inputs, or queued on the node. Exits with 1 if a node did not answer.
    """
    with connect(home, mesh, "swarm ps") as opened:
        nodes = work_of(opened, choose_sorted(opened.nodes(), selected))
        scripts = {} if as_json else scripts_of(opened)
    rows: list[list[object]] = []
    for node in nodes:
        head = [node["node"], size_text(node["stored_bytes"])]
        for task in node["tasks"]:
            took = "" if task["running_s"] is None else seconds_text(round(task["running_s"], 1))
            job = scripts.get(task["job"], task["job"])
            rows.append([*head, job, task_label(task), task["state"], took, task["arguments"]])
        if not node["tasks"]:
            rows.append([*head, "", "", "unknown" if node["problem"] else "idle", "", ""])
    if as_json:
        print_json(nodes)
    else:
        titles = ("node", "stored", "job", "task", "state", "time", "arguments")
        print_table(titles, rows, drop=("arguments", "stored"), prose="arguments", wide=wide)
    _report_problems(nodes)
    return int(any([node["problem"] for node in nodes]))


@click.command("stack")
@job_argument
@task_argument
@mesh_options
@json_option
def stack_command(identity: str, task: str | None, home: Path | None, mesh: str, as_json: bool) -> int:
    """Show the Python stack of the running tasks of a job, or of one TASK.

    The tasks are not stopped. For a script, these are the tasks that it has submitted. Exits with 1 if there
    is no stack to show.
    """
    with connect(home, mesh, "swarm stack") as opened:
        ask = asker(opened)
        job = identity if task is None else job_with_task(ask, identity, task)
        details = job_details(ask, job, task, complain)
        work = with_work(ask, details).get("work", {}).get("jobs", []) if task is None else []
        jobs = work if work and "script" in details else [details["job"], *work]
        wanted = {row["task"] for row in details["tasks_detail"]}
        nodes = work_of(opened, [row for row in opened.nodes() if is_present(row)])
        rows = [
            {**row, "node": node["node"], "node_id": node["id"], "stack": "", "problem": ""}
            for node in nodes
            for row in node["tasks"]
            if row["state"] == "running" and row["job"] in jobs and (task is None or row["task"] in wanted)
        ]
        for row in rows:
            try:
                row["stack"] = stack_of(opened, row["node_id"], row["job"], row["task"])
            except SwarmError as error:
                row["problem"] = str(error)
    _report_problems(nodes)
    if as_json:
        print_json(rows)
    for row in [] if as_json else rows:
        click.echo(printable(f"{task_label(row)}({row['arguments'] or ''}) on {row['node']}"))
        click.echo(printable_lines(row["stack"] or f"  {row['problem']}"))
    if not rows:
        what = "no task" if task is None else f"no task {task!r}"
        complain(f"{what} of job {details['job']} is running; see `swarm job {details['job']}`")
    return 0 if any([row["stack"] for row in rows]) else 1


def _report_problems(nodes: list[dict[str, Any]]) -> None:
    for node in nodes:
        if node["problem"]:
            complain(f"{printable(node['node'])}: {node['problem']}")
