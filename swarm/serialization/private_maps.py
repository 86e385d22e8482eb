"""Large arrays in copy-on-write mappings, of which Linux can tell that nobody has written to them."""

from __future__ import annotations

import contextlib
import functools
import mmap
import os
import pickle
import sys
import weakref
from collections.abc import Callable
from typing import Any, Final, final

SIZE_MIN: Final = 1 << 22
"""Of an array that gets a mapping of its own, in bytes."""
_NO_RESERVE: Final[int] = getattr(mmap, "MAP_NORESERVE", 0x4000 if sys.platform == "linux" else 0)
"""Without it, Linux refuses a writable mapping that is larger than the machine's memory."""
_MFD_CLOEXEC: Final = 1
_ENTRY_BYTES: Final = 8
_IN_MEMORY_OR_SWAP: Final = 0xC0
_OF_FILE: Final = 0x20
"""Bits in the top byte of an entry of ``/proc/self/pagemap``."""
_UNWRITTEN: Final = bytes([top for top in range(256) if top & _OF_FILE or not top & _IN_MEMORY_OR_SWAP])

_mappings: Final[weakref.WeakSet[mmap.mmap]] = weakref.WeakSet()


def map_privately(descriptor: int) -> memoryview:
    """Return the content of a file that nobody changes; writing to it changes only this copy."""
    mapping = mmap.mmap(descriptor, 0, flags=mmap.MAP_PRIVATE | _NO_RESERVE)
    _mappings.add(mapping)
    return memoryview(mapping)


@final
class MappingUnpickler(pickle.Unpickler):
    """Moves the large arrays of NumPy into mappings."""

    def find_class(self, module: str, name: str, /) -> Any:
        """Return what a pickle names."""
        found = super().find_class(module, name)
        is_array = name == "_frombuffer" and module.startswith("numpy.") and sys.platform == "linux"
        return functools.partial(_mapped_array, found) if is_array else found


def _mapped_array(make: Callable[..., object], buffer: object, *more: object) -> object:
    if type(buffer) is bytearray and len(buffer) >= SIZE_MIN:
        import ctypes  # common builds of Python lack `os.memfd_create`

        with (
            contextlib.suppress(AttributeError, OSError, ValueError),
            open(ctypes.CDLL(None).memfd_create(b"array", _MFD_CLOEXEC), "wb") as file,  # noqa: PTH123
        ):
            file.write(buffer)
            file.flush()
            loaded, buffer = buffer, map_privately(file.fileno())
            loaded.clear()  # the unpickler would keep it to the end
    return make(buffer, *more)


def unwritten_address(view: memoryview) -> int:
    """Return that of a buffer in such a mapping if none of its pages was written to; 0 in any doubt."""
    if not _mappings or view.readonly:
        return 0
    start = _address_of(view)
    if not any([0 <= start - _address_of(mapping) < len(mapping) for mapping in _mappings]):
        return 0
    first, last = start // mmap.PAGESIZE, (start + view.nbytes - 1) // mmap.PAGESIZE
    size = (last + 1 - first) * _ENTRY_BYTES
    with contextlib.suppress(OSError):
        entries = os.pread(_page_table(os.getpid()), size, first * _ENTRY_BYTES)
        tops = entries[_ENTRY_BYTES - 1 if sys.byteorder == "little" else 0 :: _ENTRY_BYTES]
        if len(entries) == size and not tops.translate(None, _UNWRITTEN):
            return start
    return 0


def _address_of(buffer: memoryview | mmap.mmap) -> int:
    import ctypes  # most processes have no large array

    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


@functools.cache
def _page_table(_pid: int) -> int:
    return os.open("/proc/self/pagemap", os.O_RDONLY)
