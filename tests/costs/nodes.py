"""What fixed jobs cost three nodes: the real cores in the simulator. As a script, it prints that as JSON."""

import json
from collections import Counter

from sims.client import Rest, SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.observer import CLIENT, MESSAGE, Observer
from swarm.core.effects import SendToClient, SpawnExecutor
from swarm.wire.job_part import JobPart
from tests.costs.calls import count_calls

NODES = 3
TASK_S = 0.002
SESSION = {"name": "futures", "session": True}


class Counting(Observer):
    def __init__(self):
        self.counts = Counter({"messages": 0, "message bytes": 0, "turns": 0, "processes started": 0})

    def on_input(self, host, kind, source, payload, now):
        if kind in (MESSAGE, CLIENT):
            self.counts.update({"messages": 1, "message bytes": len(payload)})

    def on_effects(self, host, effects, now):
        self.counts["turns"] += 1
        for effect in effects:
            self.counts["messages"] += isinstance(effect, SendToClient)
            self.counts["processes started"] += isinstance(effect, SpawnExecutor)


def future(*inputs):
    return simulated_task("call", TASK_S, [20], [number for task in inputs for number in (task, 0)], True)


def bag():
    """Futures that need nothing, in parts of fifty."""
    firsts = range(50, 400, 50)
    rest = Rest([JobPart(first, {}, [future()] * 50) for first in firsts], 0.01, is_session=True)
    return JobPart(0, SESSION, [future()] * 50), rest


def chain():
    """Futures of which each takes the one before, and is awaited before the next is submitted."""
    rest = Rest([JobPart(task, {}, [future(task - 1)]) for task in range(1, 40)], is_session=True)
    rest.waits_for_results = True
    return JobPart(0, SESSION, [future()]), rest


def graph():
    """Ten layers of thirty tasks, each of which needs two of the layer before. Some values are large."""
    width, count = 30, 300
    tasks = []
    for index in range(count):
        layer, column = divmod(index, width)
        sources = [index - width, (layer - 1) * width + (column + 7) % width] if layer else []
        inputs = [number for source in sources for number in (source, 0)]
        size = 200_000 if layer % 3 == 1 else 20
        tasks.append(simulated_task(f"layer {layer}", TASK_S, [size], inputs, index >= count - width))
    return JobPart(0, {"name": "graph"}, tasks), None


def commands():
    """The commands of `swarm map`."""
    tasks = [simulated_task(f"{number}.log", 10 * TASK_S, [200], [], True) for number in range(300)]
    return JobPart(0, {"name": "map", "in_order": True}, tasks), None


WORKLOADS = {"bag": bag, "chain": chain, "graph": graph, "map": commands}


def counts_of(workload):
    """Return the counts of one of `WORKLOADS`."""
    cluster = simple_cluster(NODES, "costs", cores=2.0)
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    cluster.run_until(cluster.engine.now + 3.0)
    counting = Counting()
    cluster.observers.append(counting)
    part, rest = WORKLOADS[workload]()
    client = SimulatedClient(cluster, "job", part, 0, rest)
    _, calls = count_calls(lambda: client.wait_final(600.0, 0.005))
    assert client.state == "done", client.reason
    return {**counting.counts, "Python calls": calls}


if __name__ == "__main__":
    print(json.dumps({workload: counts_of(workload) for workload in WORKLOADS}))
