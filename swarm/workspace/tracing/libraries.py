"""The libraries that leave all files of their user to Python, whose audit events then show each use."""

from __future__ import annotations

import re
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

_NATIVE: Final = tuple(EXTENSION_SUFFIXES)
_OPEN: Final = re.compile(
    r"(?:numpy|pandas|sklearn|matplotlib|contourpy|kiwisolver|yaml|markupsafe|psutil|threadpoolctl"
    r"|scipy(?!\.io\._fast_matrix_market)|PIL(?:$|\.[A-Za-z]\w*|\._(?:imaging|imagingmath|webp|avif))"
    r"|trio|msgpack|cryptography|_cffi_backend|bcrypt|\w*__mypyc"
    r"|swarm(?!\.exec\.runtime\.(?:functions|programs)))\b"
)
"""Those two parts of swarm run the user's work."""
_PROBING: Final = re.compile(
    r"threadpoolctl|matplotlib\b.*|joblib\.externals\.loky\.backend\.context"
    r"|swarm(?!\.exec\.runtime\.(?:functions|programs))\b.*"
)
"""These start programs, or load libraries, only to learn about the computer or to render a figure."""


def is_open_library(module: str) -> bool:
    """Return whether a module's native code uses no file of the user."""
    return bool(_OPEN.match(module))


def may_start(module: str, is_importing: bool) -> bool:
    """Return whether a program that a module starts, or a library that it loads, uses no file of the user."""
    return bool(_PROBING.fullmatch(module)) or (is_importing and is_open_library(module))


def has_hidden_code() -> bool:
    """Return whether this process has loaded other native code."""
    standard = sys.stdlib_module_names - {"_dbm", "_gdbm"}
    variables = [getattr(module, "__dict__", {}) for module in sys.modules.copy().values()]
    # A look at the spec of a project's module would count as a use of that module.
    of_native = [names for names in variables if str(names.get("__file__")).endswith(_NATIVE)]
    native = [names["__spec__"].name for names in of_native if names.get("__spec__")]
    # Through cffi, a module without native code of its own can call any library.
    native += [str(names.get("__name__")) for names in variables if names.keys() & {"_cffi_backend", "FFI"}]
    return not all([name.partition(".")[0] in standard or is_open_library(name) for name in native])
