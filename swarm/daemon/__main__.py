"""``python -m swarm.daemon``: the process of one node."""

from __future__ import annotations

import sys

from swarm.daemon.gc_tuning import loading

if __name__ == "__main__":
    with loading():
        from swarm.daemon.daemon import main
    sys.exit(main(sys.argv[1:]))
