"""The job of a pool: pickles batches with the globals that they need, and submits them as tasks."""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import sys
import threading
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import swarm
from swarm.adapter import OpenJob, task_of
from swarm.adapter.files import with_version
from swarm.adapter.serialization import needs_in, stricter_python
from swarm.adapter.variables import files_as_submitted, is_of_session, is_secret, named_in, portable_variables
from swarm.adapter.workers import Name, dump_named
from swarm.pools.acceptance.process_numbers import lookup_variables
from swarm.pools.calls import NeedsClient, UnfitNode
from swarm.pools.core.policy import remote_budget_s
from swarm.pools.core.state import Batch, Chunk
from swarm.pools.driver import Driver
from swarm.pools.early.imports import ImportRequest, ask_to_import
from swarm.pools.early.learning import learned
from swarm.pools.early.references import reference_of
from swarm.pools.options import ON_MESH, is_submitted, options
from swarm.pools.package_budget import pace_packages
from swarm.pools.recording import timeline
from swarm.pools.session import Session, current_session, workspace_for
from swarm.pools.sharing import is_immutable, shared_objects
from swarm.pools.snapshot.inspection import Inspector, Mentions
from swarm.pools.snapshot.layers import IMPORTS, packages_in
from swarm.pools.snapshot.libraries.settings import REFERENCE
from swarm.pools.snapshot.process_state import ProcessState, current_state
from swarm.pools.summary import account
from swarm.pools.worker.task import Order, run_order

_READ_EACH_TIME_BYTES: Final = 256 * 1024
"""A larger layer is passed as a file, which only a new worker reads."""
_INLINE_BYTES: Final = 1024
_pool_numbers: Final = itertools.count(1)
_worker_numbers: Final = itertools.count(1_000_001)
"""More than a program starts processes, and still a valid seed when it is multiplied a little."""


class Payload(NamedTuple):
    """The pickled calls of a batch (see `Order`), and the program's definitions that they name."""

    pieces: list[tuple[Any, ...]]
    parts: list[bytes]
    python: str
    names: set[Name]


@final
class Remote:
    """The workers of one pool on the mesh, for one thread. Its methods raise NeedsClient and SwarmError."""

    def __init__(self, pool: Driver) -> None:
        self.workspace: Final = workspace_for(Path(pool.folder))
        self.job: OpenJob | None = None
        self._pool, self._standby, self._number = pool, pool.standby, next(_pool_numbers)
        self._session: Session | None = None
        self._token, self._key, self._digest = "", ("", b""), b""
        self._environments: dict[str, Any] = {}
        self._portable = portable_variables(pool.environ)
        self._variables = dict(self._portable.items() - options.environ.items())
        self._variables |= {name: pool.environ[name] for name in options.variables if name in pool.environ}
        self._chosen = dict(self._variables)
        self._state = current_state(False)._replace(folder=pool.folder)
        self._spare_cpu_s = 0.0
        self._layers: list[bytes] = []
        self._stored: list[Any] = []
        self._names: set[Name] = set()
        self._unchecked: frozenset[str] = frozenset()
        self._python, self._closing = "", threading.Lock()
        try:
            self._add_layers(set(), set())
        except BaseException:
            self.close()
            raise

    def include(self, names: set[Name], packages: set[str]) -> None:
        """Have some definitions, and the settings of some packages, sent with all further batches."""
        if (packages := packages & self._unchecked) or not names <= self._names:
            self._add_layers(names - self._names, packages)

    def sent(self) -> tuple[frozenset[Name], frozenset[str], frozenset[str]]:
        """Return the definitions that workers get, the packages that they do not, and their variables."""
        return frozenset(self._names), self._unchecked, frozenset(self._variables)

    def process(self, variables: Iterable[str]) -> object:
        """Return what the program decides of its workers' processes, with some further variables."""
        state, given = self._state, {name: self._portable.get(name) for name in variables} | self._chosen
        errors = [one for one in state.filters if one[0] == "error"]
        return state.folder, state.argv, errors, sorted(given.items())

    def payload(self, batch: Batch) -> Payload:
        """Pickle the calls of a batch, each piece apart so that it gets copies of its own."""
        pieces, parts, pythons = list[tuple[Any, ...]](), dict[bytes, int](), {""}
        names: set[Name] = set()
        functions: dict[int, tuple[object, list[list[bytes | int]]]] = {}

        def dump(value: object) -> list[list[bytes | int]]:
            pickled = dump_named(value, inspector := Inspector(), script_by_value=self._standby is None)
            pythons.add(self._check(inspector.mentions(pickled.data), pickled.python))
            names.update(pickled.names)
            self.include(pickled.names, packages_in(pickled.data) if batch.is_trial else set())
            return [
                [
                    one if pieces and len(one) < _INLINE_BYTES else parts.setdefault(one, len(parts))
                    for one in some
                ]
                for some in (pickled.segments(), pickled.buffers)
            ]

        def dump_piece(chunk: Chunk, start: int, count: int, function: Any, items: Any) -> tuple[Any, ...]:
            own, later = (
                items[start : start + (count or 1)],
                () if chunk.is_independent else items[start + count :],
            )
            is_plain, shared, apart = is_immutable(own), None, None
            if later and not batch.is_trial:
                shared = [] if is_plain else shared_objects(own, later)
            if is_plain:  # then a large function reaches a node once
                if chunk.calls.frozen:  # it may have changed between two chunks
                    functions.clear()
                functions[id(function)] = functions.get(id(function)) or (function, dump(function))
                function, apart = None, functions[id(function)][1]
            return chunk.calls.style, chunk.is_independent, apart, dump((function, own, shared))

        try:
            for chunk, start, count in batch.calls:
                pieces.append(chunk.calls.for_node(partial(dump_piece, chunk, start, count)))
        except Exception as error:
            raise NeedsClient(f"a call cannot be sent: {error}") from None
        python = ""
        for one in pythons:
            python = stricter_python(python, one)
        timeline.mark(timeline.SNAPSHOT)
        return Payload(pieces, list(parts), python, names)

    def submit(
        self, session: Session, batch: Batch, payload: Payload, version: Any, is_fresh: bool
    ) -> swarm.Future[Any]:
        """Submit a batch that sees a version of the workspace, to a new process if it `is_fresh`."""
        pool, node, name = self._pool, batch.node, batch.function.name
        if python := stricter_python(self._python, payload.python):
            wanted, minor = int(python.rstrip("+").split(".")[1]), int(node.kind.rpartition(".")[2])
            if minor < wanted or (minor > wanted and not python.endswith("+")):
                under = " under -O" if sys.flags.optimize else ""  # another would compile its asserts
                raise UnfitNode(
                    f"it needs Python {python}{under}; "
                    f"run `swarm upgrade --python 3.{sys.version_info.minor}`"
                )
        job = self._open(session)
        self._store_layers(job)
        order = Order(
            pool=self._number,
            number=batch.number,
            discarded=list(node.discarded),
            is_checked=pool.placement.is_checked,
            is_serial=pool.scheduler.is_serial,
            is_trial=batch.is_trial,
            budget_s=remote_budget_s(batch),
            tasks_max=pool.tasks_max,
            variables=self._variables,
            unchecked=" ".join(self._unchecked),
            bits=sys.maxsize.bit_length() + 1,
            layer_count=len(self._layers),
            function=name,
            worker_number=next(_worker_numbers),
            recorded=name if pool.is_replayed else "",
        )
        chosen: dict[str, Any] = {
            "name": name.partition(":")[2],
            "tags": [session.tags.get(node.name, f"node={node.name}")],
            "python": python,
        }
        chosen["environment"] = self._environment(session, name, str(batch.number) * is_fresh)
        chosen = {key: value for key, value in chosen.items() if value}
        chosen["retries"] = 0
        arguments = (tuple(order), payload.pieces, *self._stored, *payload.parts)
        with with_version(self.workspace, version):
            future = job.submit(task_of(run_order, arguments, {}, chosen))
        timeline.mark(timeline.PACKAGES)
        timeline.mark(timeline.ASKED, node.name)
        return future

    def remember(self, payload: Payload, imports: Sequence[str]) -> None:
        """Keep what a worker has imported for a batch, for the program's next run; any thread may call it."""
        if imports and not learned.request:
            variables = {
                name: value
                for name, value in self._variables.copy().items()
                if name not in options.variables and not is_secret(name, value)
            }
            needs = {need for one in (*self._layers, *payload.parts) for need in needs_in(one)}
            learned.request = tuple(self._request(needs, imports, variables))

    def report(self) -> None:
        """Tell the mesh how many of the pool's calls are done; any thread may call it."""
        if (job := self.job) is not None:
            job.report_items(self._pool.scheduler.done_count, self._pool.scheduler.total_count())

    def close(self) -> None:
        """End the job and its tasks; any thread may call it."""
        with self._closing, contextlib.suppress(swarm.SwarmError):
            self.report()
            if (job := self.job) is not None:
                self.job = None
                job.close(cancel=True)

    def _open(self, session: Session) -> OpenJob:
        job = self.job
        if job is None or job.has_expired or session is not self._session:
            job = session.mesh.open_job(f"{Path(sys.argv[0]).name} pool", in_order=True, auxiliary=True)
            self.job, self._session, self._environments, self._stored = job, session, {}, []
            self.report()
        return job

    def _pickled(self, state: ProcessState) -> bytes:
        path = [one for one in state.path if Path(one).is_relative_to(self.workspace.root)]
        return pickle.dumps(state._replace(path=path), 5)

    def _store_layers(self, job: OpenJob) -> None:
        self._stored = self._stored or [job.put(self._pickled(self._state))]
        for layer in self._layers[len(self._stored) - 1 :]:
            stored = job.put(layer)
            self._stored.append(swarm.as_file(stored) if len(layer) > _READ_EACH_TIME_BYTES else stored)

    def _request(self, needs: set[str], imports: Iterable[str], variables: dict[str, str]) -> ImportRequest:
        state = self._pickled(self._state._replace(loggers={}, filters=[]))
        return ImportRequest(state, variables, list(imports), sorted(needs))

    def _import_ahead(self, needs: set[str], imports: list[str], mentions: Mentions) -> None:
        """Send the packages and have them imported, while the spare compares their settings."""

        def ask() -> None:
            pace_packages(session.mesh)
            ask_to_import(request, session, job, self.workspace, pool.placement == ON_MESH)

        pool = self._pool
        if pool.is_replayed or (pool.placement.is_remote and pool.scheduler.backlog.limit):
            return  # most nodes may get no call
        # The batch meets the same obstacle. Python 3.12 starts no thread while it exits.
        with contextlib.suppress(NeedsClient, swarm.SwarmError, RuntimeError):
            session = current_session()
            if not (self._check(mentions, "") or needs <= session.needs):
                session.needs |= needs
                request, job = self._request(needs, imports, dict(self._variables)), self._open(session)
                threading.Thread(target=ask, name="swarm imports", daemon=True).start()

    def _add_layers(self, names: set[Name], packages: set[str]) -> None:
        if self._standby is not None:
            topics: dict[str, Any] = {
                REFERENCE: partial(reference_of, self.workspace),
                IMPORTS: self._import_ahead,
            }
            layers = self._standby.layers(names, packages, self._accept, topics)
            self._state, self._unchecked, self._digest = layers.state, layers.unchecked, layers.digest
            account.spent_s += layers.cpu_s - self._spare_cpu_s
            self._spare_cpu_s = layers.cpu_s
            if layers.earlier:
                self._layers, self._stored = layers.earlier, self._stored[:1]
                self._token, self._environments = os.urandom(8).hex(), {}
            self._layers += layers.pickles
            self._names |= names

    def _accept(self, mentions: Mentions, python: str) -> None:
        self._python = stricter_python(self._python, self._check(mentions, python))

    def _environment(self, session: Session, function: str, suffix: str) -> Any:
        """Return that of a function's batch. An executor serves one, so this decides who shares a process.

        Calls may leave state in libraries. So a pool takes over the executors of an earlier one only if that
        had the same settings and has run nothing but the same function. joblib always keeps its workers.
        """
        if self._standby is not None and not self._token:
            new, self._key = os.urandom(8).hex(), (function, self._digest)
            is_apart = self._pool.tasks_max or self._standby.has_initializer
            self._token = new if is_apart else session.workers.setdefault(self._key, new)
        if self._token and (function, self._digest) != self._key:
            session.workers = {key: one for key, one in session.workers.items() if one != self._token}
        if suffix not in self._environments:
            owner = {"SWARM_POOL": f"{session.token}.{self._token}.{suffix}", **files_as_submitted()}
            owner |= lookup_variables()
            self._environments[suffix] = self.workspace.environment(
                {"inherit": session.mesh.environment, "env_vars": owner}
            )
        return self._environments[suffix]

    def unsent_variables(self) -> set[str]:
        """Return the user's variables that the workers on nodes do not have."""
        return {name for name in self._portable.keys() - self._variables.keys() if not is_of_session(name)}

    def _check(self, mentions: Mentions, python: str) -> str:
        """Have the variables that a pickle names sent, and return the Pythons that can run it."""
        for name in named_in(" ".join(mentions.words), self._portable) - self._variables.keys():
            if is_secret(name, self._portable[name]) and not is_submitted():
                raise NeedsClient(f"the variable {name} looks like a secret; to send it, add --env {name}")
            self._variables[name] = self._portable[name]
        if sys.flags.bytes_warning > 1:
            raise NeedsClient("nodes cannot follow Python's option -bb")
        needs_same = mentions.writes_bytecode or options.same_python or sys.flags.optimize
        return f"3.{sys.version_info.minor}" if needs_same else python
