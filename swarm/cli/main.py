"""The command `swarm`: finds the command meant, runs it, and turns errors into one line and an exit code.

Exit codes: 0 fine, 1 the job or command failed, 2 wrong usage, 3 no mesh or node reachable, 4 not
allowed, 130 interrupted. ``swarm --help`` imports click, this module, and the entry points of other packages.
"""

from __future__ import annotations

import contextlib
import errno
import importlib
import io
import os
import re
import sys
import warnings
from typing import TYPE_CHECKING, Any, Final, NoReturn

import click

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

FAILED: Final = 1
WRONG_USAGE: Final = 2
UNREACHABLE: Final = 3
NOT_ALLOWED: Final = 4
INTERRUPTED: Final = 130

SECTIONS: Final = {
    "Get started": {
        "join": ("swarm.cli.node.join", "Start a node and join or create a mesh."),
        "invite": ("swarm.cli.node.join", "Print an invitation to this mesh."),
        "status": ("swarm.cli.status.summary", "Show this node and its mesh."),
        "nodes": ("swarm.cli.status.nodes", "List the nodes of the mesh."),
        "dashboard": ("swarm.cli.dashboard.command", "Show the mesh in a browser."),
        "top": ("swarm.cli.status.top", "Watch the nodes and jobs in the terminal."),
        "doctor": ("swarm.cli.doctor.command", "Diagnose network problems."),
    },
    "Run work": {
        "python": ("swarm.cli.tools.python", "Run a Python program here, and let the mesh help its pools."),
        "submit": ("swarm.cli.submit.command", "Run a script, workflow or command."),
        "map": ("swarm.cli.submit.map", "Run a command for each of many files, numbers or lines."),
        "make": ("swarm.cli.tools.make", "Run make here, and let the mesh help with its recipes."),
        "run": ("swarm.cli.run", "Run a command on selected nodes now."),
        "cron": ("swarm.cli.fleet.lasting", "Run commands on a schedule."),
        "service": ("swarm.cli.services", "Keep a command running, or start this node at boot."),
    },
    "Follow and manage jobs": {
        "jobs": ("swarm.cli.jobs.listing", "List jobs."),
        "job": ("swarm.cli.jobs.listing", "Show a job and its tasks."),
        "logs": ("swarm.cli.jobs.logs", "Show the output of a job or task."),
        "results": ("swarm.cli.jobs.results", "Show or save the results of a job."),
        "ps": ("swarm.cli.status.running", "List the tasks and stored bytes of each node."),
        "stack": ("swarm.cli.status.running", "Show the Python stack of running tasks."),
        "debug": ("swarm.cli.jobs.debug", "Run a failed task on this computer, in a debugger."),
        "attach": ("swarm.cli.jobs.attach", "Reattach to a detached job."),
        "cancel": ("swarm.cli.jobs.cancel", "Cancel a job or task."),
        "retry": ("swarm.cli.jobs.retry", "Rerun the tasks that did not succeed."),
        "suspend": ("swarm.cli.jobs.suspend", "Suspend a job or task."),
        "continue": ("swarm.cli.jobs.suspend", "Continue a suspended job or task."),
        "rm": ("swarm.cli.jobs.remove", "Delete the results and logs of ended jobs."),
        "actors": ("swarm.cli.actors", "List or stop actors and long-lived processes."),
    },
    "Files and remote access": {
        "cp": ("swarm.cli.deploy.copy", "Copy files to or from selected nodes."),
        "fs": ("swarm.cli.fs", "Keep files in the mesh."),
        "rsh": ("swarm.cli.tools.rsh", "Run a command or a shell on a node, as ssh does."),
        "forward": ("swarm.cli.tools.rsh", "Forward local TCP ports to a node."),
        "9p": ("swarm.cli.ninep.command", "Serve the mesh as files in the 9P protocol."),
    },
    "Control this node": {
        "pause": ("swarm.cli.policy", "Pause computing on this node."),
        "resume": ("swarm.cli.policy", "Resume computing on this node."),
        "policy": ("swarm.cli.policy", "Show or change when this node computes."),
        "leave": ("swarm.cli.node.leave", "Finish running tasks, then stop this node."),
        "stop": ("swarm.cli.node.leave", "Stop this node immediately."),
        "uninstall": ("swarm.cli.node.uninstall", "Remove this node and all that was installed for it."),
        "events": ("swarm.cli.status.events", "Show this node's recent events."),
    },
    "Manage the mesh": {
        "login": ("swarm.cli.node.join", "Use a mesh as a client, without starting a node."),
        "image": ("swarm.cli.node.image", "Prepare a card or a minimal system that joins at boot."),
        "admit": ("swarm.cli.node.pairing", "Admit a device by its pairing code."),
        "key": ("swarm.cli.node.keys", "List or rotate the mesh keys, or install an SSH key."),
        "upgrade": ("swarm.cli.fleet.maintenance", "Upgrade the nodes one at a time."),
        "reboot": ("swarm.cli.fleet.maintenance", "Reboot the machines of selected nodes."),
        "poweroff": ("swarm.cli.fleet.maintenance", "Power off the machines of selected nodes."),
        "credit": ("swarm.cli.status.credit", "Show what each node has contributed."),
        "up": ("swarm.cli.node.join", "Run a temporary mesh on this host."),
    },
    "Run programs written for other systems": {
        "spark-submit": ("swarm.cli.spark", "Run a PySpark program, without Java."),
        "hadoop": ("swarm.cli.hadoop", "Run Hadoop streaming jobs and file commands, without Java."),
        "storm": ("swarm.cli.storm", "Run Storm topologies of streamparse projects, without Java."),
        "mpirun": ("swarm.cli.tools.mpirun", "Run an MPI program on reserved cores."),
        "cc": ("swarm.cli.tools.cc", "Run a build whose C and C++ files the nodes compile."),
        "rain": ("swarm.cli.rain.command", "Start and stop clusters for Rain programs."),
        "deploy": ("swarm.cli.deploy.program", "Run a Constellation program."),
    },
}
"""The commands by purpose, everyday ones first: each one's module, and its line in `swarm --help`."""

COMMANDS: Final = {name: row for section in SECTIONS.values() for name, row in section.items()}
COMMANDS["mpiexec"] = COMMANDS["mpirun"]  # an alias, which the help leaves out

SENDING: Final = ("submit", "map", "run", "cron", "service", "hadoop", "mpirun", "mpiexec", "attach", "retry")
"""The commands that send the user's code and packages to nodes, rather than run it in this process."""
_PATH_OPTION: Final = "--allow-missing-path"
"""Stands for ``--allow-missing=PATH``. If click knew that a value may follow, it would take the script."""


class Interrupted(Exception):
    """The user pressed Ctrl-C; stands for KeyboardInterrupt, after which click prints an empty line."""


PLUGINS: Final = "swarm.commands"
"""The entry points by which other packages add commands: a click command under the name of the command."""


def plugins() -> dict[str, EntryPoint]:
    """Return the entry points of commands that are not our own, by name."""
    from importlib.metadata import entry_points

    found = {point.name: point for point in entry_points(group=PLUGINS) if point.name not in COMMANDS}
    return dict(sorted(found.items()))


def load_plugin(point: EntryPoint) -> click.Command:
    """Return the command of an entry point.

    Raises:
        ClickException: it cannot be loaded; names it and why.
    """
    try:
        command = point.load()
    except (ImportError, AttributeError) as error:
        raise click.ClickException(f"the command {point.name!r} ({point.value}) is broken: {error}") from None
    if not isinstance(command, click.Command):
        raise click.ClickException(
            f"the command {point.name!r} ({point.value}) is broken: it is not a click command"
        )
    return command


class LazyGroup(click.Group):
    """Imports a command's module when the command is called; those of other packages stand after our own."""

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:
            raise Interrupted from None
        except BaseExceptionGroup as raised:  # trio wraps what ends it
            from swarm.home.start_report import first_error

            error = first_error(raised)
            raise (Interrupted() if isinstance(error, KeyboardInterrupt) else error) from None

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands, in the order of the help."""
        return [*COMMANDS, *plugins()]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Load the command of a name; None if there is none."""
        if cmd_name not in COMMANDS:
            point = plugins().get(cmd_name)
            return None if point is None else load_plugin(point)
        identifier = cmd_name.replace("-", "_").replace("9", "nine")
        command = getattr(importlib.import_module(COMMANDS[cmd_name][0]), f"{identifier}_command")
        assert isinstance(command, click.Command), f"{cmd_name}_command is a click command"
        if not hasattr(os, "fork"):
            from swarm.cli.windows_words import expand_path_parameters

            expand_path_parameters(command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the name, the command and the remaining words."""
        name = args[0] if args else ""
        if name and name not in COMMANDS and not name.startswith("-"):
            from difflib import get_close_matches

            others = plugins()
            if name not in others:
                close = get_close_matches(name, [*COMMANDS, *others], 1)
                cure = f"did you mean {close[0]!r}?" if close else "see `swarm --help`"
                raise click.UsageError(f"no such command {name!r}; {cure}", ctx)
        found, command, words = super().resolve_command(ctx, args)
        if command is not None and any([_PATH_OPTION in option.opts for option in command.params]):
            end = words.index("--") if "--" in words else len(words)
            words[:end] = [re.sub("^--allow-missing=", f"{_PATH_OPTION}=", word) for word in words[:end]]
        return found, command, words

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands in the help, by purpose."""
        sections = {
            title: {name: text for name, (_, text) in rows.items()} for title, rows in SECTIONS.items()
        }
        for name, point in plugins().items():
            try:
                text = load_plugin(point).get_short_help_str(limit=100)
            except click.ClickException as error:
                text = error.format_message()
            sections.setdefault("Commands of other packages", {})[name] = text
        width = max([len(name) for name in COMMANDS])  # one column for all sections
        for title, rows in sections.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), text) for name, text in rows.items()])


def _print_version(ctx: click.Context, _parameter: click.Parameter, is_asked: bool) -> None:
    if not is_asked or ctx.resilient_parsing:
        return
    from swarm.version import __version__, is_compiled, why_pure

    python = ".".join([str(number) for number in sys.version_info[:3]])
    click.echo(f"swarm {__version__}, compiled: {'yes' if is_compiled() else 'no'}, Python {python}")
    if reason := why_pure():
        click.echo(f"not compiled because {reason}")
    ctx.exit()


@click.command(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"]},
    help="Run jobs on a peer-to-peer cluster of your own computers.",
    epilog=(
        "Run `swarm join` on each computer; the first one prints an invitation for the others. Exit "
        "codes: 0 success, 1 the job or command failed, 2 usage error, 3 no mesh or node reachable, 4 "
        "permission denied, 130 interrupted."
    ),
)
@click.option(
    "--version",
    is_flag=True,
    expose_value=False,
    is_eager=True,
    callback=_print_version,
    help="Show the version, the build type and the Python version.",
)
@click.pass_context
def cli(ctx: click.Context) -> None:
    """See `help`."""
    if ctx.invoked_subcommand in SENDING:
        from swarm.packages.active import following_shell

        ctx.with_resource(following_shell())


def main(arguments: list[str] | None = None) -> NoReturn:
    """Run the command line and exit with its code.

    Args:
        arguments: as in ``sys.argv[1:]``, which is the default.
    """
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")  # results and names may be no text of this terminal
    codes: list[int] = []
    is_sending = arguments is None and len(sys.argv) > 1 and sys.argv[1] in SENDING
    if is_sending and "atexit" not in sys.modules:  # so this handler is the last to run
        import atexit

        atexit.register(_skip_teardown, codes)
    code = run(arguments)
    try:
        sys.stdout.flush()
    except OSError as error:
        code = code or _give_up_output(error)
    codes.append(code)
    sys.exit(code)


def _skip_teardown(codes: list[int]) -> None:
    """Exit with a command's code, if it has one, without freeing hundreds of modules object by object."""
    for code in codes:
        with contextlib.suppress(OSError, ValueError, AttributeError):  # Python reports a broken stream
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(code)


def _give_up_output(error: OSError) -> int:
    """Drop what stdout cannot take, and say why unless nobody reads it any more; return the exit code."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    if isinstance(error, BrokenPipeError):
        return FAILED
    return complain(f"cannot write the output: {error.strerror}", FAILED)


def run(arguments: list[str] | None = None) -> int:
    """Run the command line and return its exit code; errors and warnings are one line on stderr."""
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("default", module=r"swarm\.home\.gaps")
            warnings.showwarning = _show_warning
            value = cli.main(arguments, prog_name="swarm", standalone_mode=False, windows_expand_args=False)
    except (Interrupted, KeyboardInterrupt, click.exceptions.Abort):
        if sys.stderr.isatty():
            click.echo(err=True)  # behind the ^C that the terminal shows
        return complain("interrupted", INTERRUPTED)
    except click.exceptions.NoArgsIsHelpError as error:
        error.show()
        return WRONG_USAGE
    except click.ClickException as error:
        where = error.ctx.command_path if isinstance(error, click.UsageError) and error.ctx else "swarm"
        hint = f" (see `{where} --help`)" if isinstance(error, click.UsageError) else ""
        return complain(f"{_in_plain_words(error.format_message())}{hint}", WRONG_USAGE)
    except BrokenPipeError as error:
        return _give_up_output(error)
    except Exception as error:  # noqa: BLE001 - what is no error of ours is raised again
        return _explain(error)
    return value if isinstance(value, int) else 0


def _in_plain_words(message: str) -> str:
    """Return a message of click without its names of number types."""
    for types, plain in (
        (("float range", "float"), "not a number"),
        (("integer range", "integer"), "not a whole number"),
    ):
        for name in types:
            message = message.replace(f"is not a valid {name}.", f"is {plain}.")
    return message


def _show_warning(message: Warning | str, category: type[Warning], *place: Any, **_: Any) -> None:
    if issubclass(category, UserWarning):
        complain(str(message), 0)
    else:
        sys.stderr.write(warnings.formatwarning(message, category, *place[:2]))


def complain(message: str, code: int) -> int:
    """Say on stderr what is wrong, and return the exit code."""
    from swarm.cli.text import printable_lines

    click.echo(f"swarm: {printable_lines(message)}", err=True)
    return code


def _explain(error: Exception) -> int:
    """Print an error that swarm raised on purpose in one line; anything else is a bug and is shown whole."""
    from swarm.core.errors import SwarmError

    if isinstance(error, SwarmError):
        return complain(str(error), code_of(error))
    if isinstance(error, TimeoutError):
        return complain(str(error), FAILED)
    if isinstance(error, OSError) and error.errno == errno.ENOSPC:
        return _give_up_output(error)
    raise error


def code_of(error: Any) -> int:
    """Return the exit code that an error of swarm ends the command with."""
    from swarm.core.errors import ConfigError, GraphError, SerializationError, TransportError

    code = getattr(error, "code", None)
    if isinstance(code, int) and 0 < code < 256:
        return code
    if type(error).__name__ == "NotAllowed":
        return NOT_ALLOWED
    if isinstance(error, (ConfigError, GraphError, SerializationError)):
        return WRONG_USAGE
    if isinstance(error, TransportError):
        return UNREACHABLE
    return FAILED


if __name__ == "__main__":
    main()
