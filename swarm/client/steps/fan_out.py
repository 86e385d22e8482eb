"""The tasks of a step with ``for_files`` or ``for_each``.

Each item that is known at submission is a task. Files that ancestors may make are matched on the nodes, by a
fixed number of tasks that divide them. So the job is whole from the start, and needs no client.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

from swarm.client.specs.sendable import checked_text
from swarm.client.specs.tasks import Call, Program
from swarm.core.errors import GraphError
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.formats.documents import excerpt
from swarm.workspace.steps.wildcards import matching

if TYPE_CHECKING:
    from swarm.exec.ipc.step_orders import StepOrder
    from swarm.workspace.project import Workspace

BATCHES: Final = 64
"""Four for each core of a laptop and three boards. One without items costs a few milliseconds."""
WIDTH_MAX: Final = 1024
"""Up to so many, it has a task for each of its parents' tasks, which mostly make a file each."""
BATCHES_MAX: Final = 100_000


def fan_out(
    attributes: Mapping[str, Any],
    work: Call | Program,
    order: StepOrder,
    folder: Callable[[], Workspace],
    width: int,
) -> list[tuple[Call | Program, StepOrder]]:
    """Return the tasks of a node with some attributes, whose parents have `width` tasks.

    Raises GraphError and ConfigError.
    """
    patterns, (values, columns) = patterns_of(attributes), values_of(attributes)
    batches = attributes.get("batches", min(max(BATCHES, width), WIDTH_MAX))
    if "batches" in attributes and not (patterns and width):
        raise GraphError("'batches' applies only to a step with 'for_files' that needs others; leave it out")
    if type(batches) is not int or not 1 <= batches <= BATCHES_MAX:
        raise GraphError(f"'batches' is a whole number from 1 to {BATCHES_MAX}, not {excerpt(batches)}")
    if not (patterns or values):
        # The node of a networkx graph may have any attributes, so a typo would leave `{}` in its command.
        for key in [one for one in attributes if str(one).startswith("for") and attributes[one] is not None]:
            for close in get_close_matches(key, ["for_each", "for_files"], 1, 0.85):
                raise GraphError(f"it has the attribute {key!r}; did you mean {close!r}?")
        return [(work, order)]
    if not isinstance(work, Program):
        raise GraphError("only a command can fan out; call the function from a script")
    argv = [word for word in work.argv if isinstance(word, str)]
    if work.outputs or work.variants or CHECKPOINT_VARIABLE in work.env or len(argv) < len(work.argv):
        raise GraphError("a step that fans out has no outputs, variants, checkpoint or results as arguments")
    from swarm.exec.placeholders.fan_out import commands_of, rows_of  # it loads click

    order = order._replace(for_files=patterns)
    if patterns and width:
        commands_of(argv, work.shell, rows_of(["file"], values), columns, range(len(values) or 1))
        # Where nothing is traced, each item must see the files of those before it.
        batches = 1 if order.is_serial else batches
        order = order._replace(batches=batches, values=values, columns=columns)
        return [
            (replace(work, name=f"{work.name}[#{at + 1}]"), order._replace(item=at)) for at in range(batches)
        ]
    names = matching(patterns, folder().refresh()) if patterns else []
    files = [checked_text(name, "the file") for name in names]
    if patterns and not files:
        cure = (
            "add its folder with --with"
            if patterns[0].startswith("../")
            else "if a step makes them, need that"
        )
        raise GraphError(f"no file matches {patterns[0]!r} in {folder().root}; {cure}")
    rows = rows_of(files, values)
    # An item's task does not tell its position, so a new item leaves the keys of the others as they are.
    names = [row[0].text if files else "" for row in rows]
    return [
        (replace(work, argv=words, name=f"{work.name}[{label}]"), order._replace(file=names[at]))
        for at, (label, words) in enumerate(commands_of(argv, work.shell, rows, columns, range(len(rows))))
    ]


def patterns_of(attributes: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the normalized patterns of ``for_files``; raises GraphError."""
    if (given := attributes.get("for_files")) is None:
        return ()
    patterns = given if isinstance(given, list | tuple) else [given]
    if not patterns or not all([one and isinstance(one, str | os.PathLike) for one in patterns]):
        raise GraphError(f"'for_files' is a pattern such as \"data/*.txt\", or a list, not {excerpt(given)}")
    texts = [checked_text(str(one).replace(os.sep, "/"), "the pattern") for one in patterns]
    for text in [one for one in texts if one.startswith(("/", "~/"))]:
        raise GraphError(f"'for_files' has {excerpt(text)}; write it relative to the current folder")
    return tuple([posixpath.normpath(one) + "/" * one.endswith("/") for one in texts])


def values_of(attributes: Mapping[str, Any]) -> tuple[tuple[tuple[str, ...], ...], tuple[str, ...]]:
    """Return the rows of ``for_each``, and the names of their columns; raises GraphError."""
    if (given := attributes.get("for_each")) is None:
        return (), ()
    is_list = isinstance(given, Iterable) and not isinstance(given, str | bytes | Mapping)
    if not (items := list(given) if is_list else []):
        hint = "; a pattern for files goes into 'for_files'" * isinstance(given, str)
        raise GraphError(f"'for_each' is a list of values such as [1, 2, 3], not {excerpt(given)}{hint}")
    columns, rows = list(items[0]) if isinstance(items[0], Mapping) else [], list[tuple[str, ...]]()
    for item in items:
        cells = list(item) if isinstance(item, list | tuple) else [item]
        if columns:
            is_alike = isinstance(item, Mapping) and item.keys() == {*columns}
            cells = [item[name] for name in columns] if is_alike else []
        is_nested = any([one is None or isinstance(one, Mapping | list | tuple) for one in cells])
        if not cells or is_nested or (rows and len(cells) != len(rows[0])):
            raise GraphError(
                f"'for_each' has {excerpt(item)}; give values, or lists or tables with the same columns"
            )
        texts = [str(one).lower() if isinstance(one, bool) else str(one) for one in cells]
        rows.append(tuple([checked_text(one, "the value") for one in texts]))
    return tuple(rows), tuple(map(str, columns))
