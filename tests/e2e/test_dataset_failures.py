"""A shuffle among nodes with different hash seeds, while first a follower and then the leader is killed."""

import concurrent.futures
import operator
import time

import pytest

import swarm
from swarm.datasets import Context, current_task
from tests.mesh_processes import agreed_leader, new_invitation, wait_for

MAPS = 9


def start_nodes(host):
    nodes = [
        host.node(f"n{seed}", "--cores", "1", "--listen", "127.0.0.1", "--no-multicast") for seed in (1, 2, 3)
    ]
    invitation = new_invitation()
    for seed, node in enumerate(nodes, 1):
        node.begin(invitation, environment={"SWARM_HASH_SEED": str(seed)})
        node.wait_ready()
        invitation = node.ask("invite")["invitation"]
    leader = wait_for(lambda: agreed_leader(nodes))
    return sorted(nodes, key=lambda node: node.name == leader)


def lose_between_stages(mesh, victim, folder):
    """Return the seeded hashes that the map tasks saw."""
    folder.mkdir()

    def words(index):
        with (folder / f"map{index}").open("a") as log:
            log.write(f"{swarm.this_task().node} {hash('swarm')}\n")
        wait_for_others = time.monotonic() + 20
        while len(list(folder.glob("map*"))) < slots and time.monotonic() < wait_for_others:
            time.sleep(0.01)  # so that every node runs one
        mapped.add(1)
        return [((f"word{number}", None), index) for number in range(300)]

    def held_back(_index, pairs):
        (folder / f"reduce{current_task().partition}").touch()
        while not (folder / "go").exists():
            time.sleep(0.01)
        return pairs

    with Context(mesh) as context, concurrent.futures.ThreadPoolExecutor(1) as pool:
        mapped, slots = context.counter(), context.parallelism
        sums = context.source(range(MAPS), words).reduce_by_key(operator.add, 12).map_partitions(held_back)
        action = pool.submit(sums.collect)
        try:
            wait_for(lambda: list(folder.glob("reduce*")) and mapped.value == MAPS, 60)
            victim.kill()
        finally:
            (folder / "go").touch()
        assert sorted(action.result()) == sorted(((f"word{number}", None), 36) for number in range(300))
        assert mapped.value == MAPS
    runs = [[line.split() for line in log.read_text().splitlines()] for log in folder.glob("map*")]
    again = [(first[0], len(later)) for first, *later in runs if later]
    assert set(again) == {(victim.name, 1)}, "only what was lost is computed again, and only once"
    return {first[1] for first, *_ in runs}


@pytest.mark.slow
def test_only_lost_map_output_is_recomputed(host, tmp_path):
    own, follower, leader = start_nodes(host)
    with swarm.connect(home=own.home.root) as mesh:
        assert len(lose_between_stages(mesh, follower, tmp_path / "follower")) == 3
        assert wait_for(lambda: agreed_leader([own, leader])) == leader.name
        assert len(lose_between_stages(mesh, leader, tmp_path / "leader")) == 2
