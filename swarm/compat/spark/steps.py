"""What tasks do with the records of a partition.

pyspark wraps each user function in one or two others for every record, and its wrappers make an executor
import pyspark. These loops do the same work without either cost.
"""

from __future__ import annotations

import contextlib
import functools
import importlib.machinery
import importlib.util
import itertools
import random
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NoReturn

from swarm.datasets import Block, sorted_records
from swarm.datasets.batches import batches

Records = Iterable[Any]
Function = Callable[..., Any]
Step = Callable[[int, Records], Records]

_MASK_32: Final = 0xFFFFFFFF
_MASK_64: Final = 0xFFFFFFFFFFFFFFFF


class Pipeline:
    """Narrow steps, one after the other; being flat, it can be pickled however long it is."""

    def __init__(self, steps: tuple[Step, ...], names: tuple[str, ...]) -> None:
        self.steps = steps
        self.names = names

    def __call__(self, index: int, records: Records) -> Records:
        for step in self.steps:
            records = step(index, records)
        return records


def _fail(condition: str, **parameters: str) -> NoReturn:
    from pyspark.errors import PySparkRuntimeError

    raise PySparkRuntimeError(errorClass=condition, messageParameters=parameters)


def _stopped(error: StopIteration) -> NoReturn:
    _fail("STOP_ITERATION_OCCURRED", exc=str(error))


def fail_on_stopiteration(function: Function) -> Function:
    """Return a function whose StopIteration fails the task, instead of ending the partition early."""

    def guarded(*args: Any, **kwargs: Any) -> Any:
        try:
            return function(*args, **kwargs)
        except StopIteration as error:
            _stopped(error)

    return guarded


def whole(function: Function, _index: int, records: Records) -> Any:
    """Apply a function to the partition."""
    return function(records)


def mapped(function: Function, _index: int, records: Records) -> Records:
    """Yield the function's result for each record."""
    try:
        for record in records:
            yield function(record)
    except StopIteration as error:
        _stopped(error)


def flat_mapped(function: Function, index: int, records: Records) -> Records:
    """Return the items of the function's results."""
    return itertools.chain.from_iterable(mapped(function, index, records))


def filtered(function: Function, _index: int, records: Records) -> Records:
    """Yield the records that the function accepts."""
    try:
        for record in records:
            if function(record):
                yield record
    except StopIteration as error:
        _stopped(error)


def mapped_values(function: Function, _index: int, pairs: Records) -> Records:
    """Yield each key with the function's result for its value."""
    try:
        for pair in pairs:
            yield pair[0], function(pair[1])
    except StopIteration as error:
        _stopped(error)


def counted(_index: int, records: Records) -> list[int]:
    """Return the number of records, as a partition."""
    return [sum(1 for _ in records)]


def count_and_sum(_index: int, numbers: Records) -> list[tuple[int, float]]:
    """Return the number and the sum of the records, as a partition."""
    count, total = 0, 0
    for number in numbers:
        count, total = count + 1, total + number
    return [(count, float(total))]


def as_pairs(_index: int, pairs: Records) -> Records:
    """Return lists, rows and other pairs as the plain tuples that come out of pyspark's shuffle."""
    return ((key, value) for key, value in pairs)


def listed(_index: int, records: Records) -> list[Any]:
    """Return the records."""
    return list(records)


def chained(_index: int, *partitions: Records) -> Records:
    """Return the records of several partitions as one."""
    return itertools.chain(*partitions)


def zipped(_index: int, left: Records, right: Records) -> Records:
    """Yield the pairs of records with the same position."""
    missing = object()
    for pair in itertools.zip_longest(left, right, fillvalue=missing):
        if pair[0] is missing or pair[1] is missing:
            raise ValueError("Can only zip RDDs with same number of elements in each partition")
        yield pair


def joined(keeps_left: bool, keeps_right: bool, _index: int, groups: Records) -> Records:
    """Yield the rows of a join from cogrouped pairs; a side that is kept needs no partner."""
    for key, (lefts, rights) in groups:
        partners = rights or ((None,) if keeps_left else ())
        for left in lefts or ((None,) if keeps_right else ()):
            for right in partners:
                yield key, (left, right)


def from_blocks(read: Callable[[Block], Records], _index: int, blocks: Records) -> Records:
    """Return the records that `read` finds in each block."""
    return itertools.chain.from_iterable(map(read, blocks))


def _uri(file: Block) -> str:
    return file.path if "://" in file.path else f"file:/{file.path.removeprefix('/')}"


def whole_text(is_decoded: bool, file: Block) -> Records:
    """Return the only record of a file for `wholeTextFiles`."""
    uri, data = _uri(file), file.read()
    return [(uri, data.decode(errors="replace")) if is_decoded else (uri.encode(), data)]


def whole_bytes(file: Block) -> Records:
    """Return the only record of a file for `binaryFiles`, which uncompresses nothing."""
    with file.open() as stream:
        return [(_uri(file), stream.read())]


def fixed_records(length: int, block: Block) -> Records:
    """Yield the records that start in a block, for `binaryRecords`."""
    first = -(-block.start // length) * length
    with block.open() as stream:
        stream.seek(first)
        for _ in range(first, block.end, length):
            record = stream.read(length)
            if len(record) < length:
                raise EOFError(f"the size of {block.path} is no multiple of the record length {length}")
            yield record


def piped(
    command: str, variables: dict[str, str], is_checked: bool, _index: int, records: Records
) -> Records:
    """Yield the lines that a program prints for the records.

    pyspark's own version waits forever when an earlier step fails, since it then leaves the pipe open.
    """

    def feed(stream: Any) -> None:
        with contextlib.suppress(BrokenPipeError), stream:
            stream.writelines(str(record).rstrip("\n").encode() + b"\n" for record in records)

    words, pipe = shlex.split(command), subprocess.PIPE
    with ThreadPoolExecutor(1) as thread:
        process: Any = subprocess.Popen(words, env=variables, stdin=pipe, stdout=pipe)
        feeding = thread.submit(feed, process.stdin)
        try:
            yield from (line.rstrip(b"\n").decode() for line in process.stdout)
            process.wait()
        finally:
            process.kill()
            process.stdout.close()
            process.wait()
    feeding.result()
    if is_checked and process.returncode:
        _fail("PIPE_FUNCTION_EXITED", func_name=command, error_code=str(process.returncode))


def as_lines(_index: int, records: Records) -> Records:
    """Return the records as `saveAsTextFile` writes them."""
    return (record if isinstance(record, (str, bytes)) else str(record) for record in records)


@functools.cache
def _result_iterable() -> Any:
    """Return pyspark's class for the values of a key; its module needs nothing of the package around it."""
    name = "pyspark.resultiterable"
    if name not in sys.modules:
        package: Any = importlib.machinery.PathFinder.find_spec("pyspark")
        spec: Any = importlib.machinery.PathFinder.find_spec(name, package.submodule_search_locations)
        sys.modules[name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])
    return sys.modules[name].ResultIterable


def as_groups(_index: int, groups: Records) -> Records:
    """Return the records of `groupByKey`."""
    wrap = _result_iterable()
    return ((key, wrap(values)) for key, values in groups)


def as_cogroups(_index: int, groups: Records) -> Records:
    """Return the records of `cogroup`."""
    wrap = _result_iterable()
    return ((key, tuple(map(wrap, sides))) for key, sides in groups)


def in_order(key: Function, reverse: bool, _index: int, records: Records) -> Records:
    """Return the records sorted stably."""
    return sorted_records(iter(records), key, reverse)


def sort_key(keyfunc: Function, pair: Any) -> Any:
    """Return what a pair is sorted by."""
    return keyfunc(pair[0])


def with_sample(size: int, index: int, pairs: Records) -> Iterator[tuple[int, list[Any]]]:
    """Send the pairs to output 0, and to output 1 their count and the keys that draw low numbers.

    The numbers are those of pyspark's ``sample(False, size / total, 1)``, and the total is at least what has
    been seen here. So one pass gives the sample of `sortByKey`, although the total is not known yet.
    """
    generator = random.Random(1 ^ index)  # noqa: S311 - a sample, no secret
    for _ in range(10):
        generator.randint(0, 1)
    draw, seen, drawn = generator.random, 0, []
    for batch in batches(as_pairs(index, pairs)):
        seen += len(batch)
        limit = size / seen
        drawn += [(number, pair[0]) for pair in batch if (number := draw()) < limit]
        yield 0, batch
    yield 1, [(seen, [ticket for ticket in drawn if ticket[0] < size / seen])]


def dealt(count: int, batch_size: int, index: int, records: Records) -> Iterator[tuple[int, list[Any]]]:
    """Yield batches with their new partitions: in turn, from the start that Spark draws for `index`."""
    records = iter(records)
    hands = iter(lambda: list(itertools.islice(records, batch_size)), [])
    for position, batch in enumerate(hands, _first_draw(index, count) + 1):
        yield position % count, batch


def _first_draw(seed: int, bound: int) -> int:
    """Return ``new XORShiftRandom(seed).nextInt(bound)``."""
    words = [int.from_bytes(seed.to_bytes(8, "big")[start : start + 4], "little") for start in (0, 4)]
    low = _murmur3(words, 0x3C074A61)
    state = _murmur3(words, low) << 32 | low
    state ^= state << 21 & _MASK_64
    state ^= state >> 35
    state ^= state << 4 & _MASK_64
    bits = state & 0x7FFFFFFF
    return bits % bound if bound & (bound - 1) else bound * bits >> 31


def _murmur3(words: Sequence[int], state: int) -> int:
    for word in words:
        mixed = word * 0xCC9E2D51 & _MASK_32
        state ^= (mixed << 15 | mixed >> 17) * 0x1B873593 & _MASK_32
        state = ((state << 13 | state >> 19) * 5 + 0xE6546B64) & _MASK_32
    state ^= 4 * len(words)
    state = (state ^ state >> 16) * 0x85EBCA6B & _MASK_32
    state = (state ^ state >> 13) * 0xC2B2AE35 & _MASK_32
    return state ^ state >> 16
