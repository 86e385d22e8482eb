"""The payloads of programs and scripts.

A program's payload is a msgpack map; all keys but argv may be left out:

* ``argv``: list of text; an item ``{"input": i}`` becomes the path of input i as a file, and
  `SLOT_MARK` in a text the program's slot on this node;
* ``stdin``: the input that is its standard input; with ``lacks_stdin``, reading fails;
* ``inputs``, ``outputs``: maps from a path in the scratch folder to the index of an input or output;
* ``write``: paths among the inputs that the program may write to; they are copies of its own;
* ``times``: modification times of such inputs by path, in nanoseconds;
* ``stdout``: the output that takes its standard output: 0 unless a file is output 0; None streams it;
* ``created``: the output that takes all files which it created or changed, as a directory;
* ``snapshot``: that output is a snapshot (`swarm.wire.snapshots`), which also has its standard output;
* ``uses``: it leaves a record (`swarm.workspace.steps.records`), by default in `Output.record` of output 0;
* ``record``: its last output has that, with its dependencies; it is empty without ``uses``;
* ``size``: 0 if output 0 is the number of bytes that it has streamed, in digits;
* ``compared``: that output is compared with those of other runs, so it has no times;
* ``env``: variables besides the node's; ``shell``: argv[0] is a command line for the shell;
  ``python``: argv[0] is replaced by the Python of this node;
* ``variants``: maps with a ``condition`` (`swarm.core.variants`), and keys that replace those above.

A script's payload is a map with ``name``, ``source``, ``args``, ``env``, ``files`` (path to bytes),
``stdin``, ``created``, ``snapshot``, ``checkpoint`` (a path) and ``resume`` (that of a retried job).
"""

from __future__ import annotations

import json
import os
from typing import Any

from swarm.core.errors import DecodeError
from swarm.core.variants import first_met, why_no_variant
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE, TRAITS_VARIABLE
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import wrong
from swarm.wire.codec import unpack_untrusted
from swarm.wire.snapshots import PAYLOAD_KEY


class ProgramOrder:
    """A checked payload of a program."""

    def __init__(self, order: dict[str, Any], output_count: int) -> None:
        argv = order.get("argv") or []
        if not isinstance(argv, list) or not argv:
            raise wrong("a program without argv")
        self.argv: list[Any] = argv
        self.inputs = _index_map(order, "inputs")
        self.outputs = _index_map(order, "outputs")
        self.times = _index_map(order, "times")
        self.writable = order.get("write") or []
        if not isinstance(self.writable, list):
            raise wrong(f"'write' of a program is a list of paths, not {self.writable!r}")
        self.stdin = None if order.get("stdin") is None else checked_index(order["stdin"], "stdin")
        self.created = None if order.get("created") is None else checked_index(order["created"], "created")
        by_default = None if 0 in (*self.outputs.values(), self.created) else 0
        stdout = order.get("stdout", by_default)
        self.stdout = None if stdout is None else checked_index(stdout, "stdout")
        self.environment = {
            key: relocated.given_text(str(value)) for key, value in text_map_at(order, "env").items()
        }
        self.is_compared = bool(order.get("compared"))
        self.has_snapshots = PAYLOAD_KEY in order
        if self.created is not None and self.environment.get(CHECKPOINT_VARIABLE):
            self.environment["PYTHONUNBUFFERED"] = "1"  # as for scripts: a checkpoint has no buffers
        self.has_record_output = output_count > 1 and order.get("record") is True
        self.is_recorded = bool(order.get("uses"))
        self.lacks_stdin = bool(order.get("lacks_stdin"))
        self.has_size = order.get("size") == 0
        self.is_shell = bool(order.get("shell"))
        self.is_python = bool(order.get("python"))
        first = self.argv[0]
        self.label = "python" if self.is_python else first if isinstance(first, str) else "an input"
        taken = [index for index in (*self.outputs.values(), self.stdout, self.created) if index is not None]
        if len(set(taken)) != len(taken):
            raise wrong(f"program {self.label!r} names an output twice")
        for index in range(output_count - self.has_record_output):
            if index not in taken and (index > 0 or taken):
                raise wrong(f"output {index} of program {self.label!r} is neither a file nor its stdout")


def own_variant(order: dict[str, Any]) -> dict[str, Any]:
    """Return a payload's map with the keys of the first variant that suits this node."""
    variants = order.get("variants")
    if variants is None:
        return order
    if not isinstance(variants, list) or not all([isinstance(variant, dict) for variant in variants]):
        raise wrong("'variants' of a program is a list of maps")
    conditions = [text_at(variant, "condition", "") for variant in variants]
    tags, amounts = json.loads(os.environ.get(TRAITS_VARIABLE, "[[], {}]"))
    if why := why_no_variant(conditions, tags, amounts):
        raise wrong(f"this node cannot run the program: {why}")
    return {**order, **variants[first_met(conditions, tags, amounts)]}


def map_of(payload: bytes) -> dict[str, Any]:
    """Return the map in the payload of a task; raises AttemptFailed when there is none."""
    try:
        order = unpack_untrusted(payload)
    except DecodeError as error:
        raise wrong(f"the description of the program cannot be read: {error}") from None
    if not isinstance(order, dict):
        raise wrong("the description of the program is no map")
    return order


def text_map_at(order: dict[str, Any], key: str) -> dict[str, Any]:
    """Return the map under a key, {} for none; raises AttemptFailed."""
    value = order.get(key) or {}
    if not isinstance(value, dict) or not all(isinstance(name, str) for name in value):
        raise wrong(f"{key!r} of a program is a map with text keys")
    return value


def _index_map(order: dict[str, Any], key: str) -> dict[str, int]:
    return {name: checked_index(value, key) for name, value in text_map_at(order, key).items()}


def checked_index(value: object, what: str) -> int:
    """Return the number of an input or output; raises AttemptFailed."""
    if not isinstance(value, int):
        raise wrong(f"{what!r} of a program is the number of an input or output, not {value!r}")
    return value


def text_at(order: dict[str, Any], key: str, default: str) -> str:
    """Return the text under a key; raises AttemptFailed."""
    value = order.get(key, default)
    if not isinstance(value, str):
        raise wrong(f"{key!r} of a script is text")
    return value
