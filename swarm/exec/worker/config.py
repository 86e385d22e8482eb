"""Settings of the execution core."""

from __future__ import annotations

from dataclasses import dataclass

from swarm.wire.executor_frames import PRINTED_SIZE_MAX


@dataclass(frozen=True, kw_only=True)
class ExecConfig:
    """Settings of :class:`swarm.exec.worker.core.ExecCore`; the defaults suit a laptop as well as a Pi.

    Attributes:
        executor_idle_s: how long an idle executor is kept, > 0. One takes about 8 MB, and starts in about 10
            ms. The default spans the pauses of an interactive session.
        script_count_max: executors for tasks that reserve no core, such as scripts that submit others, >= 1.
            Pinned tasks have as many again.
        pipeline_max: tasks of a piece that an executor gets at once, >= 1.
        pipeline_stall_s: when those take longer than this together, the ones that have not begun are
            recalled and run one by one, > 0. The running task may be waiting for one of them.
        respawn_min_s, respawn_max_s: bounds of the exponential backoff after executors that exit during
            startup, 0 < min <= max.
        attempts_max: attempts held at once, >= 1, of about 1 kB each. Further ones return to the leader.
        bytes_max: small objects kept in memory, bytes >= 0; see `swarm.exec.objects.table`.
        fetch_count_max: objects fetched at once, >= 1. More would only share the same network.
        functions_known_max: functions that an executor is trusted to remember, >= 1; executors keep at least
            twice as many, least recently used last.
        output_bytes_max: burst limit for an attempt's printed output, >= 0, refilled by a sixteenth each
            minute. The excess is dropped and counted.
        printed_bytes_max: printed output kept for resending to a new leader, >= 0.
        ended_count_max, ended_bytes_max: limits of the cache of completions, >= 0. It answers a repeated
            order without running the attempt again.
    """

    executor_idle_s: float = 300.0
    script_count_max: int = 8
    pipeline_max: int = 512
    pipeline_stall_s: float = 0.25
    respawn_min_s: float = 0.1
    respawn_max_s: float = 30.0
    attempts_max: int = 200_000
    bytes_max: int = 64 * 1024 * 1024
    fetch_count_max: int = 8
    functions_known_max: int = 64
    output_bytes_max: int = PRINTED_SIZE_MAX
    printed_bytes_max: int = 1024 * 1024
    ended_count_max: int = 1000
    ended_bytes_max: int = 4 * 1024 * 1024
