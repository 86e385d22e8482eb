"""The leader's CPU and memory for each step of a workflow in the workspace, at 1,000 and 10,000 steps.

Half of the steps are two deep chains. The others are two fan-outs; the second needs all of the first.
"""

from __future__ import annotations

import contextlib
import json
import sys
import time

import psutil

from tests.mesh_processes import Host, agreed_leader, cpu_seconds, finished_well, wait_for


def workflow(count: int) -> str:
    tasks = [
        {"id": f"link {at}", "command": f"echo {at} > work/{at % 2}", "needs": [f"link {at - 2}"] * (at > 1)}
        for at in range(count // 2)
    ]
    items = list(range(count // 4))
    tasks.append({"id": "make", "command": "echo {} > work/{}.a", "for_each": items})
    tasks.append({"id": "use", "command": "read line < work/{}.a", "for_each": items, "needs": ["make"]})
    return json.dumps({"tasks": tasks})


def measure(count: int) -> tuple[float, float]:
    """Return the seconds of CPU and the bytes for each step, on a new mesh whose leader runs none."""
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in ("one", "two"):
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation", "")
        name = wait_for(lambda: agreed_leader(host.nodes))
        worker, leader = sorted(host.nodes, key=lambda one: one.name == name)
        daemon = psutil.Process(leader.pid)
        for size in (100, count):  # the first warms it up
            (folder := host.folder / f"project-{size}" / "work").mkdir(parents=True)
            folder.with_name("flow.json").write_text(workflow(size))
            words = f"submit --workspace flow.json --tag node={worker.name} --home {worker.home.root}"
            began_s, cpu_s, sizes = time.monotonic(), cpu_seconds(leader.pid), [daemon.memory_info().rss]
            process = host.spawn("sh", "-c", f"cd {folder.parent}; exec {host.python} -m swarm {words}")
            while process.poll() is None:
                sizes.append(daemon.memory_info().rss)
                time.sleep(0.1)
            finished_well(process)
            assert (folder / "1").read_text() == f"{size // 2 - 1}\n"
        cost = (cpu_seconds(leader.pid) - cpu_s) / count, (max(sizes) - sizes[0]) / count
        print(
            f"{count} in {time.monotonic() - began_s:.0f} s: {cost[0] * 1e3:.2f} ms, {cost[1]:.0f} bytes",
            flush=True,
        )
        return cost


if __name__ == "__main__":
    small, large = [measure(int(one)) for one in sys.argv[1:] or (1000, 10_000)]
    print(f"CPU {large[0] / small[0]:.2f}, memory {large[1] / small[1]:.2f}")
