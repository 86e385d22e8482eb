"""What a node and its fork server tell each other, as frames of `swarm.wire.executor_frames`."""

from __future__ import annotations

from typing import Final

SPAWN: Final = 1
"""[executor, generation, store, home, control group, own?] to the server, with DESCRIPTOR_COUNT descriptors;
[] from it when it has received them"""
KILL: Final = 2
"""[generation] to the server"""
ENDED: Final = 3
"""[generation, wait status, words] from the server; the words say why, where that is known"""
FREEZE: Final = 4
"""[whether all executors stand still] to the server"""
THROTTLE: Final = 5
"""[share of the time for which executors may run, above 0 to 1] to the server"""
HOLD: Final = 6
"""[generation, whether this one executor stands still] to the server"""
PREPARE: Final = 7
"""[modules] to the server: load these and what every executor needs; [] from it when that is done"""
TERMINATE: Final = 8
"""[generation] to the server: send SIGTERM to this executor, and let it run if it stands still"""
REPLACED: Final = 9
"""[generation, process id] from the server: the fork of a template is this executor from now on"""
TEMPLATES: Final = 10
"""[process ids] from the server: the templates that there are now; to the server: end these"""

DESCRIPTOR_COUNT: Final = 5
"""With a SPAWN: channel, standard output, standard error, shared page, permits."""
