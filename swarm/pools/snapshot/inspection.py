"""What a pickle needs of the user's computer: shared state and environment variables."""

from __future__ import annotations

import mmap
import re
import sys
from multiprocessing.context import BaseContext
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.pools.calls import NeedsClient

_SEARCHED_BYTES: Final = 64 * 1024
"""So much of a pickle is searched for the names of variables, besides all its code."""
_SHARED_MEMORY: Final = "multiprocessing.shared_memory"


class Mentions(NamedTuple):
    """The texts that may name variables, and whether bytecode is written."""

    words: set[str]
    writes_bytecode: bool


@final
class Inspector:
    """Sees the objects that are pickled, and raises NeedsClient for one whose copy would be stale.

    Args:
        has_own_hashes: the local workers share a random seed for hashes, which no node can be given.
    """

    def __init__(self, has_own_hashes: bool = False) -> None:
        self._has_own_hashes = has_own_hashes
        self._texts: set[str] = set()
        self._plain: set[type] = set()
        self._writes_bytecode = False

    def __call__(self, item: Any) -> None:
        """Take one object."""
        kind = type(item)
        if kind in self._plain:
            return
        if kind is CodeType:
            self._read_code(item)
        elif issubclass(kind, (type, FunctionType, ModuleType)):
            self._read_definition(item)
        elif issubclass(kind, getattr(sys.modules.get("numpy"), "ndarray", ())):
            if _is_mapped(item):
                raise NeedsClient("it uses an array in shared memory or in a mapped file")
        elif _is_shared(kind):
            raise NeedsClient(f"it shares a {kind.__name__} between processes")
        else:
            self._plain.add(kind)

    def mentions(self, data: bytes) -> Mentions:
        """Return what the pickle that was just written mentions."""
        texts, self._texts = self._texts, set()
        words = set(re.findall(r"\w+", " ".join(texts)))
        words.update(map(bytes.decode, re.findall(rb"\x8c.(\w+)\x94", data[:_SEARCHED_BYTES], re.DOTALL)))
        return Mentions(words, self._writes_bytecode)

    def _read_definition(self, item: Any) -> None:
        is_module = isinstance(item, ModuleType)
        home = item.__name__ if is_module else item.__module__
        if home == _SHARED_MEMORY:
            raise NeedsClient("it uses shared memory")
        self._writes_bytecode |= home in ("compileall", "py_compile")

    def _read_code(self, code: CodeType) -> None:
        if not {"shared_memory", _SHARED_MEMORY}.isdisjoint(code.co_names):
            raise NeedsClient("it uses shared memory")
        if self._has_own_hashes and "hash" in code.co_names and code.co_name != "__hash__":
            raise NeedsClient("it uses hash(), which differs there; start the kernel with PYTHONHASHSEED=0")
        constants = list(code.co_consts)
        for constant in constants:
            if isinstance(constant, str):
                self._texts.add(constant)
            elif isinstance(constant, tuple | frozenset):
                constants.extend(constant)
            elif isinstance(constant, CodeType):
                self._read_code(constant)


def _is_shared(kind: type) -> bool:
    homes = [str(base.__module__).partition(".")[0] for base in kind.__mro__]
    return ("multiprocessing" in homes or "mmap" in homes) and not issubclass(
        kind, (BaseContext, BaseException)
    )


def _is_mapped(array: Any) -> bool:
    while array is not None:
        if isinstance(array, mmap.mmap) or hasattr(array, "_b_base_"):  # ctypes, as in a `RawArray`
            return True
        array = array.obj if isinstance(array, memoryview) else getattr(array, "base", None)
    return False
