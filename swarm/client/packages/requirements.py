"""Reading requirements, so that they mean on the nodes what they mean to pip on this computer.

``-r`` files are read in place, ``-c`` files become one, local wheels are taken along, and local projects are
built into wheels. Everything else is left to pip.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final, final
from urllib.parse import urlsplit

from swarm.core.errors import ConfigError
from swarm.formats.secrets import masked
from swarm.formats.text import read_text
from swarm.packages.pip import CONSTRAINTS, PipFailed, run_pip
from swarm.packages.platforms import installed_versions, normalized
from swarm.packages.specifiers import allows, expanded, parsed_line
from swarm.wire.facts import digest_of

if TYPE_CHECKING:
    from swarm.packages.resolver import Index

SIZE_MAX: Final = 256 * 1024 * 1024
"""Bytes of the local wheels that requirements name, together."""
DEPTH_MAX: Final = 100
"""Files that include each other."""
LINES_MAX: Final = 10_000
"""Requirements and options of all those files."""
LINE_SIZE_MAX: Final = 4096
"""Characters of one, without its hashes and comment."""

ARCHIVE_ENDINGS: Final = (".whl", ".tar.gz", ".tar.bz2", ".tgz", ".zip")

_COMMENT: Final = re.compile(r"(?:^|\s)#.*")
_HASH: Final = re.compile(r"(?<!\s)\s{1,32}--hash[= ]\w+:\w+")
_OPTION: Final = re.compile(r"(-[rcfe]|--(?:requirement|constraint|find-links|editable)\b)[=\s]*(.+)")
_NEXT_OPTION: Final = re.compile(
    r"(?<!\s)\s+(?=-[fi]\s|--(?:find-links|no-index|(?:extra-)?index-url|pre)\b)"
)
_NAMED_URL: Final = re.compile(r"[\w.-]+\s*(\[[^\]]*\])?\s*@\s*(file:.*)")
_PARTS: Final = re.compile(r"(.*?)(\[[\w.,\s-]*\])?((?<!\s)\s*;.*|(?<!\s)\s+--.*)?")
"""A path, its extras, and its marker and options."""


@dataclass
class Requirements:
    """Requirements with what they need of this computer.

    Attributes:
        lines: for pip, which has to run in a folder with the `files`.
        files: wheels and constraints, by name.
        links: the packages in the folders of ``--find-links``.
        options: further lines, which only say where packages are.
        indexes: those that a project prescribes.
    """

    lines: list[str] = field(default_factory=list)
    files: dict[str, bytes] = field(default_factory=dict)
    links: list[Path] = field(default_factory=list)
    options: list[str] = field(default_factory=list)
    indexes: list[Index] = field(default_factory=list)

    def check_for_passwords(self) -> None:
        """Raise ConfigError if nodes may not store these, as they do when this computer has made no lock."""
        pages = [data.decode() for name, data in self.files.items() if not name.endswith(".whl")]
        for word in " ".join([*self.lines, *pages]).split():
            if masked(word) != word and "${" not in word:
                raise ConfigError(
                    f"the nodes would store the password of {masked(word):.200}; "
                    "take it out of the URL, and keep it in ~/.netrc"
                )


def read_requirements(given: Path | Sequence[str], wheels: Sequence[Path] = ()) -> Requirements:
    """Return the requirements of a file or of a list of lines, and further wheels.

    Raises:
        ConfigError: a file is missing, faulty or too large, or a local project cannot be built.
    """
    reader = Reader()
    if isinstance(given, Path):
        reader.read_file(given, reader.found.lines)
    else:
        reader.read("\n".join(given), Path(), reader.found.lines)
    reader.found.lines += [reader.take_along(wheel, str(wheel)) for wheel in wheels]
    return reader.finished() if reader.found.lines else Requirements()


def are_installed(lines: Sequence[str]) -> bool:
    """Return whether this process has all that some lines ask for, if they are only names and versions."""
    plain = [re.fullmatch(r"(\w[\w.-]*)\s*([<>=!~][^;@-]*)?", line) for line in lines]
    has = installed_versions() if lines else {}
    return all(
        [one and normalized(one[1]) in has and allows(one[2] or "", has[normalized(one[1])]) for one in plain]
    )


@final
class Reader:
    """Gathers requirements in `found`; its methods raise ConfigError.

    Args:
        faults: for a file that nobody has named. It takes the errors of single lines, and the lines that
            name packages stay as they are written.
    """

    def __init__(self, faults: list[str] | None = None) -> None:
        self._faults = faults
        self._count = 0
        self._read: Final[set[tuple[str, bool]]] = set()
        self.found: Final = Requirements()
        self.constraints: Final[list[str]] = []
        self.link_versions: Final[list[tuple[str, int, int]]] = []
        self._open: Final[list[str]] = []

    def finished(self) -> Requirements:
        """Return all that has been read."""
        found = self.found
        lines = found.lines or found.options
        if self.constraints:
            found.files[CONSTRAINTS] = "".join([f"{line}\n" for line in self.constraints]).encode()
            lines.append(f"-c {CONSTRAINTS}")
        if found.files or found.links:  # nodes cache what they install by these lines
            versions = [(name, digest_of(data)) for name, data in found.files.items()]
            lines.append(f"# files {digest_of(repr([versions, self.link_versions]).encode()).hex()}")
        return found

    def read_file(self, path: Path, lines: list[str]) -> None:
        """Add the lines of a requirements file or of a ``pylock.toml``, unless they have been added."""
        whole = os.path.realpath(path)
        if whole in self._open:
            raise ConfigError(f"{path} includes itself through -r or -c; remove that line")
        if len(self._open) >= DEPTH_MAX:
            raise ConfigError(
                f"{path} is included through more than {DEPTH_MAX} levels of -r or -c; join some files"
            )
        if (whole, lines is self.constraints) in self._read:
            return
        self._read.add((whole, lines is self.constraints))
        text = read_text(path)
        if path.suffix.lower() == ".toml" or path.name in ("uv.lock", "poetry.lock"):
            from swarm.client.packages.pylock import read_pylock  # it loads much of packaging

            text, page = read_pylock(text, path)
            self.found.files |= {f"{path.stem}.html": page.encode()} if page else {}
        self._open.append(whole)
        try:
            self.read(text, path.parent, lines, f"{path}: ")
        finally:
            self._open.pop()

    def read(self, text: str, folder: Path, lines: list[str], where: str = "") -> None:
        """Add lines whose relative paths begin at `folder`."""
        plain = "\n".join([_COMMENT.sub("", line).rstrip() for line in text.split("\n")])
        for line in filter(None, [line.strip() for line in plain.replace("\\\n", "").split("\n")]):
            self._count += 1
            if self._count > LINES_MAX:
                raise ConfigError(f"{where}there are more than {LINES_MAX} requirements; remove some")
            try:
                if len(_HASH.sub("", line)) > LINE_SIZE_MAX:
                    shown = masked(line)[:40].strip()
                    raise ConfigError(
                        f"{where}the line {shown!r}… has more than {LINE_SIZE_MAX} characters; shorten it"
                    )
                for part in _NEXT_OPTION.split(line) if line[0] == "-" else [line]:
                    self._read_line(part, folder, lines, where)
            except ConfigError as error:
                if self._faults is None:
                    raise
                self._faults.append(str(error))

    def _read_line(self, line: str, folder: Path, lines: list[str], where: str) -> None:
        option = _OPTION.fullmatch(line)
        letter = option[1].lstrip("-")[0] if option else ""
        if option is None or letter == "e":
            is_deferred = self._faults is not None and lines is not self.constraints
            lines.append(line if is_deferred else self.requirement(line, folder, where))
        elif (path := _local_path(option[2])) is None:
            lines.append(line)
        elif letter != "f":
            self.read_file(folder / path, self.constraints if letter == "c" else lines)
        elif not self._has_links(folder / path) and not self._has_links(path):
            if not (path.is_absolute() or (folder / path).is_dir() or path.is_dir()):
                raise ConfigError(f"the folder of {line!r} does not exist in {str(folder.absolute())!r}")
            lines.append(line)  # it may be a folder of the nodes

    def requirement(self, line: str, folder: Path, where: str = "") -> str:
        """Return a checked line, after taking along the file or project that it names."""
        option = _OPTION.fullmatch(line)
        found = self._package(option[2] if option else line, folder) or line
        try:
            parsed_line(found)
        except ConfigError as error:
            raise ConfigError(f"{where}{error}") from None
        return found

    def _has_links(self, path: Path) -> bool:
        try:
            folder = path.parent if path.is_file() else path  # a page that lists the files beside it
            paths = sorted(folder.iterdir()) if folder.is_dir() else []
            files = [one for one in paths if one.name.endswith(ARCHIVE_ENDINGS)]
            for file in files:
                status = file.stat()
                self.found.links.append(file.absolute())
                self.link_versions.append((file.name, status.st_size, status.st_mtime_ns))
        except OSError as error:
            raise ConfigError(f"cannot read the folder {str(path)!r} of --find-links: {error}") from None
        return bool(files)

    def _package(self, line: str, folder: Path) -> str:
        """Return what stands for a requirement that is a file or folder here, "" for any other."""
        named = _NAMED_URL.fullmatch(line)
        parts = _PARTS.fullmatch(named[2] if named else line)
        assert parts is not None, "every part is optional"
        text = parts[1].strip()
        is_path = (
            text.startswith((".", "~")) or "/" in text or os.sep in text or text.endswith(ARCHIVE_ENDINGS)
        )
        path = _local_path(text) if is_path and not text.startswith("-") else None
        if path is None:
            return ""
        for place in (path, folder / path):  # pip looks in the current directory
            if os.path.exists(place):  # noqa: PTH110 - a Path may raise
                extras = parts[2] or (named and named[1]) or ""
                return self.take_along(place, line) + extras + (parts[3] or "")
        if text.startswith("file:"):  # it may be a file of the nodes
            return ""
        raise ConfigError(f"the requirement {line!r} names a file or folder that does not exist")

    def take_along(self, path: Path, line: str) -> str:
        """Add a wheel, or the one built from a project, to the files; return how pip finds it."""
        with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
            wheel = path if path.suffix == ".whl" else _built(path, line, Path(scratch))
            try:
                if wheel.stat().st_size + sum(map(len, self.found.files.values())) > SIZE_MAX:
                    cure = f"name the package instead, with --find-links {path.parent}"
                    raise ConfigError(f"with {line!r} the local wheels exceed {SIZE_MAX >> 20} MiB; {cure}")
                self.found.files[wheel.name] = wheel.read_bytes()
            except OSError as error:
                raise ConfigError(f"cannot read the wheel {str(path)!r}: {error.strerror}") from None
        return f"./{wheel.name}"


def _local_path(text: str) -> Path | None:
    """Return the path that a word of a requirements file names, None for a URL of another computer."""
    text = expanded(text.strip())
    if text[:1] in "'\"" or (os.name != "nt" and "\\ " in text):
        try:
            text = " ".join(shlex.split(text))
        except ValueError as error:
            raise ConfigError(f"the requirement {masked(text)!r} cannot be read: {error}") from None
    if text.startswith("file:"):
        from urllib.request import url2pathname  # it loads ssl

        with contextlib.suppress(ValueError, OSError):
            if "\0" not in (path := url2pathname(urlsplit(text).path)):
                return Path(path)
        raise ConfigError(f"{masked(text)!r} is no URL of a file; write its path instead")
    if "://" in text or text.startswith("${"):
        return None
    return Path(os.path.expanduser(text))  # noqa: PTH111 - a Path raises for an unknown user


def _built(source: Path, line: str, scratch: Path) -> Path:
    from swarm.client.packages.status import status
    from swarm.packages.sources import building_words  # few requirements are local projects

    cure = "list a folder of Python modules in py_modules (--py-module), or give a wheel"
    if source.is_dir() and not any([(source / name).is_file() for name in ("pyproject.toml", "setup.py")]):
        raise ConfigError(f"the requirement {line!r} has no pyproject.toml or setup.py; {cure}")
    try:
        with status(lambda: f"building {source}"):
            run_pip([*building_words(), "--wheel-dir", "."], [source.absolute().as_uri()], scratch)
    except PipFailed as error:
        last = " ".join(str(error).split())[-300:]
        raise ConfigError(f"the requirement {line!r} cannot be built here ({last}); {cure}") from None
    return next(scratch.glob("*.whl"))
