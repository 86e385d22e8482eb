"""Starts the program of `swarm python`. Every import here delays that program, even `typing` or `pathlib`."""

from __future__ import annotations

import os
import sys

from swarm.exec.runtime.startup import with_startup

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping


def launch(words: list[str], settings: dict[str, object], variables: dict[str, str]) -> int:
    """Become the user's Python with these arguments; on Windows, run it and return its exit code.

    Raises:
        ConfigError: the Python of the active environment does not run, or cannot run the named command.
    """
    environment = {**os.environ, **variables}
    if is_remote_by_default(environment):
        settings = {**settings, "remote": True}
    prefixes = filter(None, map(os.environ.get, ("VIRTUAL_ENV", "CONDA_PREFIX")))
    is_own = all(os.path.realpath(one) == os.path.realpath(sys.prefix) for one in prefixes)
    python, more = (sys.executable, {}) if is_own else _active_python()
    words = _with_script(words, python)
    if more is not None:
        environment.setdefault("PYTHONHASHSEED", "0")  # as on the nodes: a fork keeps the hashes of texts
        environment = with_startup(environment, {**settings, **more})
    if os.name != "nt":
        os.execve(python, [python, *words], environment)  # noqa: S606 - the user's program
    import signal
    import subprocess

    signal.signal(signal.SIGINT, lambda *_: None)  # the program gets it too
    return subprocess.call([python, *words], env=environment)


def is_remote_by_default(environment: Mapping[str, str]) -> bool:
    """Return whether `SWARM_REMOTE` is on."""
    return environment.get("SWARM_REMOTE", "").lower() not in ("", "0", "false", "no", "off")


def _with_script(words: list[str], python: str) -> list[str]:
    """Return Python's arguments with a console script in place of a program that does not exist."""
    at = 0
    while at < len(words) and words[at].startswith("-"):
        option = words[at][1:].lstrip("bBdiOPqRsuvx")
        if words[at] == "-" or option.startswith(("c", "m")):
            return words
        at += 1 + (option in ("W", "X", "-check-hash-based-pycs"))
    if at >= len(words) or os.path.dirname(name := words[at]):
        return words
    if os.path.exists(f"{name}/__main__.py" if os.path.isdir(name) else name):
        return words
    from swarm.cli.tools.console_scripts import find_script

    return [*words[:at], find_script(name, python), *words[at + 1 :]]


def _active_python() -> tuple[str, dict[str, object] | None]:
    """Return the shell's Python, and the settings by which it finds swarm; None if it cannot."""
    import site
    from pathlib import Path

    from swarm.packages.active import active, following_shell

    with following_shell():
        python = active()
        places = python.places_of("swarm")
    if not places and python.minor == sys.version_info.minor:  # as after pipx: the program borrows ours
        return python.python, {"libraries": [str(Path(__file__).parents[3]), *site.getsitepackages()]}
    if any(Path(one, "pools").exists() for one in places):
        return python.python, {}
    from swarm.cli.text import printable_lines

    line = f"running on this computer only: {python.prefix} lacks this release of swarm; install it there"
    sys.stderr.write(f"swarm: {printable_lines(line)}\n")
    return python.python, None
