"""The member's side of `swarm invite --install`: the install script, the line to paste, and their server.

The line holds the script's digest, and the script holds the digests of the wheels, so plain HTTP cannot alter
anything. The script also holds the invitation, encrypted with a key that is only in the line. A line is
therefore of no use once its server has ended, except to somebody who also recorded the download.
"""

from __future__ import annotations

import hashlib
import json
import secrets
import shlex
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.provision.bootstrap import masked, token_of
from swarm.provision.interpreters import PythonArchive
from swarm.provision.wheel_choice import Wheel
from swarm.provision.wheelhouse import Wheelhouse

SCRIPT: Final = "install.py"

# Any Python 3 must be able to read these two, so that an old one says what is wrong.
_LOADER: Final = '''"""Installs swarm and joins a mesh."""
import os, sys, types
if sys.version_info < (3, 11):
    sys.exit("swarm: needs Python 3.11 or later, and this is " + sys.version.split()[0]
             + "; install one, and begin the line with its name, such as python3.13")
for name, source in {sources!a}:
    module = sys.modules[name] = types.ModuleType(name)
    exec(compile(source, name, "exec"), module.__dict__)
code = module.main({offer!a}, globals().get("host"))
sys.stdout.flush()
os._exit(code)  # the line's threads may still wait for addresses that do not answer
'''
_LINE: Final = (
    "import sys,hashlib,http.client as h,concurrent.futures as f;A={hosts};p=f.ThreadPoolExecutor(len(A));"
    'g=lambda c:c.request("GET","/{token}/{script}") or (c.host,c.getresponse().read({size}));'
    "F=[p.submit(g,h.HTTPConnection(a,{port},timeout=30)) for a in A];"
    "[exec(d,dict(host=a)) for a,d in (x.result() for x in f.as_completed(F) if not x.exception()) "
    'if hashlib.sha256(d).hexdigest()=="{digest}"];'
    'sys.exit("swarm: %s did not send the installer (%s); if this line has expired, run `swarm invite '
    '--install` again"%(", ".join(A),F[0].exception() or "wrong answer"))'
)
"""Asks all addresses of the member at once, and runs the first answer that has the right digest."""


class Offer(NamedTuple):
    """A running offer.

    Attributes:
        command: the line to paste.
        pid: of its server.
        port: where that listens.
        expires: seconds since 1970.
    """

    command: str
    pid: int
    port: int
    expires: float


def install_script(wheels: Iterable[Wheel], **more: Any) -> bytes:
    """Return the script that installs the best of some wheels; `more` is for `bootstrap.main`."""
    sources = [
        (f"{__package__}.{name}", Path(__file__).with_name(f"{name}.py").read_text(encoding="utf-8"))
        for name in (
            "wheel_choice",
            "interpreters",
            "system_packages",
            "installer",
            "boot_units",
            "bootstrap",
        )
    ]
    offer = {"wheels": [list(wheel) for wheel in wheels], **more}
    return _LOADER.format(sources=sources, offer=offer).encode()


def listen(host: str, port: int) -> socket.socket:
    """Return the socket for an offer; port 0 is any free one.

    Raises:
        ConfigError: the address is not this machine's, or the port is taken.
    """
    try:
        family, _, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        return socket.create_server(address, family=family)
    except (OSError, UnicodeError) as error:
        said = str(getattr(error, "strerror", error)).partition(" (while")[0]
        raise ConfigError(f"cannot listen on {host} port {port}: {said}; see --listen and --port") from None


def start_offer(
    listener: socket.socket,
    folder: Path,
    wheels: Wheelhouse,
    invitations: Mapping[str, str],
    lifetime_s: float,
    home: Path,
    pythons: Mapping[PythonArchive, Path] | None = None,
) -> Offer:
    """Serve wheels and an invitation from a background process.

    Args:
        listener: from :func:`listen`; the caller still closes it.
        folder: a private folder, which the server removes when it ends.
        wheels: are copied into it.
        invitations: for each host at which boards may reach the listener, the one that they then get.
        lifetime_s: the server ends after this time.
        home: of the member; the server also ends when it is deleted.
        pythons: archives for the boards to use in place of their own Python; they are copied too.

    Raises:
        OSError: the folder cannot be written.
    """
    pythons = pythons or {}
    for about, path in pythons.items():
        shutil.copyfile(path, folder / about.file)
    for wheel, path in wheels.items():
        if path.parent != folder:
            shutil.copyfile(path, folder / wheel.file)
    key = secrets.token_hex(16)
    port = listener.getsockname()[1]
    place = {"port": port, "token": token_of(key)}
    script = install_script(
        wheels,
        **place,
        pythons=[list(about) for about in pythons],
        invitations=masked(json.dumps(dict(invitations)).encode(), key).hex(),
    )
    (folder / SCRIPT).write_bytes(script)
    expires = time.time() + lifetime_s
    order = {"folder": str(folder), "token": place["token"], "expires": expires, "home": str(home.absolute())}
    server = subprocess.Popen(
        [sys.executable, "-I", str(Path(__file__).with_name("server.py")), str(listener.fileno())],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        pass_fds=[listener.fileno()],
        start_new_session=True,
        cwd="/",
    )
    assert server.stdin is not None, "it is a pipe"
    with server.stdin:
        server.stdin.write(json.dumps(order).encode())
    server.returncode = 0  # it outlives this process, so Popen must not warn that it still runs
    hosts, digest = json.dumps(list(invitations)), hashlib.sha256(script).hexdigest()
    code = _LINE.format(**place, hosts=hosts, script=SCRIPT, size=len(script), digest=digest)
    return Offer(shlex.join(["python3", "-I", "-c", code, key]), server.pid, port, expires)
