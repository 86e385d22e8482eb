"""Systems that have never seen swarm: Debian userlands, and virtual machines on a tap device.

``python -m tests.netns.guests FOLDER PART...`` fetches and builds what `test_guests.py` needs, which then
uses no network but its own. A PART is `minimal-ARCH`, `board-NAME`, `userland-SUITE-ARCH`, `debian` or
`mirror`. Needs root.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from swarm.packages.resolver import download_wheels
from swarm.provision import debian, minimal, wheelhouse
from tests.netns.lab import NamespaceHost

GATEWAY = "10.94.0.1"
EMULATORS = {
    "amd64": ("qemu-system-x86_64", "-cpu max", "ttyS0"),
    "arm64": ("qemu-system-aarch64", "-machine virt -cpu cortex-a53", "ttyAMA0"),
    "pi5": ("qemu-system-aarch64", "-machine virt -cpu cortex-a76", "ttyAMA0"),
    "pi4_32": ("qemu-system-aarch64", "-machine virt -cpu cortex-a72", "ttyAMA0"),
    "pi2": ("qemu-system-arm", "-machine virt,highmem=off -cpu cortex-a7", "ttyAMA0"),
}
BOARDS = {
    "pi5": ("arm64", "arm64", "arm64-16k"),
    "pi4_32": ("armhf", "arm64", "arm64"),
    "pi2": ("armhf", "armhf", "armmp"),
}
"""Debian 13 with a kernel like a Raspberry Pi's: the architectures of system and kernel, and its flavour."""
DEBIAN = "systemd-sysv,udev,dbus,sudo,apt,cloud-init,linux-image-cloud-amd64,zstd,libopenmpi3"
"""Open MPI's libraries are there already, because unpacking them under emulation takes minutes."""
MIRRORED = ("openmpi-bin", "python3-mpi4py", "rsync")
MIRROR_PORT = 8000
DEBIAN_FILES = {
    # As on Raspberry Pi OS. With no other data source, cloud-init looks for no metadata server.
    "etc/cloud/cloud.cfg.d/99-card.cfg": "datasource_list: [NoCloud, None]\n"
    "datasource: {NoCloud: {seedfrom: 'file:///boot/firmware/'}}\nnetwork: {config: disabled}\n",
    "etc/apt/sources.list": f"deb [trusted=yes] http://{GATEWAY}:{MIRROR_PORT}/ ./\n",
    "etc/fstab": "/dev/vdb1 /boot/firmware vfat defaults 0 0\n",
    "etc/hostname": "raspberrypi\n",
    "etc/systemd/network/wired.network": "[Match]\nName=e*\n[Network]\nDHCP=ipv4\nLinkLocalAddressing=no\n",
    "etc/systemd/system.conf.d/slow.conf": "[Manager]\nDefaultTimeoutStartSec=600\n"
    "DefaultDeviceTimeoutSec=600\n",
    "etc/systemd/system.conf.d/pins.conf": "[Manager]\nDefaultEnvironment=GPIOZERO_PIN_FACTORY=mock\n",
    # Like the dialog of Raspberry Pi OS Lite, this holds up multi-user.target until the owner has an account.
    "etc/systemd/system/userconfig.service": "[Service]\nType=oneshot\n"
    "ExecStart=sh -c 'until id ada >/dev/null 2>&1; do sleep 10; done'\n"
    "[Install]\nWantedBy=multi-user.target\n",
    "boot/firmware/.keep": "",
}


def make_debian(folder: Path) -> None:
    """Build the disk, kernel and initramfs of Debian 12 with systemd and cloud-init."""
    root = folder / "root"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    options = ["--variant=essential", f"--include={DEBIAN}", f"--keyring={debian.KEYRING}", "--quiet"]
    source = f"deb {debian.own_mirror()} bookworm main"
    subprocess.run(["mmdebstrap", *options, "bookworm", root, source], check=True)
    for name, text in DEBIAN_FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    units = ["systemd-networkd", "userconfig"]
    subprocess.run(["systemctl", "--root", root, "--quiet", "enable", *units], check=True)
    subprocess.run(["groupadd", "--root", root, "--system", "gpio"], check=True)
    for name in (minimal.KERNEL, minimal.INITRAMFS):
        shutil.copy(next(root.glob(f"boot/{name}-*")), folder / name)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", root, folder / "disk.img", "1500M"], check=True)
    shutil.rmtree(root)


def make_mirror(folder: Path, downloads: Path) -> None:
    """Make an apt repository of `MIRRORED`, and download gpiozero, of which Debian 12's is too old."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    archive = debian.Archive("bookworm", "amd64", downloads / "debian")
    for number, package in enumerate(archive.download(archive.with_dependencies(*MIRRORED))):
        shutil.copy(package, folder / f"{number}.deb")
    with (folder / "Packages").open("wb") as index:
        subprocess.run(["dpkg-scanpackages", "."], cwd=folder, stdout=index, check=True)
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "--dest", folder / "wheels", "gpiozero"], check=True)


def make_userland(root: Path, suite: str, arch: str, downloads: Path) -> None:
    """Unpack Python and a shell, without pip or ensurepip; download the wheels that they lack."""
    packages = ["python3", "dash", "coreutils"]
    platform = wheelhouse.debian_platform(wheelhouse.DEBIAN_PYTHONS[suite], wheelhouse.DEBIAN_MACHINES[arch])
    if arch == "armhf":
        packages.append("python3-cryptography")
    else:
        wheelhouse.complete({}, [platform], downloads / "wheels", download=True)
    archive = debian.Archive(suite, arch, downloads / "debian")
    shutil.rmtree(root, ignore_errors=True)
    debian.unpack(archive.download(archive.with_dependencies(*packages)), root)
    for name in ("proc", "sys", "dev", "tmp"):
        (root / name).mkdir(exist_ok=True)


def board_archive(folder: Path, arch: str) -> debian.Archive:
    """Return Debian 13, whose index is fetched only once."""
    cache = folder / "downloads/debian"
    return debian.Archive(
        "trixie", arch, cache, update=not any(cache.glob(f"trixie-{arch}/lists/*Packages*"))
    )


def make_board(folder: Path, name: str) -> None:
    """Download the system and the kernel of one of `BOARDS`, and NumPy where the index has it."""
    arch, kernel_arch, flavour = BOARDS[name]
    own, kernels = folder / f"board-{name}", board_archive(folder, kernel_arch)
    own.mkdir(exist_ok=True)
    shutil.copy(*kernels.download([kernels.first_dependency(f"linux-image-{flavour}")]), own / "kernel.deb")
    _, *system = minimal.download_system(board_archive(folder, arch), "armmp" if arch == "armhf" else arch)
    for number, package in enumerate(system):
        shutil.copy(package, own / f"system-{number}.deb")
    if arch == "arm64":
        download_wheels(["numpy"], ["3.13-linux-aarch64"], own, [], own)


def make(folder: Path, part: str) -> None:
    """Make a part, unless it was made before."""
    kind, *words = part.split("-")
    if (folder / f"{part}.done").exists():
        return
    print(f"making {part}", flush=True)
    if kind == "debian":
        make_debian(folder / part)
    elif kind == "mirror":
        make_mirror(folder / part, folder / "downloads")
    elif kind == "board":
        make_board(folder, *words)
    elif kind == "userland":
        make_userland(folder / part, *words, folder / "downloads")
    else:
        minimal.download_system(debian.Archive("bookworm", words[0], folder / "downloads/debian"), words[0])
    (folder / f"{part}.done").touch()


def add_tap(host: NamespaceHost) -> None:
    """Give a namespace a tap device with a DHCP server, which names no router and no DNS server."""
    host.run("ip", "tuntap", "add", "tap0", "mode", "tap")
    host.run("ip", "addr", "add", f"{GATEWAY}/24", "brd", "+", "dev", "tap0")
    host.run("ip", "link", "set", "tap0", "up")
    options = (
        "--no-daemon --conf-file=/dev/null --port=0 --interface=tap0 --leasefile-ro --no-ping --dhcp-option=3"
    )
    host.spawn("dnsmasq", *options.split(), "--quiet-dhcp", "--dhcp-range=10.94.0.10,10.94.0.99")


def boot(host: NamespaceHost, arch: str, files: Path, memory_mib: int, *more: str, append: str = ""):
    """Start qemu with the kernel and initramfs in `files`; its only network is the tap device."""
    program, machine, console = EMULATORS[arch]
    return host.spawn(
        *(program, *machine.split(), "-m", str(memory_mib), "-nodefaults", "-display", "none", "-no-reboot"),
        *("-serial", f"file:{host.folder}/console.log", "-append", f"console={console} panic=1 {append}"),
        *("-rtc", "base=2020-01-01"),  # boards have no clock
        *("-kernel", str(files / minimal.KERNEL), "-initrd", str(files / minimal.INITRAMFS)),
        *("-netdev", "tap,id=net,ifname=tap0,script=no,downscript=no"),
        *("-device", "virtio-net-pci,netdev=net,romfile=", "-device", "virtio-rng-pci", *more),
    )


if __name__ == "__main__":
    place = Path(sys.argv[1]).absolute()
    place.mkdir(parents=True, exist_ok=True)
    for wanted in sys.argv[2:]:
        make(place, wanted)
