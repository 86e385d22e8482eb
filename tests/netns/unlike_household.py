"""A household whose machines differ in every way that can change an answer.

=========  ===========  =======================  ================================
           laptop       n0                       n1
=========  ===========  =======================  ================================
Python     3.15         3.11                     3.13
locale     en_US.UTF-8  C.UTF-8, and no other    C, but en_US.UTF-8 is installed
clock      right        11 minutes behind        26 hours behind
umask      022          077                      002
`caption`  works        is missing               works
`stamp`    works        works                    is older, and prints other text
`encode`   works        fails on "exotic" input  fails on "exotic" input
`resize`   works        works                    cannot load a library
`shout`    works        reads a system file      works
`crawl`    works        slow on "exotic" input   slow on "exotic" input
`sketch`   the shell's  is missing               is missing
=========  ===========  =======================  ================================

A phone, if there is one, has the programs of n0. A Mac has them too, and the locales of the laptop.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess

from tests.netns.household import Household
from tests.netns.household_cache import cached

WORKERS = 3
LOCALE = "en_US.UTF-8"
PACKAGES = ("joblib", "dask")
DISK_BYTES = 16 << 30
LAGS_S = (11 * 60, 26 * 3600)

_IS_EXOTIC = 'read -r line < "$1"; [ "${line#*exotic}" != "$line" ]'
_PROGRAMS = {
    "caption": 'read -r line < "$1"; echo "caption of $line"',
    "stamp": 'read -r line < "$1"; echo "version 2: $line"',
    "encode": 'tr a-z n-za-m < "$1" > "$2"',
    "resize": 'cut -c -6 "$1"',
    "shout": 'tr a-z A-Z < "$1"',
    "crawl": 'wc -l < "$1"',
}
_ON_BOARDS = {
    **_PROGRAMS,
    "encode": f'if {_IS_EXOTIC}; then echo "encode: no such codec" >&2; exit 1; fi; {_PROGRAMS["encode"]}',
    "crawl": f"if {_IS_EXOTIC}; then sleep 7; fi; {_PROGRAMS['crawl']}",
}
_FIRST = {**_ON_BOARDS, "caption": None, "shout": f"read -r line < /mnt/linker.conf; {_PROGRAMS['shout']}"}
_SECOND = {
    **_ON_BOARDS,
    "stamp": _PROGRAMS["stamp"].replace("version 2", "version 1"),
    "resize": 'echo "resize: error while loading shared libraries" >&2; exit 127',
}
_ENTER = """
mount --bind "$1/bin" /usr/local/bin
mount --bind "$1/mnt" /mnt
mount --bind "$2" /usr/lib/locale
umask "$3"; shift 3
exec "$@"
"""
_CORES = f"""import os
os.cpu_count = lambda: {WORKERS}
os.sched_getaffinity = lambda pid: set(range({WORKERS}))
"""


def _locales(*names):
    def build(folder):
        folder.mkdir(exist_ok=True)
        for name in names:
            language, charset = name.split(".")
            subprocess.run(
                ["localedef", "-i", language, "-f", charset, folder / f"{language}.utf8"], check=True
            )

    return cached(f"locales-{'-'.join(names)}", build)


def _install(folder, programs):
    folder.mkdir(parents=True)
    for name, text in programs.items():
        if text is not None:
            (folder / name).write_text(f"#!/bin/sh\n{text}\n")
            (folder / name).chmod(0o755)


def _equip(host, programs, locales, language, umask):
    system = host.folder / ".host/system"
    _install(system / "bin", programs)
    (system / "mnt").mkdir()
    inside = host.prefix.index(host.namespace) + 1
    host.prefix[inside:inside] = ["sh", "-ec", _ENTER, "enter", str(system), str(locales), umask]
    path = [word for word in host.prefix if word.startswith("PATH=")][-1]
    host.prefix += ["env", *(f"--unset={name}" for name in os.environ if name.startswith(("LC_", "LANG")))]
    host.prefix += [f"LANG={language}", path.replace(":/usr/bin", ":/usr/local/bin:/usr/bin")]


class UnlikeHousehold(Household):
    """See the module's table. Every machine has `WORKERS` workers, and the boards have the tag "board".

    Args:
        is_lent: whether n1 joins with `--lend`.
        packages, has_phone, has_mac: as for `Household`.

    Attributes:
        activate: a line that adds `sketch` to the `PATH` of a shell on the laptop, as conda would.
    """

    def __init__(self, is_lent=True, packages=PACKAGES, has_phone=False, has_mac=False):
        self._disks = []
        options = (f"--cores={WORKERS}", "--tag=board")
        super().__init__(
            *options, packages=packages, memory_mib=2048, lags_s=LAGS_S, has_phone=has_phone, has_mac=has_mac
        )
        try:
            both = _locales("C.UTF-8", LOCALE)
            _equip(self.client, _PROGRAMS, both, LOCALE, "022")
            _equip(self[0].host, _FIRST, _locales("C.UTF-8"), "C.UTF-8", "077")
            _equip(self[1].host, _SECOND, both, "C", "002")
            if has_mac:
                _equip(self[-1].host, _ON_BOARDS | {"caption": None}, both, LOCALE, "022")
            (self[0].host.folder / ".host/system/mnt/linker.conf").write_text("search /lib\n")
            (self.client.folder / ".host/sitecustomize.py").write_text(_CORES)
            _install(self.client.folder / "conda/bin", {"sketch": 'tr aeiou . < "$1"'})
            self.activate = 'PATH="$HOME/conda/bin:$PATH"'
            self[1].node.options += ["--lend"] * is_lent
            self._mount_disk(self[0].node.home.root)
            for name, text in (_ON_BOARDS | {"caption": None}).items() if has_phone else ():
                if text is not None:
                    self[2].install(name, text)
        except BaseException:
            self.close()
            raise

    def _mount_disk(self, home):
        home.mkdir()
        subprocess.run(
            ["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=700", "disk", home], check=True
        )
        self._disks.append(home)
        shutil.chown(home, "nobody")

    @contextlib.contextmanager
    def full_disk(self):
        """Leave no room in the home of n0's node during the block."""
        (home,) = self._disks

        def resize(size_bytes):
            return subprocess.run(
                ["mount", "-o", f"remount,size={size_bytes}", home], capture_output=True, check=False
            )

        assert any(resize(shutil.disk_usage(home).used).returncode == 0 for _ in range(100))  # it may grow
        try:
            yield
        finally:
            resize(DISK_BYTES).check_returncode()

    def give_owners(self, names):
        """Put a file of each board's owner at each of these paths below the home."""
        for board in self:
            owner = board.host.folder.stat().st_uid
            for name in names:
                path = board.host.folder / name
                for folder in [one for one in reversed(path.parents) if not one.exists()]:
                    folder.mkdir(exist_ok=True)
                    shutil.chown(folder, owner)
                path.write_text(f"belongs to the owner of {board.name}\n")
                shutil.chown(path, owner)

    def close(self):
        for home in self._disks:
            subprocess.run(["umount", "-l", home], check=False)
        super().close()
