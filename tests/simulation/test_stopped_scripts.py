"""A stopped script takes its sessions along, while executors take seconds to store their files."""

from __future__ import annotations

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from swarm.core.ids import short
from swarm.wire.job_part import JobPart, TaskOptions
from swarm.wire.messages import AUXILIARY
from tests.simulation.test_cut_sessions import NODES, pass_time


@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize("is_pool", [False, True])
@pytest.mark.parametrize("end", ["cancelled", "failed", "done"])
def test_the_work_of_a_script_ends_with_it(end: str, is_pool: bool, has_new_leader: bool) -> None:
    cluster = simple_cluster(NODES, f"{end} {is_pool}")
    cluster.stop_s = 8.0
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    (leader,) = cluster.leaders()
    own = (leader + 1) % NODES
    options = TaskOptions(cpus=0.0, tags=(f"node=n{own}",), retries=1, timeout_s=10.0 * (end == "failed"))
    task = simulated_task("script", 20.0 if end == "done" else 999.0, [10], [], True, options)
    script = SimulatedClient(cluster, "script", JobPart(0, {"name": "script"}, [task]), own)
    pass_time(cluster, 2.0, script)
    meta: dict[str, object] = {
        "name": "work",
        "session": True,
        "parent": short(script.job),
        "attempt": [1, short(cluster.hosts[own].node_id)],
        AUXILIARY: is_pool,
    }
    calls = [simulated_task(f"call {number}", 999.0, [10], [], True) for number in range(8)]
    work = SimulatedClient(cluster, "work", JobPart(0, meta, calls), own)
    pass_time(cluster, 14.0, script, work)
    assert work.state == "running", "a script that has another attempt keeps its tasks"
    if end == "cancelled":
        script.ask_for("cancel")
        pass_time(cluster, 0.25, script, work)
    if has_new_leader:
        cluster.network.partition([[index for index in range(NODES) if index != leader], [leader]])
    pass_time(cluster, 25.0, script, work)
    assert (script.state, work.state) == (end, "cancelled")
    later = [simulated_task(f"later {number}", 1.0, [10], [], True) for number in range(8)]
    assert SimulatedClient(cluster, "later", JobPart(0, {"name": "later"}, later), own).wait_final(20.0)
