"""What commands know of the shell that has submitted them. It is one variable of their environment."""

from __future__ import annotations

import contextlib
import locale
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from swarm.exec.ipc.environment import attached, described
from swarm.exec.ipc.variables import NODE_ID_VARIABLE

SUBMITTER_VARIABLE: Final = "SWARM_SUBMITTER"
_SEARCH_PATHS: Final = ("PATH", "LOCPATH")


class Submitter(NamedTuple):
    """The submitter's computer, and what it wants done about the work of others.

    Attributes:
        home: the short ids of the nodes on that computer.
        search_paths: its PATH and the like, which only those nodes take.
        locale: its LANG, LANGUAGE and LC_ variables; None on Windows.
        is_reviewed: whether commands report `swarm.wire.evidence` to the leader.
        may_repeat: False after an explicit ``--retries 0``.
        is_checked: whether the results of other nodes are compared with those of `home`.
        umask: of its shell; None on Windows.
        variable_names: of the user's variables, sent or not.
        is_judged: whether functions and scripts that lack something here move to a node that has it.
        secret_names: of the variables that the work names, and that only `home` gets.
        secret_file, secret_version: see `swarm.client.inference.secret_file`.
        unsent: the options that would send all that the work is known to name and to lack.
        allows_missing: whether work may succeed although one of its programs has crashed.
    """

    home: list[str]
    search_paths: dict[str, str]
    locale: dict[str, str] | None
    is_reviewed: bool = False
    may_repeat: bool = True
    is_checked: bool = False
    umask: int | None = None
    variable_names: Sequence[str] = ()
    is_judged: bool = False
    secret_names: Sequence[str] = ()
    secret_file: str = ""
    secret_version: str = ""
    unsent: Sequence[str] = ()
    allows_missing: bool = False

    def variables(self) -> dict[str, str]:
        """Return what :func:`enter_submitter` reads."""
        import json  # most executors need none

        return {SUBMITTER_VARIABLE: json.dumps(self)}

    def added_to(self, environment: bytes) -> bytes:
        """Return a task's final environment with these variables."""
        given = described(environment)
        found = given._replace(variables=given.variables | self.variables()).packed()
        return attached(environment).packed_with(found) if given.asks_client else found


_entered: Final = [Submitter([], {}, None)]
task_umask: Final = [0o077]
"""In an executor: the umask with which each function begins."""


def this_shell(home: list[str]) -> Submitter:
    """On the client: describe its shell, given the short ids of this computer's nodes."""
    if sys.platform == "win32":
        return Submitter([], {}, None)
    variables = _locale_variables()
    with contextlib.suppress(OSError):  # in the C locale, Python has set this one itself
        if b"\0LC_CTYPE=" not in b"\0" + Path("/proc/self/environ").read_bytes():
            variables.pop("LC_CTYPE", None)
    paths = {name: os.environ[name] for name in _SEARCH_PATHS if home and os.environ.get(name)}
    return Submitter(sorted(home), paths, variables, umask=own_umask())


def own_umask() -> int:
    """Ask Linux first: elsewhere it is read by setting it, which other threads may notice."""
    with contextlib.suppress(OSError, IndexError):
        return int(Path("/proc/self/status").read_bytes().partition(b"\nUmask:")[2].split()[0], 8)
    os.umask(umask := os.umask(0o077))
    return umask


def umask_variables() -> dict[str, str]:
    """On the client: return those that give tasks its umask. A task passes on the rest of its submitter."""
    if sys.platform == "win32":
        return {}
    return inherited_shell()._replace(umask=own_umask()).variables()


def inherited_shell() -> Submitter:
    """Return the submitter of the script or task that this process is; it has no nodes if there is none."""
    return parse_submitter(os.environ.get(SUBMITTER_VARIABLE, "[[], {}, null]"))


def parse_submitter(text: str) -> Submitter:
    """Return the submitter in a value of that variable."""
    import json  # most executors need none

    return Submitter(*json.loads(text)[: len(Submitter._fields)])


def enter_submitter(variables: dict[str, str]) -> None:
    """In an executor: take the submitter's settings that suit this node, given an environment's variables."""
    if SUBMITTER_VARIABLE not in variables:
        return
    _entered[0] = given = parse_submitter(variables[SUBMITTER_VARIABLE])
    for name, value in given.search_paths.items() if is_home() else ():
        folders = os.pathsep.join(filter(None, [value, os.environ.get(name)])).split(os.pathsep)
        os.environ[name] = os.pathsep.join(dict.fromkeys(folders))
    if given.secret_file and is_home():
        import json  # most executors need none

        with contextlib.suppress(OSError):  # its program has ended, so work that needs them is stopped
            os.environ.update(json.loads(Path(given.secret_file).read_bytes()))
    if given.umask is not None:
        task_umask[0] = given.umask & 0o077  # the executor has to read its own files
        os.umask(task_umask[0])
    if given.locale is not None:
        enter_locale(given.locale)


def submitter() -> Submitter:
    """Return the submitter of this executor's tasks; it has no nodes if it is unknown."""
    return _entered[0]


def is_home() -> bool:
    """Return whether this executor is on the computer that has submitted its tasks."""
    return os.environ.get(NODE_ID_VARIABLE) in _entered[0].home


def may_go_home() -> bool:
    """Return whether work that is stopped before any effect runs again on the submitter's computer."""
    given = _entered[0]
    return given.may_repeat and bool(given.home) and not is_home()


def locale_text() -> str:
    """Return a text that is equal for processes whose commands get the same locale."""
    return " ".join([f"{name}={value}" for name, value in _locale_variables().items()])


def _locale_variables() -> dict[str, str]:
    names = [name for name in os.environ if name in ("LANG", "LANGUAGE") or name.startswith("LC_")]
    return {name: os.environ[name] for name in sorted(names) if os.environ[name]}


def enter_locale(wanted: dict[str, str]) -> None:
    """Take the locales that are installed: one that is not would make programs fall back to ASCII."""
    usable = {name: one for name, one in wanted.items() if is_home() or name == "LANGUAGE" or _has(one)}
    main = "LC_ALL" if "LC_ALL" in wanted else "LANG"
    if main in usable or usable == wanted:
        for name in _locale_variables():
            del os.environ[name]
    os.environ.update(usable)


def _has(name: str) -> bool:
    before = locale.setlocale(locale.LC_COLLATE)
    try:
        locale.setlocale(locale.LC_COLLATE, name)
    except (locale.Error, ValueError):
        return False
    locale.setlocale(locale.LC_COLLATE, before)
    return True
