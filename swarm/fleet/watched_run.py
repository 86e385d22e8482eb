"""Stops the command of a service or schedule when it needs a file that was not sent."""

from __future__ import annotations

import array
import contextlib
import errno
import os
import select
import signal
import socket
import tempfile
import threading
from collections.abc import Callable, Container, Mapping
from functools import partial
from pathlib import Path
from typing import TypeVar, final

from swarm.exec.isolation.usage import children_of, process_tree
from swarm.fleet.unsent_files import UnsentFiles
from swarm.trees.walk import listed
from swarm.workspace import opens
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.manifest import manifest_untrusted

T = TypeVar("T")


@final
class WatchedRun:
    """One run of a command. Only the command has the filter, so a thread of this process can answer it.

    Args:
        folder: the lasting folder.
        manifest: the file with that of the snapshot.
        mark: a file whose existence says that the command starts a setuid program.
        spared: the children of this process that are not the command's.
        warn: takes a line for the user.
    """

    def __init__(
        self, folder: Path, manifest: Path, mark: Path, spared: Container[int], warn: Callable[[str], object]
    ) -> None:
        self._folder, self._manifest, self._mark = folder, manifest, mark
        self._spared, self._warn = spared, warn
        self._failure, self._must_repeat, self._has_warned = "", False, False

    def run(self, command: Callable[[Callable[[], None] | None], T], variables: Mapping[str, str]) -> T:
        """Call `command` with the ``preexec_fn`` for a process with some variables, and return its result.

        Raises:
            FileUnavailable: it was killed.
        """
        is_off = variables.get(opens.WATCH_VARIABLE) == "0"
        with tempfile.TemporaryDirectory() as scratch:
            entries = manifest_untrusted(self._manifest.read_bytes()).entries
            unsent = UnsentFiles(self._folder, entries, Path(scratch), self._warn)
            del entries
            if unsent.absent and not (is_off or self._mark.exists()):
                own, theirs = socket.socketpair()
                thread = threading.Thread(target=self._serve, args=(own, unsent), daemon=True)
                thread.start()
                try:
                    result = command(partial(_install, theirs))
                finally:
                    theirs.close()
                    thread.join()
                    own.close()
                if self._failure:
                    raise FileUnavailable(self._failure)
                if not self._must_repeat:
                    return result
        self._do_without(unsent, f"{opens.WATCH_VARIABLE} is 0" if is_off else "it starts a setuid program")
        return command(None)

    def _serve(self, line: socket.socket, unsent: UnsentFiles) -> None:
        reason, descriptors, _, _ = socket.recv_fds(line, 1024, 1)
        if not descriptors:
            self._do_without(unsent, reason.decode())
            return
        try:
            listener, ready = opens.Listener(descriptors[0], opens.read_memory), select.poll()
            ready.register(listener.descriptor, select.POLLIN)
            ready.register(line, select.POLLIN)
            while ready.poll() == [(listener.descriptor, select.POLLIN)]:
                listener.answer(partial(self._judge, unsent))
        finally:
            os.close(descriptors[0])

    def _do_without(self, unsent: UnsentFiles, reason: str) -> None:
        if reason and unsent.absent and not self._has_warned:
            self._has_warned = True
            names = [
                f"{folder}/{last}".lstrip("/") for folder, some in unsent.absent.items() for last in some
            ]
            self._warn(
                f"the command cannot be watched ({reason}), so it finds no {listed(names)}; "
                "add --with for those that it needs"
            )

    def _judge(self, unsent: UnsentFiles, request: opens.Request | None) -> int | None:
        if request is None:
            self._do_without(unsent, "a process hides its memory")
            return None
        try:
            if request.action == opens.RUN and opens.needs_privileges(request.path):
                self._mark.touch()
                self._must_repeat = True
                self._warn(f"starting again, as {request.given} is setuid")
            elif not (self._failure or self._must_repeat):
                return unsent.answer(request)
        except FileUnavailable as error:
            self._failure = str(error)
        except (FileNotFoundError, ProcessLookupError):  # the caller has died
            return -errno.EIO
        except OSError as error:
            self._failure = (
                f"uses {request.given or '.'!r}, which was not sent in full and cannot be shown "
                f"({error.strerror}); add --with for the files that are named as not sent"
            )
        for root in [pid for pid in children_of(os.getpid()) if pid not in self._spared]:
            for pid in process_tree(root):
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
        return -errno.EIO


def _install(line: socket.socket) -> None:
    try:
        listener = opens.install_filter(os.getppid(), opens.ALL_ACTIONS)
    except OSError as error:
        line.sendall(str(error.strerror).encode())
    else:
        # `socket.send_fds` imports a module, and nobody would answer that open yet.
        line.sendmsg([b"."], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [listener]))])
        os.close(listener)
