"""Small wheels for tests, so that none needs a package index."""

from __future__ import annotations

import base64
import hashlib
import zipfile
from pathlib import Path


def make_wheel(folder: Path, name: str, version="1.0", tag="py3-none-any", source="", needs=()) -> Path:
    """Write the wheel of one module, which has its version as VERSION."""
    folder.mkdir(parents=True, exist_ok=True)
    path, about = folder / f"{name}-{version}-{tag}.whl", f"{name}-{version}.dist-info"
    required = "".join(f"Requires-Dist: {line}\n" for line in needs)
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{name}.py", f"VERSION = {version!r}\n{source}")
        wheel.writestr(
            f"{about}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{required}"
        )
        wheel.writestr(f"{about}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n")
        digests = {
            one: base64.urlsafe_b64encode(hashlib.sha256(wheel.read(one)).digest())
            for one in wheel.namelist()
        }
        rows = [f"{one},sha256={digest.decode().rstrip('=')},\n" for one, digest in digests.items()]
        wheel.writestr(f"{about}/RECORD", "".join(rows) + f"{about}/RECORD,,\n")
    return path
