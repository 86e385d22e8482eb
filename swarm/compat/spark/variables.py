"""Which of the driver's environment variables its tasks get.

In Spark's local mode they inherit all. Here they run on other computers, so they get those that the program
has set or that its functions name, except those which describe the driver's computer. Others may be secrets.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import sys
from pathlib import Path
from types import ModuleType
from typing import Final

from swarm.adapter.variables import portable_variables, time_zone
from swarm.compat.spark.closures import uses_library

_LIBRARIES: Final = sys.stdlib_module_names | {"swarm", "pyspark", "py4j"}
_READS: Final = re.compile(rb"environ|getenv|expandvars|subprocess|popen|\bsystem\b")
"""Names by which code reads variables, or starts a program that may."""
_AT_START: Final = dict(os.environ)


class Variables:
    """The driver's variables as they are when its context is made.

    Attributes:
        for_tasks: those that the program has set, and the time zone.
        named: those that its functions name; tasks get them unless they look like secrets.
        may_read_others: whether a function so far could read one that it does not name.
    """

    def __init__(self) -> None:
        self._all = portable_variables()
        self.for_tasks = {name: text for name, text in self._all.items() if _AT_START.get(name) != text}
        self.for_tasks |= time_zone()
        self.named: dict[str, str] = {}
        self.may_read_others = False
        self._read: set[str] = set()

    def add_named(self, function: bytes) -> None:
        """Note the variables that a pickled function, or a module that it uses, may ask for."""
        texts, modules = [function], _own_modules(tuple(sys.modules), Path.cwd())
        self.may_read_others |= uses_library(function)
        for text in texts:
            for name in [
                name for name in modules if name not in self._read and _is_named(name.partition(".")[0], text)
            ]:
                self._read.add(name)
                with contextlib.suppress(OSError):
                    texts.append(Path(modules[name]).read_bytes())
            if _READS.search(text):
                self.may_read_others = True
                named = {name: value for name, value in self._all.items() if _is_named(name, text)}
                self.named = self.named | named


def _is_named(name: str, text: bytes) -> bool:
    word = os.fsencode(name)
    return word in text and bool(re.search(rb"(?<![A-Z_a-z])%b(?!\w)" % re.escape(word), text))


@functools.lru_cache(1)  # it is asked for each step of an RDD
def _own_modules(names: tuple[str, ...], current: Path) -> dict[str, str]:
    """Return the files of those modules that were imported from the program's folder or the current one."""
    folders = (f"{current}{os.sep}", f"{Path(sys.path[0]).absolute()}{os.sep}")
    files = {
        name: vars(one).get("__file__") for name in names if type(one := sys.modules.get(name)) is ModuleType
    }
    return {
        name: file
        for name, file in files.items()
        if isinstance(file, str)
        and file.startswith(folders)
        and "-packages" not in file
        and name != "__main__"
        and name.partition(".")[0] not in _LIBRARIES
    }
