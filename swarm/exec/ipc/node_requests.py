"""What a node asks of an executor while that runs a script or command, and so does not read its channel.

Requests and answers are the targets of links in the executor's scratch folder. A link appears whole, and the
node follows none that a task has made.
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
    request, answer = home / _SNAPSHOT, home / f"{_SNAPSHOT}-{token}"
    if not _read(answer):
        with contextlib.suppress(OSError):  # one request at a time
            request.symlink_to(f"{token}.{subject}")
            give_up_at = time.monotonic() + _OFFER_S
            while _read(request).startswith(token):
                request.unlink() if time.monotonic() > give_up_at else time.sleep(_OFFER_S / 20)
    return _read(answer)


def take_snapshot_request(home: Path) -> tuple[str, str] | None:
    """In the executor: return the token and the subject of a request that has no answer yet."""
    token, _, subject = _read(home / _SNAPSHOT).partition(".")
    if not token:
        return None
    (home / _SNAPSHOT).unlink(missing_ok=True)
    return None if _read(home / f"{_SNAPSHOT}-{token}") else (token, subject)


def answer_snapshot_request(home: Path, token: str, answer: str) -> None:
    """In the executor: answer a request."""
    with contextlib.suppress(OSError):
        (draft := home / f"{_SNAPSHOT}-{token}.new").symlink_to(answer[:250])
        draft.replace(draft.with_suffix(""))


def clear_snapshot_requests(home: Path) -> None:
    """In the executor: remove the requests and answers of a task that has ended."""
    with contextlib.suppress(OSError):
        for link in home.glob(f"{_SNAPSHOT}*"):
            link.unlink()


def _read(link: Path) -> str:
    try:
        return os.readlink(link)  # noqa: PTH115 - it is no path
    except OSError:
        return ""
