"""Reserved cores on several nodes, each with an agent in a copy of the client's folder.

A tool's launcher runs on the first node, the head, so the client needs neither the tool nor an address that
the nodes can reach. Its daemons run in the agents, within the limits of the reservation.
"""

from __future__ import annotations

import contextlib
import json
import os
import pickle
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any, Final, NamedTuple, final

from swarm.client.mesh import Mesh
from swarm.core.errors import StorageError, SwarmError
from swarm.exec.isolation.freezing import signal_trees
from swarm.exec.isolation.usage import descendants_of
from swarm.exec.runtime.folders.entered import entered
from swarm.home.directory import known_home
from swarm.reservations import reserve
from swarm.results.doubts import standing_doubt
from swarm.results.sources import SaveRules, Source
from swarm.results.staging import Staged, why_not_saved
from swarm.tools.agents import DATA, END, VALUE, Agent, NodeLost, Stream, agent, in_thread
from swarm.tools.commands import read_some, show_output
from swarm.tools.folders import COMMAND_VARIABLE, serve_changes, stage_changes, subfolders, why_killed
from swarm.tools.survey import Site
from swarm.trees.ignore_files import IgnoreRules
from swarm.trees.originals import APPENDED, DELETED, REPLACED
from swarm.trees.privacy import composed, is_home
from swarm.trees.selection import mentions_of
from swarm.trees.walk import is_in_any, listed
from swarm.workspace.capture import Capture, Rules
from swarm.workspace.project import Workspace

PATIENCE_S: Final = 2.0
"""How long a node that the mesh suspects may be silent: one missing rank stalls all others."""
STOP_S: Final = 1.0
"""Between SIGTERM and SIGKILL."""
REACH_S: Final = 5.0
LAUNCHER_S: Final = 2.0
"""How long the launcher may take to report that one of its daemons has failed."""
_KEPT_BYTES: Final = 16 * 1024 * 1024


class Untraceable(SwarmError):
    """A command has started a setuid program or a debugger while traced; none of its files are saved."""


class Member(NamedTuple):
    """One node of an allocation; `folder` is the stream to its :func:`serve_changes`."""

    site: Site
    cores: int
    agent: Agent
    folder: Stream


@final
class Input:
    """This process's standard input. Every reader gets it from its start, if it is short or `is_kept`."""

    def __init__(self, is_kept: bool = False) -> None:
        self._is_kept = True
        self._lock = threading.Lock()
        self._room = float("inf") if is_kept else _KEPT_BYTES
        self._chunks: list[bytes] = []

    def keep(self) -> bool:
        """Keep all of it for another reader; return False if that is too late."""
        self._room = float("inf")
        return self._is_kept

    def send_to(self, stream: Stream) -> None:
        """Copy it into a stream."""
        count = 0
        while data := self._chunk(count):
            stream.send(DATA, data)
            count += self._is_kept
        stream.send(END)

    def _chunk(self, number: int) -> bytes:
        with contextlib.suppress(OSError):
            if os.tcgetpgrp(0) != os.getpgrp():  # reading would stop a job in the background
                return b""
        if not self._is_kept:
            return read_some(0)
        if number >= len(self._chunks):
            with self._lock:
                if number >= len(self._chunks):
                    self._chunks.append(read_some(0))
                    self._room -= len(self._chunks[-1])
                    self._is_kept = self._room >= 0
        return self._chunks[number]


@final
class Allocation:
    """What :func:`allocate` gives.

    Attributes:
        members: the head first.
    """

    def __init__(self, members: list[Member], say: Callable[[str], object]) -> None:
        self.members: Final = members
        self._say = say
        self._began = time.time()
        self._events: SimpleQueue[tuple[Stream, str]] = SimpleQueue()
        self._is_stopped = False
        for member in members:
            in_thread(self._watch, member.folder, "its agent", lambda stream: stream.closed.wait())

    def start_daemon(self, member: Member, name: str, stream: Stream) -> None:
        """Show the output of a stream to a daemon's :func:`run_command`, and end the run if that fails."""
        in_thread(self._watch, stream, f"{name} on {member.site.node['name']}", show_output)

    def run(self, stream: Stream, given: Input) -> int:
        """Connect the launcher's stream to this process, wait for its end, and stop everything.

        Returns:
            Its exit code.

        Raises:
            NodeLost: also if the launcher has noticed that first.
            SwarmError: a daemon has failed, and the launcher went on.
        """
        in_thread(given.send_to, stream)
        in_thread(self._watch, stream, "", show_output)
        failure = ""
        while True:
            try:
                ended, name = self._events.get(timeout=LAUNCHER_S if failure else None)
            except Empty:
                self.stop()
                raise SwarmError(failure) from None
            code = ended.result()
            if ended is stream:
                self.stop()
                return 128 + signal.SIGPIPE if code is None else int(code)
            if code:
                failure = failure or f"{name} has exited with {code}"

    def stop(self) -> None:
        """End all commands on all nodes, once; NodeLost if one of them does not answer."""
        if not self._is_stopped:
            self._is_stopped = True
            _wait_for_all([member.agent.open(_stop_commands) for member in self.members])

    def fetch(self, kept: Sequence[str] = ()) -> None:
        """Stop all commands, and bring back the files of the nodes that are left.

        What they have deleted is deleted here only if the files of all nodes have arrived, and never in the
        folders `kept`.

        Raises:
            Untraceable: see there.
            SwarmError: a node is lost, or a file cannot be saved.
        """
        from swarm.results.saver import Saver  # it loads SQLite, which agents do not need

        with contextlib.suppress(NodeLost):
            self.stop()
        self._check_commands()
        saver = Saver(Path(), self._say, SaveRules(sources="nodes"), known_home())
        sources, errors = list[Source](), list[SwarmError]()
        with saver.new_area() as area:
            for member in self.members:
                node, staged = member.site.node, Staged(area)
                try:
                    stage_changes(member.folder, node["name"], staged, self._say)
                except SwarmError as error:
                    errors.append(error)
                doubt = standing_doubt(staged.doubts, Path(), f"mpirun-{self._began:.0f}")
                sources.append(Source(staged, node["name"], str(node["id"]), None, self._began, doubt=doubt))
            for originals in [source.staged.originals for source in sources]:
                for name, one in list(originals.items()):
                    if one.change == DELETED and (errors or any(map(Path(name).is_relative_to, kept))):
                        del originals[name]
                    # An untraced node knows only that a file has grown. Each rank may have written it anew.
                    if one.change == APPENDED and (one.size or one.mtime_ns):
                        originals[name] = one._replace(change=REPLACED)
            try:
                saver.save(sources)
            except (OSError, ValueError) as error:
                errors.append(StorageError(why_not_saved(error)))
        if errors:
            raise errors[0]

    def _check_commands(self) -> None:
        for member in self.members:
            with contextlib.suppress(NodeLost):  # staging says so
                lines, obstacle = member.agent.open(why_killed).result()
                if obstacle:
                    raise Untraceable(obstacle)
                for line in lines:
                    self._say(line)

    def check_network(self) -> None:
        """Raise SwarmError unless all nodes can open a TCP connection to the head."""
        head, *others = self.members
        if not others:
            return
        listener = head.agent.open(_listen, head.site.address)
        port = first_value(listener)
        for member, stream in [
            (other, other.agent.open(_reach, head.site.address, port)) for other in others
        ]:
            if reason := stream.result():
                where = f"{head.site.node['name']} at {head.site.address} port {port}"
                raise SwarmError(
                    f"{member.site.node['name']} cannot connect to {where} ({reason}); "
                    f"allow all TCP ports between them, or choose nodes with --on"
                )
        listener.close()

    def _watch(self, stream: Stream, name: str, consume: Callable[[Stream], object]) -> None:
        try:
            consume(stream)
        except OSError:  # nobody reads this process's output any more
            stream.close()
        self._events.put((stream, name))


@contextlib.contextmanager
def allocate(
    mesh: Mesh,
    sites: Sequence[Site],
    bundles: int | list[dict[str, Any]],
    strategy: str,
    say: Callable[[str], object],
    words: Sequence[str],
    merges_appends: bool = False,
) -> Iterator[Allocation]:
    """Reserve cores on some nodes and send them the current folder; arguments and errors as for `reserve`.

    With `merges_appends`, nodes trace the commands to learn which files they only append to.
    """
    by_id, root = {site.node["id"]: site for site in sites}, Path.cwd()
    folders = subfolders(root)
    workspace = _workspace_of(root, merges_appends, words, say)
    environment: dict[str, Any] = {"env_vars": {COMMAND_VARIABLE: json.dumps(words[:100])}}
    environment |= workspace.environment()
    chosen: dict[str, Any] = {"function": agent, "environment": environment, "on_wait": say}
    held = reserve(bundles, strategy=strategy, nodes=by_id, mesh=mesh, **chosen)
    members = []
    try:
        for bundle in held.bundles:
            site = by_id[bundle.node_id]
            one = Agent(mesh, site.node, bundle.process.pid, PATIENCE_S)
            members.append(Member(site, int(bundle.cpus), one, one.open(serve_changes, folders)))
        for member in members:
            first_value(member.folder)
        allocation = Allocation(members, say)
        allocation.check_network()
        yield allocation
    finally:
        in_thread(held.release).join(STOP_S)  # the leader may be the node that was lost


def _workspace_of(
    root: Path, in_place: bool, words: Sequence[str], say: Callable[[str], object]
) -> Workspace:
    """Return the workspace of a folder, and name the files that are not sent ahead."""
    rules = IgnoreRules(root, ["/.*"] if is_home(root) else [])
    workspace = Workspace(root, in_place=in_place, whole=True, ignore=rules, relocate=False)
    selection, left_out = workspace.selection, dict[str, str]()
    selection.named.update(map(composed, mentions_of(words).named))
    for name, entry in Capture(str(root), Rules(rules, True, (), ())).entries().items():
        path = root / name
        if is_in_any(name, left_out):
            continue
        if not entry.state and os.path.isfile(path) and os.access(path, os.R_OK):  # noqa: PTH113
            selection.files[name] = path
        elif entry.is_file or entry.state or (path.is_symlink() and entry.is_folder):
            left_out[name] = f"{name} ({'link' if path.is_symlink() else 'not readable'})"
    if left_out:  # changed files return whole, so a program must not append to a placeholder of these
        workspace.leave_out(left_out)
        say(f"{root} is sent without {listed([*left_out.values()])}; if the program needs one, copy it there")
    for line in workspace.report():
        say(line)
    return workspace


def first_value(stream: Stream) -> Any:
    """Return the value that a function sends first, or raise its error."""
    for _, data in stream:
        return pickle.loads(data) if data else None
    return stream.result()


def _wait_for_all(streams: list[Stream]) -> None:
    for stream in streams:
        stream.closed.wait()
    for stream in streams:
        stream.result()


def _stop_commands(_stream: Stream) -> None:
    """Let the commands remove their shared memory and the like, and then kill them."""
    spared = set(entered.tree.helper_pids() if entered.tree else ())
    signal_trees([], signal.SIGTERM, spared=spared)
    deadline = time.monotonic() + STOP_S
    while {*descendants_of(os.getpid())} - spared and time.monotonic() < deadline:
        time.sleep(0.01)
    signal_trees([], signal.SIGKILL, spared=spared)


def _listen(stream: Stream, address: str) -> None:
    with socket.create_server((address, 0), backlog=socket.SOMAXCONN) as server:
        stream.send(VALUE, pickle.dumps(server.getsockname()[1]))
        stream.closed.wait()


def _reach(_stream: Stream, address: str, port: int) -> str:
    try:
        socket.create_connection((address, port), REACH_S).close()
    except OSError as error:
        return str(error.strerror or error)
    return ""
