"""The job of a pool: turns chunks into tasks, and refuses those that need the user's computer."""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import sys
from pathlib import Path
from typing import Any, Final, final

import swarm
from swarm.adapter import OpenJob, task_of
from swarm.adapter.files import with_version
from swarm.adapter.serialization import stricter_python
from swarm.adapter.variables import files_as_submitted, is_secret, portable_variables
from swarm.adapter.workers import Name, Pickled, dump_named
from swarm.pools.calls import NeedsClient, Outcome
from swarm.pools.session import Session, options
from swarm.pools.snapshot.inspection import Inspector, Mentions
from swarm.pools.snapshot.layers import packages_in
from swarm.pools.snapshot.process_state import current_state
from swarm.pools.snapshot.standby import Standby
from swarm.pools.worker import misses
from swarm.pools.worker.guard import OF_EVERY_SYSTEM
from swarm.pools.worker.new_folders import Claims, topic_of
from swarm.pools.worker.task import Order, Reply, run_chunk

_READ_EACH_TIME_BYTES: Final = 256 * 1024
"""A larger layer is passed as a file, which only a new worker reads."""
_pool_numbers: Final = itertools.count(1)


@final
class Remote:
    """The workers of one pool on the mesh. Its methods raise NeedsClient and SwarmError.

    Args:
        standby: has the program's globals. Without it, each call brings those of the script, as in joblib.
        tasks_max: after so many chunks a worker is replaced; 0 for never.
        is_serial: it has one worker, so each call also sees what those before it wrote.
    """

    def __init__(self, session: Session, standby: Standby | None, tasks_max: int, is_serial: bool) -> None:
        self.session: Final = session
        self.workspace: Final = session.workspace()
        self._standby, self._tasks_max = standby, tasks_max
        self._number, self._chunk_numbers = next(_pool_numbers), itertools.count(1)
        self._is_apart = bool(tasks_max or (standby is not None and standby.has_initializer))
        self._is_serial, self._digest = is_serial, b""
        self._token, self._key = "", ("", b"")
        self._made: Any = None
        self._folder, self._portable = Path.cwd(), portable_variables()
        self._variables = dict(self._portable.items() - options.environ.items())
        self._variables |= {name: os.environ[name] for name in options.variables if name in os.environ}
        self._state: Any = current_state(False)
        session.mesh.desk.handlers[misses.TOPIC] = misses.answer
        self._claims = Claims(self.workspace.root)
        session.mesh.desk.handlers[topic_of(self._number)] = self._claims.answer
        self._job: OpenJob | None = None
        self._layers: list[Any] = []
        self._names: set[Name] = set()
        self._unchecked: frozenset[str] = frozenset()
        self._python = ""
        self._check_path(str(self._folder))

    def start(self) -> None:
        """Pickle the initializer."""
        if self._standby is not None:
            self._standby.is_serial = self._is_serial
        self._add_layers(set(), set())

    def add_packages(self, packages: set[str]) -> None:
        """Have the settings of some packages sent with all further chunks."""
        if packages := packages & self._unchecked:
            self._add_layers(set(), packages)

    def dump(self, value: object, is_first: bool) -> Pickled:
        """Pickle a function or some items, and have what they name sent; packages only if it `is_first`."""
        try:
            pickled = dump_named(value, inspector := Inspector(), script_by_value=self._standby is None)
        except Exception as error:
            raise NeedsClient(f"a call cannot be sent: {error}") from None
        self._check(inspector.mentions(pickled.data), pickled.python)
        packages = packages_in(pickled.data) & self._unchecked if is_first else set()
        if packages or not pickled.names <= self._names:
            self._add_layers(pickled.names - self._names, packages)
        return pickled

    def submit(
        self, function: Pickled, items: Pickled, is_star: bool, budget_s: float, version: Any, **chosen: Any
    ) -> swarm.Future[Any]:
        """Submit a chunk that sees a version of the workspace, with some options of tasks."""
        if self._job is None:
            self._job = self.session.mesh.open_job(f"{Path(sys.argv[0]).name} pool", in_order=True)
            path = [one for one in self._state.path if Path(one).is_relative_to(self.workspace.root)]
            self._state = self._job.put(pickle.dumps(self._state._replace(path=path), 5))
        for at, layer in enumerate(self._layers):
            if isinstance(layer, bytes):
                stored = self._job.put(layer)
                self._layers[at] = swarm.as_file(stored) if len(layer) > _READ_EACH_TIME_BYTES else stored
        counts = len(self._layers), 1 + len(function.buffers)
        order = Order(
            self._number,
            number := next(self._chunk_numbers),
            self._is_serial,
            is_star,
            budget_s,
            self._tasks_max,
            self._variables,
            " ".join(self._unchecked),
            os.fsencode(self.workspace.root).hex(),
            *counts,
        )
        parts = (*self._layers, function.data, *function.buffers, items.data, *items.buffers)
        chosen |= {"environment": self._environment(chosen["name"]), "python": self._python}
        chosen = {key: value for key, value in chosen.items() if value}
        with with_version(self.workspace, version):
            future = self._job.submit(task_of(run_chunk, (tuple(order), self._state, *parts), {}, chosen))
        future.add_waker(lambda _: self._claims.settle(number))
        return future

    def outcome_of(self, reply: Reply) -> Outcome:
        """Take what a chunk has returned; raises whatever unpickling does."""
        for name, content in reply.bytecode.items():
            (path := self.workspace.root / name).parent.mkdir(exist_ok=True)
            path.write_bytes(content)
        outcome: Outcome = pickle.loads(reply.data, buffers=map(bytearray, reply.buffers))
        self.session.count(reply.node, outcome.seconds)
        return outcome

    def has_expired(self) -> bool:
        """Return whether the mesh has given up the job while this computer was away."""
        return self._job is not None and self._job.has_expired

    def close(self, cancel: bool) -> None:
        """End the job; with `cancel`, its running calls are killed."""
        self.session.mesh.desk.handlers.pop(topic_of(self._number), None)
        if self._job is not None:
            with contextlib.suppress(swarm.SwarmError):
                self._job.close(cancel)

    def _add_layers(self, names: set[Name], packages: set[str]) -> None:
        if self._standby is not None:
            layers = self._standby.layers(names, packages)
            self._check(layers.mentions, layers.python)
            self._state = layers.state if self._job is None else self._state
            self._unchecked, self._digest = layers.unchecked, layers.digest
            self._layers += layers.pickles
            self._names |= names

    def _environment(self, function: str) -> Any:
        """Return that of a function's chunk. An executor serves one, so this decides who shares a process.

        Calls may leave state in libraries. So a pool takes over the executors of an earlier one only if that
        had the same settings and has run nothing but the same function. joblib always keeps its workers.
        """
        session = self.session
        if self._standby is not None and not self._token:
            new = os.urandom(8).hex()
            self._token = new if self._is_apart else session.workers.setdefault((function, self._digest), new)
            self._key = function, self._digest
        if self._token and (function, self._digest) != self._key:
            session.workers = {key: one for key, one in session.workers.items() if one != self._token}
        if self._made is None:
            owner = {"SWARM_POOL": f"{session.token}.{self._token}"}
            owner |= {} if self._is_serial else files_as_submitted()
            self._made = self.workspace.environment({"inherit": session.mesh.environment, "env_vars": owner})
        return self._made

    def _check(self, mentions: Mentions, python: str) -> None:
        for path in mentions.paths:
            self._check_path(path)
        for name in (mentions.words & self._portable.keys()) - self._variables.keys():
            if is_secret(name, self._portable[name]) and "SWARM_JOB" not in os.environ:
                raise NeedsClient(f"the variable {name} looks like a secret; to send it, add --env {name}")
            self._variables[name] = self._portable[name]
        needs_same = mentions.writes_bytecode or options.same_python or sys.flags.optimize
        python = stricter_python(self._python, f"3.{sys.version_info.minor}" if needs_same else python)
        if python != self._python:
            wanted = int(python.rstrip("+").split(".")[1])
            minors = [int(node["python"].split(".")[1]) for node in self.session.nodes() if node["python"]]
            if not any([one == wanted or (one > wanted and python.endswith("+")) for one in minors]):
                cure = f"run `swarm upgrade --python 3.{sys.version_info.minor}`"
                raise NeedsClient(f"it needs Python {python}, which no node has; {cure}")
            self._python = python
            self.session.why_one_node = f"the calls need Python {python}"

    def _check_path(self, text: str) -> None:
        """Refuse a text that leads to a file or folder of this computer which the nodes do not see."""
        if not text.strip("./\\") or "\0" in text or text.startswith(OF_EVERY_SYSTEM):
            return
        path, root = Path(os.path.normpath(self._folder / os.path.expanduser(text))), self.workspace.root
        path = path if path.is_relative_to(root) else Path(os.path.realpath(path))
        if not path.is_relative_to(root):
            if any(map(os.path.lexists, [path, *path.parents][:-1])):
                raise NeedsClient(f"it uses {text!r}, which is outside the workspace")
        elif "/." in f"/{(name := path.relative_to(root).as_posix())}" and path != root:
            if os.path.lexists(path) and name not in self.workspace.refresh():
                raise NeedsClient(f"it uses {name!r}, which is hidden; to send it, add --with {name}")
