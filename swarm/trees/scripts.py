"""The text of a command line and of the small text files that it leads to, which may name variables."""

from __future__ import annotations

import contextlib
import functools
import re
import stat
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from swarm.trees.descriptors import read_bytes, reading
from swarm.trees.layout import optional

_FILES_MAX: Final = 32
_BYTES_MAX: Final = 64 * 1024
_NAMES_MAX: Final = 5000
_SEARCHED_BYTES_MAX: Final = 1024 * 1024
_USE: Final = re.compile(rb"""(?:\$[{(]?|\b(?:env|ENV|ENVIRON)[.{])([A-Za-z_]\w*)|["']([A-Za-z_]\w*)["']""")
"""A name after a dollar sign or an object of variables, or alone between quotes."""
_IMPORT: Final = re.compile(r"^[ \t]*(?:from +([\w.]+) +)?import +([\w., ]+)", re.MULTILINE)


def script_texts(words: Sequence[str]) -> list[bytes]:
    """Return the words, the text files that they name, those that these name or import, and so on."""
    texts = [" ".join(words).encode(errors="surrogateescape")]  # the locale's encoding may be ASCII
    names = [*words, *_names_in(texts[0])]
    seen: set[str] = set()
    for name in names:
        if name not in seen and len(texts) <= _FILES_MAX and len(seen) < _NAMES_MAX:
            seen.add(name)
            if name == "make":
                names.extend(["GNUmakefile", "makefile", "Makefile"])
            with contextlib.suppress(OSError, ValueError):
                path = Path(name)
                if (
                    path.is_file()
                    and 0 < path.stat().st_size <= _BYTES_MAX
                    and b"\0" not in (text := read_bytes(optional(path)))
                ):
                    texts.append(text)
                    names.extend(_names_in(text))
                    names.extend(_imported_files(path, text) if path.suffix == ".py" else ())
    return texts


def variables_used(root: Path, scripts: Iterable[str], names: Collection[str]) -> dict[str, str]:
    """Return the named variables that scripts below a folder may read, each with such a script."""
    used: dict[str, str] = {}
    if names:
        for script in sorted(scripts):
            with contextlib.suppress(OSError, ValueError):
                status = (root / script).stat()
                if stat.S_ISREG(status.st_mode):
                    found = _uses_in(root / script, (status.st_mtime_ns, status.st_size))
                    used = dict.fromkeys(found.intersection(names), script) | used
    return used


@functools.lru_cache(256)
def _uses_in(path: Path, _version: tuple[int, int]) -> frozenset[str]:
    with reading(path) as file:
        text = file.read(_SEARCHED_BYTES_MAX)
    return frozenset([(bare or quoted).decode() for bare, quoted in _USE.findall(text)])


def _imported_files(script: Path, text: bytes) -> Iterator[str]:
    """Yield where the modules that a script imports would be, beside it or in the current folder."""
    for package, listed in _IMPORT.findall(text.decode("utf-8-sig", errors="replace")):
        for name in [package, *[f"{package}.{name}" for name in re.findall(r"[\w.]+", listed)]]:
            for folder in dict.fromkeys([script.parent, Path()]):
                place = folder.joinpath(*name.split("."))
                yield from (f"{place}.py", str(place / "__init__.py"))


def _names_in(text: bytes) -> list[str]:
    return [
        name
        for name in dict.fromkeys(re.findall(r"[\w./+-]+", text.decode(errors="replace")))
        if name[0] != "/"
    ]
