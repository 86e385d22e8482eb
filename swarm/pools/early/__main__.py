"""Prepares the nodes while a program is on the way to its first pool, given that program's process id.

It is a process of its own, since a thread would change what the program imports and forks. It gets the
program's variables, and so its options.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import pickle
import sys
import threading
import time
from pathlib import Path
from typing import Final

from swarm.adapter.nodes import package_pacer
from swarm.pools.calls import NeedsClient
from swarm.pools.early.hints import Hint
from swarm.pools.early.imports import ImportRequest, ask_to_import
from swarm.pools.options import options
from swarm.pools.session import current_session, workspace_for

_LEAD_MAX_S: Final = 45.0
"""Enough for a slow board, which would drop its imports again if they were not used for long."""
_POLL_S: Final = 0.25


def _refuse(_cpu_s: float) -> None:
    raise NeedsClient("only the program decides whether packages are worth sending")


def _prepare(hint: Hint) -> None:
    time.sleep(max(hint.lead_s - _LEAD_MAX_S, 0))
    request = ImportRequest(*hint.request)
    request.variables.update({name: os.environ[name] for name in options.variables})
    state = pickle.loads(request.state)
    # These decide which packages the nodes' environment has.
    sys.argv, sys.path[:0] = state.argv, state.path
    sys.modules["__main__"].__file__ = os.path.abspath(state.argv[0]) * os.path.isfile(state.argv[0])
    package_pacer.set(_refuse)
    session = current_session()
    job = session.mesh.open_job(f"{Path(sys.argv[0]).name} imports", auxiliary=True)
    ask_to_import(request, session, job, workspace_for(Path(state.folder)))
    job.close()


def main() -> None:
    """Work until the nodes are ready, or the program has ended."""
    importlib.import_module("multiprocessing.pool")  # which sets the options
    program, hint = int(sys.argv[1]), Hint()
    hint.load(options.hint)
    options.hint = ""  # only the program replaces it
    (thread := threading.Thread(target=_prepare, args=(hint,), daemon=True)).start()
    with contextlib.suppress(OSError):
        while thread.is_alive():
            os.kill(program, 0)
            thread.join(_POLL_S)


if __name__ == "__main__":
    main()
