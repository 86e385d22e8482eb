"""What fixed jobs cost their client, which pickles them, cuts them into parts and takes their results.

It is run as a script, so that its functions travel by value, and prints the counts as JSON.
"""

import gc
import json
import time

import networkx

import swarm
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.submitter import Submitter
from tests.costs.calls import count_calls
from tests.unit.client.client_harness import FakeOwner, success, tell

COUNT = 200
OFFSET = 1


def add(*numbers, table=()):
    return sum(numbers) + len(table) + OFFSET


class Session(FakeOwner):
    """Stands for a mesh; it sums the bytes that would be sent to it."""

    def __init__(self, is_session):
        super().__init__()
        self.task_defaults = {}
        self.job = new_job(self, "costs", is_session=is_session, more={"submitter": "", "submitted_at": 0.0})
        self.submitter = Submitter(self, {})
        self.sent_bytes = 0

    def add_work(self, add, *arguments):
        return add(self.job.builder, *arguments)

    def sent_modules(self, _environment):
        return None

    def settle(self, futures):
        """Send what was submitted, and let some futures succeed."""
        while part := self.job.builder.take_part(self.job.is_complete):
            self.sent_bytes += len(part.blob) + sum([upload.size for upload in part.uploads])
        tell(self.job, *[success(future.task, 1) for future in futures])
        assert [future.result(0) for future in futures] == [1] * len(futures)
        return self.sent_bytes


def bag():
    mesh = Session(is_session=True)
    return mesh.settle([mesh.submitter.submit(add, number) for number in range(COUNT)])


def chain():
    mesh = Session(is_session=True)
    last = 0
    for _ in range(COUNT):
        last = mesh.submitter.submit(add, last, 1)
        mesh.settle([last])
    return mesh.sent_bytes


def graph():
    """Chains of four tasks, whose first ones share a large argument."""
    table = [f"{number:100}" for number in range(1000)]
    tasks = networkx.DiGraph()
    for number in range(COUNT):
        if number % 4:
            tasks.add_node(number, task=swarm.task(add, number))
            tasks.add_edge(number - 1, number)
        else:
            tasks.add_node(number, task=swarm.task(add, number, table=table))
    mesh = Session(is_session=False)
    mesh.job.builder.key_graph()
    return mesh.settle(list(add_graph(mesh.job, read_graph(tasks), (), {}).values()))


def items():
    """The calls of `imap`. The ranges of `map` follow the clock."""
    mesh = Session(is_session=True)
    start = mesh.submitter.imap_starter(add, (range(COUNT),), None, {})
    return mesh.settle([start((number,)) for number in range(COUNT)])


WORKLOADS = {"bag": bag, "chain": chain, "graph": graph, "map": items}


def main():
    time.monotonic = lambda: 0.0  # the client repeats some checks when a moment has passed
    gc.disable()  # a collection runs the callbacks of futures that are gone
    counts = {}
    for name, workload in WORKLOADS.items():
        workload()  # imports what it needs
        size, calls = count_calls(workload)
        counts[name] = {"bytes pickled": size, "Python calls": calls}
    print(json.dumps(counts))


if __name__ == "__main__":
    main()
