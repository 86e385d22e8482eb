"""A build with the real distcc client, to which the mesh looks like one large server.

distcc calls a small relay in place of ssh, which hands its two sockets to the gateway. The gateway reads the
request whole, and submits it as a task to a node that has an equal compiler. distcc keeps the parsing of
options, preprocessing and pump mode.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import weakref
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any, Final, final

from swarm.client.jobs.futures import Future
from swarm.client.mesh import Mesh
from swarm.client.node_calls import call_on
from swarm.client.node_rows import why_not_callable
from swarm.core.errors import ConfigError, SwarmError
from swarm.errors import ConnectionLost, TaskCancelled
from swarm.tools.agents import in_thread
from swarm.tools.commands import write_all
from swarm.tools.compilers import SOCKET_VARIABLE, Compiler, find_equal, identify, wrapped_path
from swarm.tools.distccd import Request, compile_file, has_succeeded, read_request
from swarm.tools.programs import install_line, shell_status, write_script

HERE: Final = ""
"""In place of a node's name."""
REQUESTS_MAX: Final = 200
LOOK_S: Final = 1.0
ASK_S: Final = 4.0
SILENT_S: Final = 8.0
"""After which a mesh that does not answer has no nodes; the session may be moving to another node."""
START_S: Final = 5.0
"""A node that is too busy with other work to start a file for so long is avoided for `AVOID_S`."""
AVOID_S: Final = 30.0

_RELAY: Final = """import _socket, sys
link = _socket.socket(_socket.AF_UNIX)
link.connect(sys.argv[1])
both = (0).to_bytes(4, sys.byteorder) + (1).to_bytes(4, sys.byteorder)
link.sendmsg([b"!"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, both)])
link.recv(1)
"""
_DISTCC: Final = """\
case " $* " in *" -c "*) printf '%s\\n' "$*" >>{calls};; esac
case " $* " in *" -gsplit-dwarf"*) export DISTCC_HOSTS=localhost;; esac
exec {distcc} "$@"
"""
"""Stands in front of distcc, which tells nobody what it keeps local, and does not bring back `.dwo` files."""
_LOCAL_OPTION: Final = re.compile(
    r"(?<= )(-m(arch|tune|cpu)=native|--coverage|-ftest-coverage|-fprofile-(arcs|generate|use|correction)"
    r"|-gsplit-dwarf|-specs=|-x)"
)


@final
class Gateway:
    """Gives each request to the least loaded node with an equal compiler, else to this host's `distccd`.

    Args:
        mesh: None if none can be reached.
        nodes: the ids of the nodes to use; None for all, including those that join.
        say: takes a line for the user.

    Attributes:
        compiled: how many files each node has compiled, by name.
    """

    def __init__(
        self, mesh: Mesh | None, nodes: Collection[str] | None, say: Callable[[str], object]
    ) -> None:
        self.compiled: Final = Counter[str]()
        self._mesh = mesh
        self._chosen = nodes
        self._say = say
        self._changed = threading.Condition()
        self._identifying = threading.Lock()
        self._local = threading.Semaphore(os.cpu_count() or 1)
        self._nodes: dict[str, dict[str, Any]] = {}
        self._compilers: dict[str, Compiler | None] = {}
        self._paths: dict[tuple[str, Compiler], str | None] = {}  # None while the node is asked, "" for none
        self._load = Counter[str]()
        self._avoided_until = dict[str, float]()
        self._futures: dict[str, weakref.WeakSet[Future[Any]]] = {}
        self._answered_at = time.monotonic()
        self._said: set[str] = set()
        if mesh is not None:
            self._look(mesh)
            in_thread(self._keep_looking, mesh)

    def serve(self, server: socket.socket) -> None:
        """Answer the relays that connect, until the socket is closed."""
        while True:
            in_thread(self._answer, server.accept()[0])

    def summary(self) -> str:
        """Return how many files were compiled where."""
        total = self.compiled.total()
        places = [f"{count} on {name}" for name, count in sorted(self.compiled.items()) if name != HERE]
        if self.compiled[HERE]:
            places.append(f"{self.compiled[HERE]} locally")
        return f"compiled {total} file{'s' * (total != 1)}" + (f": {', '.join(places)}" if places else "")

    def _answer(self, link: socket.socket) -> None:
        with link, contextlib.ExitStack() as stack, contextlib.suppress(EOFError, ValueError):
            source, target = socket.recv_fds(link, 1, 2)[1]
            stack.callback(os.close, target)
            os.set_blocking(source, True)
            place, response = self._compile(read_request(stack.enter_context(os.fdopen(source, "rb"))))
            if has_succeeded(response):
                with self._changed:
                    self.compiled[place] += 1
            write_all(target, response)

    def _compile(self, request: Request) -> tuple[str, bytes]:
        with self._identifying:
            if request.compiler not in self._compilers:
                self._compilers[request.compiler] = identify(request.compiler)
        compiler = self._compilers[request.compiler]
        while compiler and (node := self._take_node(compiler, Path(request.compiler).name)):
            try:
                if response := self._compile_on(node, self._paths[node["id"], compiler] or "", request):
                    return node["name"], response
            finally:
                with self._changed:
                    self._load[node["id"]] -= 1
                    self._changed.notify_all()
        if os.environ.get("DISTCC_FALLBACK") == "0":
            self._say_once(f"no node can run {compiler or request.compiler}, and DISTCC_FALLBACK is 0")
            return HERE, b""
        with self._local:
            return HERE, compile_file(request.compiler, request.head, request.rest)[0]

    def _take_node(self, compiler: Compiler, name: str) -> dict[str, Any] | None:
        """Wait for a node with room, which has one file in reserve for each core; None if no node is left."""
        with self._changed:
            while True:
                nodes = [
                    row
                    for key, row in self._nodes.items()
                    if self._avoided_until.get(key, 0) < time.monotonic()
                ]
                for node in [row for row in nodes if (row["id"], compiler) not in self._paths]:
                    self._paths[node["id"], compiler] = None
                    in_thread(self._probe, node, compiler, name)
                nodes = [row for row in nodes if self._paths[row["id"], compiler] != ""]
                if not nodes:
                    return None
                ready = [row for row in nodes if self._paths[row["id"], compiler]]
                best = min(
                    ready,
                    key=lambda row: (self._load[row["id"]] // row["cores"], -row["speed"]),
                    default=None,
                )
                if best and self._load[best["id"]] < 2 * best["cores"]:
                    self._load[best["id"]] += 1
                    return best
                self._changed.wait(LOOK_S)

    def _probe(self, node: dict[str, Any], compiler: Compiler, name: str) -> None:
        assert self._mesh is not None, "it has nodes"
        try:
            path, reason = self._mesh.submit(call_on(node, "survey", find_equal, compiler, name)).result()
        except (TaskCancelled, ConnectionLost):  # the build has ended before the node answered
            path, reason = None, ""
        except SwarmError as error:
            path, reason = None, str(error).partition("\n")[0]
        if reason:
            self._say_once(f"left out {node['name']}: {reason}")
        with self._changed:
            self._paths[node["id"], compiler] = path or ""
            self._changed.notify_all()

    def _compile_on(self, node: dict[str, Any], path: str, request: Request) -> bytes:
        """Return a node's response; b"" if it gives none, and it is then avoided for a while."""
        assert self._mesh is not None, "it has nodes"
        future, reason = None, ""
        ask_at = time.monotonic() + START_S
        try:
            pinned = self._mesh.options(name="compile", tags=[f"id={node['id']}"])
            future = pinned.submit(compile_file, path, request.head, request.rest)
            own = self._futures.setdefault(node["id"], weakref.WeakSet())
            with self._changed:
                own.add(future)
            while node["id"] in self._nodes and not reason:
                with contextlib.suppress(TimeoutError):
                    response, reason = future.result(LOOK_S)
                    if response:
                        return bytes(response)
                if not reason and time.monotonic() > ask_at:
                    ask_at = time.monotonic() + START_S
                    reason = "" if self._is_working(own) else "it is busy with other work"
        except SwarmError as error:
            reason = str(error).partition("\n")[0]
        self._say_once(f"left out {node['name']}: {reason or 'it is lost or paused'}")
        self._avoided_until[node["id"]] = time.monotonic() + AVOID_S * bool(reason)
        if future is not None:
            in_thread(future.cancel)
        return b""

    def _is_working(self, futures: Collection[Future[Any]]) -> bool:
        """Return whether a node runs one of its files; if the mesh does not say, `_look` finds out why."""
        with self._changed:
            unfinished = [future for future in futures if not future.done()]
        states: list[bool] = []
        in_thread(
            lambda: states.append(any([future.running() or future.done() for future in unfinished]))
        ).join(ASK_S)
        return not unfinished or all(states)

    def _keep_looking(self, mesh: Mesh) -> None:
        while True:
            time.sleep(LOOK_S)
            self._look(mesh)

    def _look(self, mesh: Mesh) -> None:
        try:
            rows = mesh.call("nodes", timeout=ASK_S)
            self._answered_at = time.monotonic()
        except (SwarmError, TimeoutError):
            if time.monotonic() < self._answered_at + SILENT_S:
                return
            rows = []
        nodes = {
            row["id"]: {**row, "cores": max(1, int(row["slots"])), "speed": row["speed"] or 0}
            for row in rows
            if (self._chosen is None or row["id"] in self._chosen) and not why_not_callable(mesh, row)
        }
        with self._changed:
            self._nodes = nodes
            self._changed.notify_all()

    def _say_once(self, line: str) -> None:
        with self._changed:
            if line not in self._said:
                self._said.add(line)
                self._say(line)


def run_build(gateway: Gateway, words: Sequence[str], cache: Path, is_pumping: bool) -> tuple[int, str]:
    """Run a command whose compilers use a gateway; return its exit code and a line about what went where.

    Args:
        gateway: takes the requests.
        words: the command.
        cache: a folder for the wrappers of compilers.
        is_pumping: use distcc's pump mode.

    Raises:
        ConfigError: distcc or the command is not installed.
    """
    pump = shutil.which("distcc-pump") or shutil.which("pump")
    distcc = shutil.which("distcc")
    if not distcc or (is_pumping and not pump):
        package = "distcc-pump" if is_pumping else "distcc"
        raise ConfigError(f"{package} is not installed on this computer; run `{install_line(package)}`")
    if not shutil.which(words[0]):
        raise ConfigError(f"{words[0]!r} is no command; try `swarm cc make -j16`")
    with tempfile.TemporaryDirectory(prefix="swarm-cc") as folder, socket.socket(socket.AF_UNIX) as server:
        address = f"{folder}/socket"
        server.bind(address)  # the folder is private
        server.listen(REQUESTS_MAX)
        in_thread(gateway.serve, server)
        relay = shlex.join([sys.executable, "-ISc", _RELAY, address])
        calls = Path(folder, "calls")
        calls.touch()
        script = _DISTCC.format(calls=shlex.quote(str(calls)), distcc=shlex.quote(distcc))
        write_script(Path(folder, "distcc"), script)
        environment = {
            "DISTCC_PAUSE_TIME_MSEC": "20",  # between looks for a free local slot; the default is a second
            **os.environ,
            SOCKET_VARIABLE: address,
            "PATH": os.pathsep.join([folder, wrapped_path(cache)]),
            "DISTCC_DIR": folder,
            "DISTCC_SSH": str(write_script(Path(folder, "relay"), f"exec {relay}\n")),
            "DISTCC_HOSTS": f"@mesh/{REQUESTS_MAX},lzo" + (",cpp" if is_pumping else ""),
        }
        if is_pumping:  # pump puts distcc's folder, which has the real compilers, in front of the wrappers
            words = [str(pump), "env", f"PATH={environment['PATH']}", *words]
        with subprocess.Popen(words, env=environment) as build:
            try:
                code = build.wait()
            except KeyboardInterrupt:
                build.terminate()
                build.wait()
                raise
        reason = _why_local(calls.read_text(errors="replace"), is_idle=not code and not gateway.compiled)
    return shell_status(code), "; ".join(filter(None, [gateway.summary(), reason]))


def _why_local(calls: str, is_idle: bool) -> str:
    """Return why files did not reach the gateway, with the cure, given distcc's arguments line by line."""
    options = [found[0] for found in map(_LOCAL_OPTION.search, calls.splitlines()) if found]
    if options:
        option = options[0]
        cure = "name the processor in place of `native`" if "native" in option else "leave it out"
        return f"{len(options)} stayed here, because distcc cannot distribute {option}; {cure}"
    if not is_idle:
        return ""
    if calls:
        return "distcc kept all files here; DISTCC_VERBOSE=1 shows why"
    return (
        "nothing needed compiling, or the build calls its compiler by an absolute path. Then use "
        'CC="distcc /usr/bin/cc", or in a CMake build folder run '
        "`cmake -DCMAKE_C_COMPILER_LAUNCHER=distcc -DCMAKE_CXX_COMPILER_LAUNCHER=distcc .`"
    )
