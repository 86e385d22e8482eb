"""Which Pythons can run some code, as the option `python` of a task says it.

That is "" for all, "3.12+" for code with newer syntax, and "3.12" for bytecode without source.
"""

from __future__ import annotations

import sys
from typing import Final

PYTHON_VERSION: Final = f"{sys.version_info[0]}.{sys.version_info[1]}"

_causes: Final[dict[str, str]] = {}


def stricter_python(one: str, other: str) -> str:
    """Return the option `python` for two pieces of this program's code together, given that of each."""
    return max(one, other, key=lambda need: (need[-1:].isdigit(), need)) if one and other else one or other


def note_cause(python: str, what: str) -> None:
    """Remember the function or script that has last needed some Pythons: the mesh knows only the need."""
    _causes[python] = what


def explain_need(python: str) -> str:
    """Return why code of this program needs some Pythons, and the cure; "" if none does."""
    if python not in _causes:
        return ""
    what, version = _causes[python], python.removesuffix("+")
    if version != python:
        cure = f"avoid that syntax, or run `swarm upgrade --python {PYTHON_VERSION}`"
        return f"{what} uses syntax of Python {version}; {cure}"
    return (
        f"{what} has no matching source, so it needs Python {version}; define it in a file or notebook cell, "
        "and load it again after editing it"
    )
