"""Results and inherited records that do not fit into the memory of the nodes."""

from __future__ import annotations

from sims.client import SimulatedClient, simulated_task
from swarm.core.ids import short
from swarm.wire.job_part import JobPart
from tests.simulation.test_retention import Mesh

MEMORY = 512 * 1024


def submit(mesh, count, size):
    tasks = [simulated_task("t", 0.2, [size], [], True) for _ in range(count)]
    return SimulatedClient(mesh.cluster, "many", JobPart(0, {"name": "many"}, tasks), 0)


def test_results_go_to_the_store_and_outlive_a_node():
    mesh = Mesh(memory_bytes=MEMORY)
    client = submit(mesh, 80, 3000)
    assert client.wait_final(60.0)
    assert (client.state, len(client.results), client.attempts) == ("done", 80, 80)
    assert max(node.records.budget.fact_bytes for node in mesh.cluster.running()) < MEMORY // 4
    stored = [task for task, result in client.results.items() if result.outputs[0].data is None]
    mesh.restart(lost=0)
    assert [mesh.ask("fetch", client.job, task=task)["size"] for task in stored[-6:]] == [3000] * 6


def test_a_job_pauses_when_its_results_cannot_go_anywhere_and_others_run():
    mesh = Mesh(memory_bytes=MEMORY)
    client = submit(mesh, 200, 1000)
    assert not client.wait_final(20.0)
    assert "swarm cancel" in client.reason
    assert 0 < client.counts[1] < 200
    assert mesh.run("other")
    mesh.ask("cancel", client.job)
    assert client.wait_final(10.0)
    results = mesh.ask("results", client.job)["results"]
    assert len(results) >= client.counts[1]


def test_an_oversized_job_does_not_run_and_can_be_removed():
    mesh = Mesh()
    job = mesh.submit("old", seconds=100.0).job
    for index in range(3):
        mesh.cluster.kill(index)
        mesh.cluster.start(index)
        mesh.cluster.hosts[index].node.records.record(job).is_oversized = True
    mesh.start([])
    (row,) = mesh.ask("jobs", job)
    assert row["tasks"]["running"] == 0
    assert f"swarm rm {short(job)}" in row["reason"]
    assert f"swarm rm {short(job)}" in mesh.ask("results", job)
    assert mesh.ask("remove", job) == {"job": short(job)}
    mesh.wait(1.0)
    assert not mesh.is_in_memory(job)
