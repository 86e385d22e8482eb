"""A folder for `PYTHONPATH`, whose `sitecustomize` watches a program's process pools."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any


def with_startup(variables: Mapping[str, str], settings: Mapping[str, Any] | None) -> dict[str, str]:
    """Return the variables for a Python that spreads its pools; without settings it only names the flag."""
    folder, before = Path(__file__).parent, variables.get("PYTHONPATH")
    return {
        **variables,
        "PYTHONPATH": os.pathsep.join(filter(None, [str(folder), before])),
        "SWARM_STARTUP": json.dumps(settings) if settings is not None else "",
    }
