"""`swarm debug`: run one task of a job on this computer, and stop at its error."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import click

from swarm.cli.shared import complain, connect, job_argument, mesh_options, task_argument
from swarm.cli.text import printable
from swarm.core.errors import SwarmError


@click.command("debug")
@job_argument
@task_argument
@click.option("--update", is_flag=True, help="Use the code and the files as they are now.")
@mesh_options
def debug_command(identity: str, task: str | None, update: bool, home: Path | None, mesh: str) -> int:
    """Run a TASK of a job on this computer, and stop in pdb at its error.

    TASK defaults to the first one that has failed. It gets its inputs from the mesh, and runs in a scratch
    copy of its files. When a command fails, a shell opens in that copy. The job is not changed.

    With --update, functions and constants are read from their files. Arguments, and the variables that the
    script has computed, stay as the job had them.

    Exits with 1 if the task failed here.
    """
    from swarm.client.management.debugging.local_task import LocalTask

    _add_active_packages()
    with connect(home, mesh, "swarm debug") as opened:
        local = LocalTask(opened, identity, task, update, complain)
    complain(printable(f"running task {local.name!r} in {local.folder}"))
    try:
        result = local.run(debug=True)
    except (Exception, SystemExit) as error:  # noqa: BLE001 - the user's own, which the debugger has shown
        if local.function is None and isinstance(error, SwarmError):
            complain(printable(str(error)))
            _open_shell(local.folder)
        again = f"swarm debug --update {identity}" + (f" {task!r}" if task else "")
        complain(printable(f"task {local.name!r} failed here; after a fix, `{again}` tries it"))
        return 1
    if local.function is not None:
        click.echo(printable(repr(result)))
    next_step = f"; `swarm retry --update {identity}` goes on with the job" if update else ""
    complain(printable(f"task {local.name!r} succeeded on this computer{next_step}"))
    return 0


def _add_active_packages() -> None:
    """Let the task import from the shell's environment, if swarm is installed in one of its own."""
    from swarm.packages.active import active, following_shell

    with following_shell():
        environment = active()
    if environment.minor == sys.version_info.minor:
        sys.path += [folder for folder in environment.path if folder not in sys.path]


def _open_shell(folder: Path) -> None:
    if sys.stdin.isatty():
        complain("this shell is in the scratch folder, which is deleted when you exit")
        subprocess.run([os.environ.get("SHELL") or os.environ.get("COMSPEC", "sh")], cwd=folder, check=False)
