"""What a command of a graph, or a function of a submitted workflow, has at the end of its payload.

Such a task always has its layer and its records (`swarm.workspace.steps`) behind its own outputs.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from swarm.wire.codec import pack, unpack_untrusted

STEP_MARK: Final = b"\xffswarm step\xff"
CHECK_NAME: Final = "(check edges)"
MERGE_NAME: Final = "(merge files)"
RUN, MERGE, CONCATENATE, CHECK = range(4)
"""A task runs the user's work. The others occur only in stored jobs; see `steps.numbered_steps`."""


class StepOrder(NamedTuple):
    """See the module's text. Clients leave the fields of numbered steps as they are.

    Attributes:
        step, is_shown, for_files: as in `StepRecord`.
        item_input: the position of the input that fills the placeholders of its command, -1 for none.
        is_chained: whether some tasks follow it and not the other items of its step.
        is_compared: its outputs have to be equal on all nodes, as for a quorum.
        file: the submitted file that is its item. An input behind its `input_count` own ones has the content.
        is_serial: it sees the files of all tasks before it.
        is_stacked: False for a numbered step, whose layers are inputs that its client has chosen.
        action, number, parents, layer_count, has_earlier_runs, sibling_count: of a numbered step.
        batches, item: if such a step matches `for_files`, how many tasks share the items, and which this is.
        values, columns: then the rows of ``for_each``, and the names of their columns.
    """

    action: int = RUN
    number: int = 0
    parents: tuple[int, ...] = ()
    step: str = ""
    is_shown: bool = False
    for_files: tuple[str, ...] = ()
    item: int = 0
    layer_count: int = 0
    has_earlier_runs: bool = False
    batches: int = 0
    values: tuple[tuple[str, ...], ...] = ()
    columns: tuple[str, ...] = ()
    is_compared: bool = False
    file: str = ""
    is_serial: bool = False
    sibling_count: int = 0
    is_stacked: bool = False
    input_count: int = 0
    item_input: int = -1
    is_chained: bool = False

    def added_to(self, payload: bytes, is_program: bool) -> bytes:
        """Return a payload with this order. It stays a pickle, or a program's map."""
        packed = pack(list(self))
        ending = packed + len(packed).to_bytes(4, "little") + STEP_MARK
        described: Any = unpack_untrusted(payload) if is_program else None
        return pack({**described, "step": ending}) if is_program else payload + ending


class ItemRow(NamedTuple):
    """An item of a command with ``for_files`` or ``for_each``.

    Attributes:
        file: "" for none.
        values, columns: its row of ``for_each``, and the names of those.
        number: from 1 if the command has ``{#}``, else 0: an item that only moves is reused.
    """

    file: str
    values: tuple[str, ...]
    columns: tuple[str, ...]
    number: int


def split_order(payload: bytes, is_program: bool) -> tuple[bytes, StepOrder]:
    """Undo :meth:`StepOrder.added_to`."""
    end = len(payload) - len(STEP_MARK) - 4
    start = end - int.from_bytes(payload[end : end + 4], "little")
    fields: Any = unpack_untrusted(payload[start:end])
    described: Any = unpack_untrusted(payload) if is_program else {}
    described.pop("step", None)
    return pack(described) if is_program else payload[:start], StepOrder(*fields[: len(StepOrder._fields)])
