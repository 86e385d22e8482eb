"""The client of a chaos run that writes, renames and removes files, and in the end looks for all of them."""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import sys
import time
from pathlib import Path

import swarm
import swarm.fs
from swarm.core.errors import SwarmError
from tests.chaos.client import CALM_TIMEOUT_S

SIZES = (10, 5_000, 70_000, 300_000)
PAUSE_S = 0.5
REMOVED = ""


def content(number):
    draw = random.Random(number)
    return draw.randbytes(draw.choice(SIZES))


class Model:
    """Where each file may be: one path, or two after a request without an answer."""

    def __init__(self, seed):
        self._draw = random.Random(f"files {seed}")
        self._moves = itertools.count()
        self.places = {}
        self.acknowledged = 0

    def change(self, files):
        """Make one random request."""
        known = [number for number, paths in self.places.items() if len(paths) == 1 and REMOVED not in paths]
        kind = self._draw.choice(["write", "write", "rename", "remove"]) if known else "write"
        number = len(self.places) if kind == "write" else self._draw.choice(known)
        (before,) = self.places.get(number, [REMOVED])
        after = REMOVED if kind == "remove" else f"/{number}-{next(self._moves)}"
        self.places[number] = [before, after]
        if kind == "write":
            files.write_bytes(after, content(number))
        elif kind == "rename":
            files.rename(before, after)
        else:
            files.remove(before)
        self.places[number] = [after]
        self.acknowledged += 1

    def complaints(self, files):
        """Return what differs between the mesh and the model."""
        listed, found = {}, []
        for info in files.list("/"):
            listed.setdefault(int(info.name.partition("-")[0]), []).append(info.path)
        for number, allowed in self.places.items():
            for path in listed.get(number, [REMOVED]):
                try:
                    if path not in allowed:
                        found.append(f"files: file {number} is at {path!r}, not at one of {allowed}")
                    elif path and files.read_bytes(path) != content(number):
                        found.append(f"files: {path} has other bytes")
                except OSError as error:
                    found.append(f"files: {error}")
        return found


def main(seed, folder, *addresses):
    model, calm = Model(seed), Path(folder, "calm")
    for address in itertools.takewhile(lambda _: not calm.exists(), itertools.cycle(addresses)):
        time.sleep(PAUSE_S)
        with contextlib.suppress(SwarmError, OSError), swarm.connect(address) as mesh:
            while not calm.exists():
                model.change(swarm.fs.FileSystem(mesh))
                time.sleep(PAUSE_S)
    deadline = time.monotonic() + CALM_TIMEOUT_S
    with swarm.connect() as mesh:
        while (complaints := model.complaints(swarm.fs.FileSystem(mesh))) and time.monotonic() < deadline:
            time.sleep(5.0)  # the sides of the last cut may still be merging
    told = {"files": len(model.places), "acknowledged": model.acknowledged, "complaints": complaints}
    Path(folder, "files.json").write_text(json.dumps(told))


if __name__ == "__main__":
    main(*sys.argv[1:])
