"""Scheduled and lasting commands: cron add, list, refresh, remove; service run, ps, refresh, stop."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import shlex
import shutil
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.fleet.scheduled_runs import project_of_runs, submit_run_command, submitting_words
from swarm.cli.jobs.detached.schedule_jobs import SUBMITS, forget_runs
from swarm.cli.shared import (
    C,
    Duration,
    complain,
    connect,
    json_option,
    mesh_options,
    print_json,
    print_outcome,
    size_option,
    with_options,
)
from swarm.cli.submit.options import follow_settings, variables_in
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import printable
from swarm.trees.walk import absolute

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.fleet.commands import Command
    from swarm.fleet.schedules import Schedule

COMPARED_MAX = 64
CLOCK_OFF_S = 120
YEAR_S = 366 * 86_400
_OPERATOR = re.compile(r"&&|\|\||[12&]?>>\S*|[12&]>\S*|[<>][/~&]\S+")
_MAYBE_OPERATORS = ("|", ">", "<", "&")
"""Programs such as cut, tr and expr also take these as arguments."""


def command_options(command: C) -> C:
    """Add the options that say where and how COMMAND runs; see :func:`_read_command`."""
    options = [
        click.option(
            "--tag",
            multiple=True,
            metavar="KEY[=VALUE]",
            help="Run only on nodes with this tag, such as node=attic. Repeatable.",
        ),
        click.option("--cpus", type=click.FloatRange(min=0), help="CPU cores to reserve (default: none)."),
        size_option("--memory", "Memory to reserve and not to exceed, e.g. 500M."),
        click.option(
            "--env", multiple=True, metavar="KEY[=VALUE]", help="Set a variable, or send yours. Repeatable."
        ),
        click.option(
            "--with",
            "shared",
            multiple=True,
            type=click.Path(path_type=Path),
            metavar="FILE",
            help="Send this file or directory even if it would be left out. Repeatable.",
        ),
        mesh_options,
        json_option,
        click.argument("command", metavar="-- COMMAND...", nargs=-1, type=click.UNPROCESSED),
    ]
    return with_options(options, command)


def _check_command(name: str, words: tuple[str, ...]) -> None:
    """Raise UsageError for a name or a command that cannot work."""
    from swarm.registry.records import BadService, check_id

    try:
        check_id(name)
    except BadService:
        raise click.UsageError(
            f"{name!r} is not a valid name; write 1 to 30 characters, no spaces, ':', '/' or a leading '.'"
        ) from None
    if not words or not words[0]:
        raise click.UsageError("name a command after --, for example: -- sh -c 'date >> dates'")
    program = words[0]
    # A line of a crontab in quotes would fail only when it is due, with nobody watching.
    if len(words) == 1 and " " in program and not shutil.which(program):
        raise click.UsageError(f"no shell splits the command, so write: -- sh -c {shlex.quote(program)}")
    _check_operators(words)


def _read_command(given: dict[str, Any], root: Path) -> tuple[Command, dict[str, Any]]:
    """Return the command and the options of its process, given the folder that it takes along."""
    from swarm.client.project.options import project_options
    from swarm.fleet.commands import Command
    from swarm.folders import LastingFolder

    project = project_options(given["shared"], given["env"])
    given["shared"] = [*given["shared"], *map(Path, project.with_words())]
    variables = {**project.variables, **variables_in(given["env"])}
    # The command may be a client, whose own tasks then get the same.
    reuse = given.get("reuse") is not False and (project.reuse or bool(given.get("reuse")))
    shared = [os.path.relpath(path, root) for path in given["shared"] if absolute(path).is_relative_to(root)]
    env = [f"{name}={value}" for name, value in variables.items()]
    variables |= project.as_variable({"with": shared, "env": env, "reuse": reuse})
    tags = list(given["tag"]) or project.task_defaults.get("tags")
    options = {"tags": tags, "cpus": given["cpus"], "memory": given["memory"]}
    command = Command(list(given["command"]), variables, LastingFolder())
    return command, {key: value for key, value in options.items() if value}


def _check_operators(words: tuple[str, ...]) -> None:
    """Refuse a word that only a shell would understand, and warn of one that may be meant for a shell."""
    if Path(words[0]).name == "ssh":  # it hands its words to a shell
        return
    sure = [word for word in words if _OPERATOR.fullmatch(word)]
    found = sure or [word for word in words if word in _MAYBE_OPERATORS]
    line = " ".join([word if word in (*sure, *_MAYBE_OPERATORS) else shlex.quote(word) for word in words])
    if found:
        fact = f"no shell reads the command, so {found[0]!r} is only an argument of {words[0]!r}"
        message = f"{fact}; for a shell, write: -- sh -c {shlex.quote(line)}"
        if sure:
            raise click.UsageError(message)
        complain(message)


def _add_files(
    opened: Mesh,
    namespace: str,
    name: str,
    command: Command,
    options: dict[str, Any],
    given: dict[str, Any],
    root: Path,
    needed: Sequence[Path] = (),
) -> list[bytes]:
    """Add the files of a command to its options, named from `root` on, and return its Python sources.

    Raises:
        UsageError: they would replace those of another command that runs.
    """
    from swarm.cli.fleet.library_snapshot import library_snapshot
    from swarm.client.specs.sendable import readable
    from swarm.client.specs.source.source_needs import imports_swarm
    from swarm.fleet import schedules, services
    from swarm.fleet.commands import living
    from swarm.fleet.sent_files import MANIFEST, OWNER_VARIABLE, PROJECT_VARIABLE, digest_at
    from swarm.workspace.project import Workspace

    follow_settings(opened, command.argv, given["env"])
    shared = [absolute(path) for path in given["shared"]]
    with contextlib.chdir(root):
        workspace = Workspace(detached=True, relocate=False)
        for path in [*shared, *needed]:
            workspace.add(path)
        workspace.scan(command.argv, given["env"])
    named = list(workspace.selection.files)
    selection = workspace.snapshot(MANIFEST)
    sources = list(workspace.python_sources().values())
    if namespace == schedules.NAMESPACE and any(map(imports_swarm, sources)):
        selection.files.update(library_snapshot(sources, shared))
    click.get_current_context().meta["workspace"] = workspace  # that file goes with it
    if selection.files:
        here = readable(str(Path.cwd()))
        names = sorted(named, key=lambda one: one.count("/"))[:COMPARED_MAX]
        digests = {f"{command.folder.name}/{file}": digest_at(selection.files[file]) for file in names}
        for row in [*living(opened, services.NAMESPACE), *living(opened, schedules.NAMESPACE)]:
            for path, digest in row["meta"].get("files", {}).items():
                is_own = row["name"] == name or (
                    given.get("is_refresh") and row["meta"].get("folder") == here
                )
                if digests.get(path, digest) != digest and not is_own:
                    raise click.UsageError(
                        f"{row['name']!r} uses another {path.partition('/')[2]!r} in your lasting folder; "
                        f"rename the file, or end {row['name']!r} first"
                    )
        meta = {"files": digests, "folder": here, "snapshot": time.strftime("%Y-%m-%d %H:%M")}
        variables = {OWNER_VARIABLE: f"{namespace}/{name}", PROJECT_VARIABLE: readable(str(root))}
        options.update(environment=selection.environment({"env_vars": variables}), meta=meta)
    for line in workspace.report():
        complain(line)
    return sources


def _as_submission(
    name: str, command: Command, words: list[str], options: dict[str, Any], given: dict[str, Any], root: Path
) -> Command:
    """Return the command that submits a script. Its limits move from the options to that job."""
    limits = [f"--{key}={options.pop(key)}" for key in ("cpus", "memory") if key in options]
    limits += [f"--tag={tag}" for tag in given["tag"]]
    options["meta"] |= {"command": shlex.join(command.argv), SUBMITS: True}
    start = Path.cwd().relative_to(root).as_posix()
    return command._replace(argv=["swarm", "cron", "submit", f"--start={start}", "--", name, *limits, *words])


def _start(
    opened: Mesh,
    namespace: str,
    name: str,
    options: dict[str, Any],
    given: dict[str, Any],
    start: Callable[[], str],
) -> str:
    """Start a service or schedule, in place of the one that is refreshed, and return its pid."""
    from swarm.client.specs.environments import packed_environment
    from swarm.fleet.requests import SavedRequest, note_started
    from swarm.fleet.watching import runners, stop

    parameters = click.get_current_context().params
    if given.get("is_refresh") and (
        rows := [runner for runner in runners(opened, namespace) if runner["name"] == name]
    ):
        # What cannot be sent must show while the old one still runs.
        opened.following.for_program(packed_environment(options.get("environment")))
        if rows[0]["node"] and not parameters["each"]:  # its state is in the lasting folder there
            options["prefer"] = f"node={rows[0]['node']}"
        stop(opened, namespace, (name,), f"swarm {namespace} --help")
    pid = start()
    kept = {key: value for key, value in parameters.items() if key not in ("home", "mesh", "as_json")}
    kept["env"] = [f"{key}={value}" for key, value in variables_in(given["env"]).items()]
    try:
        request = SavedRequest(given["home"], opened.name, namespace, name)
        request.save(pid, kept, opened.shell_settings.current() if opened.shell_settings else {})
        note_started(opened.name, name)
        cure = f"`swarm {namespace} refresh {shlex.quote(name)}` sends them again"
    except OSError as error:
        cure = f"to renew it, end it and start it again ({error.filename}: {error.strerror})"
    if "environment" in options and not given.get("is_refresh"):
        complain(f"{name} holds a snapshot of your files and does not see later changes; {cure}")
    return pid


def _refresh(starter: click.Command, namespace: str, name: str, given: dict[str, Any]) -> int:
    from swarm.fleet.commands import living
    from swarm.fleet.requests import SavedRequest
    from swarm.home.directory import default_home

    os.environ["SWARM_HOME"] = str(default_home().absolute())  # the current folder changes
    given["home"] = given["home"] and given["home"].absolute()
    with connect(given["home"], given["mesh"], f"swarm {namespace}") as opened:
        pid = next((row["pid"] for row in living(opened, namespace) if row["name"] == name), None)
        saved = SavedRequest(given["home"], opened.name, namespace, name).restore(pid)
    saved |= {"shared": list(map(Path, saved["shared"])), "is_refresh": True}
    return int(click.get_current_context().invoke(starter, **saved, **given) or 0)


def _print_rows(rows: list[dict[str, Any]], columns: tuple[str, ...], wide: bool, as_json: bool) -> None:
    if as_json:
        print_json(rows)
    else:
        if any([row.get("snapshot") for row in rows]):
            columns = (*columns[:-1], "snapshot", columns[-1])
        cells = [[row.get(column, "") for column in columns] for row in rows]
        print_table(columns, cells, drop=columns[columns.index("command") : -1], prose="status", wide=wide)


def _stop(namespace: str, names: tuple[str, ...], listing: str, verb: str, given: dict[str, Any]) -> None:
    from swarm.fleet.requests import SavedRequest
    from swarm.fleet.stopping import IGNORED
    from swarm.fleet.watching import stop

    with connect(given["home"], given["mesh"], listing) as opened:
        endings = stop(opened, namespace, names, listing)
    for name in names:
        SavedRequest(given["home"], opened.name, namespace, name).forget()
    troubles: dict[tuple[str, str], list[str]] = {}
    for row, ending in endings:
        if ending in (IGNORED, None):
            text = ending or "may still run, and ends when the mesh reaches it"
            troubles.setdefault((row["name"], text), []).append(row["node"])
    for (name, text), nodes in troubles.items():
        complain(f"{name} on {', '.join(nodes)} {text}")
    if given["as_json"]:
        print_json({verb: names})
    else:
        for name in names:
            if name not in dict(list(troubles)):
                click.echo(f"{name} is {verb}")


@click.group("cron")
def cron_command() -> None:
    """Run commands on a schedule, on any node that is up."""


cron_command.add_command(submit_run_command)


@cron_command.command("add")
@click.argument("name")
@click.argument("expression")
@click.option("--each", is_flag=True, help="Run it on each node, including those that join later.")
@click.option("--time-zone", default="UTC", show_default=True, metavar="ZONE", help="E.g. Europe/Madrid.")
@click.option(
    "--late",
    type=Duration(YEAR_S, 1),
    default="10m",
    show_default=True,
    help="How late a run may still start, if no node was available at its time.",
)
@click.option("--timeout", type=Duration(YEAR_S), default=0.0, help="Time limit per run, e.g. 90s or 1h30m.")
@click.option("--reuse/--no-reuse", default=None, help="Reuse the unchanged tasks of earlier runs' graphs.")
@command_options
def add_command(
    name: str, expression: str, each: bool, time_zone: str, late: float, timeout: float, **given: Any
) -> None:
    """Run COMMAND at the times of a cron EXPRESSION, such as '30 2 * * *' or @hourly.

    Runs do not overlap, and start in your lasting folder on the node. The schedule moves to another node if
    its own is lost.

    If COMMAND is `python SCRIPT` or `python -m MODULE` and uses swarm, each run is a job, and
    `swarm results NAME` saves their files in this folder.
    """
    from swarm.fleet.commands import KEPT, STARTED, UNSTARTABLE
    from swarm.fleet.schedules import NAMESPACE, add, schedule_of
    from swarm.fleet.watching import first_reports, runners

    schedule = schedule_of(expression, time_zone, late)
    _check_command(name, given["command"])
    with connect(given["home"], given["mesh"], "swarm cron") as opened:
        root, needed = (Path.cwd(), []) if each else project_of_runs(opened, given["command"])
        command, options = _read_command(given, root)
        sources = _add_files(opened, NAMESPACE, name, command, options, given, root, needed)
        if not each and (words := submitting_words(opened, command.argv, sources)):
            command = _as_submission(name, command, words, options, given, root)
        is_new = not (
            given.get("is_refresh") or any([row["name"] == name for row in runners(opened, NAMESPACE)])
        )
        if is_new and SUBMITS in options.get("meta", {}):
            forget_runs(opened, name)
        now = time.time()
        start = functools.partial(
            add, opened, name, schedule, time_zone, command, timeout or None, options, each
        )
        pid = _start(opened, NAMESPACE, name, options, given, start)
        dues = []
        for row in runners(opened, NAMESPACE, pid):
            node, told = first_reports(opened, row, (STARTED,))
            if UNSTARTABLE in told:
                complain(
                    f"{node} {told[UNSTARTABLE]}, so runs of {name} will fail there until that is put right"
                )
            if KEPT in told:
                complain(f"on {node}, {told[KEPT]}")
            if STARTED in told:
                due, clock = map(float, told[STARTED].split())
                dues.append(due)
                if abs(clock - time.time()) > CLOCK_OFF_S:
                    complain(f"{name} follows the clock of {node}, which says {schedule.text(clock)}")
    first = min(dues, default=schedule.after(now) or now)
    print_outcome(
        given["as_json"],
        {"name": name, "pid": pid, "next": schedule.text(first)},
        f"{name} first runs at {_local_time(first)}; `swarm logs {name}` shows its output",
    )
    if advice := zone_advice(schedule, time_zone, first):
        complain(advice)


def _local_time(moment: float) -> str:
    return datetime.fromtimestamp(moment, UTC).astimezone().isoformat(timespec="seconds")


def zone_advice(schedule: Schedule, zone: str, first: float) -> str:
    """Return how to follow this computer's time zone, "" if the schedule does in the year after `first`."""
    from swarm.core.errors import ConfigError
    from swarm.exec.ipc.time_zones import zone_variables
    from swarm.fleet.schedules import zone_named

    days = range(int(first), int(first) + YEAR_S, 86_400)
    if all([schedule.text(day) == _local_time(day) for day in days]):
        return ""
    try:
        own = zone_named(zone_variables()["TZ"])
    except ConfigError:  # this computer has only the rule of its zone
        own = "and a name such as Europe/Madrid"
    return (
        f"its times are in {zone_named(zone)}, which is not this computer's time zone; "
        f"for local times, remove it and add it with --time-zone {own}"
    )


@cron_command.command("list")
@wide_option
@mesh_options
@json_option
def list_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List the schedules, with their next and last runs."""
    from swarm.fleet.schedules import MOVED, NAMESPACE
    from swarm.fleet.watching import runners, status_of

    with connect(home, mesh, "swarm cron") as opened:
        nodes = {node["id"]: node for node in opened.nodes()}
        rows = [
            {
                **{key: row[key] for key in ("name", "pid", "node")},
                **row["meta"],
                "status": status_of(opened, row, nodes),
            }
            for row in runners(opened, NAMESPACE)
        ]
    _print_rows(rows, ("name", "pid", "schedule", "node", "command", "status"), wide, as_json)
    for name in [row["name"] for row in rows if MOVED in row["status"] and not as_json]:
        complain(
            f"{name} has moved, and its files have not; `swarm results {name}` fetches those of all nodes"
        )


@cron_command.command("refresh")
@click.argument("name")
@mesh_options
@json_option
def cron_refresh_command(name: str, **given: Any) -> int:
    """Send the files of a schedule again, from the folder in which it was added.

    A run in progress is stopped.
    """
    from swarm.fleet.schedules import NAMESPACE

    return _refresh(add_command, NAMESPACE, name, given)


@cron_command.command("remove")
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@mesh_options
@json_option
def remove_command(names: tuple[str, ...], **given: Any) -> None:
    """Remove schedules, and stop their runs in progress."""
    from swarm.fleet.schedules import NAMESPACE

    _stop(NAMESPACE, names, "swarm cron list", "removed", given)


@click.command("run")
@click.argument("name")
@click.option("--each", is_flag=True, help="Run a copy on each node, including those that join later.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help="Publish this port and pass it to COMMAND as $PORT; 0 picks a free one.",
)
@click.option(
    "--delay", type=Duration(YEAR_S), default="5s", show_default=True, help="Pause before each restart."
)
@command_options
def run_command(name: str, each: bool, port: int | None, delay: float, **given: Any) -> int:
    """Keep COMMAND running, and publish it as the service NAME.

    It runs in your lasting folder on the node, restarts whenever it ends, and moves to another node if its
    own is lost. The exit code is 1 if COMMAND cannot start, or fails within two seconds.
    """
    from swarm.fleet.commands import FAILED, KEPT, STARTED, UNSTARTABLE
    from swarm.fleet.services import NAMESPACE, Service, run
    from swarm.fleet.watching import first_reports, runners, stop

    _check_command(name, given["command"])
    command, options = _read_command(given, Path.cwd())
    with connect(given["home"], given["mesh"], "swarm service") as opened:
        _add_files(opened, NAMESPACE, name, command, options, given, Path.cwd())
        sent = options.get("meta", {}).get("files", {})
        service = Service(name, command, port, max(delay, 0.1), options)
        pid = _start(opened, NAMESPACE, name, options, given, lambda: run(opened, service, each))
        events: list[tuple[str, str]] = []
        failures: dict[str, list[str]] = {}
        for row in runners(opened, NAMESPACE, pid):
            node, reports = first_reports(opened, row, (STARTED, FAILED, UNSTARTABLE))
            event = next((kind for kind in (STARTED, FAILED, UNSTARTABLE) if kind in reports), "")
            events.append((node, event))
            if KEPT in reports:
                complain(f"on {node}, {reports[KEPT]}")
            if event in (FAILED, UNSTARTABLE):
                failures.setdefault(reports[event] + _last_words(opened, row["pid"]), []).append(node)
        outcomes = {event for _, event in events}
        told = "; ".join([f"on {', '.join(nodes)} it {text}" for text, nodes in failures.items()])
        if outcomes == {UNSTARTABLE}:
            stop(opened, NAMESPACE, (name,), "swarm service ps")
            cure = "install the program there, send it with --with, or choose a node with --tag node=NAME"
            was_sent = f"{command.folder.name}/{Path(command.argv[0]).as_posix()}" in sent
            complain(f"{name} does not run: {told}" + ("" if was_sent else f"; {cure}"))
            return 1
    if failures:
        cure = f"`swarm logs {name}` shows its output, and `swarm service stop {name}` ends it"
        complain(f"{name} keeps restarting: {told}; {cure}")
    if given["as_json"]:
        print_json({"name": name, "pid": pid})
    elif outcomes == {STARTED}:
        nodes = ", ".join([node for node, _ in events])
        click.echo(printable(f"{name} runs on {nodes}; `swarm logs {name}` shows its output"))
    elif not failures:
        click.echo(f"{name} is starting; `swarm service ps` shows where, or what it waits for")
    return int(bool(failures))


def _last_words(opened: Mesh, pid: str) -> str:
    """Return the last line that a command wrote to standard error, in parentheses; "" for none."""
    rows = opened.call("logs", {"job": pid})
    text = b"".join([row["data"] for row in rows if row["stream"] == 2]).decode(errors="replace")
    lines = [line.strip() for line in text.splitlines() if line.strip() and not line.startswith("swarm: ")]
    return f" ({lines[-1][:200]})" if lines else ""


@click.command("ps")
@wide_option
@mesh_options
@json_option
def ps_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List the services of `swarm service run`, one line per copy. `swarm logs NAME` shows the output."""
    from swarm.fleet.services import list_copies

    with connect(home, mesh, "swarm service") as opened:
        rows = list_copies(opened)
    _print_rows(rows, ("name", "pid", "node", "address", "command", "status"), wide, as_json)


@click.command("refresh")
@click.argument("name")
@mesh_options
@json_option
def refresh_command(name: str, **given: Any) -> int:
    """Send the files of a service again, from the folder in which it was started, and restart it."""
    from swarm.fleet.services import NAMESPACE

    return _refresh(run_command, NAMESPACE, name, given)


@click.command("stop")
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@mesh_options
@json_option
def stop_command(names: tuple[str, ...], **given: Any) -> None:
    """Stop services of `swarm service run` on all nodes, and wait for that. Their files are kept.

    Each gets SIGTERM, and SIGKILL if it still runs after 10 s.
    """
    from swarm.fleet.services import NAMESPACE

    _stop(NAMESPACE, names, "swarm service ps", "stopped", given)
