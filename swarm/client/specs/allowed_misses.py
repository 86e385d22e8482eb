"""What the user accepts that tasks do without: ``--allow-missing``, and the variable that it sets."""

from __future__ import annotations

import os
from pathlib import Path

from swarm.core.errors import StorageError
from swarm.exec.ipc.variables import ALLOW_MISSING_VARIABLE


def allows_missing() -> bool:
    """Return whether the user accepts all such results, by ``--allow-missing`` or its variable."""
    return os.environ.get(ALLOW_MISSING_VARIABLE) == "1"


def allowed_paths() -> list[str]:
    """Return the absolute paths of ``--allow-missing=PATH``, or of its variable."""
    names = [] if allows_missing() else os.environ.get(ALLOW_MISSING_VARIABLE, "").split(os.pathsep)
    return [os.path.realpath(os.path.expanduser(name)) for name in names if name]  # noqa: PTH111 - a Path may raise


def may_miss(path: Path | str) -> bool:
    """Return whether the user accepts results that were made without a path of this computer."""
    real = Path(os.path.realpath(os.path.expanduser(path)))  # noqa: PTH111 - likewise
    return allows_missing() or any(map(real.is_relative_to, allowed_paths()))


def refuse_faults(faults: list[str]) -> None:
    """Raise StorageError for the first of some `Saver.faults`, unless the user accepts them."""
    if faults and not allows_missing():
        raise StorageError(f"{faults[0]}; {ALLOW_MISSING_VARIABLE}=1 accepts the results as they are")
