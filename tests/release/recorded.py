"""The recorded releases, and the tool that recorded them."""

import json
import os
import runpy
from pathlib import Path
from types import SimpleNamespace

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[2]))
RELEASES = sorted(path.parent for path in Path(__file__).parent.glob("*/interface.json"))
recorder = SimpleNamespace(**runpy.run_path(str(ROOT / "tools" / "record_release.py")))


def read(path):
    return json.loads(path.read_text(encoding="utf-8"))
