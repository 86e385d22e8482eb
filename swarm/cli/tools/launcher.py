"""Starts the program of `swarm python`. Every import here delays that program, even `typing` or `pathlib`."""

from __future__ import annotations

import os
import sys

from swarm.exec.runtime.startup import with_startup
from swarm.pools.early.hints import Hint, hint_path

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

_ASK_PATH = ["-Ic", "import os, sys; sys.stdout.buffer.write(os.fsencode(sys.executable))"]
_ANSWER_TIMEOUT_S = 10.0
_LEAD_MIN_S = 3.0
"""A program that reaches its pool sooner asks the nodes almost as early by itself."""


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
    flags, script_at = _read_options(words)
    if script_at < len(words):
        words = [*words[:script_at], _script(words[script_at], python), *words[script_at + 1 :]]
    if words != _ASK_PATH and (other := _other_python(python)):  # that may be a wrapper of this command
        _say(f"this runs {python}, not {other} from PATH; to use that one, install swarm with its pip")
    if isolating := [one for one in flags if one in "EIS"]:
        if any(settings.values()):
            _say(f"running on this computer only: with -{isolating[0]}, Python does not load swarm")
    elif more is not None:
        environment.setdefault("PYTHONHASHSEED", "0")  # as on the nodes: a fork keeps the hashes of texts
        environment = with_startup(environment, {**settings, **more})
        _follow_hint(python, words, environment)
    if os.name != "nt":
        os.execve(python, [python, *words], environment)  # noqa: S606 - the user's program
    import signal
    import subprocess

    signal.signal(signal.SIGINT, lambda *_: None)  # the program gets it too
    return subprocess.call([python, *words], env=environment)


def is_remote_by_default(environment: Mapping[str, str]) -> bool:
    """Return whether `SWARM_REMOTE` is on."""
    return environment.get("SWARM_REMOTE", "").lower() not in ("", "0", "false", "no", "off")


def _follow_hint(python: str, words: list[str], environment: dict[str, str]) -> None:
    """Name the program's hint among its variables, and start `swarm.pools.early` if that pays."""
    hint, program = Hint(), os.getpid()
    try:
        path = environment["SWARM_HINT"] = hint_path(words, environment)
        hint.load(path)
        if not (hint.request and hint.lead_s >= _LEAD_MIN_S and hasattr(os, "fork")):
            return
        if child := os.fork():  # a grandchild, since the program may wait for all its children
            os.waitpid(child, 0)
            return
    except OSError:
        return
    try:
        from subprocess import DEVNULL, Popen

        command = [python, "-P", "-m", "swarm.pools.early", str(program)]
        Popen(command, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL, env=environment, start_new_session=True)
    finally:
        os._exit(0)


def _read_options(words: list[str]) -> tuple[str, int]:
    """Return the letters of Python's flags, and the position of its script; beyond the end without one."""
    at, flags = 0, ""
    while at < len(words) and (word := words[at]).startswith("-"):
        option = word[1:].lstrip("bBdEiIOPqRsStuvVx")
        flags += word[1 : len(word) - len(option)]
        if word == "-" or option.startswith(("c", "m")):
            return flags, len(words)
        at += 1 + (option in ("W", "X", "-check-hash-based-pycs"))
        if word == "--":
            break
    return flags, at


def _script(name: str, python: str) -> str:
    """Return the name of a program, or if that does not exist, the path of such a console script."""
    if os.path.dirname(name) or os.path.exists(f"{name}/__main__.py" if os.path.isdir(name) else name):
        return name
    from swarm.cli.tools.console_scripts import find_script

    return find_script(name, python)


def _other_python(python: str) -> str:
    """Return the `python` on PATH if it is another interpreter or environment, else ""."""
    name = "python.exe" if os.name == "nt" else "python"
    paths = [os.path.join(one, name) for one in os.environ.get("PATH", "").split(os.pathsep)]
    found = next((one for one in paths if os.path.isfile(one) and os.access(one, os.X_OK)), python)
    if found == python or _identity(found) == _identity(python):
        return ""
    try:
        with open(found, "rb") as file:
            is_shim = file.read(2) == b"#!" or "python" not in os.path.basename(os.path.realpath(found))
    except OSError:  # such as the link to the Microsoft Store
        return ""
    return "" if is_shim and _identity(_behind_shim(found)) == _identity(python) else found


def _behind_shim(path: str) -> str:
    """Return the Python that a shim starts, such as pyenv's; the shim itself if it does not tell."""
    import subprocess

    try:
        null = subprocess.DEVNULL
        return os.fsdecode(
            subprocess.check_output([path, *_ASK_PATH], stdin=null, stderr=null, timeout=_ANSWER_TIMEOUT_S)
        )
    except (OSError, subprocess.SubprocessError):
        return path


def _identity(python: str) -> str:
    """Return the real path of a Python's virtual environment, or else of the interpreter."""
    settings = os.path.join(os.path.dirname(python), os.pardir, "pyvenv.cfg")
    return os.path.realpath(settings if os.path.exists(settings) else python)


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
    _say(f"running on this computer only: {python.prefix} lacks this release of swarm; install it there")
    return python.python, None


def _say(line: str) -> None:
    if not line.isprintable():
        from swarm.cli.text import printable_lines

        line = printable_lines(line)
    if sys.stderr:
        sys.stderr.write(f"swarm: {line}\n")
