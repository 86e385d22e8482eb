"""What a function gets from the script besides its variables, and what its task reports in return."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from swarm.state.generators import Draw
from swarm.state.global_watch import Variable
from swarm.state.loggers import LoggerState
from swarm.state.settings import Filter

ARGUMENTS: Final = "*"
"""Stands for the module of a generator among a call's arguments, or of the position of a changed input."""
ENVIRON: Final = ("os", "environ")
"""Followed by a name, it is the `Variable` for one of the environment."""
CURE_FOR_DRAWS: Final = (
    "seed a generator inside each task, as with random.Random(NUMBER), default_rng(NUMBER) "
    "or torch.manual_seed(NUMBER)"
)


class ScriptState(NamedTuple):
    """It travels behind a function.

    Attributes:
        loggers: by name.
        log_threshold: the argument of `logging.disable`.
        is_of_user: False for a function of swarm itself, such as an adapter's, which gets only `loggers`.
        is_attended: whether the script waits for the reports and the log records of tasks.
        settings: by module, the pickle of the values that differ from the defaults of `LIBRARIES`.
        assigned: by module, the pickles of the attributes that the script assigns, by their paths.
        seeds: by module, the state of its generator if the script has seeded that.
        unchanged, undrawn: in a detached graph, the variables that the function must not change, and those
            from whose generators it must not draw, each with the error.
    """

    loggers: dict[str, LoggerState]
    log_threshold: int
    is_of_user: bool
    is_attended: bool
    filters: list[Filter]
    settings: dict[str, bytes]
    assigned: dict[str, dict[str, bytes]]
    seeds: dict[str, Any]
    unchanged: dict[Variable, str] = {}  # noqa: RUF012 - a default
    undrawn: dict[Variable, str] = {}  # noqa: RUF012


class Report(NamedTuple):
    """What a task has done to the script's state.

    Attributes:
        changed: the variables.
        draws: by variable and position in it. A module's own generator has only the name of that module.
        seeded, drawn_from: the modules whose own generators it has seeded, and has used as they were.
    """

    changed: list[Variable]
    draws: dict[tuple[Variable, int], Draw]
    seeded: list[str]
    drawn_from: list[str]
