"""`swarm python`: run a program on this computer, and its process pools on the mesh."""

from __future__ import annotations

import os
import re
import signal
import site
import sys
from pathlib import Path
from typing import Any

import click

from swarm.cli.text import printable_lines


class _PythonCommand(click.Command):
    """Leaves everything from the first word that is no option of ours to Python."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = 0
        while at < len(args) and args[at].partition("=")[0] in (
            "--workers",
            "--with",
            "--env",
            "--same-python",
        ):
            at += 1 if "=" in args[at] or args[at] == "--same-python" else 2
        is_ours = at >= len(args) or args[at] in ("-h", "--help", "--")
        return super().parse_args(ctx, args if is_ours else [*args[:at], "--", *args[at:]])


@click.command("python", cls=_PythonCommand)
@click.option(
    "--workers",
    type=click.IntRange(1),
    metavar="N",
    help="Run at most N calls of a pool at once, whatever size the program asks for.",
)
@click.option(
    "--with",
    "paths",
    multiple=True,
    type=click.Path(exists=True),
    help="Let workers read a hidden, ignored or private path (repeatable).",
)
@click.option(
    "--env",
    "variables",
    multiple=True,
    metavar="NAME[=VALUE]",
    help="Send a variable to the workers, even a secret (repeatable).",
)
@click.option(
    "--same-python", is_flag=True, help="Run pools only on nodes with the program's version of Python."
)
@click.argument("words", metavar="SCRIPT | -m MODULE | -c CODE [ARGS]...", nargs=-1, type=click.UNPROCESSED)
def python_command(
    workers: int | None,
    same_python: bool,
    paths: tuple[str, ...],
    variables: tuple[str, ...],
    words: tuple[str, ...],
) -> int:
    """Run a Python program on this computer, and its process pools on the mesh.

    multiprocessing.Pool, ProcessPoolExecutor, joblib, Dask and Ray need no change. Workers see the current
    folder. A pool that needs this computer runs here, and one line says why. The exit code is the program's.
    """
    from swarm.exec.runtime.startup import with_startup
    from swarm.packages.active import active, following_shell

    for word in words:
        if re.match(r"-[bBdiOPqsuvx]*[EIS]", word):
            raise click.UsageError(f"leave out {word}: with it, Python does not load swarm")
        if not word.startswith("-") or word[:2] in ("-c", "-m"):
            break
    environment = {**os.environ, **dict([one.split("=", 1) for one in variables if one.find("=") > 0])}
    names = [one.partition("=")[0] for one in variables]
    for name in set(names) - environment.keys():
        raise click.UsageError(f"the variable {name!r} is not set; use --env NAME=VALUE")
    settings: dict[str, Any] = {
        "workers": workers or 0,
        "same_python": same_python,
        "paths": list(map(_inside, paths)),
        "variables": names,
    }
    with following_shell():
        python = active()
        places = python.places_of("swarm")
    if not places and python.minor == sys.version_info.minor:  # as after pipx: the program borrows ours
        settings["libraries"] = [str(Path(__file__).parents[3]), *site.getsitepackages()]
    if "libraries" in settings or any([Path(one, "pools").exists() for one in places]):
        environment.setdefault("PYTHONHASHSEED", "0")  # as on the nodes: a fork keeps the hashes of texts
        environment = with_startup(environment, settings)
    else:
        line = f"running on this computer only: {python.prefix} lacks this release of swarm; install it there"
        click.echo(f"swarm: {printable_lines(line)}", err=True)
    if os.name != "nt":
        os.execve(python.python, [python.python, *words], environment)  # noqa: S606 - the user's program
    import subprocess

    signal.signal(signal.SIGINT, lambda *_: None)  # the program gets it too
    return subprocess.call([python.python, *words], env=environment)


def _inside(path: str) -> str:
    whole = Path(os.path.normpath(Path.cwd() / path))
    if not whole.is_relative_to(Path.cwd()):
        raise click.UsageError(
            f"--with {path} is outside the current folder; run the program from a folder above it"
        )
    return whole.relative_to(Path.cwd()).as_posix()
