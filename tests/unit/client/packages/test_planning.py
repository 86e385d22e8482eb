"""From imports and requirements to the wheels of each node, and from those to its environment."""

from __future__ import annotations

import hashlib
import io
import os
import pickle
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from swarm.client.inference.imported import Imported
from swarm.client.inference.nodes import Node
from swarm.client.inference.planning import Planning
from swarm.client.packages.requirements import read_requirements
from swarm.client.specs.source.source_needs import needs_of_source
from swarm.core.errors import ConfigError
from swarm.daemon.storage.wheel_store import evict_packages
from swarm.exec.ipc.environment import LOCKED, Description
from swarm.exec.ipc.store_quota import store_size
from swarm.exec.ipc.variables import STORE_MAX_VARIABLE
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.runtime.packages.env_cache import EnvironmentFailed, MadeFolders
from swarm.exec.runtime.packages.node_wheels import NodeWheels
from swarm.exec.runtime.packages.recipe import recipe_of
from swarm.exec.runtime.packages.task_packages import TaskPackages
from swarm.exec.runtime.packages.virtual import environment_of
from swarm.packages import resolver
from swarm.packages.installed import Installed
from swarm.packages.platforms import Platform, own_platform
from swarm.packages.sources import Unavailable
from swarm.serialization.modules.needed_modules import needs_in
from swarm.serialization.serialize import dump_function
from tests.wheels import make_wheel

PI = Platform("3.11.2", "cp311", "linux", "armv7l", "manylinux_2_36")
ARM, INTEL = "cp311-cp311-manylinux_2_28_armv7l", "py3-none-manylinux_2_17_x86_64"


class Laptop:
    def __init__(self, root):
        self.root, self.installed, self.sent = root, {}, []
        self.store = root / "node/store"
        self.store.mkdir(parents=True)

    def install(self, name, version="1.0", tag="py3-none-any", files=(), **more):
        site, about = self.root / "site-packages", f"{name}-{version}.dist-info"
        with zipfile.ZipFile(make_wheel(self.root / "made", name, version, tag, **more)) as wheel:
            wheel.extractall(site)
        for file, text in dict(files).items():
            path = site / file.replace("INFO", about)
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("a") as written, (site / about / "RECORD").open("a") as record:
                written.write(text)
                record.write(f"{path.relative_to(site)},,\n")
        self.installed[name] = Installed(name, version, site / about)

    def lock(self, nodes, inferred=(), lines=()):
        def send(node, wheels):
            self.sent.append(node.name)
            for wheel, path in wheels.items():
                shutil.copy(path, self.store / wheel_file(wheel.digest))
            return ""

        return Planning(nodes, self.installed, read_requirements(lines), dict(inferred)).lock(send)


@pytest.fixture
def laptop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = {"PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull, "PIP_FIND_LINKS": tmp_path / "index"}
    for name, value in {**settings, "SWARM_HOME": tmp_path / "home"}.items():
        monkeypatch.setenv(name, str(value))
    return Laptop(tmp_path)


def node(name="pi", platform=PI, closed="", **packages):
    return Node(name, [], platform, packages, set(), closed, [])


def releases(lock):
    return [["-".join(wheel.file.split("-")[:2]) for wheel in plan.wheels] for plan in lock.plans]


@pytest.mark.parametrize(
    ("platform", "fits", "does_not"),
    [
        (PI, "cp38-abi3-manylinux2014_armv7l", "cp311-cp311-manylinux_2_38_armv7l"),
        (PI, "cp311-cp311-linux_armv7l", "cp312-abi3-linux_armv7l"),
        (PI._replace(libc="musllinux_1_2"), "cp311-cp311-musllinux_1_1_armv7l", ARM),
        (PI._replace(system="android", libc="android_24"), "cp311-cp311-android_21_armeabi_v7a", ARM),
        (
            Platform("3.13.1", "cp313", "darwin", "aarch64", "macosx_13_0"),
            "cp39-abi3-macosx_10_9_universal2",
            "cp313-cp313-macosx_14_0_arm64",
        ),
    ],
)
def test_platform_tags(platform, fits, does_not):
    assert (platform.takes(fits), platform.takes(does_not)) == (True, False)


def test_a_pickle_tells_its_imports_and_not_its_words():
    def work():
        from lab.tools import frame

        return frame.to_parquet("numpy", pytest)

    data = dump_function(work)[0]
    assert needs_in(pickle.dumps([data, "pandas", Path()])) == {"pytest", "?lab.tools.frame"}
    assert pickle.loads(data).__name__ == "work"


def test_imports_are_followed_through_sent_files(laptop):
    for name in ("plain", "guarded", "typed", "unused"):
        laptop.install(
            name,
            files={
                f"space/{name}/__init__.py": "",
                "INFO/METADATA": "Requires-Dist: unused; extra == 'excel'\n",
            },
        )
    inner = "try: import guarded\nexcept ImportError: pass\n"
    inner += "if TYPE_CHECKING: import typed\nfrom space import plain"
    sources = {
        "lab/__init__.py": b"from . import inner",
        "lab/inner.py": inner.encode(),
        "x.py": b"import unused",
    }
    found = Imported(needs_of_source("import os, lab\nlab.read_excel()"), sources, laptop.installed)
    assert found.requirements == {"plain": "", "guarded": "~"}
    assert found.companions() == {"unused": "~"}


def test_pure_packages_need_no_index_and_go_to_two_nodes_once(laptop):
    laptop.install("top", needs=["narrow; platform_machine == 'armv7l'", "other; os_name == 'nt'"])
    laptop.install("narrow")
    nodes = [node("metered", closed="the network costs money"), node("a"), node("b"), node("c", narrow="1.0")]
    lock = laptop.lock(nodes, {"top": ""})
    assert laptop.lock(nodes, {"top": ""}) == lock
    assert (releases(lock), list(lock.left_out)) == ([["narrow-1.0", "top-1.0"], ["top-1.0"]], ["metered"])
    assert laptop.sent == ["a", "b"]
    assert lock.plan_for("late", own_platform(), {}) == lock.plans[0]


@pytest.mark.slow
def test_a_package_that_only_the_node_needs_brings_its_dependencies(laptop):
    laptop.install("top", needs=["backport; platform_machine == 'armv7l'"])
    make_wheel(Path("index"), "backport", needs=["base"])
    make_wheel(Path("index"), "base")
    assert releases(laptop.lock([node()], {"top": ""})) == [["backport-1.0", "base-1.0", "top-1.0"]]


@pytest.mark.slow
def test_a_namesake_on_the_index_never_replaces_a_private_package(laptop):
    laptop.install("local", tag=INTEL, files={"INFO/direct_url.json": '{"url": "file:///src/local"}'})
    laptop.install("private", tag=INTEL, source="SECRET = 1")
    laptop.install("public", tag=INTEL)
    for name in laptop.installed:
        make_wheel(Path("index"), name, tag=INTEL)
        make_wheel(Path("index"), name, tag=ARM, source="MACHINE = 'arm'")
    assert releases(laptop.lock([node()], {"public": ""})) == [["public-1.0"]]
    for name in ("local", "private"):
        with pytest.raises(Unavailable, match=name):
            laptop.lock([node()], {name: ""})
    with pytest.raises(Unavailable, match="private") as caught:
        laptop.lock([node()], lines=["private"])
    assert caught.value.is_certain, "nor does a node's own pip try"


def test_a_release_for_a_newer_python(laptop, capsys):
    laptop.install("recent", "2.0", files={"INFO/METADATA": "Requires-Python: >=3.12\n"})
    nodes = [node("bare"), node("own", recent="1.5"), node("new", PI._replace(python="3.13.5"))]
    lock = laptop.lock(nodes, {"recent": ""})
    assert (releases(lock), list(lock.left_out)) == ([[], ["recent-2.0"]], ["bare"])
    assert "1.5 on own" in capsys.readouterr().err
    assert not laptop.lock(nodes, {"recent": "~"}).left_out


def test_large_packages_have_to_be_named(laptop, monkeypatch):
    laptop.install("huge")
    monkeypatch.setattr(resolver, "INFERRED_SIZE_MAX", 100)
    with pytest.raises(Unavailable, match="--requirements"):
        laptop.lock([node()], {"huge": ""})
    assert releases(laptop.lock([node()], lines=["huge"])) == [["huge-1.0"]]


@pytest.mark.slow
def test_all_nodes_get_the_release_that_meets_every_requirement(laptop):
    for version in ("1.0", "2.0"):
        make_wheel(Path("index"), "base", version)
        make_wheel(Path("index"), "tool", version, needs=[f"base=={version}"])
    nodes = [node(), node("new", PI._replace(python="3.13.5"))]
    assert releases(laptop.lock(nodes, lines=["tool", "base<2"])) == [["base-1.0", "tool-1.0"]] * 2


def test_hashes_are_checked_here(laptop, monkeypatch):
    monkeypatch.setenv("VERSION", "1.0")
    digest = hashlib.sha256(make_wheel(Path("wheels"), "house").read_bytes()).hexdigest()
    place, line = "--no-index --find-links wheels", "house==${VERSION} --hash=sha256:"
    assert releases(laptop.lock([node()], lines=[place, line + digest])) == [["house-1.0"]]
    with pytest.raises(ConfigError, match="HASHES"):
        laptop.lock([node()], lines=[place, line + digest[::-1]])


def test_a_node_installs_counts_and_evicts(laptop, monkeypatch):
    points = "[console_scripts]\nSay = space.one:main"
    main = "def main():\n    from space import two\n    print(len(two.TEXT))"
    laptop.install("one", files={"space/one.py": main, "INFO/entry_points.txt": points}, needs=["two"])
    laptop.install("two", files={"space/two.py": f"TEXT = {'x' * 500_000!r}"})
    lock, store = laptop.lock([node(platform=own_platform())], {"one": ""}), laptop.store
    made = MadeFolders(store.with_name("environments"))
    description, packages = (
        Description({}, b"", [], [LOCKED]),
        TaskPackages(laptop.root, made, store, pytest.fail, lambda _name, compute: compute()),
    )
    with monkeypatch.context() as full:
        full.setenv(STORE_MAX_VARIABLE, "200000")
        with pytest.raises(EnvironmentFailed, match="no room"):
            packages.install(description, io.BytesIO(lock.packed()))
    assert not [*made.root.glob("*.new"), *made.root.rglob("two.py")]
    recipe = recipe_of(description, io.BytesIO(lock.packed()), made.root)
    folder = environment_of(recipe, NodeWheels(made, store, pytest.fail))
    assert subprocess.check_output([folder / "bin/Say"], env={}) == b"500000\n"
    assert 500_000 < store_size(store) < 1_000_000
    assert evict_packages(store, 10**9) == 10**9, "they are in use"
    made.release()
    old, recent = [store / wheel_file(wheel.digest) for wheel in lock.plans[0].wheels]
    os.utime(old, (0, 0))
    evict_packages(store, 10**9)
    assert store_size(store) == recent.stat().st_size
    shutil.copy(recent, old)
    with pytest.raises(EnvironmentFailed, match="damaged"):
        packages.install(description, io.BytesIO(lock.packed()))


def test_a_node_without_room_for_the_unpacked_files_gets_nothing(laptop):
    laptop.install("table", source="#" * 100_000)
    full = node("full")._replace(room=50_000)
    assert list(laptop.lock([full, node()], {"table": ""}).left_out) == ["full"]
    assert laptop.sent == ["pi"]
    with pytest.raises(Unavailable):
        laptop.lock([full], {"table": ""})
