"""What looks like a secret: a variable, an argument, a URL, the name of a file or its text.

A match only keeps something from being sent on a guess, or from being shown. `swarm.trees.secrets` applies
these rules to folders.
"""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Collection, Sequence
from typing import Final

MASK: Final = "****"
_PICKLE_BYTES_MAX: Final = 16 * 1024
_NAME: Final = (
    r"(?i)SECRET|PASSW|PASSPHRASE|CREDENTIAL|(KEY|TOKEN)(_|\d*$)|(^|_)(PASS|PWD?|PAT|AUTH|COOKIE)(_|$)"
)
_CREDENTIAL: Final = (
    r"secret|passw(?:or)?d|passphrase|credentials?"
    r"|(?:api|access|private|secret|license)[_-]?key|(?:api|access|auth|refresh|bot|hf)[_-]?token"
)
"""Unlike `_NAME`, it leaves out the words that programs use for other things, such as ``key``."""
_ARGUMENT: Final = rf"(?i)(?:(?:{_CREDENTIAL})s?|(?<![a-z])(?:token|pwd|pass|auth|authorization))\d*$"
_KEY_PREFIXES: Final = (
    "ghp_",
    "gho_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "sk_live_",
    "sk-",
    "xoxb-",
    "hf_",
    "pypi-",
)
_KNOWN_KEY: Final = rf"\b(?:{'|'.join(_KEY_PREFIXES)})(?=[\w-]*\d)[\w-]{{20}}"
_VALUE: Final = rf"(?i)://[^/\s:]*:[^/\s]*@|PRIVATE KEY|password=|{_KNOWN_KEY}"
_TEXT: Final = (
    rf"""(?:{_CREDENTIAL}|token(?=\W+[\w.-]{{20}}))["']?[ \t]*[:=][ \t]*["']?(?!false\b)[^\s"'$<{{\[,]{{5}}"""
    rf"|://[^/\s:]*:[^/\s$]+@|{_KNOWN_KEY}"
)
_TEXT_WORDS: Final = ("secret", "credential", "pass", "token", "key", "@", *_KEY_PREFIXES)
"""A text that `_TEXT` matches has one of these, which are much quicker to look for."""
_ASSIGNMENT: Final = (
    r"(?<![\w-])(--[\w-]+ (?!-)|[\w-]+(?:=|: (?:Bearer |Basic )?))(?=(\"[^\"]*\"|'[^']*'|[^\s&;]+))"
)
"""A name with what follows it. The value is not consumed, since it may have further names."""
_FILE_WORDS: Final = ("secret", "credential", "passw", "token", "key", ".env")
_FILE: Final = (
    r"(?:^|/)\.?(?:secrets?|credentials?|passwords)/|\.(?:env|key)$|(?:^|/)\.env\.[^/]*$"
    r"|(?:(?<![a-z])(?:secrets?|credentials?|passwords?|api[_-]?keys?)(?:[\d_-][^/]*)?|(?<![a-z])token)"
    r"(?:\.(?:json|toml|ya?ml|ini|cfg|conf|properties|xml|txt|csv|pickle|pkl|py|sh|bak|local))*$"
)


def looks_secret(name: str, value: str) -> bool:
    """Return whether a variable may hold a password or a key."""
    has_private_name = not name.startswith("BASH_FUNC_") and re.search(_NAME, name)
    return bool(value and (has_private_name or re.search(_VALUE, value)))


def secret_values() -> list[str]:
    """Return the values of this process's secret variables, if they are too long to turn up by chance."""
    return _secrets_of(tuple(os.environ.items()))


@functools.lru_cache(1)
def _secrets_of(variables: tuple[tuple[str, str], ...]) -> list[str]:
    found = [value for name, value in variables if len(value) >= 6 and looks_secret(name, value)]
    # Such as PWD and SSH_AUTH_SOCK, which only name a place.
    return [value for value in found if not os.path.isabs(value) or not os.path.exists(value)]  # noqa: PTH110, PTH117


def named_like_secrets(paths: Collection[str]) -> list[str]:
    """Return those of some relative paths that are named as people name their credentials."""
    joined = "\n".join(paths).lower()
    if not any([word in joined for word in _FILE_WORDS]):  # a folder of data pays only for this
        return []
    return [path for path in paths if re.search(_FILE, path.lower())]


def has_password(settings: str) -> bool:
    """Return whether the text of a settings file gives a password, a token or a URL with a password."""
    text = settings.lower()
    return any([word in text for word in _TEXT_WORDS]) and re.search(_TEXT, text) is not None


def names_password(data: bytes) -> bool:
    """Return whether a small pickle has a key or an attribute that is named like a password."""
    return len(data) <= _PICKLE_BYTES_MAX and re.search(_CREDENTIAL.encode(), data.lower()) is not None


def is_password(name: object) -> bool:
    """Return whether a parameter, an option or the key of a mapping is named like a password."""
    return isinstance(name, str) and re.search(_ARGUMENT, name) is not None


def masked(text: str) -> str:
    """Return a text without the passwords and tokens of its URLs."""
    return re.sub(r"(?<!ssh)://[^/\s]+@", f"://{MASK}@", text)


def masked_words(words: Sequence[str]) -> list[str]:
    """Return a command line to show: without the values of ``--password X``, ``TOKEN=X`` and the like."""
    shown = []
    for before, word in zip(["", *words], words, strict=False):
        is_value = re.fullmatch(r"--?[\w-]+", before) and is_password(before) and not word.startswith("--")
        shown.append(MASK if is_value else masked_text(word))
    return shown


def masked_text(text: str) -> str:
    """Return a text to show: as `masked`, and without the values that it assigns to names of passwords."""
    for found in reversed(list(re.finditer(_ASSIGNMENT, text))):
        if is_password(re.split(r"[ =:]", found[1])[0]):
            text = text[: found.start(2)] + MASK + text[found.end(2) :]
    return masked(text)
