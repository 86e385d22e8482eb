"""`swarm submit`: a script, a workflow or a program becomes a job."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.jobs.follow import end_of, exit_code, output_writer, say_why_not_done, show_left
from swarm.cli.jobs.result_files import is_nothing, load_bytes, output_option, save_results, text_of
from swarm.cli.shared import connect, json_option, mesh_options, print_json, size_option, to_json

if TYPE_CHECKING:
    from collections.abc import Hashable

    from swarm.client.jobs.futures import BaseFuture
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

CANCEL_TIMEOUT_S = 5.0


@click.command("submit", context_settings={"ignore_unknown_options": False})
@click.argument("words", metavar="FILE [-- ARGS]...", nargs=-1, type=click.UNPROCESSED)
@click.option(
    "--command", "is_command", is_flag=True, help="Run the arguments as a command instead of a file."
)
@click.option(
    "--wait/--detach",
    "is_attached",
    default=True,
    help="Wait for the job to end (default), or print its ID and return.",
)
@click.option(
    "--task-output/--no-task-output",
    "shows_output",
    default=True,
    help="Show the output of tasks (default), or only that of the script itself.",
)
@json_option
@click.option("--name", default="", help="Job name.")
@click.option(
    "--id",
    "word",
    default="",
    help="Idempotency key: resubmitting the same work with this key reuses the job.",
)
@click.option("--priority", type=int, default=0, help="Job priority; higher runs first.")
@click.option("--retries", type=click.IntRange(0, 1000), help="Number of times to retry a failed task.")
@click.option("--timeout", type=click.FloatRange(min=0), help="Time limit per task, in seconds.")
@click.option("--cpus", type=click.FloatRange(min=0), help="CPU cores per task.")
@size_option("--memory", "Memory limit per task, e.g. 500M (MB) or 500Mi (MiB).")
@size_option("--disk", "Disk limit per task, e.g. 500M.")
@click.option(
    "--tag", multiple=True, metavar="KEY=VALUE", help="Run only on nodes with this tag. Repeatable."
)
@click.option(
    "--resource",
    multiple=True,
    metavar="NAME=UNITS",
    help="Resource to reserve for each task, e.g. gpu=1. Repeatable.",
)
@click.option(
    "--requirements",
    type=click.Path(path_type=Path),
    help="Install the packages in this pip requirements file.",
)
@click.option(
    "--working-dir", type=click.Path(path_type=Path), help="Upload this folder as the working directory."
)
@click.option("--env", multiple=True, metavar="KEY=VALUE", help="Set an environment variable. Repeatable.")
@output_option
@mesh_options
def submit_command(
    words: tuple[str, ...],
    is_command: bool,
    is_attached: bool,
    shows_output: bool,
    as_json: bool,
    name: str,
    word: str,
    priority: int,
    output: Path | None,
    home: Path | None,
    mesh: str,
    **wishes: Any,
) -> int:
    """Run a script (.py), a workflow (.json, .toml) or, with --command, a program in the mesh.

    A script's output is printed here. Output of the tasks it submits goes to standard error, prefixed with
    the task name. The job keeps running if this computer sleeps or disconnects. Exits with 1 if the job
    failed.
    """
    if not words:
        raise click.UsageError("name a file to run, or a program after --command --")
    options = _options(wishes)
    from swarm.client.connection.idempotency import name_work
    from swarm.client.jobs.graphs import new_job

    submission = _Prepared(words, is_command, options, shows_output)
    started = time.monotonic()
    with connect(home, mesh, "swarm submit") as opened:
        job: ClientJob = new_job(opened, name or submission.name, is_session=False, priority=priority)
        kept = submission.fill(job)
        if word:
            name_work(job, word)
        job.on_output.append(output_writer(as_json))
        opened.start_job(job, with_output=is_attached and (shows_output or submission.is_script))
        if not is_attached:
            opened.wait_accepted(job)
            show_left(job, job.builder.task_count(), as_json)
            return 0
        try:
            _wait(opened, job, kept)
        except KeyboardInterrupt:
            from swarm.core.errors import SwarmError

            with contextlib.suppress(SwarmError, TimeoutError):
                opened.call("cancel", {"job": job.job}, CANCEL_TIMEOUT_S)
                click.echo("swarm: the job is cancelled; --detach leaves a job behind", err=True)
            raise
        if job.state == "failed" and job.error is None and (as_json or output is not None):
            kept = {key: future for key, future in kept.items() if future.done() and not future.failure()}
        elif job.state != "done":
            kept = {}
        results = _results(opened, job, kept, output) if kept else {}
        return _report(job, results, time.monotonic() - started, as_json, submission.is_script)


class _Prepared:
    """What is submitted, checked before any node is asked."""

    def __init__(
        self, words: tuple[str, ...], is_command: bool, options: dict[str, Any], shows_output: bool
    ) -> None:
        self.is_script = not is_command and words[0].endswith((".py", ".pyw"))
        self.name = Path(words[0]).name
        """of the job if it is given none; a workflow may have one of its own"""
        self._words = words
        self._options = options
        self._is_command = is_command
        self._payload: dict[str, object] = {}
        if self.is_script:
            from swarm.client.specs.scripts import script_payload
            from swarm.client.task_output import OUTPUT_VARIABLE

            self._payload = script_payload(Path(words[0]), list(words[1:]))
            if shows_output:
                self._payload["env"] = {OUTPUT_VARIABLE: "1"}
        elif not is_command:
            from swarm.client.jobs.graphs import read_graph

            if not words[0].endswith((".json", ".toml", ".json.gz")):
                raise click.UsageError(
                    f"{words[0]!r} is no script (.py), no workflow (.json, .toml); a program needs --command"
                )
            if len(words) > 1:
                raise click.UsageError(f"a workflow takes no arguments: leave out {words[1]!r}")
            read_graph(words[0])
            self.name = ""

    def fill(self, job: ClientJob) -> dict[Hashable, BaseFuture[Any]]:
        """Add the tasks to a job and return the futures whose results are wanted, by name."""
        from swarm.client.jobs.graphs import add_graph
        from swarm.client.specs.options import make_options
        from swarm.client.specs.tasks import program

        if self.is_script:
            future = job.builder.add_script(
                self.name, self._payload, make_options(**{"cpus": 0, **self._options})
            )
            job.is_complete = True
            return {self.name: future}
        if self._is_command:
            future = job.builder.add_task(program(list(self._words), stream=True, **self._options))
            job.is_complete = True
            return {self.name: future}
        return add_graph(job, self._words[0], (), self._options)


def _options(wishes: dict[str, Any]) -> dict[str, Any]:
    from swarm.client.specs.options import make_options

    named = {
        "retries": wishes["retries"],
        "timeout_s": wishes["timeout"],
        "cpus": wishes["cpus"],
        "memory": wishes["memory"],
        "disk": wishes["disk"],
        "tags": wishes["tag"] or None,
        "resources": wishes["resource"] or None,
        "environment": _environment(wishes),
    }
    options = {key: value for key, value in named.items() if value is not None}
    make_options(**options)
    return options


def _environment(wishes: dict[str, Any]) -> dict[str, Any] | None:
    variables = dict([word.partition("=")[::2] for word in wishes["env"]])
    wrong = [word for word in wishes["env"] if word.find("=") < 1]
    if wrong:
        raise click.UsageError(f"--env {wrong[0]!r} is not of the form KEY=VALUE")
    named = {
        "requirements": wishes["requirements"],
        "working_dir": wishes["working_dir"],
        "env_vars": variables,
    }
    return {key: value for key, value in named.items() if value} or None


def _wait(opened: Mesh, job: ClientJob, kept: dict[Hashable, BaseFuture[Any]]) -> None:
    from swarm.client.progress import Progress

    if job.builder.task_count() > 1:
        with Progress(list(kept.values()), job):
            opened.follow(job)
    else:
        opened.follow(job)


def _results(
    opened: Mesh, job: ClientJob, kept: dict[Hashable, BaseFuture[Any]], output: Path | None
) -> dict[str, object]:
    """Return what the kept futures hold, and save it when asked to."""
    values: dict[str, object] = {}
    rows: list[dict[str, Any]] = []
    for key, future in kept.items():
        names = job.builder.output_names(future.task)
        names = names if len(names) > 1 else ("",)
        loaded: dict[str, object] = {}
        for position, name in enumerate(names):
            data, encoding = opened.fetch_output(job.job, future.task, position)
            row = {"task": future.task, "output": position, "name": f"{key}{'-' if name else ''}{name}"}
            rows.append({**row, "data": data, "encoding": encoding})
            loaded[name] = load_bytes(data, encoding)
        values[str(key)] = loaded[""] if names == ("",) else loaded
    if output is not None:
        save_results(rows, output)
    return values


def _report(job: ClientJob, results: dict[str, object], wall_s: float, as_json: bool, is_script: bool) -> int:
    for error in list(job.failures.values())[:1]:
        text = str(error)
        click.echo(f"swarm: {text.partition(chr(10))[0] if is_script else text}", err=True)
    if job.state != "done" and not job.failures:
        say_why_not_done(job)
    if as_json:
        shown = {} if is_script else to_json(results)
        print_json({**end_of(job), "wall_s": round(wall_s, 3), "results": shown})
    elif job.state == "done" and not is_script and len(results) == 1:
        value = next(iter(results.values()))
        if not is_nothing(value):
            click.echo(text_of(value))
    return exit_code(job)
