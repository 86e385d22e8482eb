"""Which of the differing results of a task a new leader lets win."""

from __future__ import annotations

from swarm.scheduler.recovery.earlier_winners import winners_first
from swarm.wire.facts import Completion, digest_of_inputs
from tests.unit.scheduler.scheduler_builder import ONE, JobBuilder, chain, output_of, part, task


def success(index: int, text: str, *inputs: str, attempt: int = 1) -> Completion:
    """A success that made `text` out of `inputs`."""
    digest = digest_of_inputs([output_of(one).digest for one in inputs])
    return Completion(index, attempt, ONE, digest, 0.1, [output_of(text)], None)


def order(build: JobBuilder, *completions: Completion) -> list[tuple[int, int]]:
    """(task, attempt) as they are to be taken."""
    return [(one.task, one.attempt) for one in winners_first(build.job.tasks, list(completions), [], False)]


def test_without_differing_results_nothing_changes() -> None:
    given = [success(1, "b", "a"), success(0, "a"), success(0, "a", attempt=2)]
    assert winners_first(JobBuilder(chain(2)).job.tasks, given, [], False) is given


def test_the_result_that_others_built_on_wins() -> None:
    one, other = success(0, "a"), success(0, "x", attempt=2)
    for built_on, first in (("a", 1), ("x", 2)):
        last = success(1, "b", built_on)
        assert order(JobBuilder(chain(2)), one, other, last) == [(0, first), (0, 3 - first), (1, 1)]


def test_a_result_wins_by_what_was_built_on_what_was_built_on_it() -> None:
    both = [success(0, "a"), success(0, "x", attempt=2)]
    then = [success(1, "from a", "a"), success(1, "from x", "x", attempt=2)]
    taken = order(JobBuilder(chain(3)), *both, *then, success(2, "end", "from x"))
    assert taken.index((0, 2)) < taken.index((0, 1))
    assert taken.index((1, 2)) < taken.index((1, 1))


def test_several_inputs_may_have_differing_results() -> None:
    build = JobBuilder(part(task(), task(), task(0, 1, kept=True)))
    both = [success(index, text, attempt=number) for index in (0, 1) for number, text in ((1, "a"), (2, "b"))]
    taken = order(build, *both, success(2, "end", "b", "a"))
    assert taken[:2] == [(0, 2), (1, 1)] or taken[:2] == [(1, 1), (0, 2)]


def test_of_very_many_inputs_that_all_ran_again_the_newest_results_win() -> None:
    count = 20
    build = JobBuilder(part(*[task() for _ in range(count)], task(*range(count), kept=True)))
    olds = [success(index, f"old {index}") for index in range(count)]
    news = [success(index, f"new {index}", attempt=2) for index in range(count)]
    last = success(count, "end", *[f"new {index}" for index in range(count)])
    assert sorted(order(build, *olds, *news, last)[:count]) == [(index, 2) for index in range(count)]


def test_what_has_won_already_stays() -> None:
    build = JobBuilder(chain(2))
    build.job.accept_success(build.task(0), success(0, "a"), True)
    assert order(build, success(0, "x", attempt=2), success(1, "b", "a")) == [(0, 2), (1, 1)]


def test_what_fits_no_task_is_left_where_it_is() -> None:
    given = [success(7, "a"), success(7, "b"), success(0, "a"), success(0, "b", attempt=2)]
    build = JobBuilder(chain(1))
    assert order(build, *given) == [(0, 1), (7, 1), (7, 1), (0, 2)]
