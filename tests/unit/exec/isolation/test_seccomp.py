"""The filter of system calls: what a process that has it can still open."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import struct
from pathlib import Path

import pytest

from swarm.exec.isolation import seccomp
from tests.unit.exec.isolation.test_landlock import in_a_child

has_filters = pytest.mark.skipif(bool(seccomp.refusal()), reason=seccomp.refusal() or "it can")

X86_64, X86, ARM64, ARM, RISCV, MIPS = 0xC000003E, 0x40000003, 0xC00000B7, 0x40000028, 0xC00000F3, 0x8
"""The kernel's numbers for machines, `AUDIT_ARCH_...` of `linux/audit.h`."""
ALLOWED, KILLED = 0x7FFF0000, 0x80000000
NO_FAMILY, NO_CALL = 0x50000 | errno.EAFNOSUPPORT, 0x50000 | errno.ENOSYS
INET, UNIX = 2, 1
STREAM, DATAGRAM, CLOEXEC = 1, 2, 0o2000000


def verdict(machine: int, number: int, *arguments: int) -> int:
    """Run the filter on one system call, as the kernel does; see `linux/filter.h`."""
    data = struct.pack("<iIQ6Q", number, machine, 0, *arguments, *[0] * (6 - len(arguments)))
    code = list(struct.iter_unpack("<HBBI", seccomp.filter_code()))
    place, value = 0, 0
    while True:
        operation, if_so, if_not, constant = code[place]
        place += 1
        if operation == 0x06:
            return int(constant)
        if operation == 0x20:
            value = struct.unpack_from("<I", data, constant)[0]
        elif operation == 0x54:
            value &= constant
        else:
            holds = {0x15: value == constant, 0x35: value >= constant}[operation]
            place += if_so if holds else if_not


@pytest.mark.parametrize(
    ("machine", "make", "pair", "read"),
    [
        (X86_64, 41, 53, 0),
        (X86, 359, 360, 3),
        (ARM64, 198, 199, 63),
        (ARM, 281, 288, 3),
        (RISCV, 198, 199, 63),
    ],
)
def test_every_machine_has_its_own_numbers(machine: int, make: int, pair: int, read: int) -> None:
    assert verdict(machine, make, INET, STREAM) == ALLOWED
    assert verdict(machine, make, UNIX, STREAM) == NO_FAMILY
    assert verdict(machine, make, UNIX | 7 << 32, STREAM) == NO_FAMILY, "the kernel looks at the lower half"
    assert verdict(machine, pair, UNIX, STREAM | CLOEXEC) == ALLOWED
    assert verdict(machine, pair, UNIX, DATAGRAM | CLOEXEC) == NO_FAMILY
    assert verdict(machine, read, UNIX, STREAM) == ALLOWED
    assert verdict(machine, 425) == NO_CALL, "io_uring would open sockets without asking"


def test_ways_around_the_numbers() -> None:
    assert verdict(X86_64, 0x40000000 + 41, UNIX, STREAM) == NO_CALL, "short pointers"
    assert verdict(X86, 102, 1) == NO_FAMILY, "one call for everything"
    assert verdict(MIPS, 4183, INET, STREAM) == KILLED


@has_filters
def test_no_socket_of_another_program_is_reached(tmp_path: Path) -> None:
    def attempts() -> list[str]:
        seccomp.forbid_unix_sockets()
        found = []
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM, socket.SOCK_SEQPACKET):
            for make in (lambda kind: socket.socket(socket.AF_UNIX, kind), _one_of_a_pair):
                try:
                    make(kind).connect(str(tmp_path / str(int(kind))))
                    found.append("reached")
                except OSError as error:
                    found.append(os.strerror(error.errno or 0).partition(" ")[0])
        return found

    listening = []
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM, socket.SOCK_SEQPACKET):
        listening.append(socket.socket(socket.AF_UNIX, kind))
        listening[-1].bind(str(tmp_path / str(int(kind))))
        if kind != socket.SOCK_DGRAM:
            listening[-1].listen()
    assert in_a_child(attempts) == str(["Address", "Transport", "Address", "Address", "Address", "Transport"])
    for each in listening:
        each.close()


def _one_of_a_pair(kind: int) -> socket.socket:
    return socket.socketpair(socket.AF_UNIX, kind)[0]


@has_filters
def test_what_programs_need_of_sockets_still_works() -> None:
    async def echo() -> bytes:
        process = await asyncio.create_subprocess_exec("echo", "hello", stdout=asyncio.subprocess.PIPE)
        return (await process.communicate())[0]

    def work() -> list[object]:
        seccomp.forbid_unix_sockets()
        with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
            return [asyncio.run(echo()), socket.getaddrinfo("127.0.0.1", 80)[0][4]]

    assert in_a_child(work) == str([b"hello\n", ("127.0.0.1", 80)])
