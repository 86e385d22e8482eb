"""Foresees which graphs of functions need a trace, by the names in their code.

A wrong guess gives no wrong answer: a node reports a task that it could not observe, and `why_unverified`
fails the job.
"""

from __future__ import annotations

import contextlib
import linecache
import re
import sys
from typing import TYPE_CHECKING, Final

import cloudpickle

from swarm.serialization.by_value import name_class
from swarm.serialization.caching.fingerprint import is_importable, script_objects
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.workspace.tracing.libraries import has_hidden_code, is_open_library

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask

_STARTS: Final = re.compile(r"subprocess|\.system\b|popen|multiprocessing|ProcessPool|\bParallel\b|n_jobs")
_NAME: Final = re.compile(r"[\w.]+")
_WRITES: Final = re.compile(r"open|write|save|dump|export|\bto_|touch|shutil")


def may_need_trace(tasks: list[GraphTask]) -> bool:
    """Return whether some nodes may start programs, or may write files beside native code."""
    import pickletools  # few meshes need it

    if any(task.is_command() for task in tasks):
        return True
    works = [task.attributes.get("task") for task in tasks]
    if None in works:  # a workflow's function, which is not imported yet
        return not all(task.is_replay() for task in tasks)
    functions = [getattr(work, "function", work) for work in works]
    words = [line for path in loaded_modules().values() for line in linecache.getlines(str(path))]
    for function in {id(getattr(item, "__code__", item)): item for item in functions}.values():
        with contextlib.suppress(Exception):  # the builder reports what cannot travel
            for _, item in script_objects(function).values():
                if isinstance(item, type) and not is_importable(item):
                    name_class(item, is_of_script=False)  # cloudpickle would give it a random key for good
            steps = pickletools.genops(cloudpickle.dumps(function, 5, buffer_callback=lambda _: False))
            words += [text for _, text, _ in steps if isinstance(text, str) and _NAME.fullmatch(text)]
    names = ".".join(words)
    if _STARTS.search(names) or _library_starts_programs(set(re.findall(r"\w+", names))):
        return True
    return bool(_WRITES.search(names) and has_hidden_code())


def _library_starts_programs(names: set[str]) -> bool:
    """Return whether a loaded package with one of some names has imported `subprocess`, as Graphviz does."""
    packages = names - sys.stdlib_module_names - {"__main__"}
    for name, module in sys.modules.copy().items():
        package = name.partition(".")[0]
        if package in packages and not is_open_library(package):
            if getattr(module, "__dict__", {}).keys() & {"subprocess", "Popen"}:
                return True
    return False
