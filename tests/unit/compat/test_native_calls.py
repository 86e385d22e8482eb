"""Which of a program's calls into C code a worker repeats, and which keep its pool on the client."""

from __future__ import annotations

import subprocess
import sys

import pytest

HEAD = """
import greenlet, yaml
from swarm.pools.calls import NeedsClient
from swarm.pools.snapshot.libraries.native_calls import native_calls
from swarm.state.statements import Program
import sys
class Settings:
    __module__ = "yaml"
    level = property(lambda self: 7, lambda self, value: None)
yaml.settings = Settings()
from yaml import settings
def pool():
    try: print([one.text.splitlines()[-1] for one in native_calls(Program(), {"greenlet", "yaml"})])
    except NeedsClient: print("local")
"""
NATIVE = "greenlet.settrace(None)"
CASES = {
    f"{NATIVE}\npool()": [NATIVE],
    f"pool()\n{NATIVE}": [],
    f"def main():\n    {NATIVE}\n    pool()\nif __name__ == '__main__': main()": [NATIVE],
    f"if __name__ != '__main__': {NATIVE}\npool()": [],
    f"def work(): {NATIVE}\nf = work\npool()": [],
    f"def setup(): {NATIVE}\ndef outer(): setup()\nouter()\npool()": "local",
    f"if sys.argv: {NATIVE}\npool()": "local",
    f"for _ in [1]:\n    pool()\n    {NATIVE}": "local",
    "def setup(): yaml.add_constructor('!a', None)\nsetup()\npool()": [],
    "def setup(): settings.level = 1\npool()": ["settings.level = _value"],
}


@pytest.mark.parametrize(("source", "expected"), CASES.items(), ids=range(len(CASES)))
def test_calls(source, expected):
    done = subprocess.run([sys.executable, "-c", HEAD + source], capture_output=True, text=True, check=False)
    assert done.stdout.strip() == str(expected), done.stderr
