"""The end of a program waits for the work of its open meshes, and fails if a failure was never retrieved."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Final, final

from swarm.exec.runtime.calls.unread import Unread, unread

unfinished: Final[dict[object, Callable[[bool], object]]] = {}
"""For each open session with work, what waits for that or, given True, cancels it."""
lenient: Final = threading.Event()
"""Is set by the adapter of a system that only prints the unread errors of actors and open jobs."""


@final
class _FailingExit:
    """Ends the process with code 1 when it is deleted.

    Python ignores what exit hooks raise, and `os._exit` in one would skip the others and leave open files
    unflushed. The attributes of `sys` are deleted after all that.
    """

    def __del__(self, leave: Callable[[int], object] = os._exit) -> None:
        leave(1)


def fail_at_exit() -> None:
    """Let the program end with code 1, for a failure that no exception can tell."""
    if "swarm_exit" not in vars(sys):  # replacing one would end it now
        vars(sys)["swarm_exit"] = _FailingExit()


def fail_unclosed(name: str, attempt: object) -> None:
    """Fail the program, or the attempt, that has opened a file to write it and has dropped it."""
    text = f"{name!r} was not written: close it, or use `with`"
    sys.stderr.write(f"swarm: {text}\n")
    unread.failures.append(Unread(attempt, lambda: text))
    if attempt is None and not threading.main_thread().is_alive():  # the exit hook has run
        fail_at_exit()


def _other_threads() -> list[threading.Thread]:
    alive = [thread for thread in threading.enumerate() if thread.is_alive() and not thread.daemon]
    return [thread for thread in alive if thread is not threading.current_thread()]


def _finish() -> None:
    while others := _other_threads():  # they may yet submit work, or read results
        others[0].join()
    is_interactive = hasattr(sys, "ps1")
    has_crashed = hasattr(sys, "last_value") and not is_interactive
    has_failed = False
    for finish in list(unfinished.values()):
        try:
            finish(has_crashed)
        except BaseException as error:  # also Ctrl-C; the other meshes have to end as well
            traceback.print_exception(error.with_traceback(None))
            has_failed = True
    if not has_crashed and (has_failed or unread.take(None)):
        fail_at_exit()


def _at_exit() -> None:
    if not (unfinished or unread.failures):
        return
    if _other_threads():  # some end only when a later hook tells them to
        threading.Thread(target=_finish, name="swarm exit").start()
    else:
        _finish()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=unfinished.clear)
    os.register_at_fork(after_in_child=unread.failures.clear)
# Under `atexit` no thread could save files, and other hooks would have stopped the nodes.
with contextlib.suppress(RuntimeError):  # first imported while Python exits
    threading._register_atexit(_at_exit)  # type: ignore[attr-defined]  # private
