"""The items of `swarm map` outside the project. Tasks use them by the paths that were typed."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.trees.privacy import is_home
from swarm.workspace.folders.advice import is_too_large, is_users
from swarm.workspace.tracing.support import why_untraceable

if TYPE_CHECKING:
    from swarm.workspace.project import Workspace

_PLACES_MAX: Final = 200
"""Of one folder. A node compares each path that a task uses with every place."""


def include_items(workspace: Workspace, items: Collection[Path], is_partial: bool) -> set[Path]:
    """Add files and folders to a workspace, given their absolute paths; return those that it now has.

    With `is_partial` the workspace lacks its own folder, so the items may also lie in that.
    """
    root = workspace.root
    reachable = [item for item in items if item.anchor == root.anchor and not is_home(item)]
    # A node that cannot trace has no other way to these paths than to share them with this computer.
    may_be_shared = not hasattr(os, "uname") or bool(why_untraceable())
    included: set[Path] = set()
    for place, some in _places(Path(root.anchor), reachable, root) if root != root.parent else ():
        if is_partial and place.parent == root and not place.is_dir():
            continue  # what a task writes beside it has to be in the project
        workspace.include_items(place, filter(Path.exists, some), may_be_shared)
        included.update(some)
    return included


def _places(folder: Path, items: Collection[Path], root: Path) -> Iterator[tuple[Path, Collection[Path]]]:
    """Yield what to include for the items below a folder: their own folders if possible, else themselves."""
    branches = defaultdict[Path, list[Path]](list)
    for item in items:
        branches[folder / item.parts[len(folder.parts)]].append(item)
    own = branches.keys() & items
    has_many = len(branches) > _PLACES_MAX
    is_wanted = has_many or (own and not root.is_relative_to(folder))
    if is_wanted and folder != root and is_users(folder, root, True) and not is_too_large(folder):
        linked = {parent for parent in {item.parent for item in items} if _has_link(folder, parent)}
        yield folder, [item for item in items if item.parent not in linked]
        for parent in sorted(linked):
            yield from _places(parent, [item for item in items if item.parent == parent], root)
        return
    for branch, some in () if has_many else branches.items():
        if branch not in own:
            yield from _places(branch, some, root)
        elif branch.exists():  # under `retry --update`, a finished task may have deleted it
            yield branch, some


def _has_link(folder: Path, inner: Path) -> bool:
    return inner.resolve() != folder.resolve() / inner.relative_to(folder)
