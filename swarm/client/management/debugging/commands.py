"""Runs the command of a stored task in its scratch folder."""

from __future__ import annotations

import contextlib
import glob
import os
import shlex
import subprocess
from typing import Any

from swarm.client.console.stderr import say
from swarm.client.management.debugging.scratch_folder import ScratchFolder
from swarm.client.management.debugging.stored_task import StoredTask
from swarm.core.errors import SwarmError
from swarm.exec.ipc.step_orders import STEP_MARK, split_order
from swarm.exec.placeholders.fan_out import command_for, commands_of, rows_of
from swarm.exec.runtime.data.files import InputFiles
from swarm.wire.codec import unpack_untrusted
from swarm.workspace.steps.records import step_records_untrusted


def run_command(task: StoredTask, scratch: ScratchFolder) -> None:
    """Run it in the current directory, which is the scratch folder; raises SwarmError if it fails."""
    order: Any = unpack_untrusted(task.payload)
    files = InputFiles(scratch.inputs, scratch.path)
    for path, position in order["inputs"].items():
        files.put(position, path, is_writable=True)
    for path in order["outputs"]:
        (scratch.path / path).parent.mkdir(parents=True, exist_ok=True)
    words = [word if isinstance(word, str) else str(files.place(word["input"])) for word in order["argv"]]
    step = split_order(task.payload, is_program=True)[1] if task.payload.endswith(STEP_MARK) else None
    if step and step.item_input >= 0:
        words = command_for(words, order["shell"], scratch.inputs[step.item_input].load())
    elif step and step.batches:  # its items were matched on the node
        failed = step_records_untrusted(task.step_records)
        if not failed:
            raise SwarmError(f"{task.row['name']!r} is a batch of items, and none of them has failed")
        item = failed[0].order[1]
        matches = [name for pattern in step.for_files for name in sorted(glob.glob(pattern, recursive=True))]  # noqa: PTH207 - as a shell
        rows = rows_of(list(dict.fromkeys(matches)), step.values)
        words = commands_of(words, order["shell"], rows, step.columns, range(item, item + 1))[0][1]
    words = ["sh", "-c", *words] if order["shell"] else words
    words = list(map(scratch.relocation.text, words)) if scratch.relocation else words
    say(f"swarm: running {shlex.join(words)}\n")
    with contextlib.ExitStack() as stack:
        stdin = (
            None if order["stdin"] is None else stack.enter_context(files.place(order["stdin"]).open("rb"))
        )
        try:
            subprocess.run(words, stdin=stdin, env=os.environ | order["env"], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise SwarmError(str(error)) from None
