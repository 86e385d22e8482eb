"""Files that most laptops have in their home, and that tools read whether or not they need them.

They may hold secrets, so they are never sent. A finding of one says for what *purpose* it was read, and the
client confirms it if its own file has nothing for that purpose. Names are below the home folder.
"""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path
from typing import Final

NETRC: Final = ".netrc"
"""Its purposes are the addresses to which the work has connected after it has missed the file."""
GIT_SETTINGS: Final = (".gitconfig", ".config/git/config")
"""Their purposes are the commands of git."""

_GIT_COMMAND: Final = re.compile(r"(?:[^\0]*/)?git[-\0](?:-C\0[^\0]*\0)*([^\0]+)")
_READING: Final = (
    r"(?:rev-parse|rev-list|describe|log|show|diff|status|branch|cat-file|clone|fetch|checkout|ls-remote"
    r"|index-pack|unpack-objects|pack-objects|upload-pack|remote-https?)"
)
_WITHOUT_EFFECT: Final = re.compile(
    r"(?:--)?version .*"
    rf"|{_READING} (?:user|alias|credential|gpg|commit|push|pull|merge(?:tool)?|difftool|rebase)\..*"
    rf"|{_READING} (?:init\.defaultbranch|safe\.directory)=.*"
    rf"|{_READING} (?:core\.editor=.*|core\.pager=.*|color\.[^=]*=(?!always).*|filter\.lfs\..*)"
    rf"|(?!status){_READING} core\.excludesfile=.*"
)
"""Matches a command and a setting that it does not use, unless it has a terminal or is refused a login."""
_MACHINE: Final = re.compile(r"(?<!\S)(?:machine\s+(\S+)|default(?!\S))")


def git_command(pid: int) -> str:
    """Return the command that a process of git runs, "" for another program; raises OSError."""
    found = _GIT_COMMAND.match(os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()))
    return found[1] if found else ""


def is_unused(path: str, purpose: str) -> bool:
    """On the client: return whether its file is known to make no difference for a purpose."""
    import socket  # nodes do not need these
    import subprocess

    with contextlib.suppress(OSError, ValueError, subprocess.CalledProcessError):
        if not path.endswith(NETRC):
            listed = subprocess.check_output(["git", "config", "--file", path, "--list"], text=True)
            return all([_WITHOUT_EFFECT.fullmatch(f"{purpose} {line}") for line in listed.splitlines()])
        for host in _MACHINE.findall(Path(path).read_text("utf-8")):
            with contextlib.suppress(socket.gaierror):  # then no local run reaches it either
                if not host or purpose in [address[0] for *_, address in socket.getaddrinfo(host, None)]:
                    return False
        return True
    return False
