"""Checks of the cores' settings. A daemon has only their presets, but a simulation may choose any value."""

from __future__ import annotations

from swarm.core.errors import ConfigError
from swarm.election.config import ElectionConfig
from swarm.exec.worker.config import ExecConfig
from swarm.gossip.config import GossipConfig
from swarm.scheduler.config import SchedulerConfig


def check_config(config: object) -> None:
    """Raise ConfigError, with the name of the field, if a core's settings make no sense; ignore others."""
    if isinstance(config, GossipConfig):
        _check_gossip(config)
    elif isinstance(config, ElectionConfig):
        _check_election(config)
    elif isinstance(config, SchedulerConfig):
        _check_scheduler(config)
    elif isinstance(config, ExecConfig):
        _check_exec(config)


def _check_gossip(config: GossipConfig) -> None:
    for name in (
        "probe_interval_s",
        "spread_interval_s",
        "nack_after_s",
        "confirm_timeout_s",
        "push_pull_interval_s",
        "leave_time_s",
        "clock_gap_s",
        "fact_interval_s",
        "fact_changes_per_s",
    ):
        _check_positive(name, getattr(config, name))
    if not 0 < config.probe_share <= 1:
        raise ConfigError(f"probe_share is {config.probe_share}, it must be above 0 and at most 1")
    _check_order(
        "probe_timeout", config.probe_timeout_min_s, config.probe_timeout_s, config.probe_timeout_max_s
    )
    _check_order("hello_interval", 0.1, config.hello_interval_min_s, config.hello_interval_max_s)
    _check_order("reconnect_interval", 0.1, config.reconnect_interval_min_s, config.reconnect_interval_max_s)
    _check_order("push_pull_interval", 0.1, config.push_pull_interval_s, config.push_pull_interval_max_s)
    _check_least("suspicion_multiplier", config.suspicion_multiplier, 0.5)
    _check_least("members_max", config.members_max, 2)
    _check_least("rumour_queue_max", config.rumour_queue_max, 16)
    _check_least("probes_max", config.probes_max, 2)
    _check_least("push_pull_size_max_bytes", config.push_pull_size_max_bytes, config.rumour_size_max_bytes)
    for name in (
        "suspicion_max_factor",
        "confirm_ping_count",
        "awareness_max",
        "spread_fanout",
        "contacts_max",
        "rumours_per_packet_max",
        "rumours_per_second_max",
        "addresses_max",
        "incarnation_jump_max",
        "incarnation_first_max",
        "push_pull_burst",
        "push_pull_replies_per_second",
        "hello_answers_per_second",
        "fact_changes_burst",
        "fact_numbers_intervals",
    ):
        _check_least(name, getattr(config, name), 1)
    for name in (
        "helper_count",
        "confirm_interval_min_s",
        "relays_max",
        "confirmations_wanted",
        "extra_prober_count",
        "group_share",
        "retransmit_multiplier",
        "dead_kept_s",
        "left_kept_s",
        "hello_redundancy",
        "hello_answers_wanted",
        "reconnect_count_max",
        "reconnect_mesh_count",
        "reconnect_burst_max",
        "leave_fanout",
    ):
        _check_least(name, getattr(config, name), 0)
    for fact, absolute, share in config.fact_bands:
        if absolute < 0 or share < 0:
            raise ConfigError(f"fact_bands: {fact} has a band of {absolute} and {share}, both are >= 0")
    if config.facts_size_max_bytes >= config.rumour_size_max_bytes:
        raise ConfigError("facts_size_max_bytes must be below rumour_size_max_bytes")
    if config.rumour_size_max_bytes + 100 > config.packet_size_max_bytes:
        raise ConfigError("packet_size_max_bytes must exceed rumour_size_max_bytes by at least 100")
    if not config.hello_burst_s or config.hello_burst_s[0] != 0.0:
        raise ConfigError("hello_burst_s must start with 0")


def _check_positive(name: str, value: float) -> None:
    if not 0.001 <= value < 1e9:
        raise ConfigError(f"{name} is {value}, it must be at least 0.001 seconds")


def _check_least(name: str, value: float, least: float) -> None:
    if not value >= least:
        raise ConfigError(f"{name} is {value}, it must be at least {least}")


def _check_order(name: str, low: float, middle: float, high: float) -> None:
    if not 0 < low <= middle <= high:
        raise ConfigError(f"{name}: {low} <= {middle} <= {high} must hold, and all be positive")


def _check_election(config: ElectionConfig) -> None:
    positive = [
        ("beat_interval_s", config.beat_interval_s),
        ("jitter_s", config.jitter_s),
        ("vote_resend_s", config.vote_resend_s),
        ("retry_wait_s", config.retry_wait_s),
        ("retry_jitter_s", config.retry_jitter_s),
        ("ballot_jump_max", float(config.ballot_jump_max)),
        ("members_max", float(config.members_max)),
    ]
    for name, value in positive:
        if not value > 0:
            raise ConfigError(f"{name} is {value}, it must be above 0")
    not_negative = [
        ("rank_step_s", config.rank_step_s),
        ("start_wait_s", config.start_wait_s),
        ("alone_wait_s", config.alone_wait_s),
        ("vote_hold_s", config.vote_hold_s),
        ("council_grace_s", config.council_grace_s),
    ]
    for name, value in not_negative:
        if not value >= 0:
            raise ConfigError(f"{name} is {value}, it must not be below 0")
    if not 1 <= config.council_size <= 64:
        raise ConfigError(f"council_size is {config.council_size}, it must be 1..64")
    if not 0 <= config.council_hysteresis_percent <= 1000:
        raise ConfigError(
            f"council_hysteresis_percent is {config.council_hysteresis_percent}, it must be 0..1000"
        )
    _check_election_times(config)


def _check_election_times(config: ElectionConfig) -> None:
    ordered = [
        ("trust_s", config.trust_s, "2 * beat_interval_s", 2 * config.beat_interval_s),
        ("election_timeout_s", config.election_timeout_s, "trust_s", config.trust_s),
        ("lease_s", config.lease_s, "election_timeout_s", config.election_timeout_s),
        ("outsider_lease_s", config.outsider_lease_s, "lease_s", config.lease_s),
        ("candidate_wait_s", config.candidate_wait_s, "vote_hold_s", config.vote_hold_s),
        ("vote_timeout_s", config.vote_timeout_s, "vote_resend_s", config.vote_resend_s),
    ]
    for name, value, least_name, least in ordered:
        if not value >= least:
            raise ConfigError(f"{name} is {value}, it must be at least {least_name} = {least:g}")


def _check_scheduler(config: SchedulerConfig) -> None:
    counts = (
        "memory_bytes",
        "window_tasks_max",
        "executor_deaths_max",
        "node_faults_max",
        "jobs_max",
        "removals_kept",
        "name_tombstones_max",
        "tombstones_max",
        "quarantine_tasks",
    )
    for name in ("replicas", "result_copies", *counts):
        count = getattr(config, name)
        if count < 1:
            raise ConfigError(f"{name} must be at least 1, not {count}")
    for name in (
        "record_retry_s",
        "quarantine_s",
        "quarantine_max_s",
        "recopy_delay_s",
        "recopy_bytes_s",
        "end_confirm_s",
        "collect_s",
        "window_s",
        "reserve_s",
        "overhead_s",
        "bandwidth_bytes_s",
        "ask_timeout_s",
        "slice_tasks",
        "slice_jobs",
    ):
        value = getattr(config, name)
        if not value > 0:
            raise ConfigError(f"{name} must be more than 0, not {value}")
    for name in ("archive_s", "results_ttl_s", "session_ttl_s"):
        value = getattr(config, name)
        if not value >= 0.1:
            raise ConfigError(f"{name} must be at least 0.1, not {value}")
    for name in (
        "result_wait_s",
        "keep_s",
        "default_duration_s",
        "copy_byte_s",
        "retry_backoff_s",
        "ended_bytes_max",
        "ended_tasks_max",
        "tombstone_ttl_s",
        "orphan_s",
        "output_bytes_max",
        "unpacked_tasks_max",
        "checkpoint_bytes",
        "checkpoint_copy_ratio",
        "steal_backlog_s",
    ):
        value = getattr(config, name)
        if not value >= 0:
            raise ConfigError(f"{name} must be at least 0, not {value}")


def _check_exec(config: ExecConfig) -> None:
    _check_at_least(config, 1, "script_count_max", "pipeline_max", "attempts_max")
    _check_at_least(config, 1, "fetch_count_max", "functions_known_max")
    _check_at_least(config, 0, "bytes_max", "output_bytes_max", "printed_bytes_max")
    _check_at_least(config, 0, "ended_count_max", "ended_bytes_max")
    if config.executor_idle_s <= 0 or config.pipeline_stall_s <= 0:
        raise ConfigError("executor_idle_s and pipeline_stall_s are above 0")
    if not 0 < config.respawn_min_s <= config.respawn_max_s:
        raise ConfigError("respawn_min_s is above 0 and at most respawn_max_s")


def _check_at_least(config: ExecConfig, least: int, *names: str) -> None:
    for name in names:
        value = getattr(config, name)
        if value < least:
            raise ConfigError(f"{name} is at least {least}, not {value}")
