"""A script on its way into the mesh: its source, and the modules beside it that it imports."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from swarm.client.packages.newer_syntax import parsed_for_imports
from swarm.client.specs.sendable import checked_text
from swarm.core.errors import ConfigError
from swarm.formats.text import decode_text, read_bytes

FILES_SIZE_MAX: Final = 16 * 1024 * 1024
"""Bytes of all files together; data belongs into arguments and inputs."""

_CODING: Final = re.compile(
    rb"(?:[ \t\f]*(?:#[^\r\n]*)?(?:\r\n?|\n))??[ \t\f]*#[^\r\n]*?coding[:=][ \t]*([-\w.]+)"
)
"""A coding line (PEP 263), at the start of a file."""


def script_payload(path: Path, arguments: list[str]) -> dict[str, object]:
    """Return the payload of a script task: name, source, arguments and sibling modules.

    Modules and packages in the script's folder that it imports, directly or through each other, go with
    it; everything else must be installed on the nodes.

    Args:
        path: of the script.
        arguments: what it finds in ``sys.argv[1:]``.

    Raises:
        ConfigError: it cannot be read, is not Python, is too large, or a name or argument is not UTF-8 text.
    """
    checked_text(path.name, "the script's name")
    for word in arguments:
        checked_text(word, "the argument")
    source = _read(path)
    files = imported_modules(path, source)
    files.pop(path.name, None)
    return {"name": path.name, "source": source, "args": arguments, "env": {}, "files": files, "created": 0}


def imported_modules(path: Path, source: str) -> dict[str, bytes]:
    """Return the modules that a script imports from its folder, by their relative paths."""
    folder = path.resolve().parent
    files: dict[str, bytes] = {}
    size = 0
    waiting: list[tuple[Path, str, tuple[str, ...]]] = [(path, source, ())]
    while waiting:
        for name in _imported(*waiting.pop()):
            for found in _sources_of(name, folder):
                relative = found.relative_to(folder)
                key = checked_text(relative.as_posix(), "the module's path")
                if key in files:
                    continue
                content = _read(found)
                files[key] = content.encode()
                size += len(files[key])
                if size > FILES_SIZE_MAX:
                    raise ConfigError(
                        f"the modules that {path} imports are larger than {FILES_SIZE_MAX} bytes"
                    )
                waiting.append((found, content, relative.parent.parts))
    return files


def _imported(path: Path, source: str, package: tuple[str, ...]) -> list[tuple[str, ...]]:
    """Return the absolute names, in parts, of what a module of `package` imports anywhere in its source."""
    try:
        tree = parsed_for_imports(source, str(path))
    except (SyntaxError, ValueError) as error:
        line = getattr(error, "lineno", None)
        raise ConfigError(
            f"{path} is not valid Python: {error.args[0]}{f' (line {line})' if line else ''}"
        ) from None
    except (MemoryError, RecursionError):
        raise ConfigError(f"{path} is nested too deeply or too large for Python's parser") from None
    return list(dict.fromkeys(imported_names(ast.walk(tree), package)))


def _sources_of(name: tuple[str, ...], folder: Path) -> list[Path]:
    """Return the files of a sibling module or package, none when there is no such sibling.

    A folder without ``__init__.py`` may hold anything, so only the modules imported from it are taken.
    """
    for part in name:
        module, folder = folder / f"{part}.py", folder / part
        if (folder / "__init__.py").is_file():
            return sorted(folder.rglob("*.py"))
        if module.is_file():
            return [module]
        if name[0] in sys.stdlib_module_names or not folder.is_dir():
            break
    return []


def _read(path: Path) -> str:
    """Return a source as Python reads it. It travels as UTF-8, so a coding line is changed to say that."""
    data = read_bytes(path)
    if coding := _CODING.match(data):
        encoding = coding[1].decode()
        if not encoding.lower().replace("_", "-").startswith("utf-8"):  # Emacs writes utf-8-unix
            try:
                data = (data[: coding.start(1)] + b"utf-8" + data[coding.end(1) :]).decode(encoding).encode()
            except (LookupError, UnicodeError):
                raise ConfigError(
                    f"{path} is not {encoding[:40]!r} text as its coding line says; save it as UTF-8"
                ) from None
    return decode_text(data, str(path))


def imported_names(nodes: Iterable[ast.AST], package: Sequence[str]) -> Iterator[tuple[str, ...]]:
    """Yield the absolute names, in parts, of what some nodes of a module in `package` import."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from [tuple(alias.name.split(".")) for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.level <= len(package):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            module = node.module.split(".") if node.module else []
            yield from [(*base, *module, alias.name) for alias in node.names]
