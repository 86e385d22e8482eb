"""Lets tracebacks and debuggers name the user's own files, although a task runs in a copy of them."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import final


@final
class RealPaths:
    """An entry of `sys.meta_path` for the modules in a `copy` of the folder `origin`.

    Only their code has the real paths. ``__file__`` leads into the copy, where the task may write.
    """

    def __init__(self, copy: Path, origin: Path) -> None:
        self._copy = copy
        self._origin = origin

    def shown(self, file: str) -> str:
        """Return the user's file if it has the text of a copy, else that copy."""
        with contextlib.suppress(OSError, ValueError):
            real = self._origin / Path(file).relative_to(self._copy)
            if real.read_bytes() == Path(file).read_bytes():
                return str(real)
        return file

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, _target: object = None, /
    ) -> ModuleSpec | None:
        """Return the spec of a module that has a real path, and leave all others to the next finder."""
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin is None or type(spec.loader) is not SourceFileLoader:
            return None
        if (real := self.shown(spec.origin)) == spec.origin:
            return None
        spec.loader = _Loader(name, real)
        return spec


class _Loader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        """Compile it without leaving bytecode in the user's folder."""
        return self.source_to_code(self.get_data(self.path), self.path)
