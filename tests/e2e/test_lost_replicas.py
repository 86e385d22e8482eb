"""A client whose job has lost every replica says why it waits."""

import os
import signal
import time

import swarm
from swarm.client.connection import engine
from tests.mesh_processes import wait_for


def test_a_job_without_any_replica_says_what_to_do(monkeypatch, capfd):
    monkeypatch.setattr(engine, "ASK_AFTER_S", 1.0)
    with swarm.local(nodes=5, cores=1) as mesh:
        future = mesh.options(tags=["nowhere=yes"]).submit(time.time)

        def replicas():
            names = mesh.call("job", {"job": future.job.job})["records"]
            return len(names) == 3 and not mesh.engine.unaccepted_jobs() and names

        # The leader knows the job too, so it has to go as well unless it holds a replica.
        victims = {*wait_for(replicas), *[row["name"] for row in mesh.nodes() if row["leader"]]}
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for ready in mesh.nodes_started.ready:
                if ready["name"] in victims:
                    os.kill(ready["pid"], number)
        wait_for(lambda: engine.NO_REPLICA in capfd.readouterr().err, 60)
        assert not future.done()
        mesh.close(cancel=True)
