"""Run a Ray program unchanged: ``python -m swarm.compat.ray program.py [ARGUMENTS]``."""

import os
import runpy
import sys
from pathlib import Path

from swarm.compat.ray.alias import TOPLEVEL, install

if __name__ == "__main__":
    if len(sys.argv) < 2 or not Path(sys.argv[1]).is_file():
        sys.exit(
            f"usage: python -m swarm.compat.ray PROGRAM.py [ARGUMENTS]; found no program in {sys.argv[1:2]}"
        )
    install()
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [TOPLEVEL, os.environ.get("PYTHONPATH")]))
    del sys.argv[0]
    sys.path[0] = str(Path(sys.argv[0]).resolve().parent)
    runpy.run_path(sys.argv[0], run_name="__main__")
