"""A result that is replaced takes along what was built on it, and no more than that."""

from __future__ import annotations

from swarm.scheduler.jobs.invalidation import outdate_descendants
from swarm.scheduler.jobs.task_graph import descendants_of
from swarm.wire.job_part import TaskSpec
from tests.unit.scheduler.scheduler_builder import JobBuilder, part, task
from tests.unit.scheduler.scheduler_env import Given, SchedulerEnv


class ByHand(SchedulerEnv):
    """Three nodes whose tasks end when the test says so."""

    def __init__(self, *tasks: TaskSpec) -> None:
        super().__init__(3)
        self._latest: dict[int, Given] = {}
        self.submit(part(*tasks))

    def run(self, index: int, text: str = "", is_large: bool = False) -> None:
        self.wait(0.2)
        self._latest.update({given.order.task: given for given in self.take_given()})
        self.done(self._latest[index], text=text, is_large=is_large)

    def lose_result(self, index: int) -> None:
        node = self.task(index).ran_on
        self.lose(node)
        self.join(node)
        self.wait(5.0)


def test_nothing_is_given_ahead_of_what_is_made_again() -> None:
    """The last task would get the second result of the first one, and what was built on its first."""
    env = ByHand(task(), task(0), task(0, 1, kept=True))
    env.run(0, "old", is_large=True)
    env.run(1)
    env.lose_result(0)
    assert env.states() == ["running", "done", "waiting"]


def test_a_small_result_counts_again_when_its_inputs_come_out_as_before() -> None:
    env = ByHand(task(), task(0), task(1, kept=True), task(0, 1, name="last", kept=True))
    env.run(0, "old", is_large=True)
    env.run(1)
    env.run(2)
    before = env.task(2).outputs
    env.lose_result(0)
    env.run(0, "new", is_large=True)
    assert env.task(2).outputs is None
    env.run(1)
    assert env.task(2).outputs == before


def test_a_small_result_that_was_released_is_not_drawn_again() -> None:
    env = ByHand(task(), task(0), task(1, name="last", kept=True))
    env.run(0)
    env.run(1, is_large=True)
    env.lose_result(1)
    assert env.states() == ["done", "running", "waiting"]


def test_what_is_behind_many_replaced_results_is_gone_through_once() -> None:
    build = JobBuilder(part(task(), task(), task(0, 1), task(2, kept=True)))
    assert len(descendants_of(build.job.tasks, build.task(1))) == 2
    outdate_descendants(build.job, build.task(0))
    assert descendants_of(build.job.tasks, build.task(1)) == []
