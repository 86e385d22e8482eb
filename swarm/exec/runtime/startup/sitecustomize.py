"""Runs before a script, and waits for it to import a process pool.

Python itself starts the program, so its arguments, tracebacks and exit code are the usual ones. This module
loads nothing until it is needed, and leaves no trace in the Pythons that the program starts.
"""

from __future__ import annotations

import importlib
import os
import sys
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

_FOLDER = os.path.dirname(__file__)
_POOLS = {
    "multiprocessing.pool": "Pool",
    "concurrent.futures.process": "ProcessPoolExecutor",
    "joblib.externals.loky.process_executor": "ProcessPoolExecutor",
}
_ADAPTED = ["multiprocessing.pool", "concurrent.futures.process", "joblib", "dask"]
_notices = [b"swarm: this script's process pool uses one node; `swarm submit --spread` uses all\n"]


class _AfterImport:
    """A finder that calls a function with each of some modules, once that has been executed."""

    def __init__(self, names: list[str], then: Callable[[Any], None]) -> None:
        self._names, self._then = names, then
        sys.meta_path.insert(0, self)
        for name in sys.modules.keys() & names:
            then(sys.modules[name])

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if name not in self._names:
            return None
        finders: list[Any] = sys.meta_path[sys.meta_path.index(self) + 1 :]
        spec = next(filter(None, (finder.find_spec(name, path, target) for finder in finders)), None)
        if spec is not None and spec.loader is not None:
            execute = spec.loader.exec_module

            def execute_and_tell(module: Any) -> None:
                execute(module)
                if module.__name__ == name:  # a loader may serve many modules
                    self._then(module)

            spec.loader.exec_module = execute_and_tell
        return spec


def _name_the_flag(module: Any) -> None:
    import functools

    kind = getattr(module, _POOLS[module.__name__])
    construct = kind.__init__

    @functools.wraps(construct)
    def construct_and_tell(self: object, *args: Any, **kwargs: Any) -> None:
        is_spread = "swarm.pools.snapshot.standby" in sys.modules
        if _notices and not is_spread and not isinstance(self, getattr(module, "ThreadPool", ())):
            os.write(2, _notices.pop())
        construct(self, *args, **kwargs)

    kind.__init__ = construct_and_tell


def _say_last_line(pid: int, began_s: float) -> None:
    if os.getpid() != pid:
        return
    seconds, summary = time.monotonic() - began_s, sys.modules.get("swarm.pools.summary")
    verdict = summary.verdict(seconds) if summary else ""
    if not verdict and "swarm.client.mesh" not in sys.modules:  # else Dask, Ray or the program used the mesh
        verdict = (
            ", all on this computer: swarm spreads only the calls of a Pool, ProcessPoolExecutor or joblib"
        )
    try:
        sys.stdout.flush()
        os.write(2, f"swarm: {seconds:.{int(seconds < 10)}f} s{verdict}\n".encode())
    except (OSError, ValueError, AttributeError):
        return


def _spread(text: str) -> None:
    import atexit

    if "SWARM_JOB" not in os.environ:  # `swarm submit` has its own line
        atexit.register(_say_last_line, os.getpid(), time.monotonic())
    given = importlib.import_module("json").loads(text) if text != "{}" else {}
    settings = {**given, "root": os.getcwd(), "environ": dict(os.environ)}
    sys.path += [one for one in settings.pop("libraries", ()) if one not in sys.path]
    sys.path.insert(0, os.path.normpath(f"{_FOLDER}/../../../compat/ray/toplevel"))
    _AfterImport(
        _ADAPTED,
        lambda one: importlib.import_module("swarm.pools.spread").adapt(one, settings),
    )


def _start() -> None:
    sys.path[:] = [one for one in sys.path if one != _FOLDER]
    if rest := os.environ.pop("PYTHONPATH", "").partition(os.pathsep)[2]:
        os.environ["PYTHONPATH"] = rest
    text, own = os.environ.pop("SWARM_STARTUP", ""), sys.modules.pop(__name__)
    try:
        importlib.import_module(__name__)  # the one that this file hides
    except ModuleNotFoundError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)
        if text:
            _spread(text)
        else:
            _AfterImport(list(_POOLS), _name_the_flag)


if __name__ == "sitecustomize":
    _start()
