"""What a script's header and the files of its project add to the packages that are installed.

The header of a submitted script is binding. Otherwise the installed packages are the truth: a declared one
that is not installed counts only if the work imports something that this computer lacks.
"""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, final

from swarm.client.console.stderr import say_once
from swarm.client.packages.origins import Origins, name_in
from swarm.client.packages.project_files import (
    dependencies_in,
    header_lines,
    header_table,
    project_file,
    project_folders,
    read_table,
    subtable,
)
from swarm.client.packages.requirements import Reader, Requirements
from swarm.core.errors import ConfigError
from swarm.packages.active import active, ignore_shell
from swarm.packages.installed import Installed, installed_in, providers_of
from swarm.packages.platforms import normalized, own_platform
from swarm.packages.specifiers import applies, parsed_line
from swarm.serialization.modules.needed_modules import LAZY, OPTIONAL

_OF_ADAPTERS: Final = ("pyspark", "py4j", "ray", "swarm-mesh")
_WHERE_FROM: Final = re.compile(
    r"-[if]|--((extra-)?index-url|find-links|trusted|no-index|pre|(no|only)-binary)"
)
_UNREAD_FILES: Final = (
    "Pipfile",
    "environment.y*ml",
    "setup.py",
    "setup.cfg",
    "pylock*.toml",
    "requirements?*.txt",
)


def declarations(
    script: Path | None,
    source: str,
    installed: Mapping[str, Installed],
    inferred: Mapping[str, str],
    missing: Collection[str],
) -> tuple[Requirements, dict[str, str]]:
    """Return what every node must get, and `inferred` with the declared packages added.

    Args:
        script: the program, None for one without a file.
        source: of a submitted script, "" for the running program.
        installed: the distributions of this computer.
        inferred: those that the work imports, each with the prefix of its need.
        missing: the needs that this computer cannot meet, as top-level modules.

    Raises:
        ConfigError: a declaration that the work depends on is faulty.
    """
    is_binding = bool(header_lines(source, script))
    if not (is_binding or inferred or missing):
        return Requirements(), {}
    try:
        found = _Declarations(script, source, is_binding)
        more = found.choose({} if is_binding else installed, missing)
    except (OSError, ConfigError) as error:
        if is_binding:
            raise ConfigError(str(error)) from None
        if isinstance(error, ConfigError):
            say_once(f"the declared dependencies are ignored: {error}")
        return Requirements(), dict(inferred)
    if found.fatal:
        raise found.fatal
    found.tell_unread(missing)
    return found.reader.finished(), {**more, **inferred}


def falls_back(missing: Collection[str], script: Path | None, source: str) -> bool:
    """Change to swarm's own environment if it has the modules that the active one lacks and nothing declares.

    Conda activates its base environment in every shell, whichever `swarm` is run there.
    """
    here, modules = active(), sorted(filter(str.isidentifier, missing))
    if here.python == sys.executable or not modules:
        return False
    own = installed_in(sys.path)
    declared: set[str] = set()
    with contextlib.suppress(OSError, ConfigError):
        declared = {name_in(line) for line in _Declarations(script, source, False).lines}
    if not all([set(providers_of(module, own)) - declared for module in modules]):
        return False
    say_once(
        f"the active environment {here.prefix} lacks {modules[0]}, so all packages come from {sys.prefix}"
    )
    ignore_shell()
    return True


@final
class _Declarations:
    """Those of the header, else of the nearest ``requirements.txt`` or ``pyproject.toml``."""

    def __init__(self, script: Path | None, source: str, is_binding: bool) -> None:
        self._is_binding = is_binding
        self._faults: list[str] = []
        self.reader = Reader(self._faults)
        self.lines: list[str] = []
        self.fatal: ConfigError | None = None
        self._folder = root = script.absolute().parent if script else Path.cwd()
        self._places = project_folders(root)
        source = source or (script.read_text("utf-8", "replace") if script and script.is_file() else "")
        self._where = f"the header of {script.name if script else 'the script'}"
        self._table = header_table(source, self._where)
        self._used = "dependencies"
        if not (texts := dependencies_in(self._table, self._where)):
            path = project_file(root) or root / "pyproject.toml"
            self._table, self._where, root = read_table(path), str(path), path.parent
            texts, self._used = (
                dependencies_in(subtable(self._table, "project"), str(path)),
                "project.dependencies",
            )
            lists = [one / "requirements.txt" for one in self._places[: 1 if texts else None]]
            if listed := next(filter(Path.is_file, lists), None):
                texts, self._used, self._folder = [], "", listed.parent
                self.reader.read_file(listed, self.lines)
        self._origins = Origins(self._table, root, self._where)
        self.reader.read("\n".join([*texts, *self._origins.options()]), root, self.lines, f"{self._where}: ")
        self.reader.found.indexes = self._origins.indexes()
        self.reader.found.options = [line for line in self.lines if _WHERE_FROM.match(line)]
        if is_binding and self._faults:
            raise ConfigError(self._faults[0])

    def choose(self, installed: Mapping[str, Installed], missing: Collection[str]) -> dict[str, str]:
        """Give the reader the lines that are indispensable; return the others with their prefixes."""
        self.reader.constraints[:] = [one for one in self.reader.constraints if name_in(one) not in installed]
        needs = set(map(normalized, missing))
        is_broken = any(map(str.isidentifier, missing))
        more: dict[str, str] = {}
        for text in [line for line in self.lines if not _WHERE_FROM.match(line)]:
            name = name_in(text)
            is_needed = self._is_binding or name in needs
            # Building takes time, and the project itself travels as files.
            is_package = name or "://" in text or ".whl" in text or (is_broken and re.search(r"/\w", text))
            try:
                if not self._is_binding and (name in _OF_ADAPTERS or not is_package):
                    continue
                if name in installed:
                    more |= dict.fromkeys(_with_extras(name, text), OPTIONAL)
                elif is_needed:
                    self.reader.found.lines += self._followed(text, installed)
                elif missing:
                    more |= dict.fromkeys(
                        self._followed(text, installed), LAZY if LAZY + name in needs else OPTIONAL
                    )
            except ConfigError as error:
                self._faults.append(str(error))
                self.fatal = self.fatal or (error if is_needed else None)
        return more

    def _followed(self, text: str, installed: Collection[str]) -> list[str]:
        lines = self._origins.followed(text, installed)
        found = [self.reader.requirement(line, self._folder) for line in lines]
        for line in filter(None, map(parsed_line, found)):
            applies(line.requirement, own_platform())  # raises for a faulty marker
        return found

    def tell_unread(self, missing: Collection[str]) -> None:
        """Say where a module that is neither installed nor declared may have been overlooked."""
        if missing and self._faults:
            say_once(f"a declared dependency is ignored: {self._faults[0]}")
        declared = set(map(name_in, self.lines))
        modules = sorted({need.removeprefix(LAZY) for need in missing})
        modules = [one for one in modules if one.isidentifier() and normalized(one) not in declared]
        if not modules or self._is_binding:
            return
        unread = [f"[{key}] of {self._where}" for key in _dependency_keys(self._table) if key != self._used]
        if "dependencies" in str(subtable(self._table, "project").get("dynamic")):
            unread.append(f"the dynamic dependencies of {self._where}")
        unread += [str(path) for one in self._places for name in _UNREAD_FILES for path in one.glob(name)]
        if unread:
            say_once(
                f"{active().prefix} has no module {', '.join(modules)}, and swarm does not read "
                f"{' or '.join(unread)}; install the package here, or name it in --requirements FILE"
            )


def _with_extras(name: str, text: str) -> list[str]:
    line = parsed_line(text)
    if line is None or not applies(line.requirement, own_platform()):
        return []
    return [name, *[f"{name}[{extra}]" for extra in sorted(line.requirement.extras)]]


def _dependency_keys(table: dict[str, Any], above: str = "") -> Iterator[str]:
    for key, value in table.items():
        if value and "dependenc" in key:
            yield above + key
        elif isinstance(value, dict) and above.count(".") < 5:
            yield from _dependency_keys(value, f"{above}{key}.")
