"""What a program has changed in libraries by calling them, as ``sqlite3.register_converter`` does.

It is the difference to a new interpreter, as for pools. That costs as much as importing a library again, so
only those are compared of which the program calls something for its effect.
"""

from __future__ import annotations

import ast
import functools
import marshal
import sys

from swarm.core.errors import SerializationError
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.serialize import dump_portable
from swarm.state.library_changes import compare, used_by
from swarm.state.object_graph import STATE, Graph, package_of, variables_of
from swarm.state.references import new_reference
from swarm.state.script_state import LibraryChange
from swarm.state.settings import WITHOUT_OTHER_STATE
from swarm.state.statements import Program


def library_changes() -> tuple[LibraryChange, ...]:
    """Return those that the program has made so far."""
    program = Program()
    calls = {program.package_called(call, scope): call for call, scope in program.possible + program.certain}
    packages = sorted(filter(_is_compared, calls))
    unreadable = [
        LibraryChange(package, f"what {ast.unparse(calls[package].func)}() has done", b"")
        for package in filter(_has_extension, packages)
    ]
    return (*_differences(packages), *unreadable)


def _has_extension(package: str) -> bool:
    """Return whether an installed package has loaded C code, whose state cannot be read."""
    names = [
        name for name in sys.modules.copy() if package_of(name) == package or name.startswith(f"_{package}")
    ]
    files = [str(variables_of(sys.modules[name]).get("__file__")) for name in names]
    return package not in sys.stdlib_module_names and any([one.endswith((".so", ".pyd")) for one in files])


def _differences(packages: list[str]) -> list[LibraryChange]:
    """Return those in some packages and in the ones that they use."""
    for package in packages:  # it grows meanwhile
        used = used_by(package) - sys.stdlib_module_names - {*packages}
        packages += sorted(filter(_is_compared, used))
    modules = tuple([name for name in sys.modules.copy() if package_of(name) in packages]) if packages else ()
    if not modules:
        return []
    found = []
    for change in compare(Graph(modules), marshal.loads(_reference_of(modules)))[0]:  # noqa: S302 - ours
        name = "".join([*change.path, *list(change.assigned)[:1]])
        if STATE not in change.assigned:  # else it is a random generator
            try:
                found.append(LibraryChange(change.path[0], name, dump_portable(change, name)))
            except SerializationError:
                found.append(LibraryChange(change.path[0], name, b""))
    return found


def _is_compared(package: str) -> bool:
    is_library = package in sys.modules and package != "__main__" and not LOCAL_MODULES.is_local(package)
    return is_library and package.lstrip("_") not in WITHOUT_OTHER_STATE


@functools.lru_cache(2)
def _reference_of(modules: tuple[str, ...]) -> bytes:
    try:
        return bytes(marshal.loads(new_reference(modules, modules))[1])  # noqa: S302 - from our script
    except ImportError as error:
        raise SerializationError(f"the settings of this program cannot be sent, since {error}") from None
