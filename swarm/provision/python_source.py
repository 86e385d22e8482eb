"""What ``--python VERSION|ARCHIVE`` names: the user's archive, or downloads of python-build-standalone."""

from __future__ import annotations

import hashlib
import http.client
import os
import re
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Final, final

from swarm.provision.interpreters import PythonArchive, describe_python
from swarm.provision.wheel_choice import InstallError, release_numbers

TIMEOUT_S: Final = 30.0


@final
class PythonSource:
    """Gives the archive of a Python for each architecture.

    Args:
        request: a version such as ``3.14`` or ``3.14.2``, or the path of an archive.
        cache: the folder of earlier downloads.
        offline: use only those.

    Attributes:
        version: such as ``3.14``.
        machines: the architectures that it serves.

    Raises:
        InstallError: the request is neither.
    """

    def __init__(self, request: str, cache: Path, offline: bool = False) -> None:
        self._cache: Final = cache
        self._offline: Final = offline
        self._found: Final[dict[str, tuple[PythonArchive, Path]]] = {}
        if re.fullmatch(r"\d+\.\d+(\.\d+)?", request):
            self.version = ".".join(request.split(".")[:2])
            self.machines = ["x86_64", "aarch64"]
            self._links = {machine: _link_of(request, machine) for machine in self.machines}
        elif (path := Path(request).expanduser().absolute()).is_file():
            about = describe_python(path)
            self.version, self.machines = about.version, [about.machine]
            self._found[about.machine] = (about, path)
        else:
            raise InstallError(f"--python is {request!r}; write a version such as 3.14, or name an archive")

    def archive_for(self, machine: str) -> tuple[PythonArchive, Path]:
        """Return the archive for one of `machines`, and where it is.

        Raises:
            InstallError: it cannot be downloaded.
            OSError: the cache cannot be written.
        """
        if machine not in self._found:
            url, digest = self._links[machine]
            path = self._cache / urllib.parse.unquote(url.rpartition("/")[2])
            if not path.exists() or hashlib.sha256(path.read_bytes()).hexdigest() != digest:
                self._download(url, digest, path)
            self._found[machine] = (describe_python(path), path)
        return self._found[machine]

    def _download(self, url: str, digest: str | None, path: Path) -> None:
        cure = "fetch it elsewhere, and give the file to --python"
        if self._offline:
            raise InstallError(f"--offline forbids downloading {url}; {cure}")
        try:
            with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:  # noqa: S310 - a mirror may be a folder
                data = response.read()
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise InstallError(f"cannot download {url} ({getattr(error, 'reason', error)}); {cure}") from None
        if hashlib.sha256(data).hexdigest() != digest:
            raise InstallError(f"{url} does not match its published digest; {cure}")
        self._cache.mkdir(parents=True, exist_ok=True)
        draft = path.with_name(f".{os.getpid()}")
        draft.write_bytes(data)
        draft.replace(path)


def _link_of(version: str, machine: str) -> tuple[str, str | None]:
    """Return the URL and the digest of a build, from the list that pbs-installer ships."""
    if release_numbers(version) < (3, 11):
        raise InstallError(f"--python is {version}; swarm needs 3.11 or later")
    try:
        from pbs_installer import get_download_link
    except ImportError:
        raise InstallError(
            f"--python {version} needs the list of downloads: `pip install pbs-installer`, or name an archive"
        ) from None
    try:
        return get_download_link(version, machine, "linux")[1]
    except ValueError:
        raise InstallError(
            f"no download of Python {version} is known; if it is new, `pip install --upgrade pbs-installer`"
        ) from None
