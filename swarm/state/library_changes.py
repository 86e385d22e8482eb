"""How the objects of some libraries differ from those of a new interpreter, and how a worker makes up for it.

An object is found again by its *path*: a module's name, and the steps from there. Objects that both sides
have are changed in place, since other objects refer to them. Only new ones are copied.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
import types
from collections import OrderedDict, deque
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from swarm.state.cells import current_shell, shell_packages
from swarm.state.object_graph import (
    CONTEXT,
    OF_THE_PROCESS,
    REGISTERED,
    STATE,
    Graph,
    Node,
    keys_of,
    package_of,
    parts_of,
    variables_of,
)

Path: TypeAlias = tuple[str, ...]

_SETTERS: Final = {STATE: "__setstate__", CONTEXT: "set", REGISTERED: "register"}


class Change(NamedTuple):
    """What differs in one object.

    Attributes:
        assigned: by step, the key if the object is a dictionary or set, and the value.
        removed: steps.
    """

    path: Path
    assigned: dict[str, tuple[Any, Any]]
    removed: list[str]


def compare(graph: Graph, reference: Sequence[Node]) -> tuple[list[Change], dict[int, Path]]:
    """Return the changes that make a reference like a graph, and the path of each common object by its id."""
    twins = _match(graph, reference)
    changes, paths = list[Change](), {(0, 0): Path()}
    for own, other in (pairs := [(0, 0)]):
        (_, leaves, links), (_, old_leaves, old_links) = graph.nodes[own], reference[other]
        assigned = (
            {step for step, _ in leaves.items() - old_leaves.items()} if leaves != old_leaves else set()
        )
        for step, link in links.items():
            if (pair := (link, old_links.get(step, -1))) not in twins:
                assigned.add(step)
            elif pair not in paths:
                paths[pair] = (*paths[own, other], step)
                pairs.append(pair)
        if own and (assigned or len(leaves) + len(links) != len(old_leaves) + len(old_links)):
            removed = {*old_leaves, *old_links}.difference(leaves, links)
            if package_of(paths[own, other][0]) in OF_THE_PROCESS:
                assigned = _patches(graph.objects[own], assigned, {*old_leaves, *old_links})
                removed = set()
            changes += _change(graph.objects[own], paths[own, other], assigned, removed)
    return changes, {id(graph.objects[own]): path for (own, _), path in reversed(paths.items()) if own}


def _match(graph: Graph, reference: Sequence[Node]) -> set[tuple[int, int]]:
    """Return the pairs of nodes that stand for the same object.

    A variable that was pointed to another shared object pairs each of the two with the wrong one too.
    Then the pair that is more alike is the true one.
    """
    differences = {(0, 0): 0}
    for own, other in (pairs := [(0, 0)]):
        (_, leaves, links), (_, old_leaves, old_links) = graph.nodes[own], reference[other]
        count = len(leaves.items() ^ old_leaves.items()) if leaves != old_leaves else 0
        count += abs(len(links) - len(old_links))
        for step, link in links.items():
            if (old := old_links.get(step)) is None or graph.nodes[link][0] != reference[old][0]:
                count += 1
            elif (link, old) not in differences:
                differences[link, old] = 0
                pairs.append((link, old))
        differences[own, other] = count
    twins, taken = set[tuple[int, int]](), set[int]()
    for own, other in sorted(pairs, key=differences.__getitem__):
        if taken.isdisjoint([own, ~other]):
            twins.add((own, other))
            taken |= {own, ~other}
    return twins


def _patches(value: Any, steps: set[str], earlier: set[str]) -> set[str]:
    """Return the differences in a module or class of the process that are not about the process itself."""
    if not issubclass(type(value), type | types.ModuleType):
        return set()
    parts = parts_of(value)
    constants = {step for step in steps - earlier if isinstance(parts[step], int | str)}
    return constants | {step for step in steps if isinstance(parts[step], type | types.FunctionType)}


def _change(value: Any, path: Path, steps: set[str], removed: set[str]) -> Iterator[Change]:
    parts, keys = parts_of(value), keys_of(value) if issubclass(type(value), dict | set) else {}
    if path == ("builtins",) and (shell := current_shell()) is not None:  # a node's worker is in no shell
        own = {f".{name}" for name in ("__IPYTHON__", *shell.builtin_trap.auto_builtins)}
        steps, removed = steps - own, removed - own
    if STATE in steps:
        steps.remove(STATE)
        yield Change(path, {STATE: (parts[STATE], value.__getstate__())}, [])
    assigned = {at: (keys.get(at), one) for at, one in parts.items() if at in steps and not _is_local(one)}
    if assigned or removed:
        yield Change(path, assigned, sorted(removed))


def _is_local(value: Any) -> bool:
    """Return whether a value is swarm's adapter, the shell's hook, or a package's handle on this process."""
    if type(value) is types.MethodType:
        return package_of(type(value.__self__).__module__) in shell_packages()
    definition = value if issubclass(type(value), type | types.FunctionType) else type(value)
    package = package_of(definition.__module__)
    return package not in sys.stdlib_module_names and (
        package in OF_THE_PROCESS or package in shell_packages()
    )


def used_by(package: str) -> set[str]:
    """Return the packages that a package has imported, as far as its variables show."""
    homes = set()
    for name in [name for name in sys.modules.copy() if package_of(name) == package]:
        for value in list(variables_of(sys.modules[name]).values()):
            if (kind := type(value)) is types.FunctionType or kind is type:
                homes.add(value.__module__)
            elif kind is types.ModuleType:
                homes.add(vars(value).get("__name__"))
    return set(map(package_of, homes))


def find(path: Path) -> Any:
    """Return the object at a path; raises KeyError and ImportError."""
    value = importlib.import_module(path[0])
    for step in path[1:]:
        value = parts_of(value)[step]
    return value


def states_at(paths: list[Path]) -> list[str]:
    """Return what the objects at some paths keep in native code, as texts; "" for a missing one."""
    states = [""] * len(paths)
    for at, path in enumerate(paths):
        with contextlib.suppress(KeyError, ImportError):
            states[at] = parts_of(find(path))[STATE]
    return states


def apply(change: Change, target: Any) -> None:
    """Change an object. Its own methods are bypassed, since their effects are among the changes too."""
    kind = type(target)
    base: Any = next((one for one in (OrderedDict, dict, set, list, deque) if issubclass(kind, one)), None)
    keys = keys_of(target) if base in (OrderedDict, dict, set) else {}
    for step in filter(set(change.removed).__contains__, reversed(parts_of(target))):
        if step[0] == ".":
            _set_attribute(target, step[1:])
        elif base is set:
            set.discard(target, keys[step])
        else:
            base.__delitem__(target, keys[step] if keys else int(step[1:-1]))
    for step, (key, value) in change.assigned.items():
        if method := _SETTERS.get(step.partition("(<")[0]):
            getattr(target, method)(value)
        elif step[0] == ".":
            _set_attribute(target, step[1:], value)
        elif base is set:
            set.add(target, key)
        elif base in (OrderedDict, dict):
            base.__setitem__(target, keys.get(step, key), value)
        elif base is None:
            raise TypeError(f"{''.join(change.path)}{step} cannot be replaced")
        elif (index := int(step[1:-1])) < base.__len__(target):
            base.__setitem__(target, index, value)
        else:
            base.append(target, value)


def _set_attribute(target: Any, name: str, *value: Any) -> None:
    """Set an attribute, or without a value remove it."""
    member = getattr(type(target), name, None)
    if issubclass(type(target), type):
        (type.__setattr__ if value else type.__delattr__)(target, name, *value)
    elif isinstance(member, types.MemberDescriptorType | types.GetSetDescriptorType):
        (member.__set__ if value else member.__delete__)(target, *value)
    elif value:
        variables_of(target)[name] = value[0]
    else:
        del variables_of(target)[name]
