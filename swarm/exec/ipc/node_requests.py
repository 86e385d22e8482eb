"""What a node asks of an executor while that runs a script or command, and so does not read its channel.

Requests and answers are files in the executor's scratch folder. The node follows no link there, and waits for
no pipe, since a task may have made them.
"""

from __future__ import annotations

import contextlib
import os
import time
from pathlib import Path
from typing import Final

SCRATCH_VARIABLE: Final = "SWARM_SCRIPT_SCRATCH"
"""Tells a script the scratch folder of its executor."""
STOP: Final = ".swarm-stop"
_SNAPSHOT: Final = ".swarm-snapshot"
_REQUEST: Final = f"{_SNAPSHOT}."
"""Begins the name of a request, which goes on with its token and its subject."""
_ANSWER_BYTES_MAX: Final = 1000
_OFFER_S: Final = 0.5
"""An executor looks for requests about three times a second."""
WITH_FILES: Final = "files"
ONLY_STDOUT: Final = "stdout"
"""The subjects of a request for a snapshot."""
PACKING: Final = "~"
"""The answer while the executor works on a request."""
ERROR: Final = "!"
"""Begins an answer that is an error. Alone, it says that the task returns no files. Others are
``DIGEST.SIZE``."""


def announce_stop(home: Path) -> None:
    """On the node: let the executor's watcher and a script's sessions know that the task is stopped."""
    with contextlib.suppress(OSError):
        (home / STOP).touch(exist_ok=False)  # which follows no link


def is_stop_announced(home: Path) -> bool:
    """Return whether :func:`announce_stop` was called."""
    return os.path.lexists(home / STOP)


def request_snapshot(home: Path, token: str, subject: str) -> str:
    """On the node: ask for a snapshot; the answer is "" until the executor has seen that. It blocks.

    A request that is not taken soon is withdrawn, since its task may just have ended.
    """
    request = home / f"{_REQUEST}{token}.{subject}"
    if not _answer_to(home, token):
        with contextlib.suppress(OSError):  # it is made already, or has just been taken
            request.touch(exist_ok=False)
            give_up_at = time.monotonic() + _OFFER_S
            while os.path.lexists(request):
                request.unlink() if time.monotonic() > give_up_at else time.sleep(_OFFER_S / 20)
    return _answer_to(home, token)


def take_snapshot_request(home: Path) -> tuple[str, str] | None:
    """In the executor: return the token and the subject of a request that has no answer yet."""
    with contextlib.suppress(OSError):
        for request in home.glob(f"{_REQUEST}*"):
            request.unlink(missing_ok=True)
            token, _, subject = request.name.removeprefix(_REQUEST).partition(".")
            if not _answer_to(home, token):
                return token, subject
    return None


def answer_snapshot_request(home: Path, token: str, answer: str) -> None:
    """In the executor: answer a request."""
    with contextlib.suppress(OSError):
        draft = home / f"{_SNAPSHOT}-{token}.new"
        draft.write_bytes(os.fsencode(answer[:250]))
        draft.replace(draft.with_suffix(""))


def clear_snapshot_requests(home: Path) -> None:
    """In the executor: remove the requests and answers of a task that has ended."""
    with contextlib.suppress(OSError):
        for file in home.glob(f"{_SNAPSHOT}*"):
            file.unlink()


def _answer_to(home: Path, token: str) -> str:
    try:
        descriptor = os.open(home / f"{_SNAPSHOT}-{token}", os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            return os.fsdecode(os.read(descriptor, _ANSWER_BYTES_MAX))
        finally:
            os.close(descriptor)
    except OSError:
        return ""
