"""`swarm job ID --plot FILE --graph FILE`: drawings of a job."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click

from swarm.cli.shared import C, connect
from swarm.client.management.queries import Ask, asker, job_row, started_jobs, with_work


def _svg_file(_context: click.Context, _parameter: click.Parameter, path: Path | None) -> Path | None:
    if path is not None and str(path) != "-" and path.suffix.lower() != ".svg":
        raise click.BadParameter(f"{str(path)!r} does not end with .svg, the only format that is written")
    return path


def plot_options(command: C) -> C:
    """Add ``--plot`` and ``--graph``."""
    file = click.Path(dir_okay=False, allow_dash=True, path_type=Path)
    option = partial(click.option, type=file, metavar="FILE.svg", callback=_svg_file)
    command = option("--graph", help="Draw the task graph, coloured by state; - for standard output.")(
        command
    )
    return option("--plot", help="Draw the timeline of the tasks; - for standard output.")(command)


def _drawn_job(ask: Ask, identity: str) -> str:
    """Return the job itself or, for a script, the latest of the largest jobs that it has started."""
    row = job_row(ask, identity)
    started = started_jobs(with_work(ask, row)) if "script" in row else []
    return max(reversed(started), key=lambda job: job_row(ask, job)["tasks"]["total"], default=identity)


def write_plots(identity: str, plot: Path | None, graph: Path | None, home: Path | None, mesh: str) -> None:
    """Write the timeline and the graph of a job into those of the files that are given.

    Raises:
        StorageError: a file cannot be written.
    """
    from swarm.client.views.graph import graph_svg
    from swarm.client.views.job_model import JobModel
    from swarm.client.views.timeline import timeline_svg
    from swarm.core.errors import StorageError

    if plot == graph:
        raise click.UsageError(f"--plot and --graph both name {str(plot)!r}; give each a file of its own")
    with connect(home, mesh, "swarm job") as opened:
        ask = asker(opened)
        model = JobModel(_drawn_job(ask, identity)).refresh(ask)
    for path, draw in ((plot, timeline_svg), (graph, graph_svg)):
        if str(path) == "-":
            click.echo(draw(model, standalone=True).encode(), nl=False)
        elif path is not None:
            try:
                path.write_bytes(draw(model, standalone=True).encode())
            except OSError as error:
                raise StorageError(f"cannot write {path}: {error.strerror}; name another file") from None
