"""Paths of files in the mesh, patterns for them, and errors about them."""

from __future__ import annotations

import errno
import os
from pathlib import PurePath
from typing import Final, TypeAlias

AnyPath: TypeAlias = str | os.PathLike[str]

SCHEME: Final = "swarm://"
PATH_BYTES_MAX: Final = 1024


def error_about(path: str, number: int, text: str = "") -> OSError:
    """Return the builtin error for an errno, with the path as a URL."""
    return OSError(number, text or os.strerror(number), SCHEME + path.removeprefix("/"))


def normalize(path: AnyPath) -> str:
    """Return a path as ``/a/b``; it may be given as ``a/b``, ``swarm://a/b`` or ``/a/c/../b/``.

    Raises:
        OSError: EINVAL if it leads above the root, has a NUL or is no UTF-8 text; ENAMETOOLONG beyond 1,024
            bytes.
        TypeError: it is not text.
    """
    text = path.as_posix() if isinstance(path, PurePath) else os.fspath(path)
    if not isinstance(text, str):
        raise TypeError(f"a path in the mesh is text, not {text!r}")
    text = text.removeprefix(SCHEME)
    names: list[str] = []
    for name in text.split("/"):
        if name == ".." and not names:
            raise error_about(text, errno.EINVAL, "'..' leads above the root of the mesh's files")
        if name == "..":
            names.pop()
        elif name not in ("", "."):
            names.append(name)
    normal = "/" + "/".join(names)
    if "\0" in normal or normal.encode(errors="replace").decode() != normal:
        raise error_about(text, errno.EINVAL, "a name must be UTF-8 text without NUL; rename it")
    if len(normal.encode()) > PATH_BYTES_MAX:
        raise error_about(
            normal[:60] + "...", errno.ENAMETOOLONG, f"a path has at most {PATH_BYTES_MAX} bytes"
        )
    return normal
