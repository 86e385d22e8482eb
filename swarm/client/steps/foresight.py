"""Foresees which graphs of functions need a trace, by the names in their code.

A wrong guess gives no wrong answer: a node reports a task that it could not observe, and `why_unverified`
fails the job.
"""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Final

import cloudpickle

from swarm.client.specs.tasks import Program
from swarm.serialization.by_value import name_class
from swarm.serialization.caching.fingerprint import is_importable, script_objects
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.workspace.tracing.libraries import has_hidden_code

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask

_STARTS: Final = re.compile(r"subprocess|\.system\b|popen|multiprocessing|ProcessPool|\bParallel\b|n_jobs")
_WRITES: Final = re.compile(r"open|write|save|dump|export|\bto_|touch|shutil")


def may_need_trace(tasks: list[GraphTask]) -> bool:
    """Return whether some nodes may start programs, or may write files beside native code."""
    import pickletools  # few meshes need it

    works = [task.attributes.get("task") for task in tasks]
    if any("command" in task.attributes for task in tasks) or Program in map(type, works):
        return True
    functions = [getattr(work, "function", work) for work in works]
    words = [path.read_text("utf-8", "replace") for path in loaded_modules().values()]
    for function in {id(getattr(item, "__code__", item)): item for item in functions}.values():
        with contextlib.suppress(Exception):  # the builder reports what cannot travel
            for _, item in script_objects(function).values():
                if isinstance(item, type) and not is_importable(item):
                    name_class(item, is_of_script=False)  # cloudpickle would give it a random key for good
            steps = pickletools.genops(cloudpickle.dumps(function, 5, buffer_callback=lambda _: False))
            words += [text for _, text, _ in steps if isinstance(text, str) and text.isidentifier()]
    names = ".".join(words)
    return bool(_STARTS.search(names) or (_WRITES.search(names) and has_hidden_code()))
