"""What happens to the household while programs run. Each fault is a context that undoes it."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from typing import NamedTuple

from tests.mesh_processes import agreed_leader, wait_for

CTRL_C = "ctrl-c"
"""Strikes one program only, which is then started or attached again."""
AFTERWARDS = "lost-afterwards"
"""Strikes when detached jobs have ended, and lasts until their results are saved."""
AT_SCRIPTS = ("script", "script-leader", "partition")
"""These strike the node that runs the most scripts. See `scripts_on_one_board`."""
LOSES_LAPTOP = ("leader", "offline", "asleep", *AT_SCRIPTS)
AT_FIRST_BOARD = ("full-disk", AFTERWARDS)
DURATION_S = 10.0


class Strike(NamedTuple):
    """A fault that is over, and the names of the nodes that were out of the others' reach."""

    began: float
    ended: float
    nodes: list[str]


def _nodes_of(house):
    return [*house.client.nodes, *(board.node for board in house)]


def leader_of(house):
    """Wait until all nodes agree on a leader, and return its name."""
    return wait_for(lambda: agreed_leader(_nodes_of(house)), 40.0, "one mesh")


def _node_of_scripts(house):
    """Return the name of the node that runs the most scripts, else that of the leader."""
    leader, laptop, names = leader_of(house), house.client.nodes[0], Counter()
    for row in laptop.ask("jobs"):
        if row["state"] == "running" and row["name"].endswith(".py") and not row.get("parent"):
            tasks = laptop.ask("job", {"job": row["job"]})["tasks_detail"]
            names.update(task["node"] for task in tasks if task["state"] == "running")
    return max(names, key=names.get, default=leader)


@contextlib.contextmanager
def scripts_on_one_board(house, is_leader):
    """Let work start on one board only during the block. That board leads, or does not."""
    laptop = house.client.nodes[0]
    while is_leader and leader_of(house) == laptop.name:
        with _without(house, [laptop.name]):
            house.leader()
    leader = leader_of(house)
    chosen = next(board.node for board in house if (board.name == leader) == is_leader)
    with contextlib.ExitStack() as undo:
        for node in _nodes_of(house):
            if node is not chosen:
                node.ask("pause")
                undo.callback(node.ask, "resume")
        yield


@contextlib.contextmanager
def _without(house, names):
    """Cut the power of some boards. Of the laptop only the node is killed, since the clients run there."""
    with contextlib.ExitStack() as undo:
        for board in house:
            if board.name in names:
                house.power_off(board)
                undo.callback(house.power_on, board)
        for node in house.client.nodes:
            if node.name in names:
                node.kill()
                undo.callback(node.join)
        yield names


@contextlib.contextmanager
def _apart(house, name):
    """Put a node on a network of its own. It goes on working, so two attempts of a script can run."""
    house.lab.separate([node.host for node in _nodes_of(house) if node.name == name])
    try:
        yield [node.name for node in _nodes_of(house)]
    finally:
        house.lab.reunite()


@contextlib.contextmanager
def _offline(house):
    house.lab.unplug(house.client)
    try:
        yield [node.name for node in _nodes_of(house)]
    finally:
        house.lab.plug(house.client)


@contextlib.contextmanager
def _asleep(house):
    with house.lab.asleep(house.client):
        yield [house.client.nodes[0].name]


@contextlib.contextmanager
def _full_disk(house):
    with house.full_disk():
        yield [house[0].name]


FAULTS = {
    "node": lambda house: _without(house, [house[1].name]),
    "leader": lambda house: _without(house, [leader_of(house)]),
    "offline": _offline,
    "asleep": _asleep,
    "full-disk": _full_disk,
    "power-cut": lambda house: _without(house, [board.name for board in house]),
    AFTERWARDS: lambda house: _without(house, [house[0].name]),
    "script": lambda house: _without(house, [_node_of_scripts(house)]),
    "script-leader": lambda house: _without(house, [_node_of_scripts(house), leader_of(house)]),
    "partition": lambda house: _apart(house, _node_of_scripts(house)),
}


def strike(house, fault):
    """Let a fault last for `DURATION_S`, wait until the mesh is whole again, and return the `Strike`."""
    began = time.time()
    with FAULTS[fault](house) as names:
        time.sleep(DURATION_S)
    leader_of(house)
    return Strike(began, time.time(), names)
