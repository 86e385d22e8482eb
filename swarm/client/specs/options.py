"""What a task may ask for, as people write it, turned into :class:`TaskOptions`."""

from __future__ import annotations

import math
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from swarm.client.specs.sendable import INTEGER_MAX, checked_text, shown
from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError
from swarm.core.machines import usual_tag
from swarm.core.resources import PROCESS_TAG, Resources, resources_of
from swarm.core.sizes import size_of
from swarm.core.tags import tag_of
from swarm.serialization.serialize import PYTHON_VERSION
from swarm.wire.job_part import HINT_MAX_S, Hints, TaskOptions
from swarm.wire.levels import LEVEL_0_1
from swarm.wire.validation import Validation

QUORUM_OPTIONS: Final = (
    "quorum",
    "copies",
    "max_errors",
    "max_runs",
    "deadline_s",
    "same_platform",
    "compare",
)
WISHES: Final = (
    "cpus",
    "memory",
    "disk",
    "retries",
    "timeout_s",
    "tags",
    "python",
    "replicas",
    "environment",
    "resources",
    "speculative",
    "crash_retries",
    "expected_s",
    "expected_bytes",
    *QUORUM_OPTIONS,
)
"""What :func:`make_options` takes."""
OPTION_NAMES: Final = frozenset({*WISHES, "name", "outputs", "slices"})
"""What `mesh.options`, `remote` and `program` take."""
KEYWORD_OPTIONS: Final = frozenset(
    "cpus memory disk retries timeout_s tags python replicas environment resources name outputs".split()  # noqa: SIM905 - one line
)
"""Keywords of `submit`, `map` and `task` that are options unless the function declares them.

Never add one: programs pass it to functions that take `**kwargs`."""

RETRIES_MAX: Final = 1_000
REPLICAS_MAX: Final = 16


def size_bytes(text: str | int, what: str = "memory") -> int:
    """Return the bytes that a size means: ``1000``, ``"100M"``, ``"1.5Gi"``, ``"64 MB"``.

    Args:
        text: bytes, or a text as :func:`swarm.core.sizes.size_of` reads it.
        what: the name of the setting, for the message.

    Raises:
        ConfigError: not a size, negative, or more than any computer has.
    """
    size = _size_of(text, what)
    if size > INTEGER_MAX:
        raise ConfigError(f"{what} {shown(text)} is more than any computer has; write for example 2G")
    return size


def _size_of(text: str | int, what: str) -> int:
    if isinstance(text, int) and not isinstance(text, bool) and text >= 0:
        return text
    size = size_of(text) if isinstance(text, str) else -1.0
    if not 0 <= size < math.inf:
        raise ConfigError(f"{what} {text!r} is not a size; write for example 100M or 1.5Gi")
    return int(size)


def tags_of(tags: object) -> tuple[str, ...]:
    """Return tags as sorted ``key=value`` or ``key`` words, from a mapping or from such words.

    Raises:
        ConfigError: a word is no tag, or has nothing on one side of its ``=``.
    """
    if isinstance(tags, str):
        tags = (tags,)
    if isinstance(tags, Mapping):
        words = [f"{key}={value}" for key, value in tags.items()]
    elif isinstance(tags, (list, tuple, set, frozenset)):
        words = [str(word) for word in tags]
    else:
        raise ConfigError(f"tags {tags!r} are a mapping or a list of 'key=value' words")
    words = [tag_of(checked_text(word, "the tag"), "tags") for word in words]
    for word in words:
        key, equals, value = word.partition("=")
        if equals and not (key and value):
            raise ConfigError(f"the tag {word!r} is not of the form key=value")
    return tuple(sorted({usual_tag(word) for word in words}))


def make_options(
    cpus: float = 1.0,
    memory: str | int = 0,
    retries: int = 0,
    timeout_s: float | str = 0.0,
    tags: object = (),
    python: str = "",
    disk: str | int = 0,
    replicas: int = 1,
    environment: Mapping[str, Any] | None = None,
    resources: object = (),
    speculative: bool = False,
    crash_retries: int | None = None,
    expected_s: float | str | None = None,
    expected_bytes: object = None,
    **redundancy: object,
) -> TaskOptions:
    """Return checked options; equal arguments give the same object.

    Args:
        cpus: cores that the task may use, >= 0; a part of one slows it down, and occupies a whole one.
        memory: what it may use, as :func:`size_bytes` reads it; 0 for no limit of its own.
        retries: further attempts after an error of its own, 0 to 1000.
        timeout_s: how long one attempt may run, in seconds or as text such as "1h30m"; 0 for ever.
        tags: what its node must have, as :func:`tags_of` reads it.
        python: the minor version that its node must run, such as "3.11"; "" for any.
        disk: what it may write, read as `memory`; 0 for the limit of its node.
        replicas: nodes that are to have each large output while the job runs, 1 to 16.
        environment: what it needs besides the node's Python; see `swarm.client.specs.environments`.
        resources: units that it holds while it runs: ``{"gpu": 1}`` or ``["gpu=1"]``; fractions share a unit.
        speculative: whether an idle node may run a second copy of it when it is slow; the first result wins.
        crash_retries: further attempts after it has crashed its executor, 0 to 1000; None for two.
        expected_s: how long it will run on a node of speed 1, read as `timeout_s`; a hint for placement.
        expected_bytes: the size of each of its results, read as `memory`, or a list with one for each.
        redundancy: `QUORUM_OPTIONS`; see `swarm.client.specs.quorums`.

    Raises:
        ConfigError: names the faulty value.
    """
    hints = None if expected_s is None and expected_bytes is None else _hints(expected_s, expected_bytes)
    words = () if tags == () else tags_of(tags)
    packed = environment_bytes(environment)
    held = () if resources == () else resources_of(resources, "resources", True)
    if not isinstance(speculative, bool):
        raise ConfigError(f"speculative is True or False, not {shown(speculative)}")
    is_count = type(crash_retries) is int and 0 <= crash_retries <= RETRIES_MAX
    if crash_retries is not None and not is_count:
        wanted = f"a whole number from 0 to {RETRIES_MAX}"
        raise ConfigError(f"crash_retries is {wanted}, not {shown(crash_retries)}")
    crashes = 0 if crash_retries is None else crash_retries + 1
    try:
        options = _options(
            cpus,
            memory,
            retries,
            timeout_s,
            words,
            python,
            disk,
            replicas,
            packed,
            held,
            speculative,
            crashes,
            hints,
        )
    except TypeError:
        given = (cpus, memory, retries, timeout_s, replicas)
        raise ConfigError(f"options of a task are plain values, not {given}") from None
    return _with_quorum(options, redundancy) if redundancy else options


def _with_quorum(options: TaskOptions, redundancy: Mapping[str, object]) -> TaskOptions:
    chosen = {key: value for key, value in redundancy.items() if value is not None}
    for key in redundancy.keys() - set(QUORUM_OPTIONS):
        raise ConfigError(f"unknown option {key!r}; known are {', '.join(sorted(OPTION_NAMES))}")
    if not chosen:
        return options
    from swarm.client.specs.quorums import validation_of  # most programs name none

    rules, sourceless = validation_of(chosen, options.retries)
    if options.is_speculative:
        raise ConfigError(
            "speculative does not go with a quorum; use deadline_s or copies against slow nodes"
        )
    python = options.python or (PYTHON_VERSION if sourceless else "")
    return _changed(options, python, options.environment, validation=rules)


@lru_cache(maxsize=256, typed=True)  # else True passes once 1 has
def _options(
    cpus: object,
    memory: str | int,
    retries: object,
    timeout_s: object,
    tags: tuple[str, ...],
    python: object,
    disk: str | int,
    replicas: object,
    environment: bytes,
    resources: Resources,
    speculative: bool,
    crashes_max: int,
    hints: Hints | None,
) -> TaskOptions:
    if isinstance(retries, bool) or not isinstance(retries, int) or not 0 <= retries <= RETRIES_MAX:
        raise ConfigError(f"retries is a whole number from 0 to {RETRIES_MAX}, not {retries!r}")
    if not isinstance(python, str) or (python and not all(part.isdecimal() for part in python.split("."))):
        raise ConfigError(f"python is a version such as '3.11', not {python!r}")
    if isinstance(replicas, bool) or not isinstance(replicas, int) or not 1 <= replicas <= REPLICAS_MAX:
        raise ConfigError(f"replicas is a whole number from 1 to {REPLICAS_MAX}, not {replicas!r}")
    return TaskOptions(
        _number("cpus", cpus),
        size_bytes(memory),
        retries,
        duration_s(timeout_s, "timeout_s") if isinstance(timeout_s, str) else _number("timeout_s", timeout_s),
        tags,
        python,
        size_bytes(disk, "disk"),
        replicas,
        environment,
        resources,
        speculative,
        crashes_max,
        hints=hints,
    )


def _hints(expected_s: object, expected_bytes: object) -> Hints:
    seconds = -1.0
    if isinstance(expected_s, str):
        seconds = duration_s(expected_s, "expected_s")
    elif expected_s is not None:
        seconds = _number("expected_s", expected_s)
    if seconds > HINT_MAX_S:
        raise ConfigError(f"expected_s is at most {HINT_MAX_S:g} seconds, not {shown(expected_s)}")
    if expected_bytes is None:
        return Hints(seconds, ())
    sizes = expected_bytes if isinstance(expected_bytes, (list, tuple)) else [expected_bytes]
    # An estimate is often computed, or written as 2e9.
    whole: list[Any] = [
        round(one) if isinstance(one, float) and 0 <= one < math.inf else one for one in sizes
    ]
    return Hints(seconds, tuple([size_bytes(one, "expected_bytes") for one in whole]))


def environment_bytes(environment: Mapping[str, Any] | None) -> bytes:
    """Return an environment as `TaskOptions` has it; see `swarm.client.specs.environments`.

    Raises:
        ConfigError: names the faulty value.
    """
    if not environment:
        return b""
    from swarm.client.specs.environments import packed_environment  # most programs name none

    return packed_environment(environment)


def _number(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value < math.inf:
        raise ConfigError(f"{name} is a number, at least 0, not {value!r}")
    try:
        return float(value)
    except OverflowError:
        raise ConfigError(f"{name} is a number that a computer can count, not {shown(value)}") from None


@lru_cache(maxsize=256)
def pinned_to_python(options: TaskOptions, version: str) -> TaskOptions:
    """Return the same options for a node of one minor version of Python, unless they name one already."""
    return options if options.python else _changed(options, version, options.environment)


@lru_cache(maxsize=256)
def in_environment(options: TaskOptions, environment: bytes) -> TaskOptions:
    """Return the same options for an environment."""
    return _changed(options, options.python, environment)


@lru_cache(maxsize=256)
def with_tag(options: TaskOptions, tag: str) -> TaskOptions:
    """Return the same options with one more tag."""
    return _changed(options, options.python, options.environment, (tag,))


@lru_cache(maxsize=256)
def at_level(options: TaskOptions, level: int) -> TaskOptions:
    """Return the same options for work that needs at least this feature level (`swarm.wire.levels`)."""
    return _changed(options, options.python, options.environment, level=level)


def of_process(options: TaskOptions, retries: int) -> TaskOptions:
    """Return the same options for a long-lived process that may fail so often."""
    return _changed(options, options.python, options.environment, (PROCESS_TAG,), retries)


def signed_by(options: TaskOptions, signer: str) -> TaskOptions:
    """Return the options of a task that the key with this id has signed."""
    return _changed(options, options.python, options.environment, signer=signer)


def _changed(
    options: TaskOptions,
    python: str,
    environment: bytes,
    more_tags: tuple[str, ...] = (),
    retries: int = 0,
    validation: Validation | None = None,
    signer: str = "",
    level: int = LEVEL_0_1,
) -> TaskOptions:
    return TaskOptions(
        options.cpus,
        options.memory_bytes,
        retries or options.retries,
        options.timeout_s,
        tuple(sorted({*options.tags, *more_tags})),
        python,
        options.disk_bytes,
        options.replicas,
        environment,
        options.resources,
        options.is_speculative,
        options.crashes_max,
        hints=options.hints,
        validation=validation or options.validation,
        signer=signer,
        level=max(level, options.level),
    )
