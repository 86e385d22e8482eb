"""`swarm hadoop`: the command lines of Hadoop streaming and of its file system shell."""

from __future__ import annotations

import contextlib
import functools
import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.shared import connect, mesh_options, own_home
from swarm.cli.text import printable, printable_lines
from swarm.cli.windows_words import local_paths

if TYPE_CHECKING:
    from swarm.compat.hadoop.local_output import LocalOutput

HADOOP_VERSION = "3.3.6"
"""The release whose commands and property names these are; mrjob chooses its own by it."""
_INSTEAD = {
    "dfsadmin": "`swarm status` for a report; there is no safe mode to leave",
    "namenode": "`swarm status` to see the mesh, which needs no formatting",
    "fsck": "`swarm fs check`",
    "job": "`swarm jobs`",
    "application": "`swarm jobs`",
    "logs": "`swarm logs`",
}


@click.command("hadoop", context_settings={"allow_interspersed_args": False})
@mesh_options
@click.argument("words", metavar="COMMAND [ARGUMENTS]...", nargs=-1, type=click.UNPROCESSED, required=True)
def hadoop_command(home: Path | None, mesh: str, words: tuple[str, ...]) -> int:
    """Run a Hadoop streaming job, or a file command, without Java. hdfs:/// means the mesh's files.

    \b
    swarm hadoop jar hadoop-streaming.jar -input IN -output OUT -mapper CMD -reducer CMD
    swarm hadoop mapred streaming -input IN -output OUT ...
    swarm hadoop fs -put|-get|-ls|-cat|-mkdir|-rm|... PATH...
    swarm hadoop version
    """  # noqa: D301 - click's mark for lines that stay as they are
    command, *rest = words[1:] if words[0] in ("mapred", "hdfs", "yarn") and words[1:] else words
    if command == "version":
        click.echo(f"Hadoop {HADOOP_VERSION}\nStreaming jobs and file commands, run by swarm")
    elif command in ("fs", "dfs"):
        from swarm.compat.hadoop.shell import Shell
        from swarm.fs import FileSystem

        if rest[2:] and rest[0].lower() in ("-put", "-copyfromlocal", "-movefromlocal", "-appendtofile"):
            rest[1:-1] = local_paths(rest[1:-1])
        shell = Shell(rest, printable)
        with contextlib.ExitStack() as stack:

            @functools.cache
            def files() -> FileSystem:
                return FileSystem(stack.enter_context(connect(home, mesh, "swarm hadoop fs")))

            return shell.run(files, _local_output(home))
    elif command == "streaming":
        _stream(rest, home, mesh)
    elif command == "jar" and rest and "streaming" in Path(rest[0]).name:
        _stream(rest[1:], home, mesh)
    elif command == "jar" and rest:
        raise click.UsageError(
            f"{rest[0]} is a Java program, which cannot run here; use hadoop-streaming.jar"
        )
    else:
        cure = _INSTEAD.get(command, "jar JAR, mapred streaming, fs or version")
        raise click.UsageError(f"{command!r} is not supported; use {cure}")
    return 0


def _local_output(home: Path | None) -> LocalOutput:
    from swarm.compat.hadoop.local_output import LocalOutput

    return LocalOutput(own_home(home).root / "hadoop-outputs")


def _stream(words: list[str], home: Path | None, invitation: str) -> None:
    """Run a job on the mesh; if none is known and all its files are local, on a temporary node."""
    import swarm.adapter
    import swarm.errors
    from swarm.compat.hadoop.options import parse_job
    from swarm.compat.hadoop.streaming import OUTPUT, resolve_paths, run_job
    from swarm.datasets import DatasetError
    from swarm.datasets.files import parse_path

    job = parse_job(words)
    paths = [*job.inputs, *job.files, *job.archives, job.properties[OUTPUT]]
    is_wanted = invitation or any(parse_path(path)[0] for path in paths)
    with contextlib.ExitStack() as stack:
        try:
            name = job.properties.get("mapreduce.job.name") or "streaming job"
            mesh, has_files = stack.enter_context(connect(home, invitation, name)), True
        except swarm.errors.ConnectFailed:
            if is_wanted or swarm.adapter.is_mesh_known():
                raise
            _log("No mesh is known, so the job runs on this computer")
            mesh, has_files = stack.enter_context(swarm.local(nodes=1, workspace="inherit")), False
        try:
            resolve_paths(job, mesh, has_files)
            run_job(job, mesh, _log)
        except (OSError, swarm.TaskFailed) as error:
            cause = (error.__cause__ or error) if isinstance(error, swarm.TaskFailed) else error
            if isinstance(cause, OSError) and cause.filename:
                raise DatasetError(f"{cause.filename}: {cause.strerror}") from None
            raise DatasetError(str(cause)) from None
    scheme, output = parse_path(job.properties[OUTPUT])
    if not scheme:
        with contextlib.suppress(OSError):  # without the record, `fs -rm` leaves the folder and says so
            _local_output(home).remember(output)


def _log(message: str) -> None:
    """Write a record as log4j does, which is how mrjob reads progress and counters."""
    text = printable_lines(message)
    click.echo(f"{time.strftime('%Y-%m-%d %H:%M:%S')} INFO mapreduce.Job: {text}", err=True)
