"""Targets for `Pipeline.write`. Each is written in the next run, and committed at its end."""

from __future__ import annotations

import copy
import itertools
import os
import re
import secrets
import shutil
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final, Self

from swarm.compat.bigflow import plan, transforms
from swarm.compat.bigflow.error import (
    BigflowPlanningException,
    BigflowRuntimeException,
    InvalidDataException,
    left_out,
)
from swarm.compat.bigflow.pipes import encoded
from swarm.compat.bigflow.plan import Function
from swarm.compat.bigflow.schema import names_of
from swarm.compat.bigflow.serde import FieldsDictSerde
from swarm.datasets import Dataset

_BATCH: Final = 1000
_MESH_PATH: Final = re.compile(r"swarm://|hdfs:(//[^/]*)?")
_PART: Final = re.compile(r"part-\d+(\.gz)?|_SUCCESS")


def _partitioned(
    scope: plan.Scope, count: int | None, choose: Function | None
) -> Callable[[Dataset], Dataset]:
    """Return what makes the partitions of an output from the dataset of a node."""
    shipped = choose and scope.ship(choose)

    def partitions(pairs: Dataset) -> Dataset:
        records = plan.records_of(pairs)
        if shipped is None:
            is_ready = count is None and records.partition_count
            return records if is_ready else records.repartition(count or 1)
        total = count or max(1, records.partition_count)
        return records.shuffle(total, partial(_routed, shipped, total), "partition")

    return partitions


def _routed(choose: Function, count: int, _index: int, records: Iterator[Any]) -> Iterator[tuple[int, Any]]:
    while batch := list(itertools.islice(records, _BATCH)):
        buckets = defaultdict(list)
        for record in batch:
            buckets[choose(record, count) % count].append(record)
        yield from buckets.items()


class TextFile:
    """A folder with the files ``part-00000`` and so on, with each record followed by `record_delimiter`.

    An earlier output at the path is replaced, unless `overwrite` is False; anything else only if it is True.
    """

    def __init__(self, path: Any, **options: Any) -> None:
        if not isinstance(path, str | os.PathLike) or not os.fspath(path):
            raise ValueError(f"TextFile takes the path of a folder, not {path!r:.80}")
        self.path, self._options, self._suffix = os.fspath(path), options, ""
        self._order: tuple[Function | None, bool] | None = None
        self._partition: tuple[int | None, Function | None] = (None, None)

    def sort(self, reverse: bool = False) -> Self:
        """Sort the records of each file."""
        return self.sort_by(None, reverse)

    def sort_by(self, key_read_fn: Function | None = None, reverse: bool = False) -> Self:
        """Sort the records of each file by a key."""
        self._order = (key_read_fn, reverse)
        return self

    def partition(self, n: int | None = None, partition_fn: Function | None = None) -> Self:
        """Write `n` files; ``partition_fn(record, n)`` returns the number of a record's file."""
        if n is not None and n not in range(1, 10_000):
            raise ValueError(f"the number of files is a whole number from 1 to 9999, not {n!r}")
        self._partition = (n, partition_fn)
        return self

    def with_compression(self, compression_type: str) -> Self:
        """Compress the files; raises BigflowPlanningException unless the type is "gzip"."""
        if compression_type != "gzip":
            raise BigflowPlanningException(f"the only compression is 'gzip', not {compression_type!r}")
        self._suffix = ".gz"
        return self

    def schedule(self, pvalue: Any) -> None:
        """Have the next run write the records of a PType."""
        scope, order, suffix = pvalue.scope, self._order, self._suffix
        partitions, key = _partitioned(scope, *self._partition), order and order[0] and scope.ship(order[0])
        write = partial(_joined, encoded(self._options.get("record_delimiter", "\n") or ""))
        path, overwrite = self.path, self._options.get("overwrite")

        def save(pairs: Dataset, cleanup: ExitStack) -> Function:
            folder = _Folder(path, scope.pipeline.context.mesh)
            folder.check(overwrite)
            folder.claim(scope.pipeline.outputs)
            cleanup.callback(scope.pipeline.outputs.clear)
            records = partitions(pairs)
            cleanup.callback(folder.remove, folder.staged)
            (records.sort_partitions(key, order[1]) if order else records).save(folder.url, write, suffix)
            return folder.commit

        scope.pipeline.schedule(transforms.flatten_values(pvalue).node(), save)


def _joined(delimiter: bytes, records: Iterator[Any]) -> Iterator[bytes]:
    while batch := list(itertools.islice(records, _BATCH)):
        yield delimiter.join(map(encoded, batch)) + delimiter


def _holds_own_folder(path: Path) -> bool:
    """Return whether the current folder or the user's home is at or below a local path."""
    home = Path(os.path.expanduser("~"))  # noqa: PTH111 - Path.home raises for a user without one
    return any(own.resolve().is_relative_to(path) for own in (Path(), home))


class _Folder:
    """An output that is written beside its place, so that a run may read what it replaces."""

    def __init__(self, path: str, mesh: Any) -> None:
        self._files: Any = None
        if scheme := _MESH_PATH.match(path):
            from swarm.fs import FileSystem

            self._files, self._path = FileSystem(mesh), Path("/", path[scheme.end() :])
        elif "://" in path.removeprefix("file://"):
            raise BigflowRuntimeException(f"cannot write to {path!r}; give a local path, or swarm://...")
        else:
            self._path = Path(re.sub(r"^file://(/(?=[A-Za-z]:/))?", "", path)).expanduser().resolve()
        if not self._path.name or (not scheme and _holds_own_folder(self._path)):
            raise BigflowRuntimeException(
                f"an output would replace all of {self._path}; name a folder inside it, such as 'out'"
            )
        self.staged = self._path.with_name(f".{self._path.name[:80]}.{secrets.token_hex(4)}.new")
        self.url = f"swarm://{self.staged.as_posix()}" if scheme else str(self.staged)

    def check(self, overwrite: bool | None) -> None:
        path, files = self._path, self._files
        if overwrite or not (files.exists(path.as_posix()) if files else path.exists()):
            return
        if files:
            names = [info.name for info in files.list(path.as_posix())]
        else:
            names = [entry.name for entry in path.iterdir()] if path.is_dir() else [""]
        if overwrite is not None or not all(map(_PART.fullmatch, names)):
            what = "exists" if overwrite is not None else "exists and is no earlier output"
            raise BigflowRuntimeException(
                f"{path} {what}; choose another path, or pass overwrite=True to delete it"
            )

    def claim(self, taken: list[Path]) -> None:
        """Add the path to those of the run's outputs, of which none may replace another."""
        own = Path("swarm:", *self._path.parts[1:]) if self._files else self._path
        for other in taken:
            if own.is_relative_to(other) or other.is_relative_to(own):
                raise BigflowRuntimeException(
                    f"the outputs {other} and {own} overlap; give each its own folder, or write their union"
                )
        taken.append(own)

    def remove(self, path: Path) -> None:
        if self._files:
            self._files.remove(path.as_posix(), recursive=True, missing_ok=True)
        elif path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)

    def commit(self) -> None:
        self.remove(self._path)
        (self._files.rename if self._files else os.rename)(self.staged.as_posix(), self._path.as_posix())


class SchemaTextFile(TextFile):
    """A `TextFile` of tuples, or of the `columns` of dicts, with `separator` (a tab) between the fields."""

    def schedule(self, pvalue: Any) -> None:
        """Have the next run write the rows; raises ValueError if they are dicts and `columns` is missing."""
        rows, columns = transforms.flatten_values(pvalue), self._options.get("columns")
        if isinstance(columns, str):
            columns = names_of(columns)
        if isinstance(rows.serde(), FieldsDictSerde):
            _check_names(columns)
        super().schedule(transforms.map(rows, partial(_line, columns, self._options.get("separator", "\t"))))


def _check_names(columns: Any) -> None:
    if not isinstance(columns, list | tuple):
        raise ValueError("SchemaTextFile needs the order of the fields of dicts; pass columns=[names]")


def _line(columns: Any, separator: str, row: Any) -> str:
    if isinstance(row, dict):
        _check_names(columns)
        row = [row.get(one[0] if isinstance(one, tuple) else one) for one in columns]
    elif not isinstance(row, tuple | list):
        raise ValueError(f"SchemaTextFile writes tuples and dicts, not {row!r:.80}; use TextFile")
    fields = list(map(str, row))
    for field in fields:
        if separator and separator in field:
            raise InvalidDataException(
                f"the field {field!r:.80} holds the separator {separator!r}; "
                f"replace it, or pass another separator="
            )
    return separator.join(fields)


class UserOutputBase:
    """A target of your own: override :meth:`sink`. Each partition is written by a copy, at least once."""

    def open(self, partition: int) -> None:
        """Prepare to write the partition with that number."""

    def sink(self, data: Any) -> None:
        """Write a record."""
        raise NotImplementedError(f"{type(self).__name__} needs a method sink")

    def close(self) -> None:
        """Finish the partition."""

    def partition_fn(self) -> Function | None:
        """Return a function from a record and the number of partitions to the record's partition, or None."""

    def partition_number(self) -> int | None:
        """Return the number of partitions, or None."""

    def pre_process(self, pval: Any) -> Any:
        """Return the PType to write in place of the given one."""
        return pval

    def get_commiter(self) -> Function | None:
        """Return a function that the program calls when everything is written, or None."""

    def schedule(self, pvalue: Any) -> None:
        """Have the next run write the records of a PType."""
        node = transforms.flatten_values(self.pre_process(pvalue)).node()
        partitions = _partitioned(node.scope, self.partition_number(), self.partition_fn())
        write, commit = node.scope.ship(partial(_sunk, self)), self.get_commiter()

        def save(pairs: Dataset, _cleanup: ExitStack) -> Function | None:
            partitions(pairs).run(write, name="write")
            return commit

        node.scope.pipeline.schedule(node, save)


def _sunk(model: UserOutputBase, index: int, records: Iterable[Any]) -> None:
    target = copy.deepcopy(model)
    target.open(index)
    for record in records:
        target.sink(record)
    target.close()


def user_define_format(user_output_base: UserOutputBase) -> UserOutputBase:
    """Return the target, which `write` takes as it is."""
    return user_output_base


SequenceFile = left_out("output.SequenceFile", "use TextFile, or subclass UserOutputBase")
