"""Where a header or a ``pyproject.toml`` says that its dependencies come from.

uv writes a bare name into the dependencies, and its path, repository or index into ``[tool.uv.sources]``.
The package of that name on the usual index may be a stranger's.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.packages.project_files import dependencies_in, read_table, subtable
from swarm.core.errors import ConfigError
from swarm.formats.secrets import masked
from swarm.packages.platforms import normalized
from swarm.packages.specifiers import parsed_line

if TYPE_CHECKING:
    from swarm.packages.resolver import Index

_KINDS: Final = frozenset(["path", "url", "git", "workspace", "index"])
_DETAILS: Final = frozenset(["rev", "tag", "branch", "subdirectory", "marker", "editable", "package"])


@final
class Origins:
    """The sources of a TOML `table` in a `folder`; errors are ConfigError, and say `where` it is."""

    def __init__(self, table: dict[str, Any], folder: Path, where: str) -> None:
        self._where = where
        self._tables = [(table, folder)]
        for place in folder.parents if "project" in table else ():
            outer = read_table(place / "pyproject.toml")
            if folder in _members(outer, place):  # it inherits from its workspace
                self._tables.append((outer, place))
                break
        self._sources = {
            normalized(name): (_as_list(value), place)
            for one, place in reversed(self._tables)
            for name, value in subtable(one, "tool.uv.sources").items()
        }
        self._of_poetry = {
            normalized(name)
            for name, value in subtable(table, "tool.poetry.dependencies").items()
            if any([isinstance(one, dict) and one.keys() & {*_KINDS, "source"} for one in _as_list(value)])
        }

    def indexes(self) -> list[Index]:
        """Return the indexes for single packages, then those for all."""
        from swarm.packages.resolver import Index  # work without packages needs no resolver

        listed = self._listed_indexes()
        by_name = {str(one.get("name")): one for one in reversed(listed)}
        found = [Index(name, "") for name in sorted(self._of_poetry)]
        for name, (sources, _) in self._sources.items():
            for source in [one if isinstance(one, dict) else {} for one in sources]:
                if not source.keys() & {"extra", "group"}:
                    named = by_name.get(str(source.get("index", "")), {"url": ""})
                    packages = name + _marker(source.get("marker"))
                    found.append(Index(packages, named["url"], is_flat=named.get("format") == "flat"))
        for index in found:
            if parsed_line(index.packages) is None:
                raise ConfigError(f"{self._where} has a source for {index.packages!r}; name a package there")
        general = [
            Index("", one["url"], bool(one.get("default")), one.get("format") == "flat")
            for one in listed
            if not one.get("explicit")
        ]
        return found + sorted(general, key=lambda one: one.is_last)

    def options(self) -> list[str]:
        """Return uv's further settings as lines for pip."""
        settings = subtable(self._tables[0][0], "tool.uv")
        links = [f"--find-links {one}" for one in _as_list(settings.get("find-links", []))]
        if settings.get("no-index"):
            links.append("--no-index")
        return links

    def _listed_indexes(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = []
        for table, folder in self._tables:
            settings = subtable(table, "tool.uv")
            listed = [*_as_list(settings.get("index", []))]
            listed += [{"url": one} for one in _as_list(settings.get("extra-index-url", []))]
            listed += [{"url": one, "default": True} for one in _as_list(settings.get("index-url", []))]
            for one in listed:
                if not isinstance(one, dict) or not isinstance(url := one.get("url"), str):
                    raise ConfigError(f'{self._where} has a [[tool.uv.index]] without a URL; add url = "…"')
                found.append({**one, "url": url if "://" in url else (folder / url).as_uri()})
        return found

    def followed(self, text: str, known: Collection[str] = ()) -> list[str]:
        """Return the lines that get a dependency from its source.

        A local project is followed by those of its own dependencies that have a source and are not `known`.
        """
        name = name_in(text)
        if name in self._of_poetry:
            raise self._refusal(name, "[tool.poetry.dependencies]")
        if name not in self._sources or (line := parsed_line(text)) is None or line.location:
            return [text]
        (sources, folder), wanted = self._sources[name], line.requirement
        extras = f"[{','.join(sorted(wanted.extras))}]" if wanted.extras else ""
        found: list[str] = []
        for source in sources:
            if isinstance(source, dict) and source.keys() & {"extra", "group"}:
                continue  # swarm installs neither
            place = self._place(name, source, folder)
            url = place.as_uri() if isinstance(place, Path) else place
            found += [f"{name}{extras} @ {url}{_marker(wanted.marker, source.get('marker'))}"] if url else []
            if isinstance(place, Path):
                found += _inner_lines(place, wanted.extras, {name, *known})
            if url and "marker" not in source:
                return found
        return [*found, text]

    def _place(self, name: str, source: object, folder: Path) -> Path | str:
        """Return the path or URL of a source, "" for an index."""
        refusal = self._refusal(name, f"[tool.uv.sources] ({masked(repr(source)):.200})")
        if not isinstance(source, dict) or len(source.keys() - _DETAILS) != 1:
            raise refusal
        inside = f"#subdirectory={source['subdirectory']}" if "subdirectory" in source else ""
        match source:
            case {"path": str(path)} if "\0" not in path and _is_package(folder / path):
                return (folder / path).resolve()
            case {"url": str(url)}:
                return url + inside
            case {"git": str(url)}:
                revision = "".join([f"@{source[key]}" for key in ("rev", "tag", "branch") if key in source])
                return f"git+{url.removeprefix('git+')}{revision}{inside}"
            case {"index": str(index)} if index in [one.get("name") for one in self._listed_indexes()]:
                return ""
            case {"workspace": True}:
                for member in [self._tables[-1][1], *_members(*self._tables[-1])]:
                    about = subtable(read_table(member / "pyproject.toml"), "project")
                    if normalized(str(about.get("name"))) == name:
                        return member
            case _:
                pass
        raise refusal

    def _refusal(self, name: str, what: str) -> ConfigError:
        return ConfigError(
            f"{self._where} gives {name} a source in {what} that swarm cannot find or follow; "
            "correct it, or name a wheel of the package in --requirements FILE"
        )


def name_in(line: str) -> str:
    """Return the package that a line names, "" for an option, a path or a bare URL."""
    found = re.match(r"\s*(\w[\w.-]*+)(?<!\.whl)(?![+:/\\])", line) or re.search(r"#egg=([\w.-]+)", line)
    return normalized(found[1]) if found else ""


def _inner_lines(project: Path, extras: Collection[str], known: set[str]) -> list[str]:
    path = project / "pyproject.toml"
    table = read_table(path)
    origins, optional = Origins(table, project, str(path)), subtable(table, "project.optional-dependencies")
    texts = dependencies_in(subtable(table, "project"), str(path))
    texts += [str(text) for extra in extras for text in _as_list(optional.get(extra, []))]
    pinned = {name_in(one.packages) for one in origins.indexes() if one.url}
    found: list[str] = []
    for text in [text for text in texts if name_in(text) not in known]:
        if name_in(text) in pinned:
            raise origins._refusal(name_in(text), "[tool.uv.sources]")
        found += [line for line in origins.followed(text, known) if line != text]
    return found


def _is_package(path: Path) -> bool:
    """Return whether a path is an archive or a project. A folder of wheels is neither."""
    return any(map(Path.is_file, [path, path / "pyproject.toml", path / "setup.py", path / "setup.cfg"]))


def _members(table: dict[str, Any], folder: Path) -> list[Path]:
    patterns = _as_list(subtable(table, "tool.uv.workspace").get("members", []))
    try:
        return [path for one in patterns if one != "." for path in sorted(folder.glob(one))]
    except (TypeError, ValueError, IndexError, NotImplementedError):
        raise ConfigError(
            f'the workspace {folder} has the members {patterns!r:.200}; write ["packages/*"]'
        ) from None


def _marker(*conditions: object) -> str:
    text = " and ".join([f"({one})" for one in conditions if one])
    return f" ; {text}" if text else ""


def _as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]
