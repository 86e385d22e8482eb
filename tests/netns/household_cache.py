"""The Pythons and packages of the household, fetched once and shared by all checkouts on a machine.

Run as a script, it fetches what the regular tests need. Nothing here depends on swarm's
sources, and either folder can be deleted between runs.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import importlib.metadata
import os
import shutil
import subprocess
import tempfile
import zipfile
from pathlib import Path

from packaging.requirements import Requirement

from swarm.provision.installer import make_environment

PYTHONS = Path(os.environ.get("SWARM_PYTHONS", "/opt/swarm-pythons"))
CACHE = Path(os.environ.get("SWARM_HOUSEHOLD_CACHE", "/var/tmp/swarm-household"))
REPOSITORY = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[2]))
NEWEST = "3.15"
VERSIONS = ("3.11", "3.13", "3.14", NEWEST)
"""Those of Raspberry Pi OS 12 and 13, of Termux, and of the laptop."""
LIBRARIES = (
    "cronsim",
    "dask[array,dataframe]",
    "gpiozero",
    "ipykernel",
    "mpi4py",
    "pyspark",
    "scikit-learn",
    "streamparse",
)
"""What the laptop has by default, besides swarm."""


def python_of(version: str) -> Path:
    """Return where the interpreter of a version is, or will be."""
    return PYTHONS / version / "bin/python3"


@contextlib.contextmanager
def _locked(name: str):
    (CACHE / "locks").mkdir(parents=True, exist_ok=True)
    with (CACHE / "locks" / name).open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def cached(name: str, make) -> Path:
    """Return an entry of the cache. If it is missing, one process calls `make(path)` while others wait."""
    entry = CACHE / name
    with _locked(name):
        if not entry.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                make(Path(scratch, name))
                Path(scratch, name).rename(entry)
    return entry


def install_python(version: str) -> None:
    """Install conda-forge's Python of a version, unless it is there."""
    with _locked(version):
        if not python_of(version).with_name("pip").exists():
            if not shutil.which("micromamba"):
                raise SystemExit(f"{python_of(version)} is missing; install micromamba, which fetches it")
            create = ["micromamba", "create", "-qy", "--override-channels", "-c", "conda-forge"]
            subprocess.run([*create, "-p", PYTHONS / version, f"python={version}", "pip"], check=True)


def python_archive(version: str) -> Path:
    """Return an archive for ``--python``, laid out as those of python-build-standalone are."""

    def pack(path: Path) -> None:
        tar = ["tar", "-cf", path, "-I", "gzip -1", "--exclude=__pycache__", "--transform=s,^,python/,S"]
        subprocess.run([*tar, "-C", PYTHONS / version, "bin", "lib"], check=True)

    return cached(f"python-{version}.tar.gz", pack)


def runtime_requirements() -> list[str]:
    """Return what an environment with swarm has."""
    return ["pip", *(line for line in importlib.metadata.requires("swarm-mesh") if "extra ==" not in line)]


def pins_of(version: str) -> Path:
    """Return a file with the pins of tools/constraints.txt for one Python: the newest that support it."""
    lines = (REPOSITORY / "tools/constraints.txt").read_text().splitlines()
    pins = [Requirement(pin) for line in lines if (pin := line.partition("#")[0].strip())]
    python = {"python_version": version}
    text = "".join(
        f"{pin.name}{pin.specifier}\n" for pin in pins if not pin.marker or pin.marker.evaluate(python)
    )
    return cached(
        f"pins-{hashlib.sha256(text.encode()).hexdigest()[:16]}.txt", lambda path: path.write_text(text)
    )


def wheels_of(requirements, version: str, pins: Path | None = None) -> list[Path]:
    """Return the wheels of requirements and their dependencies, by default with the pins of that Python."""
    constraints = pins or pins_of(version)
    pool = CACHE / "wheels"

    def fetch(listing: Path) -> None:
        pool.mkdir(exist_ok=True)
        pip = [python_of(version), "-I", "-m", "pip", "wheel", "-qq", "--prefer-binary", "-c", constraints]
        subprocess.run([*pip, "-f", pool, "-w", listing.parent, *requirements], check=True)
        found = sorted(listing.parent.glob("*.whl"))
        for path in found:
            with contextlib.suppress(FileExistsError):
                os.link(path, pool / path.name)
        listing.write_text("\n".join(path.name for path in found))

    key = hashlib.sha256(repr((sorted(requirements), constraints.read_text())).encode()).hexdigest()
    names = cached(f"{version}-{key[:16]}.txt", fetch).read_text().split() if requirements else []
    return [pool / name for name in names]


def unpacked(wheel: Path, version: str) -> Path:
    """Return a relocatable virtual environment with one wheel and its bytecode. These can be merged."""

    def unpack(folder: Path) -> None:
        packages = make_environment([wheel], folder, python_of(version), version)
        with zipfile.ZipFile(wheel) as archive:
            for name in archive.namelist():
                if program := name.partition(".data/scripts/")[2]:
                    (folder / "bin" / program).write_bytes(archive.read(name))
                    (folder / "bin" / program).chmod(0o755)
        compile_all = [python_of(version), "-I", "-m", "compileall", "-x", "/tests/", packages]
        subprocess.run(compile_all, check=False, capture_output=True)  # some ship files that are not valid
        for name in ("pyvenv.cfg", "bin/python", "bin/python3"):
            (folder / name).unlink()

    return cached(f"{version}-{wheel.stem}", unpack)


def main() -> None:
    """Fill the cache, so that no test spends its time limit on it."""
    for version in VERSIONS:
        install_python(version)
        wheels_of(runtime_requirements(), version)
        wheels_of(LIBRARIES, version)
    for version in (NEWEST, VERSIONS[0]):
        for wheel in wheels_of(runtime_requirements(), version) + wheels_of(LIBRARIES, version):
            unpacked(wheel, version)


if __name__ == "__main__":
    main()
