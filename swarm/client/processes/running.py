"""The function of the task that is a process: it makes the process heard, and runs the user's function."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from typing import Any, Final

from swarm.client.connection.locate import find_reach
from swarm.client.processes.mailbox import Mailbox, process_box
from swarm.client.processes.pids import Pid
from swarm.core.errors import ConnectFailed
from swarm.core.ids import JOB_ID_SIZE, parse_short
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
    mailbox = _begin()
    mailbox.parent = parent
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
        if process_box:  # not in a child that the function has forked
            mailbox.close(is_final=is_final)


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


def _begin() -> Mailbox:
    pid, token = parse_short(this_task().job, JOB_ID_SIZE), int.from_bytes(os.urandom(3))
    try:
        reach = find_reach()
        mailbox = Mailbox(reach, reach.addresses[:1], pid)  # its own node comes first
    except ConnectFailed as error:
        raise AttemptFailed(node_failure(str(error))) from None
    while not (start := mailbox.post.ask(BEGIN, {"pid": pid, "token": token})):
        time.sleep(BEGIN_PAUSE_S)
    if start < 0:
        raise AttemptFailed(Failure(ERROR_FUNCTION, "", NODE_LOST, "", b""))
    mailbox.restarts = start - 1
    mailbox.post.begin(start)
    process_box.append(mailbox)
    return mailbox
