"""Makes ``import ray`` find this adapter."""

from __future__ import annotations

import importlib
import sys
from pathlib import Path
from typing import Any, Final

PACKAGE: Final = "swarm.compat.ray"
MODULES: Final = (
    "",
    "._raylet",
    ".actor",
    ".exceptions",
    ".remote_function",
    ".runtime_context",
    ".runtime_env",
    ".util",
    ".util.actor_pool",
    ".util.placement_group",
    ".util.queue",
    ".util.scheduling_strategies",
)
"""The modules that Ray has under the same names."""
TOPLEVEL: Final = str(Path(__file__).with_name("toplevel"))


class _Refuser:
    """Names the parts of Ray that are missing, and keeps an installed Ray from supplying them."""

    def find_spec(self, name: str, *_where: object) -> None:
        if name.startswith("ray."):
            raise ModuleNotFoundError(f"{PACKAGE} does not support {name}; it covers Ray Core", name=name)


class Installer:
    """Calls :func:`install` when it is unpickled, before whatever follows it in the pickle imports `ray`."""

    def __reduce__(self) -> Any:
        return install, ()


def install() -> None:
    """Make ``import ray`` import this adapter, here and in all tasks and actors that this program starts.

    Call it before the program imports `ray`: names that are bound already keep what they refer to.
    """
    if is_installed():
        return
    for name in [name for name in sys.modules if name.partition(".")[0] == "ray"]:
        del sys.modules[name]
    sys.modules.update({f"ray{name}": importlib.import_module(PACKAGE + name) for name in MODULES})
    sys.modules["ray.cloudpickle"] = importlib.import_module("cloudpickle")
    sys.modules["ray.types"] = sys.modules["ray._raylet"]
    sys.meta_path.insert(0, _Refuser())
    sys.path.insert(1, TOPLEVEL)  # multiprocessing passes this list on to the interpreters that it starts


def is_installed() -> bool:
    """Return whether ``import ray`` imports this adapter."""
    return getattr(sys.modules.get("ray"), "__name__", "") == PACKAGE
