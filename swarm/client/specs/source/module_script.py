"""`swarm submit -m`: a script that turns into ``python -m MODULE`` on the node."""

from __future__ import annotations

from typing import Final

from swarm.client.specs.sendable import checked_text
from swarm.core.errors import ConfigError

_SOURCE: Final = """\
import os, sys
os.remove(__file__)
os.execv(sys.executable, [sys.executable, "-u", "-m", {module!r}, *sys.argv[1:]])
__import__("{module}.__main__")
"""
"""Its last line never runs: it tells the scan for imports what to send."""


def module_payload(module: str, arguments: list[str]) -> dict[str, object]:
    """Return the payload of a script task that runs a module.

    Raises:
        ConfigError: that is no name of a module, or an argument is not UTF-8 text.
    """
    if module.endswith(".py") or not all(
        [part.replace("-", "_").isidentifier() for part in module.split(".")]
    ):
        raise ConfigError(
            f"-m takes a module such as weather.report, not {module!r}; for a file, leave out -m"
        )
    words = [checked_text(word, "the argument") for word in arguments]
    source = _SOURCE.format(module=module)
    return {
        "name": f"python -m {module}",
        "source": source,
        "args": words,
        "env": {},
        "files": {},
        "created": 0,
    }
