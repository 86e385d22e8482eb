"""Deployments and shell commands that the page has started: their state on each node, and their output.

A run copies files as `swarm cp` does, may publish a service, and then runs its command as `swarm run` does.
Each has a thread, which alone changes its state; the page's threads only read it and ask it to stop.
"""

from __future__ import annotations

import codecs
import contextlib
import itertools
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, final

from swarm.cli.dashboard.feed import Feed
from swarm.cli.run import how_ended, in_directory
from swarm.client.jobs.futures import Future
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.monitor import Row
from swarm.client.node_calls import NodeCalls, command_on, pinned
from swarm.client.specs.options import make_options
from swarm.core.errors import SwarmError
from swarm.core.ids import short
from swarm.deploy.copy import NodeCopy, copy_to_nodes
from swarm.formats.secrets import masked_text

OUTPUT_SIZE_MAX: Final = 64 * 1024
"""Characters of each node's output that are kept; `swarm logs` has more."""
STEP_S: Final = 0.2
OVERWRITE_HINT: Final = 'tick "Overwrite existing files" to replace it'
ENDED: Final = ("done", "failed", "stopped")
_PUBLISH: Final = "import sys, swarm.cli.main\nswarm.cli.main.main(['service', 'publish', '--', sys.argv[1]])"
"""A script, because only scripts are told the home of their node."""


@dataclass(frozen=True)
class Order:
    """What to do on some nodes; any of the three steps may be left out.

    Attributes:
        nodes: rows of `swarm nodes`.
        files: a temporary folder whose entries are copied, and which is then removed.
        directory: where they go and the command runs; "" without files is the task's scratch directory.
        overwrite: replace files that exist.
        service: a name to publish.
        command: a line of shell.
    """

    nodes: list[Row]
    files: Path | None = None
    directory: str = ""
    overwrite: bool = False
    service: str = ""
    command: str = ""


@dataclass
class Target:
    """A run on one node; its state is queued, sending, writing, running or one of `ENDED`.

    `is_cut` says that only the end of its output is kept here; the log of `job` has more.
    """

    id: str
    name: str
    state: str = "queued"
    fraction: float = 0.0
    note: str = ""
    directory: str = ""
    job: str = ""
    is_cut: bool = False

    def end(self, state: str, note: str = "") -> None:
        """Set one of the states in `ENDED`, and what the page says beside it."""
        self.state = state
        self.note = note


@dataclass
class _Output:
    pieces: deque[tuple[int, int, str]] = field(default_factory=deque)  # serial number, stream, text
    size: int = 0
    decoders: dict[int, codecs.IncrementalDecoder] = field(default_factory=dict)


@final
class Run:
    """One order being carried out; it begins at once."""

    def __init__(self, number: int, order: Order, feed: Feed) -> None:
        self.number: Final = number
        self._order = order
        self._feed = feed
        self._mesh = feed.mesh
        self._time = time.time()
        self._files = sorted(order.files.iterdir()) if order.files else []
        self._targets = {
            node["id"]: Target(node["id"], node["name"], directory=order.directory) for node in order.nodes
        }
        self._nodes = {node["id"]: node for node in order.nodes}
        self._outputs = {node: _Output() for node in self._targets}
        self._serials = itertools.count(1)
        self._lock = threading.Lock()  # of the outputs
        self._stopping: set[str] = set()
        self.thread: Final = threading.Thread(target=self._main, name="swarm run", daemon=True)
        self.thread.start()

    def stop(self, node: str = "") -> None:
        """Have it stop soon on one node, or on all."""
        self._stopping.update([node] if node else self._targets)

    def is_going(self) -> bool:
        """Return whether it has not ended on some node."""
        return bool(self._open())

    def describe(self, after: int) -> tuple[Row, int]:
        """Return its state with the output behind a serial number, and the last serial number in that."""
        with self._lock:
            fresh = {
                node: [piece for piece in output.pieces if piece[0] > after]
                for node, output in self._outputs.items()
            }
        row = {
            "number": self.number,
            "time": self._time,
            "command": masked_text(self._order.command),
            "files": [path.name for path in self._files],
            "targets": [
                {**asdict(target), "output": [piece[1:] for piece in fresh[node]]}
                for node, target in self._targets.items()
            ],
        }
        return row, max([pieces[-1][0] for pieces in fresh.values() if pieces], default=after)

    def _open(self) -> list[Target]:
        return [target for target in self._targets.values() if target.state not in ENDED]

    def _main(self) -> None:
        state, note = "failed", "the dashboard has failed; see its standard error"
        try:
            if self._files:
                self._copy()
            if self._order.service:
                self._publish()
            if self._order.command:
                self._run_command()
            state, note = "done", ""
        except (SwarmError, TimeoutError) as error:
            note = str(error)
        finally:
            for target in self._open():
                target.end(state, note or target.note)
            if self._order.files:
                shutil.rmtree(self._order.files, ignore_errors=True)

    def _copy(self) -> None:
        def show(copies: list[NodeCopy]) -> None:
            for copy in copies:
                target = self._targets[copy.id]
                target.fraction = copy.fraction
                if copy.state == "done":
                    target.state = "queued"
                    target.directory = copy.path
                    target.note = f"copied to {copy.path}"
                elif copy.state == "failed" and is_cancelled():
                    target.state = "stopped"
                else:
                    target.state = copy.state
                    target.note = copy.error.replace("--force overwrites it", OVERWRITE_HINT)

        def is_cancelled() -> bool:
            return self._stopping.issuperset(self._targets)

        order = self._order
        copy = partial(copy_to_nodes, recursive=True, force=order.overwrite, is_cancelled=is_cancelled)
        show(copy(self._mesh, order.nodes, self._files, order.directory or ".", on_progress=show))
        for target in self._open():
            if target.id in self._stopping:
                target.state = "stopped"

    def _publish(self) -> None:
        name = self._order.service
        has_it = [
            node["id"]
            for node in self._order.nodes
            if name in [service.rpartition(":")[2] for service in node["services"]]
        ]
        script = {"name": "publish.py", "source": _PUBLISH, "args": [name]}
        self._run_job(
            f"publish {name}",
            [target for target in self._open() if target.id not in has_it],
            lambda job, node: job.builder.add_script(node["name"], script, pinned(make_options(), node)),
            "queued",
            NodeCalls.run_job,
        )

    def _run_command(self) -> None:
        command = self._order.command

        def add(job: ClientJob, node: Mapping[str, Any]) -> Future[Any]:
            words = ["sh", "-c", in_directory(command, self._targets[node["id"]].directory)]
            return job.builder.add_task(command_on(node, words, name=node["name"]))

        self._run_job(f"run {command.split()[0]}", self._open(), add, "done", NodeCalls.run_commands)

    def _run_job(
        self,
        name: str,
        targets: list[Target],
        add: Callable[[ClientJob, Mapping[str, Any]], Future[Any]],
        then: str,
        run: Callable[..., object],
    ) -> None:
        """Run a job of one task for each target and wait for it; `then` is the state after a success."""
        job, calls = new_job(self._mesh, name, is_session=False, on_error="continue"), NodeCalls(self._mesh)
        rows = [self._nodes[target.id] for target in targets]
        for target in targets:
            target.job = short(job.job)
        for node, reason in calls.submit_each(rows, partial(add, job)).items():
            self._targets[node].end("failed", reason)
        if calls.open:
            nodes = {future.task: node for node, future in calls.open.items()}
            job.on_output.append(lambda task, _run, stream, data: self._print(nodes.get(task), stream, data))
            run(calls, job, partial(self._step, job, calls, then))

    def _step(self, job: ClientJob, calls: NodeCalls, then: str, ended: dict[str, SwarmError | None]) -> None:
        for node, error in ended.items():
            target = self._targets[node]
            if error is None and then == "done":
                target.end(then, "; ".join(filter(None, [target.note, "exited with 0"])))
            elif error is None:
                target.state = then
            elif node in self._stopping:
                target.end("stopped")
            else:
                target.end("failed", how_ended(error))
        stopped = [node for node in calls.open if node in self._stopping]
        if stopped and len(stopped) == len(calls.open):
            # A job whose tasks were cancelled one by one is listed as failed. Its futures end with it.
            with contextlib.suppress(SwarmError, TimeoutError):  # a new leader may not know the job yet
                self._feed.call("cancel", {"job": job.job})
        elif stopped:
            self._mesh.wait_accepted(job)
            calls.cancel(stopped)
            for node in stopped:
                self._targets[node].end("stopped")
        if any([self._targets[node].state == "queued" for node in calls.open]):
            for node in calls.running():
                self._targets[node].state = "running"
        time.sleep(STEP_S)

    def _print(self, node: str | None, stream: int, data: bytes) -> None:
        if node is None:
            return
        output = self._outputs[node]
        decoder = output.decoders.setdefault(stream, codecs.getincrementaldecoder("utf-8")("replace"))
        text = decoder.decode(data)
        self._targets[node].is_cut |= output.size + len(text) > OUTPUT_SIZE_MAX
        text = text[-OUTPUT_SIZE_MAX:]
        with self._lock:
            output.pieces.append((next(self._serials), stream, text))
            output.size += len(text)
            while output.size > OUTPUT_SIZE_MAX:
                output.size -= len(output.pieces.popleft()[2])
