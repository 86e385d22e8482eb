"""Gives a file that is renamed into place the ownership that it would have if it were written there."""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path


def inherit_attributes(path: Path, target: Path) -> None:
    """Copy the owner, group and extended attributes of `target`, or else the group of its setgid folder.

    The mode stays. What the system lacks, or does not allow this user, is left out.
    """
    with contextlib.suppress(OSError, AttributeError):
        if not stat.S_ISREG((own := path.lstat()).st_mode):
            return
        if not os.path.lexists(target):
            if (folder := target.parent.stat()).st_mode & stat.S_ISGID:
                os.chown(path, -1, folder.st_gid)
        elif stat.S_ISREG((old := target.lstat()).st_mode):
            if (old.st_uid, old.st_gid) != (own.st_uid, own.st_gid):
                with contextlib.suppress(OSError):
                    os.chown(path, -1, old.st_gid)
                    os.chown(path, old.st_uid, -1)  # only root may
            for name in os.listxattr(target):
                if not name.startswith("security."):  # new content must not get the old one's privileges
                    os.setxattr(path, name, os.getxattr(target, name))
                    path.chmod(own.st_mode & 0o777)  # an ACL sets it too
