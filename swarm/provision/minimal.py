"""A kernel and an initramfs from Debian's packages that boot straight into a node.

The system is BusyBox, Python and a few network drivers, all in memory. BusyBox's init is process 1: it reaps
orphans and restarts the node. Each boot is a new node.

The initramfs holds the system as a squashfs, with a tmpfs laid over it. Unpacked, it would take 100 MB that
the kernel can never reclaim, and the kernel unpacks no more than half of the free memory.
"""

from __future__ import annotations

import gzip
import lzma
import os
import re
import shlex
import shutil
import stat
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Final, NamedTuple

from swarm.core.errors import ConfigError, SwarmError
from swarm.provision import debian
from swarm.provision.installer import make_environment
from swarm.provision.wheel_choice import Platform, choose
from swarm.provision.wheelhouse import DEBIAN_MACHINES, DEBIAN_PYTHONS, Wheelhouse, debian_platform

KERNEL: Final = "vmlinuz"
INITRAMFS: Final = "initrd.img"
DRIVERS: Final = (
    *("virtio_pci", "virtio_mmio", "virtio_net", "virtio_rng", "vmxnet3"),
    *("e1000", "e1000e", "igb", "igc", "r8169", "realtek"),
    *("genet", "mdio_bcm_unimac", "broadcom", "dwc2", "smsc95xx", "smsc", "lan78xx", "microchip"),
    *("xhci_pci", "ehci_pci", "r8152", "ax88179_178a", "cdc_ether"),
)
"""Wired networks of virtual machines, PCs and Raspberry Pis; those that a kernel lacks are left out."""

_PACKAGES: Final = ("python3", "python3-cryptography", "busybox-static", "libstdc++6")
"""Wheels such as NumPy's may expect the C++ library of the system (PEP 599)."""
_NEEDED: Final = re.compile(r"lib(?!db5|selinux|acl|pcre|apt)|python3|busybox|zlib|openssl-provider")
"""Of their dependencies; the others only serve dpkg."""
_UNUSED: Final = (
    "usr/share",
    "usr/lib/*/gconv",
    "usr/lib/python3.*/test",
    "usr/lib/python3.*/pydoc_data",
    "opt/swarm/lib/*/site-packages/networkx/**/tests",
    "opt/swarm/lib/*/site-packages/trio/**/_tests",
)
_NOT_INSTALLED: Final = ("pip", "cryptography", "cffi", "pycparser", "pygments", "markdown_it_py", "mdurl")
"""Debian's cryptography shares OpenSSL with Python. The last three serve parts of rich unused here."""
_SELDOM_LOADED: Final = r"/(networkx|rich|sims|compat|lib2to3|distutils|encodings/(cp|mac|iso))"
"""Without bytecode, to save memory."""

_BOOT_MODULES: Final = ("loop", "squashfs", "overlay")
_BOOT: Final = f"""#!/usr/bin/busybox sh
set -e
/usr/bin/busybox --install -s /usr/bin
mkdir /proc /system /changes /new
mount -t proc proc /proc
mount -t devtmpfs dev /dev
depmod
modprobe -a {" ".join(_BOOT_MODULES)}
mount -t squashfs -o loop,ro /system.squashfs /system
mount -t tmpfs -o size=50% changes /changes
mkdir /changes/files /changes/work
mount -t overlay -o lowerdir=/system,upperdir=/changes/files,workdir=/changes/work root /new
exec switch_root /new /init
"""
_FILES: Final = {
    "init": """#!/bin/busybox sh
/bin/busybox --install -s
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mkdir /dev/pts /dev/shm
ln -s /proc/self/fd /dev/fd
ln -s /proc/self/fd/0 /dev/stdin
ln -s /proc/self/fd/1 /dev/stdout
ln -s /proc/self/fd/2 /dev/stderr
mount -t devpts pts /dev/pts
mount -t tmpfs shm /dev/shm
mount -t cgroup2 cgroup /sys/fs/cgroup
depmod
exec /bin/busybox init
""",
    "etc/inittab": """::sysinit:/etc/swarm/devices
::respawn:/etc/swarm/node
::ctrlaltdel:/bin/busybox reboot
""",
    "etc/swarm/devices": """#!/bin/sh
ip link set lo up
# A bus shows its devices only after its own driver is loaded, so look repeatedly.
for round in $(seq 15); do
    modprobe -a -q $(cat /etc/modules) $(cat /sys/bus/*/devices/*/modalias | sort -u) 2>/dev/null
    cards=$(ls /sys/class/net | grep -v '^lo$') && break
    sleep 1
done
[ -n "$cards" ] || echo "swarm: no network card was found; name its driver with --module"
for card in $cards; do
    ip link set "$card" up
    udhcpc -b -i "$card" -T 1 -t 10 -A 5 -s /etc/swarm/lease >/dev/null
done
set -- $cards lo
hostname "$(cat /etc/hostname)-$(tr -d : </sys/class/net/$1/address | cut -c 7-)"
echo "127.0.0.1 localhost $(hostname)" >/etc/hosts
""",
    "etc/swarm/lease": """#!/bin/sh
case "$1" in bound | renew)
    ifconfig "$interface" "$ip" netmask "${subnet:-255.255.255.0}"
    [ -z "$router" ] || ip route replace default via "${router%% *}" dev "$interface"
    for server in $dns; do echo "nameserver $server"; done >/etc/resolv.conf
esac
""",
    "etc/passwd": "root:x:0:0:root:/var/lib/swarm:/bin/sh\n",
    "etc/group": "root:x:0:\n",
}
# The invitation is passed as a file: every task can read the command lines of the kernel and of the node.
_NODE: Final = """#!/bin/sh
export HOME=/var/lib/swarm SWARM_HOME={home} LANG=C.UTF-8 PATH=/opt/swarm/bin:/usr/bin:/usr/sbin
python -P -m swarm.daemon --home {home} --foreground --mesh-fd=3 3</etc/swarm/invitation
case $? in 0 | 2 | 4) echo "swarm: the node has stopped"; exec sleep 2147483647 ;; esac
sleep 5
"""
_HOME: Final = "var/lib/swarm/node"


class Recipe(NamedTuple):
    """What goes into an image.

    Attributes:
        suite, arch: Debian's names, such as ``bookworm`` and ``arm64``.
        invitation: of the mesh.
        name: of the nodes; each adds the end of its MAC address.
        config: the text of swarm.toml.
        modules: kernel modules besides `DRIVERS`; they are always loaded.
    """

    suite: str
    arch: str
    invitation: str
    name: str
    config: str
    modules: Sequence[str]

    @property
    def platform(self) -> Platform:
        """The platform of its Python."""
        return debian_platform(DEBIAN_PYTHONS[self.suite], DEBIAN_MACHINES[self.arch])


def build_image(recipe: Recipe, wheels: Wheelhouse, archive: debian.Archive, out: Path) -> bool:
    """Write `KERNEL` and `INITRAMFS` into a folder; return whether the image has bytecode.

    Raises:
        ConfigError: mksquashfs is missing, or the kernel has no module of a given name.
        SwarmError: the packages cannot be fetched or packed.
        OSError: a disk is full or read-only.
    """
    if shutil.which("mksquashfs") is None:
        raise ConfigError("a minimal image needs mksquashfs: apt's squashfs-tools, or Homebrew's squashfs")
    with tempfile.TemporaryDirectory(prefix="swarm-image-") as scratch:
        root, kernel, boot = Path(scratch, "root"), Path(scratch, "kernel"), Path(scratch, "boot")
        linux, *others = download_system(archive, recipe.arch)
        debian.unpack([linux], kernel)
        debian.unpack(others, root)
        _copy_modules(kernel, root, recipe.modules, DRIVERS)
        chosen = [
            wheels[wheel] for wheel in choose(wheels, recipe.platform) if wheel.name not in _NOT_INSTALLED
        ]
        make_environment(chosen, root / "opt/swarm", Path("/usr/bin/python3"), recipe.platform.python)
        for pattern in _UNUSED:
            for folder in list(root.glob(pattern)):
                shutil.rmtree(folder, ignore_errors=True)
        has_bytecode = _compile(root, recipe.platform.python)
        _configure(root, recipe)
        _copy_modules(kernel, boot, _BOOT_MODULES)
        _pack(root, boot)
        out.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".swarm-", dir=out) as drafts:
            shutil.copyfile(next(kernel.glob("boot/vmlinuz-*")), Path(drafts, KERNEL))
            Path(drafts, INITRAMFS).touch(0o600)
            with Path(drafts, INITRAMFS).open("wb") as file:
                write_initramfs(boot, file)
            for name in (KERNEL, INITRAMFS):
                Path(drafts, name).replace(out / name)
    return has_bytecode


def download_system(archive: debian.Archive, arch: str) -> list[Path]:
    """Return the packages of an image, the kernel first."""
    names = filter(_NEEDED.match, archive.with_dependencies(*_PACKAGES))
    return archive.download([archive.first_dependency(f"linux-image-{arch}"), *names])


def _copy_modules(kernel: Path, root: Path, asked: Sequence[str], optional: Sequence[str] = ()) -> None:
    """Copy some modules and all that they depend on."""
    folder = next(kernel.glob("usr/lib/modules/*"))
    files = {_module_name(path.name): path for path in folder.rglob("*.ko*")}
    built_in = [_module_name(line) for line in (folder / "modules.builtin").read_text().split()]
    for name in asked:
        if _module_name(name) not in (*files, *built_in):
            raise ConfigError(f"the kernel {folder.name} has no module {name!r}; `lsmod` shows such names")
    copies = root / "usr/lib/modules" / folder.name
    copies.mkdir(parents=True)
    names = [*optional, *map(_module_name, asked)]
    for name in names:
        if name in files:
            path = files.pop(name)
            data = lzma.decompress(path.read_bytes()) if path.suffix == ".xz" else path.read_bytes()
            (copies / f"{name}.ko").write_bytes(data)
            for listed in re.findall(rb"\0depends=([\w,-]+)", data):
                names += map(_module_name, listed.decode().split(","))


def _module_name(file: str) -> str:
    return Path(file).name.partition(".")[0].replace("-", "_")


def _compile(root: Path, version: str) -> bool:
    """Add bytecode if this machine has a Python of the same version; return whether it has."""
    is_own = version == sysconfig.get_python_version()
    python = sys.executable if is_own else shutil.which(f"python{version}")
    if python is None:
        return False
    options = [
        "-qq",
        "--invalidation-mode=unchecked-hash",
        "-x",
        _SELDOM_LOADED,
        "-e",
        ".",
        "-s",
        ".",
        "-p",
        "/",
    ]
    folders = [f"./usr/lib/python{version}", "./usr/lib/python3", "./opt/swarm/lib"]
    subprocess.run(
        [python, "-I", "-m", "compileall", *options, *folders], cwd=root, capture_output=True, check=False
    )
    return any(root.glob(f"usr/lib/python{version}/__pycache__/os.*"))


def _configure(root: Path, recipe: Recipe) -> None:
    for folder in ("dev", "proc", "sys", "run", "tmp", "var/tmp", "etc/swarm", _HOME):
        (root / folder).mkdir(parents=True, exist_ok=True)
    files = {
        **_FILES,
        "etc/swarm/node": _NODE.format(home=shlex.quote(f"/{_HOME}")),
        "etc/swarm/invitation": recipe.invitation,
        "etc/hostname": recipe.name,
        "etc/modules": "\n".join(recipe.modules),
        f"{_HOME}/swarm.toml": recipe.config,
    }
    for name, text in files.items():
        (root / name).write_text(text, encoding="utf-8")
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)
    for name, mode in (("etc/swarm/invitation", 0o600), (_HOME, 0o700), ("tmp", 0o1777), ("var/tmp", 0o1777)):
        (root / name).chmod(mode)


def _pack(root: Path, boot: Path) -> None:
    """Put the system into the folder of the initramfs, with the programs that mount it."""
    for folder in ("dev", "usr/bin"):
        (boot / folder).mkdir()
    (boot / "lib").symlink_to("usr/lib")
    shutil.copy(root / "usr/bin/busybox", boot / "usr/bin")
    (boot / "init").write_text(_BOOT, encoding="utf-8")
    (boot / "init").chmod(0o755)
    options = ["-all-root", "-no-xattrs", "-no-progress", "-comp", "zstd", "-Xcompression-level", "9"]
    command = ["mksquashfs", str(root), str(boot / "system.squashfs"), *options, "-mem", "64M"]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise SwarmError(f"mksquashfs failed: {' '.join(done.stderr.split())}")


def write_initramfs(root: Path, file: IO[bytes]) -> None:
    """Write a folder as a gzipped cpio archive in which root owns everything.

    The format is in the kernel's Documentation/driver-api/early-userspace/buffer-format.rst.
    """
    with gzip.GzipFile("", "wb", compresslevel=1, fileobj=file, mtime=0) as packed:
        for number, (name, mode, data) in enumerate(_entries(root), 1):
            device = (5, 1) if stat.S_ISCHR(mode) else (0, 0)
            fields = (number, mode, 0, 0, 1, 0, len(data), 0, 0, *device, len(name) + 1, 0)
            head = b"070701" + b"".join([b"%08x" % field for field in fields]) + name + b"\0"
            packed.write(head + bytes(-len(head) % 4) + data + bytes(-len(data) % 4))


def _entries(root: Path) -> Iterator[tuple[bytes, int, bytes]]:
    for path in sorted(root.rglob("*")):
        mode = path.lstat().st_mode
        data = path.read_bytes() if stat.S_ISREG(mode) else b""
        yield (
            os.fsencode(path.relative_to(root)),
            mode,
            os.fsencode(path.readlink()) if path.is_symlink() else data,
        )
    yield b"dev/console", stat.S_IFCHR | 0o600, b""
    yield b"TRAILER!!!", 0, b""
