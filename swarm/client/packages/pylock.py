"""A ``pylock.toml`` (PEP 751) as a requirements file that allows only the locked files."""

from __future__ import annotations

import html
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from packaging.pylock import Package, PackageSdist, PackageWheel, Pylock, PylockValidationError

from swarm.client.packages.project_files import parsed_table
from swarm.core.errors import ConfigError
from swarm.formats.secrets import masked
from swarm.packages.platforms import normalized

_CHOICE: Final = re.compile(r'"([^"]*)" (not )?in (extras|dependency_groups)')


def read_pylock(text: str, path: Path) -> tuple[str, str]:
    """Return the requirements of a lock's default groups, and an HTML page of its URLs for ``--find-links``.

    Raises:
        ConfigError: it is no valid lock.
    """
    try:
        lock = Pylock.from_dict(parsed_table(text, str(path)))
    except (PylockValidationError, RecursionError) as error:
        raise ConfigError(
            f"{path} is no valid pylock.toml ({' '.join(masked(str(error)).split()):.200}); "
            "make one with `uv export -o pylock.toml`"
        ) from None
    folder = path.absolute().parent
    packages = [one for one in lock.packages if one.name != "swarm-mesh"]
    files = [file for one in packages for file in _files_of(one)]
    lines = [_line_of(one, folder, lock.default_groups or ()) for one in packages]
    lines += sorted({f"--find-links {(folder / one.path).parent.as_uri()}" for one in files if one.path})
    if packages and all([one.wheels or one.directory for one in packages]):  # else build tools are needed
        lines.append("--no-index")
    urls = [
        f"{one.url}#sha256={one.hashes['sha256']}" if "sha256" in one.hashes else one.url
        for one in files
        if one.url and not one.path
    ]
    return "\n".join(lines), "".join([f'<a href="{html.escape(url)}"></a>\n' for url in urls])


def _files_of(package: Package) -> list[PackageWheel | PackageSdist]:
    return [*(package.wheels or ()), *([package.sdist] if package.sdist else [])]


def _line_of(package: Package, folder: Path, groups: Sequence[str]) -> str:
    def decided(found: re.Match[str]) -> str:
        is_in = found[3] != "extras" and normalized(found[1]) in map(normalized, groups)
        return 'os_name != ""' if is_in != bool(found[2]) else 'os_name == ""'

    marker = f" ; {_CHOICE.sub(decided, str(package.marker))}" if package.marker else ""
    if directory := package.directory:
        return (folder / directory.path / (directory.subdirectory or "")).as_uri() + marker
    if source := package.vcs or package.archive:
        url = (folder / source.path).as_uri() if source.path else str(source.url)
        if package.vcs:
            url = f"{package.vcs.type}+{url}@{package.vcs.commit_id}"
        url += f"#subdirectory={source.subdirectory}" if source.subdirectory else ""
        # A local source archive becomes a wheel before pip could check it.
        is_checked = not url.startswith("file:") or url.endswith(".whl")
        return (
            url
            + marker
            + (_hashes(package, [package.archive.hashes]) if package.archive and is_checked else "")
        )
    files = _files_of(package)
    named = re.findall(r"-(\d[^-/]*?)(?:-[^/]*\.whl|\.tar\.gz|\.zip)$", files[0].path or files[0].url or "")
    version = package.version or "".join(named)
    return f"{package.name}=={version}{marker}{_hashes(package, [one.hashes for one in files])}"


def _hashes(package: Package, tables: Sequence[Mapping[str, str]]) -> str:
    found = [
        f" --hash={kind}:{one[kind]}"
        for one in tables
        for kind in ("sha256", "sha384", "sha512")
        if kind in one
    ]
    if not found:
        raise ConfigError(f"the lock has no hash of {package.name} that pip can check; add its sha256")
    return "".join(found)
