"""What the calls of a pool depend on besides their arguments and files. It runs in the pool's spare."""

from __future__ import annotations

import sys
from typing import Any, NamedTuple

from swarm.adapter.fingerprints import WITHOUT_GLOBALS, Fingerprints, is_of_python, main_as_one
from swarm.adapter.workers import Image, Name, own_modules
from swarm.pools.snapshot.layers import LayerWriter
from swarm.pools.snapshot.libraries.changes import find
from swarm.pools.snapshot.libraries.object_graph import STATE, package_of
from swarm.pools.worker.generators import is_shared_generator


class Scope(NamedTuple):
    """What the workers had been sent when a batch left. It grows during a pool's life, at no fixed pace.

    Attributes:
        names: the definitions that calls have named.
        variables: the program's global ones.
        packages: whose settings were sent.
        environ: the names of environment variables.
    """

    names: tuple[Name, ...] = ()
    variables: tuple[Name, ...] = ()
    packages: tuple[str, ...] = ()
    environ: tuple[str, ...] = ()


def sent_scope(writer: LayerWriter, names: list[Name]) -> Scope:
    """Return the scope of the layers so far, given the definitions that were asked for."""
    own, tops = (
        {"__main__", "__mp_main__", *own_modules()},
        [(home, one.split(".")[0]) for home, one in names],
    )
    variables = {
        (main_as_one(home), name)
        for home, name in [*writer.variables, *tops]
        if home in own and not is_of_python(name)
    }
    return Scope(tuple(names), tuple(sorted(variables)), tuple(sorted(writer.packages)))


def digest_of_scope(writer: LayerWriter, scope: Scope, root: str) -> bytes:
    """Return a digest of the initializer, globals and settings; raises what pickling does."""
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
    settings.sort(key=lambda one: one[0])
    values = [(name in (known := vars(sys.modules[home])), known.get(name)) for home, name in scope.variables]
    return Fingerprints(root, WITHOUT_GLOBALS, writer.reduce).of((writer.initializer, values, settings))
