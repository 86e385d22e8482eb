"""Own executors of a node: the tables ``[executors.NAME]`` of swarm.toml."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from swarm.core.errors import ConfigError

EXECUTOR_TAG: Final = "executor="
"""What the tag begins with by which tasks find the nodes that have an own executor."""

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,22}")
"""As long as a tag may be, with its beginning."""


def executor_settings(table: object, where: str) -> dict[str, list[str]]:
    """Return the commands of a node's own executors, by name.

    Args:
        table: the value of ``executors``.
        where: what it is called in messages.

    Raises:
        ConfigError: a name or a command is wrong; the message says which.
    """
    if not isinstance(table, Mapping):
        raise ConfigError(f"{where} must be tables such as [executors.images], not {table!r}")
    commands: dict[str, list[str]] = {}
    for name, settings in table.items():
        if not _NAME.fullmatch(name):
            raise ConfigError(
                f"{where} has {name!r}; a name has letters, digits, '.', '_' and '-', at most 23"
            )
        place = f"[executors.{name}]"
        if not isinstance(settings, Mapping) or set(settings) != {"command"}:
            raise ConfigError(f'{where}: {place} has the one key command = ["PROGRAM", "ARGUMENT", …]')
        command = settings["command"]
        if not isinstance(command, list) or not command or not all(isinstance(word, str) for word in command):
            raise ConfigError(f"{where}: command of {place} is a list of words, not {command!r}")
        if "/" in command[0] and not command[0].startswith("/"):
            raise ConfigError(
                f"{where}: command of {place} begins with {command[0]!r}; write an absolute path "
                f"or a name on PATH"
            )
        commands[name] = list(command)
    return commands
