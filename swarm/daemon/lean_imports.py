"""Loads the libraries of a daemon without what they import and it never uses: 1.6 MB of a small board's."""

from __future__ import annotations

import contextlib
import importlib
import sys
from types import SimpleNamespace
from typing import Any


def load_libraries() -> None:
    """Import the libraries that would bring in more than a daemon needs."""
    # It loads the compression libraries only to see whether they are there; None makes an import fail.
    _import_with("shutil", {"bz2": None, "lzma": None})
    # It loads the reader of package metadata, with `email` and `zipfile`, only for the version of trio.
    versions = {"trio": importlib.import_module("trio").__version__}
    _import_with("trio_websocket", {"importlib.metadata": SimpleNamespace(version=versions.__getitem__)})


def _import_with(name: str, stand_ins: dict[str, Any]) -> None:
    """Import a module while others are replaced; a version that needs more is imported as usual later."""
    added = {key: module for key, module in stand_ins.items() if key not in sys.modules}
    sys.modules.update(added)
    try:
        with contextlib.suppress(ImportError, AttributeError, KeyError):
            importlib.import_module(name)
    finally:
        for key in added:
            del sys.modules[key]
