"""The options of redundant runs, as people write them, turned into :class:`Validation`."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from swarm.client.specs.sendable import checked_count, shown
from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError
from swarm.serialization.serialize import dump_value
from swarm.validators import Script, close_to, script
from swarm.wire.validation import RUNS_MAX, Validation

ADAPTIVE: Final = "adaptive"
COMPARER_BYTES_MAX: Final = 3 * 1024 * 1024
ERRORS_MAX: Final = 1000


def validation_of(chosen: Mapping[str, object], retries: int) -> tuple[Validation, str]:
    """Return the rules of a task, and the Pythons that can load its comparison.

    Args:
        chosen: those of `QUORUM_OPTIONS` of `swarm.client.specs.options` that were given.
        retries: of the task; it may have at least so many errors, unless `max_errors` is given.

    Raises:
        ConfigError: names the faulty value.
        SerializationError: the comparison cannot be sent.
    """
    given = chosen.get("quorum")
    if given is None:
        raise ConfigError(f"{next(iter(chosen))} applies to redundant runs; add a quorum, such as quorum=2")
    is_adaptive = isinstance(given, str) and given == ADAPTIVE
    quorum = 2 if is_adaptive else checked_count("quorum", given, 1, RUNS_MAX, f" or {ADAPTIVE!r}")
    if is_adaptive and "copies" in chosen:
        raise ConfigError(
            f"copies does not apply to an {ADAPTIVE} quorum, which starts one run; leave it out"
        )
    copies = 1 if is_adaptive else checked_count("copies", chosen.get("copies", quorum), quorum, RUNS_MAX)
    errors_max = checked_count(
        "max_errors", chosen.get("max_errors", max(retries, quorum - 1)), 0, ERRORS_MAX
    )
    least = max(quorum, copies)
    runs_max = checked_count("max_runs", chosen["max_runs"], least, ERRORS_MAX) if "max_runs" in chosen else 0
    is_same = chosen.get("same_platform", False)
    if not isinstance(is_same, bool):
        raise ConfigError(f"same_platform is True or False, not {shown(is_same)}")
    compare = _comparer_of(chosen["compare"]) if "compare" in chosen else None
    packed, python = _packed(compare)
    has_check = isinstance(compare, Script) and compare.init is not None
    deadline = _deadline_s(chosen.get("deadline_s", 0.0))
    rules = Validation(
        quorum, copies, errors_max, runs_max, deadline, is_adaptive, is_same, packed, has_check
    )
    return (rules, python)


def _deadline_s(value: object) -> float:
    if isinstance(value, str):
        return duration_s(value, "deadline_s")
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value < 1e12:
        raise ConfigError(f"deadline_s is a number of seconds or a text such as '10m', not {shown(value)}")
    return float(value)


def _comparer_of(given: object) -> object:
    """Return a function or a `Script`; workflow files write them as a path or a table."""
    if callable(given) or isinstance(given, Script):
        return given
    if isinstance(given, (str, os.PathLike)):
        return script(given)
    if isinstance(given, Mapping) and given and given.keys() <= {"rel_tol", "abs_tol"}:
        return close_to(**given)
    if isinstance(given, Mapping) and given and given.keys() <= {"script", "init"}:
        return script(given.get("script"), given.get("init"))
    raise ConfigError(
        "compare is a function of two results, the path of a script, or a table with rel_tol and abs_tol or "
        f"with script and init, not {shown(given)}"
    )


def _packed(compare: object) -> tuple[bytes, str]:
    if compare is None:
        return (b"", "")
    data, encoding, python = dump_value(compare, "compare")
    if len(data) > COMPARER_BYTES_MAX:
        raise ConfigError(
            f"compare takes {len(data)} bytes with what it refers to; let it refer to less than 3 MiB"
        )
    return (bytes([encoding]) + data, python)
