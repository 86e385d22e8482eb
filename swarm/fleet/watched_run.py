"""Stops the command of a service or schedule when it opens a file that was not sent."""

from __future__ import annotations

import contextlib
import errno
import os
import select
import shlex
import signal
import socket
import stat
import threading
from collections.abc import Callable, Container, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import ClassVar, final

from swarm.exec.isolation.usage import children_of, process_tree
from swarm.fleet.unsent_files import SEALED, UnsentFiles
from swarm.trees.walk import listed
from swarm.workspace import opens
from swarm.workspace.gate import gives_privileges
from swarm.workspace.manifest import WITHHELD


@final
class WatchedRun:
    """One run of a command. Only the command has the filter, so a thread of this process can answer it.

    Args:
        folder: the lasting folder.
        spared: the children of this process that are not the command's.
        say: takes a line for the log.

    Attributes:
        failure: why the command was killed, "" if it was not.
        must_repeat: whether it was killed to run again without the filter.
    """

    _why_unwatched: ClassVar[str] = ""

    def __init__(self, folder: Path, spared: Container[int], say: Callable[[str], object]) -> None:
        self._unsent, self._spared, self._say = UnsentFiles(folder), spared, say
        self.failure, self.must_repeat = "", False

    @contextlib.contextmanager
    def watching(self, variables: Mapping[str, str]) -> Iterator[Callable[[], None] | None]:
        """Enclose the run, and give the ``preexec_fn`` of its command."""
        if not self._unsent:
            yield None
            return
        if variables.get(opens.WATCH_VARIABLE) == "0":
            self._do_without(f"{opens.WATCH_VARIABLE} is 0")
        own, theirs = socket.socketpair()
        thread = threading.Thread(target=self._serve, args=(own,), name="swarm-files", daemon=True)
        thread.start()
        try:
            yield partial(self._in_child, theirs)
        finally:
            theirs.close()
            thread.join()
            own.close()
            if self._why_unwatched:
                self._unsent.keep_writes()

    def _in_child(self, line: socket.socket) -> None:
        if not self._why_unwatched:
            try:
                socket.send_fds(line, [b"."], [listener := opens.install_filter(os.getppid())])
            except OSError as error:
                line.sendall(str(error.strerror).encode())
            else:
                os.close(listener)
                return
        if not opens.obey_modes():
            os.write(2, b"root could read zeros for files that were not sent; run the node as another user\n")
            os._exit(1)

    def _serve(self, line: socket.socket) -> None:
        reason, descriptors, _, _ = socket.recv_fds(line, 1024, 1)
        if not descriptors:
            self._do_without(reason.decode())
            return
        try:
            listener, ready = opens.Listener(descriptors[0], opens.read_memory), select.poll()
            ready.register(listener.descriptor, select.POLLIN)
            ready.register(line, select.POLLIN)
            while ready.poll() == [(listener.descriptor, select.POLLIN)]:
                listener.answer(self._judge)
        finally:
            os.close(descriptors[0])

    def _do_without(self, reason: str) -> None:
        if reason and not self._why_unwatched:
            WatchedRun._why_unwatched = reason
            names = [*[name for name, one in self._unsent.entries.items() if one.size], *self._unsent.sealed]
            self._say(f"opens are not watched ({reason}); not sent, and unreadable: {listed(names)}")

    def _judge(self, request: opens.Request | None) -> int:
        # Where the path cannot be read, the mode of a placeholder refuses the call.
        if request is not None and request.action != opens.REMOVE and not request.flags & os.O_PATH:
            with contextlib.suppress(OSError):  # the call itself gets that error
                self._check_sealed(request)
                self._check(request)
        if not (self.failure or self.must_repeat):
            return 0
        for root in [pid for pid in children_of(os.getpid()) if pid not in self._spared]:
            for pid in process_tree(root):
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
        return errno.EIO

    def _check(self, request: opens.Request) -> None:
        path, flags = Path(request.path), request.flags
        status = path.stat()
        if (
            request.action == opens.RUN
            and gives_privileges(request.path, status)
            and opens.may_gain_privileges()
        ):
            self._do_without(f"{request.given} is setuid, so the command starts again")
            self.must_repeat = True
        is_refused = flags & os.O_DIRECTORY or (flags & os.O_EXCL and flags & os.O_CREAT)
        if is_refused or not self._unsent.is_placeholder(status):
            return
        name = self._unsent.origin(self._name_of(path), status.st_size)
        if flags & os.O_TRUNC or flags & (os.O_ACCMODE | os.O_APPEND) == os.O_WRONLY | os.O_APPEND:
            os.truncate(path, 0)
            path.chmod(self._unsent.entries[name].mode & 0o777 | 0o600)
            if not flags & os.O_TRUNC:
                self._say(f"{name!r} was not sent, so on this node it has only what is appended")
        else:
            self._fail(name, name)

    def _check_sealed(self, request: opens.Request) -> None:
        name = self._name_of(Path(request.path)) if self._unsent.sealed else ""
        for folder in [one for one in self._unsent.sealed if f"{name}/".startswith(f"{one}/")]:
            is_unknown = name == folder or not (request.flags & os.O_WRONLY or os.path.lexists(request.path))
            if is_unknown and stat.S_IMODE((self._unsent.folder / folder).stat().st_mode) == SEALED:
                self._fail(name, folder)

    def _fail(self, name: str, listed_as: str) -> None:
        reason = WITHHELD.get(self._unsent.entries[listed_as].state, "not in the snapshot")
        text = f"needs {name!r}, which was not sent ({reason}); to send it, add --with {shlex.quote(name)}"
        self.failure = self.failure or text.encode(errors="backslashreplace").decode()

    def _name_of(self, path: Path) -> str:
        return os.path.relpath(os.path.realpath(path), self._unsent.folder)
