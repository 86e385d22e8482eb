"""What the first part of a job says about the whole job."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.parentage import attempt_of, caller_of, life_of, parent_of
from swarm.wire.job_part import ALLOWS_FAILURE, ALONE, AVOID, COMMANDS, DIGEST_KEY, HOME, STEPS
from swarm.wire.messages import AUXILIARY
from swarm.wire.processes import META_KEY, is_command
from swarm.wire.snapshots import PAYLOAD_KEY

_TEXT_MAX: Final = 200
_KEEP_MAX_S: Final = 1e12


@final
class JobMeta:
    """The metadata of a job, parsed once. A value of the wrong type counts as absent.

    Attributes:
        raw: the map as it came, for checkpoints and for the entries that the leader only passes on.
        is_known: whether the leader has read the map, and it is not empty.
        is_process: whether the job stands for a long-lived process; see `swarm.wire.processes`.
        has_state: whether that is an actor or a spawned function, whose memory is lost if it is taken back.
        is_auxiliary, is_alone, allows_failure: see `AUXILIARY`, `ALONE` and `ALLOWS_FAILURE`.
        is_in_order: whether ready tasks start in the order of their submission: all ranks stay 0.
        is_map: whether it was submitted as by `swarm map`.
        has_steps, has_numbered_steps: whether it has `COMMANDS` or `STEPS`, and the latter.
        has_commands: whether `swarm.scheduler.placement.maps` places its programs.
        has_script, has_workspace, has_snapshot: whether it names a script's path, a workspace, a snapshot.
        allows_missing: whether files that its tasks have missed go unreported.
        fails_whole: whether it asks to be ended by its first failure.
        digest_key: its `DIGEST_KEY`, b"" for none.
        graph: the digest of a script's graph, None for other jobs.
        keep_s: for how long it asks to be kept after its end, None if it does not say.
        home: the nodes on its submitter's machine, None if it does not say.
        avoided: see `AVOID`; None if it prefers no others.
        script, script_name: the job whose task submitted it, and its short id; b"" and None for none.
        life, script_attempt: of a script's job; see `swarm.scheduler.jobs.reruns`.
        caller: the run of a function that submits it, None for others; it ends with that.
        owner: the job that it ends with, instead of with its client or its caller's return; b"" for none.
        retry_of, shift: the job that this one retries, b"" for none; task i of that is task i + shift here.
    """

    def __init__(self, job: JobId, raw: dict[str, object]) -> None:
        self.raw: Final = raw
        self.is_known: Final = len(raw) > 0
        self.name: Final = _text(raw.get("name"))
        self.submitter: Final = _text(raw.get("submitter"))
        self.priority: Final = _integer(raw.get("priority"))

        self.is_session: Final = raw.get("session") is True
        self.is_process: Final = META_KEY in raw
        about = raw.get(META_KEY)
        self.has_state: Final[bool] = isinstance(about, dict) and not is_command(
            about.get("namespace"), about.get("meta")
        )
        self.is_auxiliary: Final = raw.get(AUXILIARY) is True
        self.is_alone: Final = ALONE in raw
        self.is_in_order: Final = raw.get("in_order") is True
        self.is_map: Final = self.is_in_order and not self.is_session
        self.has_numbered_steps: Final = raw.get(STEPS) is True
        self.has_steps: Final = self.has_numbered_steps or raw.get(COMMANDS) is True
        self.has_commands: Final = self.has_steps or self.is_map
        self.has_script: Final = "script" in raw
        self.has_workspace: Final = "has_workspace" in raw
        self.has_snapshot: Final = PAYLOAD_KEY in raw

        self.allows_failure: Final = ALLOWS_FAILURE in raw
        self.allows_missing: Final = bool(raw.get("allows_missing"))
        on_error = raw.get("on_error", "continue" if self.is_session else "fail")
        self.fails_whole: Final[bool] = on_error == "fail"
        self.digest_key: Final = _bytes(raw.get(DIGEST_KEY))
        self.graph: Final = raw.get("graph")
        self.keep_s: Final = _period(raw.get("keep_s"))
        self.home: Final = _nodes(raw.get(HOME))
        self.avoided: Final = _nodes(raw.get(AVOID))

        script_name = raw.get("parent")
        self.script_name: Final = script_name if isinstance(script_name, str) else None
        self.script: Final = parent_of(raw)
        self.life: Final = life_of(raw)
        self.script_attempt: Final = attempt_of(raw)
        self.caller: Final = caller_of(raw)
        owner = _bytes(raw.get("owner"))
        self.owner: Final = b"" if owner == job else owner

        is_retry = isinstance(raw.get("retry_of"), bytes) and isinstance(raw.get("shift"), int)
        self.retry_of: Final = _bytes(raw["retry_of"]) if is_retry else b""
        self.shift: Final = _integer(raw["shift"]) if is_retry else 0


def _text(value: object) -> str:
    return value[:_TEXT_MAX] if isinstance(value, str) else ""


def _bytes(value: object) -> bytes:
    return value if isinstance(value, bytes) else b""


def _integer(value: object) -> int:
    return value if isinstance(value, int) else 0


def _period(value: object) -> float | None:
    if not isinstance(value, (int, float)):
        return None
    seconds = float(value)
    return seconds if 0 <= seconds < _KEEP_MAX_S else None


def _nodes(value: object) -> dict[NodeId, bool] | None:
    if not isinstance(value, list):
        return None
    return {node: True for node in value if isinstance(node, bytes)}
