"""CPU seconds for a bag of no-op `submit`s, by process. Run it as a script under each release to compare."""

import os
import time
from pathlib import Path

import swarm

COUNT = int(os.environ.get("SWARM_BENCH_TASKS", "10000"))


def same(x):
    return x


def cpu_s():
    """Return what the client, its daemons and their executors have used so far."""
    children = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            head, _, tail = path.read_text().rpartition(")")
        except OSError:
            continue
        fields = tail.split()
        used_s = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        children.setdefault(int(fields[1]), []).append((int(head.split()[0]), "swarm-exec" in head, used_s))
    used = {"client": time.process_time(), "daemon": 0.0, "executors": 0.0}
    below = children.get(os.getpid(), [])
    for pid, is_executor, used_s in below:
        used["executors" if is_executor else "daemon"] += used_s
        below += children.get(pid, [])
    return {**used, "total": sum(used.values())}


if __name__ == "__main__":
    with swarm.local(nodes=1, cores=2) as mesh:
        mesh.gather([mesh.submit(same, number) for number in range(500)])
        for _ in range(2):
            before = cpu_s()
            assert mesh.gather([mesh.submit(same, number) for number in range(COUNT)]) == list(range(COUNT))
            print(*[f"{name} {used_s - before[name]:.2f}" for name, used_s in cpu_s().items()])
