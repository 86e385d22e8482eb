"""Text files as editors, shells and spreadsheets save them. Every file that users write is read here."""

from __future__ import annotations

import codecs
import json
import os
import zlib
from io import BufferedIOBase, TextIOWrapper
from pathlib import Path
from typing import IO, Any, Final

from swarm.core.errors import ConfigError

MIB: Final = 1024 * 1024
DATA_SIZE_MAX: Final = 256 * MIB
"""Bytes of a workflow, graph, trace or list."""
SETTINGS_SIZE_MAX: Final = 16 * MIB
"""Bytes of a script, scenario or configuration file."""

GZIP_MAGIC: Final = b"\x1f\x8b"
_WIDE_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)


class TextWriter(TextIOWrapper):
    """Text over a file that appears only when it is closed, and has a method `discard`."""

    buffer: Any

    def discard(self) -> None:
        """Close it and leave the file as it was."""
        self.buffer.discard()

    def __exit__(self, kind: object, *_: object) -> None:
        (self.close if kind is None else self.discard)()

    def __del__(self) -> None:
        """Leave it to the buffer, which does not take an unclosed file for whole."""


def read_text(path: str | Path, size_max: int = SETTINGS_SIZE_MAX, errors: str = "strict") -> str:
    """Return the text of a file; see :func:`read_bytes` and :func:`decode_text`, and their errors."""
    return decode_text(read_bytes(path, size_max), str(path), errors=errors)


def read_bytes(path: str | Path, size_max: int = SETTINGS_SIZE_MAX) -> bytes:
    """Return the content of a file, decompressed if it is gzip.

    Raises:
        ConfigError: it cannot be read, or has more than `size_max` bytes before or after decompression.
    """
    try:
        with Path(path).open("rb") as file:
            size = os.fstat(file.fileno()).st_size  # 0 for a pipe or device
            _check_size(size, str(path), size_max)
            if not file.peek(2).startswith(GZIP_MAGIC):
                return file.read() if size else read_stream(file, str(path), size_max)
            import gzip

            with gzip.open(file) as unzipped:
                return read_stream(unzipped, str(path), size_max)
    except ConfigError:
        raise
    except (OSError, EOFError, ValueError, zlib.error) as error:  # ValueError: a name that no file can have
        raise ConfigError(f"{path}: cannot be read: {getattr(error, 'strerror', None) or error}") from None


def read_stream(file: IO[bytes] | BufferedIOBase, name: str, size_max: int) -> bytes:
    """Return the rest of an open file or pipe; raises ConfigError beyond `size_max` bytes."""
    data = bytearray()
    while chunk := file.read(MIB):
        data += chunk
        _check_size(len(data), name, size_max)
    return bytes(data)


def decode_text(data: bytes, name: str, *, allows_nul: bool = False, errors: str = "strict") -> str:
    """Return UTF-8, UTF-16 or UTF-32 as text without a byte order mark, whose lines end in a line feed.

    Legacy code pages are refused: they cannot be told apart, and a wrong guess would change names silently.

    Args:
        data: the content of a file.
        name: of the file; messages begin with it.
        allows_nul: NUL separates items (``find -print0``); the text then keeps its line ends.
        errors: as for `bytes.decode`.

    Raises:
        ConfigError: it is not such text; names the line.
    """
    encoding = json.detect_encoding(data)
    if allows_nul and not data.startswith(_WIDE_MARKS):
        wide = data[:MIB].decode(encoding, "ignore")
        if "\0" in wide or "\n" not in wide.replace("\r", "\n"):  # else it has lines of UTF-16 or UTF-32
            encoding = "utf-8"
    try:
        text = data.decode(encoding, errors).lstrip("\ufeff")
    except UnicodeDecodeError as error:
        line = len((error.object[: error.start] + b".").splitlines())
        raise ConfigError(
            f"{name}: cannot be read: it is not UTF-8 text (line {line}); save it as UTF-8"
        ) from None
    if "\0" not in text:
        return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text
    if allows_nul:
        return text
    raise ConfigError(f"{name}: cannot be read: it contains NUL bytes; save it as UTF-8 text")


def _check_size(size: int, name: str, size_max: int) -> None:
    if size > size_max:
        raise ConfigError(f"{name}: is larger than the limit of {size_max / MIB:g} MiB")
