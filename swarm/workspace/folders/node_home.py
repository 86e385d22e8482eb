"""What work may use of the home folder of a node's owner, where ``~`` means the client's.

It may read installed programs, and the folders of the libraries in `library_caches`. What it writes to
those goes to a folder of swarm's, which lies over them. All other names are the client's.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import glob
import os
import pwd
import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, final

from swarm.trees.layout import is_within, steps_to
from swarm.trees.walk import walk
from swarm.workspace.folders.library_caches import CACHES, FONT_CACHES, IN_CACHE_FOLDER, fonts_in
from swarm.workspace.opens import LOOK, READ_LINK, REMOVE, Request

_SETTINGS: Final = (
    ".config/matplotlib",
    ".config/fontconfig",
    ".matplotlib",
    ".astropy/config",
    ".ipython",
    ".local/share",
)
"""Folders that libraries make when they are imported. The files in them are the client's."""
_CONTAINERS: Final = frozenset(
    [step for name in (*CACHES, *_SETTINGS) for step in steps_to(name) if step[0] == "."]
).difference(CACHES)
_INSTALLED: Final = (
    *(".local/lib", ".local/libexec", ".local/pipx", ".pyenv", ".rbenv", ".rustup", ".nvm", ".asdf"),
    *(".sdkman", ".nix-profile", ".cargo/bin", ".config/swarm", ".terminfo"),
    *[f".local/share/{name}" for name in ("swarm", "pipx", "uv", "mise", "gem", "fonts", "mime", "icons")],
)
_BESIDE_PROGRAMS: Final = ("lib", "lib64", "libexec", "share", "include", "etc", "ssl", "pyvenv.cfg")


def prefixes(folders: Iterable[str]) -> tuple[str, ...]:
    """Return how the paths in some folders begin, with and without links."""
    forms = {form for one in folders if os.path.isabs(one) for form in (one, os.path.realpath(one))}
    return tuple([f"{one.rstrip('/')}/" for one in forms])


def only_tests(request: Request) -> bool:
    """Return whether a call tests or makes a folder, and learns nothing of its content."""
    return request.action in (LOOK, READ_LINK) or request.makes_folder


@final
class NodeHome:
    """The home folder of this process.

    Args:
        overlay: the folder for what is written to caches, among those that the node counts and evicts.
        own: the folders of swarm, which may lie in a cache.

    Attributes:
        path: without a final slash.
        spellings: the beginnings of paths in it, and in that of the account.
        alias: the client's home, if tasks have that as theirs. The caches in it are those of this folder.
    """

    def __init__(self, overlay: Path, own: Iterable[str]) -> None:
        self.path: Final = os.path.expanduser("~").rstrip("/")
        self.alias, homes = "", [self.path]
        with contextlib.suppress(KeyError, OSError):  # Java and ssh do not read HOME
            account = pwd.getpwuid(os.getuid()).pw_dir
            homes += [account] * (os.stat(account).st_uid == os.getuid())
        self.spellings: Final = tuple(sorted({*prefixes(homes)} - {"/"}, reverse=True))
        self._caches = {
            f"{home}{name}/": name for home in {f"{self.path}/", *self.spellings} for name in CACHES
        }
        for folder in prefixes([os.environ.get("XDG_CACHE_HOME", ""), "/var/cache"]):
            self._caches |= {f"{folder}{name}/": f".cache/{name}" for name in IN_CACHE_FOLDER}
        self._starts, self._own = tuple(self._caches), prefixes(own)
        # An isolated node gives its tasks a scratch folder as their home.
        self._hidden_in_scratch = (f"{self.path}/.",) if self.path.startswith(self._own) else ()
        self._overlay, self._lock, self._has_grown = overlay, -1, False

    def name_of(self, path: str) -> str | None:
        """Return an absolute path from the home folder on, None if it is elsewhere."""
        return next((path[len(one) :] for one in self.spellings if f"{path}/".startswith(one)), None)

    def installation(self, libraries: Iterable[str], programs: list[str]) -> tuple[str, ...]:
        """Return how the paths of installed software begin, given a `sys.path` and a search path."""
        own = [one for one in programs if self.name_of(one)]
        linked = [os.path.realpath(one) for folder in own for one in glob.glob(f"{glob.escape(folder)}/*")]
        programs = [*programs, *{one for one in map(os.path.dirname, linked) if one.endswith("/bin")}]
        # ~/share and ~/.local/share hold the owner's data.
        tops = [one for one in map(os.path.dirname, programs) if self.name_of(one) not in ("", ".local")]
        places = [*libraries, *programs, *os.environ.get("LD_LIBRARY_PATH", "").split(":")]
        places += [f"{top}/{last}" for top in tops for last in _BESIDE_PROGRAMS]
        places += [f"{self.path}/{name}" for name in _INSTALLED]
        places += glob.glob(f"{glob.escape(self.path)}/R/*-library")
        found = prefixes(places)
        return tuple([one for one in found if not any([is_within(at, one) for at in ("/", *self.spellings)])])

    def is_cache(self, path: str) -> bool:
        """Return whether a path is in the cache of a listed library."""
        is_swarms = f"{path}/".startswith(self._own) and not path.startswith(self._hidden_in_scratch)
        return not is_swarms and f"{path}/".startswith(self._starts)

    def name_in_cache(self, path: str) -> str:
        """Return the name below the home folder of a path in such a cache or in the overlay, else ""."""
        if self.is_cache(path):
            start = next(filter(f"{path}/".startswith, self._starts))
            return self._caches[start] + path[len(start) - 1 :]
        return path.removeprefix(f"{self._overlay}/") if path.startswith(f"{self._overlay}/") else ""

    @functools.cached_property
    def fonts(self) -> bytes:
        """The state of the fonts that the node's owner has installed."""
        return fonts_in(self.path)

    def forget_fonts(self) -> None:
        """Look at the fonts again when they are next needed: the owner may have installed more."""
        vars(self).pop("fonts", None)

    def is_container(self, path: str) -> bool:
        """Return whether a path is a folder such as ``~/.cache``, whose mere presence means nothing."""
        return self.name_of(path) in _CONTAINERS

    def answer(self, request: Request) -> int | None:
        """Do :meth:`divert` for a task that uses the node's paths. A relative one stays as it is."""
        path, other = self._own_path(request.given, request.redirect), request.other_path()
        return self.divert(request, path, self._own_path(other[0], request.redirect_other) if other else "")

    def _own_path(self, given: str, redirect: Callable[[str], None]) -> str:
        path = os.path.normpath(given)
        if self.alias and is_within(path, self.alias):
            own = self.path + path[len(self.alias) :]
            if own != path and (self.is_cache(own) or self.is_container(own)):
                redirect(path := own)
        return path

    def divert(self, request: Request, path: str, other: str) -> int | None:
        """Send a call on a cache to the overlay, given its absolute paths; see `Tracer`. Raises OSError."""
        if other and self.is_cache(other):
            request.redirect_other(self._copy_up(other))
        if self.is_cache(path) or (only_tests(request) and self.is_container(path)):
            upper, is_owners = self._upper(path), os.path.lexists(path)
            if is_owners and request.action == REMOVE and not (request.source or os.path.lexists(upper)):
                return 0
            if is_owners and os.path.isdir(path) and (request.makes_folder or not request.is_change):
                return None
            if request.is_change or other:
                request.redirect(self._copy_up(path))
            elif os.path.lexists(upper):
                request.redirect(upper)
        return None

    def record_size(self) -> None:
        """Write down the size of the overlay, by which the node counts and evicts it."""
        if self._has_grown:
            self._has_grown = False
            size = sum([one.status.st_size for one in walk(self._overlay, is_strict=False)])
            with contextlib.suppress(OSError):
                os.pwrite(self._lock, b"%19d" % size, 0)

    def _upper(self, path: str) -> str:
        name = self.name_in_cache(path) or self.name_of(path) or ""
        for cache in FONT_CACHES:  # Matplotlib would never look for fonts that were installed later
            if is_within(name, cache) and self.fonts:
                name = f"{cache}-{self.fonts.hex()}{name[len(cache) :]}"
        return f"{self._overlay}/{name}"

    def _copy_up(self, path: str) -> str:
        """Return the place of a path in the overlay, where a change finds what the owner has."""
        if self._lock < 0:
            self._overlay.parent.mkdir(parents=True, exist_ok=True)
            self._lock = os.open(f"{self._overlay}.lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_SH)
        upper, self._has_grown = self._upper(path), True
        if not os.path.lexists(upper):
            os.makedirs(upper if os.path.isdir(path) else os.path.dirname(upper), exist_ok=True)
            if os.path.isfile(path):
                with contextlib.suppress(PermissionError):  # a sandbox hides it
                    os.replace(shutil.copy2(path, f"{upper}.{os.getpid()}"), upper)
        return upper
