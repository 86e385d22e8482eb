"""`swarm spark-submit --jvm`: a program on a real Spark."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.selection import choose_nodes, only_on_option
from swarm.cli.shared import complain, mesh_options
from swarm.cli.tools.rsh import PASSING, session


@click.command("spark-submit --jvm", context_settings={**PASSING, "ignore_unknown_options": True})
@only_on_option
@mesh_options
@click.argument("words", metavar="[SPARK OPTIONS] PROGRAM [ARGS]...", nargs=-1, type=click.UNPROCESSED)
def jvm_command(selected: tuple[str, ...], home: Path | None, mesh: str, words: tuple[str, ...]) -> int:
    """Start a standalone Spark on the nodes that have Java and pyspark, run PROGRAM on it, and stop it.

    The options below come first; all others go to Spark's own spark-submit.
    """
    with session(home, mesh, "swarm spark-submit") as opened:
        from swarm.tools.spark import spark_submit

        return spark_submit(opened, choose_nodes(opened.nodes(), selected), words, complain)
