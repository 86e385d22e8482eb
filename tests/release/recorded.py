"""The recorded releases, and the tool that recorded them."""

import json
import os
import runpy
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[2]))
RELEASES = sorted(
    [path.parent for path in Path(__file__).parent.glob("*/home.tar.gz")],
    key=lambda folder: list(map(int, folder.name.split("."))),
)
LATEST = RELEASES[-1]
"""Only its interface is promised, and only it shares a mesh with this build."""
COMMITS = {"0.8.0": "71808191", "0.9.0": "ac2b388f", "0.10.0": "2ed2adfa"}
recorder = SimpleNamespace(**runpy.run_path(str(ROOT / "tools" / "record_release.py")))


def read(path):
    return json.loads(path.read_text(encoding="utf-8"))


def environment_of(version, folder):
    """Unpack a release from the git history, and return the variables under which a process runs it."""
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    command = ["git", "-C", ROOT, "archive", COMMITS[version], "swarm"]
    archive = subprocess.run(command, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this copy of the repository lacks release {version} (commit {COMMITS[version]})")
    installed = folder / "site-packages"  # modules anywhere else count as the user's
    installed.mkdir()
    subprocess.run(["tar", "-x", "-C", installed], input=archive.stdout, check=True)
    (folder / "swarm").symlink_to(installed / "swarm")
    return {"PYTHONPATH": str(folder)}
