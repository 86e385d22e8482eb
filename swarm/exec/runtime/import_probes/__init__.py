"""A folder for `PYTHONPATH`, whose `sitecustomize` tells the tracer when a package is being imported."""

from __future__ import annotations

import os
from collections.abc import Mapping


def python_path(variables: Mapping[str, str]) -> str:
    """Return the `PYTHONPATH` for traced processes that would have some variables."""
    return os.pathsep.join(filter(None, [variables.get("PYTHONPATH"), __path__[0]]))
