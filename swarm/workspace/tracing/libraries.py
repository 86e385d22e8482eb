"""The libraries that leave all files of their user to Python, whose audit events then show each use."""

from __future__ import annotations

import re
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

_NATIVE: Final = tuple(EXTENSION_SUFFIXES)
_OPEN: Final = re.compile(
    r"(?:numpy|pandas|sklearn|matplotlib|contourpy|kiwisolver|yaml|markupsafe|psutil|threadpoolctl"
    r"|scipy(?!\.io\._fast_matrix_market)|PIL(?!\._imagingft)|joblib\.externals\.loky\.backend\.context"
    r"|trio|msgpack|cryptography|_cffi_backend|bcrypt|\w*__mypyc"
    r"|swarm(?!\.exec\.runtime\.(?:functions|programs)))\b"
)
"""Those two parts of swarm run the user's work."""


def is_open_library(module: str) -> bool:
    """Return whether a module's native code, and the programs that it starts, use no file of the user."""
    return bool(_OPEN.match(module))


def has_hidden_code() -> bool:
    """Return whether this process has loaded other native code."""
    standard = sys.stdlib_module_names - {"_dbm", "_gdbm"}
    variables = [getattr(module, "__dict__", {}) for module in sys.modules.copy().values()]
    # A look at the spec of a project's module would count as a use of that module.
    of_native = [names for names in variables if str(names.get("__file__")).endswith(_NATIVE)]
    native = [names["__spec__"].name for names in of_native if names.get("__spec__")]
    return not all([name.partition(".")[0] in standard or is_open_library(name) for name in native])
