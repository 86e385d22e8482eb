"""Stops the command of a service or schedule when it needs a file that was not sent."""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import tempfile
import threading
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TypeVar, final

from swarm.exec.isolation.killing import kill_descendants
from swarm.fleet.unsent_files import UnsentFiles
from swarm.trees.walk import listed
from swarm.workspace import opens
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.manifest import manifest_untrusted
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import fork_server, receive, send

T = TypeVar("T")


@final
class WatchedRun:
    """One run of a command. A child of this process traces it, and sends what the user is to hear.

    Args:
        folder: the lasting folder.
        manifest: the file with that of the snapshot.
        mark: a file whose existence says that the command starts a setuid program.
        spared: the children of this process that are not the command's; the tracer is added while it runs.
        warn: takes a line for the user.
    """

    def __init__(
        self, folder: Path, manifest: Path, mark: Path, spared: list[int], warn: Callable[[str], object]
    ) -> None:
        self._folder, self._manifest, self._mark = folder, manifest, mark
        self._spared, self._tell = spared, warn
        self._failure, self._must_repeat, self._has_warned = "", False, False
        self._to_parent: socket.socket | None = None

    def run(self, command: Callable[[Callable[[], None] | None], T], variables: Mapping[str, str]) -> T:
        """Call `command` with the ``preexec_fn`` for a process with some variables, and return its result.

        Raises:
            FileUnavailable: it was killed.
        """
        with tempfile.TemporaryDirectory() as scratch:
            entries = manifest_untrusted(self._manifest.read_bytes()).entries
            unsent = UnsentFiles(self._folder, entries, Path(scratch), self._warn)
            del entries
            if unsent.absent and not self._obstacle(variables):
                result = self._run_traced(command, unsent)
                if self._failure:
                    raise FileUnavailable(self._failure)
                if not self._mark.exists():
                    return result
        self._do_without(unsent, self._obstacle(variables))
        return command(None)

    def _obstacle(self, variables: Mapping[str, str]) -> str:
        if variables.get(opens.WATCH_VARIABLE) == "0":
            return f"{opens.WATCH_VARIABLE} is 0"
        try:
            opens.check_support()
        except OSError as error:
            return str(error.strerror)
        return "it starts a setuid program or a debugger" if self._mark.exists() else ""

    def _run_traced(self, command: Callable[[Callable[[], None]], T], unsent: UnsentFiles) -> T:
        (to_tracer, to_command), (events, to_parent) = socket.socketpair(), socket.socketpair()
        tracer = fork_server(partial(self._serve, unsent), to_command, to_parent)
        self._spared.append(tracer)
        thread = threading.Thread(target=self._relay, args=(events,), daemon=True)
        thread.start()
        with to_tracer, events:
            try:
                return command(partial(_install, to_tracer, tracer))
            finally:
                to_tracer.shutdown(socket.SHUT_WR)
                thread.join()
                os.waitpid(tracer, 0)
                self._spared.remove(tracer)

    def _relay(self, events: socket.socket) -> None:
        with contextlib.suppress(EOFError):
            while True:
                if isinstance(event := receive(events), str):
                    self._tell(event)
                else:
                    self._failure = str(event)

    def _serve(self, unsent: UnsentFiles, to_command: socket.socket, to_parent: socket.socket) -> None:
        self._to_parent, refusal = to_parent, None
        self._spared.append(os.getpid())
        pid = receive(to_command)
        tracer = Tracer(partial(self._judge, unsent))
        tracer.pass_libraries(str(self._folder), str(self._folder.resolve()))
        try:
            tracer.attach(pid)
        except OSError as error:
            refusal = error
        send(to_command, refusal)
        while True:
            self._do_without(unsent, receive(to_command))

    def _warn(self, text: str) -> None:
        if self._to_parent is None:
            self._tell(text)
        else:
            send(self._to_parent, text)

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
            if obstacle := request.obstacle():
                self._mark.touch()
                self._must_repeat = True
                self._warn(f"starting again, as {obstacle}")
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
        if self._failure and self._to_parent is not None:
            send(self._to_parent, FileUnavailable(self._failure))
        kill_descendants(os.getppid(), self._spared)
        return -errno.EIO


def _install(line: socket.socket, tracer: int) -> None:
    opens.allow_tracer(tracer)
    send(line, os.getpid())
    try:
        if refusal := receive(line):
            raise refusal
        opens.install_filter(opens.ALL_ACTIONS)
    except OSError as error:
        send(line, str(error.strerror))
