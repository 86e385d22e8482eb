"""The user's Python environment.

For a program it is the one that runs it. For the command `swarm`, which pipx and `uv tool` give an
environment of its own, it is the one that is active in the shell.
"""

from __future__ import annotations

import contextlib
import functools
import importlib.machinery
import importlib.util
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.core.errors import ConfigError

_ANSWER_TIMEOUT_S: Final = 60.0
_QUERY: Final = """
import sys
sys.path[:] = filter(None, sys.path)
import importlib.util, json
spec = importlib.util.find_spec(sys.argv[1])
places = list(spec.submodule_search_locations or [spec.origin or ""]) if spec else []
print("\\n" + json.dumps({"minor": sys.version_info[1], "path": sys.path, "places": places}))
"""

_activated: Final[list[str]] = []


class PythonEnvironment(NamedTuple):
    """A Python's `sys.prefix`, `sys.executable`, minor version and `sys.path`."""

    prefix: str
    python: str
    minor: int
    path: list[str]

    def places_of(self, top: str) -> list[str]:
        """Return the file or folders of a top-level module, without importing it; none if it is absent."""
        is_own = self.python == sys.executable
        with contextlib.suppress(ImportError, ValueError, AttributeError):
            finder = importlib.machinery.PathFinder
            spec = importlib.util.find_spec(top) if is_own else finder.find_spec(top, self.path)
            if spec and (is_own or spec.origin):
                return [*(spec.submodule_search_locations or [spec.origin or ""])]
        # An editable install may have an import hook, which only its own Python runs.
        return [] if is_own or not top.isidentifier() else list(_ask(self.python, top)["places"])


def active() -> PythonEnvironment:
    """Return the user's environment; ConfigError if its Python does not start."""
    for prefix in _activated:
        if os.path.realpath(prefix) == os.path.realpath(sys.prefix):
            break
        for name in ("bin/python", "Scripts/python.exe", "python.exe"):
            if os.access(python := str(Path(prefix, name).absolute()), os.X_OK):
                answer = _ask(python, "swarm")  # which saves `swarm python` a second question
                return PythonEnvironment(prefix, python, answer["minor"], answer["path"])
    return PythonEnvironment(sys.prefix, sys.executable, sys.version_info.minor, sys.path)


@contextlib.contextmanager
def following_shell() -> Iterator[None]:
    """Let the shell's active environment be the user's during the block."""
    prefixes = filter(None, map(os.environ.get, ("VIRTUAL_ENV", "CONDA_PREFIX")))
    # Of two, the one that was activated last comes first in PATH.
    _activated[:] = sorted(prefixes, key=lambda one: f"{os.environ.get('PATH')}{one}".index(one))
    try:
        yield
    finally:
        ignore_shell()


def ignore_shell() -> None:
    """Let the environment of this process be the user's from now on."""
    _activated.clear()
    _ask.cache_clear()


@functools.cache
def _ask(python: str, module: str) -> dict[str, Any]:
    import subprocess  # every command loads this module

    try:
        output = subprocess.check_output(
            [python, "-c", _QUERY, module],
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            timeout=_ANSWER_TIMEOUT_S,
        )
        return dict(json.loads(output.splitlines()[-1]))
    except (OSError, subprocess.SubprocessError, ValueError, IndexError, TypeError):
        raise ConfigError(
            f"{python} of the active environment does not run; repair the environment, or deactivate it"
        ) from None
