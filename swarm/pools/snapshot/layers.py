"""What a spare process pickles for the nodes: the program's definitions, and its libraries' settings."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable
from typing import Any, Final, NamedTuple, final

from swarm.adapter.serialization import needs_in
from swarm.adapter.workers import ImageWriter, LeadingImports, Name
from swarm.pools.calls import NeedsClient
from swarm.pools.options import options
from swarm.pools.snapshot.inspection import Inspector, Mentions
from swarm.pools.snapshot.libraries.settings import SIBLING, Ask, Libraries, Settings, unsendable
from swarm.pools.snapshot.process_state import ProcessState, current_state
from swarm.pools.snapshot.shell import detach_plots
from swarm.pools.snapshot.worker_values import digests_of, unseeded_among

IMPORTS: Final = "imports"
"""The topic that tells the first needs, `LeadingImports` and `Mentions`, before the slow comparison."""


class Layers(NamedTuple):
    """The next parts of the program, the Pythons that can load them, and what they mention.

    The value of a layer is the initializer with its arguments, `Settings`, `Unseeded` or None.

    Attributes:
        unchecked, digest: see `Libraries`.
        cpu_s: that the spare has used so far.
        earlier: replace the layers so far, which needs new workers.
    """

    pickles: list[bytes]
    python: str
    mentions: Mentions
    state: ProcessState
    unchecked: frozenset[str]
    digest: bytes
    cpu_s: float
    earlier: list[bytes] | None = None


def packages_in(pickled: bytes) -> set[str]:
    """Return the installed packages that a pickle is likely to need."""
    return {need.lstrip("?~").partition(".")[0] for need in needs_in(pickled)}


@final
class LayerWriter:
    """Writes the layers of this process, the first of them with the initializer.

    Attributes:
        variables, settings, packages: the globals and settings that the layers have, and whose those are.
    """

    def __init__(self, ask: Ask, initializer: object, is_forked: bool) -> None:
        detach_plots()
        self._ask, self._is_forked, self._compared = ask, is_forked, set[Name]()
        self._state, self._initializer = current_state(True), initializer
        self._inspector = Inspector(options.is_extension and bool(sys.flags.hash_randomization))
        self._libraries = Libraries(ask, self._inspector)
        self.read_ahead = self._libraries.read_ahead
        self._writer = ImageWriter(self._inspector)
        self._writer.first_reducer = self._libraries.reduce
        self.initializer, self.variables, self.reduce = (
            initializer,
            self._writer.variables,
            self._libraries.known,
        )
        self.settings, self.packages = list[Settings](), frozenset[str]()
        self._installed = self._libraries.unchecked()
        self._plain: list[bytes] = []  # the layers until one needs a package

    def write(self, names: Iterable[Name], packages: Iterable[str]) -> Layers:
        """Return the layers with some definitions and the settings of packages; raises what pickling does."""
        pickles = [self._writer.layer(names, self._initializer)]
        mentions, self._initializer = self._inspector.mentions(pickles[0]), None
        if not self.packages and self._installed & packages_in(pickles[0]).union(packages):
            (imports := LeadingImports(loaded=())).read_layers([*self._plain, *pickles])
            self._ask(IMPORTS, (needs_in(pickles[0]).union(packages), imports.entries(), mentions))()
        while settings := self._libraries.take(packages_in(pickles[-1]).union(packages)):
            pickles.append(self._layer_of(settings))
            self.settings.append(settings)
            mentions.words.update(self._inspector.mentions(b"").words)
        if not self._is_forked and (fresh := sorted(self._writer.variables.union(names) - self._compared)):
            self._compared.update(fresh)
            others = self._ask(SIBLING, (digests_of, fresh))()
            if others and (unseeded := unseeded_among(fresh, others)).generators:
                pickles.append(self._writer.layer([], unseeded))
        libraries = self._libraries
        self.packages = self._installed - libraries.unchecked()
        self._plain = [] if self.packages else self._plain + pickles
        return Layers(
            pickles,
            self._writer.python,
            mentions,
            self._state,
            libraries.unchecked(),
            libraries.digest(),
            time.process_time(),
        )

    def _layer_of(self, settings: Settings) -> bytes:
        try:
            return self._writer.layer([], settings)
        except (Exception, NeedsClient) as error:
            faulty = next((one for one in settings.changes if not self._can_send(one)), None)
            raise unsendable(faulty, error) from None

    def _can_send(self, value: Any) -> bool:
        writer = ImageWriter(Inspector())
        writer.first_reducer = self._libraries.reduce
        try:
            writer.layer([], value)
        except (Exception, NeedsClient):
            return False
        return True
