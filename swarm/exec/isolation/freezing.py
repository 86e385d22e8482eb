"""Letting executors stand still, wholly or for a share of the time.

SIGSTOP goes to each executor's process group at once, then to everything below the fork server that is in no
such group: what has left its group, and what was adopted. Who is stopped starts nothing more, so looking
again until nothing new is found ends. Where the system does not tell whose child a process is (macOS), only
the groups stand still.

A share of the processor is kept by letting everything run and stand in turns of `PERIOD_S` together. What one
turn had too much, the next ones have less, so that the share is right over seconds however late this process
is woken.

One executor can be held besides, when its task has had the part of a core that it asked for
(`swarm.exec.pool.cpu_throttle`). It runs when neither of the two reasons to stand holds.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from swarm.exec.isolation.usage import descendants_of

PERIOD_S: Final = 1.0
DEBT_MAX_S: Final = 2.0
SURPLUS_MAX_S: Final = 0.2
"""Seconds of running too much, and too little, that are made up for at most."""
_ROUNDS_MAX: Final = 50
_TGKILL: Final = {
    "x86": (270, 234),
    "i68": (270, 234),
    "arm": (268, 131),
    "aar": (268, 131),
    "ris": (131, 131),
}
"""Its number for a Python of 32 and of 64 bits, by the start of the machine's name; musl has no function."""


class Freezer:
    """Decides when the executors of one fork server run.

    Args:
        executors: gives the process ids of the executors, each the leader of its group.
        clock: monotonic seconds.
        send: sends a signal to the executors of these process ids, and to everything below this process.
        send_one: sends a signal to one executor, and to everything it started.
    """

    def __init__(
        self,
        executors: Callable[[], Iterable[int]],
        clock: Callable[[], float] = time.monotonic,
        send: Callable[[Iterable[int], signal.Signals], None] | None = None,
        send_one: Callable[[int, signal.Signals], None] | None = None,
    ) -> None:
        self._executors = executors
        self._clock = clock
        self._send = send or signal_trees
        self._send_one = send_one or _signal_tree
        self._held: set[int] = set()
        self._is_frozen = False
        self._is_resting = False
        self._stopped: set[int] | None = None
        """executors that were stopped, None while all run"""
        self._share = 1.0
        self._credit_s = 0.0
        self._looked_at = clock()

    def freeze(self, is_frozen: bool) -> None:
        """Let everything stand still, or go on."""
        self._is_frozen = is_frozen
        self._apply()

    def hold(self, executor: int, is_held: bool) -> None:
        """Let the executor of this process id stand still, or go on as far as all others may."""
        if is_held:
            self._held.add(executor)
            self._send_one(executor, signal.SIGSTOP)
        else:
            self._held.discard(executor)
            if self._stopped is None:
                self._send_one(executor, signal.SIGCONT)

    def limit(self, share: float) -> None:
        """Let everything run for this share of the time, above 0 to 1."""
        self._share = min(1.0, max(0.01, share))
        self._is_resting = False
        self._credit_s = self._full_s()
        self._looked_at = self._clock()
        self._apply()

    def wait_s(self) -> float | None:
        """Return in how many seconds :meth:`turn` is due, None for never."""
        if self._share >= 1.0 or self._is_frozen or not list(self._executors()):
            return None
        if self._is_resting:
            return max(0.0, (self._full_s() - self._credit_s) / self._share)
        return max(0.0, self._credit_s / (1.0 - self._share))

    def turn(self) -> None:
        """Change between running and resting when it is time for that; to be called after every start too."""
        now = self._clock()
        passed_s, self._looked_at = now - self._looked_at, now
        if self._share >= 1.0 or self._is_frozen:
            self._apply()
            return
        if not list(self._executors()):
            self._is_resting, self._credit_s = False, self._full_s()
            return
        gained_s = passed_s * (self._share if self._is_resting else self._share - 1.0)
        self._credit_s = min(self._full_s() + SURPLUS_MAX_S, max(-DEBT_MAX_S, self._credit_s + gained_s))
        if self._is_resting and self._credit_s >= self._full_s() - 1e-6:
            self._is_resting = False
        elif not self._is_resting and self._credit_s <= 1e-6:
            self._is_resting = True
        self._apply()

    def _full_s(self) -> float:
        """Return the credit with which a turn of running begins."""
        return self._share * (1.0 - self._share) * PERIOD_S

    def _apply(self) -> None:
        """Stop who runs and should not, be it new since the last time, or let all go on."""
        executors = set(self._executors())
        self._held &= executors
        if self._is_frozen or self._is_resting:
            if self._stopped is None or not executors <= self._stopped:
                self._stopped = executors
                began = self._clock()
                self._send(executors, signal.SIGSTOP)
                self._credit_s -= self._clock() - began  # until now they ran
        elif self._stopped is not None:
            self._stopped = None
            self._send(executors, signal.SIGCONT)
            for executor in self._held:
                self._send_one(executor, signal.SIGSTOP)


def _signal_tree(executor: int, number: signal.Signals) -> None:
    signal_trees([executor], number, executor)


def signal_trees(
    groups: Iterable[int], number: signal.Signals, root: int = 0, spared: Iterable[int] = ()
) -> None:
    """Signal these process groups, and all descendants of process `root` (0: this one) but `spared`."""
    reached = set(spared)
    for pid in groups:
        with contextlib.suppress(OSError):
            os.killpg(pid, number)
            _stop_traced_threads(pid, number)
    for _ in range(_ROUNDS_MAX):
        found = [pid for pid in descendants_of(root or os.getpid()) if pid not in reached]
        if not found:
            return
        for pid in found:
            reached.add(pid)
            with contextlib.suppress(OSError):
                os.kill(pid, number)
                _stop_traced_threads(pid, number)


def _stop_traced_threads(pid: int, number: signal.Signals) -> None:
    """Stop each thread: a traced one stops the others only through its tracer, which is stopped too."""
    if number == signal.SIGSTOP and _is_traced(pid):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            signal_thread(pid, int(thread.name), number)


def signal_main_thread(pid: int, number: signal.Signals) -> None:
    """Signal the main thread, which `kill` passes over while it waits for a tracer; raises OSError."""
    if not (_is_traced(pid) and signal_thread(pid, pid, number)):
        os.kill(pid, number)


def _is_traced(pid: int) -> bool:
    try:
        return b"\nTracerPid:\t0\n" not in Path(f"/proc/{pid}/status").read_bytes()
    except OSError:
        return False


def signal_thread(pid: int, thread: int, number: signal.Signals) -> bool:
    """Signal one thread, on Linux only; return whether that was possible."""
    calls = _TGKILL.get(os.uname().machine[:3])
    return bool(calls and ctypes.CDLL(None).syscall(calls[sys.maxsize > 2**32], pid, thread, number) == 0)
