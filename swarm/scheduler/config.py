"""Settings of the scheduler, the job records and the gateway; each with its unit and its reason."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

_BYTES_PER_UNPACKED: Final = 400_000
"""Of the machine's memory, so that the unpacked tasks of a job take a hundredth of it."""
_UNPACKED_MAX: Final = 30_000


@dataclass(frozen=True, kw_only=True)
class SchedulerConfig:
    """Settings shared by everything in this package.

    Attributes:
        replicas: copies of a job's record on disk before it is acknowledged, >= 1. Three survive the loss of
            any two disks.
        memory_bytes: of this machine, shares of which bound the job records. A daemon measures it.
        record_retry_s: how long a copy may stay unconfirmed before another node is asked, seconds.
            Longer than an fsync on a worn SD card (hundreds of milliseconds).
        recopy_delay_s: how long a job may have too few copies before new ones are made: a node that
            restarts is back by then.
        recopy_bytes_s: rate at which the leader makes those copies; under half of a 20 Mbit/s link.
        result_copies: copies of each large result of an ended job, >= 1.
        result_wait_s: how long the end of a job waits for those copies, >= 0; after that, one on disk is
            enough. About ten megabytes cross Wi-Fi in that time.
        end_confirm_s: how long to wait for a replica holder to store a job's end before it is reported. A
            slower holder is not waited for again until it answers.
        collect_s: how long a new leader waits for the inventories of live nodes. Connecting alone takes a
            second on slow links, and tasks that are not reported in time run twice.
        window_s: seconds of estimated work queued ahead of each slot of a node. Long enough to hide a
            round trip on Wi-Fi (p99 of 20 ms without power save), short enough to keep choices open.
        window_tasks_max: tasks queued ahead of each slot, whatever their estimate.
        reserve_s: how long a task that needs several cores or memory finds no room before a node is reserved
            for it.
        overhead_s: fixed overhead of a task, added to its estimated run time.
        default_duration_s: estimated run time of an unknown function.
        bandwidth_bytes_s: assumed rate between two nodes until measured ones exist; 12.5 MB/s is
            100 Mbit Ethernet or good Wi-Fi.
        copy_byte_s: processor time at speed 1 that each end of a copy spends on a byte, >= 0: encryption,
            the digest and the file.
        executor_deaths_max: executors a task may kill before it is given up (as Dask's
            allowed-failures, 3).
        node_faults_max: attempts of a task that may fail because of their nodes (full disks) before it is
            given up.
        quarantine_tasks: consecutive tasks that fail on a node, and succeed on others, before it is
            quarantined.
        quarantine_s: time until a quarantined node gets a trial task; it doubles with each that fails.
        quarantine_max_s: upper bound of that time.
        retry_backoff_s: pause before the first retry of a failed task; doubles, up to 10 s.
        keep_s: how long the results and log of an ended job stay in its archive, unless the job sets its own
            period. A daemon takes it from `keep`; 0 disables archives.
        archive_s: how long an ended job stays in memory before it is archived, at most.
        results_ttl_s: how long an ended job stays if it is not archived, such as a script's session; >= 0.1,
            so that its end can be reported.
        session_ttl_s: the same for a client's session, whose results only that client wanted.
        ended_bytes_max: memory for the small inputs and results of ended jobs, up to half of the budget for
            records. Beyond it, the oldest jobs are evicted after `session_ttl_s`.
        ended_tasks_max: the same limit for their number of tasks. Small jobs do not count, and the latest job
            always stays.
        tombstone_ttl_s: how long the tombstone of a forgotten job is kept. It covers the longest supported
            absence of a node, 30 days.
        removals_kept: so many of the latest removals of files keep their rows, which name their blocks.
        name_tombstones_max: tombstones of name records. They come often and only spare work, so they must not
            crowd out others.
        tombstones_max: maximum number of tombstones; the oldest is evicted.
        orphan_s: a session's job is cancelled after this long without a client.
        ask_timeout_s: timeout of a query to the leader.
        output_bytes_max: printed output kept per job, the oldest dropped first.
        jobs_max: maximum number of job records on a node, and separately of archived jobs.
        unpacked_tasks_max: unfinished tasks of a job beyond which further ones wait packed, in a twentieth of
            the memory and for a few microseconds each. As many finished ones stay unpacked.
        slice_tasks: how many tasks of a job one step of a long operation handles, such as a query.
        slice_jobs: how many ended jobs a new leader takes over in one step.
        checkpoint_bytes: memory and disk that a checkpoint of a session has to free, >= 0: some two thousand
            tasks, so that `swarm job` lists all tasks of a short session.
        checkpoint_copy_ratio: bytes of large results that it may copy for each byte of lineage that this
            frees, >= 0.
        steal_backlog_s: no tasks are stolen from a node with less estimated work than this.
    """

    replicas: int = 3
    memory_bytes: int = 64 * 1024**3
    record_retry_s: float = 3.0
    recopy_delay_s: float = 5.0
    recopy_bytes_s: float = 1e6
    result_copies: int = 2
    result_wait_s: float = 2.0
    end_confirm_s: float = 1.0
    collect_s: float = 2.0
    window_s: float = 0.1
    window_tasks_max: int = 512
    reserve_s: float = 1.0
    overhead_s: float = 0.0002
    default_duration_s: float = 0.05
    bandwidth_bytes_s: float = 12.5e6
    copy_byte_s: float = 2e-9
    executor_deaths_max: int = 3
    node_faults_max: int = 10
    quarantine_tasks: int = 3
    quarantine_s: float = 60.0
    quarantine_max_s: float = 3600.0
    retry_backoff_s: float = 0.1
    keep_s: float = 0.0
    archive_s: float = 300.0
    results_ttl_s: float = 3600.0
    session_ttl_s: float = 60.0
    ended_bytes_max: int = 128 * 1024 * 1024
    ended_tasks_max: int = 300_000
    tombstone_ttl_s: float = 30 * 86400.0
    removals_kept: int = 20_000
    name_tombstones_max: int = 1_000
    tombstones_max: int = 50_000
    orphan_s: float = 60.0
    ask_timeout_s: float = 10.0
    output_bytes_max: int = 1024 * 1024
    jobs_max: int = 10_000
    unpacked_tasks_max: int = 12_000
    slice_tasks: int = 2_000
    slice_jobs: int = 16
    checkpoint_bytes: int = 4 * 1024 * 1024
    checkpoint_copy_ratio: float = 16.0
    steal_backlog_s: float = 0.05


def for_machine(memory_bytes: int, keep_s: float) -> SchedulerConfig:
    """Return the settings of a node. With much memory it packs fewer tasks, which saves time."""
    unpacked = min(
        max(memory_bytes // _BYTES_PER_UNPACKED, SchedulerConfig.unpacked_tasks_max), _UNPACKED_MAX
    )
    return SchedulerConfig(keep_s=keep_s, memory_bytes=memory_bytes, unpacked_tasks_max=unpacked)
