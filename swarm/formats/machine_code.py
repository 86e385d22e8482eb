"""Reads the platform, compiler and debugging information of an object file, a library or a program."""

from __future__ import annotations

import contextlib
import struct
import zlib
from collections.abc import Iterator
from typing import IO, Final, NamedTuple

_ELF: Final = b"\x7fELF"
_ARCHIVE: Final = b"!<arch>\n"
_MACH_O: Final = (b"\xce\xfa\xed\xfe", b"\xcf\xfa\xed\xfe")
_UNIVERSAL: Final = b"\xca\xfe\xba\xbe\0\0\0"
_BITCODE: Final = (b"BC\xc0\xde", b"\xde\xc0\x17\x0b")
_COFF: Final = (b"\x4c\x01", b"\x64\x86", b"\x64\xaa")
_MACHINES: Final = {3: "x86", 40: "ARM", 62: "x86-64", 183: "AArch64", 243: "RISC-V"}
_JAVA_VERSION_MIN: Final = b"\x2d"
"""A class file begins like a universal binary, with its version in place of the count of platforms."""


class Origin(NamedTuple):
    """Where machine code comes from. If it names no compiler, a checksum stands for that."""

    platform: str
    compiler: str


def origins_of(content: bytes) -> set[Origin]:
    """Return the origins of the machine code in a file or its members; none for any other content."""
    found = set()
    for one in _members(content) if content.startswith(_ARCHIVE) else [content]:
        if platform := _platform(one):
            found.add(Origin(platform, _compiler(one) or f"unnamed (checksum {zlib.crc32(one):08x})"))
    return found


def is_only_for_debuggers(file: IO[bytes], text: bytes) -> bool:
    """Return whether an ELF file or an archive of them has some text only in its debugging sections."""
    if not (content := file.read(len(_ARCHIVE))).startswith((_ELF, _ARCHIVE)):
        return False
    content += file.read()
    members = _members(content) if content.startswith(_ARCHIVE) else [content]
    return content.count(text) == sum(
        part.count(text) for one in members for part in _sections(one, b".debug_")
    )


def _members(archive: bytes) -> Iterator[bytes]:
    at = len(_ARCHIVE)
    while (size := archive[at + 48 : at + 58].strip()).isdigit():
        name_bytes = archive[at + 3 : at + 16].strip() if archive.startswith(b"#1/", at) else b""  # of BSD
        yield archive[at + 60 + (int(name_bytes) if name_bytes.isdigit() else 0) : at + 60 + int(size)]
        at += 60 + int(size) + int(size) % 2


def _platform(content: bytes) -> str:
    if content.startswith(_ELF) and len(content) >= 52:
        order, is_wide = "<>"[content[5] == 2], content[4] == 2
        machine, flags = struct.unpack_from(f"{order}H{28 if is_wide else 16}xI", content, 18)
        name = f"{_MACHINES.get(machine, machine)} ELF{64 if is_wide else 32}"
        return name + " big-endian" * (order == ">") + f" ABI {flags:#x}" * bool(flags)
    if content.startswith(_MACH_O):
        return f"Mach-O {content[4:8].hex()}"
    if content.startswith(_UNIVERSAL) and content[7:8] < _JAVA_VERSION_MIN:
        return "universal Mach-O"
    if content.startswith(b"MZ") and content.startswith(
        b"PE\0\0", at := int.from_bytes(content[60:64], "little")
    ):
        return f"Windows {content[at + 4 : at + 6].hex()}"
    if content.startswith(_COFF) and content[16:18] == b"\0\0" and content[20:21] == b".":
        return f"Windows {content[:2].hex()}"
    return "LLVM bitcode" if content.startswith(_BITCODE) else ""


def _compiler(content: bytes) -> str:
    """Return what the tools have written into the section ``.comment`` of an ELF file, else ""."""
    comments = next(_sections(content, b".comment\0"), b"").decode(errors="replace").split("\0")
    return ", ".join(sorted(set(comments) - {""}))


def _sections(content: bytes, prefix: bytes) -> Iterator[bytes]:
    """Yield those of an ELF file whose names have a prefix."""
    if not content.startswith(_ELF):
        return
    with contextlib.suppress(struct.error, IndexError, OverflowError):  # it is damaged or cut off
        order = "<>"[content[5] == 2]
        header, row = ("40xQ10x3H", "I20x2Q") if content[4] == 2 else ("32xI10x3H", "I12x2I")
        table, step, count, names = struct.unpack_from(order + header, content)
        sections = [struct.unpack_from(order + row, content, table + at * step) for at in range(count)]
        for name, start, size in sections:
            if content.startswith(prefix, sections[names][1] + name):
                yield content[start : start + size]
