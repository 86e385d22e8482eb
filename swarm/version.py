"""The version of swarm, and whether its cores are compiled."""

from __future__ import annotations

__version__ = "0.11.0"

WHY_PURE_FILE = "why_pure.txt"
_WITNESS = "swarm.core.timers"


def is_compiled() -> bool:
    """Return whether the hot modules run as machine code, which `swarm --version` shows.

    All compiled modules form one group, so one of them stands for all.
    """
    import importlib.util  # not at the top: the command line imports this module when it starts

    spec = importlib.util.find_spec(_WITNESS)
    assert spec is not None, f"{_WITNESS} is part of every installation"
    assert spec.origin is not None, f"{_WITNESS} has a file"
    return not spec.origin.endswith((".py", ".pyc"))


def why_pure() -> str:
    """Return why the installation did not compile, "" if it did or if the pure build was asked for."""
    from pathlib import Path

    try:
        return Path(__file__).with_name(WHY_PURE_FILE).read_text(encoding="utf-8")
    except OSError:
        return ""


def loads_pickles_of_0_2(_refusal: str, _variables: object) -> None:
    """Do nothing: the pickles of releases 0.2.0 to 0.5.0 begin by calling this."""
