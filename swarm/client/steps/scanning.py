"""What the steps of a graph name. It is sent ahead, so that they need no client; no answer depends on it."""

from __future__ import annotations

import contextlib
import glob
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from swarm.client.specs.item_attributes import patterns_of, values_of
from swarm.client.specs.tasks import Call, Program
from swarm.core.errors import GraphError

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask

_ROWS_MAX: Final = 1000


def words_of(tasks: list[GraphTask]) -> list[str]:
    """Return the commands and arguments of all steps as one command line, each only once."""
    lines = dict.fromkeys([tuple(line) for one in tasks for line in _lines_of(one.attributes)])
    return [word for line in lines for word in line]


def files_of(tasks: list[GraphTask]) -> list[str]:
    """Return the files here over which steps fan out."""
    found: list[str] = []
    for task in tasks:
        with contextlib.suppress(GraphError):  # building the step names the fault
            for pattern in [
                form for one in patterns_of(task.attributes) for form in (one, f"{one.rstrip('/')}/**")
            ]:
                found += glob.glob(pattern.replace("[^", "[!"), recursive=True)  # noqa: PTH207 - no hidden files
    return found


def _lines_of(attributes: Mapping[str, Any]) -> Iterator[list[str]]:
    work = attributes.get("task")
    given = work.argv if isinstance(work, Program) else attributes.get("command", attributes.get("args", ()))
    given = work.args if isinstance(work, Call) else given
    words = [one for one in (given if isinstance(given, list | tuple) else [given]) if isinstance(one, str)]
    yield words
    if "call" in attributes:
        yield ["python", str(attributes["call"]).partition(":")[0].replace(".", "/") + ".py"]
    if words and isinstance(attributes.get("for_each"), list | tuple | range):
        from swarm.exec.placeholders.fan_out import commands_of, rows_of  # it loads click

        with contextlib.suppress(GraphError):
            values, columns = values_of(attributes)
            rows = rows_of(patterns_of(attributes)[:1], values[:_ROWS_MAX])
            yield from [line for _, line in commands_of(words, False, rows, columns, range(len(rows)))]
