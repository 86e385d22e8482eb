"""What a command has left in its folder, from the archive among its results."""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, NamedTuple

from swarm.client.management.results import CREATED, Result
from swarm.trees.layout import from_result_name
from swarm.trees.originals import APPENDED, DELETED, digest_and_size, read_originals
from swarm.wire.facts import digest_of
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, REMOVED, TAIL

if TYPE_CHECKING:
    from swarm.client.management.session import Session

_LINE_BYTES_MAX: Final = 4096


class LeftFile(NamedTuple):
    """What is at one name.

    Attributes:
        kind: as for a `Change`.
        digest: of what the archive has, which may be only the appended bytes.
        given: the digest of the file that the command had there: b"" if it is unknown, None for no file.
        first_line: of the appended bytes.
    """

    kind: int
    digest: bytes = b""
    given: bytes | None = None
    first_line: bytes = b""


def left_files(opened: Session, results: Iterable[Result]) -> dict[str, LeftFile]:
    """Return them by name, given the results of one task; raises Refused if the mesh has lost those."""
    archives = [result for result in results if result.role == CREATED and result.size]
    if not archives:
        return {}
    found: dict[str, LeftFile] = {}
    with tarfile.open(fileobj=io.BytesIO(archives[0].fetched(opened).data or b"")) as archive:
        originals = read_originals(archive.pax_headers.get("comment", ""))
        for name, original in originals.items():
            if original.change == DELETED:
                found[name] = LeftFile(REMOVED, given=original.digest)
        for member in archive:
            name = posixpath.normpath(member.name)
            before = originals.get(name)
            left = LeftFile(
                FOLDER, given=before.digest if before and (before.size or before.mtime_ns) else None
            )
            if member.issym():
                left = left._replace(kind=LINK, digest=digest_of(os.fsencode(member.linkname)))
            elif file := archive.extractfile(member):
                left = left._replace(kind=FILE, digest=digest_and_size(file)[0])
                if before and before.change == APPENDED:
                    file.seek(before.size)
                    left = left._replace(kind=TAIL, first_line=file.readline(_LINE_BYTES_MAX))
            found[name] = left
    return {from_result_name(name): left for name, left in found.items() if name != "."}
