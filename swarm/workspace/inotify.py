"""Which names in some folders may have changed, without walking them. Source: inotify(7)."""

from __future__ import annotations

import ctypes
import os
import struct
import sys
import weakref
from typing import Final, final

_ATTRIB: Final = 0x4
_CHANGES: Final = 0x2 | _ATTRIB | 0x8 | 0x40 | 0x80 | 0x100 | 0x200
"""Modified, closed after writing, moved from and to, created and deleted."""
_OVERFLOW: Final = 0x4000
_UNWATCHED: Final = 0x8000
_IS_FOLDER: Final = 0x40000000
_READ_BYTES: Final = ctypes.c_size_t(4096)
_EVENT: Final = struct.Struct("iIII")


@final
class FolderEvents:
    """Collects the events of folders below one root.

    Args:
        is_wanted: False watches nothing. Closing the descriptor costs more than a walk of a small tree.

    Attributes:
        descriptor: readable when there are events; -1 on a system without inotify.
        is_complete: whether all folders are watched; the system limits their number.
    """

    def __init__(self, is_wanted: bool = True) -> None:
        self.descriptor = -1
        if is_wanted and hasattr(os, "O_NONBLOCK") and sys.platform.startswith(("linux", "android")):
            self._library = ctypes.PyDLL(None)
            self._buffer = ctypes.create_string_buffer(_READ_BYTES.value)
            self.descriptor = self._library.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self.is_complete = self.descriptor >= 0
        self._prefixes: dict[int, str] = {}
        if self.is_complete:
            weakref.finalize(self, os.close, self.descriptor).atexit = False

    def watch(self, path: str, name: str) -> None:
        """Watch the folder at a path, whose name below the root is `name`."""
        if self.is_complete:
            number = self._library.inotify_add_watch(self.descriptor, os.fsencode(path), _CHANGES)
            self._prefixes[number] = f"{name}/" if name else ""
            self.is_complete = number >= 0

    def take(self, with_folder_modes: bool = False) -> set[str] | None:
        """Return the names that were touched since the last call; None if any may have been."""
        names: set[str] = set()
        is_complete = self.is_complete
        # `os.read` would let the session's thread in after each submit, which then sends many small parts.
        while (
            self.descriptor >= 0
            and (end := self._library.read(self.descriptor, self._buffer, _READ_BYTES)) > 0
        ):
            data, at = self._buffer.raw, 0
            while at < end:
                number, mask, _, size = _EVENT.unpack_from(data, at)
                at += _EVENT.size + size
                is_complete &= not mask & _OVERFLOW
                if mask & _UNWATCHED:
                    self._prefixes.pop(number, None)
                elif (
                    size and (with_folder_modes or mask != _IS_FOLDER | _ATTRIB) and number in self._prefixes
                ):
                    names.add(self._prefixes[number] + os.fsdecode(data[at - size : at].rstrip(b"\0")))
        return names if is_complete else None
