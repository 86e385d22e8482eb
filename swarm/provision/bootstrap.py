"""What a new machine runs first: it gets the wheels of an offer, installs them, and starts the enrollment.

`swarm.provision.offer` puts this module and those that it imports into one script. They need only the
standard library.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib.util
import json
import os
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from io import BufferedRWPair
from pathlib import Path
from typing import Any, Final

from swarm.provision.boot_units import add_step, apt_commands, start_step
from swarm.provision.installer import default_prefix, install
from swarm.provision.interpreters import PythonArchive
from swarm.provision.wheel_choice import InstallError, Wheel, choose, this_platform

SYSTEM_PREFIX: Final = Path("/opt/swarm")
"""Where a card installs."""
PATIENCE_S: Final = 1800.0
"""How long a machine and the member wait for each other: downloads and installs can be slow."""
RETRY_S: Final = 300
_LOST: Final = "the member has closed the connection; run `swarm invite --install` again"


def main(offer: dict[str, Any], member: socket.socket | None = None) -> int:
    """Install from a member's server, or from the script's folder, and enroll; return the exit code."""
    try:
        return _from_member(member) if member else _from_card(offer)
    except (InstallError, OSError, subprocess.CalledProcessError) as error:
        print(f"swarm: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


@contextlib.contextmanager
def progress(text: str) -> Iterator[None]:
    """Show on a terminal what is being done and for how long, until it is over."""
    ended, start = threading.Event(), time.monotonic()

    def show() -> None:
        with contextlib.suppress(OSError):  # a server outlives its terminal
            while os.isatty(2) and not ended.wait(0.3):
                line = f"swarm: {text} ({time.monotonic() - start:.0f} s)"
                os.write(2, f"\r{line[: (os.get_terminal_size(2).columns or 80) - 1]}\x1b[K".encode())
            if os.isatty(2):
                os.write(2, b"\r\x1b[K")

    thread = threading.Thread(target=show, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def send(stream: BufferedRWPair, **message: object) -> None:
    """Send a message of those that `swarm.provision.server` lists."""
    stream.write(json.dumps(message).encode() + b"\n")
    stream.flush()


def _from_member(member: socket.socket) -> int:
    key, *words = sys.argv[1:] or [""]
    if any(word.partition("=")[0] == "--python" for word in words):
        raise InstallError("the member sends the Python: give --python to `swarm invite --install` there")
    member.settimeout(PATIENCE_S)
    stream, error = member.makefile("rwb"), "it was interrupted"
    send(stream, key=ascii(key)[1:-1], platform=this_platform())
    try:
        offer: dict[str, Any] = {"doing": "asking the member for wheels"}
        while "doing" in offer:
            with progress(offer["doing"]):
                offer = json.loads(stream.readline() or json.dumps({"error": _LOST}))
        if "error" in offer:
            raise InstallError(offer["error"])
        if offer["warning"]:
            print(f"swarm: {offer['warning']}", file=sys.stderr)
        release = _install(offer, partial(_download, stream), default_prefix())
        order: dict[str, Any] = {"step": "user", "invitation": offer["invitation"], "words": words}
        if "--lend" in words and sys.stdin:
            order["answers"] = os.dup(0)  # the order itself takes the place of standard input
        code = _enroll(release, order)
        error = f"`swarm join` ended with code {code} there" if code else ""
    except InstallError as failure:
        error = str(failure)
        raise
    finally:
        with contextlib.suppress(OSError), stream:
            send(stream, error=error)
    return code


def _from_card(offer: dict[str, Any]) -> int:
    """Install now, and leave the rest to units, one of which runs this again with ``--again`` if it fails.

    ``--later`` says that the system reboots next, and ``--early`` that it is too early to install.
    """
    script = Path(sys.argv[0]).absolute()
    card, log, is_later = script.parent, script.with_suffix(".log"), "--later" in sys.argv
    names = [wheel.name for wheel in choose([Wheel(*row) for row in offer["wheels"]], this_platform())]
    needed = (
        []
        if "cryptography" in names or importlib.util.find_spec("cryptography")
        else ["python3-cryptography"]
    )
    steps = {}
    if "--again" not in sys.argv:
        again = "[ ! -f {0} ] || python3 {0} --again >>{1} 2>&1"
        steps["swarm-install"] = again.format(shlex.quote(str(script)), shlex.quote(str(log)))
        if packages := needed + offer["packages"]:
            steps["swarm-packages"] = apt_commands(packages, log)
    for name, commands in steps.items():
        add_step(name, commands, RETRY_S, is_urgent=name != "swarm-packages")
    try:
        if "--early" in sys.argv:
            return 0
        if needed:
            raise InstallError(f"waiting for apt to install {needed[0]}, which needs the internet")
        release = _install(offer, lambda wheel: (card / "wheels" / wheel.file).read_bytes(), SYSTEM_PREFIX)
        return _enroll(release, {"step": "card", "card": str(card), "later": is_later})
    finally:
        for name in () if is_later else steps:
            start_step(name)


def _install(offer: dict[str, Any], fetch: Callable[[Wheel | PythonArchive], bytes], prefix: Path) -> Path:
    def checked(about: Wheel | PythonArchive) -> bytes:
        data = fetch(about)
        if hashlib.sha256(data).hexdigest() != about.sha256:
            raise InstallError(f"{about.file} does not match its digest; nothing was installed")
        return data

    platform, python = this_platform(), None
    for about in map(PythonArchive._make, offer.get("pythons", [])):
        with progress(f"copying Python {about.version} ({about.size / 1e6:.0f} MB)"):
            python = (about, checked(about))
        platform = platform._replace(python=about.version)
    wheels = choose([Wheel(*row) for row in offer["wheels"]], platform)
    size = sum([wheel.size for wheel in wheels]) / 1e6
    print(f"installing {len(wheels)} wheels ({size:.0f} MB) for {platform}", flush=True)
    try:
        with tempfile.TemporaryDirectory(prefix="swarm-install-") as scratch, progress("installing"):
            for wheel in wheels:
                Path(scratch, wheel.file).write_bytes(checked(wheel))
            return install([Path(scratch, wheel.file) for wheel in wheels], prefix, python)
    except OSError as error:
        raise InstallError(f"cannot copy the wheels: {error}") from None


def _download(stream: BufferedRWPair, wheel: Wheel | PythonArchive) -> bytes:
    send(stream, file=wheel.file)
    if len(data := stream.read(wheel.size)) < wheel.size:
        raise InstallError(_LOST)
    return data


def _enroll(release: Path, order: dict[str, Any]) -> int:
    command = [str(release / "bin/python"), "-I", "-m", "swarm.provision.enrollment"]
    passed = [order["answers"]] if "answers" in order else []
    return subprocess.run(command, input=json.dumps(order).encode(), pass_fds=passed, check=False).returncode
