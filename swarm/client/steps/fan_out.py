"""The tasks of a command that fans out.

Items that are known at submission are tasks from the start, whose files travel as inputs and which can be
signed. For all others the step is a template (`swarm.client.jobs.building.fan_outs`).
"""

from __future__ import annotations

import glob
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from difflib import get_close_matches
from typing import TYPE_CHECKING, Final

from swarm.client.jobs.building.nested_tasks import nodes_used
from swarm.client.specs.item_attributes import check_count, patterns_of, values_of
from swarm.client.specs.sendable import checked_text
from swarm.client.specs.tasks import Call, Program
from swarm.core.errors import GraphError
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.workspace.steps.wildcards import matching

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.exec.ipc.step_orders import StepOrder
    from swarm.workspace.project import Workspace

_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(?:|\.|/|//|/\.)\}")


def fan_out(
    task: GraphTask,
    work: Call | Program,
    order: StepOrder,
    find: Callable[[Sequence[str]], list[str]],
    is_template: bool,
) -> list[tuple[Call | Program, StepOrder]]:
    """Return the tasks of a node, or only the template that it is. Raises GraphError and ConfigError."""
    attributes = task.attributes
    if not task.fans_out():
        # The node of a networkx graph may have any attributes, so a typo would leave `{}` in its command.
        for key in [one for one in attributes if str(one).startswith("for") and attributes[one] is not None]:
            for close in get_close_matches(key, ["for_each", "for_files"], 1, 0.85):
                raise GraphError(f"it has the attribute {key!r}; did you mean {close!r}?")
    if not (task.fans_out() and isinstance(work, Program) and takes_item(task, work)):
        return [(work, order)]
    argv = [word for word in work.argv if isinstance(word, str)]
    if work.outputs or work.variants or CHECKPOINT_VARIABLE in work.env or len(argv) < len(work.argv):
        raise GraphError("a step that fans out has no outputs, variants, checkpoint or results as arguments")
    if task.has_each_edge():
        if any(["{#}" in word for word in argv]):
            raise GraphError("the items of an edge have no {#}; let the task before return their numbers")
        return [(work, order)]
    from swarm.exec.placeholders.fan_out import commands_of, rows_of  # it loads click

    patterns = patterns_of(attributes)
    values, columns = values_of(attributes)
    if is_template:
        commands_of(argv, work.shell, rows_of(patterns[:1], values), columns, range(len(values) or 1))
        return [(work, order)]
    order = order._replace(for_files=patterns)
    files = [checked_text(name, "the file") for name in find(patterns)] if patterns else []
    check_count(len(files) * len(values))
    rows = rows_of(files, values)
    # An item's task does not tell its position, so a new item leaves the keys of the others as they are.
    names = [row[0].text if files else "" for row in rows]
    return [
        (replace(work, argv=words, name=f"{work.name}[{label}]"), order._replace(file=names[at]))
        for at, (label, words) in enumerate(commands_of(argv, work.shell, rows, columns, range(len(rows))))
    ]


def files_for(patterns: Sequence[str], workspace: Workspace, is_copy: bool) -> list[str]:
    """Return the items of `for_files`.

    Args:
        patterns: relative to the workspace's root.
        workspace, is_copy: the submitter's, or else the listing of a script's own folder on its node.

    Raises:
        GraphError: there are none, or some of them are outside the workspace.
    """
    entries = workspace.refresh()
    names: list[str] = []
    for pattern in patterns:
        found = matching([pattern], entries)
        if not found and pattern.startswith("../"):
            on_disk = glob.glob(pattern, root_dir=workspace.root, recursive=True)  # noqa: PTH207 - as a shell
            found = sorted([name.rstrip("/") for name in on_disk])
            if found and not is_copy:  # what a script finds above its folder is in its submitter's workspace
                raise GraphError(f"{pattern!r} is outside the workspace; add its folder with --with")
        names += found
    if not names:
        is_above = patterns[0].startswith("../")
        cure = "add its folder with --with" if is_above else "if a step makes them, need that"
        raise GraphError(f"no file matches {patterns[0]!r} in {workspace.root}; {cure}")
    return list(dict.fromkeys(names))


def takes_item(task: GraphTask, work: Call | Program) -> bool:
    """Return whether an item goes into the words of a command that fans out, and not only into its files."""
    assert isinstance(work, Program), "a function has no words"
    used = nodes_used(work, {})
    is_passed = any(
        [edge.is_each and not edge.is_order_only and edge.source not in used for edge in task.edges]
    )
    return (
        task.has_items()
        or is_passed
        or any([isinstance(word, str) and _PLACEHOLDER.search(word) for word in work.argv])
    )
