"""`swarm submit`: a script, a workflow or a command becomes a job."""

from __future__ import annotations

import os
import re
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.retrying.submissions import note_input
from swarm.cli.shared import complain
from swarm.cli.submit.arguments import SubmitArguments
from swarm.cli.submit.input_files import (
    awaited_own_pipe,
    piped_input,
    shared_inputs,
    use_workspace,
    workspace_for,
    writable_among,
)
from swarm.cli.submit.launch import Kept, Work, launch
from swarm.cli.submit.options import JobCommand, job_options, task_options, with_destination, with_project
from swarm.cli.windows_words import local_path, with_slashes
from swarm.exec.ipc.environment import DUE_VARIABLE
from swarm.exec.ipc.variables import IN_PLACE_VARIABLE, UNCHECKED_VARIABLE
from swarm.exec.runtime.workspace.windows_defaults import ENCODING_VARIABLE, windows_encoding
from swarm.trees.walk import absolute
from swarm.wire.messages import ENCODING_RAW
from swarm.wire.snapshots import PAYLOAD_KEY

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.parts import Data
    from swarm.workspace.project import Workspace

SCRIPT_ENDINGS: Final = (".py", ".pyw")
WORKFLOW_ENDINGS: Final = (".json", ".toml", ".json.gz")


class _SubmitCommand(JobCommand):
    """Says where the options of a script or command belong."""

    first_section = "What to run"

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        words = list(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            at = next((at for at, word in enumerate(words) if word.startswith(error.option_name)), 0)
            scripts = [word for word in words[:at] if word.lower().endswith(SCRIPT_ENDINGS)]
            if "--command" in words:
                cure = "put the command after `--`: swarm submit --command -- COMMAND"
            elif "-m" in words[:at]:
                cure = f"put the module's arguments after `--`: swarm submit -m MODULE -- {words[at]} …"
            elif scripts:
                cure = f"put the script's arguments after `--`: swarm submit {scripts[0]} -- {words[at]} …"
            else:
                raise
            raise click.UsageError(f"unknown option {error.option_name}; {cure}", ctx) from None


@click.command("submit", cls=_SubmitCommand)
@click.argument("words", metavar="FILE [-- ARGS]...", nargs=-1, type=click.UNPROCESSED)
@click.option(
    "--command", "is_command", is_flag=True, help="Run the arguments as a command instead of a file."
)
@click.option("-m", "is_module", is_flag=True, help="Run a module instead of a file, as python -m does.")
@click.option(
    "--stdin/--no-stdin",
    default=None,
    help="Wait for standard input, or ignore it (default: send piped input).",
)
@click.option("--spread", is_flag=True, help="Run the process pools of a script on all nodes.")
@click.option(
    "--unchecked",
    is_flag=True,
    help="Trust the edges of untraced tasks, and compare no results with this computer's.",
)
@click.option(
    "--target",
    "targets",
    multiple=True,
    metavar="TASK",
    help="Run only this task of a workflow, and those that it needs (repeatable).",
)
@job_options
def submit_command(words: tuple[str, ...], **values: Any) -> int:
    """Run a script (.py), a workflow (.json, .toml) or, with --command, a program in the mesh.

    The work sees the current folder, and the files that it writes are saved there, or where --save says.
    Other folders, and hidden, ignored and private files, need --with. With --no-workspace it has only the
    script, its modules and the files of --with, and its files are saved in a new folder.

    A script's output is printed here. Output of the tasks it submits goes to standard error, prefixed with
    the task name.

    The job keeps running if this computer sleeps or disconnects; Ctrl-C cancels it. Exits with 1 if the job
    failed.
    """
    args = SubmitArguments(**values)
    if not words:
        raise click.UsageError("name a file to run, or a program after --command --")
    if args.is_command and args.is_module:
        raise click.UsageError("put the command after `--`: swarm submit --command -- python -m MODULE")
    words = tuple(with_slashes(words if args.is_command else [local_path(words[0]), *words[1:]]))
    is_script = not args.is_command and (args.is_module or words[0].lower().endswith(SCRIPT_ENDINGS))
    args = with_project(args, is_script or (args.workspace and not args.is_command), is_script)
    in_place = [f"{IN_PLACE_VARIABLE}=1"] if is_script and args.workspace else []
    options = task_options(replace(args, env=(*args.env, *in_place)))
    _check_combinations(words, args, is_script)
    if is_script and args.dry_run and args.reuse:  # only the script can tell which graph it builds
        work = _script(words, options, args)
        return launch(work, replace(args, dry_run=False, save=None, output=None, is_tree=False))
    args = with_destination(args)
    if args.is_command:
        return launch(_command(words, options, args), args)
    if is_script:
        return launch(_script(words, options, args), args)
    return launch(_workflow(words, options, args), args)


def _check_combinations(words: tuple[str, ...], args: SubmitArguments, is_script: bool) -> None:
    """Raise UsageError for options that do not apply to what is submitted, or exclude each other."""
    if args.spread and not is_script:
        raise click.UsageError("--spread needs a Python script, or -m MODULE")
    is_workflow = not args.is_command and words[0].lower().endswith(WORKFLOW_ENDINGS)
    if args.targets and not is_workflow:
        raise click.UsageError("--target is for workflows; in a script, use run_graph(graph, targets=[...])")
    if args.reuse:
        _check_reuse(args, is_script, is_workflow)
    if args.unchecked and not (is_workflow or is_script):
        raise click.UsageError("--unchecked is for workflows and scripts; leave it out")
    if args.is_command:
        return
    if args.stdin and not is_script:
        raise click.UsageError("--stdin needs a script or --command")
    if args.shared and args.working_dir:
        raise click.UsageError("--with does not go with --working-dir; put the files into that folder")
    if args.shared and not (is_script or args.workspace):
        raise click.UsageError("with --no-workspace, a workflow's tasks name their files in 'inputs'")
    if args.checkpoint is not None and not is_script:
        raise click.UsageError(
            "--checkpoint needs --command or a script; in a workflow, give the task a 'checkpoint'"
        )


def _check_reuse(args: SubmitArguments, is_script: bool, is_workflow: bool) -> None:
    if not (is_script or (is_workflow and args.workspace)):
        raise click.UsageError("--reuse and --rerun are for scripts, and for workflows in the workspace")


def _command(words: tuple[str, ...], options: dict[str, Any], args: SubmitArguments) -> Work:
    from swarm.client.specs.program_orders import CREATED
    from swarm.client.specs.tasks import program

    workspace, shared = workspace_for(words, args) if args.workspace else (None, args.shared)
    inputs = shared_inputs(shared, words, workspace)
    if workspace is not None:
        workspace.scan(words, args.env, list(inputs))
    use_workspace(workspace, options)
    outputs = {"files": CREATED}
    is_live = not (args.speculative or options.get("quorum"))  # two copies would mix their standard output
    piped = piped_input(args.stdin)
    built = program(
        words,
        inputs=inputs,
        outputs=outputs,
        write=writable_among(inputs, words[0]) if workspace else [],
        stdin=piped or None,
        stream=is_live,
        checkpoint=args.checkpoint,
        **options,
    )
    built.lacks_stdin = piped is None
    built.is_recorded = args.is_tree  # so that an update does not repeat its changes
    name = Path(words[0]).name

    def fill(job: ClientJob) -> Kept:
        if is_live:
            job.meta[PAYLOAD_KEY] = built.has_snapshots = True
        return {name: job.builder.add_task(built)}

    return _with_files(Work(name, fill, is_command=True, words=words), workspace)


def use_snapshots(job: ClientJob, payload: dict[str, object]) -> None:
    """Let the result of a script's job be a snapshot."""
    job.meta[PAYLOAD_KEY] = payload[PAYLOAD_KEY] = True


def _check_script(args: SubmitArguments) -> None:
    for option, is_given, value in (("speculative", args.speculative, True), ("quorum", args.quorum, 2)):
        if is_given:
            cure = f"submit its tasks with mesh.options({option}={value})"
            raise click.UsageError(f"--{option} does not apply to a script; {cure}")


def _script(words: tuple[str, ...], options: dict[str, Any], args: SubmitArguments) -> Work:
    from swarm.client.console.task_output import OUTPUT_VARIABLE
    from swarm.client.specs.options import make_options
    from swarm.client.specs.scripts import script_payload
    from swarm.client.specs.sendable import readable
    from swarm.client.specs.source.module_script import module_payload
    from swarm.client.specs.tasks import check_checkpoint

    _check_script(args)
    name = Path(words[0]).name
    if args.is_module:
        payload, words = module_payload(words[0], list(words[1:])), ("python", "-m", *words)
    else:
        payload = script_payload(Path(words[0]), list(words[1:]))
    workspace = None if args.working_dir else _workspace_of_script(words, payload, args)
    use_workspace(workspace, options)
    if args.spread:
        payload["spread"] = True
    is_dry = args.dry_run and args.reuse
    if is_dry:  # so the node returns none of its files, and no command can save them
        del payload["created"]
    elif (checkpoint := args.checkpoint) is not None:
        payload["checkpoint"] = checkpoint and Path(checkpoint).as_posix()
        check_checkpoint(payload["checkpoint"], {}, ())
    switches = {OUTPUT_VARIABLE: args.shows_output, UNCHECKED_VARIABLE: args.unchecked}
    variables = {name: "1" for name, is_on in switches.items() if is_on}
    if args.spread and (encoding := windows_encoding()):
        variables[ENCODING_VARIABLE] = encoding
    if DUE_VARIABLE in os.environ:  # not for its tasks, whose reuse would overlook it
        variables[DUE_VARIABLE] = os.environ[DUE_VARIABLE]
    if variables:
        payload["env"] = variables
    piped = _script_input(words, payload, args)

    def fill(job: ClientJob) -> Kept:
        if not args.is_module:
            job.meta["script"] = readable(str(Path(words[0]).absolute()))  # for `swarm retry` to compare
        _ask_for_reuse(job, args)
        asked = make_options(**{"cpus": 0, **options})
        if not is_dry:
            use_snapshots(job, payload)
        return {name: job.builder.add_script(name, payload, asked, _as_input(piped))}

    hint = ""
    if re.search(r"^(from|import) pyspark\b", str(payload["source"]), re.MULTILINE):
        hint = "nodes get pyspark from `swarm spark-submit`, which also has --detach"
    return _with_files(Work(name, fill, is_script=True, words=words, hint=hint), workspace)


def _ask_for_reuse(job: ClientJob, args: SubmitArguments) -> None:
    """Tell the graphs of a script what its command line asks for; see `swarm.client.reuse.graph_reuse`."""
    from swarm.client.specs.sendable import readable
    from swarm.wire.job_part import REUSE

    if args.reuse:
        job.meta[REUSE] = {"rerun": list(map(readable, args.rerun)), "is_dry": args.dry_run}


def _script_input(words: tuple[str, ...], payload: dict[str, Any], args: SubmitArguments) -> bytes | None:
    """Return the input of a script. If there is some that it does not get, its payload makes reading fail."""
    from swarm.cli.submit.script_input import InputNotSent, script_input

    if args.stdin is not None:
        return piped_input(args.stdin)
    # Most scripts read none, and should not wait long for a pipe that they merely inherit.
    source = f"{payload['source']}{payload['files']}"
    is_expected = args.is_module or "-" in words or re.search(r"stdin|input\(", source)
    cure = "--stdin waits for all of it and --no-stdin ignores it"
    try:
        piped = script_input(bool(is_expected), bool(is_expected) and awaited_own_pipe())
    except InputNotSent as reason:
        complain(f"standard input {reason}, so the script cannot read it; {cure}")
        payload["lacks_stdin"] = True
        note_input(None if is_expected else b"")  # an update of any other script need not ask for it
        return None
    note_input(piped)
    if piped and not is_expected:
        complain("sending standard input to the script; --no-stdin ignores it")
    return piped


def _as_input(piped: bytes | None) -> Data | None:
    from swarm.client.specs.parts import Data

    return Data(piped, ENCODING_RAW, "stdin") if piped else None


def _sources_of(words: tuple[str, ...], payload: dict[str, Any], args: SubmitArguments) -> dict[str, Path]:
    """Return the files of a script or module and of the modules that it imports, by their names beside it."""
    from swarm.client.specs.scripts import imported_modules

    if args.is_module:
        names = imported_modules(Path("__main__.py"), f"import {words[2].replace('-', '_')}.__main__")
        return {name: Path(name) for name in names}
    folder = Path(words[0]).resolve().parent
    return {payload["name"]: Path(words[0])} | {name: folder / name for name in payload["files"]}


def _declared_workspace(words: tuple[str, ...], payload: dict[str, Any], args: SubmitArguments) -> Workspace:
    """Return a folder with only a script, its modules and the files of ``--with``."""
    from swarm.workspace.project import Workspace

    empty = click.get_current_context().with_resource(tempfile.TemporaryDirectory(prefix="swarm-"))
    workspace = Workspace(empty, detached=True, relocate=False)
    for name, path in _sources_of(words, payload, args).items():
        workspace.add(path, name)
    for path in args.shared:
        workspace.add(path)
    return workspace


def _workspace_of_script(words: tuple[str, ...], payload: dict[str, Any], args: SubmitArguments) -> Workspace:
    """Return the workspace of a script or module, and move a script's payload to its place there."""
    if not args.workspace:
        return _declared_workspace(words, payload, args)
    workspace, shared = workspace_for(words, args)
    for path in shared:
        workspace.add(path)
    if workspace.is_partial:  # it has only what is added
        for path in _sources_of(words, payload, args).values():
            if absolute(path).is_relative_to(Path.cwd()):
                workspace.add(path)
    if args.is_module:
        workspace.scan(words, args.env)
        return workspace
    script = absolute(words[0])
    script = script.relative_to(Path.cwd()) if script.is_relative_to(Path.cwd()) else script
    modules = {(script.parent / name).as_posix(): data for name, data in payload["files"].items()}
    others = [Path(path).as_posix() for path in args.py_modules]
    name = script.as_posix()
    workspace.scan([name, *words[1:]], args.env, [name, *modules, *others])
    workspace.send_ahead([name, *modules])
    if not script.is_absolute():
        payload["name"] = name
        payload["files"] = modules
    return workspace


def _with_files(work: Work, workspace: Workspace | None) -> Work:
    """Give the work of one task its workspace, if it has one."""
    if workspace is not None:
        workspace.is_for_one_task = True
    return replace(work, workspace=workspace)


def _workflow(words: tuple[str, ...], options: dict[str, Any], args: SubmitArguments) -> Work:
    from swarm.cli.submit.workflow import workflow_work

    if not words[0].lower().endswith(WORKFLOW_ENDINGS):
        raise click.UsageError(
            f"{words[0]!r} is not a script (.py) or a workflow (.json, .toml); a program needs --command"
        )
    if len(words) > 1:
        raise click.UsageError(f"a workflow takes no arguments: leave out {words[1]!r}")
    return workflow_work(words[0], options, args)
