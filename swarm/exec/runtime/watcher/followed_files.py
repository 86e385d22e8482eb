"""Gives tasks the client's downloads and settings of libraries (`swarm.workspace.folders.library_files`).

A unit is fetched into a folder that the node's executors share, and that is named by its version. Tasks reach
it through a link in their executor's folder, since the records of their uses leave out the shared ones. What
the client does not give stays the node's, and the client confirms it like any other path.
"""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import Any, final

from swarm.exec.ipc.store_quota import check_room
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.packages.env_cache import MadeFolders
from swarm.exec.runtime.watcher.transfers import Transfers
from swarm.trees.layout import is_within
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import digest_of
from swarm.workspace.errors import ClientGone, ClientRefused
from swarm.workspace.folders.identity import identity_of
from swarm.workspace.folders.library_caches import FOLLOWED, FONT_CACHES, FONTS
from swarm.workspace.folders.library_files import PLACES, Member, is_above_units, unit_of
from swarm.workspace.folders.node_home import only_tests
from swarm.workspace.manifest import Header
from swarm.workspace.opens import Request
from swarm.workspace.source import LIBRARY_MEMBERS, LIBRARY_PIECE


@final
class FollowedFiles:
    """Those of one job in one executor.

    Args:
        store: of the node.
        scratch: the executor's folder.
        header: of the job's workspace.
    """

    def __init__(self, transfers: Transfers, store: Path, scratch: Path, header: Header) -> None:
        self._transfers = transfers
        self._store = store
        self._made = MadeFolders(store.parent / ENVIRONMENTS)
        self._links = scratch / FOLLOWED
        self._home = os.path.expanduser("~").rstrip("/")  # noqa: PTH111 - it never raises
        self._homes = (f"{self._home}/", f"{header.home.rstrip('/')}/")
        self._may_make_folders = (
            not header.layout.has_added
        )  # with added folders, the node's home stays as it is
        self._places = (*PLACES, *header.library_places)
        tops = {
            ".cache",
            ".fonts",
            ".fontconfig",
            ".local/share/fonts",
            *[_top_of(place) for place in self._places],
        }
        self._starts = tuple([home + top for home in self._homes for top in tops])
        self._workspace = [
            *header.roots.splitlines(),
            *[header.layout.top + name for name in header.layout.places],
        ]
        self._folders: dict[str, str] = {}  # by unit; "" if the client has not given it

    def close(self) -> None:
        """Let the node evict its folders."""
        self._made.release()

    def redirect(self, request: Request) -> bool:
        """Lead a call to the client's version of its path, if it has one; return whether that was so."""
        if not request.given.startswith(self._starts):
            return False
        place = self._place_of(request.given, request)
        if place and (other := request.other_path()):
            if not (other_place := self._place_of(other[0], request)):
                return False
            request.redirect_other(other_place)
        if place:
            request.redirect(place)
        return bool(place)

    def _place_of(self, given: str, request: Request) -> str:
        path = os.path.normpath(given)
        name = next((path.removeprefix(home) for home in self._homes if path.startswith(home)), "")
        if not name or any([is_within(path, folder) for folder in self._workspace]):
            return ""
        if not (unit := unit_of(name, self._places)):
            is_wanted = self._may_make_folders and only_tests(request) and name not in (".cache", ".config")
            if is_wanted and is_above_units(name, self._places) and not os.path.lexists(path):
                self._folder_of(name)
            return ""
        is_font_cache = unit == FONTS and name.startswith(FONT_CACHES)  # it has to list the client's fonts
        if request.is_change and not (is_font_cache or request.makes_folder):
            return ""
        folder = self._folder_of(unit)
        is_new = request.makes_folder and not (is_font_cache or os.path.lexists(f"{folder}/{name}"))
        return f"{folder}/{name}" if folder and not is_new else ""

    def _folder_of(self, unit: str) -> str:
        if unit not in self._folders:
            self._folders[unit] = ""
            with contextlib.suppress(ClientGone, ClientRefused, OSError):
                self._folders[unit] = self._fetch(unit)
        return self._folders[unit]

    def _fetch(self, unit: str) -> str:
        question = pack([unit, identity_of(self._home)])
        answer = self._transfers.ask_client(LIBRARY_MEMBERS, question, f"~/{unit}", may_wait=False)
        rows: Any = unpack_untrusted(answer)
        if not rows:
            return ""
        if is_above_units(unit, self._places):  # libraries test it, and keep their locks in it
            Path(self._home, unit).mkdir(parents=True, exist_ok=True)
            return ""
        key = f"library-{digest_of(answer).hex()}"
        folder = self._made.folder(key, lambda draft: self._fill(draft, [Member(*row) for row in rows]))
        self._links.mkdir(exist_ok=True)
        with contextlib.suppress(FileExistsError):
            (self._links / key).symlink_to(folder)
        return str(self._links / key)

    def _fill(self, folder: Path, members: list[Member]) -> None:
        check_room(self._store, sum([member.size for member in members]))
        for cache in FONT_CACHES:
            (folder / cache).mkdir(parents=True)
        for member in members:
            path = folder / member.name
            if not path.resolve().is_relative_to(folder.resolve()):
                raise PermissionError(f"{member.name!r} leads out of its folder")
            path.parent.mkdir(parents=True, exist_ok=True)
            if stat.S_ISDIR(member.mode):
                path.mkdir(exist_ok=True)
            elif member.target:
                path.symlink_to(member.target)
            else:
                self._download(path, member)

    def _download(self, path: Path, member: Member) -> None:
        with path.open("xb") as file:
            while file.tell() < member.size:
                question = pack([member.name, file.tell()])
                if not file.write(self._transfers.ask_client(LIBRARY_PIECE, question, f"~/{member.name}")):
                    raise OSError(f"~/{member.name} has changed")
        path.chmod(member.mode & 0o777 | 0o600)
        os.utime(path, ns=(member.mtime_ns, member.mtime_ns))


def _top_of(place: str) -> str:
    return place.partition("/")[0].partition("*")[0]
