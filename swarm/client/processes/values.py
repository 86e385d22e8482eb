"""How the values in messages and calls are loaded."""

from __future__ import annotations

import contextlib
import pickle
from contextlib import AbstractContextManager
from typing import Any

from swarm.channels.streams import Bytes
from swarm.exec.runtime.calls.child_processes import call_namespaces
from swarm.exec.runtime.this_task import is_in_task
from swarm.serialization.buffers import load_views
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.serialize import load_value
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_PICKLE


def own_globals() -> AbstractContextManager[object]:
    """Return a block in which what is unpickled joins the running function's modules and classes.

    Without it an instance of the user's class would refill that class with methods that have other globals.
    """
    return Namespaces(call_namespaces()) if is_in_task() else contextlib.nullcontext()


def load_parts(parts: list[Bytes], encoding: int) -> Any:
    """Return the value of a message; large arrays lie in the one buffer that its parts are joined to."""
    if encoding == ENCODING_BUFFERS:
        pickled, views = load_views(memoryview(bytearray().join(parts)))
        with own_globals():
            return pickle.loads(pickled, buffers=views)
    data = b"".join(parts)
    if encoding != ENCODING_PICKLE or pickle.STACK_GLOBAL not in data:
        return load_value(data, encoding)
    with own_globals():
        return load_value(data, encoding)
