"""`swarm run`: a command on chosen nodes at once, their output side by side."""

from __future__ import annotations

import contextlib
import shlex
import signal
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.jobs.following.follow import STEP_S, Follower
from swarm.cli.jobs.following.terminal import write_stream
from swarm.cli.selection import check_selection, choose_nodes, node_options
from swarm.cli.shared import Duration, complain, connect, json_option, mesh_options, print_json
from swarm.cli.text import printable
from swarm.client.console.task_output import LineCutter

if TYPE_CHECKING:
    from swarm.core.errors import SwarmError

CANCEL_TIMEOUT_S = 5.0


@click.command("run")
@node_options
@click.option("--timeout", type=Duration(), default=0.0, help="Time limit per node, e.g. 90s or 1h30m.")
@click.option(
    "--cwd", metavar="DIR", default="", help="Run in this directory; `.` is the home of each node's user."
)
@click.option("--lasting", is_flag=True, help="Run in your lasting folder on each node.")
@mesh_options
@json_option
@click.option(
    "--events", "as_events", is_flag=True, help="Print start, output and exit events as JSON lines."
)
@click.argument("command", metavar="-- COMMAND...", nargs=-1, type=click.UNPROCESSED)
def run_command(
    everywhere: bool,
    selected: tuple[str, ...],
    timeout: float,
    cwd: str,
    lasting: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
    as_events: bool,
    command: tuple[str, ...],
) -> int:
    """Run COMMAND on the selected nodes now, prefixing each output line with the node name.

    It runs in an empty temporary directory. A relative --cwd is below the home directory, as for `swarm cp`.

    It starts at most once on each node. A node counts as failed if it is lost meanwhile or runs no tasks, or
    if some of its output does not arrive.

    Failures are reported with their exit code or signal. Exits with the highest exit code of all nodes.
    """
    words = _words(command, cwd, lasting)
    check_selection(everywhere, selected)
    from swarm.client.jobs.graphs import new_job
    from swarm.client.node_calls import NodeCalls, command_on
    from swarm.core.errors import SwarmError

    with connect(home, mesh, "swarm run") as opened:
        nodes = choose_nodes(opened.nodes(), selected)
        job = new_job(opened, f"run {command[0]}", is_session=False, on_error="continue")
        calls = NodeCalls(opened, timeout)
        reasons = calls.submit_each(
            nodes,
            lambda node: job.builder.add_task(command_on(node, words, timeout_s=timeout)),
        )
        refusals = [(str(node["name"]), reasons[node["id"]]) for node in nodes if node["id"] in reasons]
        futures = dict(calls.open)
        names = {futures[node["id"]].task: str(node["name"]) for node in nodes if node["id"] in futures}
        printer = EventPrinter(names) if as_events else PrefixPrinter(names, as_json)
        if not futures:
            return _report("failed", names, {}, refusals, as_json, printer)
        follower = Follower(job, printer.take)

        def step(_ended: dict[str, SwarmError | None]) -> None:
            follower.drain(0.0 if job.is_finished() else STEP_S)
            if isinstance(printer, EventPrinter):
                printer.look(lambda: [futures[node].task for node in calls.running()])

        try:
            with follower.following():
                errors = {futures[node].task: error for node, error in calls.run_commands(job, step).items()}
                follower.drain()
        except KeyboardInterrupt:
            with contextlib.suppress(SwarmError, TimeoutError):
                opened.call("cancel", {"job": job.job}, CANCEL_TIMEOUT_S)
            raise
        printer.finish()
        state = job.state if job.is_finished() else "failed" if any(errors.values()) else "done"
    code = _report(state, names, errors, refusals, as_json, printer)
    if not cwd and not lasting and any([_misses_file(error, command) for error in errors.values() if error]):
        complain("the command ran in an empty directory; `--cwd .` runs it where `swarm cp` puts files")
    return code


def _words(command: tuple[str, ...], cwd: str, lasting: bool) -> list[str]:
    """Return what runs a command in the chosen directory; raises UsageError."""
    if not command:
        raise click.UsageError("name a command after --, for example: swarm run --all -- uptime")
    if lasting and cwd:
        raise click.UsageError("--lasting and --cwd both name the directory; leave one out")
    if lasting:
        from swarm.folders import LastingFolder

        return LastingFolder().command(list(command))
    return ["sh", "-c", in_directory('exec "$@"', cwd), "sh", *command] if cwd else list(command)


def _misses_file(error: SwarmError, command: tuple[str, ...]) -> bool:
    """Return whether a command seems to have failed for lack of a file that it names by a relative path."""
    lines = [line for line in str(error).splitlines() if "No such file" in line or "not found" in line]
    paths = [word for word in command[command[0][:2] != "./" :] if word and word[0] not in "/-~"]
    return any([path in line for line in lines for path in paths])


def in_directory(command: str, directory: str) -> str:
    """Return a line of shell that runs in a directory; a relative one is below the user's home."""
    if not directory:
        return command
    place = "." if directory == "~" else directory.removeprefix("~/") or "."
    return f"{'' if place.startswith('/') else 'cd && '}cd -- {shlex.quote(place)} || exit\n{command}"


class PrefixPrinter(LineCutter):
    """Prints output of several nodes line by line, each with its node's name.

    Args:
        names: of the node for each task.
        to_stderr: keep stdout for JSON.
    """

    def __init__(self, names: dict[int, str], to_stderr: bool = False) -> None:
        self._names = names
        self._width = max([len(name) for name in names.values()], default=0)
        self._to_stderr = to_stderr
        super().__init__(self._print)

    def _print(self, task: int, stream: int, line: bytes) -> None:
        name = printable(self._names.get(task, "?")).ljust(self._width)
        write_stream(2 if self._to_stderr else stream, f"{name} | ".encode() + line + b"\n")


class EventPrinter:
    """Prints what the command does on each node as lines of JSON; bytes that are no text are base64.

    Each process has one start, then its output, and one exit. It has begun when the mesh says that it runs,
    or at the latest when it says something or ends; a node where none began has an exit only.

    Args:
        names: of the node for each task.
    """

    def __init__(self, names: dict[int, str]) -> None:
        self._names = names
        self._waiting = dict(names)

    def start(self, task: int) -> None:
        """Print that the command runs, if that was not said yet."""
        name = self._waiting.pop(task, None)
        if name is not None:
            print_json({"event": "start", "node": name})

    def look(self, running: Callable[[], list[int]]) -> None:
        """Print where the command has begun, given the tasks that run; ask only while that is open."""
        if self._waiting:
            for task in running():
                self.start(task)

    def take(self, task: int, _attempt: int, stream: int, data: bytes) -> None:
        """Print new output."""
        self.start(task)
        print_json({"event": "output", "node": self._names.get(task, "?"), "stream": stream, "data": data})

    def finish(self) -> None:
        """Nothing is held back."""

    def end(self, task: int, error: SwarmError | None, row: dict[str, object]) -> None:
        """Print how the command ended on a node."""
        if error is None or _signal_of(error) is not None or _exit_code_of(error) is not None:
            self.start(task)  # it surely ran
        print_json({"event": "exit", **row})


def exit_code_of(error: SwarmError) -> int:
    """Return the exit code of a failed program, as shells have it: 128 and its number for a signal.

    It is 1 when the program ended in another way.
    """
    name = _signal_of(error)
    if name is not None:
        number = name.removeprefix("signal ")  # some have no name
        return 128 + (int(number) if number.isdecimal() else int(getattr(signal, name, 0)))
    return min(_exit_code_of(error) or 1, 255)


def how_ended(error: SwarmError) -> str:
    """Return in a line how a program ended, or why there is no such thing to tell."""
    if _signal_of(error) is not None:
        return f"was killed by {_signal_of(error)}"
    code = _exit_code_of(error)
    return str(error).partition("\n")[0] if code is None else f"exited with {code}"


def _signal_of(error: SwarmError | None) -> str | None:
    return getattr(error, "signal", None)


def _exit_code_of(error: SwarmError) -> int | None:
    return getattr(error, "exit_code", None)


def _report(
    state: str,
    names: dict[int, str],
    errors: dict[int, SwarmError | None],
    refusals: list[tuple[str, str]],
    as_json: bool,
    printer: PrefixPrinter | EventPrinter,
) -> int:
    worst = 1 if state == "cancelled" or refusals else 0
    rows: list[dict[str, object]] = []
    for task, name in names.items():
        error = errors[task]
        code = 0 if error is None else exit_code_of(error)
        worst = max(worst, code)
        rows.append({"node": name, "code": code, "signal": _signal_of(error)})
        if isinstance(printer, EventPrinter):
            printer.end(task, error, rows[-1])
        elif error is not None:
            complain(f"{name}: {how_ended(error)}")
    for name, reason in refusals:
        rows.append({"node": name, "code": 1, "signal": None})
        complain(f"{name}: {reason}")
        if isinstance(printer, EventPrinter):
            print_json({"event": "exit", **rows[-1]})
    if as_json and isinstance(printer, PrefixPrinter):
        print_json({"state": state, "code": worst, "nodes": rows})
    return worst
