"""The memory that a waiting task takes in a leader: ``python -m tests.bench.waiting_tasks [TASKS [SHAPE]]``.

One real node leads and keeps the job's record. Its only core is busy, so all tasks wait. The figure is the
growth of the daemon's proportional set size, divided by the tasks; it includes their pickled arguments.
"""

import sys
import time

import swarm
from tests.mesh_processes import proportional_bytes, wait_for

WIDTH = 250
SHAPES = ("bag", "net")


def counted(mesh, what):
    return sum([row["tasks"][what] for row in mesh.jobs() if row["name"] == "waiting"])


def bytes_per_task(count, shape):
    """Submit independent tasks, or layers of tasks that need two of the layer before; return the figure."""
    with swarm.local(nodes=1, cores=1) as mesh:
        (node,) = mesh.nodes_started.ready
        mesh.submit(max, 0, 0).result()
        job = mesh.open_job("waiting", detached=True)  # a session would hold tasks back on a small machine
        futures = [job.submit(swarm.task(time.sleep, 3600))]
        wait_for(lambda: counted(mesh, "running"))
        before = proportional_bytes(node["pid"])
        for index in range(1, count + 1):
            is_free = shape == "bag" or index <= WIDTH + 1
            inputs = (index, index) if is_free else futures[index - WIDTH - 1 : index - WIDTH + 1]
            futures.append(job.submit(swarm.task(min, *inputs)))
            if index % 50_000 == 0:
                print(f"{shape}: {index:,} of {count:,} submitted", file=sys.stderr, flush=True)
        wait_for(lambda: counted(mesh, "total") == count + 1, 600)
        grown = proportional_bytes(node["pid"]) - before
        job.close(cancel=True)
    return grown / count


if __name__ == "__main__":
    for name in sys.argv[2:] or SHAPES:
        size = bytes_per_task(int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000, name)
        print(f"{name}: {size:.0f} bytes for each waiting task")
