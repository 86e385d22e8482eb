"""`swarm python`: run a program on this computer, and let the mesh help its process pools."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Any

import click

from swarm.cli.tools.launcher import launch


class _PythonCommand(click.Command):
    """Leaves everything from the first word that is no option of ours to Python."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        is_flag = {param.opts[0]: param.is_flag for param in self.params if isinstance(param, click.Option)}
        at = 0
        while at < len(args) and args[at].partition("=")[0] in is_flag:
            at += 1 if "=" in args[at] or is_flag[args[at]] else 2
        is_ours = at >= len(args) or args[at] in ("-h", "--help", "--")
        return super().parse_args(ctx, args if is_ours else [*args[:at], "--", *args[at:]])


def _worker_count(_ctx: click.Context, _parameter: click.Parameter, text: str | None) -> int:
    """Return the number given, 0 for none and -1 for all."""
    if text is None or text == "all":
        return -1 if text else 0
    with contextlib.suppress(ValueError):
        if int(text) > 0:
            return int(text)
    raise click.BadParameter(f"{text!r} is not a number of workers; use 1 or more, or `all`")


@click.command("python", cls=_PythonCommand)
@click.option(
    "--workers",
    callback=_worker_count,
    metavar="N|all",
    help="Run N calls of a pool at once, or use all nodes, whatever size the program asks for.",
)
@click.option(
    "--remote",
    is_flag=True,
    help="Send calls to the nodes even where this computer would be faster (or set SWARM_REMOTE=1).",
)
@click.option(
    "--unchecked",
    is_flag=True,
    help="Do not check the nodes' results, and let calls use the network there; such calls may run twice.",
)
@click.option(
    "--with",
    "paths",
    multiple=True,
    type=click.Path(),
    help="Let workers use another folder, or a hidden, ignored or private path (repeatable).",
)
@click.option(
    "--with-temp", is_flag=True, help="Give the program a temporary folder of its own, which workers may use."
)
@click.option(
    "--env",
    "variables",
    multiple=True,
    metavar="NAME[=VALUE]",
    help="Send a variable to the workers, even a secret (repeatable).",
)
@click.option("--same-python", is_flag=True, help="Use only nodes with the program's version of Python.")
@click.option(
    "--timeline", is_flag=True, help="At the end, show the steps up to each node's first accepted call."
)
@click.argument("words", metavar="SCRIPT | -m MODULE | -c CODE [ARGS]...", nargs=-1, type=click.UNPROCESSED)
def python_command(words: tuple[str, ...], **given: Any) -> int:
    """Run a Python program on this computer, and let the mesh help its process pools.

    multiprocessing.Pool, ProcessPoolExecutor and joblib start here, as under `python`. Nodes take calls where
    that saves time. They see the current folder, and a sample of their results is checked against this
    computer's. The last line says what was gained. Dask and Ray run on the mesh.

    The program needs no change, and the exit code is its own. SCRIPT may also be a command of the active
    environment, such as black.
    """
    return launch(list(words), *settings_of(**given))


def settings_of(
    workers: int,
    remote: bool,
    unchecked: bool,
    same_python: bool,
    paths: tuple[str, ...],
    variables: tuple[str, ...],
    with_temp: bool = False,
    timeline: bool = False,
) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the pools' options and the program's variables for the command's options; raises UsageError."""
    from swarm.client.project.options import project_options

    project = project_options(paths, variables)
    paths = (*paths, *project.with_words())
    variables = (*project.env_words(), *variables)
    environment = {**os.environ, **assigned_in(variables)}
    names = [variable.partition("=")[0] for variable in variables]
    for name in set(names) - environment.keys():
        raise click.UsageError(f"the variable {name!r} is not set; use --env NAME=VALUE")
    settings: dict[str, Any] = {
        "workers": workers,
        "remote": remote,
        "unchecked": unchecked,
        "same_python": same_python,
        "timeline": timeline,
        "paths": list(map(_added_path, paths)),
        "variables": names,
    }
    if with_temp:
        import tempfile

        # A kernel has read the variable already.
        folder = tempfile.tempdir = environment["TMPDIR"] = tempfile.mkdtemp(prefix="swarm-")
        settings["paths"].append(_added_path(folder))
        settings["temporary"] = folder
    return settings, environment


def assigned_in(variables: tuple[str, ...]) -> dict[str, str]:
    """Return the variables that ``--env`` gives a value."""
    return dict([word.split("=", 1) for word in variables if word.find("=") > 0])


def _added_path(path: str) -> str:
    """Return a path of ``--with``: relative if it is in the current folder, else absolute."""
    from swarm.trees.privacy import is_home

    given = os.path.expanduser(path)  # noqa: PTH111 - a Path may raise
    whole = Path(os.path.normpath(Path.cwd() / given))
    if not os.access(whole, os.R_OK):
        raise click.UsageError(f"--with {path} does not exist, or cannot be read")
    if Path.cwd() not in whole.parents and Path(given) != Path():
        if is_home(whole):
            raise click.UsageError(f"--with {path} has your whole home folder; name the folders in it")
        return str(whole)
    return whole.relative_to(Path.cwd()).as_posix()
