"""The options of a graph's node that has a `task`: the task's own, then its attributes, then the defaults.

A graph may have attributes such as `tags` or `memory` as data of its own. So one applies only if it is a
valid option, and if a machine of the mesh can meet it. Any other is ignored, and one line says so.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable, Mapping
from typing import Any, Final, final

from swarm.client.console.stderr import say
from swarm.client.specs.options import KEYWORD_OPTIONS, OPTION_NAMES, make_options
from swarm.core.errors import SwarmError
from swarm.core.machines import CPU_TAG, machine_tags
from swarm.core.sizes import missing_unit
from swarm.wire.job_part import TaskOptions

_DEMANDS: Final = ("cpus", "memory", "tags", "python", "resources")
"""With these, a task would wait for ever if no machine met them."""
_APPLIED: Final = (
    *_DEMANDS,
    *("disk", "retries", "crash_retries", "timeout_s", "replicas", "environment", "speculative"),
    *("expected_s", "expected_bytes", "prefer"),
)
_ARGUMENTS: Final = ("args", "kwargs")
_LOOKED_AT: Final = OPTION_NAMES.union(_ARGUMENTS) - {"name"}


@final
class NodeOptions:
    """Chooses options for the nodes of one graph.

    Args:
        defaults: of nodes that do not say theirs.
        list_machines: returns the rows of `swarm.Mesh.nodes`; it is called at most once.
    """

    def __init__(
        self, defaults: Mapping[str, Any], list_machines: Callable[[], list[dict[str, Any]]]
    ) -> None:
        self.defaults: Final = defaults
        self._list_machines: Final = list_machines
        self._reported: Final[set[str]] = set()

    def added_to(
        self, own: Mapping[str, Any], key: Hashable, attributes: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the options that a node's task gets besides its `own`."""
        accepted: dict[str, Any] = {}
        for name, value in attributes.items():
            if name not in _LOOKED_AT or value is None:
                continue
            if name in own:
                reason = "" if repr(own[name]) == repr(value) else f"the task has {name}={own[name]!r}"
            else:
                reason = self._why_unsafe(name, {**accepted, name: value})
            if reason:
                self._report(key, name, reason)
            else:
                accepted[name] = value
        return {name: value for name, value in {**self.defaults, **accepted}.items() if name not in own}

    def _why_unsafe(self, name: str, chosen: Mapping[str, Any]) -> str:
        if name not in _APPLIED:
            return "only a node with `command` or `call` takes it"
        try:
            options = make_options(**chosen)
        except Exception as error:  # the graph's own data may be of any type
            return str(error)
        if name in ("memory", "disk"):
            if complaint := missing_unit(str(chosen[name])):
                return complaint
        if name in _DEMANDS and not any(meets(machine, options) for machine in self._machines):
            return f"no machine is known to offer {chosen[name]!r}"
        return ""

    @functools.cached_property
    def _machines(self) -> list[dict[str, Any]]:
        return machines_of(self._list_machines)

    def _report(self, key: Hashable, name: str, reason: str) -> None:
        if name in self._reported:
            return
        self._reported.add(name)
        if name in _ARGUMENTS:
            form = "swarm.task(FUNCTION, *args, **kwargs)"
        elif name in KEYWORD_OPTIONS:
            form = f"swarm.task(FUNCTION, {name}=...)"
        else:
            form = f"swarm.remote(FUNCTION).options({name}=...)"
        say(f"swarm: task {key!r}: the attribute {name!r} is ignored ({reason}); to apply it, use {form}\n")


def machines_of(list_machines: Callable[[], list[dict[str, Any]]]) -> list[dict[str, Any]]:
    """Return the rows of `swarm.Mesh.nodes` that have slots; none if the mesh cannot be asked."""
    try:
        return [machine for machine in list_machines() if machine["slots"]]
    except (SwarmError, TimeoutError):  # the event loop of `swarm.aio` cannot wait for an answer
        return []


def meets(machine: Mapping[str, Any], options: TaskOptions) -> bool:
    """Return whether such a row has all that some options demand."""
    features = [CPU_TAG + feature for feature in machine.get("cpu_features", ())]
    tags = {*(machine["tags"] or ()), *machine_tags(dict(machine)), *features}
    python = machine["python"] or ""
    return (
        options.cpus <= machine["slots"]
        and options.memory_bytes <= (machine["memory"] or 0)
        and tags.issuperset(options.tags)
        and all(count <= machine["resources"].get(name, 0) for name, count in options.resources)
        and (options.python in ("", python) or "" < options.python_min <= python)
    )
