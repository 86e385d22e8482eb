"""Has `multiprocessing` use other means than Unix sockets: TCP for managers, and `spawn` for `forkserver`.

Every Python of a task that can have none runs this file at its start, so it loads nothing of swarm.
"""

from __future__ import annotations

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FOLDER = os.path.dirname(__file__)  # noqa: PTH120 - pathlib would slow the start of each Python
_CONNECTION, _CONTEXT = "multiprocessing.connection", "multiprocessing.context"


def install() -> None:
    """Adapt those modules, now or when they are imported."""
    sys.meta_path.insert(0, _Finder())
    for name in sys.modules.keys() & {_CONNECTION, _CONTEXT}:
        _adapt(sys.modules[name])


def _adapt(module: Any) -> None:
    if module.__name__ == _CONNECTION:
        module.default_family = "AF_INET"
    elif module.__name__ == _CONTEXT:
        module.ForkServerContext.Process = module.SpawnProcess


class _Finder:
    def find_spec(self, name: str, path: Any = None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in (_CONNECTION, _CONTEXT) else None
        if spec is not None:
            loader: Any = spec.loader
            execute = loader.exec_module

            def execute_and_adapt(module: Any) -> None:
                execute(module)
                _adapt(module)

            loader.exec_module = execute_and_adapt
        return spec


if __name__ == "sitecustomize":
    _own = sys.modules.pop(__name__)
    install()
    sys.path[:] = [place for place in sys.path if place != FOLDER]
    try:
        __import__(__name__)  # the one that this hides
    except ModuleNotFoundError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, _own)
