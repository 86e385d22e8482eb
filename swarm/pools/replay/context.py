"""What the calls of a pool depend on besides their arguments and files. It runs in the pool's spare."""

from __future__ import annotations

import sys
from types import FunctionType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.adapter.fingerprints import WITHOUT_GLOBALS, Fingerprints, is_of_python, main_as_one
from swarm.adapter.workers import Image, ImageWriter, Name, own_modules
from swarm.pools.sharing import CACHED_FUNCTION
from swarm.pools.snapshot.layers import LayerWriter
from swarm.state.generators import is_shared_generator
from swarm.state.library_changes import find
from swarm.state.object_graph import STATE, package_of

if TYPE_CHECKING:
    from swarm.adapter.traces import NodeFile

_DEFINITIONS: Final = (type, FunctionType, CACHED_FUNCTION)


class Scope(NamedTuple):
    """What the workers had been sent when a batch left. It grows during a pool's life, at no fixed pace.

    Attributes:
        names: the definitions that calls have named.
        variables: empty; it keeps the place that it has in stored records.
        packages: whose settings were sent.
        environ: the names of environment variables.
    """

    names: tuple[Name, ...] = ()
    variables: tuple[Name, ...] = ()
    packages: tuple[str, ...] = ()
    environ: tuple[str, ...] = ()


class Context(NamedTuple):
    """What a record depends on besides its arguments and files.

    Attributes:
        parts: what each part of the scope is, in words, and its digest.
        modules: what its worker has imported or tried to, with the versions.
        node, programs: where it ran, and the programs that it has started or lacked there.
    """

    scope: Scope
    parts: tuple[tuple[str, bytes], ...]
    modules: frozenset[tuple[str, str]] = frozenset()
    node: str = ""
    programs: frozenset[NodeFile] = frozenset()


def sent_packages(writer: LayerWriter) -> tuple[str, ...]:
    """Return the packages whose settings are in the layers so far."""
    return tuple(sorted(writer.packages))


def parts_of_scope(writer: LayerWriter, scope: Scope, root: str) -> list[tuple[str, bytes]]:
    """Return `Context.parts` for the code, globals, initializer and settings; raises what pickling does."""
    settings, own = _settings_of(writer, scope), {"__main__", "__mp_main__", *own_modules()}
    # The pool's layers also have the globals of its other functions.
    reach = ImageWriter(id)
    reach.first_reducer = writer.reduce
    reach.layer(scope.names, (writer.initializer, settings))
    found = [*reach.variables, *[(home, one.split(".")[0]) for home, one in scope.names]]
    parts: dict[str, object] = {}
    for home, name in sorted({(main_as_one(home), name) for home, name in found if home in own}):
        value, shown = vars(sys.modules[home]).get(name), f"{home}.{name}".removeprefix("__main__.")
        if name == "__doc__":  # Python 3.13 removes its indentation
            parts[f"the text {shown!r}"] = str(value).split()
        elif not is_of_python(name):
            parts[f"the {'definition of' if isinstance(value, _DEFINITIONS) else 'global'} {shown!r}"] = value
    parts |= {"the initializer, or an argument of it": writer.initializer, "a library's setting": settings}
    digests = Fingerprints(root, WITHOUT_GLOBALS, writer.reduce, across_edits=True).of_each(parts.values())
    return list(zip(parts, digests, strict=True))


def _settings_of(writer: LayerWriter, scope: Scope) -> list[tuple[Any, Any]]:
    packages, settings = {*scope.packages, *sys.stdlib_module_names}, list[tuple[Any, Any]]()
    for some in writer.settings:
        for change in [*some.changes, *[Image().load(one.data, one.buffers) for one in some.standard]]:
            # Calls that draw from the state which a fork has inherited are not recorded.
            is_unused = STATE in change.assigned and is_shared_generator(find(change.path))
            if package_of(change.path[0]) in packages and not is_unused:
                settings += [((*change.path, step), one) for step, one in change.assigned.items()]
                settings += [((*change.path, step), None) for step in change.removed]
        settings += [((name,), one) for name, one in some.native.items() if name in packages]
        settings += [((one.text,), Image().load(one.values)) for one in some.calls]
    return sorted(settings, key=lambda one: one[0])
