"""From requirements to the exact wheels that one node needs.

pip downloads wheels for any platform, but follows the dependencies of the computer that it runs on; uv has no
32-bit ARM among its targets. So dependencies are followed here, with the node's markers, and pip gets one
wheel at a time. Versions are those installed here, else those of the nodes before, else the newest. Where
that leads to a conflict, pip's resolver picks them. Large wheels wait until the sum of all sizes is known.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import re
import shutil
import tempfile
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.core.errors import ConfigError
from swarm.packages.installed import OF_SWARM, Installed, header
from swarm.packages.pip import CONSTRAINTS, PipFailed, run_pip
from swarm.packages.platforms import Platform, assumed_platform, normalized, own_platform
from swarm.packages.sources import SILENT_INDEX, Large, Sources, Unavailable, platform_here
from swarm.packages.specifiers import allows, applies, parsed, parsed_line
from swarm.packages.wheel_cache import Release, WheelCache

if TYPE_CHECKING:
    from packaging.requirements import Requirement

INFERRED_SIZE_MAX: Final = 500_000_000
"""Bytes of the wheels for one node, unless the user has named the packages."""
_DOWNLOADS_MAX: Final = 4
_REMOTE_FILE: Final = re.compile(r"(-[rc]|--requirement|--constraint)[=\s]*\w+://")


class Index(NamedTuple):
    """An index that a project prescribes.

    Attributes:
        packages: a name, perhaps with a marker; "" for all that the index has.
        url: "" if no index may supply them.
        is_last: pip's own settings do not count for the packages that it lacks.
        is_flat: it is a folder or page of wheels, as for ``--find-links``.
    """

    packages: str
    url: str
    is_last: bool = True
    is_flat: bool = False

    def options(self) -> list[str]:
        """Return the lines that make pip use it alone."""
        lines = ["--no-index", f"--find-links {self.url}"] if self.is_flat else [f"--index-url {self.url}"]
        return lines if self.url else []


class _TooLarge(Unavailable):
    """The wheels for a node exceed `INFERRED_SIZE_MAX`."""


class _Node(NamedTuple):
    """What is known while one node is resolved; `large` names the large wheels that are worth getting."""

    platform: Platform
    has: Mapping[str, str]
    builds: Mapping[str, str]
    specifiers: dict[str, set[str]]
    options: dict[str, str]
    large: set[str]


@final
class Resolver:
    """Resolves the same requirements for one node after another; begin with the oldest Python.

    Args:
        lines: of a requirements file. Unless one names a package, only the installed versions will do.
        installed: the distributions of this computer.
        cache, given, links: see `Sources`.
        indexes: come before those of the lines and of pip's settings.

    Raises:
        ConfigError: a line is malformed.
    """

    def __init__(
        self,
        lines: Sequence[str],
        installed: Mapping[str, Installed],
        cache: Path,
        given: Path,
        links: Sequence[Path] = (),
        indexes: Sequence[Index] = (),
    ) -> None:
        found = {line: parsed_line(line) for line in lines}
        options = [line for line in lines if found[line] is None and line != f"-c {CONSTRAINTS}"]
        pins = (given / CONSTRAINTS).read_text("utf-8").splitlines() if f"-c {CONSTRAINTS}" in lines else []
        self._texts = [line for line in lines if line not in options]
        self._lines = [one for one in found.values() if one is not None]
        self._constraints = [one.requirement for one in map(parsed_line, pins) if one is not None]
        self._installed = installed
        wheels = WheelCache(cache)
        self._sources = Sources(wheels, options, given, links)
        self._usual = Sources(wheels, [], given, []) if options else self._sources
        self._indexes = {
            one: Sources(wheels, one.options(), given, [], is_only=bool(one.url)) for one in indexes
        }
        self._has_options = any([line.startswith("-") for line in options])
        self._names_sources = bool(links) or self._has_options or any([one.url for one in indexes])
        self._earlier: dict[str, Release] = {}
        self._hints: dict[str, str] = {}
        if any(map(_REMOTE_FILE.match, options)):
            raise Unavailable("the requirements include a file by its URL", "download that file", False)

    def activity(self) -> str:
        """Return what takes time at this moment, "" if nothing does; for any thread."""
        sources = {self._sources, self._usual, *self._indexes.values()}
        return ", ".join(sorted([text for one in sources for text in one.activities()]))

    def resolve(self, platform: Platform, has: Mapping[str, str], more: Sequence[str] = ()) -> list[Release]:
        """Return the releases for a node that has some versions, also for `more` requirements.

        Raises:
            Unavailable: there are none.
            ConfigError: pip refuses a line.
            OSError: the cache cannot be written.
        """

        def settled(**builds: str) -> dict[str, Release]:
            return self._settled(_Node(platform, has, builds, {}, {}, set()), more)

        try:
            chosen = settled()
        except _TooLarge as error:
            if "torch" not in error.wanted or "torch" not in self._installed:
                raise
            try:  # its usual build for Linux needs gigabytes of CUDA
                chosen = settled(torch="cpu")
            except _TooLarge:
                raise
            except Unavailable:
                error.cure = (
                    "for the CPU build of torch, set PIP_EXTRA_INDEX_URL to PyTorch's index that ends in "
                    "/whl/cpu, or for the CUDA build name torch in --requirements FILE"
                )
                raise error from None
        except Unavailable as error:
            is_named, is_known = self._lines and not error.root, bool(error.remembered_in)
            hints = self._sources.versions_by_pip(self._texts, platform, is_known) if is_named else {}
            if hints.items() <= self._hints.items():
                raise
            self._hints = hints
            chosen = settled()
        self._earlier = {**{name: one for name, one in chosen.items() if one.metadata}, **self._earlier}
        return [chosen[name] for name in sorted(chosen)]

    def _settled(self, node: _Node, more: Sequence[str]) -> dict[str, Release]:
        lines = [("", line) for line in self._lines]
        lines += [(text, line) for text in more if (line := parsed_line(text))]
        roots: list[tuple[str, Requirement]] = []
        fixed: dict[str, Release] = {}
        for pin in self._constraints:
            if applies(pin, node.platform):
                node.specifiers.setdefault(normalized(pin.name), set()).add(str(pin.specifier))
        for root, (requirement, location, options) in lines:
            if not applies(requirement, node.platform):
                continue
            if location:
                try:
                    release = self._sources.download([location + options], node.platform)
                except ConfigError as error:
                    raise _blamed(error, root) from None
                if root and release.name in self._installed:
                    continue
                fixed[release.name], requirement.name = release, release.name
            node.options.setdefault(normalized(requirement.name), options)
            roots.append((root, requirement))
        while True:  # each walk adds a specifier, or lets large wheels come
            if (chosen := self._walk(node, roots, fixed)) is not None:
                if not (large := [name for name, one in chosen.items() if one.expected_size]):
                    return chosen
                node.large.update(large)

    def _walk(
        self, node: _Node, level: list[tuple[str, Requirement]], fixed: dict[str, Release]
    ) -> dict[str, Release] | None:
        """Follow dependencies breadth first; return None if a new specifier rules out an earlier choice."""
        chosen = dict(fixed)
        followed: set[tuple[str, str]] = set()
        roots: dict[str, str] = {}
        while level:
            new: dict[str, tuple[str, Requirement]] = {}
            for root, requirement in level:
                name, specifier = normalized(requirement.name), str(requirement.specifier)
                known = node.specifiers.setdefault(name, set())
                is_new = specifier not in known
                known.add(specifier)
                roots.setdefault(name, root)
                self._check_conflict(root, name, specifier)
                if name not in chosen:
                    new.setdefault(name, (root, requirement))
                elif is_new and not allows(specifier, chosen[name].version):
                    return None
            found = _in_threads([functools.partial(self._choose, node, one) for one in new.values()])
            chosen.update(zip(new, found, strict=True))
            self._check_size(chosen, roots)
            wanted = {
                (normalized(one.name), extra): root
                for root, one in reversed(level)
                for extra in ("", *sorted(one.extras))
            }
            level = [
                (root, needed)
                for (name, extra), root in reversed(wanted.items())
                if (name, extra) not in followed
                for needed in self._needs(chosen[name], extra, node.platform)
            ]
            followed.update(wanted)
        return chosen

    def _check_conflict(self, root: str, name: str, specifier: str) -> None:
        """Refuse a package that is only declared if it would replace an installed one."""
        own = self._installed.get(name)
        if own and root and not self._lines and root.partition("[")[0] not in self._installed:
            if not allows(specifier, own.version):
                reason = f"it needs {name}{specifier}, and this computer has {own.version}"
                cure = "install it here, or name all packages with --requirements FILE"
                raise _blamed(Unavailable(reason, cure), root)

    def _needs(self, release: Release, extra: str, platform: Platform) -> list[Requirement]:
        found: list[Requirement] = []
        for text in header(release.metadata, "Requires-Dist"):
            if bool(extra) == bool(re.search(r"\bextra\s*==", text)):
                with contextlib.suppress(ValueError):  # old releases have such lines
                    found += [one] if applies(one := parsed(text), platform, extra) else []
        if self._lines or release.name not in self._installed:
            return found
        # What this computer does without, a node can too, unless only its platform or its build needs it.
        tag = self._installed[release.name].tag
        is_other_build = (release.wheel or release.expected_size) and not (tag and platform.takes(tag))
        here = {key: value for key, value in platform_here().markers().items() if key.startswith("python")}
        return [
            one
            for one in found
            if normalized(one.name) in self._installed
            or (one.marker and not one.marker.evaluate({**here, "extra": extra}))
            or (is_other_build and "platform" in str(one.marker))
        ]

    def _check_size(self, chosen: dict[str, Release], roots: Mapping[str, str]) -> None:
        sizes = {name: one.wheel.size if one.wheel else one.expected_size for name, one in chosen.items()}
        if not self._lines and sum(sizes.values()) > INFERRED_SIZE_MAX:
            largest = max(sizes, key=sizes.__getitem__)
            error = _TooLarge(
                f"the imported packages have more than {INFERRED_SIZE_MAX // 10**6} MB, above all {largest}",
                "name those to send with --requirements FILE or environment={'requirements': [...]}",
            )
            error.root = roots.get(largest, "")
            error.wanted = {name: "" for name, size in sizes.items() if size}
            raise error

    def _choose(self, node: _Node, wanted: tuple[str, Requirement]) -> Release:
        root, requirement = wanted
        name = normalized(requirement.name)
        specifier = ",".join(sorted(filter(None, node.specifiers[name])))
        has_own = name in node.has and allows(specifier, node.has[name])
        if has_own and name in OF_SWARM:
            return Release(name, node.has[name], "")
        try:
            if requirement.url and name not in self._installed:
                return self._sources.download([requirement.url], node.platform)
            return self._preferred(node, name, specifier, bool(root))
        except Large as large:
            own = self._installed.get(name)
            is_same = own and own.version == large.release.version and not large.release.metadata
            return large.release._replace(metadata=own.metadata) if own and is_same else large.release
        except Unavailable as error:
            if has_own:  # such as the numpy that Termux has built
                return Release(name, node.has[name], "")
            error.root = root
            error.wanted = {} if requirement.url or self._has_options else {name: specifier}
            if len(node.specifiers[name] - {""}) > 1 and self._lines and not error.is_certain:
                error.cure = "check that the requirements do not conflict, and that the package index answers"
            raise
        except ConfigError as error:
            raise _blamed(error, root) from None

    def _preferred(self, node: _Node, name: str, specifier: str, is_inferred: bool) -> Release:
        own, earlier = self._installed.get(name), self._earlier.get(name)
        if own is not None and not self._lines:
            return self._installed_release(node, own)
        versions = [self._hints.get(name), earlier and earlier.version, own and own.version]
        version = next((one for one in versions if one and allows(specifier, one)), "")
        options = node.options.get(name, "")
        is_redirected = (options or self._names_sources) and not is_inferred
        is_meant = own is not None and allows(specifier, own.version) and not is_redirected
        if own is not None and is_meant and (version == own.version or own.origin[0]):
            try:
                return self._installed_release(node, own)
            except Unavailable:
                if own.origin[0]:  # the index has at most a namesake
                    raise
        if (
            earlier
            and earlier.version == version
            and earlier.wheel
            and node.platform.takes(earlier.wheel.file)
        ):
            return earlier
        lines = [f"{name}=={version}{options}"] if version else []
        lines = [*dict.fromkeys([*lines, name + specifier + options])]

        def download(sources: Sources) -> Release:
            found = sources.download(lines, node.platform, self._may_defer(node, name))
            if own is not None and is_meant:
                sources.check_origin(own, found)
            return found

        return self._from_its_index(name, node.platform, download)

    def _may_defer(self, node: _Node, name: str) -> bool:
        return not self._lines and name not in node.large

    def _from_its_index(self, name: str, platform: Platform, get: Callable[[Sources], Release]) -> Release:
        """Get a package from the first index that has any file of it, so that no namesake takes its place."""
        for index, sources in self._indexes.items():
            scope = parsed(index.packages or name)
            if normalized(scope.name) != name or not applies(scope, platform):
                continue
            if not index.url:
                raise Unavailable(f"the project gives {name} a source of its own", "install it here")
            try:
                return get(sources)
            except Unavailable:
                if index.is_last or not sources.lacks(name):
                    raise
        return get(self._sources)

    def _installed_release(self, node: _Node, own: Installed) -> Release:
        if node.has.get(own.name) == own.version and not own.origin[0]:
            return Release(own.name, own.version, own.metadata)

        def like(sources: Sources) -> Release:
            may_defer = self._may_defer(node, own.name)
            return sources.like(own, node.platform, may_defer, node.builds.get(own.name, ""))

        try:
            return self._from_its_index(own.name, node.platform, like)
        except ConfigError:
            if self._usual is self._sources and not self._indexes:
                raise
            return like(self._usual)  # what the project declares may be out of date


def _blamed(error: ConfigError, root: str) -> ConfigError:
    """Return an error that names the inferred requirement behind it, which the work may do without."""
    if root and not isinstance(error, Unavailable):
        reason, _, cure = str(error).rpartition("; ")
        error = Unavailable(reason, cure)
    if isinstance(error, Unavailable):
        error.root = root
    return error


def download_wheels(
    requirements: Sequence[str], platforms: Sequence[str], given: Path, links: Sequence[Path], folder: Path
) -> bool:
    """Put the wheels of requirements into a folder, and return whether all platforms have theirs.

    Args:
        requirements: lines of a requirements file.
        platforms: each like ``3.11-linux-aarch64``; none stands for this one.
        given: has the files that the lines name.
        links: further folders with wheels.
        folder: exists.

    Raises:
        PipFailed: there are wheels for no platform.
    """
    targets = sorted(map(assumed_platform, platforms), key=lambda one: one.minor) or [own_platform()]
    errors: list[str] = []
    with tempfile.TemporaryDirectory(prefix="swarm-pip-") as cache:
        resolver = functools.cache(lambda: Resolver(requirements, {}, Path(cache), given, [*links, folder]))
        for target in targets:
            try:
                if str(target) == str(own_platform()):
                    found = [f"--find-links={place}" for place in (given, *links, folder)]
                    run_pip(["wheel", "--wheel-dir", str(folder), *found], requirements, given)
                    continue
                for path in filter(None, [release.path for release in resolver().resolve(target, {})]):
                    shutil.copy(path, folder)
            except (ConfigError, PipFailed) as error:
                is_silent = isinstance(error, PipFailed) and "Retrying (" in error.output
                errors.append(SILENT_INDEX if is_silent else getattr(error, "reason", str(error)))
    if len(errors) == len(targets):
        raise PipFailed(errors[0])
    return not errors


def _in_threads(calls: list[Callable[[], Release]]) -> list[Release]:
    """Run a few calls at a time. A program's exit would wait for the threads of an executor."""
    futures, places = [Future[Release]() for _ in calls], threading.Semaphore(_DOWNLOADS_MAX)

    def run(call: Callable[[], Release], future: Future[Release]) -> None:
        with places:
            try:
                future.set_result(call())
            except BaseException as error:  # noqa: BLE001 - the caller raises it
                future.set_exception(error)

    for pair in zip(calls, futures, strict=True):
        threading.Thread(
            target=contextvars.copy_context().run, args=(run, *pair), name="swarm wheel", daemon=True
        ).start()
    wait(futures)
    return [one.result() for one in futures]
