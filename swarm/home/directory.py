"""The home directory of a node: where its key, mesh, journal, objects, log and sockets live.

One home is one node; several nodes on a host have several homes. Imports no more than the command line
can afford.
"""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import Any, Final, final

from swarm.core.errors import ConfigError, LocalProtocolError, StorageError
from swarm.exec.ipc.variables import SIGNING_KEY_VARIABLE
from swarm.net.fsync import full_fsync

MODE_DIRECTORY: Final = 0o700
MODE_FILE: Final = 0o600
CAN_RUN_NODES: Final = hasattr(os, "fork")
"""False on Windows."""


def default_home() -> Path:
    """Return ``$SWARM_HOME``, else ``$XDG_STATE_HOME/swarm``, else ``~/.local/state/swarm``.

    Raises:
        ConfigError: none of them is known.
    """
    named = os.environ.get("SWARM_HOME")
    if named:
        return Path(named).expanduser().absolute()
    state = os.environ.get("XDG_STATE_HOME")
    if state:
        return Path(state) / "swarm"
    try:
        return Path.home() / ".local" / "state" / "swarm"
    except RuntimeError:  # a user whom the system does not know, as in containers
        raise ConfigError("no home directory is known for this user: set HOME or SWARM_HOME") from None


@final
class Home:
    """The paths inside a home directory.

    Attributes:
        root: the directory itself; by default :func:`default_home`.
        config: swarm.toml, written by people only.
        options: JSON, the options of the last start, for the next one.
        mesh: the invitation text of the mesh that this node belongs to; the secret is in it.
        keys: the keys of the mesh that were or will be used besides; secrets.
        journal: the node's durable rows (SQLite).
        members: JSON, the addresses of members that the node remembers, for clients.
        store, scratch: objects, and working directories of running tasks.
        api_socket, api_address: the local API: a Unix socket, or (JSON) where else it listens.
        ready: JSON {id, name, host, port, pid}, there only while the node is ready.
        lock: held by the running daemon, whose pid is inside.
        machine: the fingerprint of the machine that the home was made on.
        renewed: JSON {was, is, time}: this node was a copy of another and has an identity of its own since.
        log: JSON lines, and whatever the daemon's children say on stderr.
        recording: inputs of the node, when asked for.
        login: the invitation that `swarm login` keeps, in a home without a node.
        known_nodes: JSON, the addresses of the members that clients without a node have seen.
        guests: a small home without the secret: for functions, and for scripts on a node that isolates tasks.
        handled: for which tasks the commands of `swarm results --exec` have run.
        saved: which results are saved, and which were appended to files.
        saving: the plans of the saves in progress, and their locks.
        destinations: where the results of jobs that were submitted from here belong.
        submissions: the command lines of those jobs.
        requests: how services and schedules were started from here.
        signing: JSON {key}, the file that `swarm key sign-with` has chosen.
        marcopolo_secret: what tokens of MarcoPolo's local port are made with, when that is served.
    """

    def __init__(self, root: Path | None = None) -> None:
        root = root or default_home()
        self.root: Final = root
        self.config: Final = root / "swarm.toml"
        self.options: Final = root / "options.json"
        self.mesh: Final = root / "mesh"
        self.keys: Final = root / "keys"
        self.journal: Final = root / "journal.db"
        self.members: Final = root / "members.json"
        self.store: Final = root / "store"
        self.scratch: Final = root / "scratch"
        self.api_socket: Final = root / "api.sock"
        self.api_address: Final = root / "api.json"
        self.ready: Final = root / "ready.json"
        self.lock: Final = root / "lock"
        self.machine: Final = root / "machine"
        self.renewed: Final = root / "renewed.json"
        self.log: Final = root / "daemon.log"
        self.login: Final = root / "login"
        self.known_nodes: Final = root / "known_nodes.json"
        self.guests: Final = root / "guests"
        self.recording: Final = root / "recording"
        self.handled: Final = root / "handled"
        self.saved: Final = root / "saved.db"
        self.saving: Final = root / "saving"
        self.destinations: Final = root / "destinations"
        self.submissions: Final = root / "submissions"
        self.requests: Final = root / "requests"
        self.signing: Final = root / "signing.json"
        self.marcopolo_secret: Final = root / "marcopolo.secret"

    def create(self) -> None:
        """Make the directories that are missing, and close the home to other users even if it existed.

        Raises:
            StorageError: the file system says no.
        """
        try:
            for directory in (self.root, self.store, self.scratch):
                directory.mkdir(mode=MODE_DIRECTORY, parents=True, exist_ok=True)
        except OSError as error:
            raise StorageError(
                f"cannot make the home directory {self.root}: {error.strerror}; choose another with --home"
            ) from None
        with contextlib.suppress(OSError):  # FAT has no modes, and a container's volume may be another user's
            mode, root = self.root.stat().st_mode, self.root.resolve()
            is_for_everybody = mode & stat.S_ISVTX or root == root.parent  # closing /tmp breaks the system
            if mode & 0o077 and not is_for_everybody:
                root.chmod(mode & MODE_DIRECTORY)


def known_home() -> Home | None:
    """Return the default home, None for a user who has none."""
    with contextlib.suppress(ConfigError):
        return Home()
    return None


def how_to_start() -> str:
    """Return the advice for a command that needs a node on this computer, and finds none."""
    if not CAN_RUN_NODES:
        return "Windows runs none, so run this on a node, or name one with --on if the command has that"
    return "start one with `swarm join`"


def signing_key_path(home: Home) -> Path | None:
    """Return the file of the key that signs submitted work, by the environment or the home; None for none."""
    named: object = os.environ.get(SIGNING_KEY_VARIABLE)
    if named is None:
        named = (read_json_file(home.signing) or {}).get("key")
    return Path(named).expanduser().absolute() if named and isinstance(named, str) else None


def write_private(path: Path, text: str) -> None:
    """Write a small file whole or not at all, readable by its owner only, and sync it.

    Raises:
        StorageError: the file system says no.
    """
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, MODE_FILE)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            full_fsync(file.fileno())
        os.replace(temporary, path)
    except OSError as error:
        with contextlib.suppress(OSError):  # a disk that became read-only refuses this, too
            temporary.unlink()
        raise StorageError(f"cannot write {path}: {error.strerror}") from None


@final
class HomeLock:
    """Keeps a second daemon out of a home; the kernel drops it with the process, however that ends."""

    def __init__(self, home: Home) -> None:
        self._path = home.lock
        self._root = home.root
        self._descriptor = -1

    def acquire(self) -> None:
        """Take the lock and write the own pid and the machine's name into it.

        Raises:
            LocalProtocolError: another daemon runs in this home; its pid is in the message.
            StorageError: the lock file cannot be made or written, or its file system has no locks.
        """
        import fcntl  # not on Windows, where clients use this module too

        try:
            descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT, MODE_FILE)
        except OSError as error:
            raise StorageError(f"cannot open {self._path}: {error.strerror}") from None
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(descriptor)
            if not isinstance(error, BlockingIOError):
                raise StorageError(
                    f"cannot lock {self._path}: {error.strerror}; choose a --home on a disk of this host"
                ) from None
            pid, machine = _holder(self._path)
            place, there = (f" on {machine}", " there") if machine else ("", "")
            raise LocalProtocolError(
                f"a node already runs in {self._root} (pid {pid or 'unknown'}{place}); stop it{there} with"
                " `swarm stop`, change its options with `swarm join --restart`, or use another --home"
            ) from None
        try:
            os.ftruncate(descriptor, 0)
            os.write(descriptor, f"{os.getpid()} {os.uname().nodename}\n".encode())
        except OSError as error:
            os.close(descriptor)
            raise StorageError(f"cannot write {self._path}: {error.strerror}") from None
        self._descriptor = descriptor

    def release(self) -> None:
        """Give the lock back; nothing happens when it is not held."""
        import fcntl

        if self._descriptor >= 0:
            with contextlib.suppress(OSError):  # on a read-only disk the pid stays; nobody heeds it unlocked
                os.ftruncate(self._descriptor, 0)
            fcntl.flock(self._descriptor, fcntl.LOCK_UN)
            os.close(self._descriptor)
            self._descriptor = -1


def _holder(lock: Path) -> tuple[str, str]:
    """Return what a lock file says about its holder: pid, and the machine when it is not this one."""
    try:
        pid, _, machine = lock.read_text(encoding="utf-8").strip().partition(" ")
    except (OSError, UnicodeDecodeError):
        return "", ""
    return pid, "" if machine == os.uname().nodename else machine


def other_machine(home: Home) -> str:
    """Return the name of the machine whose node runs in `home`, as on a file server; "" for this one."""
    return _holder(home.lock)[1]


def running_pid(home: Home) -> int | None:
    """Return the pid of the daemon that runs in `home`, None when none does."""
    try:
        descriptor = os.open(home.lock, os.O_RDONLY)
    except OSError:
        return None
    import fcntl

    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        text, _ = _holder(home.lock)
        return int(text) if text.isdecimal() else None
    finally:
        os.close(descriptor)
    return None


def read_json_file(path: Path) -> dict[str, Any] | None:
    """Return the JSON object in a file, None when there is no such file or it is half written."""
    import json

    try:
        value = json.loads(path.read_text(encoding="utf-8"))
    except (OSError, ValueError, RecursionError):
        return None
    return value if isinstance(value, dict) else None


def read_or_empty(path: Path) -> str:
    """Return the text of a file, "" if it cannot be read."""
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def ready_id(home: Home) -> str:
    """Return the id that the node in `home` wrote when it was ready, "" if there is none."""
    return str((read_json_file(home.ready) or {}).get("id", ""))
