"""Matrix Market files: the entry in row i and column j is an edge from i to j, counted from 1."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Iterator
from typing import Final, final

from swarm.datasets.batches import batches
from swarm.pregel.columns import Reading
from swarm.pregel.errors import PregelError
from swarm.pregel.partition import Piece

ISOLATED_MAX: Final = 10_000_000
"""Rows beyond two for each entry. Each becomes a vertex, although it takes no room in the file."""
BANNER: Final = re.compile(r"\s*%%?MatrixMarket\b", re.IGNORECASE)
_FORM: Final = re.compile(
    r"\S+ matrix (coordinate|array) (real|double|integer|unsigned-integer|complex|pattern) "
    r"(general|symmetric|skew-symmetric|hermitian)"
)
_VALUE_COUNTS: Final = {"pattern": 0, "complex": 2}


@final
@dataclasses.dataclass(frozen=True)
class Matrix:
    """The form of one file.

    Attributes:
        skipped: how many lines come before the entries.
        size: the number of rows, and of columns.
        row_count: the number of entries.
        value_count: how many numbers an entry has besides its place.
        symmetry: as the banner names it.
        is_dense: the entries have no places, and go down the columns.
        has_weights: whether the values are wanted.
        is_undirected: whether the graph is, so that the other triangle need not be made here.
    """

    skipped: int
    size: int
    row_count: int
    value_count: int
    symmetry: str
    is_dense: bool
    has_weights: bool
    is_undirected: bool
    has_numbers: bool = True
    doubts: tuple[str, ...] = ()

    @classmethod
    def of(cls, path: str, banner: str, sizes: tuple[int, str], how: Reading) -> Matrix:
        """Return the form that a banner and a numbered line of sizes give; raises PregelError."""
        form = _FORM.fullmatch(" ".join(banner.lower().split()))
        if form is None:
            usual = "%%MatrixMarket matrix coordinate real general"
            raise PregelError(f"{path}: cannot read the banner {banner!r:.100}; write one such as {usual!r}")
        words, is_dense = sizes[1].split(), form[1] == "array"
        if len(words) != 3 - is_dense or not all(word.isdecimal() and len(word) < 40 for word in words):
            raise PregelError(
                f"{path}: {sizes[1]!r:.80} is not its line of sizes; add one below the comments"
            )
        size, columns, *entries = map(int, words)
        if size != columns:
            raise PregelError(f"{path} has {size} rows and {columns} columns; a graph needs a square matrix")
        if form[2] == "complex" and how.weight is not None:
            raise PregelError(f"{path} has complex numbers, which are no weights; pass weight=None")
        if how.source is not None or how.weight not in (None, "weight"):
            raise PregelError(f"{path} is a matrix and has no columns to name; leave out these options")
        triangle = size * (size + (-1 if form[3] == "skew-symmetric" else 1)) // 2
        count = entries[0] if entries else size * size if form[3] == "general" else triangle
        if size > 2 * count + ISOLATED_MAX:
            raise PregelError(
                f"{path} declares {size} rows for {count} entries, which exceeds the limit of "
                f"{ISOLATED_MAX:,} vertices without edges; correct its sizes, or save it as an edge list"
            )
        is_undirected = form[3] in ("symmetric", "hermitian") and not how.directed
        values = _VALUE_COUNTS.get(form[2], 1)
        return cls(
            sizes[0] + 1, size, count, values, form[3], is_dense, how.weight is not None, is_undirected
        )

    def pieces(self, path: str, lines: Iterator[bytes], ids: type) -> Iterator[Piece]:
        """Yield the graph of all lines of the file; raises PregelError."""
        for edges in batches(self._edges(path, lines)):
            sources, targets, weights = zip(*edges, strict=True)
            yield Piece(list(map(ids, sources)), list(map(ids, targets)), list(weights), {})
        for vertices in batches(map(ids, range(1, self.size + 1))):  # last: only now are the sizes verified
            yield Piece([], [], [], dict.fromkeys(vertices))

    def _edges(self, path: str, lines: Iterator[bytes]) -> Iterator[tuple[int, int, float]]:
        places, count = self._places(), 0
        sign = -1 if self.symmetry == "skew-symmetric" and self.has_weights and self.value_count else 1
        for number, line in enumerate(lines):
            if number < self.skipped or not (words := line.split()) or words[0].startswith(b"%"):
                continue
            count += 1
            try:
                row, column = next(places, (1, 1)) if self.is_dense else map(int, words[:2])
                values = list(map(float, words if self.is_dense else words[2:]))
                is_inside = 1 <= row <= self.size and 1 <= column <= self.size
                is_right = is_inside and len(values) == self.value_count and all(map(math.isfinite, values))
            except ValueError:
                row, column, values, is_right = 0, 0, [], False
            if not is_right:
                raise PregelError(
                    f"{path}, line {number + 1}: {line.decode(errors='replace')!r:.80} is no entry of the "
                    f"{self.size} by {self.size} matrix that the file declares; correct it"
                )
            if any(values) or not self.is_dense:
                weight = values[0] if values and self.has_weights else 1
                yield row, column, weight
                if self.symmetry != "general" and not self.is_undirected and row != column:
                    yield column, row, sign * weight
        if count != self.row_count:
            raise PregelError(f"{path} has {count} entries and declares {self.row_count}; get the whole file")

    def _places(self) -> Iterator[tuple[int, int]]:
        for column in range(1, self.size + 1):
            first = 1 if self.symmetry == "general" else column + (self.symmetry == "skew-symmetric")
            yield from ((row, column) for row in range(first, self.size + 1))
