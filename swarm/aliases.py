"""Module paths of earlier releases that stored pickles and installed commands name."""

from __future__ import annotations

import importlib
import sys
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Final

MOVED: Final = {
    "swarm.compat.rain.cluster.cli": "swarm.cli.rain.command",
    "swarm.exec.bare_classes": "swarm.serialization.bare_classes",
    "swarm.exec.by_value": "swarm.serialization.by_value",
    "swarm.exec.environments": "swarm.exec.runtime.environments",
    "swarm.exec.instances": "swarm.serialization.instances",
    "swarm.exec.labels": "swarm.serialization.labels",
    "swarm.exec.stand_ins": "swarm.serialization.stand_ins",
    "swarm.exec.unfinished": "swarm.serialization.deferred_state",
}
"""Where each module is now."""


class AliasFinder:
    """The finder and loader of the paths in `MOVED`: an old path gives the very module of the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return a spec for an old path, None for any other."""
        return ModuleSpec(name, self, origin=name) if name in MOVED else None  # type: ignore[arg-type]  # importlib.abc is slow to load

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python make the placeholder that `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Put the moved module in the placeholder's place."""
        sys.modules[module.__name__] = importlib.import_module(MOVED[module.__name__])
