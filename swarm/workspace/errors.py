"""Why a task cannot get something from its client."""

from __future__ import annotations

from typing import Final

from swarm.core.errors import SwarmError

CHANGED: Final = "it has changed since the work was submitted"


class ClientGone(SwarmError):
    """The program that submitted the work has ended, or does not wait for it."""


class ClientRefused(SwarmError):
    """The client has answered a request with an error."""


class NeedsPrivileges(SwarmError):
    """A task starts a setuid program or a debugger, which cannot be traced; the message says which."""


class FileUnavailable(SwarmError):
    """A task needs a file or variable that cannot reach its node; the message has its name and the fix."""

    name = reason = ""
    is_of_node = False
    """Whether another node could fetch the file."""
    lack = ""
    """If the submitter's own node has it: what the user is told when the work moves there."""


class Refused(SwarmError):
    """A confined task does something that is right only on its client; the message says what.

    Attributes:
        outside: the path outside the workspace that it uses, if that is why.
        is_of_node: whether the node has something there, which other nodes may never use.
    """

    outside = ""
    is_of_node = False


class Outdated(SwarmError):
    """The client's disk is no longer as a confined task has found it."""
