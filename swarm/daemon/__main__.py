"""``python -m swarm.daemon``: the process of one node."""

from __future__ import annotations

import sys

from swarm.daemon.gc_tuning import calm_collector
from swarm.daemon.lean_imports import load_libraries

if __name__ == "__main__":
    calm_collector()
    load_libraries()
    from swarm.daemon.daemon import main

    sys.exit(main(sys.argv[1:]))
