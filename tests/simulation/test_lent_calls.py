"""What a session saves by lending its calls. The profile "calls" of the trials has the faults."""

from dataclasses import replace

import pytest

from sims.mesh.settings import HostSpec
from sims.network import NetworkConfig
from sims.trials.case import JobPlan
from sims.trials.drawing import draw
from sims.trials.trial import Trial

PLAN = JobPlan(
    at_s=8.0,
    host=0,
    shape="bag",
    width=80,
    task_s=0.0015,
    size_bytes=12_000,
    parts=40,
    is_session=True,
    argument_bytes=17_000,
)
DATA_BYTES = 320 * (17_000 + 12_000)


def started(count):
    hosts = tuple(HostSpec(name=f"n{index}", cores=1.0) for index in range(count))
    case = replace(draw(0, "calls"), hosts=hosts, network=NetworkConfig(), events=(), jobs=(), nat=())
    trial = Trial(case)
    for index in range(count):
        trial.cluster.start(index)
    trial.step(PLAN.at_s)
    return trial


def copies(count, is_session=True, is_at_leader=True, task_s=PLAN.task_s):
    """Return how many times the arguments and results are journalled, and sent between nodes."""
    trial = started(count)
    entry = next(one for one in trial.cluster.hosts if one.node.scheduler.is_leading == is_at_leader)
    plan = replace(PLAN, host=entry.index, pause_s=0.05, is_session=is_session, task_s=task_s)
    client = trial.submit(plan)
    assert client.wait_final(60.0)
    assert [len(one.outputs[0].data) for one in client.results.values()] == [12_000] * 320
    trial.step(trial.cluster.engine.now + 15.0)
    return sum(trial.wear.written) / DATA_BYTES, sum(trial.cluster.network.stream_bytes) / DATA_BYTES


@pytest.mark.parametrize(("count", "is_at_leader"), [(3, True), (6, True), (3, False)])
def test_lent_calls_go_no_further_than_to_the_leader(count, is_at_leader):
    written, sent = copies(count, is_at_leader=is_at_leader)
    assert written < 0.2
    assert sent < (0.3 if is_at_leader else 1.3)


@pytest.mark.parametrize(
    ("task_s", "least", "most"), [(0.004, 0.0, 0.3), (0.012, 0.0, 0.3), (0.05, 0.6, 1.3)]
)
def test_other_nodes_get_the_calls_that_the_leader_does_not_keep_up_with(task_s, least, most):
    assert least < copies(6, task_s=task_s)[1] < most


def test_another_job_has_its_three_journals():
    assert copies(3, is_session=False)[0] > 3


@pytest.mark.parametrize("is_random", [True, False])
def test_nothing_is_told_that_rests_on_a_result_which_is_lost(is_random):
    trial = started(1)
    client = trial.submit(replace(PLAN, shape="tree", width=3, parts=8, is_random=is_random))
    trial.cluster.run_until(PLAN.at_s + 5.0)  # all tasks end, and the client reads nothing
    assert trial.cluster.hosts[0].node.scheduler.jobs[client.job].counts()[1] == 15
    trial.act("kill", (0,))
    trial.act("start", (0,))
    read = {}
    while not client.is_final():
        assert trial.cluster.engine.now < 60.0
        trial.step(trial.cluster.engine.now + 0.05)
        for task, one in client.results.items():
            assert read.setdefault(task, one.outputs[0].digest) == one.outputs[0].digest
    assert 14 in read
