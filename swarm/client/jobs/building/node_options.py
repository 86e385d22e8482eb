"""The options of a graph's node that has a `task`: the task's own, then its attributes, then the defaults.

A graph may have attributes such as `memory` as data of its own. One that is no valid option is ignored, with
one line, if the answer is the same without it. Any other that cannot be applied refuses the graph.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import Any, Final, final

from swarm.client.console.stderr import say
from swarm.client.specs.options import KEYWORD_OPTIONS, OPTION_NAMES, QUORUM_OPTIONS, make_options
from swarm.core.errors import GraphError
from swarm.core.sizes import missing_unit

_FORMS: Final = {
    **{name: f"swarm.remote(FUNCTION).options({name}=...)" for name in OPTION_NAMES - KEYWORD_OPTIONS},
    **{name: f"swarm.task(FUNCTION, {name}=...)" for name in KEYWORD_OPTIONS - {"name"}},
    **dict.fromkeys(("args", "kwargs"), "swarm.task(FUNCTION, *args, **kwargs)"),
    "env": 'environment={"env_vars": ...}',
}
"""The attributes that look like options, each with a way to write it that works."""
_OF_OTHER_NODES: Final = ("args", "kwargs", "env", "outputs", "slices", *QUORUM_OPTIONS)
_DISPENSABLE: Final = (
    *("cpus", "memory", "disk", "resources", "retries", "crash_retries", "replicas", "speculative"),
    *("expected_s", "expected_bytes", "prefer", "outputs", "slices", "reuse"),
)
"""A task that succeeds without one of these has the same result."""


@final
class NodeOptions:
    """Chooses options for the nodes of one graph, given the `defaults` of nodes that do not say theirs."""

    def __init__(self, defaults: Mapping[str, Any]) -> None:
        self.defaults: Final = defaults
        self._reported: Final[set[str]] = set()

    def added_to(
        self, own: Mapping[str, Any], key: Hashable, attributes: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the options that a node's task gets besides its `own`; raises GraphError."""
        accepted: dict[str, Any] = {}
        for name, value in attributes.items():
            if name not in _FORMS or value is None:
                continue
            if name in own:
                reason = "" if repr(own[name]) == repr(value) else f"the task has {name}={own[name]!r}"
            else:
                reason = _why_unfit(name, value)
            if not reason:
                accepted[name] = value
            elif not _is_dispensable(name, value):
                raise GraphError(
                    f"its attribute {name!r} cannot be applied ({reason}); use {_FORMS[name]}, "
                    "or rename the attribute if it is your own data"
                )
            elif name not in self._reported:
                self._reported.add(name)
                cure = f"to apply it, use {_FORMS[name]}"
                say(f"swarm: task {key!r}: the attribute {name!r} is ignored ({reason}); {cure}\n")
        return {name: value for name, value in {**self.defaults, **accepted}.items() if name not in own}


def _why_unfit(name: str, value: Any) -> str:
    if name in _OF_OTHER_NODES:
        return "only a node with `command` or `call` takes it"
    try:
        make_options(**{name: value})
    except Exception as error:  # the graph's own data may be of any type
        return str(error)
    return missing_unit(str(value)) if name in ("memory", "disk") else ""


def _is_dispensable(name: str, value: object) -> bool:
    if name in ("env", "environment"):  # a label such as "production" sets nothing
        return not (value and isinstance(value, Mapping))
    return name in _DISPENSABLE or (isinstance(value, Mapping | list | tuple) and not value)
