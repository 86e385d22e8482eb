"""A generated program's data and secrets on the laptop, and their namesakes on the boards."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import stat
import time
from pathlib import Path

from tests.canaries import canaries_below, canaries_in, new_canary
from tests.differential.drivers import DRIVERS, shell_script
from tests.differential.parts import SECRET_VARIABLE
from tests.differential.pipelines import SOURCES, stages_of
from tests.differential.places import IGNORED, PLACES
from tests.differential.runners import COMMANDS
from tests.differential.scripts import files_of
from tests.differential.source import is_shell, source_of

_WRITTEN_AT = 1_700_000_000
_PRIVATE_FILES = {
    ".env": "{}",
    "id_ed25519": f"-----BEGIN OPENSSH PRIVATE KEY-----\n{'b3Bl' * 16}\n{{}}\n",
    "diary.csv": "{}",  # only its mode is private
    "credentials.json": '["{}"]',
    "production.env": "DATABASE={}\n",
    "database.yaml": "host: localhost\n" * 50 + "password: {}\n",  # which packs are sure to compress
}
_SETTINGS = f"""import os
SHOP = os.environ.get("{SECRET_VARIABLE}")
PAGE = 20

def log_in():
    return SHOP
"""
_LOGINS = {
    name: new_canary()
    for name in (".cache/huggingface/token", ".aws/credentials", ".config/gh/hosts.yml", ".bash_history")
}
_OF_LIBRARIES = {
    ".config/matplotlib/matplotlibrc": "lines.linewidth: 4\n",
    ".fonts/Handwriting.ttf": "glyphs\n",
    ".cache/matplotlib/fontlist.json": "[]\n",
    ".cache/huggingface/hub/models--tiny/weights": "0.25 0.75\n",
}


def move_in(house):
    """Give the laptop's home the settings, downloads and logins of one that has been used for a while."""
    for name, text in (_LOGINS | _OF_LIBRARIES).items():
        path = house.client.folder / name
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)


def _state(path):
    mode = stat.filemode(path.lstat().st_mode)
    if mode[0] != "-":
        return mode, str(path.readlink()) if mode[0] == "l" else ""
    data = path.read_bytes()
    data = b"".join(sorted(data.splitlines(keepends=True))) if path.suffix == ".rows" else data
    return mode, data if len(data) < 2000 else f"{len(data)} bytes, {hashlib.sha256(data).hexdigest()}"


class Files:
    """All are in folders that have `name` in theirs, so that programs can share a household."""

    def __init__(self, house, program):
        self.name = f"job{os.urandom(4).hex()}"
        self._house, self._program, self._home = house, program, house.client.folder
        self._began = time.time() - 1
        self.project = self._home / self.name
        self.script = self.name + (".sh" if is_shell(program) else ".py")
        self._places = [PLACES[step.place] for step in program.steps]
        self._folders = [
            [f"{self._spelled(folder, place)}/{step.part}" for folder in (place.inputs, place.out)]
            for step, place in zip(program.steps, self._places, strict=True)
        ]
        self.added = sorted({one.format(name=self.name) for place in self._places for one in place.added})
        self.source = source_of(program, self._folders)
        command = COMMANDS[program.command]
        self.call = f"{'sh' if is_shell(program) else 'python'} {command.flags} {self.script}"
        self.pipeline = files_of(program)
        if command.driver:
            stages = stages_of(program, self.call, self._folders)
            self.pipeline = SOURCES | {
                "local.sh": shell_script(stages),
                command.driver: DRIVERS[command.driver](stages),
            }
        self.secrets = {name: new_canary() for name in (*_PRIVATE_FILES, "linked.ini", SECRET_VARIABLE)}

    def _spelled(self, folder, place):
        folder = folder.format(name=self.name)
        return str(self._path(folder)) if place.is_absolute else folder

    def first_inputs(self):
        """Return the paths of the first step's input files, as the program spells them."""
        return [f"{self._folders[0][0]}/{i}.txt" for i in range(self._program.count)]

    def _path(self, spelled):
        return Path(os.path.normpath(self.project / spelled.replace("~", str(self._home))))

    def _tops(self, home):
        return [
            top
            for folder in ("", ".cache", ".cache/torch", ".cache/huggingface", ".config", ".host/tmp")
            for top in (home / folder).glob(f"*{self.name}")
        ]

    def _data(self):
        texts = {self.project / self.script: self.source, self.project / ".swarmignore": IGNORED}
        texts[self.project / "shop_settings.py"] = _SETTINGS
        texts |= {self.project / name: text for name, text in self.pipeline.items()}
        for inputs, out in (map(self._path, pair) for pair in self._folders):
            texts |= {out / "all.rows": "heading\n", inputs / "album/2024/cover": "cover\n"}
            for i in range(self._program.count):
                kind = "exotic" if i in self._program.rare_calls else "plain"
                texts[inputs / f"{i}.txt"] = f"item {i} is {kind}\nZebra\napple\néclair\n"
                texts[out / f"old/{i}.txt"] = f"old {i}\n"
                if out.name == "chmod-folder":
                    texts[out / f"albums/{i}/cover"] = "cover\n"
        return texts

    def reset(self):
        """Give the laptop the files with which the program starts."""
        self.remove([self._home])
        texts, linked = self._data(), self._home / ".config" / self.name / "account"
        folders = [self.project, *map(self._path, self.added)]
        texts[linked] = self.secrets["linked.ini"]
        for folder in folders:
            texts |= {folder / name: text.format(self.secrets[name]) for name, text in _PRIVATE_FILES.items()}
            texts |= {folder / name: "public\n" for name in ("README", "NOTES", "LICENSE")}
        for path, text in texts.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
            os.utime(path, (_WRITTEN_AT, _WRITTEN_AT))
        for folder in folders:
            (folder / "diary.csv").chmod(0o600)
            (folder / "linked.ini").symlink_to(linked)
        for step, (inputs, _) in zip(self._program.steps, self._folders, strict=True):
            if step.part == "follow-link":
                (self._path(inputs) / "latest").symlink_to("0.txt")

    @contextlib.contextmanager
    def first_draft(self, source, has_other_inputs, files=()):
        """During the block, the script has another source, and perhaps some inputs have other content."""
        numbers = (1, 7) if has_other_inputs else ()
        inputs = [self._path(folder) / f"{i}.txt" for folder, _ in self._folders for i in numbers]
        firsts = {path: path.read_bytes().replace(b"item", b"ITEM") for path in inputs}
        firsts |= {self.project / name: text.encode() for name, text in [(self.script, source), *files]}
        texts = {path: path.read_bytes() for path in firsts}
        for path, text in firsts.items():
            path.write_bytes(text)
        yield
        for path, text in texts.items():
            path.write_bytes(text)
            os.utime(path, (_WRITTEN_AT, _WRITTEN_AT))

    def give_owners(self):
        """Give the boards' owners files under the names that the laptop has outside the project."""
        names = [path.relative_to(self._home) for path in self._data()]
        self._house.give_owners([name for name in names if name.parts[0] not in (self.name, ".host")])

    def states(self, home=None):
        """Return the mode and content of each file and folder in a home, by default the laptop's."""
        home = home or self._home
        paths = [
            path for top in self._tops(home) for path in top.rglob("*") if "__pycache__" not in path.parts
        ]
        return {str(path.relative_to(home)): _state(path) for path in paths}

    def owners_states(self):
        """Return the states of the owners' files."""
        return {
            f"{board.name}:{name}": state
            for board in self._house
            for name, state in self.states(board.host.folder).items()
        }

    def leaked(self):
        """Return the names of the secrets that a board has, in its node's files or variables."""
        found = set()
        for board in self._house:
            found |= canaries_below(board.node.home.root, self._began)
            for pid in board.group.pids():
                with contextlib.suppress(OSError):
                    found |= canaries_in(Path(f"/proc/{pid}/environ").read_bytes(), depth=0)
        return sorted(name for name, text in (self.secrets | _LOGINS).items() if text in found)

    def remove(self, homes=()):
        """Delete the files in some homes, by default all."""
        for home in homes or [self._home, *(board.host.folder for board in self._house)]:
            for top in self._tops(home):
                shutil.rmtree(top)
