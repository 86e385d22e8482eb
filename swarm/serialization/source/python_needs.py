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
    if python.endswith("+"):
        cure = f"avoid that syntax, or run `swarm upgrade --python {max(PYTHON_VERSION, python[:-1])}`"
        note_explanation(python, f"{what} uses syntax of Python {python[:-1]}; {cure}")
    else:
        cure = "define it in a file or notebook cell, and load it again after editing it"
        note_explanation(python, f"{what} has no matching source, so it needs Python {python}; {cure}")


def note_explanation(python: str, text: str) -> None:
    """Remember why some Pythons were last needed, and the cure."""
    _causes[python] = text


def explain_need(python: str) -> str:
    """Return why code of this program needs some Pythons, and the cure; "" if none does."""
    return _causes.get(python, "")
