"""The task of a step: it shows the ancestors' files, runs or reuses the work, and returns a layer."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import posixpath
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, final

from swarm.core.errors import GraphError
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.step_orders import RUN, split_order
from swarm.exec.ipc.submitter import is_home, may_go_home, submitter
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.isolation.usage import children_of
from swarm.exec.runtime.calls.outside_writes import OutsideWrites
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed, sendable
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.functions import PythonRunner
from swarm.exec.runtime.programs.commands import run_program
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.programs.orders import map_of
from swarm.exec.runtime.reuse.task_record import digest_of_modules, record_of, task_record_untrusted
from swarm.exec.runtime.steps.bookkeeping import run_bookkeeping
from swarm.exec.runtime.steps.gathered import changes_in, with_notes
from swarm.exec.runtime.workspace.remaining_doubts import doubts_for_archive, with_unstarted
from swarm.trees.layout import from_result_name, is_within
from swarm.trees.originals import Original
from swarm.wire.codec import pack
from swarm.wire.facts import Failure, Output, digest_of, outputs_untrusted
from swarm.wire.messages import (
    ENCODING_LAYER,
    ENCODING_RAW,
    ENCODING_REMOTE_LAYER,
    ENCODING_STEP,
    KIND_PROGRAM,
)
from swarm.workspace.observations import Observations, unobserved
from swarm.workspace.steps import layers
from swarm.workspace.steps.earlier_runs import EarlierRun, runs_in
from swarm.workspace.steps.layers import FILE, FOLDER, NOTE, REMOVED, Change
from swarm.workspace.steps.records import DECLARED, StepRecord, packed_records
from swarm.workspace.tracing.trace import Trace


class _Work(NamedTuple):
    """One run: its record so far, and its payload."""

    record: StepRecord
    payload: bytes


class _StepFolder(NamedTuple):
    """The `CallFolder` of a function whose files are gathered later."""

    enter: Callable[[], None]
    leave: Callable[[], str] = str
    is_entered: bool = False


@final
class StepTask:
    """One attempt; see `swarm.exec.ipc.step_orders`.

    Args:
        context, inputs: of the attempt.
        tree: its folder.

    Attributes:
        originals: those of the files that the last run has left in the scratch folder.
        fan_out: the name of its step if that has several tasks, else "".
    """

    def __init__(
        self, context: TaskContext, inputs: list[TaskInput], tree: TaskTree, python: PythonRunner
    ) -> None:
        self._context = context
        self._attempt = context.attempt
        self._scratch = context.scratch
        self._writer = context.writer
        self._tree = tree
        self._python = python
        self._is_program = self._attempt.kind == KIND_PROGRAM
        self._payload, self._order = split_order(self._attempt.payload, self._is_program)
        self._output_count = self._attempt.output_count - 2  # of the work; its layer and its record follow
        end = len(inputs) - self._order.has_earlier_runs
        start = end - self._order.layer_count
        own = start - bool(self._order.file)
        self._inputs, self._file = inputs[:own], inputs[own:start]
        self._layers, self._earlier = inputs[start:end], inputs[end:]
        self._described = map_of(self._payload) if self._is_program else {}
        self._finished = self._scratch.with_name(f"{self._scratch.name}.runs")
        self._record = self._new_record(self._order.item, self._attempt.name)
        self._traces: list[Trace] = []
        self._shown: list[tuple[bytes, Path | bytes, bool]] = []
        self.originals: dict[str, Original] = {}
        self.fan_out = "" if self._order.step == self._attempt.name else self._order.step

    def logging_to(self, stream: Stream) -> Stream:
        """Return a stream on which a failed command prints no standard output: a second run may count."""
        return stream if self._described.get("stdout") is None else lambda _number, data: stream(2, data)

    def run(self, stream: Stream) -> list[Output]:
        """Return the outputs; raises AttemptFailed, which then has the record of the run."""
        if self._order.action != RUN:
            return [self._tree.untraced(run_bookkeeping, self._order.action, self._inputs, self._writer)]
        self._shown = [
            (one.digest, one.source(), one.encoding == ENCODING_REMOTE_LAYER) for one in self._layers
        ]
        # A fan-out matches its items in the files of its ancestors alone, so that all batches agree.
        hidden_count = self._order.sibling_count if self._order.batches else 0
        self._tree.watcher.files.overlay.show(self._shown[: len(self._shown) - hidden_count])
        for one in self._file:
            self._tree.watcher.files.overlay.fill(self._order.file, one.digest, one.source())
        if sys.version_info < (3, 11, 5):  # its vfork stops the thread that fetches a remote program
            subprocess._USE_VFORK = False  # type: ignore[misc]  # noqa: SLF001 - the documented switch
        self._finished.mkdir()
        try:
            outputs = self._run_all(self._works(), stream)
        except AttemptFailed as error:
            own, name = error.failure, self._record.name
            if name != self._attempt.name and not own.type_name:
                message = sendable(f"{own.message} in {name!r}")
                error.failure = Failure(own.kind, "", message, own.traceback, own.pickled, own.status)
            error.records = packed_records([self._record])
            raise
        finally:
            self._attempt.trace = functools.reduce(_joined, self._traces) if self._traces else Trace()
            self._tree.untraced(remove_folder, self._finished)
        return with_unstarted(outputs, self._attempt.trace)

    def _new_record(self, item: int, name: str) -> StepRecord:
        order = self._order
        patterns = () if item else order.for_files
        return StepRecord(
            (order.number, item),
            order.parents,
            order.step,
            name,
            order.is_shown,
            patterns,
            is_checked=submitter().is_checked,
            is_serial=order.is_serial,
        )

    def _works(self) -> list[_Work]:
        order = self._order
        if not order.batches:
            return [_Work(self._record, self._payload)]
        from swarm.exec.placeholders.fan_out import commands_of, rows_of  # it loads click

        if not (files := self._tree.watcher.files.overlay.matching(order.for_files)) and not order.item:
            raise wrong(f"no file matches {order.for_files[0]!r}; check the pattern, and what the step needs")
        rows = rows_of(files, order.values) if files else []
        size, rest = divmod(len(rows), order.batches)
        # Empty batches come first, so that the leader knows how much is left when a stage nears its end.
        item = order.item - max(order.batches - len(rows), 0)
        chosen = range(*[max(at * size + min(at, rest), 0) for at in (item, item + 1)])
        argv, is_shell = self._described["argv"], self._described["shell"]
        try:
            commands = commands_of(argv, is_shell, rows, order.columns, chosen) if chosen else []
            return [
                _Work(
                    self._new_record(at, f"{order.step}[{label}]"), pack({**self._described, "argv": words})
                )
                for at, (label, words) in zip(chosen, commands, strict=True)
            ]
        except GraphError as error:
            raise wrong(str(error)) from None
        except UnicodeError:
            raise wrong(
                f"a match of {order.for_files[0]!r} has a name that is not UTF-8; rename it"
            ) from None

    def _run_all(self, works: list[_Work], stream: Stream) -> list[Output]:
        given = b"".join([one.digest for one in (self._attempt.function, *self._inputs) if one])
        keys = [digest_of(given + one.payload) for one in works]
        earlier = runs_in(self._earlier[0].source(), {*keys}) if self._earlier and works else {}
        outputs, stdouts, changes, records = (
            list[Output](),
            list[Change](),
            list[Change](),
            list[StepRecord](),
        )
        for (record, payload), key in zip(works, keys, strict=True):
            if self._order.is_serial and self._order.batches:
                self._show_too([change for change in changes if change.order == records[-1].order])
            self._record, began = record._replace(key=key), time.time()
            writer = (
                OutputWriter(self._writer.store, self._attempt.stem) if self._order.batches else self._writer
            )
            if (run := earlier.get(key) or earlier.get(record.name)) and self._may_reuse(run):
                self._record = StepRecord._make((*record[:6], *run.record[6:]))._replace(is_reused=True)
                outputs = [
                    writer.keep_stream(at, one.mode, one.pieces(), False)
                    for at, one in enumerate(run.outputs)
                ]
                made = run.changes
            else:
                outputs = (
                    self._run_program(payload, writer, stream) if self._is_program else self._call(stream)
                )
                made = self._tree.untraced(self._gathered, self._finished / str(len(records)))
                self._refuse_outside(made)
                made = with_notes(self._tree, made, record.order, began, self._order.is_compared)
                unrelocated = tuple(map(from_result_name, self._tree.unrelocated))
                doubts = self._record.doubts or self._tree.doubts()
                self._record = self._record._replace(unrelocated=unrelocated, doubts=doubts)
            placed = self._tree.watcher.files.overlay.placed(
                [one._replace(order=record.order) for one in made], self._record.is_reused
            )
            changes += [one for one, _ in placed]
            records.append(self._record._replace(changes=self._shared(placed), stdout_bytes=outputs[0].size))
            if self._order.batches:
                data, place = outputs[0].data, self._finished / f"{len(records)}.stdout"
                source = writer.path_of(0).rename(place) if data is None else data
                stdouts.append(Change(record.order, "", FILE, size=outputs[0].size, source=source))
        return self._tree.untraced(self._stored, outputs, stdouts, changes, records)

    def _show_too(self, changes: list[Change]) -> None:
        """Show all layers, and on top of them the changes of the batch's last run."""
        if changes:
            path = self._finished / f"{len(self._shown)}.layer"
            with path.open("wb") as file:
                self._tree.untraced(file.writelines, layers.packed_layer(changes))
            self._shown.append((os.urandom(DIGEST_SIZE), path, False))
        self._tree.watcher.files.overlay.show(self._shown)

    def _stored(
        self, outputs: list[Output], stdouts: list[Change], changes: list[Change], records: list[StepRecord]
    ) -> list[Output]:
        if self._order.batches:
            pieces = (piece for one in stdouts for piece in one.pieces())
            outputs = [self._writer.keep_stream(0, ENCODING_RAW, pieces, False)]
        layer = self._writer.keep_stream(len(outputs), ENCODING_LAYER, layers.packed_layer(changes), False)
        # A writer of its own keeps it inline, whatever the other outputs have taken.
        last = OutputWriter(self._writer.store, self._attempt.stem)
        return [*outputs, layer, last.keep(len(outputs) + 1, ENCODING_STEP, packed_records(records))]

    def _refuse_outside(self, made: list[Change]) -> None:
        """Fail a run whose files would not arrive where it has written them."""
        header = self._tree.header
        lost = [
            one.name
            for one in made
            if one.kind != FOLDER and is_within(header.layout.tree_name(one.name), "..")
        ]
        if not (header.is_live or is_home()):  # programs for earlier releases may keep data on nodes
            lost += [one for one in self._record.left_outside if not one.startswith("/var/cache/")]
        if lost:
            cure = "write it into the current folder"
            cure += "" if header.is_live else ", or make its folder and add that with --with"
            cure += "; --unchecked leaves it on the node" * (lost[0] in self._record.left_outside)
            raise wrong(f"the step writes {lost[0]!r} outside the workspace; {cure}")

    def _shared(self, placed: list[tuple[Change, bool]]) -> dict[str, tuple[int, bytes, bool]]:
        """Return `StepRecord.changes`. In a program's graph, steps may declare outputs of one name."""
        declared = [*self._described.get("outputs", ()), *self._described.get("write", ())]
        declared *= self._tree.header.is_live
        return {
            one.name: (
                one.kind,
                DECLARED
                if one.kind == FILE and any([is_within(one.name, path) for path in declared])
                else one.digest,
                is_renamed,
            )
            for one, is_renamed in placed
            if one.kind != NOTE
        }

    def _may_reuse(self, run: EarlierRun) -> bool:
        if run.outputs and self._tree.watcher.files.overlay.is_as_seen(run.record, set(run.unchanged)):
            modules = task_record_untrusted(run.record.of_node).modules
            if all([digest_of_modules(self._tree.folder / name) == one for name, one in modules.items()]):
                return True
        if run.consumed:
            raise wrong(
                f"the step must run again, but has already changed or deleted {run.consumed!r}; "
                "restore an input, or delete a file of appends, and retry"
            )
        return False

    def _run_program(self, payload: bytes, writer: OutputWriter, stream: Stream) -> list[Output]:
        first, *_ = map_of(payload)["argv"]
        if isinstance(first, str) and "/" in first and not self._described["shell"]:  # it may not even start
            sought = unobserved()._replace(
                versions={self._tree.header.layout.tree_name(posixpath.normpath(first)): ()}
            )
            self._record = self._tree.watcher.files.overlay.with_uses(self._record, sought, [])
        context = self._context._replace(writer=writer)
        return run_program(context, payload, self._inputs, self._output_count, stream, self)

    def _call(self, stream: Stream) -> list[Output]:
        tree = self._tree
        importlib.invalidate_caches()
        tree.adopt()
        tracing, outside = contextlib.ExitStack(), OutsideWrites(self._scratch, (), tree.root)

        def settle(used: None) -> None:
            tracing.close()  # before its result is stored, which would count as an effect
            if self._context.settle is not None:
                self._context.settle(used)

        if tree.is_tracing():
            siblings = children_of(os.getpid())
            tree.watcher.begin_command(
                str(tree.home),
                str(tree.folder),
                os.get_exec_path(),
                siblings,
                may_go_home(),
                is_command=False,
            )
            tracing.callback(lambda: self.observe(None, *tree.watcher.end_command()))
        folder: Any = _StepFolder(tree.enter)
        try:
            with contextlib.nullcontext() if tree.header.is_live else self._capturing(stream), tracing:
                outputs = self._python.run(
                    self._attempt, self._payload, self._output_count, self._inputs, folder, settle
                )
        finally:
            # Modules and caches that it has filled would hide from the next step what that depends on.
            current.is_retiring |= bool(self._record.seen or self._record.listed) or not self._record.of_node
            tree.check()
        outside.collect()
        self.originals = tree.gather(self._scratch, lambda line: stream(2, os.fsencode(f"swarm: {line}\n")))
        current.is_retiring |= bool(self.originals)  # it may keep a log open
        return outputs_untrusted(outputs)

    @contextlib.contextmanager
    def _capturing(self, stream: Stream) -> Iterator[None]:
        """Keep a function's standard output in its record, since another run may be the one that counts."""
        path, before = self._finished / "printed", os.dup(1)
        path.write_bytes(mark := os.urandom(16))  # opening /dev/stdout overwrites it, and what was printed
        try:
            with path.open("a", 1, "utf-8", "surrogateescape") as file, contextlib.redirect_stdout(file):
                os.dup2(file.fileno(), 1)
                yield
        except AttemptFailed:
            stream(2, path.read_bytes().removeprefix(mark))
            raise
        finally:
            os.dup2(before, 1)
            os.close(before)
        if not (printed := path.read_bytes()).startswith(mark):
            raise wrong("the step has overwritten its output through /dev/stdout; append to that, as with >>")
        self._record = self._record._replace(printed=self._tree.printed(printed.removeprefix(mark)))

    def observe(self, variables: dict[str, str] | None, trace: Trace, seen: Observations | None) -> None:
        """Take what a run with some variables has done, while its files are still in the tree."""
        self._traces.append(trace)
        if seen is None or self._order.is_compared:
            return
        if self._tree.header.layout.top:  # only the tracer knows where the run's paths have led
            self._tree.traced(self._note_uses, variables, trace, seen)
        else:
            self._tree.untraced(self._note_uses, variables, trace, seen)

    def _note_uses(self, variables: dict[str, str] | None, trace: Trace, seen: Observations) -> None:
        tree, private = self._tree, list(map(posixpath.normpath, self._described.get("inputs", ())))
        record = tree.watcher.files.overlay.with_uses(self._record, seen, private)
        outside = seen._replace(read=frozenset([name for name in seen.read if name[0] == "/"]))
        whole = record_of(
            trace,
            outside,
            tree.folder,
            tree.header.layout,
            self._writer.store.parent,
            os.get_exec_path(variables),
        )
        whole = whole._replace(read=(), written=(), replaced=(), created=(), versions={}, listed={})
        whole = whole._replace(uses_packages=whole.uses_packages or not self._is_program)
        self._record = record._replace(of_node=whole.packed(), doubts=doubts_for_archive(trace))
        if record.is_checked:
            left = [path for path in seen.written if path[0] == "/" and os.path.isfile(path)]  # noqa: PTH113 - never raises
            # What a step finds may be of an earlier job. But `run_graph` has always served shared disks.
            found = (
                ()
                if tree.header.is_live
                else (
                    *seen.listed,
                    *seen.read - seen.created,
                    *filter(os.path.isfile, seen.tested - seen.written),
                )
            )
            self._record = self._record._replace(
                left_outside=self._on_node(left),
                used_outside=self._on_node([*found, *seen.missed - seen.written]),
            )

    def _on_node(self, paths: list[str]) -> tuple[str, ...]:
        """Return those outside the node's own folder, except hidden ones, which are caches and settings."""
        own, home = self._writer.store.parent, os.path.expanduser("~/")  # noqa: PTH111 - never raises
        skipped = (f"{own}/", f"{own.resolve()}/")
        outside = [one for one in paths if one[0] == "/" and not one.startswith(skipped)]
        names = {f"~/{one.removeprefix(home)}" if one.startswith(home) else one for one in outside}
        return tuple(sorted([one for one in names if "/." not in one]))

    def _gathered(self, folder: Path) -> list[Change]:
        """Move the files of the run that has ended to a folder, and return them."""
        self._scratch.rename(folder)
        self._scratch.mkdir()
        state = self._described.get("env", {}).get(CHECKPOINT_VARIABLE)
        changes = changes_in(folder, self.originals, self._order.is_compared)
        return [change for change in changes if change.name != state or change.kind == REMOVED]


def _joined(one: Trace, other: Trace) -> Trace:
    """Return the trace of two runs."""
    sets = [first | second for first, second in zip(one[1:4], other[1:4], strict=True)]
    lists = [
        tuple(dict.fromkeys([*first, *second])) for first, second in zip(one[4:10], other[4:10], strict=True)
    ]
    outside = tuple(sorted({*one.outside, *other.outside}))
    is_complete = one.is_complete and other.is_complete
    return Trace._make([is_complete, *sets, *lists, one.effect or other.effect, outside])
