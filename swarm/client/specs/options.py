"""What a task may ask for, as people write it, turned into :class:`TaskOptions`."""

from __future__ import annotations

import contextlib
import inspect
import math
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from swarm.client.specs.sendable import INTEGER_MAX, checked_count, checked_text, shown
from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError
from swarm.core.machines import usual_tag
from swarm.core.resources import resources_of
from swarm.core.sizes import size_of
from swarm.core.tags import tag_of
from swarm.serialization.source.python_needs import PYTHON_VERSION, stricter_python
from swarm.wire.job_part import HINT_MAX_S, Hints, TaskOptions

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
    "reuse",
    *QUORUM_OPTIONS,
)
"""What :func:`make_options` takes."""
OPTION_NAMES: Final = frozenset({*WISHES, "name", "outputs", "prefer", "slices"})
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
    size = text if type(text) is not bool and isinstance(text, int) else -1.0
    size = size_of(text) if isinstance(text, str) else size
    if not 0 <= size < math.inf:
        raise ConfigError(f"{what} {text!r} is not a size; write for example 100M or 1.5Gi")
    if size > INTEGER_MAX:
        raise ConfigError(f"{what} {shown(text)} is more than any computer has; write for example 2G")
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
    prefer: str | None = None,
    reuse: bool | str | None = None,
    **redundancy: object,
) -> TaskOptions:
    """Return checked options; equal arguments give the same object.

    Args:
        cpus: cores that the task may use, >= 0; a part of one slows it down, and occupies a whole one.
        memory: what it may use, as :func:`size_bytes` reads it; 0 for no limit of its own.
        retries: further attempts after an error of its own, 0 to 1000.
        timeout_s: how long one attempt may run, in seconds or as text such as "1h30m"; 0 for ever.
        tags: what its node must have, as :func:`tags_of` reads it.
        python: the minor version that its node must run, such as "3.11", or "3.12+" for that or a later one;
            "" for any.
        disk: what it may write, read as `memory`; 0 for the limit of its node.
        replicas: nodes that are to have each large output while the job runs, 1 to 16.
        environment: what it needs besides the node's Python; see `swarm.client.specs.environments`.
        resources: units that it holds while it runs: ``{"gpu": 1}`` or ``["gpu=1"]``; fractions share a unit.
        speculative: whether an idle node may run a second copy of it when it is slow; the first result wins.
        crash_retries: further attempts after it has crashed its executor, 0 to 1000; None for two.
        expected_s: how long it will run on a node of speed 1, read as `timeout_s`; a hint for placement.
        expected_bytes: the size of each of its results, read as `memory`, or a list with one for each.
        prefer: a tag of the nodes on which it should run, if one of them can take it within a minute.
        reuse: whether an earlier result may stand for it, even if it uses the network; or for how long, as
            in "12h". None leaves that to its graph.
        redundancy: `QUORUM_OPTIONS`; see `swarm.client.specs.quorums`.

    Raises:
        ConfigError: names the faulty value.
    """
    hints = None if expected_s is None and expected_bytes is None else _hints(expected_s, expected_bytes)
    words = () if tags == () else tags_of(tags)
    packed = b""
    if environment:
        from swarm.client.specs.environments import packed_environment  # most programs name none

        packed = packed_environment(environment)
    held = () if resources == () else resources_of(resources, "resources", True)
    if not isinstance(speculative, bool):
        raise ConfigError(f"speculative is True or False, not {shown(speculative)}")
    crashes = (
        0 if crash_retries is None else checked_count("crash_retries", crash_retries, 0, RETRIES_MAX) + 1
    )
    try:
        options = _options(cpus, memory, retries, timeout_s, python, disk, replicas, speculative)
    except TypeError:
        given = (cpus, memory, retries, timeout_s, replicas)
        raise ConfigError(f"options of a task are plain values, not {given}") from None
    if words or packed or held or crashes or hints:
        options = changed(
            options, tags=words, environment=packed, resources=held, crashes_max=crashes, hints=hints
        )
    if reuse is not None:
        options = changed(options, reuse_s=_reuse_s(reuse))
    if prefer is not None:
        options = _preferring(options, prefer)
    return _with_quorum(options, redundancy) if redundancy else options


def _reuse_s(reuse: object) -> float:
    if isinstance(reuse, bool):
        return math.inf if reuse else 0.0
    if isinstance(reuse, str):  # 1 might mean a second, or True
        with contextlib.suppress(ConfigError):
            return duration_s(reuse, "reuse")
    cure = 'true or false, without quotes, or a duration such as "12h"'
    raise ConfigError(f"reuse is {cure}, not {shown(reuse)}")


def _preferring(options: TaskOptions, tag: object) -> TaskOptions:
    if not isinstance(tag, str):
        raise ConfigError(f"prefer is one tag, such as 'node=pi1', not {shown(tag)}")
    hints = options.hints or Hints(-1.0, ())
    hints = Hints(hints.duration_s, hints.sizes_bytes, (), tags_of(tag)[0])
    return changed(options, hints=hints)


def check_option_names(names: Iterable[str]) -> None:
    """Raise ConfigError for the first name that is no option of a task."""
    for name in names:
        if name not in OPTION_NAMES:
            raise ConfigError(f"unknown option {name!r}; known are {', '.join(sorted(OPTION_NAMES))}")


def _with_quorum(options: TaskOptions, redundancy: Mapping[str, object]) -> TaskOptions:
    chosen = {key: value for key, value in redundancy.items() if value is not None}
    check_option_names(redundancy)
    if not chosen:
        return options
    from swarm.client.specs.quorums import validation_of  # most programs name none

    rules, python = validation_of(chosen, options.retries)
    if options.is_speculative:
        raise ConfigError(
            "speculative does not go with a quorum; use deadline_s or copies against slow nodes"
        )
    return changed(pinned_to_python(options, python), validation=rules)


@lru_cache(maxsize=256, typed=True)  # else True passes once 1 has
def _options(
    cpus: object,
    memory: str | int,
    retries: object,
    timeout_s: object,
    python: object,
    disk: str | int,
    replicas: object,
    speculative: bool,
) -> TaskOptions:
    if not isinstance(python, str) or (python and not re.fullmatch(r"\d+(\.\d+)*|3\.[1-9][0-9]\+", python)):
        raise ConfigError(f"python is a version such as '3.11' or '3.12+', not {python!r}")
    return TaskOptions(
        retries=checked_count("retries", retries, 0, RETRIES_MAX),
        replicas=checked_count("replicas", replicas, 1, REPLICAS_MAX),
        cpus=_number("cpus", cpus),
        memory_bytes=size_bytes(memory),
        timeout_s=_seconds("timeout_s", timeout_s),
        **_python_fields(python),
        disk_bytes=size_bytes(disk, "disk"),
        is_speculative=speculative,
    )


def _seconds(name: str, value: object) -> float:
    return duration_s(value, name) if isinstance(value, str) else _number(name, value)


def _hints(expected_s: object, expected_bytes: object) -> Hints:
    seconds = -1.0 if expected_s is None else _seconds("expected_s", expected_s)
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


def _number(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value < math.inf:
        raise ConfigError(f"{name} is a number, at least 0, not {value!r}")
    try:
        return float(value)
    except OverflowError:
        raise ConfigError(f"{name} is a number that a computer can count, not {shown(value)}") from None


def pinned_to_python(options: TaskOptions, python: str) -> TaskOptions:
    """Return the same options for code that needs some Pythons, unless they name one version already."""
    if options.python and not options.python_min:
        return options
    return changed(options, **_python_fields(stricter_python(options.python_need(), python)))


def _python_fields(python: str) -> dict[str, Any]:
    version = python.removesuffix("+")
    if version == python:
        return {"python": python, "python_min": ""}
    return {"python": max(version, PYTHON_VERSION), "python_min": version}


def with_tag(options: TaskOptions, tag: str) -> TaskOptions:
    """Return the same options with one more tag."""
    return changed(options, tags=tuple(sorted({*options.tags, tag})))


def at_level(options: TaskOptions, level: int) -> TaskOptions:
    """Return the same options for work that needs at least this feature level (`swarm.wire.levels`)."""
    return changed(options, level=max(level, options.level))


@lru_cache(maxsize=1024)
def changed(options: TaskOptions, **changes: Any) -> TaskOptions:
    """Return the same options with some fields replaced; equal arguments give the same object."""
    members = inspect.getmembers(TaskOptions, inspect.isdatadescriptor)  # compiled, it has no `__slots__`
    fields = {name: getattr(options, name) for name, _ in members if name[0] != "_" and name != "is_process"}
    return TaskOptions(**fields | changes)
