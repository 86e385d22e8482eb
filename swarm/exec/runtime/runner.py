"""The life of an executor: take a frame and its permit, run the task, say how it went.

One thread, so that a task has the main thread as in any script. The results of a piece leave together. Until
then the node can read them in the shared page (`swarm.exec.ipc.outbox`), and does if the piece takes long.
"""

from __future__ import annotations

import errno
import faulthandler
import os
import select
import socket
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.core.errors import DecodeError
from swarm.exec.ipc.outbox import UNCOUNTED, Outbox, RawStreams, TaskStream, TaskText, offer_stack
from swarm.exec.ipc.permits import Permits
from swarm.exec.ipc.step_orders import STEP_MARK
from swarm.exec.ipc.submitter import submitter
from swarm.exec.ipc.variables import NODE_VARIABLE, POOL_VARIABLE, RECORDS_VARIABLE, TRUSTED_KEYS_VARIABLE
from swarm.exec.ipc.withdrawal import START, before_effect, begin_command
from swarm.exec.isolation import priority
from swarm.exec.isolation.limits import Fence
from swarm.exec.isolation.sandbox import TEMPORARY, keep_temporary_files
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.isolation.usage import children_of, is_ending
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls.function_cache import FunctionCache
from swarm.exec.runtime.calls.thread_limits import ThreadLimits
from swarm.exec.runtime.checks.judged_work import JudgedWork
from swarm.exec.runtime.checks.leak_check import Leftovers
from swarm.exec.runtime.checks.usage_check import Reckoning
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.group_inputs import expand_groups
from swarm.exec.runtime.data.packed_inputs import unpack_members
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.environments import ExecutorEnvironment
from swarm.exec.runtime.external_executors import OwnExecutors
from swarm.exec.runtime.failures import AttemptFailed, failure_of, node_failure
from swarm.exec.runtime.functions import PythonRunner, imports_of
from swarm.exec.runtime.piece import RunningPiece
from swarm.exec.runtime.preload import note_preloaded
from swarm.exec.runtime.programs.commands import run_program
from swarm.exec.runtime.programs.context import Settle, Stream, TaskContext
from swarm.exec.runtime.programs.scripts import run_script
from swarm.exec.runtime.ranges import run_items
from swarm.exec.runtime.teller import Teller
from swarm.exec.runtime.templates.handover import Offer, handover
from swarm.exec.runtime.this_task import show_units
from swarm.exec.runtime.unfinished.stopping import stoppable
from swarm.formats.keyed_digests import load_poly1305
from swarm.serialization.serialize import split_folder
from swarm.wire.executor_frames import (
    DECLINED,
    DONE,
    EVIDENCE,
    FAILED,
    LEFT,
    PIECE,
    READY,
    RENAME,
    RUN,
    STARTED,
    WHEELS,
    ExecutorFrameReader,
    pack_executor_frame,
)
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import (
    ENCODING_GROUP,
    ENCODING_LAYER,
    ENCODING_SLICES,
    ENCODING_STACK,
    ERROR_EXECUTOR_DIED,
    ERROR_NODE,
    KIND_COMPARISON,
    KIND_FOREIGN,
    KIND_PROGRAM,
    KIND_PYTHON,
    KIND_SCRIPT,
)
from swarm.wire.ranges import MARK
from swarm.wire.stacks import OF_STACKS
from swarm.workspace.paths import open_own

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree
    from swarm.exec.runtime.programs.warm_scripts import WarmScripts
    from swarm.exec.runtime.reuse.call_records import CallRecords
    from swarm.exec.runtime.steps.stacked_steps import StackedSteps

TEMPORARY_S: Final = 0.003
"""How often the tasks of a piece see to the folder for temporary files."""
LEFT_S: Final = 10.0
"""How long an executor has nothing to do before it tells of processes and temporary files that its tasks
left, such as a pool of workers that the next task may use."""

RECEIVE_SIZE: Final = 256 * 1024


class Runner:
    """Serves one executor's channel until the node closes it.

    Args:
        channel: stream socket to the node.
        page: descriptor of the page of memory shared with the node.
        permits: descriptor of the pipe that says which tasks to begin.
        store: where the node keeps objects as files.
        home: this executor's scratch folder; made here, removed by the node.
        fence: what tasks may use.
    """

    def __init__(
        self, channel: socket.socket, page: int, permits: int, store: Path, home: Path, fence: Fence
    ) -> None:
        self._channel = channel
        self._arrived = select.poll()
        self._arrived.register(channel, select.POLLIN)
        self._permits = Permits(permits)
        self._reader = ExecutorFrameReader()
        self._reading = threading.Lock()
        self._frames: deque[list[Any]] = deque()
        self._outbox = Outbox(channel, page, lambda: os._exit(0), fence.limits.held_output_bytes())
        self._store = store
        self._home = home
        self._fence = fence
        self._teller = Teller(self._outbox)
        current.teller = self._teller
        current.ask_node = self._ask
        self._own = OwnExecutors(home, self._teller.tell_progress)
        self._environment = ExecutorEnvironment(home, store, self._fetch_wheels)
        self._folder = self._environment.folder
        self._functions = FunctionCache(self._environment.project)
        self._function: TaskInput | None = None  # of the last frame that named one
        self._last_environment = b""
        self._piece = RunningPiece()
        self._python = PythonRunner(self._teller, self._functions, store, self._end_start)
        self._observer: CallRecords | StackedSteps | JudgedWork | None = None
        self._has_run_in_tree = False
        self._warm: WarmScripts | None = None
        self._threads = ThreadLimits()
        self._streams = (TaskStream(self._outbox, 1), TaskStream(self._outbox, 2))
        self._texts = (TaskText(self._streams[0]), TaskText(self._streams[1]))
        self._temporary = str(home / TEMPORARY)
        self._leftovers = Leftovers(fence, home / TEMPORARY)
        self._has_high_peak, self._is_first = False, True
        self._raw = RawStreams()
        self._flush_c_streams = priority.c_stream_flusher()
        self._temporary_due = 0.0
        self._has_started = False
        self._began_s = 0.0
        self._verify: Callable[[Attempt, list[TaskInput]], None] | None = None
        if trusted := os.environ.get(TRUSTED_KEYS_VARIABLE):
            from swarm.exec.runtime.checks.verification import Verifier  # few nodes need it

            self._verify = Verifier(trusted.split()).verify
        note_preloaded("cryptography")  # by that, or for digests
        note_preloaded("_cffi_backend")

    def serve(self) -> None:
        """Run tasks until the node hangs up, or this executor is spent."""
        self._home.mkdir(parents=True, exist_ok=True)
        os.chdir(self._home)
        self._take_over_streams()
        if permitted := handover.inherited.handle:
            self._frames.extend(self._reader.feed(handover.inherited.received))
        else:
            self._outbox.put(pack_executor_frame([READY, os.getpid()]))
            self._outbox.flush()
        while (attempt := self._next_attempt(permitted)) is not None:
            now, is_held = self._run(attempt)
            if self._is_first:
                self._is_first, permitted = False, 0
                handover.close()
                priority.release_memory()  # setting up has copied the program's data several times
            if not is_held:
                self._outbox.flush()
            is_due = attempt.memory_bytes or attempt.disk_bytes or now >= self._leftovers.glance_due
            if current.is_retiring or (is_due and self._is_spent(attempt)):
                self._outbox.flush()
                return

    def _is_spent(self, attempt: Attempt) -> bool:
        """Return whether tasks have left so much that the next one needs a fresh executor."""
        leftovers = self._leftovers
        if self._has_high_peak or leftovers.lacks_descriptors():
            return True
        is_due = time.monotonic() >= leftovers.due
        if not attempt.disk_bytes and (not is_due or leftovers.is_known_to_fit()):
            return False
        self._outbox.flush()  # no result waits for the measuring
        return self._folder.untraced(leftovers.is_too_much, attempt.disk_bytes)

    def _next_attempt(self, permitted: int) -> Attempt | None:
        """Return the attempt to run next, skipping recalled ones; None when this executor has to end."""
        while True:
            while self._frames:
                fields = self._frames.popleft()
                kind = fields.pop(0)
                if kind != RUN:
                    self._follow_node(kind, *fields)
                    continue
                attempt = Attempt(*fields)
                self._take_repeated(attempt)
                if attempt.environment and not permitted and self._environment.is_outdated(attempt):
                    self._outbox.flush()
                    return None
                permitted = permitted or self._permits.take() or self._wait_for_permit()
                if permitted < 0:
                    return None
                if attempt.handle == permitted:
                    if self._piece.fill_inputs(attempt):
                        return attempt
                    self._outbox.put(pack_executor_frame([DECLINED, permitted]))
                    permitted = 0
            if not self._read_frames():
                return None

    def _take_repeated(self, attempt: Attempt) -> None:
        """Give an attempt what its frame has left out, because an earlier one had it."""
        if attempt.function is True:
            attempt.function = self._function
        elif attempt.function is not None:  # tasks behind it may name its function without the bytes
            attempt.function = self._function = TaskInput(attempt.function, self._store)
            self._functions.note(attempt.function)
        if isinstance(attempt.environment, bytes):
            self._last_environment = attempt.environment
        attempt.environment = self._last_environment

    def _follow_node(self, kind: int, *fields: Any) -> None:
        """Obey a frame that brings no task."""
        if kind == PIECE:
            self._piece = RunningPiece(*fields)
        elif kind == RENAME:
            (os.environ[NODE_VARIABLE],) = fields

    def _read_frames(self) -> bool:
        """Wait for what the node sends; return False if it has hung up."""
        with self._reading, suppress(DecodeError):
            if self._frames:  # a thread has read them while it waited for an answer
                return True
            data = self._receive()
            if handover.received is not None:
                handover.received += data
            self._frames.extend(self._reader.feed(data))
            return bool(data)
        return False

    def _wait_for_permit(self) -> int:
        """Return the handle of the next task, waiting when all in hand were recalled; -1 at the end."""
        while (handle := self._permits.take()) == 0:
            self._outbox.flush()
            self._permits.wait()
        return handle

    def _receive(self) -> bytes:
        """Return what the node has sent, after giving it everything finished when that is nothing yet."""
        if not self._outbox.is_empty():
            try:
                return self._channel.recv(RECEIVE_SIZE, socket.MSG_DONTWAIT)
            except (BlockingIOError, InterruptedError):
                self._outbox.flush()
        while not self._arrived.poll(LEFT_S * 1000.0):
            if self._environment.is_removed():
                return b""
            self._tell_left()
            priority.release_memory()
        try:
            return self._channel.recv(RECEIVE_SIZE)
        except OSError:
            return b""

    def _fetch_wheels(self, wanted: list[object]) -> str:
        """Have the node copy wheels into its store; return why it cannot, else ""."""
        (reason,) = self._ask(WHEELS, wanted) or ["it is stopping"]
        return str(reason)

    def _ask(self, kind: int, *fields: object) -> list[Any]:
        """Send a frame, and return the fields of the answer, which has the same kind; [] at the end."""
        if not self._outbox.is_owner:  # the node hears no fork
            return []
        with self._reading:
            self._outbox.put(pack_executor_frame([kind, *fields]))
            self._outbox.flush()
            answer: list[Any] = []
            while not answer and (data := self._channel.recv(RECEIVE_SIZE)):
                if handover.received is not None:
                    handover.received += data
                for frame in self._reader.feed(data):
                    received_kind, *received = frame
                    if received_kind == kind:
                        answer = received
                    else:
                        self._frames.append(frame)
            return answer

    def _tell_left(self) -> None:
        """Tell the node of processes and files of ended tasks: it ends this executor, and they go with it."""
        kept = [*self._own.pids(), *self._folder.helper_pids(), *(self._warm.pids() if self._warm else ())]
        left = [pid for pid in children_of(os.getpid()) if pid not in kept and not is_ending(pid)]
        if left or self._leftovers.temporary_bytes():
            self._outbox.put(pack_executor_frame([LEFT, len(left)]))
            self._outbox.flush()

    def _take_over_streams(self) -> None:
        if sys.version_info >= (3, 14):  # the stack of C would push the task's own lines out of its error
            faulthandler.enable(file=2, all_threads=False, c_stack=False)
        else:
            faulthandler.enable(file=2, all_threads=False)
        sys.stdout, sys.stderr = self._texts
        os.register_at_fork(after_in_child=self._on_forked)

    def _take_back_streams(self) -> None:
        """Have the next task print where this one began to, after what waits in streams that it put there."""
        for stream in (sys.stdout, sys.stderr):
            if stream is not self._texts[0] and stream is not self._texts[1]:
                with suppress(Exception):  # it may be closed, or no stream at all
                    stream.flush()
        sys.stdout, sys.stderr = self._texts

    def _on_forked(self) -> None:
        self._outbox.disown()
        for text in self._texts:  # else the lines of several children would mix in the pipe
            text.reconfigure(line_buffering=True, write_through=False)

    def _run(self, attempt: Attempt) -> tuple[float, bool]:
        """Run a task, and put its result into the outbox; return when it ended, and whether that may wait.

        A call of a Python function costs a tiny task 2 %, so what few tasks need stands behind conditions.
        """
        outbox = self._outbox
        current.attempt = attempt
        if attempt.units:
            show_units(attempt.units)
        self._raw.wait_until_read()
        if attempt.environment:
            outbox.begin(attempt.handle, UNCOUNTED, UNCOUNTED)
        else:
            self._begin(attempt)
        self._began_s = time.monotonic()
        try:
            verdict, body = DONE, self._enter_and_run(attempt)
            self._piece.note_success(attempt, body)
        except BaseException as error:
            verdict, body = FAILED, self._failure_of(error, attempt).to_wire()
        end = time.monotonic()
        self._flush_c_streams()
        if sys.stdout is not self._texts[0] or sys.stderr is not self._texts[1]:
            self._take_back_streams()
        if outbox.may_hold_back:
            outbox.may_hold_back = False
            for stream in self._streams:
                stream.push()
            self._teller.finish()
        outbox.put(pack_executor_frame([verdict, attempt.handle, body, end - self._began_s]))
        return end, verdict == DONE and self._piece.holds_result(attempt)

    def _end_start(self) -> None:
        """Let a task's own time begin; raises `Withdrawn` if the node has taken the first one back."""
        if not self._has_started:
            self._has_started = True
            try:
                self._folder.untraced(before_effect, self._home, START)
            finally:
                self._outbox.put(pack_executor_frame([STARTED, self._outbox.handle]))
                self._outbox.flush()
        self._began_s = time.monotonic()

    def _enter_and_run(self, attempt: Attempt) -> list[object]:
        """Enter the environment of an attempt, run it, and return its outputs as they travel."""
        if self._began_s >= self._temporary_due or self._outbox.is_empty():
            self._temporary_due = self._began_s + TEMPORARY_S
            try:
                os.close(open_own(self._temporary, os.O_DIRECTORY))
            except OSError:  # an earlier task deleted it
                Path(self._temporary).mkdir(parents=True, exist_ok=True)
        inputs = self._verified_inputs(attempt) if attempt.inputs or self._verify else []
        layers = _take_layers(inputs) if inputs and inputs[-1].encoding in OF_STACKS else []
        if attempt.environment:
            load_poly1305()
            inputs = self._environment.enter(attempt, inputs)
            self._folder = self._environment.folder
            self._folder.calls.is_entered = False
            self._python.has_workspace = self._folder.is_workspace
            self._python.file_return = self._folder.file_return
            self._environment.packages.begin(attempt.stem)
            self._begin(attempt)
            if self._environment.tree is not None:
                self._environment.tree.show(layers)
                return self._outputs_in_tree(self._environment.tree, attempt, inputs)
        return self._outputs(attempt, inputs)

    def _outputs_in_tree(self, tree: TaskTree, attempt: Attempt, inputs: list[TaskInput]) -> list[object]:
        if not self._has_run_in_tree:
            self._has_run_in_tree = True
            self._observer = self._observer_for(tree)
            if submitter().is_judged and POOL_VARIABLE not in os.environ:  # a pool judges its own calls
                self._observer = JudgedWork(tree, self._observer, self._tell_evidence)
        if attempt.payload.endswith(STEP_MARK):
            from swarm.exec.runtime.steps.stacked_steps import begin_step  # only graphs need it

            inputs = begin_step(tree, attempt, inputs)
        work = partial(tree.run_task, partial(self._outputs, attempt, inputs))
        return work() if self._observer is None else self._observer.run(attempt, work)

    def _observer_for(self, tree: TaskTree) -> CallRecords | StackedSteps | None:
        """Return what runs the tasks of a graph, and notes what they use."""
        if not (tree.file_return.is_layer or RECORDS_VARIABLE in os.environ):
            return None
        from swarm.exec.runtime.reuse.call_records import CallRecords  # only graphs need these
        from swarm.exec.runtime.steps.stacked_steps import StackedSteps

        records = CallRecords(tree, self._functions, self._store.parent)
        if tree.file_return.is_layer:
            return StackedSteps(tree, records, self._store, self._tell_evidence)
        return records

    def _outputs(self, attempt: Attempt, inputs: list[TaskInput]) -> list[object]:
        inputs = inputs and unpack_members(inputs)
        if attempt.cpus != self._threads.cpus and attempt.kind != KIND_SCRIPT:  # which asks for no cores
            self._threads.follow(attempt.cpus)
        if self._is_first:
            self._offer_handover(attempt, inputs)
        if not self._has_started and not _is_one_call(attempt):
            self._end_start()  # a call does that when its function is loaded
        if (attempt.memory_bytes or attempt.disk_bytes) and self._fence.is_on:
            return self._outputs_within_limits(attempt, inputs)
        if attempt.kind == KIND_PYTHON:
            if attempt.payload[:1] == MARK:
                writer = OutputWriter(self._store, attempt.stem)
                return run_items(self._python, attempt, inputs, writer, self._folder.calls)
            return self._python.run(
                attempt, attempt.payload, attempt.output_count, inputs, self._folder.calls, None
            )
        return self._outputs_of_other(attempt, inputs, None)

    def _offer_handover(self, attempt: Attempt, inputs: list[TaskInput]) -> None:
        """Let a fork of a template take the first task, unless imports count towards limits of its own."""
        has_limits = attempt.memory_bytes or attempt.disk_bytes or attempt.cpus % 1 or attempt.units
        if attempt.kind == KIND_PYTHON and not has_limits and handover.received is not None:
            if (patches := self._environment.patches()) is not None:
                packages = self._environment.packages
                handover.offer = Offer(
                    attempt.handle, packages.prefix(), patches, packages.fetch, self._outbox.flush
                )
        if handover.offer or handover.inherited.handle:  # imports may test names in the folder of the call
            self._folder.calls.enter()
            with suppress(OSError):  # loading the function reports it
                os.chdir(split_folder(attempt.function.read())[1] or ".")
        if POOL_VARIABLE not in os.environ:  # a pool's worker first takes on the settings of its program
            handover.share_imports(
                imports_of(attempt.function, attempt.payload, inputs) if handover.offer else []
            )

    def _failure_of(self, error: BaseException, attempt: Attempt) -> Failure:
        if isinstance(error, AttemptFailed):
            if current.cut_off == (attempt, error.failure.message):
                # A leader has given this run up, and after a partition another may wait for it again.
                return node_failure("its own tasks were cancelled while it was out of reach")
            failure = self._fence.explained(
                self._environment.packages.explained(error.failure), attempt.memory_bytes, attempt.disk_bytes
            )
            return failure.with_records(error.records)
        if not isinstance(error, OSError):  # a fault of swarm, or an end that somebody asked for
            return failure_of(error, ERROR_EXECUTOR_DIED, "the executor could not run the task: ")
        if error.errno == errno.EFBIG:  # an input that had to be copied is larger than the task's disk
            return self._fence.explained(failure_of(error), attempt.memory_bytes, attempt.disk_bytes)
        # The disk is full, or there are no descriptors.
        return failure_of(error, ERROR_NODE, "the node could not run the task: ")

    def _verified_inputs(self, attempt: Attempt) -> list[TaskInput]:
        """Return the inputs of a task; AttemptFailed when this node lists keys, and none has signed it."""
        inputs = [TaskInput(fields, self._store) for fields in attempt.inputs]
        flat, count = inputs, len(inputs)
        for given in inputs:
            if given.encoding in (ENCODING_GROUP, ENCODING_SLICES):
                flat, count = expand_groups(inputs)
                break
        if self._verify is not None:
            self._verify(attempt, inputs[:count])
        return flat

    def _begin(self, attempt: Attempt) -> None:
        """Let what is taken from now on count as the task's own."""
        leftovers = self._leftovers
        if attempt.memory_bytes > 0:
            leftovers.measure_memory()
        before_bytes = leftovers.own_bytes
        if (
            attempt.kind != KIND_FOREIGN
        ):  # what is kept warm, or earlier tasks left, such as a pool of workers
            before_bytes += leftovers.children_bytes
        self._outbox.begin(attempt.handle, before_bytes, time.time_ns())

    def _outputs_within_limits(self, attempt: Attempt, inputs: list[TaskInput]) -> list[object]:
        reckoning = Reckoning(attempt.memory_bytes, attempt.disk_bytes, self._home)
        # The kernel counts a copy-on-write mapping in full; the watchdog sees the pages that are written.
        mapped_bytes = sum([given.mapped_bytes() for given in inputs]) if attempt.memory_bytes else 0
        try:
            with self._fence.around(attempt.kind, attempt.memory_bytes + mapped_bytes, attempt.disk_bytes):
                if attempt.kind == KIND_PYTHON:
                    return self._python.run(
                        attempt,
                        attempt.payload,
                        attempt.output_count,
                        inputs,
                        self._folder.calls,
                        reckoning.settle,
                    )
                return self._outputs_of_other(attempt, inputs, reckoning.settle)
        finally:
            # Where it cannot be forgotten, it would hide that of the next attempt.
            self._has_high_peak = reckoning.took_too_much_memory

    def _outputs_of_other(
        self, attempt: Attempt, inputs: list[TaskInput], settle: Settle | None
    ) -> list[object]:
        """Run a task that is no plain call of a function."""
        self._folder.calls.is_entered = False
        scratch = self._home / f"{attempt.stem}.{attempt.handle}"
        writer = OutputWriter(self._store, attempt.stem)
        context = TaskContext(attempt, self._folder, scratch, writer, settle)

        def run() -> list[Output]:
            os.chdir(self._home)
            begin_command(self._home)
            scratch.mkdir()
            try:
                return self._run_by_kind(context, inputs)
            finally:
                remove_folder(scratch)

        with stoppable():
            return [output.to_wire() for output in self._folder.run_program(run, self._say)]

    def _run_by_kind(self, context: TaskContext, inputs: list[TaskInput]) -> list[Output]:
        attempt = context.attempt
        tree = self._environment.tree
        if attempt.kind == KIND_COMPARISON:
            from swarm.exec.runtime.calls.comparisons import run_comparison  # few jobs have any

            return run_comparison(attempt.payload, inputs, context.scratch)
        if tree is not None and attempt.step is not None:
            from swarm.exec.runtime.steps.command_steps import CommandStep  # only graphs need it

            step = CommandStep(context, attempt.step, inputs, tree)
            return self._reviewed(context, step.run, step.logging_to(self._say), step.fan_out)
        if attempt.kind == KIND_PROGRAM:
            command = partial(run_program, context, attempt.payload, inputs, attempt.output_count)
            return self._reviewed(context, command, self._say)
        if attempt.kind == KIND_FOREIGN:
            return self._own.run(
                attempt.payload, inputs, attempt.output_count, context.scratch, context.writer, self._say
            )
        assert attempt.kind == KIND_SCRIPT, f"an executor runs no task of kind {attempt.kind}"
        if self._warm is None and tree is not None and handover.of_node:
            from swarm.exec.runtime.programs.warm_scripts import WarmScripts  # only scripts need it

            self._warm = WarmScripts(tree, self._environment.packages.fetch)
        return run_script(context, inputs, self._say, self._warm)

    def _reviewed(
        self, context: TaskContext, run: Callable[[Stream], list[Output]], stream: Stream, fan_out: str = ""
    ) -> list[Output]:
        if not submitter().is_reviewed:
            return run(stream)
        from swarm.exec.runtime.evidence import run_with_evidence  # only maps and graphs need it

        return run_with_evidence(context, run, stream, self._tell_evidence, fan_out)

    def _tell_evidence(self, evidence: bytes) -> None:
        assert current.attempt is not None, "a task is running"
        current.attempt.has_evidence = True
        self._outbox.put(pack_executor_frame([EVIDENCE, self._outbox.handle, evidence]))

    def _say(self, stream: int, data: bytes) -> None:
        self._outbox.say(stream, data)
        self._outbox.flush()


def _is_one_call(attempt: Attempt) -> bool:
    return attempt.kind == KIND_PYTHON and not attempt.payload.startswith(MARK)


def _take_layers(inputs: list[TaskInput]) -> list[TaskInput]:
    """Remove and return the last inputs: the files of the task's submitter, and then of its ancestors."""
    count = next((at for at, given in enumerate(inputs) if given.encoding == ENCODING_STACK), len(inputs))
    while count and inputs[count - 1].encoding == ENCODING_LAYER:
        count -= 1
    layers = inputs[count:]
    del inputs[count:]
    return layers


def run_executor(descriptors: Sequence[int], executor: int, store: str, home: str, fence: Fence) -> None:
    """Be executor number `executor` until the node hangs up; returns then.

    Args:
        descriptors: the channel, the pipes that become standard output and error, the shared page, permits.
        executor: number of this executor, for its process name.
        store, home, fence: see :class:`Runner`.
    """
    channel, stdout, stderr, page, permits = descriptors
    os.dup2(stdout, 1)
    os.dup2(stderr, 2)
    os.close(stdout)
    os.close(stderr)
    priority.set_process_name(f"swarm-exec-{executor}")
    priority.adopt_orphans()
    priority.forbid_core_dumps()
    priority.reuse_free_memory()
    keep_temporary_files(Path(home))
    offer_stack(page)
    fence.enter(Path(store), Path(home))
    Runner(socket.socket(fileno=channel), page, permits, Path(store), Path(home), fence).serve()
