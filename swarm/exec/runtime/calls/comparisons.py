"""Comparing two results of a task inside an executor; `swarm.wire.validation` has the layouts."""

from __future__ import annotations

import json
import os
import pickle
import reprlib
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from swarm.exec.runtime.data.files import InputFiles
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, node_failure, sendable
from swarm.exec.runtime.start_errors import is_shortage, why_not_started
from swarm.serialization.serialize import load_value
from swarm.validators import Script, equal
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Output, digest_of_file
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_RAW, ENCODING_STEP
from swarm.wire.validation import DIFFERENT, EQUAL, UNDECIDED, verdict_output
from swarm.workspace.steps.layers import as_archive, combined, layer_untrusted

TRY_LATER: Final = 3
"""The exit status by which a validator script of BOINC says that it could not judge at present."""
MESSAGE_MAX: Final = 200


def run_comparison(payload: bytes, inputs: list[TaskInput], folder: Path) -> list[Output]:
    """Return the verdict on two results, or on one that is given twice.

    An exception of the comparison is a verdict, too: a corrupt result may cause it.

    Raises:
        AttemptFailed: this node could not judge.
    """
    order: Any = unpack_untrusted(payload)
    packed, count, keys, attempts, durations_s = order
    try:
        sides = [
            _with_files(inputs[:count], folder / "1.tar"),
            _with_files(inputs[count : 2 * count], folder / "2.tar"),
        ]
        comparer = load_value(packed[1:], packed[0]) if packed else equal
        is_check = keys[0] == keys[1]
        program = (comparer.init if is_check else comparer.compare) if isinstance(comparer, Script) else None
        if program is None:
            verdict, message = _call(equal if isinstance(comparer, Script) else comparer, *sides), ""
        else:
            words = _arguments(sides[:1] if is_check else sides, attempts, durations_s, folder)
            verdict, message = _run(program, words, folder)
    except (AttemptFailed, MemoryError):
        raise
    except (Exception, SystemExit) as error:
        verdict, message = UNDECIDED, f"the comparison raised {type(error).__name__}: {error}"
    return [verdict_output(keys[0], keys[1], verdict, sendable(" ".join(message.split())[:MESSAGE_MAX]))]


def _with_files(outputs: list[TaskInput], archive: Path) -> list[TaskInput]:
    """Return the outputs of a run, with one directory of its other files in place of a step's last two."""
    if outputs[-1].encoding != ENCODING_STEP:
        return outputs
    *own, layer, _records = outputs
    declared = {output.digest for output in own}
    changes = [change for change in layer_untrusted(layer.source()) if change.digest not in declared]
    with archive.open("w+b") as file:
        file.writelines(as_archive(combined(changes)))
        file.seek(0)
        digest = digest_of_file(file)
    return [*own, TaskInput([digest, ENCODING_DIRECTORY, None, archive.name], archive.parent)]


def _call(compare: Any, firsts: list[TaskInput], seconds: list[TaskInput]) -> int:
    for first, second in zip(firsts, seconds, strict=True):
        if (first.digest, first.encoding) == (second.digest, second.encoding):
            continue
        answer = compare(first.load(), second.load())
        answer = answer.item() if hasattr(answer, "item") else answer  # NumPy has its own booleans
        if not isinstance(answer, bool):  # a difference, a coroutine or a function would pass for agreement
            raise TypeError(f"compare returned {reprlib.repr(answer)}; return True or False")
        if not answer:
            return DIFFERENT
    return EQUAL


def _arguments(
    sides: list[list[TaskInput]], attempts: list[int], durations_s: list[float], folder: Path
) -> dict[str, list[str]]:
    """Return what each word among a script's arguments stands for."""
    words: dict[str, list[str]] = {}
    for at, side in enumerate(sides):
        suffix = "2" if at else ""
        words[f"files{suffix}"] = _files_of(side, folder / f"result{at + 1}")
        words[f"result_id{suffix}"] = [str(attempts[at])]
        words[f"runtime{suffix}"] = [f"{durations_s[at]:f}"]
    return words


def _files_of(outputs: list[TaskInput], folder: Path) -> list[str]:
    """Write the outputs of a run into a new folder, and return the files in order."""
    folder.mkdir()
    files = InputFiles(outputs, folder)
    paths: list[Path] = []
    for index, output in enumerate(outputs):
        place = folder / str(index)
        if output.encoding in (ENCODING_RAW, ENCODING_DIRECTORY):
            files.put(index, place.name, True)
        else:
            place.write_bytes(_content_of(output.load()))
        paths.extend(
            sorted([one for one in place.rglob("*") if one.is_file()]) if place.is_dir() else [place]
        )
    if len(paths) > 1 and outputs[0].encoding == ENCODING_RAW and outputs[0].data == b"":
        del paths[0]  # the standard output of a program that only writes files
    return [str(path) for path in paths]


def _content_of(value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    try:
        return json.dumps(value, sort_keys=True).encode()
    except (TypeError, ValueError):
        return pickle.dumps(value)


def _run(program: tuple[str, bytes, list[str]], words: dict[str, list[str]], folder: Path) -> tuple[int, str]:
    name, content, wanted = program
    path = folder / "bin" / name
    path.parent.mkdir()
    path.write_bytes(content)
    path.chmod(0o755)
    argv = [sys.executable, str(path)] if name.endswith(".py") else [str(path)]
    argv.extend([value for word in wanted for value in words[word]])
    try:
        ended = subprocess.run(
            argv,
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            check=False,
        )
    except OSError as error:
        why = f"{name} cannot be started: {why_not_started(error, argv[0], folder)}"
        if is_shortage(error):
            raise AttemptFailed(node_failure(why)) from None
        return (UNDECIDED, why)
    last = os.fsdecode(ended.stderr).strip().rpartition("\n")[2]
    if ended.returncode == TRY_LATER:
        raise AttemptFailed(node_failure(f"{name} asks to be run again later (exit status {TRY_LATER})"))
    if ended.returncode < 0:
        return (UNDECIDED, f"{name} was killed by signal {-ended.returncode}")
    return (EQUAL, "") if ended.returncode == 0 else (DIFFERENT, f"{name} said: {last}" if last else "")
