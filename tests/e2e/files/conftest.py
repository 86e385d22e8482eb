"""One node and one 9P server for the tests of the ways into the mesh's files."""

import contextlib
import uuid

import fsspec
import pytest

import swarm
from tests.mesh_processes import Host
from tests.ninep_client import Raw, connected


@pytest.fixture(scope="module")
def node():
    with contextlib.closing(Host()) as host, pytest.MonkeyPatch.context() as patch:
        made = host.node("only", "--cores", "1", "--listen", "127.0.0.1", "--no-multicast")
        made.join("--new")
        patch.setenv("SWARM_HOME", str(made.home.root))
        with swarm.connect():
            yield made


@pytest.fixture
def fs(node):
    return fsspec.filesystem("swarm")


@pytest.fixture
def top(fs):
    fs.mkdir(path := f"/{uuid.uuid4().hex}")
    return path


@pytest.fixture
def server(node):
    host, path = node.host, node.host.folder / "9p"
    words = ["-P", "-m", "swarm", "9p", "--socket", str(path), "--home", str(node.home.root)]
    process = host.spawn(host.python, *words)
    assert "serving" in process.stdout.readline()
    with contextlib.ExitStack() as links:
        process.client = lambda: Raw(links.enter_context(connected(path)))
        yield process
    process.terminate()
    assert "Traceback" not in process.communicate()[1]
