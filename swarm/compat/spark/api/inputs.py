"""The methods of `SparkContext` that read text and bytes from files."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from pyspark import SparkContext

from swarm.compat.spark import record_files, steps
from swarm.compat.spark.api.context import application_of, source
from swarm.compat.spark.api.patches import Patches
from swarm.compat.spark.errors import ILLEGAL_ARGUMENT, JobFailed
from swarm.compat.spark.java.application import Application
from swarm.compat.spark.java.lineage import step_name
from swarm.datasets import Block, Dataset
from swarm.datasets.errors import checked_count
from swarm.datasets.files import check_compression, cut, is_compressed
from swarm.datasets.listing import Listing
from swarm.datasets.steps import read_source, same, text_lines

DELIMITER: Final = "textinputformat.record.delimiter"

Read = Callable[[Block], Iterable[Any]]

patches = Patches()
replaces = patches.method(SparkContext)


def blocks_in(application: Application, partitions: list[list[Block]], are_whole: bool = False) -> Dataset:
    """Return a dataset of blocks. As in Spark, each action reads what their files hold at that time."""

    def current(block: Block) -> Block:
        file = application.datasets.storage.renewed(block)
        if file is block or are_whole or is_compressed(file):
            return file
        if file.end > block.file_size:
            application.warn(
                f"{block.path} has grown since its RDD was first used; as in Spark, only the lines that "
                f"start in its first {block.file_size} bytes are read. Make the RDD again to read all"
            )
        return cut(file, block.start, block.end)

    def locate(index: int) -> tuple[Any, tuple[()]]:
        return list(map(current, partitions[index])), ()

    return application.datasets.derive("read", [], len(partitions), partial(read_source, same), locate)


def _records(application: Application, paths: Any, read: Read, name: str, settings: Mapping[str, str]) -> Any:
    files = application.datasets.storage.whole_files(paths, Listing.of(settings))
    for file in files:
        check_compression(file)
    blocks = blocks_in(application, [[file] for file in files if file.end], True)
    return blocks.map_partitions(partial(steps.from_blocks, read), name)


def records_of_files(context: Any, paths: Any, read: Read, settings: Mapping[str, str]) -> Any:
    """Return an RDD of what `read` finds, with a partition for each file that is not empty."""
    return source(
        context, partial(_records, application_of(context), paths, read, step_name(), settings), paths
    )


def _cut_files(application: Application, paths: Any, count: int) -> Dataset:
    listing = Listing.of(application.hadoop.values)
    blocks = application.datasets.storage.blocks(paths, checked_count(count), 1, listing)
    return blocks_in(application, [[block] for block in blocks if block.end])


@replaces
def textFile(self: Any, name: str, minPartitions: int | None = None, use_unicode: bool = True) -> Any:
    """Read lines, or the records between the delimiters that the settings name."""
    application, count = application_of(self), minPartitions or self.defaultMinPartitions
    if delimiter := application.hadoop.values.get(DELIMITER):
        read = partial(record_files.read_delimited, delimiter)
        texts = records_of_files(self, name, read, application.hadoop.values).values()
        return texts if use_unicode else texts.map(str.encode)
    step = partial(text_lines, use_unicode)
    return source(self, lambda: _cut_files(application, name, count).map_partitions(step, "lines"), name)


def _whole_files(context: Any, paths: Any, count: int | None, read: Read) -> Any:
    application, name = application_of(context), step_name()

    def make() -> Dataset:
        listing = Listing.of(application.hadoop.values, skips=True)
        files = application.datasets.storage.whole_files(paths, listing)
        if read is not steps.whole_bytes:
            for file in files:
                check_compression(file)
        size = min(count or context.defaultMinPartitions, len(files))
        groups = [files[at * len(files) // size : (at + 1) * len(files) // size] for at in range(size)]
        return blocks_in(application, groups, True).map_partitions(partial(steps.from_blocks, read), name)

    return source(context, make, paths)


@replaces
def wholeTextFiles(self: Any, path: str, minPartitions: int | None = None, use_unicode: bool = True) -> Any:
    """Read each file as one text."""
    return _whole_files(self, path, minPartitions, partial(steps.whole_text, use_unicode))


@replaces
def binaryFiles(self: Any, path: str, minPartitions: int | None = None) -> Any:
    """Read each file as bytes."""
    return _whole_files(self, path, minPartitions, steps.whole_bytes)


@replaces
def binaryRecords(self: Any, path: str, recordLength: int) -> Any:
    """Read records of one length."""
    if recordLength < 1:
        raise JobFailed(f"recordLength must be positive, not {recordLength}", ILLEGAL_ARGUMENT)
    application, name = application_of(self), step_name()
    step = partial(steps.from_blocks, partial(steps.fixed_records, recordLength))
    return source(self, lambda: _cut_files(application, path, 1).map_partitions(step, name), path)
