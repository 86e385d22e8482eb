"""The function of the task that is a process: it makes the process heard, and runs the user's function."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from typing import Any, Final

from swarm.client.processes.pids import Pid
from swarm.core.errors import ConnectFailed
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.exec.runtime import standalone
from swarm.exec.runtime.current import current
from swarm.exec.runtime.failures import AttemptFailed, failure_of, node_failure
from swarm.exec.runtime.resolve_result import unfold
from swarm.exec.runtime.this_task import this_task
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_FUNCTION, ERROR_TASK
from swarm.wire.processes import BEGIN, NODE_LOST

BEGIN_PAUSE_S: Final = 0.1


def run_process(parent: Pid, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
    """Run a function as a process, once the leader has counted this start.

    Raises:
        AttemptFailed: the process did not exit with 0.
    """
    assert current.attempt is not None, "a task is running"
    current.attempt.is_process = True
    try:
        is_standalone = any([function is one for one in standalone.functions])
        close = _begin_standalone() if is_standalone else _begin(parent)
    except ConnectFailed as error:
        raise AttemptFailed(node_failure(str(error))) from None
    is_final = False
    try:
        unfold(function(*args, **kwargs), this_task().name, None)
        is_final = True
    except SystemExit as ending:
        is_final = ending.code is None or ending.code == 0
        if not is_final:
            raise AttemptFailed(_exit_failure(ending.code)) from None
    except AttemptFailed:
        raise
    except BaseException as error:
        raise AttemptFailed(crash_of(error, ERROR_TASK)) from None
    finally:
        close(is_final)


def crash_of(error: BaseException, kind: int) -> Failure:
    """Print an error that ends a process, as Python would, and return it as a failure of some kind."""
    failure = failure_of(error, with_cure=True)
    sys.stderr.write(failure.traceback)
    return Failure(kind, failure.type_name, failure.message, failure.traceback, failure.pickled, "1")


def _exit_failure(code: object) -> Failure:
    if not isinstance(code, int):
        sys.stderr.write(f"{code}\n")
    status = str(code & 0xFF if isinstance(code, int) else 1)
    return Failure(ERROR_TASK, "", f"it exited with {status}", "", b"", status)


def _begin(parent: Pid) -> Callable[[bool], None]:
    """Open the mailbox of this process; return what closes it, given whether the process ends for good."""
    from swarm.client.connection.locate import find_reach
    from swarm.client.processes.mailbox import Mailbox, process_box

    reach, pid = find_reach(), parse_short(this_task().job, JOB_ID_SIZE)
    mailbox = Mailbox(reach, reach.addresses[:1], pid)  # its own node comes first
    start = _count_start(mailbox.post.ask)
    mailbox.parent = parent
    mailbox.restarts = start - 1
    mailbox.post.begin(start)
    process_box.append(mailbox)

    def close(is_final: bool) -> None:
        if process_box:  # not in a child that the function has forked
            mailbox.close(is_final=is_final)

    return close


def _begin_standalone() -> Callable[[bool], None]:
    from swarm.home.own_node import ask_mesh  # every client imports this module

    if standalone.woken() is None:  # waking is no start, and needs no leader
        current.restarts = _count_start(ask_mesh) - 1
    return lambda _is_final: None


def _count_start(ask: Callable[[str, dict[str, Any]], Any]) -> int:
    """Return which start of the process this is, from 1, once the leader has counted it."""
    question = {"pid": parse_short(this_task().job, JOB_ID_SIZE), "token": int.from_bytes(os.urandom(3))}
    while not (start := ask(BEGIN, question)):
        time.sleep(BEGIN_PAUSE_S)
    if start < 0:
        raise AttemptFailed(Failure(ERROR_FUNCTION, "", NODE_LOST))
    return int(start)
