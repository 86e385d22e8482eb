"""How a service or schedule was started, kept on the user's computer so that it can be refreshed."""

from __future__ import annotations

import hashlib
import json
import os
from pathlib import Path
from typing import Any, final

from swarm.core.errors import ConfigError
from swarm.home.directory import Home, read_json_file, write_private
from swarm.results.save_log import SaveLog


def note_started(mesh: str, name: str) -> None:
    """Record the name of a service or schedule, since its files outlast it; raises OSError."""
    SaveLog(Home().saved).add(f"commands\0{mesh}", name)


def was_started_here(mesh: str, name: str) -> bool:
    """Return whether :func:`note_started` has recorded a name."""
    path = Home().saved
    return path.exists() and SaveLog(path).has(f"commands\0{mesh}", name)


@final
class SavedRequest:
    """The folder, options and variables of one command. They may hold secrets, so they stay here."""

    def __init__(self, home: Path | None, mesh: str, namespace: str, name: str) -> None:
        digest = hashlib.blake2b(os.fsencode(f"{mesh}\0{namespace}\0{name}"), digest_size=12).hexdigest()
        self._path = Home(home).requests / f"{digest}.json"
        self._name = name

    def save(self, pid: str, parameters: dict[str, Any], variables: dict[str, str]) -> None:
        """Record them for the process that has been started; raises OSError."""
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        request = {"pid": pid, "folder": Path.cwd(), "parameters": parameters, "variables": variables}
        write_private(self._path, json.dumps(request, default=str))

    def restore(self, pid: str | None) -> dict[str, Any]:
        """Enter the folder, set the variables that are not set, and return the options.

        Args:
            pid: of the process that has the name now, None if there is none.

        Raises:
            ConfigError: it was not started from here, or its folder is gone.
        """
        request = read_json_file(self._path)
        if not request or pid not in (None, request["pid"]):
            cure = "refresh it where it was started, or end it and start it again"
            raise ConfigError(f"this computer has no record of how {self._name!r} was started; {cure}")
        try:
            os.chdir(request["folder"])
        except OSError as error:
            cure = "end it and start it again from its new folder"
            raise ConfigError(
                f"{self._name!r} came from {request['folder']}: {error.strerror}; {cure}"
            ) from None
        os.environ.update({**request["variables"], **os.environ})
        return dict(request["parameters"])

    def forget(self) -> None:
        """Delete the record, if there is one."""
        self._path.unlink(missing_ok=True)
