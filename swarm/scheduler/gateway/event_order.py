"""The order of what a leader tells about jobs: messages that took different ways overtake each other.

What was under way through a relay that slept comes behind later news, and would show a job that is done as
one that runs. Nothing would correct that, for of a job that has ended there are no more news.
"""

from __future__ import annotations

from typing import Final, TypeAlias, final

from swarm.core.ids import NO_BALLOT, Ballot, JobId
from swarm.wire.codec import Body

When: TypeAlias = tuple[Ballot, int, int]
"""Under which ballot news were told, their number, and that of this piece of them."""
NEVER: Final[When] = (NO_BALLOT, 0, 0)

_STATE: Final = 1
_COMPLETIONS: Final = 4
_IS_WHOLE: Final = 6
_PLACE: Final = 8


def has_completions(fields: list[object]) -> bool:
    """Return whether a CLIENT_UPDATE tells of tasks that have ended."""
    return fields[_COMPLETIONS] != []


def is_mere_progress(fields: list[object]) -> bool:
    """Return whether a CLIENT_UPDATE tells nothing that the next one will not."""
    has_rows = has_completions(fields) or len(fields) > _PLACE
    return fields[_STATE] == "running" and not has_rows and fields[_IS_WHOLE] is False


@final
class LatestNews:
    """The latest news of each job that somebody here watches, without completions."""

    def __init__(self) -> None:
        self._latest: Final[dict[JobId, tuple[When, When, list[object]]]] = {}

    def put_in_order(self, job: JobId, fields: list[object], ballot: Ballot) -> list[object]:
        """Return what watchers are to be told: the news, or what late ones add to later ones.

        Args:
            job: which.
            fields: of a JOB_UPDATE.
            ballot: of the leader that told it.

        Returns:
            Fields of a CLIENT_UPDATE, none when later news have told all of it.

        Raises:
            DecodeError: they do not say where they belong.
        """
        place = Body(Body(fields[_PLACE:]).take_list())
        said_at = (ballot, place.take_index(), place.take_index())
        fields, left_out = fields[:_PLACE], fields[_PLACE + 1 :]
        latest_at, whole_at, later = self._latest.get(job, (NEVER, NEVER, fields))
        if said_at < whole_at:
            return []
        if fields[_IS_WHOLE] is True:  # as the first piece of the whole state is, and no other
            whole_at = said_at
        told = fields
        if said_at >= latest_at:
            latest_at, later = said_at, [*fields[:_COMPLETIONS], [], *fields[_COMPLETIONS + 1 :]]
        else:
            told = list(later)
            told[_COMPLETIONS], told[_IS_WHOLE] = fields[_COMPLETIONS], False
        self._latest[job] = (latest_at, whole_at, later)
        return told + left_out if left_out else told

    def without_completions(self, job: JobId) -> list[object]:
        """Return the fields of a CLIENT_UPDATE that tells how a job stands, none when nobody watches it."""
        latest = self._latest.get(job)
        return [] if latest is None else latest[2]

    def forget(self, job: JobId) -> None:
        """Take that nobody here watches a job any more."""
        self._latest.pop(job, None)
