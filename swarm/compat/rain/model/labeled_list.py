"""A list whose items can also be found by label."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, MutableSequence
from typing import Any


class LabeledList(MutableSequence[Any]):
    """A list in which each item may have a unique label.

    ``items[key]`` takes an index, a slice or a label, and ``key in items`` asks for a label. Assigning to an
    index removes its label. A label is anything hashable except an integer or a slice; None is no label.

    Args:
        items: the values, or another `LabeledList` to copy.
        labels: one for each of `items`.
        pairs: (label, value), in place of the two.

    Raises:
        KeyError: a label is there twice.
        TypeError: a label is an integer or a slice.
    """

    __slots__ = ("_index", "data", "labels")
    __hash__ = None  # type: ignore[assignment]  # as for a list

    def __init__(
        self,
        items: Iterable[Any] | None = None,
        labels: Iterable[Hashable] | None = None,
        pairs: Iterable[tuple[Hashable, Any]] | None = None,
    ) -> None:
        self.data: list[Any] = []
        self.labels: list[Hashable] = []
        self._index: dict[Hashable, int] | None = None  # built when needed: a graph has many such lists
        if isinstance(items, LabeledList):
            pairs = items.items()
        elif items is not None:
            pairs = [(None, item) for item in items] if labels is None else zip(labels, items, strict=False)
        for label, value in pairs or ():
            self.append(value, label)
        self._index = None

    def append(self, val: Any, label: Hashable = None) -> None:
        """Add a value at the end."""
        self._check_label(label)
        if label is not None:
            self._positions()[label] = len(self.data)
        self.data.append(val)
        self.labels.append(label)

    def insert(self, idx: int, val: Any, label: Hashable = None) -> None:
        """Add a value before an index."""
        self._check_label(label)
        self.data.insert(idx, val)
        self.labels.insert(idx, label)
        self._index = None

    def set(self, idx: int, val: Any, label: Hashable = None) -> None:
        """Replace the value and the label at an index."""
        self.set_label(idx, label)
        self.data[idx] = val

    def get_label(self, idx: int) -> Hashable:
        """Return the label at an index, None when it has none."""
        return self.labels[idx]

    def set_label(self, idx: int, label: Hashable) -> None:
        """Replace the label at an index."""
        if label != self.labels[idx]:
            self._check_label(label)
            self.labels[idx] = label
            self._index = None

    def items(self) -> Iterator[tuple[Any, Any]]:
        """Return an iterator of (label, value)."""
        return zip(self.labels, self.data, strict=True)

    def __getitem__(self, key: Any) -> Any:
        return self.data[key if isinstance(key, (int, slice)) else self._positions()[key]]

    def __setitem__(self, idx: Any, val: Any) -> None:
        if isinstance(idx, slice):
            self.data[idx] = values = list(val)
            self.labels[idx] = [None] * len(values)
            self._index = None
        else:
            self.set(idx, val)

    def __delitem__(self, idx: Any) -> None:
        del self.data[idx], self.labels[idx]
        self._index = None

    def __iter__(self) -> Iterator[Any]:
        return iter(self.data)

    def __len__(self) -> int:
        return len(self.data)

    def __contains__(self, key: object) -> bool:
        return key in self._positions()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, LabeledList) and (self.data, self.labels) == (other.data, other.labels)

    def __repr__(self) -> str:
        shown = [f"{label}: {value}" if label else str(value) for label, value in self.items()]
        return f"<{type(self).__name__} ({', '.join(shown)})>"

    def _check_label(self, label: Hashable) -> None:
        if isinstance(label, (int, slice)):
            raise TypeError(f"a label cannot be an integer or a slice, as {label!r} is")
        if label in self._positions():
            raise KeyError(f"Label {label!r} already present.")

    def _positions(self) -> dict[Hashable, int]:
        if self._index is None:
            self._index = {label: place for place, label in enumerate(self.labels) if label is not None}
        return self._index

    def _check(self) -> None:
        """Assert that values, labels and index agree; Rain's class has this method too."""
        assert len(self.data) == len(self.labels), "each value has a label or None"
        assert self._positions() == LabeledList(self)._positions(), "the index follows the labels"
