"""Running a submitted Python script, as a child of the executor."""

from __future__ import annotations

import io
import os
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.exec.ipc import own_files
from swarm.exec.ipc.environment import entered_folder
from swarm.exec.ipc.node_requests import (
    SCRATCH_VARIABLE,
)
from swarm.exec.ipc.variables import ATTEMPT_VARIABLE, CHECKPOINT_VARIABLE
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import AsSent, InputFiles, inside, wrong
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.folders.entered import entered
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.programs.orders import checked_index, map_of, text_at, text_map_at
from swarm.exec.runtime.programs.process import UNREADABLE, Command, ProgramProcess
from swarm.exec.runtime.python_path import path_with_own_python
from swarm.exec.runtime.startup import with_startup
from swarm.exec.runtime.workspace.remaining_doubts import with_unstarted
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW
from swarm.wire.snapshots import PAYLOAD_KEY
from swarm.workspace.paths import is_filled

if TYPE_CHECKING:
    from swarm.exec.runtime.programs.warm_scripts import WarmScripts

HOME_VARIABLE: Final = "SWARM_HOME"
_script_variables: Final[dict[str, str]] = {}


def keep_node_home() -> None:
    """Take the node's home out of the environment: only scripts get it."""
    home = os.environ.pop(HOME_VARIABLE, None)
    if home is not None:
        _script_variables[HOME_VARIABLE] = home


def tell_scripts(variable: str, value: str) -> None:
    """Give scripts a variable that programs do not get."""
    _script_variables[variable] = value


def run_script(
    context: TaskContext, inputs: list[TaskInput], stream: Stream, warm: WarmScripts | None = None
) -> list[Output]:
    """Run the script of an attempt; its one output has the files that it created, or is empty.

    The script finds its job's short id in SWARM_JOB, and the node's home in SWARM_HOME. A process is the
    script itself, and no child of it, if SWARM_SCRIPT_PARENT is its parent.

    Args:
        warm: starts it from a template where that is possible.

    Raises:
        AttemptFailed: it could not be started or ended badly.
    """
    folder = context.folder
    home = context.scratch.parent
    place = folder.place_for(context.scratch)
    order = map_of(context.attempt.payload)
    name = text_at(order, "name", "script.py")
    source = text_at(order, "source", "")
    as_sent = _put_files(context, place, {**text_map_at(order, "files"), name: source})
    words = order.get("args") or []
    if not isinstance(words, list):
        raise wrong("'args' of a script are a list")
    args = [relocated.given_text(str(word)) for word in words]
    variables = _script_environment(order, context.attempt, home)
    label = f"script {name!r}"
    folder.adopt()
    created = None if order.get("created") is None else context.track_files([*args, source], as_sent)
    with ExitStack() as stack:
        stdin = UNREADABLE if order.get("lacks_stdin") else None
        if order.get("stdin") is not None:  # outside its folder, where the script would list it
            apart = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=home)))
            stdin = InputFiles(inputs, apart).place(checked_index(order["stdin"], "stdin"))
        inherited: list[int] = []
        if created is not None:
            stream = stack.enter_context(created.stdout.kept(stream)) if PAYLOAD_KEY in order else stream
            stack.enter_context(created.kept_if_stopped(or_failed=True))
        with ExitStack() as running:
            if created is not None and (path := text_at(order, "checkpoint", "")):
                from swarm.exec.runtime.unfinished.script_checkpoints import ScriptCheckpoints  # few have any

                saver = ScriptCheckpoints(place, inside(place, path), created, order.get("resume", b""))
                running.enter_context(saver.watching())
                variables |= {**saver.variables, CHECKPOINT_VARIABLE: str(folder.as_seen(place) / path)}
                inherited += [line.fileno() for line in saver.lines]
            if (tree := entered.tree) is not None and tree.is_inheritable():
                running.enter_context(own_files.answering(Path(entered_folder()), tree.own_files))
                variables[own_files.FOLDER_VARIABLE] = str(tree.seen_folder)
            argv = [sys.executable, "-u", name, *args]
            command = Command(label, argv, place, variables, stdin=stdin, inherited=inherited)
            if warm is not None:
                command = running.enter_context(warm.prepared(command, source, context.attempt))
            process = ProgramProcess(context, command, stream, created)
            process.finish()
        if created is None:
            files = context.writer.keep(0, ENCODING_RAW, b"")
        else:
            files = created.keep(0, label, context.writer, stream)
        return with_unstarted([files], process.trace)


def _put_files(context: TaskContext, place: Path, texts: dict[str, Any]) -> AsSent:
    """Write the files that came in the payload, unless the folder has them; return how to open them again."""
    sent = {path: data if isinstance(data, bytes) else str(data).encode() for path, data in texts.items()}
    inward = relocated.paths.inward
    for path, data in sent.items():
        file = inside(place, path)
        moved = inward.printed(data) if inward else data
        if not is_filled(file) or file.read_bytes() != moved:
            context.folder.vacate([path])
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(moved)
    return lambda _names: [(path, io.BytesIO(data)) for path, data in sent.items()]


def _script_environment(order: dict[str, Any], attempt: Attempt, home: Path) -> dict[str, str]:
    variables = {key: str(value) for key, value in text_map_at(order, "env").items()}
    # Whatever the node's own seed, every attempt goes through its sets in the same order.
    environment = {**os.environ, "PYTHONHASHSEED": "0", "PATH": path_with_own_python()}
    environment |= _script_variables | variables
    environment.update({"SWARM_JOB": attempt.job, "SWARM_SCRIPT_PARENT": str(os.getpid())})
    environment.update({SCRATCH_VARIABLE: str(home), ATTEMPT_VARIABLE: str(attempt.number)})
    settings = {"remote": True, "unchecked": True} if order.get("spread") else None
    return with_startup(environment, settings)
