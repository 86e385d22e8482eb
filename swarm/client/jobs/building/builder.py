"""From calls, programs and scripts to the tasks of a job part.

Tasks are added by the threads of the user and taken by the thread of the session; `_lock` guards the
numbering and what has not been taken. Pickling happens outside the lock: an argument becomes a position
among the task's inputs at once, and that input becomes a number only when the task is appended. So bytes
that the client brings are always appended together with the first task that uses them.

A checkpoint forgets what is not kept. So a part of a session refers only to its own tasks and to kept ones,
and a task is released only behind the last part that refers to it.
"""

from __future__ import annotations

import functools
import itertools
import operator
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

from swarm.client.jobs.building.data_tasks import DataTasks
from swarm.client.jobs.building.graph_nodes import GraphNodes
from swarm.client.jobs.building.groups import MEMBERS_MIN, SLICES_MIN, JobGroups
from swarm.client.jobs.building.mesh_link import MeshLink
from swarm.client.jobs.building.models import Model
from swarm.client.jobs.building.nested_tasks import inner_tasks
from swarm.client.jobs.building.next_tasks import Extension, NextTasks
from swarm.client.jobs.building.pending import PendingTasks
from swarm.client.jobs.building.recording import Recording
from swarm.client.jobs.building.retention import Retention
from swarm.client.jobs.building.task_files import TaskFiles
from swarm.client.jobs.building.task_keys import BROUGHT, TaskKeys
from swarm.client.jobs.building.task_names import TaskNames
from swarm.client.jobs.building.task_setup import GLOBAL_OPCODE, PlainCall, Surroundings, TaskSetup
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import Future, FutureProxy
from swarm.client.specs.options import changed, make_options, pinned_to_python
from swarm.client.specs.parts import (
    TASK_WEIGHT,
    UNBOUNDED,
    Arguments,
    Data,
    Inputs,
    Part,
    PendingTask,
    Upload,
    bounded_count,
)
from swarm.client.specs.pickling.capture import NO_STATE, Captured
from swarm.client.specs.pickling.large_calls import Repeats, dump_arguments
from swarm.client.specs.pickling.reads import READS, with_reads
from swarm.client.specs.pickling.shared_objects import may_share
from swarm.client.specs.pickling.snapshots import Batch, Definitions, Snapshots
from swarm.client.specs.program_orders import options_of, order_of
from swarm.client.specs.sendable import checked_text, packed
from swarm.client.specs.signatures import check_call, with_named_passwords
from swarm.client.specs.tasks import (
    Call,
    OutputOf,
    Preset,
    Program,
    ResultOf,
    SliceNames,
    numbered,
    position_of,
)
from swarm.client.state.guard import StateGuard
from swarm.core.durability import Durability
from swarm.core.errors import GraphError, SwarmError
from swarm.core.ids import INDEX_MAX
from swarm.core.machines import TRACES_TAG
from swarm.serialization.sent_modules import SENT, sending
from swarm.serialization.serialize import Reference, dump_plain_call, dump_value, no_input, stable_digest
from swarm.serialization.source.python_needs import stricter_python
from swarm.state.generators import may_have_generator
from swarm.state.script_state import NO_RULES, CallRules
from swarm.wire.checkpoint import Scope
from swarm.wire.facts import Output, digest_of
from swarm.wire.fan_outs import TEMPLATE_TAG
from swarm.wire.job_part import (
    KEYS,
    KEYS_MAX,
    LENT,
    TASKS_MAX,
    JobPart,
    Read,
    TaskOptions,
    TaskSpec,
    digest_of_task,
)
from swarm.wire.lent_calls import without_payloads
from swarm.wire.messages import INLINE_SIZE_MAX, KIND_DATA, KIND_GROUP, KIND_PYTHON, KIND_SCRIPT
from swarm.wire.orders import REFERRED_BYTES_MIN
from swarm.wire.ranges import MARK
from swarm.wire.slices import slices_asked, slices_trailer

if TYPE_CHECKING:
    from swarm.client.jobs.future_table import FutureTable
    from swarm.client.specs.environments import JobEnvironments, JobHost
    from swarm.client.specs.signing import JobSigner
    from swarm.client.state.future_draws import FutureDraws
    from swarm.workspace.project import Workspace

_FULL_LOOK_S: Final = 0.02
_UNRUN: Final = (KIND_DATA, KIND_GROUP)
_REFERENCES: Final = frozenset([Future, ResultOf, Call])
_needed: Final[ContextVar[tuple[Call | Program, ...]]] = ContextVar("needed", default=())


class JobBuilder:
    """Numbers the tasks of one job and cuts them into parts.

    Args:
        owner, meta, table: the job, the metadata of its first part, and who holds which of its futures.
        surroundings: what its tasks start from.
        expect_writes: is told each call whose files are merged into a workspace; see `SessionFiles.expect`.
        link, files, signer, snapshots: become attributes.

    Attributes:
        parts_taken: how many parts exist so far.
        last_environment: of the last task that was added with all checks.
        weight: of those parts; see `Part`.
        level: the highest feature level that a task of those parts needs.
        run_count: how many tasks were added that are not mere data.
        brings_foreign: whether futures of other jobs may be arguments: they are waited for, and become data.
        keys: by which a script that runs again knows its tasks; None outside of submitted scripts.
        signer: signs its tasks, None for unsigned work.
        snapshots: pickles its functions.
        guard: takes what they tell this program.
        groups: its groups, and the tasks that write slices.
        link, files, setup, next, graph, names, pending, recording, retention: see their classes.
    """

    def __init__(
        self,
        owner: FutureSource,
        meta: dict[str, object],
        table: FutureTable,
        *,
        link: MeshLink,
        surroundings: Surroundings,
        files: TaskFiles,
        signer: JobSigner | None,
        snapshots: Snapshots,
        expect_writes: Callable[..., None],
    ) -> None:
        is_session = meta.get("session") is True
        self._owner: Final = owner
        self._meta: Final = meta
        self._table: Final = table
        self._expect_writes: Final = expect_writes
        self._lock: Final = threading.Lock()
        self.link: Final = link
        self.files: Final = files
        self.signer: Final = signer
        self.snapshots: Final = snapshots

        # From a call to a task
        self.graph: Final = GraphNodes()
        self.guard: Final = StateGuard()
        self._draws: FutureDraws | None = None
        self.setup: Final = TaskSetup(surroundings, files, self._make_environments, self._lock)
        self.next: Final = NextTasks(may_slice=is_session)
        self.keys: TaskKeys | None = None
        self.brings_foreign = False
        self._state = NO_STATE
        self.last_environment = b""
        self._repeats: Final = Repeats() if is_session else None
        self._values: Final[weakref.WeakKeyDictionary[Future[Any], Data]] = weakref.WeakKeyDictionary()

        # From tasks to parts
        self.names: Final = TaskNames()
        self.pending: Final = PendingTasks()
        self.recording: Final = Recording()
        self.retention: Final = Retention(table, self.recording, is_session)
        self.groups: Final = JobGroups(self._append)
        self._data: Final = DataTasks(
            self._append, self.pending, link, self.retention, self.recording, is_session
        )
        self._fixed_inputs: Final[dict[bytes, list[int]]] = {b"": []}  # of environments without a workspace
        self._has_catalog = False
        self._end: SwarmError | None = None
        self.run_count = 0
        self.parts_taken = 0
        self.weight = 0
        self.level = 0

    def key_graph(self) -> None:
        """Give the tasks of a graph `keys`, by which later jobs reuse their results."""
        self.keys = TaskKeys(self, is_graph=True)

    def record(self, older: Sequence[FutureSource]) -> None:
        """Let a script that runs again find these tasks: all results are kept, equal data is one task.

        Args:
            older: jobs whose futures may be arguments here; their results are brought as data.
        """
        self.recording.begin(older)
        self.retention.stop_checkpoints()
        self.keys = TaskKeys(self, is_graph=False)

    def go_through(self, digests: list[bytes], parts: int) -> None:
        """Add no task any more, but find those of these digests that were submitted in an earlier life.

        Whatever is added from now on is the next of them, or raises :class:`Diverged`.
        """
        self.recording.follow(digests)
        self.parts_taken = parts
        self._table.remembers = True

    def take_over(self, keys: list[bytes], parts: int) -> None:
        """Drop the tasks of a graph that has not been sent, and use those of an equal one with these keys."""
        assert self.keys is not None, "only scripts take graphs over"
        places = {key: task for task, key in enumerate(keys) if key != BROUGHT}
        moved = {task: places.get(key, task) for task, key in enumerate(self.keys.by_task) if key != BROUGHT}
        self.names.renumber(moved)
        self.groups.sliced = {moved[old]: count for old, count in self.groups.sliced.items()}
        self.graph.renumber(moved)
        self._table.renumber(moved)
        self.pending.drop()
        self.recording.follow(keys)
        self.parts_taken = parts

    def is_found(self) -> bool:
        """Return whether the tasks were submitted in an earlier life."""
        return self.recording.found is not None

    def is_plain(self) -> bool:
        """Return whether tasks are neither signed nor found again, so that they may depend on timing."""
        return self.signer is None and not self.recording.is_on

    def describes_client(self) -> bool:
        """Return whether tasks tell more of this computer's files or packages than :meth:`content` does."""
        return self._has_catalog or bool(self.setup.environments and self.setup.environments.workspaces)

    def add_catalog(self) -> None:
        """Let the tasks of a named job tell which of this computer's packages they lack."""
        if self.setup.following is not None and self.setup.following.offered():
            self.describe_client(self.setup.following.naming_catalog)

    def describe_client(self, extend: Callable[[bytes], bytes]) -> None:
        """Extend the environments of a named job's tasks.

        It comes after :meth:`content`, so that `pip install` or another shell makes no other job of it.
        """
        known: dict[TaskOptions, TaskOptions] = {}
        for index, task in enumerate(self.pending.unbundled()):
            if task.kind not in _UNRUN and not task.options.pin:
                if task.options not in known:
                    environment = extend(task.options.environment)
                    known[task.options] = changed(task.options, environment=environment)
                task.options, self._has_catalog = known[task.options], True
                if self.signer is not None:
                    self.signer.sign(index, task)

    def content(self) -> bytes:
        """Return a digest of all tasks that were added and not taken."""
        with self._lock:
            pending = list(map(_on_any_mesh, self.pending.unbundled()))
        if environments := self.setup.environments:
            pending = environments.without_folders(pending, changed)
        specs = ((task.spec(bool(task.is_kept)), task.is_kept) for task in pending)
        parts = [digest_of_task(spec) + spec.signature + repr(kept).encode() for spec, kept in specs]
        return digest_of(b"".join(parts))

    def pending_specs(self) -> list[TaskSpec]:
        """Return all tasks of a job that has not been sent."""
        assert not self.parts_taken, "its tasks are all pending"
        with self._lock:
            self._data.packs.close()
            return [task.spec(task.is_kept is not False) for task in self.pending.unbundled()]

    def replace_pending(self, specs: Mapping[int, TaskSpec]) -> None:
        """Put others in the places of some :meth:`pending_specs`; their uploads are dropped."""
        with self._lock:
            others: dict[int, PendingTask] = {}
            for index, spec in specs.items():
                old = self.pending.tasks[index]
                others[index] = _pending_of(spec, spec.is_kept and old.is_kept)
                self.run_count += (spec.kind not in _UNRUN) - (old.kind not in _UNRUN)
            self.pending.replace(others)

    def change_options(self, change: Callable[[TaskOptions], TaskOptions]) -> None:
        """Change those of the tasks that are to run and have not been taken; they are not signed again."""
        change = functools.cache(change)
        for task in self.pending.unbundled():
            if task.kind not in _UNRUN:
                task.options = change(task.options)

    def bundle(self) -> None:
        """Keep the tasks so far in little memory; for a job that is sent only when it is complete."""
        assert not self.parts_taken, "a job is bundled before it is sent"
        with self._lock:
            self._data.packs.close()
            if tasks := self.pending.bundle():
                self.names.bundle([task.name for task in tasks])

    def add_call(
        self,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        options: TaskOptions,
        name: str,
        outputs: tuple[str, ...] = (),
        needs: tuple[tuple[int, int], ...] = (),
        batch: Batch | None = None,
        rules: CallRules | None = None,
    ) -> Future[Any]:
        """Add a call and return its future.

        Args:
            function, args, kwargs, options, name, outputs, rules: as of a `Call`; pickled at once.
            needs: (task, output) of inputs that are only waited for.
            batch: of the submission, if that has many calls.

        Raises:
            TypeError: the function does not take such arguments.
            SerializationError: the function or an argument cannot be sent; nothing was added.
            GraphError: the job is full, or a future belongs to another job.
            ConfigError: the name is no UTF-8 text, or no node can have the packages.
        """
        setup = self.setup
        following = setup.following
        environment = options.environment or setup.environment
        modules = following and following.modules
        if (environment or modules) and (sent := setup.sent_modules(environment)) is not SENT.get():
            with sending(sent):
                return self.add_call(function, args, kwargs, options, name, outputs, needs, batch, rules)
        name = name if name.isascii() else checked_text(name, "the name")
        function = function.function if isinstance(function, Preset) else function
        check_call(function, args, kwargs)
        if batch is None and type(function) is functools.partial:  # made for this call: cache what is inside
            args, kwargs, function = (*function.args, *args), function.keywords | kwargs, function.func
        args, kwargs = with_named_passwords(function, args, kwargs)
        data, python, is_constant, has_functions, state, has_generator = self.snapshots.take(
            function, outputs, batch
        )
        if data is None:  # as an argument it may have futures, in its closure or wherever
            args = (function, *args)
            rules = rules and rules.behind_function()
            return self.add_call(operator.call, args, kwargs, options, name, outputs, needs, batch, rules)
        if state is not self._state:
            self._follow_state(state)
        has_rules = state.has_seeds or has_generator if rules is None else rules is not NO_RULES
        values = (*args, *kwargs.values()) if kwargs else args
        shared = self.snapshots.shared()
        shared.note_call(values)
        call = (
            b""
            if self.keys is None
            else self.keys.of_call(
                function, data, args, kwargs, outputs, *state.counted, repeated=shared.digests
            )
        )
        is_not_plain = not _REFERENCES.isdisjoint(map(type, values)) or shared.has_large(values)
        plain = None if is_not_plain else dump_plain_call(args, kwargs)  # failing is slow
        sharing = None
        if (not is_constant or (has_functions and plain is None)) and may_share(args, kwargs):
            sharing = self.snapshots.sharing(function, outputs, batch, values)
        if plain is not None and len(plain) <= INLINE_SIZE_MAX and not (sharing or outputs or needs):
            options = pinned_to_python(options, python) if python else options
            if (last := setup.last_call) is not None and last.given is options and last.function is data:
                if not has_rules and GLOBAL_OPCODE not in plain and time.monotonic() < last.fresh_until_s:
                    return self._add(KIND_PYTHON, name, data, plain, None, last.followed, (), call, True)
            inputs, payload = None, plain
        else:
            found, reads = Definitions(self.snapshots, function, outputs, data.data), dict[Read, None]()
            token = READS.set(reads)
            try:
                inputs, payload, in_args, sharing = dump_arguments(
                    self, args, kwargs, plain, sharing, found, self._repeats, shared
                )
            finally:
                READS.reset(token)
            options = with_reads(options, reads) if reads else options
            data, python = (data, python) if sharing is None else sharing.snapshot[:2]
            for need in needs:
                inputs.add(need)
            if python or in_args:
                options = pinned_to_python(options, stricter_python(python, in_args))
            payload += self._trailer(outputs, options) if outputs else b""
        followed = setup.followed(options, cast(Data, data), payload, inputs)
        if following and following.modules != modules:  # what they define now travels by name
            self.snapshots.forget(batch)
            return self.add_call(function, args, kwargs, options, name, outputs, needs, batch, rules)
        given = (args, kwargs) if may_have_generator(payload) else None
        may_draw = rules is None and state.is_of_user and (has_rules or given is not None)
        pickled = data if has_generator else None
        rules, held = self._rules_of_draws(function, pickled, given) if may_draw else (rules, None)
        whole = rules.added_to(payload) if rules else payload
        future = self._add(KIND_PYTHON, name, data, whole, inputs, followed, outputs, call)
        self._hold_generators(future, held)
        setup.last_call = None if inputs or GLOBAL_OPCODE in payload else PlainCall(data, options, followed)
        return future

    def _hold_generators(self, future: Future[Any], held: list[Any] | None) -> None:
        if held and self._draws is not None:
            self._draws.hold(future, held)

    def _follow_state(self, state: Captured) -> None:
        """Keep the next task from the executors of other programs if its state is the user's."""
        if state.is_of_user:
            self.guard.is_used = True
            self.setup.make_exclusive()
        self._state = state

    def _rules_of_draws(
        self, function: object, pickled: object, given: object
    ) -> tuple[CallRules, list[Any]]:
        """Return what `FutureDraws.rules_for` does, for a call that is no node of a graph."""
        if self.snapshots.rules.is_graph:  # its name may be that of another
            return CallRules(salt=b"%d" % self.run_count), []
        from swarm.client.state.future_draws import FutureDraws  # few programs need it

        with self._lock:
            self._draws = draws = self._draws or FutureDraws(self.guard)
        self._owner.on_read = draws.catch_up
        return draws.rules_for(function, pickled, given)

    def _trailer(self, outputs: tuple[str, ...], options: TaskOptions) -> bytes:
        """Return what asks for a call's outputs as slices, b"" if they stay separate objects."""
        if isinstance(outputs, SliceNames):
            return slices_trailer(len(outputs), True)
        # A limit of the disk holds for each file, so it would hold for all slices together.
        is_fit = self.next.may_slice and len(outputs) >= SLICES_MIN and not options.disk_bytes
        is_sliced = is_fit and outputs == numbered(len(outputs)) and self._may_group(options)
        return slices_trailer(len(outputs), False) if is_sliced else b""

    def _may_group(self, options: TaskOptions) -> bool:
        """Return whether groups and slices may be used for a task that does not ask for them."""
        return _suits_groups(options) and self.is_plain() and self.link.level() > 0

    def add_task(
        self,
        task: Call | Program,
        needs: tuple[tuple[int, int], ...] = (),
        batch: Batch | None = None,
        extend: Extension | None = None,
    ) -> Future[Any]:
        """Add a task that was built before, the tasks among its arguments first, each once."""
        outer, self.next.extend = self.next.extend, None
        try:
            for inner in inner_tasks(task, self._is_at_hand, self.snapshots.shared()):
                batch = {} if batch is None else batch
                _ = self._add_built(inner, (), batch)
            self.next.extend = extend
            return self._add_built(task, needs, batch)
        finally:
            self.next.extend = outer

    def add_script(
        self, name: str, payload: Mapping[str, object], options: TaskOptions, stdin: Data | None = None
    ) -> Future[Any]:
        """Add a script that runs inside the mesh and return its future."""
        from swarm.client.specs.source.script_syntax import python_for_script  # few programs submit scripts

        path = Path(str(self._meta["script"])) if "script" in self._meta else None
        if python := python_for_script(payload, self.link.list_nodes, path, bool(options.tags)):
            options = pinned_to_python(options, python)
        if self.setup.following is not None:
            named = options.environment or self.setup.environment
            options = self.setup.inside(options, self.setup.following.for_script(named, payload, path))
        inputs = Inputs(self)
        if stdin is not None:
            payload = {**payload, "stdin": inputs.add(stdin)}
        content = packed(dict(payload), f"the script {name!r}")
        return self._add(KIND_SCRIPT, checked_text(name, "the name"), None, content, inputs, options, ())

    def add_value(
        self, value: object, name: str = "data", durability: Durability | None = None
    ) -> Future[Any]:
        """Add a value for many tasks to use and return its future, which is done.

        A large value has the `durability` of its job, unless this process is not to keep it (`REPLICATED`).

        Raises:
            SerializationError: it cannot be pickled.
        """
        with sending(self.setup.sent_modules(self.setup.environment)):
            content, encoding, _ = dump_value(value)
            data = Data(content, encoding, name)
            key = self.keys.numbered(stable_digest(value, no_input) or data.key) if self.keys else BROUGHT
        if self.setup.following is not None:
            self.setup.following.note_value(data)
        with self._lock:
            index = self._data.add(data, None, key)
            if self.pending.uploads and self.pending.uploads[-1].task == index:
                self.pending.uploads[-1].durability = durability
            future: Future[Any] = Future(self._owner, index)
            future._is_value = True
            self._table.register(future)
        future.settle(Output(data.key[:-1], data.size, data.encoding, data.data))
        self.link.wake()
        self._wait_for_room()
        return future

    def add_template(self, name: str, payload: bytes, source: tuple[int, int], options: TaskOptions) -> int:
        """Add the root or a join of a fan-out, and return its number."""
        key = self.keys.numbered(name.encode()) if self.keys else BROUGHT
        with self._lock:
            return self._append(
                PendingTask(KIND_GROUP, name, -1, payload, [*source], 1, options, False), key=key
            )

    def template_of(self, task: int) -> int:
        """Return the template of an item that the leader has added, and any other task as it is."""
        if not self.graph.templates or task < (first := len(self.recording.found or ()) or self.task_count()):
            return task
        columns = [index for index, template in self.graph.templates.items() if template.payload]
        return columns[(task - first) % len(columns)]

    def add_specs(self, specs: list[TaskSpec], brought: Mapping[int, tuple[bytes, int]]) -> None:
        """Add tasks as another job had them, under the numbers that they have there; nobody waits for them.

        Args:
            specs: the next tasks.
            brought: number -> bytes and encoding, for data tasks whose bytes are not in them.

        Raises:
            ConfigError: there are too many tasks.
        """
        with self._lock:
            for spec in specs:
                # Signing them anew would vouch for what the mesh has told.
                index = self._append(_pending_of(spec, spec.is_kept), is_own=False)
                if index in brought:
                    self.pending.uploads.append(Upload(index, *brought[index]))
        self.link.wake()

    def add_pickled(
        self,
        future: Future[Any],
        name: str,
        function: Data,
        payload: bytes,
        options: TaskOptions,
        needs: Iterable[tuple[int, int]] = (),
        outputs: tuple[str, ...] = (),
    ) -> None:
        """Add a call that is pickled already, as the task of a future that has none; never waits.

        Raises:
            GraphError: the job is full.
        """
        inputs = Inputs(self)
        for need in needs:
            inputs.add(need)
        if self.setup.following is not None:
            options = self.setup.inside(
                options, self.setup.following.last(options.environment or self.setup.environment)
            )
        _ = self._add(KIND_PYTHON, name, function, payload, inputs, options, outputs, adopted=future)

    def source_of(self, reference: Reference) -> tuple[int, int] | Data:
        """Return (task, output) that a reference stands for, adding tasks not submitted yet; or its data.

        Raises:
            GraphError: a future of another job, or a `result_of` outside its graph.
        """
        if type(reference) is Future and reference.job is self._owner:  # a task may take thousands of these
            self._owner.dismiss(reference.index)
            return reference.index, reference.output
        if isinstance(reference, FutureProxy):
            reference = reference.sync
        if isinstance(reference, Future):
            if reference.job is self._owner:
                reference.dismiss()  # its error becomes that of the task that needs it
                known = reference.outcome() if reference.index < 0 else None
                if isinstance(known, Output) and known.data is not None:
                    return Data(known.data, known.encoding, origin=reference)
                return reference.own_task(), reference.output
            return self._source_in_other_job(reference)
        if isinstance(reference, (Call, Program, OutputOf)):
            work, output = (
                (reference.work, reference.position) if isinstance(reference, OutputOf) else (reference, 0)
            )
            future = work.future
            if future is not None and future.job is not self._owner and self._is_at_hand(future.job):
                return Data(*(future[output] if output else future).fetched())
            if future is None or future.job is not self._owner:
                future = self._add_needed(work)
            future.dismiss()
            return future.task, output
        if isinstance(reference, ResultOf):
            if reference.node in self.graph.nodes:
                task = self.graph.nodes[reference.node]
                return task, self.output_position(task, reference.output)
            raise GraphError(f"{reference!r} is understood only in a graph, behind an edge from that node")
        raise GraphError(f"{reference!r} stands for no result")

    def _is_at_hand(self, job: FutureSource) -> bool:
        """Return whether a task of a job need not run again here. Another job's result is brought as data."""
        return job is self._owner or job in self.recording.older or job.is_of_calls or self._owner.is_of_calls

    def _add_needed(self, work: Call | Program) -> Future[Any]:
        """Add a task that is met while another is pickled; raises GraphError if it needs itself."""
        if work in (outer := _needed.get()):
            raise GraphError(
                f"task {work.name!r} refers to itself, perhaps through a variable that holds its graph; "
                "pass it only the values that it needs"
            )
        token = _needed.set((*outer, work))
        try:
            return self.add_task(work)
        finally:
            _needed.reset(token)

    def _source_in_other_job(self, future: Future[Any]) -> tuple[int, int] | Data:
        is_brought = self.brings_foreign or future.job in self.recording.older
        if (future._is_value or self._is_at_hand(future.job)) and not is_brought:
            if future not in self._values:  # else each task that takes it would hash it
                self._values[future] = Data(*future.fetched(), origin=object())
            return self._values[future]
        own = future if is_brought else future.as_input(self._owner, self._add_waiter)
        if own is None:
            raise GraphError(
                f"{future!r} belongs to another job; pass its result(), or submit both in one job"
            )
        return Data(*own.fetched()) if own is future else (own.task, own.output)

    def member_of(self, reference: Reference, number: int | None) -> tuple[int, int] | Data:
        """Return the source of a member of a group: of its slice or output `number`, or of its result.

        Raises:
            GraphError: it has no such slice, or has several and none is chosen.
        """
        source = self.source_of(reference)
        names = self.names.outputs_of(source[0]) if isinstance(source, tuple) and not source[1] else ()
        if number is None:
            if isinstance(names, SliceNames) and len(names) > 1:
                cure = "choose one outside the function: submit(function, group(futures)[r])"
                raise GraphError(f"{reference!r} has {len(names)} slices; {cure}")
            return source
        if not isinstance(source, tuple) or source[1]:
            raise GraphError(
                f"{reference!r} has no slices here; group what submit() returned in this session"
            )
        count = len(names)
        if number >= count:
            raise GraphError(
                f"task {self.task_name(source[0])!r} has {count} slices, so it has no slice {number}; "
                f"submit it with slices={number + 1} or more"
            )
        return source[0], number

    def _add_waiter(self, name: str, function: Callable[..., Any], *args: object) -> Future[Any]:
        return self.add_call(function, args, {}, make_options(cpus=0), name)

    def output_future(self, future: Future[Any], which: str | int) -> Future[Any]:
        """Return the future of another output of the same task.

        Raises:
            KeyError: there is no such output; the message lists those there are.
        """
        position = position_of(self.names.outputs_of(future.index), which, future.task_name())
        other: Future[Any] = Future(self._owner, future.task, position)
        self._table.register_other(other)
        return other

    def output_position(self, task: int, name: str) -> int:
        """Return the number of a task's output by its name, 0 for "".

        Raises:
            GraphError: the task has no output of that name.
        """
        names = self.names.outputs_of(task)
        if not names and name == "0":
            return 0
        if name and name not in names:
            known = ", ".join(names) or "only its result"
            raise GraphError(f"task {self.task_name(task)!r} has no output {name!r}; it has {known}")
        return names.index(name) if name else 0

    def task_name(self, task: int) -> str:
        """Return the name of a task, its number when this client did not submit it."""
        if (template := self.template_of(task)) != task:
            return self.task_name(template).removesuffix("[*]")
        return self.names.of(task)

    def task_count(self) -> int:
        """Return how many tasks were added, data included."""
        return self.pending.first + len(
            self.pending.tasks if self.recording.found is None else self.names.by_task
        )

    def end(self, error: SwarmError) -> None:
        """Refuse tasks from now on with this error."""
        with self._lock:
            self._end = error

    def not_cancellable(self, tasks: Sequence[int]) -> list[int]:
        """Return those of the tasks that have not been taken, or that one of these still needs."""
        with self._lock:
            first, pending = self.pending.first, list(self.pending.unbundled())
        needed: set[int] = set()
        for index in reversed(range(first, first + len(pending))):
            if index in needed or not self._table.is_given_up(index):
                if pending[index - first].kind != KIND_GROUP:
                    for source in pending[index - first].inputs[::2]:
                        needed.update([source, *self.groups.members_of(source)])
        return [task for task in tasks if task >= first or task in needed]

    def take_part(self, is_last: bool = False, room: int = UNBOUNDED) -> Part | None:
        """Return everything added since the last take as one part (bounded), None when there is nothing.

        Args:
            is_last: no task is added any more, so the part may say how many parts there are.
            room: the weight that the part may have; it has one task that runs in any case.
        """
        with self._lock:
            self._data.packs.close()
            most = self.link.part_tasks
            count = bounded_count(self.pending.unbundled(most + 1), room, most)
            if not count:
                return None
            lendable = [at for at in range(count) if self.pending.tasks[at].is_lendable]
            if not lendable or is_last or not self.link.may_lend():
                lendable = []
            elif not self.parts_taken:  # nodes hold calls only for a job that they know
                count, lendable = max(lendable[0], 1), []
            first, taken, uploads, size = self.pending.take(count)
            end = first + count
            number = self.parts_taken
            self.parts_taken += 1
            if is_last or self.retention.is_checkpointed or not (self.pending.tasks or self.recording.is_on):
                self._data.forget_inline()
            if is_last:
                self._data.packs.forget()
            total = number + 1 if is_last and not self.pending.tasks else 0
            # Under the lock: no task that is added later can use a future that is gone by now.
            specs = [
                task.spec(self.retention.is_kept(task, index, end)) for index, task in enumerate(taken, first)
            ]
        self.level = max(self.level, *[spec.options.level for spec in specs])
        meta = self._meta if number == 0 else {}
        if self.keys is not None and first < KEYS_MAX:
            meta = {**meta, KEYS: b"".join(self.keys.by_task[first : min(end, KEYS_MAX)])}
        durability = self.link.durability_of(uploads) if uploads else Durability.REPLICATED
        for upload in uploads:
            upload.durability = durability
        if durability is not Durability.REPLICATED:
            meta = {**meta, LENT: True}
        lent = [first + at for at in lendable if specs[at].is_kept]  # other results are not sent here
        part, payloads = without_payloads(JobPart(first, meta, specs), lent)
        blob = part.to_wire()
        weight, run_count = size + TASK_WEIGHT * count, sum([spec.kind not in _UNRUN for spec in specs])
        self.weight += weight
        return Part(number, blob, uploads, total, weight, run_count, self.retention.is_checkpointed, payloads)

    def take_released(self) -> list[int]:
        """Return the tasks whose results neither a future needs nor a task that has not been taken."""
        gone: list[int] = []
        dropped = self._table.take_released(gone)
        with self._lock:
            if self.retention.is_checkpointed:
                self.retention.note_evicted(self.groups.forget(gone))
            self.retention.release_behind(self.pending.first + len(self.pending.tasks), dropped)
        return self.retention.take_due(self.pending.first)

    def take_checkpoint(self, packed: bytes, scope: Scope, uploads: list[Upload]) -> Part:
        """Return a checkpoint as the next part, and forget the tasks that it forgets."""
        with self._lock:
            first, number = self.pending.first, self.parts_taken
            self.parts_taken += 1
            self.names.keep_only(scope.needs_task)
            self._data.lending.trim(scope)
            if self.signer is not None:
                self.signer.keep_only(scope.needs_task)
        return Part(number, JobPart(first, {"checkpoint": packed}, []).to_wire(), uploads, 0)

    def _wait_for_room(self) -> None:
        while self.pending.is_full() and self._end is None and self.link.hurry():
            time.sleep(_FULL_LOOK_S)

    def _add(
        self,
        kind: int,
        name: str,
        function: Data | None,
        payload: bytes,
        inputs: Inputs | None,
        options: TaskOptions,
        names: tuple[str, ...],
        call: bytes = b"",
        is_repeated: bool = False,
        adopted: Future[Any] | None = None,
    ) -> Future[Any]:
        options = self.setup.complete(options, function, payload, inputs, is_repeated)
        self.last_environment = options.environment
        manifest, fixed = None, self._fixed_inputs.get(options.environment)
        if fixed is None:
            self.setup.job_environments().prepare(options.environment, self.link.list_nodes)
            manifest = self.setup.job_environments().manifest_for(options.environment)
        flat: list[int] = []
        pending = PendingTask(kind, name, -1, payload, flat, len(names) or 1, options, None)
        items: Sequence[Data] = ()
        if self.next.extend is not None:
            inputs = inputs or Inputs(self)
            pending.payload, items = self.next.extend(payload, inputs)
            pending.output_count += 2
        if self.next.tolerated and inputs is not None:
            pending.options = self.next.tolerating(options, inputs)
        layers = None
        if self.files.folder_layers:
            layers = self.files.layers_for(pending.options.environment, None if adopted else inputs)
        key = BROUGHT if self.keys is None else self._key(self.keys, pending, call, function, inputs, layers)
        with self._lock:
            if function is not None:
                pending.function = self._data.add_function(function)
            is_call = kind == KIND_PYTHON and not payload.startswith(MARK)  # a range may end in any byte
            slices = slices_asked(payload) if names and is_call else 0
            if inputs is not None:
                inputs.sources += items
                self._number(inputs, pending)
                pending.output_count = 1 if slices else pending.output_count
            own_count = len(flat)
            is_checkpointed = self.retention.is_checkpointed
            if len(payload) >= REFERRED_BYTES_MIN and is_checkpointed and self.is_plain() and not names:
                pending.is_lendable = self._data.lending.takes(pending, flat[::2])
            flat += self._inputs_of(options.environment, manifest) if fixed is None else fixed
            flat += self._layer_inputs(layers) if layers else ()
            index = self._append(pending, key=key)
            future: Future[Any] = Future(self._owner, index) if adopted is None else adopted
            future.index = index
            self._table.register(future)
            if names or fixed is None:
                self._note_outputs(future, pending, names, slices, own_count)
            if is_checkpointed and not is_repeated:  # which has added nothing to the caches
                self._data.evict()
        if self.files.returned is not None:
            self.files.returned.expect(future, inputs)
        self.link.wake()
        if adopted is None and self.pending.is_full():
            self._wait_for_room()
        return future

    def _key(
        self,
        keys: TaskKeys,
        task: PendingTask,
        call: bytes,
        function: Data | None,
        inputs: Inputs | None,
        layers: list[Data] | None,
    ) -> bytes:
        files, environments = b"", self.setup.environments
        if environments and (workspace := environments.workspaces.get(task.options.environment)):
            files = keys.of_workspace(environments.latest(workspace), is_step=self._is_step(task))
        elif layers:
            files = b"".join([layer.key for layer in layers])
        return keys.of_task(task, call, function, inputs, files)

    def _layer_inputs(self, layers: list[Data]) -> list[int]:
        return [number for layer in layers for number in (self._data.add(layer, False), 0)]

    def _is_step(self, task: PendingTask) -> bool:
        if self.next.extend is not None:
            return True
        return self.files.as_step is not None and task.options.validation is None

    def _number(self, inputs: Inputs, task: PendingTask) -> None:
        """Give a task its inputs, appending the data and groups among them."""
        may_cut = _suits_groups(task.options)
        may_share = len(inputs.sources) >= MEMBERS_MIN and self._may_group(task.options)
        may_share = may_share and self.graph.templates.keys().isdisjoint(
            [source[0] for source in inputs.sources if isinstance(source, tuple)]
        )
        keys: set[bytes] = set()
        for kind, run in itertools.groupby(inputs.sources, type):
            if kind is tuple:
                results = cast("list[tuple[int, int]]", list(run))
                self.groups.number(results, task.inputs, may_cut, may_share, self.retention.is_checkpointed)
                continue
            for data in cast("Iterable[Data]", run):
                if data.key in keys:  # equal results of two futures
                    self._data.forget(data)
                keys.add(data.key)
                task.inputs.extend((self._data.add_input(data), 0))
        task.inputs.extend(self._data.packs.inputs_for(task.inputs))

    def _inputs_of(self, environment: bytes, manifest: Data | None) -> list[int]:
        found = self.setup.job_environments().inputs_of(environment, manifest)
        if environment not in self.setup.job_environments().workspaces:
            self._fixed_inputs[environment] = found
        return found

    def _note_outputs(
        self, future: Future[Any], task: PendingTask, names: tuple[str, ...], slices: int, own_count: int
    ) -> None:
        if names:
            self.names.outputs[future.index] = names
        if slices:
            self.groups.sliced[future.index] = slices
        if (workspace := self._workspace_written_by(task)) is not None:
            sources: list[int] = []
            for source in task.inputs[:own_count:2]:
                sources += self.groups.members_of(source) or [source]
            version = self.setup.job_environments().latest(workspace) if sources else None
            self._expect_writes(future.index, workspace, future, sources, version)

    def _workspace_written_by(self, task: PendingTask) -> Workspace | None:
        """Return the workspace to which a task sends its writes directly, if there is one."""
        environments = self.setup.environments
        workspace = environments.workspaces.get(task.options.environment) if environments else None
        if workspace is None or not workspace.is_in_place or self._is_step(task):
            return None
        return workspace if task.kind == KIND_PYTHON or workspace.is_live else None

    def _make_environments(self) -> JobEnvironments:
        from swarm.client.specs.environments import JobEnvironments  # few jobs have any

        return JobEnvironments(
            self._data.add, self._append, self.retention.is_checkpointed, cast("JobHost", self._owner)
        )

    def _append(self, pending: PendingTask, is_own: bool = True, key: bytes = BROUGHT) -> int:
        index = self.task_count()
        if self.keys is not None:
            self.keys.by_task[index:] = [key]
        if self.signer is not None and is_own:
            self.signer.sign(index, pending)
        if TEMPLATE_TAG in pending.options.tags:
            self.graph.templates[index] = pending
        else:
            self.run_count += pending.kind not in _UNRUN
        if self.recording.found is not None:
            self.recording.match(index, key, pending.kind)
            self.names.by_task[index] = pending.name
            return index
        if self._end is not None:
            raise self._end.with_traceback(None)
        if len(self.names.by_task) + len(self.names.bundled) >= TASKS_MAX or index + 1 >= INDEX_MAX:
            raise GraphError(
                f"{pending.name!r} would be task {index + 1} of this session, and a job has at most "
                f"{TASKS_MAX} at a time and {INDEX_MAX - 1} in all; open another session with swarm.connect()"
            )
        self.names.by_task[index] = pending.name
        self.pending.append(index, pending)
        return index

    def model_of(self, index: int, source_count: int, keywords: tuple[str, ...]) -> Model | None:
        """Return the call that was added last as a model for others, None if each needs all checks.

        Args:
            index: of that call.
            source_count, keywords: how many of its arguments are results, and the names of the last ones.
        """
        if self.retention.is_checkpointed or self.files.returned is not None or self.next.tolerated:
            return None
        if index != self.task_count() - 1 or self.recording.found is not None or not self.pending.tasks:
            return None
        task = self.pending.tasks[-1]
        if task.kind != KIND_PYTHON or task.output_count != 1 or source_count >= MEMBERS_MIN:
            return None
        if self._workspace_written_by(task) is not None or self.signer is not None:
            return None
        calls = None if self.keys is None else self.keys.like_last(source_count, keywords)
        if self.keys is not None and calls is None:
            return None
        return Model(task, source_count, self._state, calls)

    def add_like(self, model: Model, name: str, arguments: Arguments) -> Future[Any]:
        """Add a call of a model's form (`call_forms`) and return its future; raises as :meth:`add_call`."""
        name = name if name.isascii() else checked_text(name, "the name")
        if model.state is not self._state:
            self._follow_state(model.state)
        known, sources = model.task, arguments.sources
        task = PendingTask(
            KIND_PYTHON,
            name,
            known.function,
            arguments.payload,
            model.inputs_for(sources),
            1,
            known.options,
            None,
        )
        key = BROUGHT if model.calls is None else model.calls.keys.of_similar(task, model.calls, arguments)
        with self._lock:
            future: Future[Any] = Future(self._owner, self._append(task, key=key))
            self._table.register(future)
        if self.pending.is_full():
            self.link.wake()
            self._wait_for_room()
        return future

    def _add_built(
        self, task: Call | Program, needs: tuple[tuple[int, int], ...], batch: Batch | None
    ) -> Future[Any]:
        future = task.future
        if future is not None and self._is_at_hand(future.job):
            return future
        options = task.options
        if self.files.as_step is not None and (options.environment or options.validation is not None):
            options = self.files.as_step(options, self.next.extend is not None)
        if isinstance(task, Program):
            future = self._add_program(replace(task, options=options), needs)
        else:
            future = self.add_call(
                task.function,
                task.args,
                task.kwargs,
                options,
                task.name,
                task.outputs,
                needs,
                batch,
                task.rules,
            )
        task.future = future
        return future

    def _add_program(self, program: Program, needs: tuple[tuple[int, int], ...]) -> Future[Any]:
        inputs = Inputs(self)
        kind, content, names = order_of(program, inputs.position_of)
        for need in needs:
            inputs.add(need)
        options = options_of(program)
        if self.setup.following is not None:
            options = self.setup.inside(
                options, self.setup.following.for_program(options.environment or self.setup.environment)
            )
        return self._add(kind, program.name, None, content, inputs, options, names)


def _pending_of(spec: TaskSpec, is_kept: bool | None) -> PendingTask:
    work = (spec.kind, spec.name, spec.function, spec.payload, spec.inputs, spec.output_count)
    return PendingTask(*work, spec.options, is_kept, spec.signature)


def _on_any_mesh(task: PendingTask) -> PendingTask:
    """Return a task without the last tag of `swarm.client.jobs.tracing`, which depends on the nodes."""
    tags = task.options.tags
    return replace(task, options=changed(task.options, tags=tags[:-1])) if TRACES_TAG in tags else task


def _suits_groups(options: TaskOptions) -> bool:
    return options.validation is None and not options.tolerated  # a group fails as a whole
