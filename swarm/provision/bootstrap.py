"""What a new machine runs first: it gets the wheels of an offer, installs them, and starts the enrollment.

`swarm.provision.offer` puts this module and those that it imports into one script. They need only the
standard library.
"""

from __future__ import annotations

import hashlib
import http.client
import importlib.util
import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from swarm.provision.boot_units import add_step, apt_commands, start_step
from swarm.provision.installer import default_prefix, install
from swarm.provision.interpreters import PythonArchive
from swarm.provision.wheel_choice import InstallError, Wheel, choose, this_platform

SYSTEM_PREFIX: Final = Path("/opt/swarm")
"""Where a card installs."""
TIMEOUT_S: Final = 60.0
RETRY_S: Final = 300


def main(offer: dict[str, Any], host: str | None = None) -> int:
    """Install from the member at `host`, or from the script's folder, and enroll; return the exit code."""
    try:
        return _from_member({**offer, "host": host}) if host else _from_card(offer)
    except (InstallError, OSError, subprocess.CalledProcessError) as error:
        print(f"swarm: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


def masked(data: bytes, key: str) -> bytes:
    """Encrypt or decrypt with a key that is used for nothing else; the script's digest ensures integrity."""
    stream = hashlib.shake_256(b"invitation " + key.encode()).digest(len(data))
    return bytes([byte ^ mask for byte, mask in zip(data, stream, strict=True)])


def token_of(key: str) -> str:
    """Return the token that goes with a key. It travels in the clear and does not reveal the key."""
    return hashlib.sha256(b"token " + key.encode(errors="replace")).hexdigest()[:32]


def _from_member(offer: dict[str, Any]) -> int:
    key, *words = sys.argv[1:] or [""]
    if token_of(key) != offer["token"]:
        raise InstallError("the key at the end of the line is wrong or cut off; copy the whole line again")
    if any(word.partition("=")[0] == "--python" for word in words):
        raise InstallError("the member sends the Python: give --python to `swarm invite --install` there")
    release = _install(offer, partial(_download, offer), default_prefix())
    invitation = json.loads(masked(bytes.fromhex(offer["invitations"]), key))[offer["host"]]
    order: dict[str, Any] = {"step": "user", "invitation": invitation, "words": words}
    if "--lend" in words and sys.stdin:
        order["answers"] = os.dup(0)  # the order itself takes the place of standard input
    return _enroll(release, order)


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
    if archives := {about.machine: about for about in map(PythonArchive._make, offer.get("pythons", []))}:
        if not platform.glibc or platform.machine not in archives:
            raise InstallError(
                f"this line has a Python for Linux with glibc on {' and '.join(archives)}, and this is "
                f"{platform}; run `swarm invite --install` without --python"
            )
        python = (archives[platform.machine], checked(archives[platform.machine]))
        platform = platform._replace(python=python[0].version)
    wheels = choose([Wheel(*row) for row in offer["wheels"]], platform)
    size = sum([wheel.size for wheel in wheels]) / 1e6
    try:
        with tempfile.TemporaryDirectory(prefix="swarm-install-") as scratch:
            for wheel in wheels:
                Path(scratch, wheel.file).write_bytes(checked(wheel))
            print(f"installing {len(wheels)} wheels ({size:.0f} MB) for {platform}", flush=True)
            return install([Path(scratch, wheel.file) for wheel in wheels], prefix, python)
    except OSError as error:
        raise InstallError(f"cannot copy the wheels: {error}") from None


def _download(offer: dict[str, Any], wheel: Wheel | PythonArchive) -> bytes:
    connection = http.client.HTTPConnection(offer["host"], offer["port"], timeout=TIMEOUT_S)
    try:
        connection.request("GET", f"/{offer['token']}/{wheel.file}")
        response = connection.getresponse()
        if response.status != http.HTTPStatus.OK:
            raise http.client.HTTPException(response.reason)
        return response.read(wheel.size)
    except (OSError, http.client.HTTPException) as error:
        raise InstallError(
            f"cannot get {wheel.file} from {offer['host']} ({error}); if the line has expired, "
            "run `swarm invite --install` again"
        ) from None
    finally:
        connection.close()


def _enroll(release: Path, order: dict[str, Any]) -> int:
    command = [str(release / "bin/python"), "-I", "-m", "swarm.provision.enrollment"]
    passed = [order["answers"]] if "answers" in order else []
    return subprocess.run(command, input=json.dumps(order).encode(), pass_fds=passed, check=False).returncode
