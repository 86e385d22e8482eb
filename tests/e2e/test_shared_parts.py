"""An object that is both an argument and part of the function stays one object, as in a process pool."""

import subprocess
import sys
from pathlib import Path


def test_shared_objects_give_what_loky_gives(tmp_path):
    script = Path(__file__).with_name("shared_parts_script.py")
    done = subprocess.run([sys.executable, script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
