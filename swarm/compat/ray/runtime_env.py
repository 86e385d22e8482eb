"""Ray's `runtime_env`, as an environment of swarm."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Any, Final

from swarm.compat.ray.exceptions import unsupported

_KEYS: Final = {
    "working_dir": "working_dir",
    "py_modules": "py_modules",
    "excludes": "excludes",
    "env_vars": "env_vars",
    "pip": "requirements",
    "uv": "requirements",
    "config": "",
}
_CURES: Final = {"conda": "list the packages under pip"}
_PENDING: Final = "SWARM_RAY_EXPAND_"
"""Begins a variable that holds the value of another one until `expand_variables` has set that."""


class RuntimeEnv(dict[str, Any]):
    """A `runtime_env` as a class: ``RuntimeEnv(pip=["requests"], env_vars={"MODE": "fast"})``."""

    def __init__(self, **fields: Any) -> None:
        super().__init__({key: value for key, value in fields.items() if value is not None})
        environment_of(self)

    def to_dict(self) -> dict[str, Any]:
        """Return it as a plain dictionary."""
        return dict(self)

    def env_vars(self) -> dict[str, str]:
        """Return its variables."""
        return dict(self.get("env_vars", {}))


def merged(parent: Mapping[str, Any], child: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return a child's `runtime_env` with what it inherits: variables are merged, other keys replaced."""
    both = {**parent, **(child or {})}
    if child and "env_vars" in parent:
        both["env_vars"] = {**parent["env_vars"], **(child.get("env_vars") or {})}
    return both


def environment_of(runtime_env: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the environment of swarm that means the same.

    Raises:
        UnsupportedError: names the key that has no counterpart.
        TypeError: it is no dictionary, or a variable is no string.
    """
    if not isinstance(runtime_env or {}, Mapping):
        raise TypeError(f"runtime_env must be a dict, not {runtime_env!r}")
    environment: dict[str, Any] = {}
    for key, value in (runtime_env or {}).items():
        if not value:
            continue
        if key not in _KEYS:
            raise unsupported(f"runtime_env[{key!r}]", _CURES.get(key, ""))
        if key == "env_vars" and not (isinstance(value, Mapping) and all(map(_is_text, value.items()))):
            raise TypeError(f"runtime_env['env_vars'] must map strings to strings, not {value!r}")
        if _KEYS[key]:
            is_table = _KEYS[key] == "requirements" and isinstance(value, Mapping)
            environment[_KEYS[key]] = value.get("packages") if is_table else value
    if "working_dir" in environment or "py_modules" in environment:
        reads_git = os.environ.get("RAY_RUNTIME_ENV_IGNORE_GITIGNORE") != "1"
        environment["ignore_files"] = [".rayignore", *[".gitignore"] * reads_git]
    if variables := environment.get("env_vars"):
        pending = {name: value for name, value in variables.items() if "$" in value}
        # One that refers to itself must leave the node's value in place.
        plain = {name: value for name, value in variables.items() if name not in pending.get(name, "")}
        environment["env_vars"] = plain | {_PENDING + name: value for name, value in pending.items()}
    return environment


def expand_variables(runtime_env: Mapping[str, Any]) -> None:
    """Set the `env_vars` that name others, once in each executor; an unknown ``${NAME}`` is left out."""
    for name, value in (runtime_env.get("env_vars") or {}).items():
        if os.environ.pop(_PENDING + name, None) == value:
            os.environ[name] = re.sub(r"\$\{[A-Z0-9_]+\}", "", os.path.expandvars(value))


def _is_text(pair: tuple[object, object]) -> bool:
    return isinstance(pair[0], str) and isinstance(pair[1], str)
