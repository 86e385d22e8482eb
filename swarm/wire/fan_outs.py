"""Fan-outs: the tasks of a job that follow from a result, and are in none of its parts.

A *split* is a task that cuts a result into items. Its outputs are a constant that the items wait for, their
*table*, the keys or the count for a collector, and then the items that are too large for the table.

A part has *templates*, which carry `TEMPLATE_TAG` and never run:

* A *root* takes a table, and stands for the items themselves. It is of KIND_FOREIGN, and its payload has the
  identities of the items that the client expects (`swarm.client.reuse.expected_items`).
* An ordinary task that takes templates stands for one task for each item, which takes their tasks instead.
* A *join* is of KIND_FOREIGN and has no payload. It becomes the group of the tasks of one template.

All but the joins are *columns*. The task of column c for the item in *slot* s has the index
``first + s * columns + c``, so every leader numbers alike, in whatever order splits end. Indexes therefore
have gaps, and a task may come before its inputs. Its *place* gives the order that a fixed graph would have.
docs/internals/decisions/0044-fan-outs-follow-from-results.md has the reasons.
"""

from __future__ import annotations

import zlib
from collections import Counter
from typing import Any, Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.codec import Body, pack, unpack_body_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import GROUP_TAG, TaskOptions, TaskSpec, data_payload, options_untrusted
from swarm.wire.messages import ENCODING_ITEMS, KIND_DATA, KIND_FOREIGN, KIND_GROUP

TEMPLATE_TAG: Final = "leader=swarm-0.10-or-later"
"""Marks a template. No node has it."""
IN_TURNS_TAG: Final = "items=in-turns"
"""On a template: the task of each item waits until that of the item before has ended."""
FAN_OUTS: Final = "fan_outs"
"""In the meta of part 0: the names of the nodes that fan out. Their items are called ``NAME[LABEL]``."""
ITEMS_MAX: Final = 250_000
COLUMNS_MAX: Final = 2_000
TABLE_BYTES_MAX: Final = 48 * 1024 * 1024
TABLE: Final = 1
KEYS: Final = 2
SPLIT_OUTPUTS: Final = 3
"""The numbers of a split's outputs."""
ROOT_MARK: Final = b"items"
"""Begins the payload of a root."""
_PLACE_BITS: Final = 20
_HALF: Final = DIGEST_SIZE // 2
_DATA_OPTIONS: Final = TaskOptions()
_NO_POSITION: Final = 2**30


def packed_table(labels: list[str], encodings: list[int], contents: list[bytes | None]) -> Output:
    """Return the table of some items; the content of one that is an output of its own is None."""
    data = zlib.compress(pack([labels, encodings, contents]), 1)
    return Output(digest_of(data), len(data), ENCODING_ITEMS, data)


def fan_out_of(name: str, meta: dict[str, object]) -> str:
    """Return the fan-out of which a task with some name is an item, else ""."""
    known = meta.get(FAN_OUTS)
    if not isinstance(known, list) or not name.endswith("]"):
        return ""
    return max([one for one in known if isinstance(one, str) and name.startswith(f"{one}[")], default="")


@final
class ItemList:
    """The items of one root, by their positions.

    Args:
        table: the bytes of that output.
        stored: the digests of the items that are outputs of their own, behind each other.
        expected: the identities of the items that have the first slots, likewise.

    Attributes:
        identities: the content of each, and how many equal ones precede it.
        made: of how many the tasks exist.

    Raises:
        DecodeError: it is no table.
    """

    def __init__(self, table: bytes, stored: bytes, expected: bytes) -> None:
        self.table: Final = table
        self.stored: Final = stored
        try:
            body = unpack_body_untrusted(zlib.decompressobj().decompress(table, TABLE_BYTES_MAX))
        except zlib.error as error:
            raise DecodeError(f"the table of a fan-out is damaged: {error}") from None
        labels = Body(body.take_list())
        self._encodings: Final = body.take_ints()
        self.labels: Final = [labels.take_text() for _ in self._encodings]
        contents = body.take_list()
        if not len(contents) == len(self.labels) <= ITEMS_MAX:
            raise DecodeError("the table of a fan-out has columns of different lengths")
        self._contents: Final = [one if isinstance(one, bytes) else None for one in contents]
        unlisted = [position for position, content in enumerate(self._contents) if content is None]
        if len(unlisted) * DIGEST_SIZE != len(stored):
            raise DecodeError("the table of a fan-out does not fit the other outputs")
        self._ranks: Final = {position: rank for rank, position in enumerate(unlisted)}
        self.identities: Final = self._identities()
        starts = range(0, len(expected), DIGEST_SIZE)
        known = {expected[start : start + DIGEST_SIZE]: slot for slot, start in enumerate(starts)}
        self.slots: Final = [known.get(identity, -1) for identity in self.identities]
        new = [position for position, slot in enumerate(self.slots) if slot < 0]
        for slot, position in enumerate(new, len(starts)):
            self.slots[position] = slot
        self.positions: Final = {slot: position for position, slot in enumerate(self.slots)}
        self.made = 0

    def _identities(self) -> list[bytes]:
        counts = Counter[bytes]()
        found = []
        for position in range(len(self.labels)):
            digest = self.value(position).digest
            found.append(digest[:-3] + counts[digest].to_bytes(3))
            counts[digest] += 1
        return found

    def value(self, position: int) -> Output:
        """Return an item; one that is an output of its own has only its digest."""
        content = self._contents[position]
        if content is not None:
            return Output(digest_of(content), len(content), self._encodings[position], content)
        start = self._ranks[position] * DIGEST_SIZE
        return Output(self.stored[start : start + DIGEST_SIZE], 0, self._encodings[position], None)

    def output_number(self, position: int) -> int:
        """Return which output of the split an item is, 0 if it is in the table."""
        return SPLIT_OUTPUTS + self._ranks[position] if position in self._ranks else 0

    def is_made(self) -> bool:
        """Return whether the tasks of all items exist."""
        return self.made == len(self.labels)


def item_list_of(outputs: list[Output], expected: bytes) -> ItemList:
    """Return the items in the outputs of a split; raises DecodeError."""
    if len(outputs) < SPLIT_OUTPUTS or outputs[TABLE].encoding != ENCODING_ITEMS:
        raise DecodeError("a fan-out has no table")
    stored = b"".join([output.digest for output in outputs[SPLIT_OUTPUTS:]])
    return ItemList(outputs[TABLE].data or b"", stored, expected)


@final
class FanOuts:
    """The templates of one job, and the tasks that follow from them. Tasks are given by their indexes.

    Attributes:
        templates: as they were submitted.
        roots: the root of each.
        joins: those of each column.
        first: how many tasks the job's parts have; it is set before the first list.
        lists: by root, those that are known.
    """

    def __init__(self) -> None:
        self.templates: Final[dict[int, TaskSpec]] = {}
        self.roots: Final[dict[int, int]] = {}
        self.joins: Final[dict[int, list[int]]] = {}
        self.first = 0
        self.lists: Final[dict[int, ItemList]] = {}
        self._columns: Final[list[int]] = []
        self._numbers: Final[dict[int, int]] = {}
        self._options: Final[dict[tuple[int, bool], TaskOptions]] = {}

    def add(self, index: int, spec: TaskSpec) -> TaskSpec:
        """Take a task with `TEMPLATE_TAG`, and return the group that holds its inputs meanwhile.

        A malformed one is returned as it is, and waits for its tag.
        """
        roots = {self.roots[source] for source in spec.inputs[::2] if source in self._numbers}
        is_task = spec.kind not in (KIND_FOREIGN, KIND_GROUP)  # its client has groups
        is_join = not (is_task or spec.payload)
        is_root = not (is_task or is_join)
        if len(roots) != (0 if is_root else 1) or len(self._columns) >= COLUMNS_MAX:
            return spec
        self.templates[index] = spec
        self.roots[index] = index if is_root else roots.pop()
        inputs = list(spec.inputs)
        tolerated = spec.options.tolerated
        if is_join:
            self.joins[inputs[0]].append(index)
            tolerated = (_NO_POSITION,) if tolerated else ()  # it tolerates only the failures of items
        else:
            self._numbers[index] = len(self._columns)
            self._columns.append(index)
            self.joins[index] = []
            inputs += [] if is_root else [self.roots[index], 0]
            inputs += [spec.function, 0] if spec.function >= 0 else []
        options = TaskOptions(tags=(GROUP_TAG,), tolerated=tolerated)
        return TaskSpec(KIND_GROUP, spec.name, -1, b"", inputs, 1, options, False)

    def columns_of(self, root: int) -> list[int]:
        """Return those that have the items of a root, which is the first."""
        return [column for column in self._columns if self.roots[column] == root]

    def expected(self, root: int) -> bytes:
        """Return the identities in the payload of a root."""
        return self.templates[root].payload[len(ROOT_MARK) :]

    def lacks_items(self, index: int) -> bool:
        """Return whether a task is a root, and the tasks of some of its items do not exist."""
        return self.roots.get(index) == index and not (index in self.lists and self.lists[index].is_made())

    def has_other_items(self, index: int, outputs: list[Output]) -> bool:
        """Return whether a task is a split, and some outputs do not have the table that it has had."""
        if len(outputs) <= TABLE or outputs[TABLE].encoding != ENCODING_ITEMS:
            return False
        tables = [one.table for root, one in self.lists.items() if self.templates[root].inputs[0] == index]
        return any([table != outputs[TABLE].data for table in tables])

    def is_item(self, index: int) -> bool:
        """Return whether an index is behind those of the job's parts."""
        return 0 < self.first <= index

    def template_of(self, index: int) -> int:
        """Return the column of an item, and any other task as it is."""
        return self._columns[(index - self.first) % len(self._columns)] if self.is_item(index) else index

    def index_of(self, column: int, position: int) -> int:
        """Return the task of a column for an item."""
        slot = self.lists[self.roots[column]].slots[position]
        return self.first + slot * len(self._columns) + self._numbers[column]

    def position_of(self, index: int) -> int:
        """Return the position of an item in its list."""
        items = self.lists[self.roots[self.template_of(index)]]
        return items.positions[(index - self.first) // len(self._columns)]

    def place_of(self, index: int) -> int:
        """Return a number that is above those of a task's inputs, and of the items before it."""
        if not self.templates:
            return index
        position = self.position_of(index) + 1 if self.is_item(index) else 0
        return self.template_of(index) << _PLACE_BITS | position

    def key_of(self, index: int, template_key: bytes) -> bytes:
        """Return the key of an item; its label follows from its content, and not from its position."""
        identity = self.lists[self.roots[self.template_of(index)]].identities[self.position_of(index)]
        return digest_of(template_key[:_HALF] + identity)[:_HALF] + template_key[_HALF:]

    def spec(self, index: int, is_planned: bool = False) -> TaskSpec:
        """Return the task of an item.

        If it `is_planned`, it keeps the options that only a client has, and takes a large item as data.
        """
        column = self.template_of(index)
        root = self.roots[column]
        items = self.lists[root]
        position = self.position_of(index)
        if column == root:  # for a large item this is only a mark
            value = items.value(position)
            payload = data_payload(value if value.data is not None else Output(value.digest, 0, 0, b""))
            return TaskSpec(KIND_DATA, "item", -1, payload, [], 1, _DATA_OPTIONS, False)
        template = self.templates[column]
        inputs = list(template.inputs)
        for at in range(0, len(inputs), 2):
            if inputs[at] == root and not is_planned and (number := items.output_number(position)):
                inputs[at : at + 2] = [self.templates[root].inputs[0], number]
            elif inputs[at] in self._numbers:
                inputs[at] = self.index_of(inputs[at], position)
        is_behind = position > 0 and IN_TURNS_TAG in template.options.tags
        if is_behind:  # it takes the place of the wait for the split, which the first item has done
            at = self._wait_of(column)
            inputs[2 * at] = self.index_of(column, position - 1)
        return TaskSpec(
            template.kind,
            f"{template.name[:-2]}{items.labels[position]}]",
            template.function,
            template.payload,
            inputs,
            template.output_count,
            template.options if is_planned else self._options_of(column, is_behind),
            template.is_kept,
            template.hints,
        )

    def _wait_of(self, column: int) -> int:
        """Return the position of the input by which a column waits for its split."""
        return self.templates[column].inputs[::2].index(self.templates[self.roots[column]].inputs[0])

    def _options_of(self, column: int, is_behind: bool) -> TaskOptions:
        if (column, is_behind) not in self._options:
            options = self.templates[column].options
            tolerated = (*options.tolerated, self._wait_of(column)) if is_behind else options.tolerated
            self._options[column, is_behind] = without_marks(options, tolerated)
        return self._options[column, is_behind]

    def places(self, task_count: int) -> list[object]:
        """Return what `places_in` needs, given the `task_count` of the job."""
        made = [self.lists.get(self.roots[column]) for column in self._columns]
        slots = [items.slots[: items.made] if items else [] for items in made]
        return [self.first or task_count, self._columns, slots]


def without_marks(options: TaskOptions, tolerated: tuple[int, ...]) -> TaskOptions:
    """Return the options of a template as those of its items."""
    fields: list[Any] = options.to_wire()
    fields[4] = [tag for tag in fields[4] if tag not in (TEMPLATE_TAG, IN_TURNS_TAG)]
    fields += TaskOptions(tolerated=(0,)).to_wire()[len(fields) :]  # the defaults that were left out
    fields[18] = list(tolerated)
    return options_untrusted(fields)


def places_in(told: list[Any]) -> dict[int, int]:
    """Return the place of each task that exists, in their order, given `FanOuts.places`."""
    first, columns, slots = told
    places: dict[int, int] = {}
    numbers = {column: at for at, column in enumerate(columns)}
    for index in range(first):
        places[index] = index << _PLACE_BITS
        if (number := numbers.get(index)) is not None:
            for position, slot in enumerate(slots[number], 1):
                places[first + slot * len(columns) + number] = index << _PLACE_BITS | position
    return places
