"""Which files of a folder are sent to nodes: all but those that patterns in git's syntax name."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.core.errors import ConfigError
from swarm.formats.text import read_text

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

IGNORE_FILE: Final = ".swarmignore"
_NEVER: Final = (
    ".git",
    ".hg",
    ".svn",
    "__pycache__",
    ".mypy_cache",
    ".pytest_cache",
    ".ruff_cache",
    "node_modules",
)

_Rules = list[tuple[Path, "GitIgnoreSpec"]]
"""The patterns of one source, each with the folder that they are relative to, the innermost first."""


def files_to_send(root: Path, excludes: Sequence[str] = (), names: Sequence[str] = ()) -> Iterator[Path]:
    """Yield the files below a folder, without caches, virtual environments and links to folders.

    As in git, an ignore file holds for its folder and those below, and overrides files of the same name
    further up. Files of different names, and `excludes`, do not override each other: each leaves out its own.

    Args:
        root: the folder.
        excludes: patterns, relative to it.
        names: of the ignore files to read besides `IGNORE_FILE`.

    Raises:
        ConfigError: a pattern is invalid, or an ignore file cannot be read.
        OSError: a folder cannot be read.
    """
    given: tuple[object, ...] = (*excludes, *names)
    for text in given:
        if not isinstance(text, str) or not text:
            raise ConfigError(
                f"excludes and ignore_files are lists of texts that are not empty, not {text!r}"
            )
    sources: dict[str, _Rules] = {name: [] for name in (IGNORE_FILE, *names)}
    return _walk(root, {**sources, "": [(root, _parse(excludes, "excludes"))] if excludes else []})


def _walk(folder: Path, sources: dict[str, _Rules]) -> Iterator[Path]:
    sources = dict(sources)
    for name, rules in sources.items():
        if (file := folder / name).is_file():
            lines = read_text(file, errors="replace").splitlines()
            sources[name] = [(folder, _parse(lines, str(file))), *rules]
    for path in sorted(folder.iterdir()):
        is_folder = path.is_dir() and not path.is_symlink()
        if any([_is_ignored(path, is_folder, rules) for rules in sources.values()]):
            continue
        if path.is_file():
            yield path
        elif is_folder and path.name not in _NEVER and os.access(path, os.R_OK | os.X_OK):
            yield from () if (path / "pyvenv.cfg").exists() else _walk(path, sources)


def _parse(lines: Sequence[str], where: str) -> GitIgnoreSpec:
    from pathspec import GitIgnoreSpec  # few programs need it

    patterns: list[Any] = []
    for line in [line for line in lines if line.strip(" /!") and line[0] != "#"]:
        try:
            patterns += GitIgnoreSpec.from_lines([_exact(line)]).patterns
        except (ValueError, re.error):
            raise ConfigError(
                f"{where} has {line!r}, which is no pattern; write it as in .gitignore"
            ) from None
    return GitIgnoreSpec(patterns)


def _exact(line: str) -> str:
    """Return a pattern that matches only the path that a line names, followed by a mark of its kind.

    In pathspec a pattern also matches all below that path, so ``!folder`` would bring back too much.
    """
    line = re.sub(r"(?<!\\) +$", "", line)
    body = line.removeprefix("!").removesuffix("/")
    body = body if "/" in body else f"**/{body}"
    body += "/*" * body.endswith("/**")  # which names what is in a folder, and not the folder
    return f"{'!' * line.startswith('!')}{body}/\0{'d' if line.endswith('/') else '?'}"


def _is_ignored(path: Path, is_folder: bool, rules: _Rules) -> bool:
    for folder, patterns in rules:
        marked = f"{path.relative_to(folder).as_posix()}/\0{'d' if is_folder else 'f'}"
        verdict = patterns.check_file(marked).include
        if verdict is not None:
            return verdict
    return False
