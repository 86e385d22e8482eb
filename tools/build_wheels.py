"""Build the wheels of swarm: the pure one, and compiled ones for the Pythons of Debian.

``python tools/build_wheels.py --work FOLDER --out FOLDER TARGET...``

A TARGET is `pure`, or a release and an architecture such as `bookworm-arm64`. Each is built in its own copy
of the sources below `--work`. A run that was interrupted continues with the C files that are left, and a
wheel that is newer than the sources is not built again.

Compiled wheels are always cross-compiled, against the headers of Debian's Python. The Python that runs mypyc
has the target's version and reads the target's sysconfig data, because the generated C depends on the word
size.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from swarm.core.errors import ConfigError, SwarmError
from swarm.provision import debian
from swarm.provision.wheelhouse import DEBIAN_MACHINES, DEBIAN_PYTHONS
from swarm.version import __version__
from tools import versions

ROOT = Path(__file__).resolve().parents[1]
SOURCES = ("swarm", "sims", "setup.py", "pyproject.toml", "README.md", "LICENSE")
TRIPLETS = {"amd64": "x86_64-linux-gnu", "arm64": "aarch64-linux-gnu", "armhf": "arm-linux-gnueabihf"}
TARGETS = ("pure", *[f"{suite}-{arch}" for suite in DEBIAN_PYTHONS for arch in TRIPLETS])
_BUILD = "import sys; from setuptools import build_meta; build_meta.build_wheel(sys.argv[1])"


def wheel_name(target: str) -> str:
    """Return the file name of a target's wheel."""
    if target == "pure":
        return f"swarm_mesh-{__version__}-py3-none-any.whl"
    suite, arch = target.split("-")
    python = "cp" + DEBIAN_PYTHONS[suite].replace(".", "")
    return f"swarm_mesh-{__version__}-{python}-{python}-linux_{DEBIAN_MACHINES[arch]}.whl"


def is_current(wheel: Path) -> bool:
    """Return whether a wheel exists and is newer than all sources."""
    paths = [path for name in SOURCES for path in (ROOT / name, *(ROOT / name).rglob("*"))]
    changed = max([path.stat().st_mtime for path in paths if path.is_file() and path.suffix != ".pyc"])
    return wheel.exists() and wheel.stat().st_mtime > changed


def copy_sources(folder: Path) -> None:
    """Renew the sources in a folder. Object files stay; what a wheel is packed from does not."""
    folder.mkdir(parents=True, exist_ok=True)
    for stale in [*folder.glob("build/lib*"), *folder.glob("build/bdist*"), *folder.glob("*.egg-info")]:
        shutil.rmtree(stale)
    for name in SOURCES:
        if (ROOT / name).is_dir():
            shutil.rmtree(folder / name, ignore_errors=True)
            shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy2(ROOT / name, folder / name)


def builder(version: str, work: Path) -> str:
    """Return a Python of some version that has the tools of the build."""
    if version == versions.version_of(sys.executable):
        return sys.executable
    python, _ = versions.find(f"python{version}")
    if not python:
        raise ConfigError(
            f"python{version} is neither on the path nor among pyenv's versions; install it first"
        )
    folder = work / f"py{version}"
    variables = [f"PYTHON={python}", f"VENV={folder}"]
    subprocess.run(["make", *variables, f"{folder}/.runtime"], cwd=ROOT, check=True)
    return str(folder / "bin/python")


def cross_variables(suite: str, arch: str, work: Path, mirror: str) -> dict[str, str]:
    """Fetch the headers and settings of a Debian Python; return the variables that make a build use them."""
    version, triplet = DEBIAN_PYTHONS[suite], TRIPLETS[arch]
    if shutil.which(f"{triplet}-gcc") is None:
        packages = f"gcc-{triplet.replace('_', '-')} libc6-dev-{arch}-cross"
        raise ConfigError(f"{triplet}-gcc is missing; on Debian: apt install {packages}")
    root = work / f"{suite}-{arch}/python"
    settings = root / "settings/_sysconfigdata_target.py"
    if not settings.exists():
        archive = debian.Archive(suite, arch, work / "debian", mirror)
        debian.unpack(archive.download([f"libpython{version}-dev", f"libpython{version}-minimal"]), root)
        settings.parent.mkdir(exist_ok=True)
        shutil.copy(root / f"usr/lib/python{version}/_sysconfigdata__{triplet}.py", settings)
    return {
        "SWARM_MYPYC": "1",
        "CC": f"{triplet}-gcc",
        "LDSHARED": f"{triplet}-gcc -shared",
        "CPPFLAGS": f"-I{root}/usr/include/python{version} -I{root}/usr/include",
        "PYTHONPATH": str(settings.parent),
        "_PYTHON_SYSCONFIGDATA_NAME": settings.stem,
        "_PYTHON_HOST_PLATFORM": f"linux-{DEBIAN_MACHINES[arch]}",
    }


def build(target: str, work: Path, out: Path, mirror: str) -> None:
    """Build the wheel of a target into `out`.

    Raises:
        SwarmError: a tool is missing, or the build failed.
    """
    python, variables = sys.executable, {"SWARM_MYPYC": "0"}
    if target != "pure":
        suite, arch = target.split("-")
        python, variables = builder(DEBIAN_PYTHONS[suite], work), cross_variables(suite, arch, work, mirror)
    folder = work / target / "source"
    copy_sources(folder)
    log = work / target / "build.log"
    with log.open("wb") as file:
        done = subprocess.run(
            [python, "-P", "-c", _BUILD, str(out)],
            cwd=folder,
            env={**os.environ, **variables},
            stdout=file,
            stderr=file,
            check=False,
        )
    if done.returncode:
        raise SwarmError(f"the build failed; see {log}")


def main() -> int:
    """Build every target that can be built; 1 if one could not."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("--work", type=Path, required=True, help="keeps what a later run can use")
    parser.add_argument("--out", type=Path, required=True, help="gets the wheels")
    parser.add_argument("--mirror", default="", help="of Debian (default: the one that apt uses)")
    parser.add_argument("targets", nargs="+", choices=TARGETS, metavar="TARGET", help=", ".join(TARGETS))
    options = parser.parse_args()
    code = 0
    for target in options.targets:
        wheel = options.out / wheel_name(target)
        try:
            if not is_current(wheel):
                print(f"{target}: building{'' if target == 'pure' else ', a few CPU minutes'}", flush=True)
                build(target, options.work.absolute(), options.out.absolute(), options.mirror)
            print(f"{target}: {wheel}", flush=True)
        except SwarmError as error:
            print(f"{target}: {error}", file=sys.stderr)
            code = 1
    return code


if __name__ == "__main__":
    sys.exit(main())
