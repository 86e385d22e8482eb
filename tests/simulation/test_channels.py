"""Channels and the starts of processes on a simulated mesh, through kills, broken links and partitions."""

from __future__ import annotations

import pytest

from sims.channels import ChannelWorld
from sims.cluster import simple_cluster
from swarm.exec.worker.pause import DRAINING, GOES_ON
from swarm.wire.processes import FIND, LIST, NODE_LOST
from tests.audit import check_node


def world_of(count, seed):
    cluster = simple_cluster(count, seed)
    for index in range(count):
        cluster.start(index)
    assert cluster.wait_converged(30.0) >= 0
    (leader,) = cluster.leaders()
    return ChannelWorld(cluster), leader, [index for index in range(count) if index != leader]


def started(world, pid):
    assert world.run(30.0, lambda: world.runs_of(pid))
    return world.runs_of(pid)[0]


def answer(world, party, op, **args):
    answers = []
    world.ask(party, op, args, answers.append)
    assert world.run(20.0, lambda: answers)
    return answers[0]


def numbers(party):
    return [int(data[:8]) for _, data in party.heard]


def keep_sending(world, sender, target, count, size=8):
    """Let a party send a numbered message in each step."""
    left = list(range(count))[::-1]
    world.on_step = lambda party: (
        party is sender and left and party.send(target, b"%8d" % left.pop() + bytes(size))
    )


@pytest.mark.parametrize("is_entry_node", [False, True])
def test_killing_the_leader_loses_no_message(is_entry_node):
    world, leader, (one, two, _) = world_of(4, "leader")
    pid = world.spawn("sink", one, on=f"node=n{two}")
    sink, program = started(world, pid), world.program("source", leader if is_entry_node else one)
    keep_sending(world, program, pid, 300)
    assert world.run(5.0, lambda: len(sink.heard) >= 50)
    world.cluster.kill(leader)
    if not is_entry_node:  # not even a pause: the leader is not on their way
        world.run(0.5)
        assert len(sink.heard) >= 95
    assert world.run(20.0, lambda: len(sink.heard) == 300 and world.cluster.is_converged())
    world.run(5.0)
    assert numbers(sink) == list(range(300))
    assert world.runs_of(pid) == [sink]
    assert program.fates == []


def test_messages_go_through_a_relay_in_order_when_the_direct_link_breaks():
    world, _, (one, two, _) = world_of(4, "relay")
    pid = world.spawn("sink", one, on=f"node=n{two}")
    sink, program = started(world, pid), world.program("source", one)
    keep_sending(world, program, pid, 200, size=20_000)
    assert world.run(5.0, lambda: len(sink.heard) >= 50)
    world.cluster.network.block(one, two)
    world.cluster.network.block(two, one)
    world.cluster.cut_links()
    assert world.run(60.0, lambda: len(sink.heard) == 200)
    assert numbers(sink) == list(range(200))
    assert world.cluster.hosts[one].node.relays.counts["relayed"] > 0


def test_a_process_restarts_elsewhere_until_its_restarts_are_used_up():
    world, leader, _ = world_of(5, "restarts")
    pid = world.spawn("actor", leader, max_restarts=1)
    first = started(world, pid)
    program = world.program("caller", (first.host + 1) % 5)
    program.watch(pid)
    host = first.host
    world.cluster.kill(host)
    world.run(0.1)
    second = started(world, pid)
    assert (second.start, second.host == host) == (2, False)
    assert world.run(10.0, lambda: program.core.peers[pid].run == second.core.run)
    program.send(pid, b"       7")
    assert world.run(5.0, lambda: numbers(second) == [7])
    world.cluster.kill(second.host)
    assert world.run(30.0, lambda: program.fates)
    world.run(10.0)
    assert program.fates == [(pid, "lost")]
    assert world.runs_of(pid) == []


def test_a_start_is_counted_although_it_died_with_the_leader():
    world, leader, (one, *_) = world_of(4, "together")
    pid = world.spawn("once", one, on=f"node=n{leader}")
    started(world, pid)
    world.run(1.0)
    world.cluster.kill(leader)
    world.cluster.start(leader)
    world.run(20.0)
    assert world.runs_of(pid) == []
    assert answer(world, world.program("asker", one), FIND, pid=pid)["reason"] == NODE_LOST


@pytest.mark.parametrize("max_restarts", [0, -1])
def test_the_oldest_run_is_the_only_one_after_a_partition(max_restarts):
    world, _, _ = world_of(4, "partition")
    pid = world.spawn("actor", 0, max_restarts=max_restarts)
    first = started(world, pid)
    near = [first.host, (first.host + 1) % 4]
    far = [index for index in range(4) if index not in near]
    friend, stranger = world.program("near", near[1]), world.program("far", far[0])
    for party in (friend, stranger):
        party.watch(pid)
    world.run(20.0)
    world.cluster.network.partition([near, far])
    world.cluster.cut_links()
    world.run(30.0)
    assert [run.start for run in world.runs_of(pid)] == ([1, 2] if max_restarts else [1])
    assert stranger.fates == ([] if max_restarts else [(pid, "lost")])
    friend.send(pid, b"       1")
    assert world.run(5.0, lambda: numbers(first) == [1])
    world.cluster.network.heal()
    peer = stranger.core.peers[pid]
    assert world.run(
        90.0, lambda: world.runs_of(pid) == [first] and peer.is_present and peer.run == first.core.run
    )
    stranger.send(pid, b"       2")
    assert world.run(5.0, lambda: numbers(first) == [1, 2])
    assert friend.fates == []


def test_sixteen_processes_share_a_core_and_the_next_one_waits():
    world, leader, _ = world_of(2, "shares")
    pids = [world.spawn(f"p{number}", leader, cpus=1 / 16) for number in range(33)]
    world.run(3.0)
    rows = answer(world, world.program("asker", leader), LIST)
    assert sorted([row["node"] or "" for row in rows]) == ["", *["n0"] * 16, *["n1"] * 16]
    assert sum([len(world.runs_of(pid)) for pid in pids]) == 32
    for node in world.cluster.running():
        check_node(node)


def test_a_program_is_lost_when_it_has_gone_and_not_while_it_is_only_silent():
    world, _, (one, two) = world_of(3, "silent")
    watcher, program = world.program("watcher", one), world.program("busy", two)
    watcher.watch(program.pid)
    world.run(2.0)
    world._living.remove(program)  # attached, and computing
    world.run(20.0)
    assert watcher.fates == []
    world._living.append(program)
    world.end(program)
    assert world.run(12.0, lambda: watcher.fates == [(program.pid, "unknown")])


def test_a_node_that_leaves_hands_over_the_processes_that_may_restart():
    world, leader, (one, two) = world_of(3, "leave")
    world.cluster.hold_back(leader, "its owner uses it", GOES_ON)
    world.cluster.hold_back(two, "its owner uses it", GOES_ON)
    world.run(3.0)
    service, once = world.spawn("service", one, max_restarts=-1), world.spawn("once", one)
    assert started(world, service).host == started(world, once).host == one
    world.cluster.hold_back(two, "", GOES_ON)
    world.cluster.hold_back(one, DRAINING, GOES_ON)
    assert world.run(10.0, lambda: [run.host for run in world.runs_of(service)] == [two])
    assert [run.host for run in world.runs_of(once)] == [one]


def test_a_killed_process_is_still_killed_for_the_next_leader():
    world, leader, (one, _) = world_of(3, "killed")
    pid, asker = world.spawn("actor", one), world.program("asker", one)
    started(world, pid)
    answer(world, asker, "cancel", job=pid)
    world.run(2.0)
    world.cluster.leave(leader, is_for_good=True)
    world.run(10.0)
    assert answer(world, asker, FIND, pid=pid)["state"] == "killed"
