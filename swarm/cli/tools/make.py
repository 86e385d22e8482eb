"""`swarm make`: run make or a like driver on this computer, and let the mesh help with its commands."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

import click

from swarm.cli.tools.launcher import is_remote_by_default
from swarm.cli.tools.python import assigned_in, python_command, settings_of
from swarm.client.project.options import project_options
from swarm.exec.isolation.usage import can_measure, cpu_seconds, process_tree
from swarm.pools import summary
from swarm.pools.commands.shim import MAKE_OPTION, guarding, install, variables_of
from swarm.pools.early import learning
from swarm.pools.early.hints import hint_path
from swarm.pools.options import options, usable_cores

if TYPE_CHECKING:
    from swarm.pools.commands.pool import CommandPool

_JOBS: Final = 256
"""For a bare -j: more than the slots of a household, and few enough shells to keep waiting."""
_OPTION: Final = re.compile(
    r"(-[bBdeikLmnpqrRsStvw]*(?P<short>[CEfIjoW])|--(?P<long>jobs|directory)(?:=|$))(?P<value>.*)", re.DOTALL
)
_OF_PYTHON: Final = ("remote", "unchecked", "paths", "variables", "timeline")
_IDLE_CORES: Final = 0.05
_POLL_S: Final = 0.05
_FORWARD_S: Final = 0.5
"""A signal for the whole group has reached the driver too, and a second one would cut its clean-up short."""
_FILES_MAX: Final = 10_240
"""What macOS allows. A waiting command takes two."""


@click.command(
    "make",
    cls=type(python_command),
    params=[param for param in python_command.params if param.name in _OF_PYTHON],
)
@click.option(
    "--program",
    "programs",
    multiple=True,
    metavar="NAME",
    help="Run ARGS as a command in place of make, and offer its runs of this program (repeatable).",
)
@click.argument("words", metavar="[ARGS]...", nargs=-1, type=click.UNPROCESSED)
def make_command(
    words: tuple[str, ...], programs: tuple[str, ...], variables: tuple[str, ...], **given: Any
) -> int:
    """Run make on this computer with ARGS, and let the mesh help with its recipes.

    A bare -j means the whole mesh; without -j, make stays serial. Nodes see the current folder and need the
    programs. A sample of their results is checked against this computer's. The exit code is make's.
    For C and C++, use `swarm cc`.

    \b
      swarm make -j
      swarm make --program bash snakemake -c32
      ls *.wav | swarm make --program flac xargs -P32 -n1 flac
    """  # noqa: D301 - click's mark
    if os.name == "nt":
        raise click.UsageError("this needs a Unix shell; on Windows, run it in WSL")
    variables = (*project_options(given["paths"], variables).env_words(), *variables)
    settings, _ = settings_of(workers=0, same_python=False, variables=(), **given)
    environment = variables_of(os.getpid()) or dict(os.environ)  # Python may have set LC_CTYPE
    environment |= assigned_in(variables)
    # The Makefile may set these variables.
    settings["variables"] = [variable.partition("=")[0] for variable in variables]
    settings["remote"] |= is_remote_by_default(environment)
    if programs:
        command, root = _driver(list(words), programs), Path.cwd()
    else:
        command, root = _make(list(words), environment)
    if Path("/dev/fd/7").exists():
        summary.say("running on this computer only: the file descriptor 7 is in use; add 7>&- to close it")
    if root != Path.cwd():
        settings["paths"] = [
            str(Path(path).absolute()).removeprefix(f"{root}/") for path in settings["paths"]
        ]
    settings["hint"] = hint_path(command, environment)
    vars(options).update(settings, root=str(root), environ=environment, built_since=time.time())
    # make passes the shims' folder on without quotes.
    place = None if re.fullmatch(r"[\w/.+-]+", tempfile.gettempdir()) else "/tmp"  # noqa: S108
    with tempfile.TemporaryDirectory(prefix="swarm-", dir=place, ignore_cleanup_errors=True) as folder:
        code = _run(command, list(programs), Path(folder))
    return 128 - code if code < 0 else code


def _driver(words: list[str], programs: tuple[str, ...]) -> list[str]:
    if not words:
        raise click.UsageError(f"--program needs a command, such as `xargs -P32 -n1 {programs[0]}`")
    for name in programs:
        if "/" in name:
            raise click.UsageError(
                f"--program {name!r} is a path; name a program on PATH, such as its interpreter"
            )
    for name in (*programs, words[0]):
        if not shutil.which(name):
            raise click.UsageError(f"{name!r} is no program on this computer's PATH")
    return words


def _make(words: list[str], environment: dict[str, str]) -> tuple[list[str], Path]:
    """Return make's command and the folder for nodes, or become a make that nodes cannot help."""
    if not (found := list(filter(shutil.which, ("make", "gmake")))):
        raise click.UsageError("make is not installed; install GNU make")
    inherited = f"{environment.get('GNUMAKEFLAGS', '')} {environment.get('MAKEFLAGS', '')}".split()
    bounded, jobs, folder = read_arguments(words, _JOBS)
    jobs = jobs or read_arguments(inherited, _JOBS)[1]
    if jobs in ("", "1"):
        summary.say("make runs serially on this computer; add -j to use the mesh")
    elif make := next(filter(_has_hook, found), None):
        from swarm.trees.privacy import is_home

        is_apart = folder.is_dir() and (is_home(Path.cwd()) or not folder.is_relative_to(Path.cwd()))
        more = [f"-j{jobs}"] if jobs == str(_JOBS) else []  # MAKEFLAGS may have the bare -j
        return [make, MAKE_OPTION, *more, *bounded], folder if is_apart else Path.cwd()
    else:
        summary.say(
            "running on this computer only: nodes need GNU make 4 as make or gmake (`brew install make`)"
        )
        words = read_arguments(words, usable_cores())[0]
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
        signal.signal(number, signal.SIG_DFL)
    return os.execvpe(found[0], [found[0], *words], environment)  # noqa: S606 - the user's program


def _has_hook(make: str) -> bool:
    text = subprocess.run(
        [make, "--version"], capture_output=True, stdin=subprocess.DEVNULL, check=False
    ).stdout
    return bool(re.match(rb"GNU Make (?![0-3]\.)", text))


def read_arguments(words: list[str], count: int) -> tuple[list[str], str, Path]:
    """Return make's arguments with a count for a bare -j, the last count or "", and the folder of -C."""
    words, jobs, folder, at = list(words), "", Path.cwd(), 0
    while at < len(words) and words[at] != "--":
        found, after = _OPTION.fullmatch(words[at]), "".join(words[at + 1 : at + 2])
        name, value = (found["short"] or found["long"], found["value"]) if found else ("", "")
        if name in ("j", "jobs"):
            jobs = value or (after if after.isdecimal() else str(count))
            if not (value or after.isdecimal()):
                words[at] = f"--jobs={count}" if name == "jobs" else f"{words[at]}{count}"
        elif name:
            folder /= (value or after) if name in ("C", "directory") else ""
            at += not value
        at += 1
    return words, jobs, Path(os.path.realpath(folder))


@final
class _Load:
    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._cpu_s = 0.0
        self._at = time.monotonic()

    def is_idle(self) -> bool:
        if not can_measure():
            return os.getloadavg()[0] < usable_cores() / 2
        before_s, began = self._cpu_s, self._at
        self._cpu_s = cpu_seconds(process_tree(self._pid))
        self._at = time.monotonic()
        return 0 <= self._cpu_s - before_s < _IDLE_CORES * (self._at - began)


def _run(command: list[str], programs: list[str], folder: Path) -> int:
    import resource  # Windows has none

    sys.argv = command if programs else command[:1]  # it names the job and further folders; a target is none
    from swarm.pools.commands.pool import CommandPool
    from swarm.pools.recording import timeline
    from swarm.pools.recording.recorder import recorder

    began, variables = time.monotonic(), options.environ | install(folder, programs, options.environ)
    try:
        driver = subprocess.Popen(
            command, executable=shutil.which(command[0]), env=variables, close_fds=False
        )
    except OSError as error:
        raise click.UsageError(f"cannot start {command[0]!r}: {error.strerror}") from None
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(_FILES_MAX, hard)), hard))
    os.chdir(options.root)
    pool = CommandPool(folder, driver.pid, not programs, _Load(driver.pid).is_idle)
    with guarding(folder, driver.pid):
        code = _wait(driver, pool)
    pool.close()
    seconds, account = time.monotonic() - began, summary.account
    # Commands that only wait would have run side by side without swarm.
    account.is_estimated &= sum(os.times()[2:4]) > _IDLE_CORES * account.local_s
    if account.local_s or account.nodes:
        timeline.show(began)
        summary.say(f"{seconds:.{int(seconds < 10)}f} s{summary.verdict(seconds)}")
        recorder.save(seconds)
        learning.save(seconds, began)
    elif programs and not code:
        summary.say(
            f"all on this computer: {command[0]} started no {' or '.join(programs)} that a node could run"
        )
    return code


def _wait(driver: subprocess.Popen[bytes], pool: CommandPool) -> int:
    """Serve a driver and pass signals on; return its exit code, or minus the signal that has ended it."""
    received: list[int] = []
    for signum in (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(signum) != signal.SIG_IGN:
            signal.signal(signum, lambda number, _: received.append(number))
    pool.start()
    (waiter := threading.Thread(target=driver.wait, daemon=True)).start()
    number = 0
    while waiter.is_alive() or received:
        waiter.join(_POLL_S)
        if received:
            pool.interrupt(number := received.pop())
            waiter.join(_FORWARD_S)
            if number not in (signal.SIGINT, signal.SIGQUIT) or not _is_in_foreground():
                driver.send_signal(number)
    return driver.returncode and (-number or driver.returncode)


def _is_in_foreground() -> bool:
    with contextlib.suppress(OSError), Path("/dev/tty").open("rb", 0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
