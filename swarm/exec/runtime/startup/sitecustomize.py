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
RAY_FOLDER = os.path.normpath(f"{_FOLDER}/../../../compat/ray/toplevel")
_POOLS = {
    "multiprocessing.pool": "Pool",
    "concurrent.futures.process": "ProcessPoolExecutor",
    "joblib.externals.loky.process_executor": "ProcessPoolExecutor",
}
ADAPTED = ("multiprocessing.pool", "concurrent.futures.process", "joblib", "dask")
_HERE = ", all on this computer: "
_NOTICE = b"swarm: this script's process pool uses one node; `swarm submit --spread` uses all\n"
_has_told = False


class AfterImport:
    """A finder that calls a function with each of some modules, once that has been executed.

    Attributes:
        starter: the installed package that has started the first `Process`, "" for the program itself.
    """

    starter: str | None = None

    def __init__(self, names: tuple[str, ...], then: Callable[[Any], None]) -> None:
        self._names, self._then = names, then
        sys.meta_path.insert(0, self)
        for name in sys.modules.keys() & names:
            then(sys.modules[name])

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        """Return the spec of a watched module, else None."""
        if ".popen_" in name and self.starter is None:  # `Process.start` loads it, also in other packages
            self.starter = _starter()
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
        global _has_told  # noqa: PLW0603 - once for each process, whichever class is used
        is_spread = "swarm.pools.snapshot.standby" in sys.modules
        if not _has_told and not is_spread and not isinstance(self, getattr(module, "ThreadPool", ())):
            _has_told = True
            os.write(2, _NOTICE)
        construct(self, *args, **kwargs)

    kind.__init__ = construct_and_tell


def _starter() -> str | None:
    """Return the package that the program has called, if that call is starting a process."""
    frame: Any = sys._getframe()  # noqa: SLF001 - `inspect` is slow to load
    while frame is not None and frame.f_code.co_name != "_Popen":
        frame = frame.f_back
    package = "" if frame else None
    while frame is not None:
        top = str(frame.f_globals.get("__name__")).partition(".")[0]
        if top not in sys.stdlib_module_names:
            if top == "__main__" or "-packages" not in frame.f_code.co_filename:
                break
            package = top
        frame = frame.f_back
    return package


def about_processes(starter: str | None) -> str:
    """Return what follows the time in the last line if processes were started without a pool, else ""."""
    kind = f"the processes of {starter} are" if starter else "multiprocessing.Process is"
    cure = "give the calls to multiprocessing.Pool, ProcessPoolExecutor or joblib"
    return "" if starter is None else f"{_HERE}{kind} not spread; {cure}"


def _about_other_work(before: os.times_result, seconds: float) -> str:
    """Likewise for a program without those. This looks at its traces, since watching would slow it."""
    spent, threading = (
        [now - then for now, then in zip(os.times(), before, strict=True)],
        sys.modules.get("threading"),
    )
    if "xdist.dsession" in sys.modules:
        cure = "use `swarm map -- python -m pytest {} ::: tests/test_*.py`"
        return f"{_HERE}the workers of pytest-xdist are not spread; {cure}"
    # Threads and executors are numbered. A single thread is usually a library's helper.
    executors = sys.modules.get("concurrent.futures.thread")
    has_executor = executors and getattr(executors.ThreadPoolExecutor, "_counter", int)()
    next_thread, children_s = threading.Thread().name if threading else "Thread-1", sum(spent[2:4])
    may_overlap = has_executor or next_thread != "Thread-1" or children_s > 1.2 * seconds + 0.5
    if may_overlap and children_s > sum(spent[:2]) / 4:
        cure = "start them in the calls of a ProcessPoolExecutor, or with `swarm map`"
        return f"{_HERE}commands and other child processes are not spread; {cure}"
    if has_executor or next_thread not in ("Thread-1", "Thread-2"):
        return f"{_HERE}threads are not spread; give the calls to a ProcessPoolExecutor"
    return ""


def _say_last_line(pid: int, began_s: float, times: os.times_result, finder: AfterImport) -> None:
    if os.getpid() != pid:
        return
    seconds, summary = time.monotonic() - began_s, sys.modules.get("swarm.pools.summary")
    if learning := sys.modules.get("swarm.pools.early.learning"):
        learning.save(seconds, began_s)
    verdict = summary.verdict(seconds) if summary else ""
    if not verdict and "swarm.client.mesh" not in sys.modules:  # else Dask, Ray or the program used the mesh
        verdict = about_processes(finder.starter) or _about_other_work(times, seconds)
        if not verdict:
            return
    try:
        sys.stdout.flush()
        if timeline := sys.modules.get("swarm.pools.recording.timeline"):
            timeline.show(began_s)
        os.write(2, f"swarm: {seconds:.{int(seconds < 10)}f} s{verdict}\n".encode())
    except (OSError, ValueError, AttributeError):
        return
    finally:
        if recording := sys.modules.get("swarm.pools.recording.recorder"):
            recording.recorder.save(seconds)


def _remove_if_empty(pid: int, folder: str) -> None:
    if os.getpid() == pid and os.path.isdir(folder) and not os.listdir(folder):
        os.rmdir(folder)


def _spread(text: str) -> None:
    import atexit

    given = importlib.import_module("json").loads(text) if text != "{}" else {}
    hint = os.environ.pop("SWARM_HINT", "")
    settings = {**given, "root": os.getcwd(), "hint": hint, "environ": dict(os.environ)}
    sys.path += [one for one in settings.pop("libraries", ()) if one not in sys.path]
    sys.path.insert(0, RAY_FOLDER)
    finder = AfterImport(
        ADAPTED,
        lambda one: importlib.import_module("swarm.pools.spread").adapt(one, settings),
    )
    if "temporary" in settings:
        atexit.register(_remove_if_empty, os.getpid(), settings["temporary"])
    if "SWARM_JOB" not in os.environ:  # `swarm submit` has its own line
        atexit.register(_say_last_line, os.getpid(), time.monotonic(), os.times(), finder)


def _be_template(descriptors: str) -> None:
    """Return only in a fork, which goes on to run the script."""
    try:
        importlib.import_module("swarm.exec.runtime.templates.script_template").serve(descriptors)
    except BaseException:
        os._exit(1)


def _start() -> None:
    if "SWARM_CHECKPOINT_LINE" in os.environ:
        importlib.import_module("flushing").flush_before_writes(os.environ["SWARM_CHECKPOINT"])
        del sys.modules["flushing"]  # the script may have a module of that name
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
            AfterImport(tuple(_POOLS), _name_the_flag)
        if descriptors := os.environ.pop("SWARM_TEMPLATE", ""):
            _be_template(descriptors)


if __name__ == "sitecustomize":
    _start()
