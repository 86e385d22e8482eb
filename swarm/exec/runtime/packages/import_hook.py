"""The import hook of a virtual environment: it has the executor bring a package when that is first imported.

Every Python of the environment runs a copy of this file at its start, so it imports next to nothing, and
nothing of swarm. It reaches the executor through named pipes, since sandboxes forbid Unix sockets. A request
is a line with the name of the pipe for the answer, a verb and a text. An answer is a line with ``+`` and
further entries for `sys.path`, or with ``-`` and a reason.
"""

# pathlib would double the time that Python takes to start.
# ruff: noqa: PTH100, PTH108, PTH109, PTH110, PTH120, PTH123, PTH208

from __future__ import annotations

import _imp
import marshal
import os
import site
import sys
from importlib.machinery import (
    EXTENSION_SUFFIXES,
    ExtensionFileLoader,
    FileFinder,
    ModuleSpec,
    PathFinder,
    SourceFileLoader,
    SourcelessFileLoader,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

SITE = f"lib/python3.{sys.version_info.minor}{'t' * ('t' in getattr(sys, 'abiflags', ''))}/site-packages"
SETTINGS = "swarm/settings"
METADATA = "swarm/metadata"
ARRIVED = "swarm/arrived"
"""Has a file for each distribution that is whole, with its dependencies."""
EXECUTORS = "swarm/executors"
"""Links to the folders with the pipes by process group, for children that were started without variables."""
PIPES_VARIABLE = "SWARM_IMPORT_PIPES"
REQUESTS = "requests"
FOR_SWARM = "for-swarm"
"""Follows the name of a module that only the import of swarm itself asks for."""
_LINE_SIZE_MAX = 512
"""Bytes that every system writes into a pipe at once."""

_has_started = False


def read_marshalled(prefix: str, name: str) -> Any:
    """Return the content of `SETTINGS` or `METADATA`."""
    with open(f"{prefix}/{name}", "rb") as file:
        return marshal.loads(file.read())  # noqa: S302 - the executor has written it


def start(prefix: str) -> None:
    """Set up a new Python of an environment; `site` calls this more than once, and also in the executor."""
    global _has_started  # noqa: PLW0603 - the import system belongs to the whole process
    if not _has_started and not any(
        [type(finder).__name__ == ImportHook.__name__ for finder in sys.meta_path]
    ):
        _has_started = True
        hook = ImportHook(prefix)
        for folder in hook.settings["node_sites"]:
            site.addsitedir(folder)
        hook.install()


def _request_for(name: str) -> str:
    frame: Any = sys._getframe()  # noqa: SLF001 - documented
    while frame := frame.f_back:
        if frame.f_code.co_name == "<module>" and str(frame.f_globals.get("__name__")).startswith("swarm."):
            return f"{name} {FOR_SWARM}"
    return name


class _SharedFolder:
    """The finder for a package to which several distributions add; listing it brings them all."""

    def __init__(self, path: str, parts: list[str], hook: ImportHook) -> None:
        self.path, self._parts, self._hook = path, parts, hook

    def _files(self) -> FileFinder:
        return FileFinder(
            self.path,
            (ExtensionFileLoader, EXTENSION_SUFFIXES),
            (SourceFileLoader, [".py"]),
            (SourcelessFileLoader, [".pyc"]),
        )

    def find_spec(self, name: str, target: Any = None, /) -> ModuleSpec | None:
        return self._files().find_spec(name, target)

    def iter_modules(self, prefix: str = "") -> Any:
        import pkgutil

        for name in self._parts:
            self._hook.find_spec(name, [self.path])
        return vars(pkgutil)["iter_importer_modules"](self._files(), prefix)


class ImportHook:
    """A finder of modules and distributions, just before the one for `sys.path`.

    Args:
        prefix: of the virtual environment.
        is_exempt: returns whether the import of a module that is in progress must do without the client.
        ask: takes the place of the pipes; given a verb and a text, it returns the reason for a refusal.
    """

    def __init__(
        self,
        prefix: str,
        is_exempt: Callable[[str], bool] = lambda _name: False,
        ask: Callable[[str, str], str] | None = None,
    ) -> None:
        self.ask = ask or self._ask_executor
        self.settings = read_marshalled(prefix, SETTINGS)
        self._prefix, self._site, self._is_exempt = prefix, f"{prefix}/{SITE}", is_exempt
        self._pending: dict[str, list[str]] = dict(self.settings["pending"])
        self._pipes = os.environ.get(PIPES_VARIABLE) or _pipes_of_group(prefix)
        self._path_files = self._list_path_files()
        self._absent: dict[str, Any] | None = None

    def install(self) -> None:
        """Put the environment between the standard library and the node's packages, and begin to answer."""
        last = [self._site, *self.settings["node_path"]]
        sys.path[:] = [entry for entry in sys.path if entry not in last] + last
        finders: list[Any] = sys.meta_path
        finders.insert(finders.index(PathFinder), self)
        for package in {name.rpartition(".")[0] for name in self._pending} - {""}:
            folder = f"{self._site}/{package.replace('.', '/')}"
            parts = [name for name in self._pending if name.rpartition(".")[0] == package]
            finder: Any = _SharedFolder(folder, parts, self)
            sys.path_importer_cache[folder] = finder

    def iter_modules(self, prefix: str = "") -> list[tuple[str, bool]]:
        """Return the client's top-level modules for `pkgutil`, and whether each is a package."""
        return [(prefix + name, is_package) for name, is_package in self.settings["listed"]]

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        """Bring a module if the client has it; return its spec if its loading is to be watched."""
        if name.partition(".")[0] in sys.stdlib_module_names:
            return None
        if name in self.settings["replaced"] and (kept := self._kept_spec(name)):
            return kept
        names = self._pending.get(name)
        if names and not self._is_shadowed(name, path) and not self._is_exempt(name):
            reason = "" if all(map(self._has_arrived, names)) else self.ask("import", _request_for(name))
            if not reason:
                self._pending.pop(name, None)
                self._refresh()
            elif sys._getframe(1).f_back.f_code.co_name == "_find_and_load_unlocked":  # type: ignore[union-attr]  # noqa: SLF001
                # Who only asks whether the module exists expects no exception.
                raise ModuleNotFoundError(f"No module named {name!r}: {reason}", name=name)
        spec = PathFinder.find_spec(name, path, target)
        if spec is None or spec.origin is None:
            return None
        is_sent = spec.origin.startswith(self._site)
        if is_sent and isinstance(spec.loader, ExtensionFileLoader):
            self._watch(spec, "create_module", "unloadable")
        elif path is None and (is_sent or self._is_of_node(spec.origin)):
            self._watch(spec, "exec_module", "unloadable" if is_sent else "broken")
        else:
            return None
        return spec

    def fetch(self, verb: str, text: str) -> bool:
        """Pass on another hook's request for packages; return whether they are installed now."""
        name = text.partition(" ")[0]
        names = {"import": self.settings["pending"].get(name), "distribution": [name]}.get(verb)
        if not names or name in self.settings["editable"]:
            return False
        return not self.ask(verb, text) and all(map(self._has_arrived, names))

    def _kept_spec(self, name: str) -> ModuleSpec | None:
        """Return the node's version of a module, if one that only the node has is being imported."""
        frame: Any = sys._getframe()  # noqa: SLF001 - documented
        while frame := frame.f_back:
            top = getattr(frame.f_globals.get("__spec__"), "name", "").partition(".")[0]
            is_loading = frame.f_code.co_name == "<module>" and self._is_of_node(frame.f_code.co_filename)
            if (
                is_loading
                and top
                and top not in self.settings["shared"]
                and not self._is_shadowed(name, None)
            ):
                if not self._is_exempt(name):
                    self.ask("kept", f"{name} {top}")
                return PathFinder.find_spec(name, self.settings["node_path"])
        return None

    def _has_arrived(self, distribution: str) -> bool:
        return os.path.exists(f"{self._prefix}/{ARRIVED}/{distribution}")

    def _is_of_node(self, place: str) -> bool:
        is_of_tasks = place.startswith(
            self._prefix.rsplit("/", 2)[0] + "/"
        )  # PYTHONPATH may be above the home
        return not is_of_tasks and any([place.startswith(f"{one}/") for one in self.settings["node_path"]])

    def _is_shadowed(self, name: str, path: Any) -> bool:
        """Return whether the user's own files have a module."""
        spec = PathFinder.find_spec(name, path)
        if spec is None:
            return False
        places = [spec.origin] if spec.origin else []
        if not places and name in self.settings["editable"]:
            folders = list(spec.submodule_search_locations or ())
            places = [one for one in folders if os.path.dirname(os.path.abspath(one)) != os.getcwd()]
        return any(["-packages/" not in one and not self._is_of_node(one) for one in places])

    def _list_path_files(self) -> set[str]:
        return {name for name in os.listdir(self._site) if name.endswith(".pth")}

    def _refresh(self) -> None:
        PathFinder.invalidate_caches()
        known, self._path_files = self._path_files, self._list_path_files()
        if known != self._path_files:
            site.addsitedir(self._site)

    def _watch(self, spec: ModuleSpec, step: str, verb: str) -> None:
        """Tell the executor if a step of loading fails, even if the program catches the error."""
        loader = spec.loader
        if getattr(loader, "name", None) != spec.name:  # that of a zip file serves many modules
            return

        def watched(argument: Any) -> Any:
            __tracebackhide__ = True
            vars(loader).pop(step, None)
            try:
                return getattr(loader, step)(argument)
            except Exception as error:
                is_of_linker = type(error) is ImportError or (type(error) is OSError and not error.errno)
                if (is_of_linker or verb == "broken") and not self._is_exempt(spec.name):
                    last = str(error).strip().rpartition("\n")[2].rpartition(f"{self._site}/")[2]
                    self.ask(verb, f"{spec.name} {last}")
                raise

        # Warnings skip the frames of the import system, which they know by this name.
        watched.__code__ = watched.__code__.replace(co_filename="<swarm importlib._bootstrap>")
        setattr(loader, step, watched)

    def _ask_executor(self, verb: str, text: str) -> str:
        """Send a request, and return the reason if it is refused."""
        name, depth = f"{os.getpid()}.{os.urandom(6).hex()}", 0
        line = f"{name} {verb} {text}".encode(errors="replace")[: _LINE_SIZE_MAX - 1] + b"\n"
        try:
            while True:  # finders hold the global import lock, and the thread that answers imports too
                _imp.release_lock()
                depth += 1
        except RuntimeError:
            pass
        try:
            answer = self._exchange(f"{self._pipes}/{name}", line)
        except OSError as error:
            return f"this process cannot reach its executor ({error.strerror}); import it in the task first"
        finally:
            for _ in range(depth):
                _imp.acquire_lock()
        if answer[0] == "-":
            return answer[1:]
        at = sys.path.index(self._site) if self._site in sys.path else len(sys.path)
        sys.path[at:at] = filter(None, answer[1:].split(os.pathsep))
        return ""

    def _exchange(self, pipe: str, line: bytes) -> str:
        os.mkfifo(pipe, 0o600)
        try:
            with (
                open(os.open(pipe, os.O_RDWR), "rb") as answers,
                open(os.open(f"{self._pipes}/{REQUESTS}", os.O_WRONLY | os.O_NONBLOCK), "wb", 0) as requests,
            ):
                os.set_blocking(requests.fileno(), True)
                requests.write(line)
                return answers.readline()[:-1].decode(errors="replace")
        finally:
            os.unlink(pipe)

    def find_distributions(self, context: Any = None) -> Iterator[Any]:
        """Yield the client's distributions that have not arrived, for `importlib.metadata`."""
        import re

        if self._site not in getattr(context, "path", sys.path):
            return
        if self._absent is None:
            self._absent = self._absent_distributions()
        wanted = re.sub(r"[-_.]+", "-", getattr(context, "name", None) or "").lower()
        for name, distribution in self._absent.items():
            if wanted in ("", name) and not self._has_arrived(name):
                yield distribution

    def _absent_distributions(self) -> dict[str, Any]:
        import zlib
        from importlib import metadata
        from pathlib import Path

        def bring(name: str) -> Any:
            if not self._has_arrived(name):
                self.ask("distribution", name)
            self._refresh()
            return next(iter(metadata.distributions(name=name, path=[f"{folder}/"])), None)

        folder = self._site

        class Absent(metadata.Distribution):
            def __init__(self, key: str, texts: dict[str, bytes | None]) -> None:
                self._key, self._texts = key, texts

            def read_text(self, filename: str) -> str | None:
                if text := self._texts.get(filename):
                    return zlib.decompress(text).decode()
                real = bring(self._key) if filename in self._texts else None
                return None if real is None else real.read_text(filename)

            def locate_file(self, path: Any) -> Any:
                if "RECORD" in self._texts and not Path(folder, path).exists():
                    bring(self._key)
                return Path(folder, path)

        return {name: Absent(name, texts) for name, texts in read_marshalled(self._prefix, METADATA).items()}


def _pipes_of_group(prefix: str) -> str:
    """Return the executor's pipes by its process group. A command leads a group of its own, as its child."""
    group = os.getpgrp()
    if not os.path.lexists(f"{prefix}/{EXECUTORS}/{group}"):
        try:
            with open(f"/proc/{group}/stat", "rb") as file:
                group = os.getpgid(int(file.read().rpartition(b")")[2].split()[1]))
        except OSError:
            pass
    return f"{prefix}/{EXECUTORS}/{group}"
