"""A streaming job as two stages of a dataset: map, combine and partition; then sort, reduce and save."""

from __future__ import annotations

import contextlib
import functools
import getpass
import itertools
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.adapter.files import Selection, Workspace
from swarm.adapter.variables import settings_besides, time_zone, without_secrets
from swarm.compat.hadoop import shipping
from swarm.compat.hadoop.aggregate import aggregated
from swarm.compat.hadoop.keys import Keys, LineFormat
from swarm.compat.hadoop.options import Job, child_variables, variables_of
from swarm.compat.hadoop.programs import Counts, Program
from swarm.compat.hadoop.shell import mesh_url
from swarm.datasets import (
    Block,
    Context,
    Counter,
    Dataset,
    HashPartitioner,
    StageProgress,
    current_task,
    sorted_records,
)
from swarm.datasets.batches import batches
from swarm.datasets.files import BLOCK_BYTES_MIN, parse_path, split_paths
from swarm.datasets.lines import lines_of
from swarm.datasets.listing import Listing
from swarm.datasets.steps import by_key
from swarm.errors import ConfigError

if TYPE_CHECKING:
    from swarm import Mesh

OUTPUT: Final = "mapreduce.output.fileoutputformat.outputdir"
_FRAMEWORK: Final = "Map-Reduce Framework"
_PHASES: Final = {"mapper": "Map", "combiner": "Combine", "reducer": "Reduce"}
_INPUT_FORMATS: Final = ("TextInputFormat", "KeyValueTextInputFormat", "NLineInputFormat")
_KEY_VALUE_SEPARATOR: Final = "mapreduce.input.keyvaluelinerecordreader.key.value.separator"
_SPLIT_SIZE: Final = "mapreduce.input.fileinputformat.split.minsize"
_SUFFIXES: Final = {"GzipCodec": ".gz", "BZip2Codec": ".bz2"}
_HASHES_CACHED: Final = 4096
_VARIABLE_LENGTH_MAX: Final = 30_000
"""A program cannot be started with a variable of 128 KiB."""

Log = Callable[[str], object]


def resolve_paths(job: Job, mesh: Mesh, has_files: bool) -> None:
    """Give the input and the output a scheme.

    An input without one is the mesh's if it exists there, else this computer's. The output then follows the
    input, so both the exercises for a cluster and those for Hadoop's standalone mode run as written.

    Args:
        job: is changed.
        mesh: that runs it.
        has_files: False for a temporary mesh, whose files would be lost.

    Raises:
        FileNotFoundError: an input is in neither place.
    """
    is_local = not has_files or job.properties.get("fs.defaultFS", "").startswith(("local", "file:"))
    given, job.inputs = [path for entry in job.inputs for path in split_paths(entry)], []
    with Context(mesh) as context:
        for path in given:
            job.inputs.append(path)
            if not is_local and ":/" not in path:
                with contextlib.suppress(FileNotFoundError):
                    context.storage.whole_files([mesh_url(path)], Listing("skip"))
                    job.inputs[-1] = mesh_url(path)
    if ":/" not in job.properties[OUTPUT] and any(parse_path(path)[0] for path in job.inputs):
        job.properties[OUTPUT] = mesh_url(job.properties[OUTPUT])


@final
class _Tasks:
    """What the tasks of a job do. Making it checks the job's properties."""

    def __init__(self, job: Job, counter: Counter) -> None:
        self._job, self._counter = job, counter
        self.inherited: dict[str, str] = {}
        self.keys = Keys(job)
        self.reducers = job.number("mapreduce.job.reduces", 1, 0)
        self._reduced = LineFormat.of(job, "reduce")
        self._read: LineFormat | None = None
        if job.java_class("mapred.input.format.class", _INPUT_FORMATS) in _INPUT_FORMATS[1:]:
            is_numbered = job.properties["mapred.input.format.class"].endswith("NLineInputFormat")
            self._read = LineFormat(b"\t" if is_numbered else job.separator(_KEY_VALUE_SEPARATOR)[:1], 1)
        self._drops_key = job.is_set("stream.map.input.ignoreKey", self._read is None)
        if not self._drops_key and self._read is None:
            raise ConfigError(
                "stream.map.input.ignoreKey=false is not supported; use -inputformat NLineInputFormat"
            )
        self._mapper_separator = job.separator("stream.map.input.field.separator")
        self._reducer_separator = job.separator("stream.reduce.input.field.separator")
        self._output_separator = job.separator("mapreduce.output.textoutputformat.separator")

    def map(self, index: int, splits: Iterator[Any]) -> Iterable[bytes]:
        """Return the mapper's lines for a block, or for a path, some of its lines and the file they name."""
        [split], named = splits, None
        if isinstance(split, tuple):
            (path, lines, named), start, length = split, 0, 0
            chunks = iter([lines])
        else:
            path, start, length, chunks = split.path, split.start, split.end - split.start, split.chunks()
        if self._read is not None:
            records = itertools.chain.from_iterable(lines_of(chunks, decode=False))
            if self._drops_key:
                chunks = _joined(map(self._read.value, records))
            else:
                chunks = _joined(self._read.rejoined(records, self._mapper_separator))
        about = {
            "file": path if "://" in path else f"file:/{path.removeprefix('/')}",
            "start": start,
            "length": length,
        }
        more = {f"mapreduce.map.input.{name}": str(value) for name, value in about.items()}
        lines = (
            self._run_on(named, index, chunks, more)
            if named
            else self._run("mapper", index, path, chunks, more)
        )
        if not self.reducers:
            return self.keys.format.rejoined(lines, self._output_separator)
        if self._job.is_aggregate:
            return aggregated(sorted_records(lines, self.keys.order), self.keys.format, None)
        if "combiner" in self._job.commands and (first := next(lines, None)) is not None:
            lines = self._run("combiner", index, path, self._sorted(itertools.chain([first], lines)), more)
            if self._reduced.separator != self.keys.format.separator:  # it writes as a reducer does
                return self._reduced.rejoined(lines, self.keys.format.separator)
        return lines

    def route(self, index: int, lines: Iterator[bytes]) -> Iterable[tuple[int, list[bytes]]]:
        """Send each line to the reducer of its key."""
        if self.reducers == 1:
            return zip(itertools.repeat(0), batches(lines))
        partitioner = HashPartitioner(self.reducers, functools.lru_cache(_HASHES_CACHED)(self.keys.hash))
        return by_key(partitioner, self.keys.format.key, index, lines)

    def reduce(self, index: int, lines: Iterator[bytes]) -> Iterable[bytes]:
        """Return the reducer's lines."""
        source = f"partition {index}"
        if "reducer" in self._job.commands:
            head = list(itertools.islice(lines, 1))
            reduced = self._run("reducer", index, source, self._sorted(itertools.chain(head, lines)), {})
            # Hadoop drops what a reducer without input writes, such as the line of a last key that is None.
            return self._reduced.rejoined(
                reduced if head else filter(_never, reduced), self._output_separator
            )
        ordered = self._run("reducer", index, source, _joined(sorted_records(lines, self.keys.order)), {})
        if self._job.is_aggregate:
            return aggregated(ordered, self.keys.format, self._output_separator)
        return self.keys.format.rejoined(ordered, self._output_separator)

    def _run_on(
        self, file: Block, index: int, chunks: Iterator[bytes], more: dict[str, str]
    ) -> Iterator[bytes]:
        with shipping.input_copy(file) as variables:
            yield from self._run("mapper", index, file.path, chunks, more | variables)

    def _sorted(self, lines: Iterable[bytes]) -> Iterator[bytes]:
        ordered = sorted_records(lines, self.keys.order)
        return _joined(self.keys.format.rejoined(ordered, self._reducer_separator))

    def _run(
        self, role: str, index: int, source: str, chunks: Iterator[bytes], more: dict[str, str]
    ) -> Iterator[bytes]:
        return itertools.chain.from_iterable(
            lines_of(self._piped(role, index, source, chunks, more), decode=False)
        )

    def _piped(
        self, role: str, index: int, source: str, chunks: Iterator[bytes], more: dict[str, str]
    ) -> Iterator[bytes]:
        counts = Counts()

        def counted(chunks: Iterator[bytes], direction: str) -> Iterator[bytes]:
            name = _FRAMEWORK, f"{_PHASES[role]} {direction} records"
            counts[name] += 0
            for chunk in chunks:
                counts[name] += chunk.count(b"\n")
                yield chunk

        chunks = counted(chunks, "input")
        if role in self._job.commands:
            folder, variables = shipping.prepare()
            variables |= child_variables(self._job.properties, "reduce" if role == "reducer" else "map")
            variables = self.inherited | variables_of(self._properties(role, index) | more) | variables
            chunks = Program(
                self._job.commands[role],
                f"the {role} of {source}",
                folder,
                variables | self._job.variables,
                counts,
            ).pipe(chunks, self._job.is_set("stream.non.zero.exit.is.failure", True))
        yield from counted(chunks, "output")
        self._counter.add(counts)

    def _properties(self, role: str, index: int) -> dict[str, str]:
        task, is_map = current_task(), role != "reducer"
        assert task is not None
        name = f"{self._job.properties['mapreduce.job.id'].removeprefix('job_')}_{'rm'[is_map]}_{index:06}"
        return self._job.properties | {
            "mapreduce.job.reduces": str(self.reducers),
            "mapreduce.task.id": f"task_{name}",
            "mapreduce.task.attempt.id": f"attempt_{name}_{task.attempt - 1}",
            "mapreduce.task.ismap": str(is_map).lower(),
            "mapreduce.task.partition": str(index),
        }


def _joined(lines: Iterable[bytes]) -> Iterator[bytes]:
    return (b"\n".join(batch) + b"\n" for batch in batches(lines))


def _never(_line: bytes) -> bool:
    return False


def _added(total: Counts, more: Counts) -> Counts:
    total.update(more)  # unlike `+`, it keeps counts that are not positive
    return total


def _splits(job: Job, context: Context, log: Log) -> Dataset:
    """Return a dataset with the input of one mapper in each partition."""
    listing = Listing.of(job.properties)
    if job.java_class("mapred.input.format.class", _INPUT_FORMATS) != "NLineInputFormat":
        is_given = "mapreduce.job.maps" in job.properties
        count = job.number("mapreduce.job.maps", context.parallelism)
        size_min = max(job.number(_SPLIT_SIZE, 0, 0), 1 if is_given else BLOCK_BYTES_MIN)
        blocks = context.storage.blocks(job.inputs, count, size_min, listing)
        for path in [block.path for block in blocks if block.start and not is_given][:1]:
            size = max([block.file_size for block in blocks])
            log(
                f"{path} is cut into parts for several mappers; -D {_SPLIT_SIZE}={size} keeps each file whole"
            )
        return context.source([[block] for block in blocks], iter, "read")
    size = job.number("mapreduce.input.lineinputformat.linespermap", 1)
    splits: list[tuple[str, bytes, Block | None]] = []
    for file in context.storage.whole_files(job.inputs, listing):
        lines = list(file.placed_lines())
        rows = [b"%d\t%b\n" % line for line in lines]
        if shipping.reads_manifest(job):
            named = context.storage.whole_files([line.decode() for _, line in lines])
            splits += [(file.path, row, one) for row, one in zip(rows, named, strict=True)]
        else:
            splits += [(file.path, b"".join(rows[at : at + size]), None) for at in range(0, len(rows), size)]
    return context.source(splits, lambda split: [split], "read")


def _suffix(job: Job) -> str:
    job.java_class("mapred.output.format.class", ["TextOutputFormat"])
    if not job.is_set("mapreduce.output.fileoutputformat.compress"):
        return ""
    return _SUFFIXES[
        job.java_class("mapreduce.output.fileoutputformat.compress.codec", _SUFFIXES) or "GzipCodec"
    ]


def _describe(job: Job, mappers: int) -> None:
    """Add the properties that Hadoop sets for every job, and that programs may read."""
    inputs = [
        f"{scheme}://{path}" if scheme else f"file:{path}" for scheme, path in map(parse_path, job.inputs)
    ]
    job.properties["mapreduce.job.maps"] = str(mappers)
    job.properties["mapreduce.input.fileinputformat.inputdir"] = ",".join(inputs)[:_VARIABLE_LENGTH_MAX]
    job.properties.setdefault("mapreduce.job.name", "streamjob")
    with contextlib.suppress(KeyError, OSError):  # a user whom the system does not know
        job.properties.setdefault("mapreduce.job.user.name", getpass.getuser())


def _inherited(job: Job, folder: Path, selection: Selection, mesh: Mesh, log: Log) -> dict[str, str]:
    """Return the variables of this process that programs get, and say which they do and do not."""
    if shipping.is_mrjob(job):
        return time_zone()
    read = shipping.named_variables(job, folder, selection)
    if named := without_secrets(mesh, read, job.variables, 'add -cmdenv {0}="${0}"'):
        log(f"Programs get these variables of your computer: {', '.join(sorted(named))}")
    has_all = mesh.is_private and hasattr(mesh, "nodes_started")  # this process has started them
    if job.commands and not has_all and (others := settings_besides(read | job.variables)):
        log(f"Programs do not get {', '.join(others)}; pass one with -cmdenv NAME=VALUE")
    return time_zone() | named


def run_job(job: Job, mesh: Mesh, log: Log) -> None:
    """Run a job whose paths are resolved, and log its progress and counters in Hadoop's words.

    Raises:
        ConfigError: a property is faulty.
        ProgramFailed: a program has failed in all its attempts.
        OSError: an input is missing, or the output exists.
    """
    from swarm.fs import FileSystem

    job.properties["mapreduce.job.id"] = f"job_{time.time_ns() // 1_000_000}_0001"
    shown = [""]

    def report(stage: StageProgress) -> None:
        percent = 100 * stage.done // stage.total
        text = f" map 100% reduce {percent}%" if "reduce" in stage.name else f" map {percent}% reduce 0%"
        if text != shown[0]:
            shown[0] = text
            log(text)

    with tempfile.TemporaryDirectory() as folder, Context(mesh, progress=report) as context:
        counter = context.counter(Counts(), _added)
        tasks, suffix = _Tasks(job, counter), _suffix(job)
        context.options["retries"] = job.number("mapreduce.map.maxattempts", 4) - 1
        workspace = Workspace(in_place=True, flag="-files", relocate=False)
        selection = workspace.selection
        shipping.collect(
            job, Path(folder), lambda path, target: FileSystem(mesh).get(path, target), selection
        )
        if job.commands and not shipping.is_mrjob(job):
            shipping.add_to(workspace, Path(folder))
            context.options["environment"], notes = workspace.environment(), workspace.report()
        else:
            context.options["environment"] = shipping.environment(job, Path(folder), selection)
            notes = selection.report()
        for line in [*notes, *job.remarks()]:
            log(line)
        splits = _splits(job, context, log)
        tasks.inherited = _inherited(job, Path(folder), selection, mesh, log)
        _describe(job, splits.partition_count)
        lines = splits.map_partitions(tasks.map, "map")
        if tasks.reducers:
            lines = lines.shuffle(tasks.reducers, tasks.route).map_partitions(tasks.reduce, "reduce")
        lines.save(job.properties[OUTPUT], _joined, suffix)
    log(_counters_text(counter.value))
    scheme, path = parse_path(job.properties[OUTPUT])
    log(f"Output directory: {scheme or 'file'}://{path}")


def _counters_text(counts: Counts) -> str:
    lines = [f"Counters: {len(counts)}"]
    for group, names in itertools.groupby(sorted(counts), lambda name: name[0]):
        lines += [f"\t{group}", *[f"\t\t{name[1]}={counts[name]}" for name in names]]
    return "\n".join(lines)
