"""``python -m swarm.daemon``: the process of one node, or the parent of several."""

from __future__ import annotations

import linecache
import os
import sys

from swarm.daemon.gc_tuning import calm_collector
from swarm.home.maintenance import follow_upgrade
from swarm.home.options import LAUNCHD_VARIABLE, RESTING_CODES

if __name__ == "__main__":
    follow_upgrade(sys.argv[1:])
    calm_collector()
    from swarm.daemon.daemon import main
    from swarm.daemon.siblings import fork_nodes

    linecache.clearcache()  # attrs keeps the source of every method that it generates
    calm_collector()  # else the collector of each fork would write to, and so copy, all that was loaded
    code = main(fork_nodes(sys.argv[1:]))
    sys.exit(0 if code in RESTING_CODES and LAUNCHD_VARIABLE in os.environ else code)
