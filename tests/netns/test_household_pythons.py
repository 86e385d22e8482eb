"""A board gets another Python: from the laptop, or from its own system."""

from __future__ import annotations

import io
import json
import os
import shutil
import tarfile
from pathlib import Path

import pytest

from swarm.home.maintenance import TRIAL_VARIABLE
from tests.mesh_processes import events, finished, finished_well
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import python_archive, python_of, runtime_requirements, unpacked, wheels_of

pytestmark = needs_household()

LOOK = """
import json, sys
def look():
    import sqlite3, ssl
    return sys.version_info[1], sys.base_prefix
with swarm.connect() as mesh:
    print(json.dumps(mesh.submit(look).result()))
"""


def test_the_line_brings_a_python_and_an_upgrade_another():
    with Household(pythons=["3.11"], packages=(), memory_mib=400) as house:
        house.publish(*wheels_of(runtime_requirements(), "3.13"))
        house.start("--allow-upgrades", f"--python={python_archive('3.15')}")
        pythons = house[0].host.folder / ".local/share/swarm/pythons"
        minor, first = json.loads(house.run(LOOK))
        assert (minor, Path(first).parents[1]) == (15, pythons)
        # Not the laptop's version, so its machine code has to come from the index.
        house.sh(f"swarm upgrade --python {python_archive('3.13')}", seconds=600)
        house[0].restart()
        minor, second = json.loads(house.run(LOOK))
        assert (minor, set(pythons.glob("*/python"))) == (13, {Path(first), Path(second)})
        assert not house[0].group.oom_kills()


@pytest.mark.soak
def test_a_node_switches_back_to_its_python_when_the_new_one_fails_its_trial(tmp_path):
    broken = tmp_path / "python.tar.gz"
    crash = f"\nimport os\nif {TRIAL_VARIABLE!r} in os.environ: os._exit(3)".encode()
    with tarfile.open(python_archive("3.13")) as good, tarfile.open(broken, "w:gz", compresslevel=1) as bad:
        for member in good:
            data = good.extractfile(member).read() if member.isfile() else b""
            data += crash * member.name.endswith("/sqlite3/__init__.py")
            member.size = len(data)
            bad.addfile(member, io.BytesIO(data))
    with Household(pythons=["3.11"], packages=(), memory_mib=400) as house:
        house.publish(*wheels_of(runtime_requirements(), "3.13"))
        house.start("--allow-upgrades")
        before = house.run(LOOK)
        house.sh(f"swarm upgrade --python {broken}", seconds=600, code=1)
        assert events(house[0].node, "maintenance_failed")
        house[0].restart()
        assert house.run(LOOK) == before
        assert not list((house[0].host.folder / ".local/share/swarm/pythons").glob("*/python"))


def test_an_installation_outlives_the_systems_python():
    with Household(pythons=["3.13"], packages=()) as house:
        board = house[0]
        system = board.host.folder / "usr"
        board.host.prefix.append(f"PATH={system}/bin:/usr/bin:/bin")

        def install_python(version):
            shutil.rmtree(system, ignore_errors=True)
            shutil.copytree(python_of(version).parents[1] / "bin", system / "bin", symlinks=True)
            shutil.copytree(python_of(version).parents[1] / "lib", system / "lib", copy_function=os.symlink)

        install_python("3.13")
        house.start()
        board.kill()
        install_python("3.15")
        command = str(board.host.folder / ".local/bin/swarm")
        code, _, errors = finished(board.host.spawn(command, "join"))
        assert (code, errors.count("\n"), "python3-cryptography" in errors) == (2, 1, True), errors
        for wheel in wheels_of(runtime_requirements(), "3.15"):
            if wheel.name.startswith(("cryptography", "cffi")):
                shutil.copytree(unpacked(wheel, "3.15"), system, dirs_exist_ok=True)
        unit = "from swarm.home.supervisors import *; print(node_command(Home(Path()))[0])"
        finished_well(board.host.spawn(command, "join"))
        assert json.loads(house.run(LOOK)) == [15, str(system)]
        assert finished_well(board.host.spawn(board.host.python, "-c", unit)).endswith("/swarm/launch\n")
