"""Which loaded modules are the user's own: not installed, so that other machines do not have them.

What such a module defines travels by value, like what a script defines itself (``__main__``).
Installed is what really lies in a folder of this Python, in the ``site-packages`` of any other, or in a
folder that a ``.pth`` file names and that pip has filled. So is a distribution with machine code
anywhere, since it cannot travel by value. Editable installs are none of these.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import site
import sys
import sysconfig
import threading
from importlib.machinery import NamespaceLoader
from pathlib import Path
from types import ModuleType
from typing import Final, final

from swarm.workspace.paths import UNOBSERVED, is_link

_SUFFIXES: Final = (".py", ".pyc")
_MOVED: Final = (b"pathlib._", b"math.integer", b"PatternError") if sys.version_info >= (3, 13) else ()
"""Modules of the library that other versions do not have: what plain pickle names in them goes by value."""
_OF_SYSTEM: Final = (b"WindowsPath", b"ntpath", b"\x8c\x02nt\x94") if os.name == "nt" else (b"PosixPath",)
"""Likewise, what cannot be loaded on another operating system."""
STORES_MODULE: Final = "zarr.storage"
"""Is installed, but plain pickle does not suffice for it; see `swarm.serialization.stores`."""
_EVERYWHERE: Final = ("cloudpickle", "msgpack")
"""What every node has, wherever it lies: pickles name functions of these."""
_PACKAGE_FOLDERS: Final = frozenset(["site-packages", "dist-packages"])


_mark: Final = [""]


def set_aside_loaded() -> None:
    """Have :func:`later_modules` leave out all modules that are loaded now; none may be the project's.

    A fork that looks at a module copies its pages, which is 7 MB for those of scikit-learn.
    """
    LOCAL_MODULES.names()
    _mark[0], sys.modules[__name__] = __name__, sys.modules.pop(__name__)
    LOCAL_MODULES.look()


def later_modules() -> dict[str, ModuleType]:
    """Return a copy of `sys.modules`, without those that were set aside."""
    if _mark[0]:
        with contextlib.suppress(RuntimeError, KeyError):  # another thread is importing
            names = list(itertools.takewhile(_mark[0].__ne__, reversed(sys.modules)))
            return {name: sys.modules[name] for name in [_mark[0], *reversed(names)]}
    return sys.modules.copy()  # listing its items may collect garbage, and so switch threads


@final
class LocalModules:
    """The modules of this process that are not installed; each is looked at once."""

    def __init__(self) -> None:
        self._looked_at: set[str] = set()
        self._count = 0
        self._local = {"__main__", "__mp_main__"}  # the script, also in a spawned process
        self._names: list[bytes] = [b"__main__", *_MOVED]
        self._folders: tuple[str, ...] = ()
        self._lock = threading.Lock()
        if hasattr(os, "register_at_fork"):  # another thread may hold it
            os.register_at_fork(after_in_child=lambda: setattr(self, "_lock", threading.Lock()))

    def names(self) -> list[bytes]:
        """Return how they are called in pickles, after looking at the modules that are new."""
        if len(sys.modules) != self._count or _newest_module() not in self._looked_at:
            self.look()
        return self._names

    def look(self) -> None:
        """Look at the modules that are new."""
        with self._lock:
            self._look()

    def take_as_installed(self, folder: Path) -> None:
        """Count modules of a folder that are loaded from now on as installed."""
        with self._lock:
            self._folders = (*(self._folders or _installed_folders()), os.path.realpath(folder) + os.sep)

    def are_named_in(self, data: bytes) -> bool:
        """Return whether a pickle may refer to something that only this process has."""
        return any([name in data for name in (*self.names(), *_OF_SYSTEM)])

    def is_local(self, name: str) -> bool:
        """Return whether a module, or a package around it, is the script or was found in the project."""
        while name and name not in self._local:
            name = name.rpartition(".")[0]
        return bool(name)

    def _look(self) -> None:
        folders = self._folders = self._folders or _installed_folders()
        names = self._names[:]
        resolved: dict[str, str] = {}
        count, modules = len(sys.modules), later_modules()
        for name, module in modules.items():
            if name in self._looked_at:
                continue
            places = _places_of(name, module)
            if places and not any([_is_installed(place, folders, resolved) for place in places]):
                self._local.add(name)
                names.append(name.encode())
            elif name == STORES_MODULE:
                names.append(name.encode())
        self._names = names
        self._looked_at, self._count = set(modules), count  # last, since `names` reads them without the lock


LOCAL_MODULES: Final = LocalModules()
"""Kept apart from cloudpickle's registry, which would change what loky and Dask send as well."""


def _newest_module() -> str:
    try:
        return next(reversed(sys.modules))
    except RuntimeError:  # another thread is importing
        return ""


def _places_of(name: str, module: object) -> list[str]:
    """Return the Python file of a module by its own name; of a package without one, its folders."""
    if name.startswith("__") or not isinstance(module, ModuleType) or module.__dict__.get("__name__") != name:
        return []
    if name.partition(".")[0] in _EVERYWHERE:
        return []
    if isinstance(module.__dict__.get("__loader__"), NamespaceLoader):
        with contextlib.suppress(KeyError, ModuleNotFoundError):  # the package around it was unloaded
            return list(module.__dict__.get("__path__", ()))
    path = module.__dict__.get("__file__")  # getattr would wake modules that load themselves late
    return [path] if isinstance(path, str) and path.endswith(_SUFFIXES) else []


def _is_installed(file: str, folders: tuple[str, ...], resolved: dict[str, str]) -> bool:
    path = _real_path(file, resolved)
    if path.startswith(folders) or not _PACKAGE_FOLDERS.isdisjoint(path.split(os.sep)):  # noqa: PTH206 - quicker
        return True
    around = [entry for entry in sys.path if file.startswith(f"{entry}{os.sep}")]
    return any([f"\n{Path(file).relative_to(one).as_posix()}," in _compiled_in(one) for one in around if one])


def _real_path(path: str, resolved: dict[str, str]) -> str:
    """Do `os.path.realpath` with a cache of folders: a scientific program loads thousands of modules."""
    if path not in resolved:
        folder, name = os.path.split(path)
        if name.strip(".") and path not in sys.path and not is_link(path):
            resolved[path] = os.path.join(_real_path(folder, resolved), name)  # noqa: PTH118 - quicker
        else:
            resolved[path] = os.path.realpath(path)
    return resolved[path]


@functools.cache
def _compiled_in(folder: str) -> str:
    """Return the lists of files of the distributions with machine code that pip has put into any folder."""
    with contextlib.suppress(OSError):
        names = os.listdir(folder + UNOBSERVED)  # noqa: PTH208 - it drops dots
        records = [Path(folder, name, "RECORD") for name in names if name.endswith(".dist-info")]
        lists = [path.read_text("utf-8", "replace") for path in records if path.is_file()]
        return "".join([f"\n{text}" for text in lists if ".so," in text or ".pyd," in text])
    return ""


def _installed_folders() -> tuple[str, ...]:
    folders = {sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")}
    for packages in (*site.getsitepackages(), site.getusersitepackages()):
        folders.update((packages, *_filled_folders_named_in(Path(packages))))
    folders.add(str(Path(__file__).parents[2]))  # swarm itself, which may be an editable install
    return tuple(sorted([os.path.realpath(folder) + os.sep for folder in folders]))


def _filled_folders_named_in(packages: Path) -> list[str]:
    """Return the folders with installed distributions that the ``.pth`` files of a folder name."""
    found: list[str] = []
    files: list[Path] = []
    with contextlib.suppress(OSError):  # the folder may be in the home of another user
        files = list(packages.glob("*.pth"))
    for file in files:
        with contextlib.suppress(OSError, ValueError):
            for line in os.fsdecode(file.read_bytes()).splitlines():
                folder = packages / line.rstrip()
                if os.path.isdir(folder) and any(folder.glob("*.dist-info")):  # noqa: PTH112 - it never raises
                    found.append(str(folder))
    return found


def loaded_modules() -> dict[str, Path]:
    """Return the files of the project's modules that this process has imported, without the script."""
    LOCAL_MODULES.look()
    skipped = ("__", "sitecustomize", "usercustomize")  # each computer's Python has its own of these
    names = [
        name for name in list(sys.modules) if LOCAL_MODULES.is_local(name) and not name.startswith(skipped)
    ]
    files = {name: str(getattr(sys.modules[name], "__file__", "")) for name in sorted(names)}
    return {name: Path(file) for name, file in files.items() if file.endswith(".py")}
