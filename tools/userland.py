"""Debian userlands of other architectures, run by an emulator: boards in folders, with swarm inside.

`debootstrap` fetches the packages, which are unpacked as they are: what their scripts would set up, no Python
needs, and running those emulated takes ten minutes. Then the lines of install.md for a Raspberry Pi are run
inside, by the userland's own Python and pip. Everything is kept: the second run only exchanges swarm itself.
Root on Linux only; :func:`why_not` says what is missing.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import platform
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

PACKAGES = ("python3-venv", "python3-cryptography", "python3-msgpack")
"""Those that docs/install.md installs on a Raspberry Pi."""

IMPLIED = ("python3-cffi-backend",)
"""What apt adds to them and debootstrap does not, because it is asked for by what it provides."""

PYTHON = "/opt/swarm-env/bin/python"
"""Inside a userland."""

AARCH64 = ("manylinux2014_aarch64", "manylinux_2_17_aarch64", "manylinux_2_28_aarch64")
HOST_PLATFORMS = tuple([name.replace("aarch64", platform.machine()) for name in AARCH64])

REGISTRY = Path("/proc/sys/fs/binfmt_misc")
STEP_TIMEOUT_S = 1800.0


@dataclass(frozen=True)
class Board:
    """One kind of board.

    Attributes:
        name: Debian's word for its architecture.
        machine: what `uname -m` says there.
        suite, python: the release of Debian, and its Python.
        platforms: whose wheels with machine code can be used; none where the index has too few.
        emulator: the program that runs its programs.
        magic, mask: the head of its programs (Documentation/admin-guide/binfmt-misc.rst).
        processor: the emulator's name for it, "" for its newest. Every program has to inherit it in the
            variable QEMU_CPU, for the kernel gives an emulator no options.
    """

    name: str
    machine: str
    suite: str
    python: str
    platforms: tuple[str, ...]
    emulator: str
    magic: str
    mask: str
    processor: str = ""

    @property
    def handler(self) -> str:
        """The name under which the kernel knows the emulator."""
        return f"swarm-{self.name}"


def _head(bits: int, machine: int) -> tuple[str, str]:
    """Return magic and mask of ELF programs, little-endian, executable or shared."""
    magic = bytes([0x7F, 0x45, 0x4C, 0x46, bits // 32, 1, 1, *bytes(9), 2, 0, machine, 0])
    mask = b"\xff" * 7 + b"\x00" + b"\xff" * 8 + b"\xfe\xff\xff\xff"
    return "".join([f"\\x{byte:02x}" for byte in magic]), "".join([f"\\x{byte:02x}" for byte in mask])


BOARDS = {
    board.name: board
    for board in (
        Board("arm64", "aarch64", "bookworm", "3.11", AARCH64, "qemu-aarch64-static", *_head(64, 183)),
        Board("armhf", "armv7l", "trixie", "3.13", (), "qemu-arm-static", *_head(32, 40)),
        Board("armel", "armv6l", "bookworm", "3.11", (), "qemu-arm-static", *_head(32, 40), "arm1176"),
    )
}


def why_not() -> str:
    """Return why no userland can be made and run here, "" when one can."""
    if not sys.platform.startswith("linux") or os.geteuid() != 0:
        return "it takes root on Linux"
    tools = ["debootstrap", "dpkg-deb", *[board.emulator for board in BOARDS.values()]]
    missing = [tool for tool in tools if shutil.which(tool) is None]
    if missing:
        return f"{' and '.join(missing)} not found; Debian has them in debootstrap and qemu-user-static"
    return ""


@contextlib.contextmanager
def emulation(board: Board) -> Iterator[str]:
    """Let the kernel run programs of a board inside the block; gives why it cannot, "" when it can.

    A handler that is there already stays as it is. The flag F makes the kernel keep the emulator open, so
    that it is found from inside a changed root as well.
    """
    own = REGISTRY / board.handler
    if own.exists() or any(_runs(path, board) for path in sorted(REGISTRY.glob("*"))):
        yield ""
        return
    reason = _register(board)
    try:
        yield reason
    finally:
        if not reason:
            with contextlib.suppress(OSError):
                own.write_text("-1")


def _runs(path: Path, board: Board) -> bool:
    try:
        lines = path.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return False
    words = dict(line.partition(" ")[::2] for line in lines)
    is_emulator = Path(words.get("interpreter", "")).name in (
        board.emulator,
        board.emulator[: -len("-static")],
    )
    return "enabled" in lines and is_emulator and "F" in words.get("flags:", "")


def _register(board: Board) -> str:
    """Register the emulator; return why that cannot be done."""
    line = f":{board.handler}:M:0:{board.magic}:{board.mask}:{shutil.which(board.emulator)}:F"
    try:
        if not (REGISTRY / "register").exists():
            subprocess.run(["mount", "-t", "binfmt_misc", "binfmt_misc", REGISTRY], check=True, timeout=20)
        (REGISTRY / "register").write_text(line)
    except (OSError, subprocess.SubprocessError) as error:
        return f"the kernel takes no handler for programs of {board.name}: {error}"
    return ""


class Userland:
    """The userland of a board in a folder.

    Args:
        board: which kind.
        folder: where it is kept; made when missing.

    Attributes:
        root: the root of its file system.
    """

    def __init__(self, board: Board, folder: Path) -> None:
        self.board = board
        self.folder = folder.absolute()
        self.root = self.folder / "root"

    def make(self, wheels: Path) -> None:
        """Make what is not there yet, and install swarm; programs of the board must run.

        Args:
            wheels: a folder with the pure wheel of swarm.

        Raises:
            subprocess.SubprocessError: a step failed or took too long.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        wheel = min(wheels.glob("swarm_mesh-*-none-any.whl"))
        self._step("system", f"{self.board.suite} {' '.join(PACKAGES + IMPLIED)}", self._make_system)
        self._step("environment", PYTHON, self._make_environment)
        digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
        self._step("swarm", digest, lambda: self._install(wheel))

    def run(self, *command: str) -> str:
        """Run a command inside and return what it printed."""
        chosen = {"QEMU_CPU": self.board.processor} if self.board.processor else {}
        return subprocess.run(
            ["chroot", str(self.root), *command],
            check=True,
            timeout=STEP_TIMEOUT_S,
            stdout=subprocess.PIPE,
            text=True,
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "HOME": "/root", **chosen},
        ).stdout

    def _step(self, name: str, made_of: str, make: Callable[[], None]) -> None:
        """Do a step unless it was done with the same ingredients."""
        mark = self.folder / f"{name}.done"
        digest = hashlib.sha256(made_of.encode()).hexdigest()
        if mark.exists() and mark.read_text(encoding="utf-8") == digest:
            return
        mark.unlink(missing_ok=True)
        started = time.monotonic()
        print(f"{self.board.name} userland: {name}", flush=True)
        make()
        mark.write_text(digest, encoding="utf-8")
        print(f"{self.board.name} userland: {name} after {time.monotonic() - started:.0f} s", flush=True)

    def _make_system(self) -> None:
        """Have the packages fetched, and unpack them; who would be set up by their scripts is root alone."""
        for mark in self.folder.glob("*.done"):
            mark.unlink()
        shutil.rmtree(self.root, ignore_errors=True)
        options = [
            f"--arch={self.board.name}",
            "--foreign",
            "--variant=minbase",
            f"--include={','.join(PACKAGES + IMPLIED)}",
        ]
        with (self.folder / "debootstrap.log").open("w", encoding="utf-8") as log:
            command = ["debootstrap", *options, self.board.suite, str(self.root)]
            subprocess.run(command, check=True, timeout=STEP_TIMEOUT_S, stdout=log)
        into = ["tar", "-x", "--keep-directory-symlink", "-C", str(self.root)]
        for package in sorted((self.root / "var/cache/apt/archives").glob("*.deb")):
            files = subprocess.run(
                ["dpkg-deb", "--fsys-tarfile", str(package)],
                check=True,
                timeout=STEP_TIMEOUT_S,
                capture_output=True,
            )
            subprocess.run(into, check=True, timeout=STEP_TIMEOUT_S, input=files.stdout)
            package.unlink()
        (self.root / "etc/passwd").write_text("root:x:0:0:root:/root:/bin/sh\n", encoding="utf-8")
        (self.root / "etc/group").write_text("root:x:0:\n", encoding="utf-8")

    def _make_environment(self) -> None:
        """Make the environment of docs/install.md; Debian's pip does not start without certificates."""
        name = "etc/ssl/certs/ca-certificates.crt"
        shutil.copy(Path("/", name), self.root / name)
        folder = str(Path(PYTHON).parents[1])
        self.run("/usr/bin/python3", "-m", "venv", "--system-site-packages", folder)

    def _install(self, wheel: Path) -> None:
        """Download what the wheel needs with this machine's pip, and install with the userland's.

        An emulated pip is too slow for some indices. Wheels with machine code that this machine's pip has
        taken for a board without any are left behind: Debian's packages are there in their place.
        """
        place = self.root / "opt/wheels"
        shutil.rmtree(place, ignore_errors=True)
        pip = [sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check"]
        words = ["--only-binary=:all:", "--implementation=cp", f"--python-version={self.board.python}"]
        words += [f"--platform={name}" for name in self.board.platforms or HOST_PLATFORMS]
        subprocess.run([*pip, *words, "--dest", str(place), str(wheel)], check=True, timeout=STEP_TIMEOUT_S)
        for found in place.iterdir():
            if not self.board.platforms and not found.name.endswith("-any.whl"):
                found.unlink()
        command = [PYTHON, "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--no-compile"]
        self.run(*command, "--no-index", "--find-links=/opt/wheels", f"/opt/wheels/{wheel.name}")
        self.run(*command, "--no-index", "--no-deps", "--force-reinstall", f"/opt/wheels/{wheel.name}")
