"""The options of `mesh.options` that only processes and actors take, checked."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final, final

from swarm.client.specs.options import QUORUM_OPTIONS, changed, with_tag
from swarm.client.specs.sendable import checked_text, packed
from swarm.client.specs.tasks import refuse_slices, split_options
from swarm.core.errors import ConfigError
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.core.resources import PROCESS_TAG
from swarm.wire.processes import RESTARTS_MAX

ACTOR_OPTIONS: Final = frozenset({"call_retries", "max_concurrency"})
PROCESS_OPTIONS: Final = ACTOR_OPTIONS | {
    "detached",
    "get_if_exists",
    "max_restarts",
    "meta",
    "namespace",
    "owner",
}
PROCESS_CPUS: Final = 1 / 16
CPU_STEPS: Final = 65_536
"""A share is rounded down to so many parts of a core, so that shares add up exactly."""
CALL_RETRIES: Final = 3
CONCURRENCY_MAX: Final = 100_000
_NOT_FOR_PROCESSES: Final = {
    "retries": "use max_restarts",
    "outputs": "it has no result; send values on a channel",
    "replicas": "it has no result; send values on a channel",
    "speculative": "it never runs twice at once",
    **dict.fromkeys(QUORUM_OPTIONS, "it has no result to compare"),
}


@final
class ProcessOptions:
    """What a process or an actor asks for; docs/guide/actors.md describes the options.

    Attributes:
        task: the options of the task that it is.
        max_concurrency: 0 when it was not given.

    Raises:
        ConfigError: names the faulty value.
    """

    def __init__(self, chosen: Mapping[str, Any], is_actor: bool) -> None:
        for key in chosen:
            if key in _NOT_FOR_PROCESSES:
                raise ConfigError(f"{key} is no option of a process or an actor: {_NOT_FOR_PROCESSES[key]}")
            if key in ACTOR_OPTIONS and not is_actor:
                raise ConfigError(f"{key} is an option of actors; a process has no calls")
        self.max_restarts: Final = _count(chosen, "max_restarts", 0, -1, RESTARTS_MAX)
        self.call_retries: Final = _count(chosen, "call_retries", CALL_RETRIES, -1, RESTARTS_MAX)
        self.max_concurrency: Final = _count(chosen, "max_concurrency", 0, 1, CONCURRENCY_MAX)
        self.is_detached: Final = _flag(chosen, "detached")
        self.gets_existing: Final = _flag(chosen, "get_if_exists")
        self.owner: Final = _job(chosen.get("owner"))
        self.namespace: Final = checked_text(str(chosen.get("namespace") or ""), "the namespace")
        meta = chosen.get("meta") or {}
        if not isinstance(meta, Mapping):
            raise ConfigError(f"meta is a mapping of plain values, not {meta!r}")
        self.meta: Final = dict(meta)
        packed(self.meta, "meta")
        rest = {key: value for key, value in chosen.items() if key not in PROCESS_OPTIONS}
        cpus = split_options({"cpus": rest.get("cpus", 0 if is_actor else PROCESS_CPUS)})[2].cpus
        rest["cpus"] = max(math.floor(min(cpus, 2**30) * CPU_STEPS), 1) / CPU_STEPS if cpus else 0
        refuse_slices(rest)
        _, self.name, task = split_options(rest)
        retries = 2**30 if self.max_restarts < 0 else self.max_restarts
        self.task: Final = changed(with_tag(task, PROCESS_TAG), retries=retries)
        if self.gets_existing and not self.name:
            raise ConfigError("get_if_exists needs a name to look for; add name=...")


def _count(chosen: Mapping[str, Any], key: str, default: int, least: int, most: int) -> int:
    value = chosen.get(key)
    if value is None:
        return default
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
        span = f"from 0 to {most}, or -1 for no limit" if least < 0 else f"from {least} to {most}"
        raise ConfigError(f"{key} is a whole number {span}, not {value!r}")
    return value


def _job(given: object) -> bytes:
    try:
        return parse_short(str(given), JOB_ID_SIZE) if given else b""
    except ValueError:
        raise ConfigError(f"owner is the whole id of a job or a process, not {given!r}") from None


def _flag(chosen: Mapping[str, Any], key: str) -> bool:
    value = chosen.get(key, False)
    if not isinstance(value, bool):
        raise ConfigError(f"{key} is True or False, not {value!r}")
    return value
