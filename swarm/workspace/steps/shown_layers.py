"""The layers on one tree, kept by name, so that another set of them costs only its difference."""

from __future__ import annotations

import bisect
import operator
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, Protocol, final

from swarm.wire.layer_views import Entries, LayerIndex, Watched, positions_in
from swarm.wire.messages import ENCODING_STACK
from swarm.wire.stacks import Stack, stack_untrusted
from swarm.workspace.steps import layers
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import TAILS, Change

_ORDER: Final = operator.attrgetter("order")


class Given(NamedTuple):
    """An input that is a layer, describes a remote one, or is a stack (`swarm.wire.stacks`)."""

    digest: bytes
    source: Path | bytes
    encoding: int


class Known(NamedTuple):
    """A layer of a stack, with the fields of its `Delivery`."""

    given: Given
    height: int
    token: bytes
    place: int


class NodeLayers(Protocol):
    """The layers that the executors of a node have been given, by task and whether it is only the rest."""

    def put(self, task: int, is_rest: bool, layer: Known) -> None:
        """Keep one; raises OSError."""

    def get(self, task: int, is_rest: bool) -> Known:
        """Return one; raises OSError."""


class _Shown(NamedTuple):
    changes: list[Change]
    token: int


@final
class ShownLayers:
    """Each has a position, and a place that is the first part of the `order` of its changes.

    Args:
        read: returns the changes of a layer.
        node: see there.

    Attributes:
        changed: the names whose changes may differ since somebody has cleared it.
    """

    def __init__(self, read: Callable[[Given], list[Change]], node: NodeLayers) -> None:
        self.changed: Final = set[str]()
        self._read = read
        self._node = node
        self._shown: dict[int, _Shown] = {}
        self._heights: dict[int, int] = {}  # by place
        self._histories: dict[str, list[Change]] = {}
        self._index = LayerIndex()
        self._flat: object = None
        self._stack = Stack()

    def __len__(self) -> int:
        return len(self._shown)

    def follow(self, given: Sequence[Given], is_numbered: bool) -> None:
        """Take the inputs of a step, the lowest first; raises OSError and DecodeError.

        The changes of a step that `is_numbered` have their own order.
        """
        count = next((at for at, one in enumerate(given) if one.encoding == ENCODING_STACK), len(given))
        stack, deliveries = (
            stack_untrusted(_bytes_at(given[count].source)) if given[count:] else (Stack(), [])
        )
        end = count + 1 + len(deliveries)
        flat = [*enumerate(given[:count]), *enumerate(given[end:], count + stack.layers.bit_length())]
        if flat != self._flat:
            for position in sorted(self._shown, reverse=True):
                self._remove(position)
            self._stack = Stack()
        self._flat, is_kept = None, flat == self._flat  # after an error it begins anew
        by_digest = {one.digest: one for one in given[count + 1 : end]}
        new: dict[int, Known] = {}
        for task, height, token, digest, place in deliveries:
            if digest not in by_digest:
                raise OSError("another attempt of the task has replaced the list of its files")
            new[task] = Known(by_digest[digest], height, token, place)
            self._node.put(task, stack.hidden >> task & 1 == 1, new[task])
        self._change_stack(stack, count, new)
        for number, (position, layer) in enumerate([] if is_kept else flat):
            height = number + (stack.layers.bit_count() if position >= count else 0)
            self._add(position, Known(layer, height, b"", position), is_numbered)
        self._flat = flat

    def _change_stack(self, stack: Stack, first: int, new: dict[int, Known]) -> None:
        before = self._stack
        tokens = before.tokens
        tasks = sorted({*new, *positions_in(before.layers ^ stack.layers | before.hidden ^ stack.hidden)})
        for task in reversed(tasks):
            if first + task in self._shown:
                tokens ^= self._remove(first + task)
        for task in tasks:
            if stack.layers >> task & 1:
                layer = new.get(task) or self._node.get(task, stack.hidden >> task & 1 == 1)
                layer = layer._replace(height=first + layer.height, place=first + layer.place)
                self._add(first + task, layer, False)
                tokens ^= int.from_bytes(layer.token)
        if tokens != stack.tokens:  # the next attempt is given them all
            raise OSError("this node has outdated files of earlier steps")
        self._stack = stack

    def _add(self, position: int, layer: Known, is_numbered: bool) -> None:
        changes = self._read(layer.given)
        self._index.put(position, index_of(changes), layer.place)
        if not is_numbered:
            changes = layers.stacked([changes], layer.place)
            self._heights[layer.place] = layer.height
        self._shown[position] = _Shown(changes, int.from_bytes(layer.token))
        for change in changes:
            bisect.insort(self._histories.setdefault(change.name, []), change, key=_ORDER)
            self.changed.add(change.name)

    def _remove(self, position: int) -> int:
        """Return its token."""
        changes, token = self._shown.pop(position)
        self._heights.pop(self._index.place_of(position), None)
        self._index.put(position, {})
        for change in changes:
            history = self._histories[change.name]
            del history[history.index(change, bisect.bisect_left(history, change.order, key=_ORDER))]
            self.changed.add(change.name)
        return token

    def parts_of(self, name: str) -> list[Change]:
        """Return the `layers.combined` changes of a name."""
        parts: list[Change] = []
        for change in reversed(self._histories.get(name, ())):
            if not parts or parts[-1].order != change.order:  # merged layers overlap
                parts.append(change)
                if change.kind not in TAILS:
                    break
        return parts[::-1]

    def step_of(self, change: Change) -> int:
        """Return a number for the step of a change, which is higher than those of its ancestors."""
        return self._heights.get(change.order[0], change.order[0])

    def view_of(self, watched: Watched) -> Entries:
        """Return what a task has seen of them."""
        return self._index.view_of(watched, {}, (1 << self._stack.layers.bit_length() + len(self._shown)) - 1)


def _bytes_at(source: Path | bytes) -> bytes:
    return source if isinstance(source, bytes) else source.read_bytes()
