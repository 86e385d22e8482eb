"""Answers the import hooks of an executor and its children, and remembers the imports that failed."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import traceback
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.calls.child_processes import call_namespaces
from swarm.exec.runtime.client_requests import ask_client
from swarm.exec.runtime.current import current
from swarm.exec.runtime.packages.env_cache import EnvironmentFailed, full_disk_explained
from swarm.exec.runtime.packages.import_hook import (
    ARRIVED,
    EXECUTORS,
    FOR_SWARM,
    PIPES_VARIABLE,
    REQUESTS,
    ImportHook,
)
from swarm.exec.runtime.packages.node_wheels import NodeWheels
from swarm.exec.runtime.packages.recipe import Recipe
from swarm.exec.runtime.progress_reporting import note
from swarm.packages.catalog import MODULE_TOPIC, PACKAGES_TOPIC
from swarm.packages.locks import Wheel
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Failure
from swarm.wire.live import WARNING
from swarm.wire.messages import ERROR_FUNCTION, ERROR_TASK
from swarm.workspace.errors import ClientGone, ClientRefused

_OF_THE_WAY: Final = ("cryptography", "trio.", "swarm.client", "swarm.net")
"""The way to the client needs these, so it cannot be used while one of them is being imported."""
_REASON_MAX: Final = 1000


class Detached(EnvironmentFailed):
    """No client is there to send a package."""


def ask_for(topic: str, fields: list[object], label: str) -> bytes:
    """Return the client's answer to a request of `swarm.packages.catalog`; raises EnvironmentFailed."""
    try:
        answer = ask_client(topic, pack([os.environ.get(NODE_VARIABLE, ""), *fields]), label)
    except ClientGone as error:
        raise Detached(str(error)) from None
    except ClientRefused as error:
        raise EnvironmentFailed(str(error)) from None
    if not answer:
        raise Detached("the work runs without the program that submitted it")
    return answer


def is_for_client(_module: str) -> bool:
    """Return whether the import in progress is part of loading the way to the client."""
    frames = [frame for frame, _ in traceback.walk_stack(sys._getframe())]  # noqa: SLF001 - documented
    loading = [str(one.f_globals.get("__name__")) for one in frames if one.f_code.co_name == "<module>"]
    return any([one.startswith(_OF_THE_WAY) for one in loading])


@final
class LateImports:
    """Serves one executor from a thread; OSError if its pipe cannot be made.

    Args:
        prefix: of its virtual environment.
        recipe: of the same.
        wheels: gets them.
        folder: for the pipes; it is made.

    Attributes:
        hook: that of the executor itself.
        is_tied: whether the executor's modules are right only for the present job.
    """

    def __init__(self, prefix: Path, recipe: Recipe, wheels: NodeWheels, folder: Path) -> None:
        self._prefix = prefix
        self._own = recipe.own
        self._wheels = wheels
        self._folder = folder
        self._node = os.environ.get(NODE_VARIABLE, "this node")
        self._answers: dict[str, str] = {}
        self._unfit: dict[str, str] = {}
        self._cures: dict[str, str] = {}
        self._kept: dict[str, str] = {}
        self._said: set[str] = set()
        self._lasting: list[str] = []
        self._is_own_request = True
        self.is_tied = False
        self._thread = threading.Thread(
            target=self._serve, args=(self._open(),), name="swarm-imports", daemon=True
        )
        os.environ[PIPES_VARIABLE] = str(folder)
        self.hook: Final = ImportHook(str(prefix), self._is_exempt)
        self._settings = self.hook.settings
        if differing := self._settings["differing"]:
            versions = ", ".join([f"{name} {version}" for name, version in sorted(differing.items())])
            self._lasting.append(f"{self._node} keeps its own {versions}, for the packages installed on it")
        self._answering = threading.RLock()
        # The thread imports modules, and a child that was forked meanwhile would wait for their locks.
        os.register_at_fork(
            before=lambda: self._answering.acquire(),  # noqa: PLW0108 - a child has another lock
            after_in_parent=lambda: self._answering.release(),  # noqa: PLW0108
            after_in_child=lambda: setattr(self, "_answering", threading.RLock()),
        )
        self._thread.start()

    def _open(self) -> int:
        for link in (self._prefix / EXECUTORS).iterdir():
            with contextlib.suppress(OSError, ValueError):
                _unlink_if_ended(link)
        (self._prefix / EXECUTORS / str(os.getpgrp())).symlink_to(self._folder)
        self._folder.mkdir(parents=True, exist_ok=True)
        os.mkfifo(self._folder / REQUESTS, 0o600)
        return os.open(self._folder / REQUESTS, os.O_RDWR)

    def begin_job(self) -> None:
        """Let the next job ask again, and tell it what the modules that are loaded have done without."""
        self._said = set(self._lasting)
        self._answers = {}
        for text in self._lasting:
            note(WARNING + text)

    def explained(self, failure: Failure) -> Failure:
        """Return a task's failure; one for which the task moves on, if this node cannot load its package."""
        text = f"{failure.message}\n{failure.traceback}"
        if failure.kind not in (ERROR_TASK, ERROR_FUNCTION) or (failure.status and "Error" not in text):
            return failure
        for words, why in list(self._unfit.items()):
            if words in text:
                return Failure(ERROR_TASK, "EnvironmentFailed", why, "", failure.pickled, failure.status)
        message = "; ".join(
            [failure.message, *[cure for words, cure in self._cures.items() if words in text]]
        )
        return failure.with_message(message)

    def _is_exempt(self, module: str) -> bool:
        frames = [frame for frame, _ in traceback.walk_stack(sys._getframe())]  # noqa: SLF001 - documented
        names = [str(frame.f_globals.get("__name__")) for frame in frames]
        if module in self._settings["editable"] and "importlib" not in names:
            # pickle looks for the modules of what came by value, and must not find a second copy.
            carried = [*call_namespaces().modules, *[kind.__module__ for kind in call_namespaces().classes]]
            if any([name.partition(".")[0] == module for name in carried]):
                return True
        return threading.current_thread() is self._thread or is_for_client(module)

    def _serve(self, descriptor: int) -> None:
        with contextlib.suppress(OSError), os.fdopen(descriptor, "rb") as requests:  # a task may close it
            for line in requests:
                pipe, verb, name, text, *_ = [*line[:-1].decode(errors="ignore").split(" ", 3), "", "", ""]
                self._is_own_request = pipe.startswith(f"{os.getpid()}.")
                try:
                    with self._answering:
                        answer = self._answer(verb, name, text)
                except Exception as error:  # else the import would wait for ever
                    answer = self._refused(name, error)
                with contextlib.suppress(OSError):  # the process has ended
                    flags = os.O_WRONLY | os.O_NONBLOCK
                    with os.fdopen(os.open(self._folder / pipe, flags), "wb", 0) as reply:
                        reply.write(f"{answer}\n".encode(errors="replace"))

    def _answer(self, verb: str, name: str, text: str) -> str:
        if verb in ("import", "distribution"):
            key = f"{verb} {name} {text}"
            if key not in self._answers:
                self._answers[key] = self._bring(name, verb == "import", text == FOR_SWARM)
            return self._answers[key]
        top = name.partition(".")[0]
        if verb == "kept":
            self.is_tied |= self._is_own_request
            self._warn(f"{self._node} keeps its own {name}, for its {text}")
        elif verb == "unloadable" and text:
            cure = "install what it needs on the node, or use a build of the package that does without"
            self._unfit[text] = f"{top} cannot be loaded ({text}); {cure}"
            if name == top:  # a package may try extensions that fail on the client too
                self._warn(f"on {self._node}, {self._unfit[text]}")
        elif text and (replaced := sorted(self._arrived() & self._own.keys())):
            cure = f"write `import {top}` in your code, so that the node keeps its own"
            self._cures[text] = f"if the node's {top} does not work with your {', '.join(replaced)}, {cure}"
        return "+"

    def _arrived(self) -> set[str]:
        return {path.name for path in (self._prefix / ARRIVED).iterdir()}

    def _bring(self, name: str, is_module: bool, is_for_swarm: bool) -> str:
        from swarm.exec.runtime.packages.building import add  # most executors find all installed

        names: list[str] = self._settings["pending"][name] if is_module else [name]
        try:
            with full_disk_explained():
                if is_module and name in self._settings["editable"]:
                    self.is_tied |= self._is_own_request  # the user may edit it
                    current.has_late_source = True
                    archives = self._ask(MODULE_TOPIC, [name], f"module {name}")
                    return "+" + os.pathsep.join(map(str, self._wheels.unpacked(archives)))
                if wanted := sorted({*names} - self._arrived() - self._kept.keys()):
                    fields = [wanted, self._settings["fixed"] | self._kept, sorted(self._arrived())]
                    wheels = self._ask(PACKAGES_TOPIC, fields, f"package {wanted[0]}")
                    add(self._prefix, wheels, self._wheels, self._prefix / "bin/python")
        except EnvironmentFailed as error:
            self.is_tied |= self._is_own_request and isinstance(error, Detached)
            if not {*names} <= self._own.keys():
                # The node runs swarm without it, so it is an optional import and no concern of the user.
                return f"-{_reason_of(name, error)}" if is_for_swarm else self._refused(name, error)
            self._keep({*names}, _reason_of(name, error))
        return "+"

    def _ask(self, topic: str, fields: list[Any], label: str) -> list[Wheel]:
        rows: Any = unpack_untrusted(ask_for(topic, fields, label))
        return [Wheel(*row) for row in rows]

    def _keep(self, names: set[str], why: str) -> None:
        from swarm.exec.runtime.packages.kept_versions import with_dependencies  # likewise

        self._kept |= with_dependencies(names, self._own)
        for name in sorted(names & self._own.keys()):
            self._warn(f"{self._node} uses its own {name} {self._own[name][0]}: {why}")

    def _refused(self, name: str, error: Exception) -> str:
        reason = _reason_of(name, error)
        if not isinstance(error, Detached):  # else no other node has it either
            self._unfit[f"No module named {name!r}"] = reason
        self._warn(f"{name} cannot be imported on {self._node}: {reason}")
        return f"-{reason}"

    def _warn(self, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            self._lasting += [text] * self._is_own_request
            note(WARNING + text)


def _reason_of(module: str, error: Exception) -> str:
    if isinstance(error, Detached):
        return f"it was not sent ahead, and {error}; write `import {module}` in the script or function"
    return " ".join((str(error) or repr(error)).split())[:_REASON_MAX]


def _unlink_if_ended(link: Path) -> None:
    """Remove the link of a process group that is gone, or is this one; a sandbox hides other folders."""
    with contextlib.suppress(ProcessLookupError):
        if os.getpgid(int(link.name)) != os.getpgrp():
            return
    link.unlink()
