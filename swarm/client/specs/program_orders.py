"""What a program, or a call of an own executor, is on its way to a node."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from posixpath import normpath
from typing import Final

from swarm.client.specs.options import with_tag
from swarm.client.specs.parts import Data
from swarm.client.specs.sendable import packed
from swarm.client.specs.tasks import Program
from swarm.core.machines import ARCH_TAG, PROGRAM_HEAD_SIZE, needed_tag
from swarm.core.variants import BETWEEN, VARIANTS_TAG
from swarm.serialization.serialize import Reference
from swarm.wire.job_part import RECORD, TaskOptions
from swarm.wire.messages import ENCODING_RAW, KIND_FOREIGN, KIND_PROGRAM
from swarm.wire.snapshots import PAYLOAD_KEY

Position = Callable[[Reference], int]
"""Returns the position of a reference among the task's inputs."""

CREATED: Final = "."
"""The path of an output that takes all files which the program created or changed."""

_CHOOSING: Final = (ARCH_TAG, "node=", "id=")
"""Beginnings of tags by which the user has said where a program runs."""


def order_of(program: Program, position: Position) -> tuple[int, bytes, tuple[str, ...]]:
    """Return (kind, payload, names of the outputs) of the task that a program becomes.

    Args:
        program: with everything that it refers to.
        position: called for each reference, and for each of its data.

    Raises:
        ConfigError: something in it cannot be sent.
    """

    def indexed(value: bytes | Reference) -> int:
        return position(value if isinstance(value, Reference) else Data(value, ENCODING_RAW))

    def words(argv: Sequence[str | bytes | Reference]) -> list[object]:
        return [word if isinstance(word, str) else {"input": indexed(word)} for word in argv]

    argv = words(program.argv)
    what = f"the program {program.name!r}"
    if program.executor is not None:
        executor = program.executor
        call: dict[str, object] = {
            "executor": executor if isinstance(executor, str) else {"input": indexed(executor)},
            "method": argv[0],
            "args": argv[1:],
        }
        return KIND_FOREIGN, packed(call, what), program.output_names()
    first_file = 0 if program.is_streamed else 1
    outputs = {path: number for number, path in enumerate(program.outputs.values(), first_file)}
    created = outputs.pop(CREATED, None)
    order: dict[str, object] = {
        "argv": argv,
        "stdin": None if program.stdin is None else indexed(program.stdin),
        "inputs": {path: indexed(value) for path, value in program.inputs.items()},
        "outputs": outputs,
        "stdout": None if program.is_streamed else 0,
        "env": program.env,
        "shell": program.shell,
        "python": argv[0] in ("python", "python3"),
    }
    if created is not None:
        order["created"] = created
        if program.options.validation is not None:
            order["compared"] = True
    flags = {
        PAYLOAD_KEY: program.has_snapshots,
        "uses": program.is_recorded,
        "lacks_stdin": program.lacks_stdin,
    }
    order.update({key: True for key, is_set in flags.items() if is_set})
    if program.has_size:
        order["size"] = 0
    if program.writable:
        order["write"] = list(program.writable)
    if program.times:
        order["times"] = dict(program.times)
    if program.variants:
        order["variants"] = [
            {
                "condition": variant.condition,
                "argv": words(variant.argv),
                "inputs": {
                    path: indexed(value) for path, value in {**program.inputs, **variant.inputs}.items()
                },
                "env": {**program.env, **variant.env},
                "python": variant.argv[0] in ("python", "python3"),
            }
            for variant in program.variants
        ]
    last = {RECORD: True} if program.is_reusable else {}
    return KIND_PROGRAM, packed({**order, **last}, what), (*program.output_names(), *last)


def options_of(program: Program) -> TaskOptions:
    """Return what the task of a program asks for: also its architecture, if the program is among its inputs.

    It is asked for where the bytes are at hand and tell it, and the user has not chosen nodes by
    architecture, name or id.
    """
    options, first = program.options, program.argv[0]
    if program.variants:
        return with_tag(options, VARIANTS_TAG + BETWEEN.join([one.condition for one in program.variants]))
    if program.executor is not None or program.shell or not isinstance(first, str) or "/" not in first:
        return options
    if any([tag.startswith(_CHOOSING) for tag in options.tags]):
        return options
    content = program.inputs.get(normpath(first))
    if isinstance(content, Data) and content.encoding == ENCODING_RAW:
        content = content.read(PROGRAM_HEAD_SIZE)
    tag = needed_tag(content) if isinstance(content, bytes) else ""
    return with_tag(options, tag) if tag else options
