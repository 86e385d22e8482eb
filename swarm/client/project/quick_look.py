"""Rules out that a project has options, without a parser: `swarm python` starts its program at once."""

# pathlib is slow to load.
# ruff: noqa: PTH109, PTH118, PTH120, PTH123

import os


def may_have_options(data: bytes) -> bool:
    """Return whether a ``pyproject.toml`` has the word swarm, other than in a name such as swarm-mesh."""
    text = data.replace(b"\0", b"")  # those of UTF-16
    return text.count(b"swarm") > text.count(b"swarm-") + text.count(b"swarm_")


def may_have_options_here() -> bool:
    """Return whether such a file lies in the current folder or above it; raises OSError."""
    below = ""
    folder = os.getcwd()
    while folder != below:
        path = os.path.join(folder, "pyproject.toml")
        if os.access(path, os.R_OK):
            with open(path, "rb") as file:
                if may_have_options(file.read()):
                    return True
        below = folder
        folder = os.path.dirname(folder)
    return False
