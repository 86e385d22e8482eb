"""For adapters of systems in which a failure that nobody reads does not fail the program."""

from __future__ import annotations

from swarm.client import program_end

__all__ = ["only_print_unread_errors"]


def only_print_unread_errors() -> None:
    """Let this program succeed although it never retrieves an error of an actor or of an open job."""
    program_end.lenient.set()
