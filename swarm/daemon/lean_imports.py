"""Loads a daemon's libraries without the modules that they import and it hardly ever uses: about 3 MB."""

from __future__ import annotations

import contextlib
import importlib
import linecache
import sys
from types import SimpleNamespace
from typing import Any, Final, final

_SERIALIZATION: Final = "cryptography.hazmat.primitives.serialization"


@final
class _Deferred:
    """Stands for a module until something in it is used; what is taken from it early can only be called."""

    __spec__ = None

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, key: str) -> Any:
        if key.startswith("__"):
            raise AttributeError(key)
        loaded: object = sys.modules.get(self._name)
        if loaded is self:
            return lambda *args, **kwargs: getattr(self, key)(*args, **kwargs)  # noqa: PLW0108 - later
        return getattr(importlib.import_module(self._name), key)


def load_libraries() -> None:
    """Import the libraries that would bring in more than a daemon needs."""
    # It loads the compression libraries only to see whether they are there; None makes an import fail.
    _import_with("shutil", {"bz2": None, "lzma": None})
    _import_with("trio", {name: _Deferred(name) for name in ("idna", "trio._dtls")})
    # It loads the reader of package metadata, with `email` and `zipfile`, only for the version of trio.
    versions = {"trio": importlib.import_module("trio").__version__}
    _import_with("trio_websocket", {"importlib.metadata": SimpleNamespace(version=versions.__getitem__)})
    _import_with(_SERIALIZATION, {f"{_SERIALIZATION}.ssh": _Deferred(f"{_SERIALIZATION}.ssh")})
    _import_with("cryptography.x509", {"email.utils": _Deferred("email.utils")})
    linecache.clearcache()  # attrs keeps the source of every method that it generates


def _import_with(name: str, stand_ins: dict[str, Any]) -> None:
    """Import a module while others are replaced; a version that needs more is imported as usual later."""
    added = {key: module for key, module in stand_ins.items() if key not in sys.modules}
    sys.modules.update(added)
    try:
        with contextlib.suppress(Exception):
            importlib.import_module(name)
    finally:
        for key in added:
            del sys.modules[key]
