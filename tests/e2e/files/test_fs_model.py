"""Random changes through fsspec, 9P, `swarm fs` and `hadoop fs`, with a local folder as the model."""

import os
import random
import shutil
import subprocess
from collections import Counter

import pytest

from swarm.cli.main import run
from tests.ninep_client import TRUNCATE, WRITE

NAMES = ["a1", "a2", "a[1]", "é b"]
PATTERNS = ["a[^1]", "a[!2]", "a?", "*b", "[^a]*"]
STEPS = 150
SEEDS = range(int(os.environ.get("SWARM_FS_SEEDS", "1")))


class Machine:
    """Each rule returns its change of the model, and the same change through each way that has it."""

    def __init__(self, seed, fs, top, ninep, folder, capture):
        self.random, self.fs, self.top, self.ninep, self.capture = (
            random.Random(seed),
            fs,
            top,
            ninep,
            capture,
        )
        self.root, self.source, self.unclosed = folder / "model", folder / "source", []
        self.local(top).mkdir(parents=True)

    def local(self, path):
        return self.root / path[1:]

    def model(self):
        paths = [self.local(self.top), *sorted(self.local(self.top).rglob("*"))]
        return {f"/{path.relative_to(self.root)}": path.is_file() and path.read_bytes() for path in paths}

    def mesh(self):
        found = self.fs.find(self.top, withdirs=True, detail=True)
        return {path: info["type"] == "file" and self.fs.cat_file(path) for path, info in found.items()}

    def folder(self):
        return self.random.choice([path for path, data in self.model().items() if data is False])

    def path(self):
        return f"{self.folder()}/{self.random.choice(NAMES)}"

    def existing(self):
        return self.random.choice([*list(self.model())[1:], f"{self.top}/missing"])

    def command(self, *words):
        self.capture.readouterr()
        if run(list(map(str, words))):
            raise OSError(self.capture.readouterr().err)
        return self.capture.readouterr().out

    def write(self, mode="wb"):
        path, data = self.path(), self.random.randbytes(self.random.choice([0, 3, 9000]))
        self.source.write_bytes(data)

        def into(file):
            with file:
                file.write(data)

        def by_ninep():
            flags = TRUNCATE if mode == "wb" else WRITE
            fid = self.ninep.open(path, flags) if self.fs.exists(path) else self.ninep.create(path)
            self.ninep.write(fid, self.ninep.size(fid), data)
            (self.unclosed.append if data else self.ninep.close)(fid)  # FUSE closes late

        ways = {"fsspec": lambda: into(self.fs.open(path, mode)), "9p": by_ninep}
        if mode == "ab":
            ways["hadoop"] = lambda: self.command("hadoop", "fs", "-appendToFile", self.source, path)
        elif not self.local(path).is_dir():
            ways["hadoop"] = lambda: self.command("hadoop", "fs", "-put", "-f", self.source, path)
            ways["fs"] = lambda: self.command("fs", "put", self.source, path)
        return lambda: into(self.local(path).open(mode)), ways

    def append(self):
        return self.write("ab")

    def mkdir(self):
        path = self.path()
        return self.local(path).mkdir, {
            "fsspec": lambda: self.fs.mkdir(path),
            "9p": lambda: self.ninep.create(path, 0x8000_0000),
            "hadoop": lambda: self.command("hadoop", "fs", "-mkdir", path),
        }

    def move(self):
        source, target = self.existing(), self.random.choice([self.path(), self.folder() + "/"])
        old, new = self.local(source), self.local(target)
        new = new / old.name if new.is_dir() else new
        ways = {"fs": lambda: self.command("fs", "mv", "-f", source, target)}
        if old != self.local(target) and (old == new or not new.is_dir()):  # fsspec would merge folders
            ways["fsspec"] = lambda: self.fs.mv(source, target, recursive=True)
        if not new.exists():
            ways["hadoop"] = lambda: self.command("hadoop", "fs", "-mv", source, target)
        if old.parent == new.parent and not new.is_dir():
            ways["9p"] = lambda: self.ninep.rename(source, new.name)
        return lambda: old.rename(new), ways

    def copy(self):
        source, target = self.existing(), self.path()
        if source == target or self.local(source).is_dir() or self.local(target).is_dir():
            return self.mkdir()
        return lambda: shutil.copy(self.local(source), self.local(target)), {
            "fsspec": lambda: self.fs.copy(source, target),
            "hadoop": lambda: self.command("hadoop", "fs", "-cp", "-f", source, target),
        }

    def remove(self):
        path = self.existing()
        is_dir = self.local(path).is_dir()
        return self.local(path).rmdir if is_dir else self.local(path).unlink, {
            "fsspec": lambda: self.fs.rm([path]),
            "9p": lambda: self.ninep.remove(path),
            "fs": lambda: self.command("fs", "rm", path),
            "hadoop": lambda: self.command("hadoop", "fs", "-rmdir" if is_dir else "-rm", path),
        }

    def remove_matches(self):
        pattern = self.random.choice(["", "*/", "*/*/"]) + self.random.choice(PATTERNS)
        path, script = f"{self.top}/{pattern}", f"shopt -s failglob; rm -r {pattern}"
        return lambda: subprocess.check_call(["bash", "-c", script], cwd=self.local(self.top)), {
            "fsspec": lambda: self.fs.rm(path, recursive=True),
            "fs": lambda: self.command("fs", "rm", "-r", path),
            "hadoop": lambda: self.command("hadoop", "fs", "-rm", "-r", path),
        }

    def read(self, path):
        return self.random.choice(
            [
                self.fs.cat,
                self.ninep.read,
                lambda path: self.command("fs", "cat", path),
                lambda path: self.command("hadoop", "fs", "-cat", path),
            ]
        )(path)


def succeeds(change):
    try:
        change()
    except (OSError, subprocess.CalledProcessError):
        return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_all_ways_agree_with_a_local_folder(seed, fs, top, server, tmp_path, capsysbinary):
    machine, done = Machine(seed, fs, top, server.client(), tmp_path, capsysbinary), Counter()
    rules = ["write", "append", "mkdir", "move", "move", "copy", "remove", "remove_matches"]
    for step in range(STEPS):
        in_model, ways = getattr(machine, rule := machine.random.choice(rules))()
        way, expected = machine.random.choice(sorted(ways)), succeeds(in_model)
        assert succeeds(ways[way]) == expected, (step, rule, way)
        done[way] += expected
        if machine.unclosed and machine.random.random() < 0.1:
            machine.ninep.close(machine.unclosed.pop(0))
        model = machine.model()
        assert machine.mesh() == model, (step, rule, way)
        if model.get(path := machine.existing()):
            assert machine.read(path) == model[path], (step, path)
    assert set(+done) == {"fsspec", "9p", "fs", "hadoop"}
