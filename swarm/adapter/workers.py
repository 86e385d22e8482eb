"""For adapters whose tasks treat an executor as a worker that keeps a copy of the program between them."""

from __future__ import annotations

from swarm.exec.runtime import client_requests
from swarm.exec.runtime.calls.child_processes import enter_call
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.this_task import is_last
from swarm.serialization.program_image import Image, ImageWriter, Name, Pickled, dump_named

__all__ = [
    "Image",
    "ImageWriter",
    "Name",
    "Pickled",
    "discard_writes",
    "dump_named",
    "enter_image",
    "paths_for_client",
    "paths_for_task",
    "retire_executor",
]


def enter_image(image: Image) -> None:
    """Let `pickle` and `multiprocessing` find an image's definitions for the rest of the running task."""
    enter_call(image.namespaces)


def retire_executor() -> None:
    """End this executor after the running task, so that the next task gets a new process."""
    is_last[0] = True


def discard_writes() -> None:
    """Undo what the running task has written into its workspace."""
    for discard in client_requests.discard_files:
        discard()


def paths_for_task(pickled: bytes) -> bytes:
    """Return a pickle of the client with its absolute paths into the workspace as the task needs them."""
    return relocated.inward[0].pickled(pickled) if relocated.inward else pickled


def paths_for_client(data: bytes, is_pickle: bool = True) -> bytes:
    """Do the reverse, for a pickle or for printed output."""
    for outward in relocated.outward:
        outward.target = relocated.inward[0].last or outward.target
        return outward.pickled(data) if is_pickle else outward.printed(data)
    return data
