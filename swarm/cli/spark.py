"""`swarm spark-submit`: run a PySpark program on the mesh."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from swarm.cli.submit.launch import Kept
    from swarm.client.jobs.job import ClientJob


@click.command(
    "spark-submit",
    add_help_option=False,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.argument("words", nargs=-1, type=click.UNPROCESSED)
def spark_submit_command(words: tuple[str, ...]) -> int:
    """Run a PySpark program that uses RDDs, without Java; or with --jvm, any on a real Spark."""
    options = list(itertools.takewhile(lambda word: not word.endswith((".py", ".jar")), words))
    if "--jvm" in options:
        from swarm.cli.tools.spark import jvm_command

        rest = [*words[: options.index("--jvm")], *words[options.index("--jvm") + 1 :]]
        return int(jvm_command.main(rest, "swarm spark-submit --jvm", standalone_mode=False))
    from swarm.compat.spark.submit import submit

    try:
        return submit(words, "swarm spark-submit", _detach)
    except SystemExit as ending:  # of --help, or of the program
        if not isinstance(ending.code, int):
            raise
        return ending.code


def _detach(name: str, words: list[str], modules: list[str]) -> int:
    """Submit `python -m swarm.compat.spark WORDS` as a script, with the current folder and pyspark."""
    import swarm.compat.spark
    from swarm.cli.submit.arguments import SubmitArguments
    from swarm.cli.submit.command import submit_command, use_snapshots
    from swarm.cli.submit.launch import Work, launch
    from swarm.cli.submit.options import task_options
    from swarm.client.specs.options import make_options
    from swarm.client.specs.scripts import script_payload
    from swarm.trees.changes import SELECTION_VARIABLE

    flags = [
        "--detach",
        "--cpus=0",
        "--working-dir=.",
        f"--env={SELECTION_VARIABLE}=1",
        *[f"--py-module={path}" for path in modules],
    ]
    values = submit_command.make_context("submit", flags).params
    del values["words"]
    args = SubmitArguments(**values)
    payload = script_payload(Path(swarm.compat.spark.__file__).with_name("__main__.py"), words)
    payload["name"] = "swarm-spark-submit.py"  # it is written beside the user's files

    def fill(job: ClientJob) -> Kept:
        use_snapshots(job, payload)
        return {name: job.builder.add_script(name, payload, make_options(**task_options(args)))}

    return launch(Work(name, fill, is_script=True), args)
