"""`spark.read` for text, CSV and JSON. What it returns has its `rdd` and its schema, and no operations."""

from __future__ import annotations

import json
import os
import re
import zoneinfo
from collections.abc import Mapping
from functools import partial
from operator import itemgetter
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from pyspark.sql import Row

from swarm.compat.spark import columns, steps
from swarm.compat.spark.api.inputs import blocks_in
from swarm.compat.spark.columns import Type
from swarm.compat.spark.csv_rows import Csv
from swarm.compat.spark.errors import NO_SUCH_INPUT, JavaObject, JobFailed, java_errors, refuse_option
from swarm.compat.spark.java.application import Application
from swarm.compat.spark.java.lineage import JavaRDD, step_name
from swarm.compat.spark.json_rows import Json
from swarm.datasets import Block, Dataset
from swarm.datasets.files import check_compression, cut, is_compressed
from swarm.datasets.listing import Listing
from swarm.datasets.steps import text_lines

_OPEN_COST_BYTES: Final = 4 * 1024 * 1024
_PARTITION_BYTES_MAX: Final = 128 * 1024 * 1024
_FORMATS: Final[dict[str, type[Csv | Json]]] = {"csv": Csv, "json": Json}
_DEFAULTS: Final = re.compile(r"(encoding|charset)=utf-?8|multiline=false|mode=permissive")
_SETTINGS: Final = re.compile(
    r"spark\.sql\.(csv\.|json\.|caseSensitive|timestampType|columnNameOf|files\.ignore)"
)
_SIMPLE: Final = (
    "string",
    "boolean",
    "byte",
    "short",
    "integer",
    "long",
    "float",
    "double",
    "date",
    "timestamp",
)
_ALIASES: Final = {
    "int": "integer",
    "bigint": "long",
    "smallint": "short",
    "tinyint": "byte",
    "real": "float",
}
_COLUMN: Final = re.compile(r"\s*(?:`([^`]+)`|(\w+))[\s:]+(\w+(?:\(\d+,\s*\d+\))?)\s*(?:,|$)")


class Frame(JavaObject):
    """Stands in for the JVM's `Dataset`."""

    JAVA_NAME = "DataFrame._jdf"

    def __init__(self, rows: JavaRDD, schema: dict[str, Type]) -> None:
        self._rows, self._schema = rows, schema

    def javaToPython(self) -> JavaRDD:
        """Return the rows."""
        return self._rows

    def schema(self) -> Any:
        """Return what gives the schema as JSON."""
        return SimpleNamespace(json=lambda: json.dumps(_described(self._schema)))


class Reader(JavaObject):
    """Stands in for the JVM's `DataFrameReader`."""

    JAVA_NAME = "spark.read"

    def __init__(self, application: Application, settings: Mapping[str, str]) -> None:
        self._application, self._settings = application, settings
        self._format, self._options = "parquet", dict[str, str]()
        self._schema: dict[str, Type] | None = None

    def format(self, name: str) -> Reader:
        """Choose the format for :meth:`load`."""
        self._format = name.lower().removeprefix("com.databricks.spark.")
        return self

    def option(self, name: str, value: str) -> Reader:
        """Note an option; :meth:`load` refuses those that it does not know."""
        self._options[name] = value
        return self

    def schema(self, given: str | dict[str, Any]) -> Reader:
        """Take the columns from a text such as ``a int, b string``, or from the JSON of a `StructType`."""
        if isinstance(given, str):
            if _COLUMN.sub("", given):
                refuse_option(f"the schema {given!r}", "pass a StructType")
            fields = [{"name": one[1] or one[2], "type": one[3].lower()} for one in _COLUMN.finditer(given)]
            given = {"type": "struct", "fields": fields}
        self._schema = _type_from(given)
        return self

    def text(self, paths: list[Any]) -> Frame:
        """Read lines or whole files as rows with the field `value`."""
        return self.format("text").load(paths)

    def csv(self, paths: list[Any]) -> Frame:
        """Read CSV."""
        return self.format("csv").load(paths)

    def json(self, paths: list[Any]) -> Frame:
        """Read JSON."""
        return self.format("json").load(paths)

    def load(self, paths: Any = None) -> Frame:
        """Find the files, and read them once if their columns have to be inferred."""
        kind, name = _FORMATS.get(self._format), step_name()
        if (kind is None and self._format != "text") or not isinstance(paths, (str, list)):
            refuse_option(f"the format {self._format!r}" if paths else "no path", "use dask.dataframe")
        options = self._checked(kind.OPTIONS if kind else ("wholetext",))
        with java_errors():
            reader = (kind or columns.Format)(options, _zone())
            are_whole = reader.are_files_whole or reader.is_set("wholetext")
            blocks = self._blocks(paths, reader.is_set("recursivefilelookup"), are_whole)
        if isinstance(reader, (Csv, Json)):
            schema = self._columns(reader, blocks)
            rows = blocks.map_partitions(partial(steps.from_blocks, partial(reader.rows, schema)), name)
        else:
            schema, whole = self._schema or {"value": "string"}, partial(steps.whole_text, True)
            if list(schema.values()) != ["string"]:
                refuse_option("this schema", "give text one column of strings")
            rows = blocks.map_partitions(
                partial(steps.from_blocks, whole) if are_whole else partial(text_lines, True), name
            )
            rows = (rows.map(itemgetter(1)) if are_whole else rows).map(Row(*schema))
        return Frame(JavaRDD(self._application, rows), schema)

    def _checked(self, known: tuple[str, ...]) -> dict[str, str]:
        for name, value in self._options.items():
            if name.lower() not in (*known, "recursivefilelookup") and not _DEFAULTS.fullmatch(
                f"{name}={value}".lower()
            ):
                refuse_option(f"the option {name}={value!r}", "leave it out")
        for name in filter(_SETTINGS.match, self._settings if self._format != "text" else ()):
            refuse_option(f"the setting {name}", "leave it out")
        return {name.lower(): value for name, value in self._options.items()}

    def _columns(self, reader: Csv | Json, blocks: Dataset) -> dict[str, Type]:
        schema = self._schema
        if schema is None:
            with self._application.job():
                schema = reader.infer(blocks)
        if isinstance(reader, Csv) and (
            columns.CORRUPT in schema or not all(isinstance(one, str) for one in schema.values())
        ):
            refuse_option("this schema", f"leave out {columns.CORRUPT}, arrays and structs")
        if list(schema) == [columns.CORRUPT]:
            reason = "no line of the input is a JSON object; pass multiLine=True if one spans several lines"
            raise JobFailed(reason, NO_SUCH_INPUT)
        if "timestamp" in str(schema.values()) and "spark.sql.session.timeZone" in self._settings:
            refuse_option("timestamps and spark.sql.session.timeZone", "read them as strings")
        return schema

    def _blocks(self, paths: Any, is_recursive: bool, are_whole: bool) -> Dataset:
        listing = Listing("read" if is_recursive else "skip", is_table=True)
        try:
            files = self._application.datasets.storage.whole_files(
                [paths] if isinstance(paths, str) else paths, listing
            )
        except FileNotFoundError as error:
            raise JobFailed(
                f"[PATH_NOT_FOUND] Path does not exist: {error.filename}", NO_SUCH_INPUT
            ) from None
        if not files and self._schema is None and self._format != "text":
            raise JobFailed(f"[UNABLE_TO_INFER_SCHEMA] {paths} has no files; give a schema", NO_SUCH_INPUT)
        partitions = _packed(files, self._application.defaultParallelism(), are_whole)
        return blocks_in(self._application, partitions, are_whole)


def _packed(files: list[Block], cores: int, are_whole: bool) -> list[list[Block]]:
    """Cut files and put the pieces into partitions as Spark does, the largest first."""
    total = sum(file.end + _OPEN_COST_BYTES for file in files)
    size = min(_PARTITION_BYTES_MAX, max(_OPEN_COST_BYTES, total // cores))
    pieces = []
    for file in files:
        check_compression(file)
        step = file.end + 1 if are_whole or is_compressed(file) else size
        pieces += [cut(file, start, min(start + step, file.end)) for start in range(0, file.end, step)]
    partitions: list[list[Block]] = []
    filled = 0
    for piece in sorted(pieces, key=lambda piece: piece.start - piece.end):
        if not partitions or filled + piece.end - piece.start > size:
            partitions.append([])
            filled = 0
        partitions[-1].append(piece)
        filled += piece.end - piece.start + _OPEN_COST_BYTES
    return partitions


def _zone() -> bytes:
    """Return the file of this computer's time zone, or nothing: nodes may be set to another."""
    name = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
    paths = [Path(folder, name) for folder in ("/", *zoneinfo.TZPATH)]
    return next((path.read_bytes() for path in paths if path.is_file()), b"")


def _type_from(described: Any) -> Type:
    if isinstance(described, str):
        name = _ALIASES.get(described, described).replace(" ", "")
        if name not in _SIMPLE and not re.fullmatch(r"decimal\(\d+,\d+\)", name):
            refuse_option(f"the type {described}", "read the column as a string")
        return name
    if described["type"] == "struct":
        return {field["name"]: _type_from(field["type"]) for field in described["fields"]}
    return (
        [_type_from(described["elementType"])]
        if described["type"] == "array"
        else _type_from(described["type"])
    )


def _described(kind: Type) -> Any:
    if isinstance(kind, dict):
        fields = [
            {"name": name, "type": _described(one), "nullable": True, "metadata": {}}
            for name, one in kind.items()
        ]
        return {"type": "struct", "fields": fields}
    if isinstance(kind, list):
        return {"type": "array", "elementType": _described(kind[0]), "containsNull": True}
    return kind
