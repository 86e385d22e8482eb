"""Runs generated programs on an earlier release, to find those that have got worse since."""

from __future__ import annotations

import os
import subprocess
import sys

from tests.differential import oracle
from tests.differential.parts import PARTS
from tests.netns.unlike_household import UnlikeHousehold
from tests.release.recorded import COMMITS, ROOT

_RIGHT = (oracle.WITH_NODES, oracle.AT_HOME)


class EarlierHousehold(UnlikeHousehold):
    """Every machine has a release from the git history."""

    def __init__(self, release, *arguments):
        self._release = release
        super().__init__(*arguments)

    def _repack(self, _skip):
        source = self.client.folder / "release"
        source.mkdir()
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", COMMITS[self._release]])
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        build = [
            sys.executable,
            "-m",
            "pip",
            "wheel",
            "--quiet",
            "--no-build-isolation",
            "--no-deps",
            "-w",
            self.offered,
            source,
        ]
        subprocess.run(build, env=os.environ | {"SWARM_MYPYC": "0"}, check=True)
        return list(self.offered.glob("*.whl"))


def is_regression(program, before, now):
    """Return whether a program was right and is no longer, or now stays at home.

    The changelog names the break for one that `Program.lacks` something.
    """
    if program.lacks() and now == oracle.REFUSED:
        return False
    if (before, now) == (oracle.WITH_NODES, oracle.AT_HOME):
        return not any(PARTS[step.part].lacks for step in program.steps)
    return before in _RIGHT and now not in _RIGHT
