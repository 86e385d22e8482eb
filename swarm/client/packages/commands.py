"""The modules that a command line starts, by ``python -m`` or as a console script."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
from collections.abc import Sequence

from swarm.packages.active import active
from swarm.packages.catalog import metadata_folders
from swarm.serialization.modules.needed_modules import LAZY, OPTIONAL, is_foreign


def needs_of_command(words: Sequence[str]) -> set[str]:
    """Return the needs (see `needed_modules`) to send ahead; detached work cannot ask for them later.

    Later words may be programs too, as behind ``timeout`` or in ``sh -c``. No node is left out for those.
    """
    tokens = re.findall(r"[\w./:=+-]+", " ".join(words))
    names = {one for one in tokens if not (one.endswith(".py") and os.access(one, os.F_OK))}
    scripts = _console_scripts(names) if names else {}
    found = {(LAZY if name == tokens[0] else OPTIONAL) + module for name, module in scripts.items()}
    for before, token in itertools.pairwise(tokens):
        if before in ("-m", "-um") and any([re.fullmatch(r"python[\d.]*", one) for one in tokens]):
            found.add(f"{LAZY}{token}.__main__")
        elif scripts and re.fullmatch(r"[\w.]+:[^\W\d]\w*", token):  # as servers name an application
            found.add(OPTIONAL + token.partition(":")[0])
    return {need for need in found if all(map(str.isidentifier, need[1:].split("."))) and is_foreign(need)}


def _console_scripts(names: set[str]) -> dict[str, str]:
    """Return the modules of the user's console scripts with some names."""
    found: dict[str, str] = {}
    for folder in reversed(metadata_folders(active().path)):
        with contextlib.suppress(OSError), open(f"{folder}/entry_points.txt", "rb") as file:  # noqa: PTH123 - hundreds
            section = (
                file.read().decode(errors="replace").partition("[console_scripts]")[2].partition("\n[")[0]
            )
            points = re.findall(r"(?m)^\s*([^\s=]+)\s*=\s*([\w.]+)", section)
            found |= {script: module for script, module in points if script in names}
    return {script: module for script, module in found.items() if not module.startswith("swarm.")}
