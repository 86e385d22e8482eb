"""Large results: those whose node is killed before they are fetched, and those that fit on one node only."""

from __future__ import annotations

from typing import Any

import swarm
from swarm.core.ids import KEYED_HEAD_START
from tests.mesh_processes import Host, agreed_leader, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
SIZE = 1_000_000


def test_a_large_result_is_made_again_and_waited_for(host: Host) -> None:
    nodes = [host.node(name, *ALONE) for name in ("one", "two", "three")]
    invitation = nodes[0].join("--new")["invitation"]
    for node in nodes[1:]:
        node.begin(invitation)
    for node in nodes[1:]:
        node.wait_ready()
    wait_for(lambda: agreed_leader(nodes), what="three nodes that agree")
    with swarm.connect(home=nodes[0].home.root) as mesh:
        future = mesh.submit(bytes, SIZE)

        def done() -> Any:
            found = [mesh.call("job", {"job": row["job"]})["tasks_detail"] for row in mesh.jobs()]
            return next((task["node"] for tasks in found for task in tasks if task["state"] == "done"), None)

        maker = wait_for(done, what="the result")
        next(node for node in nodes if node.name == maker).kill()
        assert future.result(60.0) == bytes(SIZE)


def test_a_node_without_room_for_a_result_does_not_stand_in_its_way(host: Host) -> None:
    small, large = host.node("small", *ALONE, "--disk", "1M"), host.node("large", *ALONE)
    large.begin(small.join("--new")["invitation"])
    large.wait_ready()
    wait_for(lambda: agreed_leader([small, large]), what="two nodes that agree")
    with swarm.connect(home=small.home.root) as mesh:
        assert mesh.submit(bytes, 3 * SIZE).result(60.0) == bytes(3 * SIZE)


def test_large_values_get_the_fast_digest_unless_nodes_are_compared(host: Host) -> None:
    nodes = [host.node(name, *ALONE) for name in ("one", "two")]
    nodes[1].begin(nodes[0].join("--new")["invitation"])
    nodes[1].wait_ready()
    wait_for(lambda: agreed_leader(nodes), what="two nodes that agree")

    def keyed() -> int:
        files = [path for node in nodes for path in node.home.store.glob("[!.]*.0")]
        return len({path.name for path in files if path.read_bytes().startswith(KEYED_HEAD_START)})

    with swarm.connect(home=nodes[0].home.root) as mesh:
        compared = mesh.options(quorum=2).submit(bytearray, SIZE)
        assert compared.result(60.0) == bytes(SIZE)
        assert keyed() == 0
    with swarm.connect(home=nodes[0].home.root) as mesh:
        values = [mesh.options(tags=["node=one"]).submit(bytearray, size) for size in (SIZE // 5, 9 * SIZE)]
        sizes = [mesh.options(tags=["node=two"]).submit(len, value) for value in values]
        assert mesh.gather(sizes) == list(map(len, mesh.gather(values))) == [SIZE // 5, 9 * SIZE]
        assert keyed() == 2
