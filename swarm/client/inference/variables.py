"""What can be told of an environment variable by its name and value. It decides which ones go to nodes."""

from __future__ import annotations

import os
import re
from typing import Final

OF_THIS_COMPUTER: Final = (
    r"(PYTHON|PYSPARK_|SPARK_LOCAL_|SWARM_|LD_|DYLD_|XDG_|CONDA_).*|(JAVA_|SPARK_|HADOOP_)?HOME"
    r"|PATH|PWD|TMP|TMPDIR|TEMP|SHELL|VIRTUAL_ENV|HOSTNAME|_"
)
OF_THE_SESSION: Final = re.compile(
    r"(_|SSH_|GPG_|DBUS_|SUDO_|SYSTEMD_|G[DT]K_|GNOME_|GIO_|KDE_|QT_|XPC_|I?TERM|VTE_|TMUX|VSCODE_|WSL|WT_"
    r"|HOMEBREW_|NVM_|PYENV_|VIRTUAL_ENV_|PIP_|UV_|GIT_|LESS|HIST|PROCESSOR_|SESSION|DESKTOP_|USER|MOTD_).*"
    r"|.*(DISPLAY|COLORS?|PAGER|EDITOR|_PROXY)|LANG|LANGUAGE|LC_(?!ALL|COLLATE).*|LOGNAME|SHLVL|PS[0-4]|TZ"
    r"|VISUAL|BROWSER|COLORTERM|COLORFGBG|COLUMNS|LINES|WINDOWID|STY|COMMAND_MODE|GDMSESSION|XMODIFIERS"
    r"|OS|PATHEXT|PROMPT|COMPUTERNAME|LOGONSERVER|HOMEDRIVE|SYSTEMDRIVE|NUMBER_OF_PROCESSORS",
    re.IGNORECASE,
)
"""What desktops, terminals and tools set, rather than users for their programs."""
_READ_BY_BASH: Final = ("SHELLOPTS", "BASHOPTS", "BASH_ENV")
_WORD_LENGTH_MAX: Final = 16
_OPTION_LENGTH_MAX: Final = 32


def users_variables() -> list[str]:
    """Return the names of the variables that the user has set for programs, rather than a desktop or tool."""
    names = [name for name, value in os.environ.items() if value and name.isidentifier()]
    return sorted(
        [
            name
            for name in names
            if not (re.fullmatch(OF_THIS_COMPUTER, name) or OF_THE_SESSION.fullmatch(name))
        ]
    )


def function_in(name: str) -> str:
    """Return the name of the function that bash has exported as a variable, "" for other variables."""
    return name.removeprefix("BASH_FUNC_")[:-2] if name.startswith("BASH_FUNC_") else ""


def word_for(name: str) -> str:
    """Return the word by which a command or a program shows that it needs a variable."""
    return "bash" if name in _READ_BY_BASH else function_in(name) or name


def is_plain_setting(value: str) -> bool:
    """Return whether a value has only numbers, short words, options and paths. A URL or a token has more."""
    return "://" not in value and all(map(_is_plain_word, re.split(r"[\s:,=]+", value)))


def _is_plain_word(word: str) -> bool:
    if len(word) <= _WORD_LENGTH_MAX or re.fullmatch(r"[+-]?\d*\.\d+(e[+-]?\d+)?", word):
        return True
    if len(word) <= _OPTION_LENGTH_MAX and re.fullmatch(r"-[\w.+-]+", word):
        return True
    path = os.path.expanduser(word[2:] if word.startswith("-") else word)  # noqa: PTH111 - never raises
    # A token in base64 has slashes too, but does not begin with a folder that exists.
    first = re.match(r"/?[^/]+", path)
    return bool(first and os.path.exists(first[0]))  # noqa: PTH110 - never raises
