"""A folder for `PYTHONPATH`, whose `sitecustomize` watches a program's process pools."""

from __future__ import annotations

import os

TYPE_CHECKING = False  # imports delay the start of `swarm python`
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any


def with_startup(variables: Mapping[str, str], settings: Mapping[str, Any] | None) -> dict[str, str]:
    """Return the variables for a Python that spreads its pools; without settings it only names the flag."""
    text = "" if settings is None else "{}"
    if settings:
        import json

        text = json.dumps(settings)
    return {
        **variables,
        "PYTHONPATH": os.pathsep.join(filter(None, [__path__[0], variables.get("PYTHONPATH")])),
        "SWARM_STARTUP": text,
    }
