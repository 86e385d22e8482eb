"""What the pickles of a graph need beyond its functions and arguments.

A task may get at a module that its code does not name: it unpickles an instance, or a library finds a
function by its name. So all modules' variables go along, and count for such tasks (their `loads_code`).
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import io
import operator
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Final, final

from swarm.serialization.by_value import ByValuePickler
from swarm.serialization.caching.stable_digests import DOCSTRINGS, READABLE
from swarm.serialization.imports import Imports, own_variables
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.serialization.sent_modules import GRAPH, SENT, SentModules, Variable, late_variable, with_variables
from swarm.serialization.serialize import PROTOCOL, no_input, stable_digest
from swarm.serialization.stand_ins import StandIn
from swarm.wire.facts import digest_of

VARIABLES: Final = ""


@final
class GraphPickling:
    """The `ReusableGraph` of one job; for the argument, see `READABLE`."""

    def __init__(self, readable: int = DOCSTRINGS) -> None:
        self._readable = readable
        self._variables_in = functools.cache(_late_variables)

    @functools.cached_property
    def digests(self) -> dict[str, str]:
        """By name, of the modules that its functions may import while they run.

        One counts only for the tasks that do (their `imported`). `VARIABLES` has that of all variables.
        """
        return {VARIABLES: _digest_of_variables()}

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Pickle and digest for this graph inside the block."""
        token = GRAPH.set(self)
        readable = READABLE.set(self._readable)
        try:
            yield
        finally:
            READABLE.reset(readable)
            GRAPH.reset(token)

    def digest_of_class(self, kind: type) -> str:
        """Return that of its definition, "" if it has none."""
        context = contextvars.copy_context()
        context.run(GRAPH.set, None)  # or it would cover the class's own key
        return context.run(stable_digest, kind, no_input, True).hex()

    def counts_apart(self, module: ModuleType) -> bool:
        """Add a module to :attr:`digests`, and return whether it has one."""
        if module.__name__ not in self.digests:
            self.digests[module.__name__] = "pending"  # its own functions may import it
            self.digests[module.__name__] = stable_digest(module, no_input, True).hex()
        return bool(self.digests[module.__name__])

    def with_variables(self, function: object) -> object:
        """Return what is pickled for a function. The variables that it brings itself prevail."""
        if variables := self._variables_in(SENT.get()):
            return StandIn(operator.getitem, (StandIn(with_variables, None, variables), function), 1)
        return function


def _digest_of_variables() -> str:
    """Return a digest of the variables of the project's modules."""
    variables = [
        (name, stable_digest(vars(owner)[name], no_input, True))
        for module in loaded_modules()
        for owner, name in own_variables(sys.modules[module])
    ]
    return digest_of(ascii(variables).encode()).hex()


def _late_variables(sent: SentModules | None) -> list[Variable]:
    if sent is None:
        return []
    imports = Imports(sent, ByValuePickler(io.BytesIO(), PROTOCOL, "", None).dump_apart, set())
    # A module without variables is named too: those of the modules that it imports wait for its end.
    return [late_variable(name, imports.small_variables_of(sys.modules[name])) for name in loaded_modules()]
