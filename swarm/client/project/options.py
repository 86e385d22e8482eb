"""A project's options: the table ``[tool.swarm]`` of its ``pyproject.toml``.

The file may come with somebody else's repository. So it sends nothing from outside the project, and no
variable that looks secret; only the command line and the program can.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.client.console.stderr import say_once
from swarm.client.inference.variables import OF_THIS_COMPUTER
from swarm.client.packages.project_files import parsed_table, project_folders, subtable
from swarm.client.project.quick_look import may_have_options
from swarm.client.specs.options import make_options
from swarm.core.errors import ConfigError
from swarm.core.sizes import missing_unit
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.formats.secrets import looks_secret
from swarm.formats.text import decode_text, read_bytes
from swarm.trees.privacy import is_home
from swarm.trees.walk import absolute, walk
from swarm.workspace.paths import LASTING_VARIABLE

TABLE_VARIABLE: Final = "SWARM_PROJECT"
"""On nodes, it stands for the file: it has the part of the table that the submitter has passed on."""
TASK_KEYS: Final = {
    "cpus": "cpus",
    "memory": "memory",
    "disk": "disk",
    "retries": "retries",
    "timeout": "timeout_s",
    "tag": "tags",
    "resource": "resources",
}
"""The keyword of `swarm.task` for each key. The keys are the options of `swarm submit`."""
_KEYS: Final = ("with", "env", "reuse", *TASK_KEYS)


class ProjectOptions(NamedTuple):
    """What the table says, as far as it may.

    Attributes:
        paths: of ``with``: those that exist, absolute.
        variables: of ``env``: those that have a value.
        reuse: as for `swarm.Mesh.run_graph`.
        task_defaults: keywords of `swarm.task`.
    """

    paths: tuple[Path, ...] = ()
    variables: Mapping[str, str] = {}
    reuse: bool | str = False
    task_defaults: Mapping[str, Any] = {}

    def with_words(self) -> list[str]:
        """Return its paths as ``--with`` takes them in the current folder."""
        return list(map(os.path.relpath, self.paths))

    def env_words(self) -> list[str]:
        """Return its variables as ``--env`` takes them."""
        return [f"{name}={value}" for name, value in self.variables.items()]

    def passing_defaults(self) -> ProjectOptions:
        """Return them with the variable by which the work's own tasks get the defaults."""
        duration = {} if isinstance(self.reuse, bool) else {"reuse": self.reuse}
        if not (self.task_defaults or duration):
            return self
        return self._replace(variables={**self.variables, **self.as_variable(duration)})

    def as_variable(self, more: Mapping[str, object] | None = None) -> dict[str, str]:
        """Return the variable that gives a client on a node the defaults of tasks, and `more` of a table."""
        table = {
            key: self.task_defaults[word] for key, word in TASK_KEYS.items() if word in self.task_defaults
        }
        return {TABLE_VARIABLE: json.dumps({**table, **(more or {})})}


def project_options(paths: Iterable[Path | str] = (), env: Iterable[str] = ()) -> ProjectOptions:
    """Return the options of the project around the current folder.

    Args:
        paths, env: what the user sends anyway, as ``--with`` and ``--env`` take it. That is left out.

    Raises:
        ConfigError: the file cannot be read, or has an unknown key or a faulty value.
    """
    table = _project()[1]
    variables = _variables(table.get("env", []), {word.partition("=")[0] for word in env})
    defaults = {TASK_KEYS[key]: value for key, value in table.items() if key in TASK_KEYS}
    return ProjectOptions(project_paths(paths), variables, table.get("reuse", False), defaults)


def project_paths(given: Iterable[Path | str]) -> tuple[Path, ...]:
    """Return only the `paths` of :func:`project_options`."""
    root, table = _project()
    known = {os.path.realpath(os.path.expanduser(path)) for path in given}  # noqa: PTH111 - a Path may raise
    paths = [absolute(root / os.path.expanduser(name)) for name in table.get("with", [])]  # noqa: PTH111
    # A new clone has no data yet.
    wanted = [path for path in paths if os.path.exists(path) and os.path.realpath(path) not in known]  # noqa: PTH110
    return tuple([path for path in wanted if _stays_inside(path, root)])


def _project() -> tuple[Path, dict[str, Any]]:
    """Return the project's folder and its table."""
    if NODE_VARIABLE in os.environ:
        return Path(os.environ.get(LASTING_VARIABLE, "")), json.loads(os.environ.get(TABLE_VARIABLE, "{}"))
    with contextlib.suppress(OSError):  # the current folder was deleted, or one above it is closed
        root = project_folders(Path.cwd())[-1]
        if (file := root / "pyproject.toml").is_file() and not is_home(root):
            return root, _table_in(read_bytes(file), str(file))
    return Path(), {}


@functools.lru_cache(4)
def _table_in(data: bytes, file: str) -> dict[str, Any]:
    """Return the checked table of a file, with lists for ``with`` and ``env``."""
    if not may_have_options(data):  # then its faults are none of ours
        return {}
    table = subtable(parsed_table(decode_text(data, file), file), "tool").get("swarm", {})
    try:
        if not isinstance(table, dict):
            raise ConfigError("it is no table; write [tool.swarm] on a line of its own")
        return {key: _checked(key, value) for key, value in table.items()}
    except ConfigError as error:
        raise ConfigError(f"[tool.swarm] in {file}: {error}") from None


def _checked(key: str, value: Any) -> Any:
    if key not in _KEYS:
        from difflib import get_close_matches

        close = get_close_matches(key.lower(), _KEYS, 1)
        cure = f"did you mean {close[0]!r}?" if close else f"it has {', '.join(_KEYS)}"
        raise ConfigError(f"unknown key {key!r}; {cure}")
    if key in ("memory", "disk") and (complaint := missing_unit(str(value))):
        raise ConfigError(f"{key}: {complaint}")
    if key in (*TASK_KEYS, "reuse"):
        make_options(**{TASK_KEYS.get(key, key): value})
    return _words(key, value) if key in ("with", "env") else value


def _words(key: str, value: Any) -> list[str]:
    words = [value] if isinstance(value, str) else value
    if not isinstance(words, list) or not all([isinstance(word, str) and word for word in words]):
        example = '["data", ".env"]' if key == "with" else '["MODE=fast", "REGION"]'
        raise ConfigError(f"{key} is a list such as {example}, not {value!r:.200}")
    for word in words:
        name = word.partition("=")[0]
        if "\0" in word or (key == "env" and not name.isidentifier()):
            raise ConfigError(f"{key} has {word!r}, which is no {'path' if key == 'with' else 'variable'}")
        if key == "env" and re.fullmatch(OF_THIS_COMPUTER, name):
            raise ConfigError(f"{name} is a setting of the computer; take it out, and pass --env {word}")
    return words


def _stays_inside(path: Path, root: Path) -> bool:
    """Return whether sending a path, with all that its links lead to, sends only the project's files."""
    from swarm.trees.secrets import leads_out  # few projects name any

    entries = walk(path, lambda link: not leads_out(link, root), is_strict=False)
    if not (leads_out(path, root) or any(entry.is_link for entry in entries)):
        return True
    cure = "to send it, add it with --with or workspace=[...]"
    say_once(f"not sending {os.path.relpath(path)!r} of [tool.swarm] (it leads out of the project); {cure}")
    return False


def _variables(words: list[str], given: set[str]) -> dict[str, str]:
    found = {}
    for word in words:
        name, sign, value = word.partition("=")
        if name in given or not (sign or name in os.environ):
            continue
        if not sign and looks_secret(name, os.environ[name]):
            cure = f"to send it, add --env {name} or env_vars"
            say_once(f"not sending the variable {name} of [tool.swarm] (it looks like a secret); {cure}")
        else:
            found[name] = value if sign else os.environ[name]
    return found
