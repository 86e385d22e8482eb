"""distcc's requests, and serving one with the real `distccd`.

A request is a series of tokens: four letters, eight hexadecimal digits, and usually that many bytes.
"""

from __future__ import annotations

import contextlib
import os
import select
import shlex
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from typing import IO, Final, NamedTuple

from swarm.tools.programs import find_program, write_script

_COUNTS: Final = (b"DIST", b"ARGC", b"NFIL")
"""The tokens without bytes."""
WAKE_S: Final = 0.001

_WRAPPER: Final = """\
for errors in "$TMPDIR"/*.stderr; do rm "$errors"; exec {compiler} "$@" 2>"$errors" 9>"$TMPDIR/ended"; done
"""
"""`distccd --inetd` looks for the compiler's end once a second, and whenever a byte arrives, so it is sent
bytes once the compiler has closed the pipe `ended`. It complains of each in the file of the compiler's
errors, which is therefore replaced by a new one."""


class Request(NamedTuple):
    """A request, cut at the name of its compiler."""

    head: bytes
    compiler: str
    rest: bytes


def read_request(source: IO[bytes]) -> Request:
    """Read a request of protocol 1, 2 or 3; distcc does not close its side behind it.

    Raises:
        EOFError: it is cut short, as when the preprocessor fails.
        ValueError: it is no request.
    """
    parts: list[bytes] = []
    files_left = -1
    while files_left:
        head = _exactly(source, 12)
        token, number = head[:4], int(head[4:], 16)
        parts += [head, b"" if token in _COUNTS else _exactly(source, number)]
        if token in (b"NFIL", b"DOTI"):
            files_left = number if token == b"NFIL" else 0
        elif token in (b"FILE", b"LINK"):
            files_left -= 1
    at = [head[:4] for head in parts[::2]].index(b"ARGV") * 2
    return Request(b"".join(parts[:at]), os.fsdecode(parts[at + 1]), b"".join(parts[at + 2 :]))


def _exactly(source: IO[bytes], size: int) -> bytes:
    data = source.read(size)
    if len(data) < size:
        raise EOFError
    return data


def has_succeeded(response: bytes) -> bool:
    """Return whether a response says that the compiler has exited with 0."""
    return response[12:24] == b"STAT00000000"


def compile_file(compiler: str, head: bytes, rest: bytes) -> tuple[bytes, str]:
    """Return the response of this host's `distccd` to a request, or b"" and why there is none."""
    is_root = os.getuid() == 0  # distccd then becomes another user, who cannot enter a task's folder
    with tempfile.TemporaryDirectory(prefix="swarm-cc", dir="/tmp" if is_root else None) as folder:  # noqa: S108
        wrapper = os.fsencode(
            write_script(Path(folder, "cc"), _WRAPPER.format(compiler=shlex.quote(compiler)))
        )
        pipe = f"{folder}/ended"
        os.mkfifo(pipe)
        if is_root:
            shutil.chown(folder, "nobody")
            shutil.chown(pipe, "nobody")
        words = [find_program("distccd") or "distccd", "--inetd", "--enable-tcp-insecure", "--nice=0"]
        with (
            os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as ended,
            subprocess.Popen(
                [*words, "--user=nobody", "--log-file", os.devnull],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env={**os.environ, "TMPDIR": folder},
                cwd=folder,
            ) as server,
        ):
            assert server.stdin is not None and server.stdout is not None  # noqa: PT018
            with contextlib.suppress(
                BrokenPipeError
            ):  # the input stays open: its end would kill the compiler
                server.stdin.write(b"%sARGV%08x%s%s" % (head, len(wrapper), wrapper, rest))
                server.stdin.flush()
                select.select([server.stdout, ended], [], [])
                began = time.monotonic()
                while not select.select([server.stdout], [], [], WAKE_S + (time.monotonic() - began) / 50)[0]:
                    server.stdin.write(b"\0")
                    server.stdin.flush()
            response = server.stdout.read()
            with contextlib.suppress(BrokenPipeError):
                server.stdin.close()
    if server.returncode and not response[24:]:
        return b"", f"distccd has exited with {server.returncode}"
    return response, ""
