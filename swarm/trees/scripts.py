"""The text of a command line and of the small text files that it leads to, which may name variables."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from swarm.trees.descriptors import read_bytes

_FILES_MAX: Final = 32
_BYTES_MAX: Final = 64 * 1024
_NAMES_MAX: Final = 5000


def script_texts(words: Sequence[str]) -> list[bytes]:
    """Return the words, the text files that they name, those that these name, and so on."""
    texts = [os.fsencode(" ".join(words))]
    names = [*words, *_names_in(texts[0])]
    seen: set[str] = set()
    for name in names:
        if name not in seen and len(texts) <= _FILES_MAX and len(seen) < _NAMES_MAX:
            seen.add(name)
            names.extend(["GNUmakefile", "makefile", "Makefile"] * (name == "make"))
            with contextlib.suppress(OSError, ValueError):
                path = Path(name)
                if (
                    path.is_file()
                    and 0 < path.stat().st_size <= _BYTES_MAX
                    and b"\0" not in (text := read_bytes(path))
                ):
                    texts.append(text)
                    names.extend(_names_in(text))
    return texts


def _names_in(text: bytes) -> list[str]:
    return [
        name
        for name in dict.fromkeys(re.findall(r"[\w./+-]+", text.decode(errors="replace")))
        if name[0] != "/"
    ]
