"""Whether a detached job goes on when the computer that submitted it is closed."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from typing import TYPE_CHECKING, Final

from swarm.cli.shared import size_text
from swarm.cli.text import printable
from swarm.client.errors import Refused
from swarm.core.errors import SwarmError

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

LEADER_WAIT_S: Final = 10.0
POLL_S: Final = 0.05
ROOM_MIN_BYTES: Final = 10**9
"""The size of results is not known ahead. Less room than a night's render takes is worth a warning."""
_UNKNOWN: Final = "it is not known whether another machine can run this job"


def why_needed(opened: Mesh, job: ClientJob) -> str:
    """Return why an accepted job may stop while this computer is off, "" if it goes on."""
    session, local = opened.engine.session, opened.engine.local_nodes()
    own = Counter(map(session.name_of, local))  # two nodes may have one name
    is_alone = {session.node, *[peer.node for peer in session.peers]} <= set(local)
    if is_alone or any([Counter(names) <= own for names in session.keepers_of(job.job)]):
        return "no other machine holds this job"
    try:
        return _why_no_majority(opened, local) or _why_not_run(opened, job, local)
    except (SwarmError, TimeoutError):  # the job is submitted all the same
        return f"{_UNKNOWN}, as no leader has answered"


def why_one_copy(opened: Mesh) -> str:
    """Return why the results of a job may get no second copy, "" if there is room for that."""
    with contextlib.suppress(SwarmError, TimeoutError):  # the job is submitted all the same
        if (room := opened.caches.room_for_copies()) is not None and room < ROOM_MIN_BYTES:
            return f"results over {size_text(room)} may find no room for a second copy; see `swarm rm`"
    return ""


def _why_no_majority(opened: Mesh, local: list[bytes]) -> str:
    status = opened.call("status", {}, LEADER_WAIT_S).get("quorum", {}) if local else {}
    own = [node for node in local if opened.engine.session.name_of(node) in status.get("voters", ())]
    is_needed = own and status["reachable"] - len(own) < status["majority"]
    return "the other machines are no majority of this strict mesh" if is_needed else ""


def _why_not_run(opened: Mesh, job: ClientJob, local: list[bytes]) -> str:
    give_up = time.monotonic() + LEADER_WAIT_S
    while (left_s := give_up - time.monotonic()) > 0:
        with contextlib.suppress(Refused):  # its keepers may have the job before the leader does
            answer = opened.call("job", {"job": job.job, "named": "", "without": local}, left_s)
            if (why := answer["unfit"]) is not None:
                return f"no other machine can run this job now ({printable(why)})" if why else ""
        time.sleep(POLL_S)
    raise TimeoutError
