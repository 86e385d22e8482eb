"""Stops a function at a system call, by a kill or by a power cut.

The function runs in a child, which hears of each call into the operating system from Python's profiler hook.
A power cut takes the data that no sync has covered, and any of the changes to folders that none has. Each
such change is atomic, and none outlasts one that it depends on. SQLite is trusted with its own files.
"""

import contextlib
import os
import shutil
import signal
import stat
import sys
import traceback
from pathlib import Path

from swarm.results import durability

_MODULES = ("posix", "_io", "io", "fcntl", "sqlite3", "_sqlite3")
_READING = frozenset(
    ["stat", "lstat", "fstat", "fspath", "readlink", "access", "getpid", "getcwd", "urandom"]
)
_READING |= {"read", "read1", "seek", "tell", "listdir", "scandir", "major", "fileno", "_path_normpath"}
_READING |= {"_path_splitroot_ex", "__enter__", "text_encoding", "fetchall", "readline", "is_dir", "getvalue"}
_READING |= {"fcntl", "lseek", "__next__"}


class Disk:
    """Follows what is durable in some folders."""

    def __init__(self, roots, vault):
        self._roots, self._vault = list(map(str, roots)), vault
        self._names = self._listed()
        self._data = {inode: Path(path).read_bytes() for path, inode in self._names.items() if _is_file(path)}
        self._changes = []  # the inodes before and after by path, and whether that is durable

    def _listed(self):
        """Return the inode at each path; 0 for a folder."""
        found, folders = {}, list(self._roots)
        for folder in folders:
            with contextlib.suppress(FileNotFoundError), os.scandir(folder) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
                        found[entry.path] = 0
                    elif not (entry.name.startswith("saved.db") or entry.name.endswith(".lock")):
                        found[entry.path] = entry.inode()
        return found

    def note(self):
        """Take what the last call has done, and return all that an interruption now depends on."""
        names = self._listed()
        paths = [path for path in {*names, *self._names} if names.get(path) != self._names.get(path)]
        if paths:
            self._changes.append([{path: (self._names.get(path), names.get(path)) for path in paths}, False])
        self._names = names
        statuses = [os.lstat(path) for path, inode in sorted(names.items()) if inode]
        durable = (
            sum([is_durable for _, is_durable in self._changes]),
            len(self._data),
            sum(map(len, self._data.values())),
        )
        logs = [log.stat().st_mtime_ns for root in self._roots for log in Path(root).glob("saved.db")]
        return (
            len(self._changes),
            durable,
            logs,
            [(one.st_size, one.st_mode, one.st_mtime_ns) for one in statuses],
        )

    def sync(self, descriptor=None):
        """Stand in for `fsync`, or without a descriptor for `syncfs`."""
        self.note()
        synced = descriptor and str(Path(f"/proc/self/fd/{descriptor}").readlink())
        for change in self._changes:
            change[1] |= not synced or synced in map(os.path.dirname, change[0])
        for path, inode in self._names.items():
            if (not synced or inode == os.fstat(descriptor).st_ino) and _is_file(path):
                self._data[inode] = Path(path).read_bytes()

    def keep_inode(self, event, arguments):
        """As an audit hook: keep a file that is about to lose a name, so that it can have that back."""
        if event in ("os.remove", "os.rename"):
            name, folder = arguments[1::2] if event == "os.rename" else arguments
            with contextlib.suppress(OSError):
                options = {"dir_fd": folder} if folder not in (None, -1) else {}
                kept = self._vault / str(os.lstat(name, **options).st_ino)
                os.link(name, kept, src_dir_fd=options.get("dir_fd"), follow_symlinks=False)

    def cut_power(self, rng):
        self.note()
        chance, kept = rng.choice([0, 0.5, 1]), []
        for path, inode in self._names.items():
            if inode and not os.path.lexists(self._vault / str(inode)):
                os.link(path, self._vault / str(inode), follow_symlinks=False)
        for change, is_durable in reversed(self._changes):
            is_needed = any([_is_related(path, other) for path in change for other in kept])
            if is_durable or is_needed or rng.random() >= chance:
                kept += change
                continue
            for path, (_, after) in change.items():
                if after is not None:
                    Path(path).unlink() if after else shutil.rmtree(path)  # with the files of SQLite
            for path, (before, _) in change.items():
                if before:
                    os.link(self._vault / str(before), path, follow_symlinks=False)
                elif before is not None:
                    Path(path).mkdir()
        for path in filter(_is_file, self._vault.iterdir()):
            durable, now = self._data.get(int(path.name), b""), path.read_bytes()
            if durable != now:
                page = now[: rng.randrange(len(now) + 1) // 4096 * 4096]  # some pages may have been written
                status = path.stat()
                path.write_bytes(max(durable, page, key=len) if now.startswith(durable) else durable)
                os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
        shutil.rmtree(self._vault)


def _is_file(path):
    return stat.S_ISREG(os.lstat(path).st_mode)


def _is_related(one, other):
    return f"{one}/".startswith(f"{other}/") or f"{other}/".startswith(f"{one}/")


def _is_system_call(function):
    module = function.__module__ or type(getattr(function, "__self__", None)).__module__
    return module in _MODULES and function.__name__ not in _READING


def run_until(function, roots, scratch, stop, rng=None):
    """Run a function in a child up to a system call, and with `rng` cut the power.

    Calls count only if the disk has changed since the last; `stop` is the number of one. Return False if the
    function has ended before that.
    """
    (vault := scratch / "vault").mkdir(exist_ok=True)
    if child := os.fork():
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        assert code in (0, -signal.SIGKILL), (scratch / "error").read_text()
        return bool(code)
    try:
        _run_child(function, Disk(roots, vault), stop, rng)
    except BaseException:  # noqa: BLE001 - the parent reports it
        (scratch / "error").write_text(traceback.format_exc())
        os._exit(1)
    os._exit(0)


def _run_child(function, disk, stop, rng):
    count, last = 0, None

    def arrive():
        nonlocal count, last
        if (now := disk.note()) != last:
            count, last = count + 1, now
        if count == stop:
            if rng:
                disk.cut_power(rng)
            os.kill(os.getpid(), signal.SIGKILL)

    def hear(_frame, event, called):
        if event == "c_call" and _is_system_call(called):
            arrive()

    def sync(descriptor=None):
        sys.setprofile(None)
        arrive()
        disk.sync(descriptor)
        sys.setprofile(hear)

    os.fsync = sync
    durability._syncfs = lambda: lambda _descriptor: sync()
    if rng:
        sys.addaudithook(disk.keep_inode)
    sys.setprofile(hear)
    function()
    sys.setprofile(None)
    arrive()
