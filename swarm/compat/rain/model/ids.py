"""Identifiers of tasks and data objects."""

from typing import NamedTuple


class ID(NamedTuple):
    """A session and a number in it; tasks and data objects share the numbers."""

    session_id: int
    id: int

    def __repr__(self) -> str:
        return f"{self.session_id}/{self.id}"
