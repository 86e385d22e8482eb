"""The options that `swarm submit` and `swarm map` share."""

from __future__ import annotations

import os
import re
import shlex
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypeVar

import click

from swarm.cli.help_sections import SectionedCommand
from swarm.cli.jobs.retrying.submissions import WORDS
from swarm.cli.jobs.save_options import save_options
from swarm.cli.shared import (
    C,
    Duration,
    is_given,
    json_option,
    mesh_options,
    size_option,
    wait_option,
    with_options,
)
from swarm.cli.submit.arguments import EnvironmentArguments, JobArguments

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.exec.ipc.submitter import Submitter

A = TypeVar("A", bound=JobArguments)

KEEP_MAX_S: Final = 3650 * 86400.0


class JobCommand(SectionedCommand):
    """A command with `job_options`."""

    sections: ClassVar = {
        "Files, packages and variables": "--workspace --with --working-dir --requirements "
        "--py-module --env --allow-missing",
        "Results": "--save --tree --output --task-output --json --keep",
        "The job": "--wait --dry-run --reuse --rerun --target --name --id --priority",
        "What a task needs": "--cpus --memory --disk --tag --resource",
        "Failed and slow tasks": "--retries --fail-fast --timeout --checkpoint --speculative --unchecked",
        "Checking results by redundant runs (all need --quorum)": "--quorum --copies --max-errors --max-runs "
        "--deadline --same-platform --tolerance --compare --init-script",
        "General": "--home --mesh --help",
    }

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        """Parse the words, and keep them for `swarm retry --update`."""
        words = list(args)
        ctx = super().make_context(info_name, args, parent, **extra)
        ctx.meta[WORDS] = self.name, words, time.time()
        return ctx


def job_options(command: C) -> C:
    """Add the options of a job; the command builds its `JobArguments` from them."""
    path = click.Path(path_type=Path)
    options = [
        click.option(
            "--workspace/--no-workspace",
            default=None,
            callback=_uses_workspace,
            help="Run as if in the current folder, and save files there (default), or in an empty folder "
            "with the declared inputs.",
        ),
        click.option(
            "--with",
            "shared",
            multiple=True,
            type=path,
            metavar="FILE",
            help="Give tasks this file or folder, which may be outside the current one. Repeatable.",
        ),
        save_options,
        wait_option,
        click.option(
            "--dry-run", is_flag=True, help="Check the job, and list its files and the nodes for each task."
        ),
        click.option(
            "--reuse/--no-reuse",
            help="Reuse the unchanged tasks of graphs or maps that you have submitted from this folder.",
        ),
        click.option(
            "--rerun",
            multiple=True,
            metavar="TASK",
            help="Like --reuse, but run this task in any case; * and ? are wildcards (repeatable).",
        ),
        click.option(
            "--task-output/--no-task-output",
            "shows_output",
            default=True,
            help="Show what tasks print while they run (default). A script's own output is always shown.",
        ),
        click.option("--name", default="", help="Job name."),
        click.option(
            "--id",
            "idempotency_key",
            default="",
            help="Idempotency key: resubmitting the same work with this key reuses the job.",
        ),
        click.option(
            "--keep",
            type=Duration(KEEP_MAX_S),
            help="How long to keep results and logs after the job ends, e.g. 30d (default: 7d, or as the "
            "nodes are set).",
        ),
        click.option("--priority", type=int, default=0, help="Job priority; higher runs first."),
        click.option("--retries", type=click.IntRange(0, 1000), metavar="N", help="Retry a task N times."),
        click.option(
            "--speculative",
            is_flag=True,
            help="Let an idle node run a second copy of a slow task; the first result wins. Only for tasks "
            "that are safe to run twice at once.",
        ),
        _quorum_options,
        click.option("--checkpoint", metavar="PATH", help="Keep this state file for the next attempt."),
        click.option("--timeout", type=Duration(), help="Time limit per task, e.g. 90s or 1h30m."),
        click.option("--cpus", type=click.FloatRange(min=0), metavar="N", help="CPU cores per task."),
        size_option("--memory", "Memory limit per task, e.g. 500M (MB) or 500Mi (MiB)."),
        size_option("--disk", "Disk limit per task, e.g. 500M."),
        click.option(
            "--tag", multiple=True, metavar="KEY[=VALUE]", help="Run only on nodes with this tag. Repeatable."
        ),
        click.option(
            "--resource",
            multiple=True,
            metavar="NAME=UNITS",
            help="Resource to reserve for each task, e.g. gpu=1. Repeatable.",
        ),
        environment_options,
        mesh_options,
        json_option,
    ]
    return with_options(options, command)


def _uses_workspace(ctx: click.Context, _option: click.Parameter, given: bool | None) -> bool:
    # click handles the options that were typed first, so --working-dir is known when the default applies.
    return not ctx.params.get("working_dir") if given is None else given


def environment_options(command: C) -> C:
    """Add ``--requirements``, ``--py-module``, ``--working-dir`` and ``--env``."""
    path = click.Path(path_type=Path)
    options = [
        click.option("--requirements", type=path, help="Install the packages in this pip requirements file."),
        click.option(
            "--py-module",
            "py_modules",
            multiple=True,
            type=path,
            help="Send this module, package folder or wheel, so that tasks can import it. Repeatable.",
        ),
        click.option("--working-dir", type=path, help="Upload this folder as the working directory."),
        click.option(
            "--env", multiple=True, metavar="KEY[=VALUE]", help="Set a variable, or send yours. Repeatable."
        ),
    ]
    return with_options(options, command)


def _quorum_options(command: C) -> C:
    options = [
        click.option(
            "--quorum",
            metavar="N|adaptive",
            help="Run each task on different nodes until N results agree; adaptive samples trusted nodes.",
        ),
        click.option("--copies", type=int, help="Runs to start at first (default: the quorum)."),
        click.option("--max-errors", type=int, help="Runs of a task that may fail."),
        click.option("--max-runs", type=int, help="Fail a task after this many runs."),
        click.option("--deadline", type=Duration(), help="Start another run when one takes this long."),
        click.option("--same-platform", is_flag=True, help="Run all copies on one architecture and OS."),
        click.option("--tolerance", type=float, help="Let numbers differ by this fraction, e.g. 1e-9."),
        click.option(
            "--compare",
            metavar="SCRIPT",
            help="A script that exits with 0 if two results agree.",
        ),
        click.option(
            "--init-script",
            metavar="SCRIPT",
            help="A script that exits with 0 if a result is valid.",
        ),
    ]
    return with_options(options, command)


def _redundancy(args: JobArguments) -> dict[str, Any]:
    quorum = args.quorum
    tolerance = args.tolerance
    paths = {"script": args.compare, "init": args.init_script}
    scripts = {key: path for key, path in paths.items() if path}
    if scripts and tolerance is not None:
        raise click.UsageError("--tolerance does not go with --compare or --init-script: give one")
    named = {
        "quorum": int(quorum) if quorum and quorum.isdecimal() and len(quorum) < 10 else quorum,
        "copies": args.copies,
        "max_errors": args.max_errors,
        "max_runs": args.max_runs,
        "deadline_s": args.deadline,
        "same_platform": args.same_platform or None,
        "compare": (scripts or None) if tolerance is None else {"rel_tol": tolerance},
    }
    if quorum is None and any([value is not None for value in named.values()]):
        raise click.UsageError("the options of redundant runs need --quorum, for example --quorum 2")
    return named


def with_project(args: A, may_reuse: bool, is_script: bool = False) -> A:
    """Return the options with those of the project, unless the command line has its own.

    Args:
        args: as typed.
        may_reuse: whether the work can be reused.
        is_script: whether it passes the defaults on to its tasks. Limits meant for those would end it.
    """
    from swarm.client.project.options import TASK_KEYS, project_options

    project = project_options(args.shared, args.env)
    defaults = dict(project.task_defaults)
    changes: dict[str, Any] = {}
    for key, keyword in TASK_KEYS.items():
        if keyword not in defaults:
            continue
        if (typed := getattr(args, key)) not in (None, ()):
            defaults[keyword] = typed
        elif key == "tag" or not is_script:
            changes[key] = defaults[keyword]
    is_reusing = bool(project.reuse) and may_reuse and not args.idempotency_key
    reuse = bool(args.rerun) or (args.reuse if is_given("reuse") else is_reusing)
    project = project._replace(task_defaults=defaults, reuse=reuse and project.reuse).passing_defaults()
    if args.workspace:
        changes["shared"] = (*args.shared, *map(Path, project.with_words()))
    return replace(args, env=(*project.env_words(), *args.env), reuse=reuse, **changes)


def with_destination(args: A) -> A:
    """Return the options with the place of a workspace's files: one tree, by default the current folder."""
    if not args.workspace or (args.output and not args.save):
        return args
    return replace(args, save=args.save or Path(), is_tree=True)


def task_options(args: JobArguments) -> dict[str, Any]:
    """Return what each task asks for, as keywords of `swarm.program`.

    Raises:
        ConfigError: a faulty value.
    """
    from swarm.client.specs.options import make_options

    if args.workspace and args.working_dir:
        raise click.UsageError("--workspace sends the current folder; leave out --working-dir")
    if args.reuse and args.idempotency_key:
        raise click.UsageError(
            "--id returns the earlier job as a whole; leave out --id, or --reuse and --rerun"
        )
    named = {
        "retries": args.retries,
        "speculative": args.speculative or None,
        "timeout_s": args.timeout,
        "cpus": args.cpus,
        "memory": args.memory,
        "disk": args.disk,
        "tags": args.tag or None,
        "resources": args.resource or None,
        "environment": environment_in(args),
        **_redundancy(args),
    }
    options = {key: value for key, value in named.items() if value is not None}
    make_options(**options)
    return options


def variables_in(words: Iterable[str]) -> dict[str, str]:
    """Return the variables of ``--env``; a name alone has the value that it has here."""
    variables = {}
    for word in words:
        name, sign, value = word.partition("=")
        if not name or not (sign or name in os.environ):
            raise click.UsageError(f"--env {word!r} is not set here, and not of the form KEY=VALUE")
        variables[name] = value if sign else os.environ[name]
    return variables


def follow_settings(opened: Mesh, words: Sequence[str], env: Iterable[str]) -> None:
    """Send the packages and variables that a command line names, or the scripts that it starts."""
    from swarm.client.packages.commands import needs_of_command
    from swarm.trees.scripts import script_texts

    _refuse_what_only_this_shell_has(words)
    opened.following.command_needs = needs_of_command(words)
    if (settings := opened.shell_settings) is not None:
        settings.cure = "add --env {0}"
        settings.given = set(variables_in(env))
        settings.note(b"", script_texts(words))


def _refuse_what_only_this_shell_has(words: Sequence[str]) -> None:
    """Raise UsageError for a command that would mean something else on a node."""
    from swarm.client.inference.variables import function_in

    line = words[0] if len(words) == 1 else shlex.join(words)
    functions = set(map(function_in, os.environ))
    for program in re.findall(r"(?:^|[;|&(])\s*([\w.:+-]+)", re.sub(r"'[^']*'|\"[^\"]*\"", "", line)):
        if program in functions:
            cure = f"bash -c {shlex.quote(line)}"
            raise click.UsageError(
                f"{program} is a function of your shell, which only bash can call; use {cure}"
            )
    for word in words:
        path = word.rpartition("=")[2]
        if re.fullmatch(r"/(dev|proc/self)/fd/\d\d+", path) and Path(path).exists():
            raise click.UsageError(
                f"{path} exists only in this shell, as <(...) does; write its data to a file"
            )


def follow_submitter(opened: Mesh, args: JobArguments, is_map: bool) -> Submitter:
    """Return what tasks are to know of this shell, and send it unless the job's id would depend on it."""
    from swarm.client.inference.settings import watched_variables
    from swarm.client.specs.allowed_misses import allows_missing
    from swarm.core.ids import short
    from swarm.exec.ipc.submitter import this_shell
    from swarm.exec.ipc.variables import NODE_ID_VARIABLE

    # A task that submits a job may hold the very slot in which its node would have to repeat work.
    home = [] if NODE_ID_VARIABLE in os.environ else list(map(short, opened.engine.local_nodes()))
    submitter = this_shell(home)._replace(
        is_reviewed=is_map and not args.quorum,
        may_repeat=args.retries != 0,
        is_checked=is_map and not args.unchecked,
        variable_names=watched_variables(),
        is_judged=True,
        allows_missing=allows_missing(),
    )
    if opened.shell_settings is not None and not args.idempotency_key:
        opened.shell_settings.submitter = submitter.variables()
    return submitter


def environment_in(args: EnvironmentArguments) -> dict[str, Any] | None:
    """Return the environment that the options of `environment_options` describe."""
    variables = variables_in(args.env)
    named = {
        "requirements": args.requirements,
        "py_modules": list(args.py_modules),
        "working_dir": args.working_dir,
        "env_vars": variables,
    }
    return {key: value for key, value in named.items() if value} or None
