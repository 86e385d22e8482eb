"""Getting one wheel for one platform: from the installed files or through pip, and then from a cache."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, final
from urllib.parse import unquote, urlsplit

from swarm.core.errors import ConfigError
from swarm.formats.secrets import masked
from swarm.packages.active import active
from swarm.packages.catalog import modified_ns
from swarm.packages.installed import Installed, add_to_wheel, header
from swarm.packages.pacing import DOWNLOAD_S, PACKED_PER_S, package_pacer
from swarm.packages.pip import Download, PipFailed, run_pip
from swarm.packages.platforms import Platform, normalized, own_platform, required_name
from swarm.packages.specifiers import allows
from swarm.packages.wheel_cache import Release, WheelCache, metadata_of
from swarm.wire.facts import digest_of

LARGE_SIZE: Final = 50_000_000
"""A larger wheel is neither packed nor downloaded until it is known to be of use."""
INDEX_VARIABLES: Final = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS", "PIP_NO_INDEX")
SILENT_INDEX: Final = "the package index does not answer"
_COMPRESSION_MAX: Final = 4
_PIP_SETTINGS: Final = ("~/.config/pip", "~/.pip", "~/Library/Application Support/pip", "/etc", sys.prefix)
_FORMAT_OPTION: Final = re.compile(r"--(no|only)-binary[=\s]+(\S+)")
_LISTED: Final = re.compile(r"from versions: \d")
_UNSUITABLE: Final = re.compile(r"No matching distribution|requires a different Python|not a supported wheel")
_USERS_FAULT: Final = re.compile(r"Invalid requirement|no such option|DO NOT MATCH THE HASHES|Hashes are req")
_NO_INDEX: Final = (
    "connect this computer to a package index, or set PIP_FIND_LINKS to a folder with the wheel"
)


class Unavailable(ConfigError):
    """A platform cannot have a package.

    Attributes:
        reason, cure: the halves of the message; ``{nodes}`` in the cure stands for the names of the nodes.
        is_certain: the node's own index or compiler would not help.
        root: the requirement that has led to the package.
        wanted: the specifiers of packages that an index with any of them might supply, by name.
        is_listed: the index has answered, and has other files of the package.
        remembered_in: the folder of notes, if the index was not asked again.
    """

    def __init__(self, reason: str, cure: str, is_certain: bool = True, is_listed: bool = False) -> None:
        super().__init__(f"{reason}; {cure}")
        self.reason, self.cure, self.is_certain, self.root = reason, cure, is_certain, ""
        self.wanted: dict[str, str] = {}
        self.is_listed, self.remembered_in = is_listed, ""


class Large(Exception):
    """A wheel has more than `LARGE_SIZE` bytes; `release` is what is known without it."""

    def __init__(self, file: str, metadata: str, size: int) -> None:
        super().__init__(file, metadata, size)
        name, version = file.split("-")[:2]
        self.file, self.release = file, Release(normalized(name), version, metadata, expected_size=size)


def check_python(name: str, version: str, metadata: str, platform: Platform) -> None:
    """Raise Unavailable if a release does not support the Python of a platform."""
    for needed in header(metadata, "Requires-Python"):
        if not allows(re.sub(r"([<>]=?\s*[\d.]+)\.\*", r"\1", needed), platform.python):
            reason = f"{name} {version} needs Python {needed}, not 3.{platform.minor}"
            raise Unavailable(reason, _other_python(name, platform), is_listed=True)


def _other_python(name: str, platform: Platform) -> str:
    here = f"install a release of {name} here that supports Python 3.{platform.minor}"
    upgrade = f"run `swarm upgrade --python 3.{active().minor} --on {{nodes}}`, or "
    return upgrade + here if platform.system == "linux" and active().minor >= 11 else here


def platform_here() -> Platform:
    """Return the platform of the user's environment."""
    own, minor = own_platform(), active().minor
    return own if own.minor == minor else own._replace(python=f"3.{minor}.99", abi=f"cp3{minor}")


def _check_wheel(file: str, metadata: str, platform: Platform) -> None:
    """Raise Unavailable unless a wheel for this computer suits a platform too."""
    name, version = file.split("-")[:2]
    check_python(name, version, metadata, platform)
    if not platform.takes(file):
        here = platform_here()
        cure = "install it on {nodes}, or set PIP_EXTRA_INDEX_URL to an index that has one"
        if platform._replace(python=here.python, abi=here.abi).takes(file):
            cure = _other_python(name, platform)
        is_built = "-linux_" in file or platform.arch.startswith("arm")  # boards may have piwheels
        raise Unavailable(f"{name} {version} has no wheel for {platform}", cure, not is_built, True)


def building_words(minor: int = 0) -> list[str]:
    """Return pip's command for building: with swarm's Python if it has that version, else the user's."""
    here = active()
    is_other = here.minor >= 11 and sys.version_info.minor not in (minor, here.minor)
    return [*(["--python", here.python] if is_other else []), "wheel", "--no-deps"]


@final
class Sources:
    """Where wheels come from.

    Methods raise Unavailable, ConfigError for faulty lines, OSError, and Large if they `may_defer`.

    Args:
        cache: keeps them.
        options: lines for pip that name no package; comments among them tell versions of local files apart.
        given: has the files that lines name as ``./NAME``.
        links: further folders with wheels.
        is_only: whether the options name the only index, so that pip's own ``find-links`` do not count.
    """

    def __init__(
        self,
        cache: WheelCache,
        options: Sequence[str],
        given: Path,
        links: Sequence[Path],
        is_only: bool = False,
    ) -> None:
        self._cache, self._given = cache, given
        self._options = list(options)
        self._variables = {"PIP_FIND_LINKS": "."} if is_only else {}
        self._links = [word for place in (given, *links) for word in ("--find-links", str(place))]
        self._settings = [*self._options, *self._variables, *map(os.environ.get, INDEX_VARIABLES)]
        self._repacked: dict[str, Release] = {}
        self._failed: dict[object, Unavailable] = {}
        self._under_way: dict[str, Download | None] = {}
        self._is_offline = False

    def activities(self) -> list[str]:
        """Return what is being packed, looked up or downloaded; for any thread."""
        return [
            f"downloading {one.file.split('-')[0]} ({one.received() / 1e6:.1f} of {one.size / 1e6:.1f} MB)"
            if one
            else text
            for text, one in self._under_way.copy().items()
        ]

    @contextlib.contextmanager
    def _doing(self, text: str) -> Iterator[None]:
        self._under_way[text] = None
        try:
            yield
        finally:
            self._under_way.pop(text, None)

    def like(self, own: Installed, platform: Platform, may_defer: bool = False, build: str = "") -> Release:
        """Return the release that is installed here, or another `build` of it, such as ``cpu``.

        No other package of that name and version will do.
        """
        check_python(own.name, own.version, own.metadata, platform)
        is_portable = "-linux_" not in own.tag or own_platform().libc == platform.libc
        if own.tag and is_portable and platform.takes(own.tag) and not build:
            if own.name not in self._repacked:
                if own.may_need_conda() and (whole := self._compiled_wheel(own, platform, may_defer)):
                    return whole
                self._repacked[own.name] = self._packed(own, own.files(), None, may_defer)
            return self._repacked[own.name]
        url, is_editable = own.origin
        if is_editable:
            return self.download([url], platform, salt=os.urandom(8))
        cure = f"name a wheel of it for {platform} in the requirements"
        if url:
            place = urlsplit(url).hostname or urlsplit(url).path
            raise Unavailable(
                f"{own.name} was installed from {place}, and is compiled for this computer", cure
            )
        version = f"{own.version.partition('+')[0]}+{build}" if build else own.version
        found = self.download([f"{own.name}=={version}"], platform, may_defer)
        self.check_origin(own, found)
        added = {} if own.is_of_system else own.added_files()
        return self._packed(own, added, found, may_defer) if added else found

    def _compiled_wheel(self, own: Installed, platform: Platform, may_defer: bool) -> Release | None:
        """Return the index's wheel of a package that is pure Python here, if that one is not."""
        try:
            found = self.download([f"{own.name}=={own.version}"], platform, may_defer)
        except Unavailable as error:
            if "has no wheel" in error.reason:
                raise
            return None
        return None if str(found.path).endswith("-any.whl") else found

    def _packed(
        self, own: Installed, files: dict[str, str], base: Release | None, may_defer: bool
    ) -> Release:
        """Return a wheel of installed files, or a download with them added."""
        source = base.path if base else None
        file = source.name if source else f"{own.name.replace('-', '_')}-{own.version}-{own.tag}.whl"

        def make(folder: Path) -> None:
            size = sum([path.stat().st_size for path in map(Path, files.values()) if path.is_file()])
            if may_defer and size // _COMPRESSION_MAX > LARGE_SIZE:
                raise Large(file, own.metadata, size // _COMPRESSION_MAX)
            package_pacer.get()(size / PACKED_PER_S)
            with self._doing(f"packing {own.name} ({size / 1e6:.1f} MB)"):
                if source:
                    shutil.copy(source, folder)
                add_to_wheel(folder / file, files)

        times = sorted([(name, modified_ns(path)) for name, path in files.items()])
        return self._cache.release([own.folder, own.record, times, source], make)

    def check_origin(self, own: Installed, found: Release) -> None:
        """Refuse a download unless the installed release is from the same index; pip keeps no record."""
        assert found.path is not None, "a download has a file"
        checked = found.path.with_name(digest_of(own.record.encode()).hex())
        if not (own.is_of_system or checked.exists()):
            # Two builds of a release, such as 2.5+cpu and 2.5+cu121, differ in their generated files.
            is_build = found.version != own.version and allows(
                f"=={own.version.split('+')[0]}", found.version
            )
            if own.likeness(found.path, ".py") < (0.9 if is_build else 1) and not self._has(own):
                reason = f"the {own.name} {own.version} of this computer is not from pip's package index"
                cure = "list it in the requirements, below an --index-url or --find-links line for its source"
                raise Unavailable(reason, cure)
        checked.touch()

    def _has(self, own: Installed) -> bool:
        words = [f"--platform={tag}" for tag in own.tag.rpartition("-")[2].split(".")]
        words += ["--no-deps", "--only-binary=:all:", f"--python-version={platform_here().python}"]
        with tempfile.TemporaryDirectory(dir=self._cache.folder) as scratch, contextlib.suppress(PipFailed):
            self._pip(["download", *words, "--dest", scratch], [f"{own.name}==={own.version}"])
            return any([own.likeness(wheel) == 1 for wheel in Path(scratch).glob("*.whl")])
        return False

    def download(
        self, lines: Sequence[str], platform: Platform, may_defer: bool = False, salt: object = None
    ) -> Release:
        """Return the wheel for the first of some requirements that has one; source is built here."""
        key = (*self._settings, *lines, platform, salt)

        def make(folder: Path) -> None:
            note = (key, self._stamp(lines))
            kind, *fields = self._cache.recall(note) or [""]
            if kind == "large" and may_defer:
                raise Large(*fields)
            if kind == "refused":
                refusal = Unavailable(*fields)
                refusal.remembered_in = str(self._cache.notes)
                raise refusal
            package_pacer.get()(DOWNLOAD_S)
            try:
                self._fetch(lines, platform, folder, may_defer)
            except Large as large:
                self._cache.remember(note, ["large", *large.args])
                raise
            except Unavailable as error:
                if error.is_listed and not self._is_offline and "/" not in lines[-1]:
                    self._cache.remember(note, ["refused", error.reason, error.cure, error.is_certain, True])
                raise

        if key not in self._failed:
            try:
                return self._cache.release(key, make)
            except Unavailable as error:
                self._failed[key] = error
        raise self._failed[key]

    def _stamp(self, lines: Sequence[str]) -> list[object]:
        """Return what changes with pip's settings, and when a local index gets a wheel for some lines."""
        words = re.split(r"[\s=]+", " ".join(filter(None, self._settings)))
        places = [unquote(word.removeprefix("file://")) for word in words if word.strip(".")]
        names = [required_name(line) + page for line in lines for page in ("", "/index.html")]
        paths = [f"{place}/{name}" for place in places for name in ("", *names)]
        paths += [os.path.expanduser(f"{folder}/pip.conf") for folder in _PIP_SETTINGS]  # noqa: PTH111 - never raises
        return [active().minor, *map(modified_ns, [*paths, os.environ.get("PIP_CONFIG_FILE", "")])]

    def _fetch(self, lines: Sequence[str], platform: Platform, folder: Path, may_defer: bool) -> None:
        words = ["download", "--no-deps", "--dest", str(folder), *words_for(platform)]
        failures: list[PipFailed] = []

        def check(download: Download) -> None:
            if not platform.takes(download.file) and download.size > LARGE_SIZE:
                _check_wheel(download.file, download.metadata(), platform)
            if may_defer and download.size > LARGE_SIZE:
                raise Large(download.file, download.metadata(), download.size)

        for line in lines:
            if ".whl" in line or not ("/" in line or self._is_source_only(required_name(line))):
                try:
                    return self._pip(words, [line], check)
                except PipFailed as error:
                    failures.append(error)
        try:
            self._pip([*building_words(platform.minor), "--wheel-dir", str(folder)], lines[-1:], check)
            wheel = next(folder.glob("*.whl"))
            return _check_wheel(wheel.name, metadata_of(wheel), platform)
        except PipFailed as error:
            raise self._not_found(lines[-1], platform, [*failures, error]) from None
        except Unavailable:
            if broken := [one for one in failures if not _is_refusal(one)]:  # there may well be a wheel
                raise self._not_found(lines[-1], platform, broken) from None
            raise

    def _not_found(self, line: str, platform: Platform, errors: list[PipFailed]) -> Unavailable:
        shown = masked(line.partition(" --")[0])
        if self._is_offline:
            return Unavailable(
                f"{shown} for {platform} has to be downloaded, and {SILENT_INDEX}", _NO_INDEX, False
            )
        reason = f"pip finds no {shown} for {platform}"
        reason += "" if "No matching distribution" in str(errors[-1]) else f" ({errors[-1]})"
        is_listed = all(map(_is_refusal, errors)) and any([_LISTED.search(one.output) for one in errors])
        return Unavailable(reason, f"check the name and version, {_NO_INDEX}", False, is_listed)

    def lacks(self, name: str) -> bool:
        """Return whether the index answers, and has no file at all of a package."""
        note = ("lacks", name, self._settings, self._stamp([name]))
        if self._cache.recall(note) is None:
            try:
                self._pip(["download", "-vv", "--no-deps"], [f"{name}<0"])
            except PipFailed as error:
                is_absent = re.search(r"404 Client Error|neither a file nor a directory", error.output)
                if is_absent and not self._is_offline:
                    self._cache.remember(note, True)
        return bool(self._cache.recall(note))

    def _is_source_only(self, name: str) -> bool:
        """Return whether ``--no-binary`` holds for a package."""
        by_name: dict[str, bool] = {}
        for kind, names in _FORMAT_OPTION.findall("\n".join(self._options)):
            for one in map(normalized, names.split(",")):
                if one == ":all:" or (one, kind) == (":none:", "no"):
                    by_name.clear()
                by_name[one] = kind == "no"
        return by_name.get(name, by_name.get(":all:", False))

    def versions_by_pip(self, lines: Sequence[str], platform: Platform, is_known: bool) -> dict[str, str]:
        """Return the versions that pip's resolver picks, {} if it fails. It uses this computer's markers.

        Where the trouble `is_known` from an earlier submission, so is the answer.
        """
        note = ("versions", lines, platform, self._settings)
        if is_known and (known := self._cache.recall(note)) is not None:
            return dict(known)
        files: list[list[str]] = []
        with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch, contextlib.suppress(PipFailed):
            self._pip(["download", "--dest", scratch, *words_for(platform)], lines)
            files = [path.name.split("-") for path in Path(scratch).glob("*.whl")]
        found = {normalized(name): version for name, version, *_ in files}
        if not self._is_offline:
            self._cache.remember(note, found)
        return found

    def _pip(
        self, words: list[str], lines: Sequence[str], check: Callable[[Download], object] = bool
    ) -> None:
        offline = ["--no-index"] if self._is_offline else []  # each further try would wait as long
        is_download = words[0] == "download"  # of wheels only, which --no-binary would undo
        options = [_FORMAT_OPTION.sub("", line) if is_download else line for line in self._options]
        text = f"resolving {masked(lines[0].partition(' --')[0]) if len(lines) == 1 else 'the requirements'}"

        def watch(download: Download) -> None:
            check(download)
            self._under_way[text] = download

        try:
            with self._doing(text):
                run_pip(
                    [*words, *self._links, *offline], [*options, *lines], self._given, self._variables, watch
                )
        except PipFailed as error:
            if _USERS_FAULT.search(error.output):
                raise ConfigError(f"pip refuses the requirements: {error}; correct that line") from None
            self._is_offline |= "Retrying (" in error.output and "versions: none" in error.output
            raise


def _is_refusal(error: PipFailed) -> bool:
    """Return whether pip has found nothing suitable, as opposed to failing on the way."""
    return "Retrying (" not in error.output and bool(_UNSUITABLE.search(error.output))


def words_for(platform: Platform) -> list[str]:
    """Return the options with which pip downloads wheels for a platform."""
    tags = [f"--platform={tag}" for tag in platform.tags()]
    return ["--only-binary=:all:", f"--python-version={platform.python}", f"--abi={platform.abi}", *tags]
