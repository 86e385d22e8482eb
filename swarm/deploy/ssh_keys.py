"""SSH public keys: reading them from a file, and the task that adds them to a node's ``authorized_keys``."""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.deploy.receiving import ISOLATED, error_text, is_isolated

FILE_BYTES_MAX: Final = 1024 * 1024
_KEY: Final = re.compile(r"(?:^|\s)((?:ssh|ecdsa|sk)-[\w@.-]+)\s+([A-Za-z0-9+/]+=*)(?:\s|$)")


class PublicKey(NamedTuple):
    """A line for ``authorized_keys``, and the fingerprint of its key as ``ssh-keygen -l`` prints it."""

    line: str
    fingerprint: str


def key_in(line: str) -> PublicKey | None:
    """Return the key in a line of OpenSSH's format, which may have options and a comment; None for none."""
    found = None if line.lstrip().startswith("#") else _KEY.search(line)
    if found is None:
        return None
    try:
        blob = base64.b64decode(found[2], validate=True)
    except binascii.Error:
        return None
    fields, rest = [], blob
    while len(rest) >= 4 and (end := 4 + int.from_bytes(rest[:4], "big")) <= len(rest):
        fields.append(rest[4:end])
        rest = rest[end:]
    is_cut = bool(rest) and "-cert-" not in found[1]  # certificates also have fields without a length
    if is_cut or len(fields) < 2 or fields[0] != found[1].encode():
        return None
    digest = base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip("=")
    return PublicKey(line.strip(), f"SHA256:{digest}")


def find_identity(given: Path | None) -> Path:
    """Return the file with the public key: `given`, its ``.pub`` sibling, or the newest ``~/.ssh/id_*.pub``.

    Raises:
        ConfigError: none is given, and the user has none.
    """
    if given is not None:
        sibling = Path(f"{given}.pub")
        return sibling if sibling.is_file() else given
    found = [
        path for path in Path.home().glob(".ssh/id_*.pub") if path.is_file() and "-cert" not in path.name
    ]
    if not found:
        raise ConfigError(
            "there is no public key ~/.ssh/id_*.pub; make one with ssh-keygen, or name one with -i"
        )
    return max(found, key=lambda path: path.stat().st_mtime)


def read_keys(path: Path) -> list[PublicKey]:
    """Return the keys in a file, each once.

    Raises:
        ConfigError: it cannot be read, or has anything but public keys and comments. Its text is not quoted.
    """
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"cannot read the key: {error_text(error)}") from None
    text = data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")
    if "PRIVATE KEY" in text:
        raise ConfigError(f"{str(path)!r} is a private key; name the public one, whose name ends with .pub")
    keys: dict[str, PublicKey] = {}
    for number, line in enumerate(text.splitlines(), 1):
        if key := key_in(line):
            keys.setdefault(key.fingerprint, key)
        elif line.strip() and not line.lstrip().startswith("#"):
            example = "`ssh-ed25519 AAAA... comment`"
            raise ConfigError(f"line {number} of {str(path)!r} is not a whole public key such as {example}")
    if not keys:
        raise ConfigError(f"{str(path)!r} holds no public key; make one with ssh-keygen")
    return list(keys.values())


def authorize(keys: list[PublicKey], dry_run: bool) -> tuple[tuple[str, list[str]] | None, str]:
    """On a node: add the keys that its user has not authorized; return the file and their fingerprints."""
    if is_isolated():
        return None, ISOLATED
    path = Path.home() / ".ssh" / "authorized_keys"
    try:
        old = path.read_bytes() if path.exists() else b""
        known = {key.fingerprint for key in map(key_in, old.decode(errors="replace").split("\n")) if key}
        new = [key for key in keys if key.fingerprint not in known]
        if new and not dry_run:
            path.parent.mkdir(0o700, exist_ok=True)
            path.touch(0o600)
            gap = "\n" if old and not old.endswith(b"\n") else ""
            with path.open("ab") as file:
                file.write((gap + "".join([f"{key.line}\n" for key in new])).encode())
    except OSError as error:
        return None, error_text(error)
    return (str(path), [key.fingerprint for key in new]), ""
