"""What runs on which machine: names of architectures, and the tags that every node has by its facts.

The architecture is that of the userland in which a node runs, not the kernel's: on a board with a kernel of
64 bits and a system of 32 it is ``armv7l``. Names are those of ``uname -m`` on Linux; others for the same
thing, such as ``amd64`` and ``arm64``, are understood.
"""

from __future__ import annotations

from typing import Final

from swarm.core.node_names import NODE_TAG, long_name

ARCH_TAG: Final = "arch="
OS_TAG: Final = "os="
CPU_TAG: Final = "cpu="
TRANSFERS_TAG: Final = "transfers=yes"
"""Of nodes whose owners let them copy objects, and download packages, at present."""

TRACES_TAG: Final = "traces=yes"
"""Of nodes without the fact `UNTRACED`."""

UNTRACED: Final = "untraced"
"""Fact: true if it cannot trace its tasks, as a Mac cannot; missing otherwise."""

TRUSTS: Final = "trusts"
"""Fact: ids of the keys of which one must have signed what the node runs; missing if it runs anything."""

ISOLATES: Final = "isolated"
"""Fact: true if its tasks cannot read the secret of the mesh; missing otherwise."""

PACKAGES: Final = "pkgs"
"""Fact: the fingerprint of the packages that a node had at its start (`swarm.packages.catalog`)."""

CPU: Final = "cpu"
"""Fact: bit i says that all its cores have `CPU_FEATURES[i]`. Names would not fit into a rumour."""
CPU_FEATURES: Final = (
    "neon",
    "vfpv4",
    "asimddp",
    "sve",
    "sve2",
    "aes",
    "sse4_2",
    "avx",
    "avx2",
    "fma",
    "bmi2",
    "avx512f",
)
"""As Linux calls them. Only append."""

PROGRAM_HEAD_SIZE: Final = 20
"""Bytes of a program that tell its architecture."""

_SAME: Final = {
    "amd64": "x86_64",
    "x64": "x86_64",
    "x86-64": "x86_64",
    "arm64": "aarch64",
    "x86": "i686",
    "i386": "i686",
    "i486": "i686",
    "i586": "i686",
    "armhf": "armv7l",
    "armel": "arm",
}
_NARROW: Final = {"x86_64": "i686", "aarch64": "armv7l"}
"""What programs of 32 bits run as on a processor of 64."""
_ELF: Final = {
    (1, 3): "i686",
    (1, 40): "arm",
    (2, 22): "s390x",
    (2, 62): "x86_64",
    (2, 183): "aarch64",
    (2, 243): "riscv64",
}
"""By class (1: 32 bits, 2: 64 bits) and machine in the head of an ELF file."""


def architecture(machine: str, bits: int = 0) -> str:
    """Return the one name that an architecture has here; names of unknown ones in small letters.

    Args:
        machine: as the system, or somebody, calls it; unknown kinds of ARM with 32 bits are ``arm``.
        bits: of pointers in the programs that are meant, 32 or 64; 0 when that is not known.
    """
    name = machine.lower()
    name = _SAME.get(name, name)
    if name.startswith("arm"):
        name = _arm(name)
    if bits == 32:
        return _NARROW.get(name, name)
    if bits == 64 and name.startswith("arm"):
        return "aarch64"
    return "x86_64" if bits == 64 and name == "i686" else name


def _arm(name: str) -> str:
    if name.startswith("armv6"):
        return "armv6l"
    if name.startswith(("armv7", "armv8")):  # a processor of version 8 in its mode of 32 bits
        return "armv7l"
    return "arm"


def program_architecture(head: bytes) -> str:
    """Return the architecture that a program is made for, "" for what is no ELF file or of an unknown one.

    Args:
        head: its first `PROGRAM_HEAD_SIZE` bytes, or more.
    """
    if len(head) < PROGRAM_HEAD_SIZE or head[:4] != b"\x7fELF":
        return ""
    machine = head[18] + 256 * head[19] if head[5] == 1 else head[19] + 256 * head[18]
    return _ELF.get((head[4], machine), "")


def needed_tag(program: bytes) -> str:
    """Return the tag of the nodes that can run a program, "" when its bytes do not tell.

    Only ELF files of 64 bits tell: many systems run those of 32 bits beside their own.

    Args:
        program: its first `PROGRAM_HEAD_SIZE` bytes, or more.
    """
    name = program_architecture(program)
    return "" if name in ("", "arm", "i686") else ARCH_TAG + name


def machine_tags(facts: dict[str, object]) -> list[str]:
    """Return the tags that a node has besides those that it tells, by its facts.

    ``arch=`` with its architecture, also ``arch=arm`` for every ARM with 32 bits, and ``os=`` with its system
    (``linux``, ``android``, ``darwin``); and ``cpu=`` with each of the `CPU_FEATURES` that it has.
    ``node=NAME-ID`` holds even while it has no namesake.
    """
    told = facts.get("tags")
    parts = [str(tag).partition("=") for tag in told] if isinstance(told, list) else []
    values = {key: value for key, _, value in parts}
    tags = [NODE_TAG + long_name(values["node"], values["id"])] if "node" in values and "id" in values else []
    arch, system = facts.get("arch"), facts.get("platform")
    if isinstance(arch, str) and arch:
        tags.append(ARCH_TAG + arch)
        if arch.startswith("armv"):
            tags.append(f"{ARCH_TAG}arm")
    if isinstance(system, str) and system:
        tags.append(OS_TAG + system)
    return tags + [CPU_TAG + name for name in cpu_features(facts)]


def cpu_features(facts: dict[str, object]) -> list[str]:
    """Return the names of the features in the fact `CPU`."""
    bits = facts.get(CPU)
    return [name for at, name in enumerate(CPU_FEATURES) if bits >> at & 1] if isinstance(bits, int) else []


def cpu_bits(cpuinfo: str) -> int:
    """Return the fact `CPU` for the text of ``/proc/cpuinfo``."""
    bits = -1
    for line in cpuinfo.splitlines():
        key, _, value = line.partition(":")
        if key.strip() in ("flags", "Features"):
            names = ["neon" if name == "asimd" else name for name in value.split()]
            bits &= sum([1 << at for at, name in enumerate(CPU_FEATURES) if name in names])
    return max(bits, 0)


def usual_tag(tag: str) -> str:
    """Return a tag as nodes have it: ``arch=arm64`` is ``arch=aarch64``; other tags are not changed."""
    name = tag[len(ARCH_TAG) :].lower()
    is_known = tag.startswith(ARCH_TAG) and (name in _SAME or name.startswith("armv"))
    return ARCH_TAG + architecture(name) if is_known else tag


def key_id(public_key: str) -> str:
    """Return the short name of a key, given in hexadecimal. It guides placement, and proves nothing."""
    return public_key[:8]


def trusted_ids(facts: dict[str, object]) -> list[str]:
    """Return the fact `TRUSTS`, [] for a node that runs anything."""
    told = facts.get(TRUSTS)
    return [one for one in told if isinstance(one, str)] if isinstance(told, list) else []


def why_refused(signer: str, trusted: list[str]) -> str:
    """Return why a node that trusts only these keys refuses work of `signer` ("": unsigned), or ""."""
    if not signer:
        return "it refuses unsigned work (see `swarm key sign-with`)"
    return "" if signer in trusted else f"it does not trust the key {signer} that signed the work"
