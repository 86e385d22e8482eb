"""For adapters of systems whose tasks inherit the environment variables of the user's program."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

from swarm.client.inference.variables import (
    OF_THE_SESSION,
    OF_THIS_COMPUTER,
    is_plain_setting,
    word_for,
)
from swarm.exec.ipc.submitter import enter_locale
from swarm.exec.ipc.time_zones import zone_variables
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE
from swarm.formats.secrets import looks_secret
from swarm.trees.scripts import variables_used as variables_used  # noqa: PLC0414 - for adapters

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

_PLACE: Final = re.compile(r"[/\\]|[A-Za-z]:\\")


def files_as_submitted() -> dict[str, str]:
    """Return the variables for tasks in a workspace whose inputs are stored values, and no earlier calls."""
    return {AS_SUBMITTED_VARIABLE: "1"}


def portable_variables(variables: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the variables of this process or the given ones, except those that describe this computer."""
    return {name: text for name, text in variables.items() if not re.fullmatch(OF_THIS_COMPUTER, name)}


def is_of_session(name: str) -> bool:
    """Return whether a desktop, a terminal or a tool sets a variable, rather than the user."""
    return bool(OF_THE_SESSION.fullmatch(name))


def take_locale(variables: dict[str, str]) -> None:
    """In a task: give further commands the client's locale variables, if this node has the locales."""
    enter_locale(variables)


def is_secret(name: str, value: str) -> bool:
    """Return whether a variable looks like a secret, which is sent only if the user asks for that."""
    return looks_secret(name, value)


def is_setting(name: str, value: str) -> bool:
    """Return whether a variable may leave unnamed: it has only numbers, short words, options and paths."""
    return not is_of_session(name) and is_plain_setting(value)


def named_in(text: str, variables: Mapping[str, str]) -> set[str]:
    """Return the variables that a text names. Those of exported shell functions name further ones."""
    found, texts = set[str](), [text]
    for source in texts:
        words = {*re.findall(r"\w+", source), *re.findall(r"[\w.:+-]+", source)}
        for name in [name for name in variables if word_for(name) in words and name not in found]:
            found.add(name)
            if not name.isidentifier():
                texts.append(variables[name])
    return found


def without_secrets(mesh: Mesh, named: dict[str, str], given: Collection[str], cure: str) -> dict[str, str]:
    """Return some variables, except those that look like secrets; a line on standard error names each.

    Args:
        mesh: where they go. Nodes that this process has started have all of them.
        named: the variables that the work names.
        given: the names of those that the user sends.
        cure: how the user sends one, with ``{0}`` for its name.
    """
    if (settings := mesh.shell_settings) is None:
        return named
    settings.cure = cure
    settings.given.update(given)
    return {name: value for name, value in named.items() if settings.may_send(name, value)}


def time_zone() -> dict[str, str]:
    """Return the variable that gives tasks the local time of this process."""
    return {"TZ": zone_variables()["TZ"]}


def settings_besides(passed: Collection[str]) -> list[str]:
    """Return the names of this process's other variables that may be settings for a library.

    They may also be secrets, so an adapter names them and does not send them.
    """
    return sorted(
        name
        for name, text in portable_variables().items()
        if text and name not in passed and not (is_of_session(name) or _PLACE.match(text))
    )
