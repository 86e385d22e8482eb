"""Objects of every size travel between nodes and clients of a release and of this build, both ways."""

import pytest

from tests.mesh_processes import Host, agreed_leader, finished_well, free_port, wait_for
from tests.release.recorded import environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CLIENT = """
import os
import swarm

values = [os.urandom(size) for size in (70_000, 80_000, 90_000, 3_000_000, 9_000_000)]
with swarm.connect() as mesh:
    for route in (("old", "new"), ("new", "old")):
        moved = values
        for node in route:
            moved = [mesh.submit(bytes.swapcase, one, tags=[f"node={node}"]) for one in moved]
        assert mesh.gather(moved, 60) == values
print(swarm.__file__)
"""


@pytest.mark.parametrize("version", ["0.1.0", "0.2.0", "0.3.0", "0.4.0"])
def test_objects_travel_between_releases(tmp_path, version):
    (tmp_path / "new").mkdir()
    environments = {"new": {"PYTHONPATH": str(tmp_path / "new")}, "old": environment_of(version, tmp_path)}
    for folder in (tmp_path, tmp_path / "new"):
        (folder / "sitecustomize.py").write_text("import os\ndel os.link\n")  # as between two machines
    host, nodes, word = Host(), {}, "--new"
    try:
        for name, environment in environments.items():
            options = f"--no-multicast --listen 127.0.0.1 --cores 1 --port {free_port()}"
            nodes[name] = host.node(name, *options.split())
            nodes[name].begin(word, environment=environment)
            word = nodes[name].wait_ready().get("invitation")
        wait_for(lambda: agreed_leader(list(nodes.values())) in nodes)
        for client, attached in (("old", "new"), ("new", "old")):
            environment = {**environments[client], "SWARM_HOME": str(nodes[attached].home.root)}
            source = finished_well(host.spawn(host.python, "-c", CLIENT, environment=environment), 120)
            assert source.startswith(str(tmp_path)) == (client == "old")
        assert nodes["new"].count("fetches", "bytes_in") > 9_000_000
    finally:
        host.close()
