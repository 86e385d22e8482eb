"""P3 where tasks never give the same twice, and results are lost: two runs of a task never meet."""

from __future__ import annotations

import random

import pytest

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from tests.unit.scheduler.scheduler_builder import JOB, part, task
from tests.unit.scheduler.scheduler_env import NODES, Given, SchedulerEnv

History = dict[int, bytes]
"""Which result of each task went into a result."""

NODE_COUNT = 3
STEPS_MAX = 500


class Mesh:
    """A leader, and nodes that remember what they hold and of what each result was made."""

    def __init__(self, needs: list[list[int]], kept: list[int], large: list[int]) -> None:
        self.env = SchedulerEnv(NODE_COUNT)
        self.run_count = 0
        self._large = large
        self._histories: dict[bytes, History] = {}
        self._stores: dict[NodeId, dict[int, bytes]] = {node: {} for node in NODES[:NODE_COUNT]}
        self._given: list[Given] = []
        self.env.submit(part(*[task(*inputs, kept=index in kept) for index, inputs in enumerate(needs)]))

    def step(self) -> None:
        """Let the oldest attempt succeed that is still wanted."""
        self._given += self.env.take_given()
        self._given = [
            one for one in self._given if one.order.attempt in self.env.task(one.order.task).running
        ]
        if self._given:
            self._run(self._given.pop(0))
        self.env.wait(0.2)
        for node, store in self._stores.items():
            for index, _ in self.env.take_released(node):
                store.pop(index, None)

    def _run(self, given: Given) -> None:
        index, made = given.order.task, self.env.made
        history = self._joined([ref.digest or made[JOB, ref.task, 0] for ref in given.order.inputs])
        self.run_count += 1
        self.env.done(given, text=f"run {self.run_count}", is_large=index in self._large)
        digest = self._stores[given.node][index] = made[JOB, index, 0]
        self._histories[digest] = {**history, index: digest}

    def _joined(self, digests: list[bytes]) -> History:
        joined: History = {}
        for digest in digests:
            for index, version in self._histories[digest].items():
                assert joined.setdefault(index, version) == version, f"two runs of task {index} meet"
        return joined

    def restart(self, node: NodeId) -> None:
        """Let a node come back with an empty store."""
        self._stores[node] = {}
        self.env.lose(node)
        self.env.join(node)

    def change_leader(self) -> None:
        """Let a leader begin that has nothing but the facts and the inventories."""
        self.env.outbox.clear()
        self._given = []
        self.env.lead()
        for node in self._stores:
            self.env.join(node, is_reporting=False)
        for node, store in self._stores.items():
            self.env.report(node, objects=[(JOB, index, 0, digest) for index, digest in store.items()])

    def finish(self) -> History:
        """Let the job end; return the one history of all its results."""
        for _ in range(STEPS_MAX):
            if self.env.job().end.verdict:
                break
            self.step()
        assert self.env.job().end.verdict == VERDICT_DONE
        kept = [one for one in self.env.job().tasks.values() if one.is_kept]
        return self._joined([output.digest for one in kept for output in one.outputs or []])


def halfway(kept: list[int]) -> Mesh:
    """Return a mesh that has made task 0 a second time, after 1 was built on the first and before 3 was."""
    mesh = Mesh([[], [0], [], [0, 2]], kept, large=[0])
    while mesh.env.states()[1] != "done":
        mesh.step()
    assert mesh.env.states()[3] != "done"
    mesh.restart(mesh.env.task(0).ran_on)
    while not mesh.env.task(0).is_unsure:
        mesh.step()
    return mesh


def test_what_was_built_on_a_replaced_result_is_made_again() -> None:
    mesh = halfway(kept=[1, 3])
    assert mesh.env.states()[1] != "done"
    mesh.finish()
    assert mesh.env.job().counters.unsure == 1, "who differs because its inputs do is not blamed"


def test_it_is_not_made_again_when_nobody_needs_it() -> None:
    mesh = halfway(kept=[3])
    mesh.finish()
    assert mesh.env.task(1).attempts == 1


def test_a_new_leader_takes_the_replacement_which_somebody_has() -> None:
    mesh = halfway(kept=[0, 1, 3])
    replacement = mesh.env.made[JOB, 0, 0]
    mesh.change_leader()
    assert mesh.finish()[0] == replacement


@pytest.mark.parametrize("seed", range(60))
def test_any_graph_ends_with_one_history_which_later_leaders_keep(seed: int) -> None:
    draw = random.Random(seed)
    tasks = range(draw.randint(3, 12))
    needs = [draw.sample(range(index), min(index, draw.randint(0, 3))) for index in tasks]
    used = {source for inputs in needs for source in inputs}
    kept = [index for index in tasks if index not in used or draw.random() < 0.2]
    mesh = Mesh(needs, kept, large=[index for index in tasks if draw.random() < 0.6])
    for _ in range(2 * len(tasks)):
        mesh.step()
        if draw.random() < 0.2:
            mesh.restart(draw.choice(NODES[:NODE_COUNT]))
        if draw.random() < 0.1:
            mesh.change_leader()
    history, run_count = mesh.finish(), mesh.run_count
    mesh.change_leader()
    assert (mesh.finish(), mesh.run_count) == (history, run_count)
