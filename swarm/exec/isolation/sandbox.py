"""What an isolated task sees: the system to read, its own scratch folder and the store to write.

Not the home of the user, not that of the node with its keys, no files of others, and no programs that serve
the user by Unix sockets; see docs/operations/limits.md for what is left open. An executor locks itself in
before its first task, with Landlock or, where the kernel lacks that, with namespaces.

A lent node prefers namespaces: Landlock guards neither the modes and times of files nor /dev/shm.
"""

from __future__ import annotations

import contextlib
import fnmatch
import os
import site
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from swarm.exec.isolation import landlock, namespaces, seccomp
from swarm.exec.isolation.android import is_android

SYSTEM: Final = (
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/opt",
    "/etc",
    "/sys",
    "/proc",
    "/nix",
    "/gnu",
    "/snap",
    "/run/current-system",
    "/run/systemd/resolve",
    "/run/resolvconf",
    "/run/NetworkManager",
    "/mnt/wsl/resolv.conf",
    "/run/opengl-driver",
    "/var/cache/fontconfig",
    "/var/lib/dbus/machine-id",
)
"""To read and to run: programs, libraries, settings, names of hosts."""

DEVICES: Final = ("null", "zero", "full", "random", "urandom", "shm", "dri", "kfd")
"""Below /dev, to write too; shm holds the locks and the shared memory of `multiprocessing`. No terminals:
those in which the user of the node types are among them."""

SANDBOX_VARIABLE: Final = "SWARM_TASK_SANDBOX"
"""``isolated`` in the environment of tasks that are; missing otherwise."""

ENVIRONMENTS: Final = "environments"
"""Beside the store: packages and modules that executors make for each other."""

FOLDERS: Final = "folders"
"""Beside the store, and counted with it: the lasting folders of submitters."""

TEMPORARY: Final = ".tmp"
"""Where tasks have their temporary files, in the scratch folder of their executor."""

_TEMPORARY_LENGTH_MAX: Final = 63 if is_android() else 70
"""Bytes of that folder's path. Those of sockets in it have 107 at most, or 91 for Python on Android."""

_SHARED_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - nothing is put there
_PUBLIC: Final = (_SHARED_MEMORY, Path("/tmp"), Path("/var/tmp"))  # noqa: S108 - they are replaced
"""Folders that programs expect to write to, and in which the owner has files too."""
_OF_PYTHON: Final = ("bin", "lib", "lib64", "include", "pyvenv.cfg")
"""What belongs to Python in its prefix, which may also be ~/.local, or a project after ``venv .``."""
_LANDLOCK_GUARDS_TRUNCATION: Final = 3
_LANDLOCK_GUARDS_SIGNALS: Final = 6

RUNTIME: Final = Path("/run/user")
"""Sockets of the programs that serve the users, a folder for each."""

INHERITED: Final = (
    *("PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG", "LANGUAGE", "LC_*", "TZ"),
    *("PYTHONPATH", "PYTHONHOME", "PYTHONUSERBASE", "PYTHONNOUSERSITE", "PYTHONUTF8"),
    *("LD_LIBRARY_PATH", "JAVA_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR"),
    *("*_VISIBLE_DEVICES", "*_NUM_THREADS", "SWARM_EXECUTOR_PRIORITY"),
)
"""The variables of the node that isolated tasks get. Any other may hold a secret of its owner."""


def bubblewrap() -> list[str]:
    """Return the command that runs the fork server with shared memory of its own, and without `RUNTIME`.

    Process ids stay as they are: the node needs them.
    """
    hidden = [str(_SHARED_MEMORY), *([str(RUNTIME)] if RUNTIME.is_dir() else [])]
    covers = [word for place in hidden for word in ("--tmpfs", place)]
    return ["bwrap", "--dev-bind", "/", "/", *covers, "--unshare-ipc", "--"]


def environment_of(environment: Mapping[str, str], listed: str) -> dict[str, str]:
    """Return what isolated tasks see of their node's variables; `listed` has more names, between spaces."""
    names = [name for one in (*INHERITED, *listed.split()) for name in fnmatch.filter(environment, one)]
    return {name: environment[name] for name in names}


def why_not_isolated(is_lent: bool) -> str:
    """Return what this machine lacks to isolate tasks, "" for nothing."""
    is_linux = sys.platform == "linux" and not is_android()
    reason = seccomp.refusal() if is_linux else "that needs Linux, and not Android"
    version, name = (_LANDLOCK_GUARDS_TRUNCATION, "Linux 6.2 with Landlock") if is_lent else (1, "Landlock")
    if not reason and landlock.version() < version and (reason := namespaces.refusal()):
        reason = f"that needs {name}, or Linux 5.12 with user namespaces allowed ({reason})"
    return reason


def refusal(with_bubblewrap: bool = False, is_lent: bool = False) -> str:
    """Return why tasks cannot be isolated on this machine, "" when they can."""
    if reason := why_not_isolated(is_lent):
        return f"tasks cannot be isolated here: {reason}; choose limits or none"
    if with_bubblewrap:
        try:
            tried = subprocess.run([*bubblewrap(), "true"], capture_output=True, text=True, check=False)
        except OSError:
            return "bubblewrap is requested but not installed here"
        if tried.returncode:
            return f"bubblewrap does not work here: {' '.join(tried.stderr.split())}"
    return ""


def isolate(store: Path, home: Path, private: str, shown: str, is_lent: bool, has_namespaces: bool) -> None:
    """Lock this process in, with all that it will start.

    Args:
        store: objects of the node.
        home: scratch folder of this executor; made when missing.
        private: what is not to be read, except `store`, `home` and `shown`: the node's home; "" for nothing.
        shown: a folder to read besides, "" for none.
        is_lent, has_namespaces: see `swarm.exec.isolation.limits.Limits`.

    Raises:
        OSError: the kernel refuses.
    """
    readable = _installed_places() if is_lent else _system_places()
    _enter_temporary(home / TEMPORARY)
    for name in (ENVIRONMENTS, FOLDERS):
        (store.parent / name).mkdir(parents=True, exist_ok=True)
    os.environ["HOME"] = str(home)
    os.environ[SANDBOX_VARIABLE] = "isolated"
    os.environ.setdefault("PYTHONUSERBASE", site.getuserbase())
    has_sockets = landlock.version() >= landlock.GUARDS_SOCKETS
    if not (has_sockets and _fits_sockets(home / TEMPORARY)):
        _do_without_unix_sockets()
    if landlock.version() and not has_namespaces:
        landlock.restrict(grants(store, home, private, shown, readable))
    else:
        fresh = _PUBLIC if is_lent else ()
        own = [one for one in _own_places(store, home, shown) if one[0] not in fresh]
        namespaces.restrict(home / TEMPORARY, readable, private, own, fresh)
        if landlock.version() >= _LANDLOCK_GUARDS_SIGNALS:
            landlock.restrict([(Path("/"), landlock.WRITE)])
    if not has_sockets:
        seccomp.forbid_unix_sockets()


def _do_without_unix_sockets() -> None:
    """Have `multiprocessing` use other means, in this Python and in those that it starts."""
    from swarm.exec.isolation.no_unix_sockets.sitecustomize import FOLDER, install  # few nodes need it

    install()
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [FOLDER, os.environ.get("PYTHONPATH")]))


def _fits_sockets(folder: Path) -> bool:
    return len(os.fsencode(folder)) <= _TEMPORARY_LENGTH_MAX


def keep_temporary_files(home: Path) -> None:
    """Have what this process and its children write as temporary files in its scratch folder, and go with it.

    Only where the path is short enough: otherwise they stay where the machine has them.
    """
    if _fits_sockets(home / TEMPORARY):
        _enter_temporary(home / TEMPORARY)


def _enter_temporary(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    os.environ["TMPDIR"] = str(folder)
    tempfile.tempdir = None  # it is looked for again


def grants(
    store: Path, home: Path, private: str, shown: str, readable: Sequence[Path] = ()
) -> list[tuple[Path, int]]:
    """Return what an isolated executor may see and write; see :func:`isolate`."""
    readable = readable or _system_places()
    if private:
        readable = [piece for place in readable for piece in landlock.around(place, Path(private))]
    places = [(place, False) for place in readable] + _own_places(store, home, shown)
    return [(place, landlock.WRITE if is_writable else landlock.READ) for place, is_writable in places]


def _own_places(store: Path, home: Path, shown: str) -> list[tuple[Path, bool]]:
    """Return the devices and the parts of the node's home that tasks use, and whether they write to each."""
    devices = [Path("/dev") / name for name in DEVICES] + sorted(Path("/dev").glob("nvidia*"))
    beside = [store.parent / name for name in (ENVIRONMENTS, FOLDERS)]
    found = [(place, True) for place in (*devices, store, *beside, home)]
    return [*found, (Path(shown), False)] if shown else found


def _system_places() -> list[Path]:
    """Return `SYSTEM`, and where this Python and its packages are, which may be below the user's home."""
    named = [*SYSTEM, sys.prefix, sys.base_prefix, sys.exec_prefix, sys.executable, *sys.path]
    # An empty entry of PYTHONPATH becomes the root, where services start.
    return [place for place in map(Path, dict.fromkeys(named)) if place.is_absolute() and place.name]


def _installed_places() -> list[Path]:
    """Return only installed software: the owner's projects may be on `sys.path`, and the home below /opt."""
    places = [*map(Path, SYSTEM), Path(sys.executable), Path(__file__).parents[3]]
    for prefix in map(Path, dict.fromkeys([sys.prefix, sys.base_prefix, sys.base_exec_prefix])):
        places += [prefix] if (prefix / "conda-meta").is_dir() else [prefix / name for name in _OF_PYTHON]
    for entry in filter(os.path.isabs, sys.path):
        with contextlib.suppress(OSError):
            places += [Path(entry)] if any(Path(entry).glob("*.dist-info")) else []
    owners = Path(os.path.realpath(os.path.expanduser("~")))  # noqa: PTH111 - never raises
    found: list[Path] = []
    for place in dict.fromkeys(places):
        found += landlock.around(place, owners) if owners.is_relative_to(os.path.realpath(place)) else [place]
    return found
