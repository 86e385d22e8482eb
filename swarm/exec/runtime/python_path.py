"""Makes `python3` in the commands of a Python program mean that program's own Python."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path


def path_with_own_python() -> str:
    """Return the value of PATH under which `python3` has this process's packages, as on the client."""
    own, found = Path(sys.executable).parent, shutil.which("python3")
    first = [] if found and Path(found).parent == own else [str(own)]
    return os.pathsep.join([*first, *os.get_exec_path()])
