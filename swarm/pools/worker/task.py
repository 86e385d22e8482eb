"""An executor as the worker of a pool. It serves one program, and one pool if that has an initializer.

It ends when a batch that has changed its state does not count. Otherwise it stays warm.
"""

from __future__ import annotations

import functools
import locale
import math
import multiprocessing
import os
import pickle
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm import __version__
from swarm.adapter import confinement, workers
from swarm.adapter.traces import MISSING, judge
from swarm.pools.calls import Conflict, NeedsClient, NeedsRerun, UnfitNode, run_calls, run_until
from swarm.pools.core.scheduler import AGAIN, CHANGED, CONFLICT, NEEDS_CLIENT, RAISED, UNFIT_NODE
from swarm.pools.sharing import digest_of
from swarm.pools.snapshot.inspection import Inspector
from swarm.pools.snapshot.libraries.settings import Settings
from swarm.pools.snapshot.process_state import apply_streams, enter_state
from swarm.pools.snapshot.worker_values import Unseeded
from swarm.pools.worker.history import History
from swarm.pools.worker.leftovers import Leftovers
from swarm.pools.worker.output import Capture, Output
from swarm.pools.worker.state import PackageWatch, globals_digest
from swarm.pools.worker.summation import match_sum
from swarm.pools.worker.transaction import Transaction
from swarm.state.global_watch import Changes, GlobalWatch, with_spawned_script
from swarm.state.settings import apply_filters

_POOLS_MAX: Final = 2
"""Whose state an executor keeps: it is not told when a pool ends."""


class Order(NamedTuple):
    """How to run a batch.

    Attributes:
        pool, number: count the program's pools, and the pool's batches.
        discarded: the latest batches of this node that did not count.
        is_serial: the program has asked for one worker, so each call may rely on the state of the last.
        is_trial: it will not count.
        budget_s: after so long the remaining calls are handed back. With 0 they are only loaded.
        tasks_max: after so many batches the process ends; 0 for never.
        unchecked: the packages that the program has loaded and whose settings are not sent yet, with spaces.
        bits: the client's word size.
        layer_count: how many of the task's parts are layers.
        function: its name in the scheduler.
        worker_number: for its worker if that is new; no other worker of the program has it.
        recorded: the name of its function if a later attempt of the script may replay it, else "".
    """

    pool: int
    number: int
    discarded: list[int]
    is_checked: bool
    is_serial: bool
    is_trial: bool
    budget_s: float
    tasks_max: int
    variables: dict[str, str]
    unchecked: str
    bits: int
    layer_count: int
    function: str
    worker_number: int
    recorded: str = ""


class Reply(NamedTuple):
    """What a batch has given, or why it does not count.

    Attributes:
        results: the pickle and the buffers of the values of each piece that has begun.
        record: of the transaction.
        previous: the last batch that had changed this worker, 0 for none.
        cause: as for `Scheduler.on_failed`.
        lacked: the argument of `NeedsRerun`.
        provenance: if the batch is `recorded`.
        outside: as that of `NeedsClient`.
        setup: the `Observations` of the initializer, if the batch has run it.
        setup_output: how many entries of `output` precede the calls.
        changes: of the program's globals.
        is_first, is_changed: whether it was its worker's first of the function, and may have changed it.
        locale: of its worker and the programs that it starts.
        imports: in the first reply of an executor, that argument of :func:`import_ahead`.
        identity: the `id` of its `current_process`, by which programs such as pylint name a worker.
    """

    results: Sequence[tuple[bytes, ...]] = ()
    seconds: float = 0.0
    output: Output = []  # noqa: RUF012 - it is never changed
    record: Any = None
    previous: int = 0
    cause: int | None = None
    reason: str = ""
    lacked: list[str] | None = None
    provenance: Any = None
    outside: str = ""
    setup: workers.Observations | None = None
    setup_output: int = 0
    changes: Changes = {}  # noqa: RUF012 - likewise
    is_first: bool = False
    is_changed: bool = False
    locale: str = ""
    imports: Sequence[str] = ()
    identity: int | None = None

    @property
    def trace(self) -> Any:
        """The programs that the calls have started or looked for."""
        return self.record.footprint.trace


class _Raised(NeedsClient):
    """A call has raised, so it runs at home."""


class _Changed(NeedsClient):
    """Calls have changed an object that the rest of their chunk shares."""


def cause_of(reason: BaseException) -> int:
    """Return the scheduler's cause for a `NeedsClient`."""
    causes = {UnfitNode: UNFIT_NODE, Conflict: CONFLICT}
    return next((cause for kind, cause in causes.items() if isinstance(reason, kind)), NEEDS_CLIENT)


@final
class _Worker:
    """The state of one pool in this process.

    Attributes:
        changed_by: the latest batches that have changed it.
        is_changed: whether the last one has, or may have.
        has_initialized: whether the last one has run the initializer.
        setup: what that has observed.
    """

    def __init__(self, state: bytes, number: int) -> None:
        self._state = pickle.loads(workers.paths_for_task(state))
        self._root = os.getcwd()
        enter_state(self._state, self._root)
        match_sum(self._state.minor)
        os.environ["PATH"] = workers.path_with_own_python()
        self._folder, self._image = self._state.folder, workers.Image()
        self._variables: dict[str, str] = {}
        self._initializers: list[Any] = []
        self._own_modules: tuple[int, list[Any]] = (0, [])
        self._globals, self._watched, self._functions = GlobalWatch(), (0, 0), set[str]()
        self.setup: workers.Observations | None = None
        self.changed_by: deque[int] = deque(maxlen=256)
        self.task_count, self.is_changed, self.has_initialized = 0, False, False
        process: Any = multiprocessing.current_process()
        process.name, process._identity = f"MeshPoolWorker-{number}", (number,)

    def share_imports(
        self, variables: dict[str, str], find: Callable[[], Sequence[str]], stays: bool = False
    ) -> list[str]:
        os.environ.update(variables)
        self._variables = variables
        return list(workers.share_imports(find, functools.partial(match_sum, self._state.minor), stays=stays))

    def prepare(
        self, order: Order, layers: Sequence[Any], capture: Capture, transaction: Transaction
    ) -> None:
        self.is_changed, self.has_initialized, image = True, False, self._image
        os.chdir(self._folder)
        os.environ.update(order.variables.items() - self._variables.items())
        self._variables = order.variables
        if not image.layer_count:
            apply_streams(self._state)
        if self._state.umask is not None:
            os.umask(self._state.umask)
        capture.proxies.enter(self._state.loggers)
        sys.modules.update(image.modules)
        workers.enter_image(image)
        values = [
            image.add_layer(workers.paths_for_task(_content(one))) for one in layers[image.layer_count :]
        ]
        sys.modules.update(image.modules)
        for settings in [one for one in values if isinstance(one, Settings)]:
            settings.apply(image, transaction.without_effects)
            workers.discard_writes()
            if order.recorded:
                _history().note_settings(settings.changes)
        for unseeded in [one for one in values if isinstance(one, Unseeded)]:
            unseeded.apply()
        self._initializers += [one for one in values if type(one) is tuple]
        self.is_changed = False

    def run(self, order: Order, pieces: list[tuple[Any, ...]], parts: Sequence[bytes]) -> Reply:
        apply_filters(self._state.filters)
        for path in () if self.task_count else workers.shared_lookups().paths:
            os.access(path, os.F_OK)  # the client may have what a package has looked for
        if order.budget_s and self._initializers:
            self._initialize()
        first = self._load(pieces[0], parts)
        apply_filters(self._state.filters)
        if not order.budget_s:
            return Reply()
        capture, _, _, leftovers = _tools()
        position, is_first = capture.position(), order.function not in self._functions
        self._functions.add(order.function)
        if (watched := (order.layer_count, len(self._modules()))) != self._watched:
            self._watched = watched
            self._globals.take_changes(self._modules()[1:])
        reply = self._run_calls(order, pieces, parts, first)
        leftovers.check_process(self._modules())
        if (logger := capture.proxies.changed_logger()) is not None:
            raise NeedsClient(f"it changes a handler of the logger {logger!r}; do that before the pool")
        changes = self._globals.take_changes(self._modules()[1:]) if self.is_changed else {}
        return reply._replace(
            setup=self.setup if self.has_initialized else None,
            setup_output=position,
            changes=changes,
            is_first=is_first,
            is_changed=self.is_changed,
            locale=_locale(),
            identity=id(multiprocessing.current_process()),
        )

    def _run_calls(
        self, order: Order, pieces: list[tuple[Any, ...]], parts: Sequence[bytes], first: Any
    ) -> Reply:
        if history := _history() if order.recorded else None:
            history.before_calls(self._modules(), order.pool, order.layer_count, order.recorded)
        results, before, began_s = list[tuple[bytes, ...]](), self._digest(order), time.perf_counter()
        deadline = math.inf if order.is_trial else began_s + order.budget_s
        try:
            for piece in pieces:
                function, items, shared = self._load(piece, parts) if results else first
                given = digest_of((function, items)) if history and not piece[1] else 0
                values = _run_piece(order, piece, function, items, shared, deadline)
                if history and not piece[1]:
                    history.changes_arguments |= given is None or given != digest_of((function, items))
                results.append(_dumped(values, not order.layer_count))
                if time.perf_counter() > deadline:
                    break
            seconds = time.perf_counter() - began_s
        except _Raised:  # its record may still tell why, such as a file that only the client has
            return Reply(cause=RAISED)
        except _Changed:
            return Reply(cause=CHANGED)
        finally:
            self.is_changed = before is None or before != self._digest(order) or self._folder != os.getcwd()
            if history:
                history.after_calls(
                    self._modules(), time.perf_counter() - began_s, self._folder != os.getcwd()
                )
        if order.is_serial and self.is_changed:
            raise NeedsClient(
                "its pool has one worker, whose state the calls may change; --workers all lifts that"
            )
        self._folder = os.getcwd()
        self.task_count += 1
        return Reply(results, seconds, previous=self.changed_by[-1] if self.changed_by else 0)

    def _initialize(self) -> None:
        self.has_initialized = True
        initializer, initargs = self._initializers.pop()
        initializer(*initargs)
        self.setup = confinement.end_setup()
        _tools()[3].after_setup(self.setup.written)

    def _load(self, piece: tuple[Any, ...], parts: Sequence[bytes]) -> tuple[Any, Sequence[Any], Any]:
        image = self._image
        if not image.layer_count:  # joblib's calls bring their globals
            workers.enter_image(image := workers.Image())

        def load(references: list[list[bytes | int]]) -> Any:
            segments, buffers = [
                [parts[one] if isinstance(one, int) else one for one in some] for some in references
            ]
            return image.load(workers.paths_for_task(b"".join(segments)), buffers)

        function, items, shared = load(piece[3])
        return load(piece[2]) if piece[2] else function, items, shared

    def _digest(self, order: Order) -> int | None:
        return globals_digest(self._modules(), order.is_serial)

    def _modules(self) -> list[Any]:
        if self._own_modules[0] != len(sys.modules):
            files = [
                (one, getattr(one, "__dict__", {}).get("__file__"))
                for one in workers.later_modules().values()
            ]
            self._own_modules = (
                len(sys.modules),
                [one for one, file in files if str(file).startswith(f"{self._root}/")],
            )
        return with_spawned_script(
            [self._image.named, *self._image.namespaces.modules.values(), *self._own_modules[1]]
        )


def _run_piece(
    order: Order, piece: tuple[Any, ...], function: Any, items: Sequence[Any], shared: Any, deadline: float
) -> list[Any]:
    style, is_independent, *_ = piece
    before = None if shared is None else digest_of((function, shared))
    try:
        if is_independent:
            values, count = run_until(style, function, items, deadline)
        else:
            values, count = run_calls(style, function, items), len(items)
    except (NeedsClient, ImportError, MemoryError):
        raise
    except BaseException as error:
        if not order.is_trial:
            raise _Raised from None
        return [f"raises {error!r}"] * len(items)  # which differs from any local value
    if len(values) < count:
        raise _Raised
    if shared is not None and (before is None or before != digest_of((function, shared))):
        raise _Changed
    return values


_workers: Final[dict[int, _Worker]] = {}
_history: Final = functools.cache(History)


@functools.cache
def _tools() -> tuple[Capture, Transaction, PackageWatch, Leftovers]:
    transaction = Transaction(os.getcwd())
    return Capture(), transaction, PackageWatch(), Leftovers(transaction.root)


def _imports_of(layers: Sequence[Any], piece: tuple[Any, ...], parts: Sequence[bytes]) -> list[str]:
    """Return the `LeadingImports` of a worker's first batch."""

    def of_settings(modules: list[str], *_: object) -> list[str]:
        return [f"~{one}" for one in modules if not one.endswith(".__main__")]  # as `import_all`

    imports = workers.LeadingImports({(Settings.__module__, Settings.__name__): of_settings})
    if not any([type(one) is tuple for one in imports.read_layers(map(_content, layers))]):  # an initializer
        for segments, _ in filter(None, (piece[3], piece[2])):
            imports.read(b"".join([parts[one] if isinstance(one, int) else one for one in segments]))
    return imports.entries()


def _locale() -> str:
    """Return the locale that is asked for, and the one in effect, which differs if the node lacks that."""
    asked = sorted([one for one in os.environ.items() if one[0].startswith(("LANG", "LC_"))])
    return f"{asked} {locale.setlocale(locale.LC_CTYPE)}"


def _content(part: bytes | str | Path) -> bytes:
    return part if isinstance(part, bytes) else Path(part).read_bytes()


def import_ahead(state: bytes, variables: dict[str, str], imports: Sequence[str]) -> None:
    """Be a task that has its node import what workers will, given the arguments of their first batch.

    Workers gain if their `Reply.imports` begin with `imports`. Others are not affected.
    """
    if not _workers:
        workers.retire_executor()
        _Worker(state, 0).share_imports(variables, lambda: imports, stays=True)


def run_order(fields: tuple[Any, ...], pieces: list[tuple[Any, ...]], state: bytes, *parts: Any) -> Reply:
    """Be the task of a batch, given its `Order`, its pieces, the `ProcessState`, and layers and pickles.

    A piece has its style, whether its calls are independent, the pickle of its function if that is apart, and
    that of (function, items, shared objects). A pickle is its segments and its buffers; each of those is
    bytes, or a position behind the layers.
    """
    order, (capture, transaction, packages, leftovers), worker = Order(*fields), _tools(), None
    imports, is_new = list[str](), not _workers
    try:
        worker = _workers.pop(order.pool) if order.pool in _workers else _Worker(state, order.worker_number)
        _workers[order.pool] = worker
        if is_new:
            find = functools.partial(
                _imports_of, parts[: order.layer_count], pieces[0], parts[order.layer_count :]
            )
            imports = worker.share_imports(order.variables, find)
        if len(_workers) > _POOLS_MAX:
            del _workers[next(iter(_workers))]
        if not set(order.discarded).isdisjoint(worker.changed_by):
            workers.retire_executor()
            return Reply(cause=AGAIN)
        if order.recorded:
            _history().begin()
        with capture.capturing() as output:
            worker.prepare(order, parts[: order.layer_count], capture, transaction)
            with (
                transaction.running(order.is_checked, order.bits),
                packages.watching(order.unchecked.split()),
            ):
                reply = worker.run(order, pieces, parts[order.layer_count :])
        record = transaction.record(b"".join([one[0] for one in reply.results]))
        if record.footprint.holds_files:
            leftovers.check_files(record.footprint.seen.written, record.footprint.seen.versions)
    except BaseException as error:
        workers.discard_writes()
        if worker is None or worker.is_changed or worker.has_initialized or not isinstance(error, NeedsRerun):
            workers.retire_executor()
        if isinstance(error, NeedsRerun):
            return Reply(lacked=error.args[0])
        reason = error if isinstance(error, NeedsClient) else _unfit(error, worker)
        return Reply(cause=cause_of(reason), reason=str(reason), outside=reason.outside)
    # What an initializer has written or printed belongs to its worker's first batch that counts.
    is_changed = (
        worker.is_changed
        or record.footprint.holds_files
        or (worker.has_initialized and (output or record.has_writes))
    )
    # A library may remember what a failed program has told it.
    is_changed = is_changed or any([one.kind != MISSING for one in judge(record.footprint.trace)])
    if reply.cause:
        workers.discard_writes()
    if is_changed:
        worker.changed_by.append(order.number)
    if (is_changed and (order.is_trial or reply.cause)) or 0 < order.tasks_max <= worker.task_count:
        workers.retire_executor()
    provenance = (
        _history().end(order.pool, record.footprint, worker.has_initialized) if order.recorded else None
    )
    return reply._replace(output=output, record=record, provenance=provenance, imports=imports)


def _unfit(error: BaseException, worker: _Worker | None) -> UnfitNode:
    if isinstance(error, ModuleNotFoundError) and str(error.name).startswith("swarm."):
        return UnfitNode(f"it has swarm {__version__}; install that release on this computer too")
    minor = worker._state.minor if worker else sys.version_info.minor
    cure = f"; if it needs your Python, run `swarm upgrade --python 3.{minor}`"
    return UnfitNode(f"it fails there with {error!r}{cure * (minor != sys.version_info.minor)}")


def _dumped(values: list[Any], script_by_value: bool) -> tuple[bytes, ...]:
    try:
        pickled = workers.dump_named(values, Inspector(), script_by_value=script_by_value)
    except Exception as error:
        raise NeedsClient(f"a result cannot be sent: {error}") from None
    return pickled.data, *pickled.buffers
