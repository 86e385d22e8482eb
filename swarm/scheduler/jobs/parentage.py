"""Which script or function opened a session, read from the metadata of its job (see `reruns`)."""

from __future__ import annotations

from typing import Final, TypeAlias

from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, AttemptKey, JobId, NodeId, parse_short

Life: TypeAlias = tuple[str, int, int]
"""The short id of the script's job, which of its sessions, and which job of that session."""
NO_LIFE: Final[Life] = ("", 0, 0)
ScriptAttempt: TypeAlias = tuple[int, NodeId]
"""Its number and its node: both sides of a partition may give out the same number."""


def life_of(meta: dict[str, object]) -> Life:
    """Return whose session a job is, from the metadata of its first part; NO_LIFE for nobody's."""
    parent, session, life = meta.get("parent"), meta.get("session_number"), meta.get("life")
    if isinstance(parent, str) and isinstance(session, int) and isinstance(life, int):
        return (parent[:64], session, life)
    return NO_LIFE


def caller_of(meta: dict[str, object]) -> AttemptKey | None:
    """Return the run of a function that opened a job's session, from the metadata of its first part."""
    parent, caller = parent_of(meta), meta.get("caller")
    if not parent or not isinstance(caller, list) or len(caller) != 2:
        return None
    task, attempt = caller
    if not isinstance(task, int) or not isinstance(attempt, int) or task < 0:
        return None
    return (parent, task, attempt)


def attempt_of(meta: dict[str, object]) -> ScriptAttempt | None:
    """Return the attempt of the script that submitted a job, from the metadata of its first part."""
    given = meta.get("attempt")
    if not isinstance(given, list) or len(given) != 2 or not isinstance(given[0], int):
        return None
    try:
        return (given[0], parse_short(str(given[1]), NODE_ID_SIZE))
    except ValueError:
        return None


def parent_of(meta: dict[str, object]) -> JobId:
    """Return the job whose script or function submitted a job, b"" for none."""
    parent = meta.get("parent")
    try:
        return parse_short(parent, JOB_ID_SIZE) if isinstance(parent, str) else b""
    except ValueError:
        return b""


def account_of(submitter: str) -> str:
    """Return whose share a job uses. Jobs with an idempotency key name no submitter, so all share one."""
    return "--id" if submitter.startswith("--id ") else submitter
