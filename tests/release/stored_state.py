"""Gives a recorded home archives, checkpoints, actors, quorums, fan-outs and files; run by the recorder."""

import json
import os
import pickle
import sys
import time

import networkx as nx

import swarm
import swarm.fs


class Counter:
    def __init__(self, start):
        self.count = start

    def add(self):
        self.count += 1
        return self.count


def speak(data):
    print("kept in the archive")
    return data


def resume():
    state = swarm.this_task().restored
    if state is None:
        swarm.checkpoint({"step": 41})
        time.sleep(3600)
    return str(state["step"] + 1).encode()


def text_of(value):
    return str(int(value)).encode()


def fill(name):
    """Return a value that is large enough for a keyed digest."""
    if name.startswith("late"):
        time.sleep(int(os.environ.get("ESUAP_DEDROCER"[::-1], "0")))
    return [name, name.encode() * 40_000]


def summarize(values):
    return " ".join(f"{name}:{data.count(name.encode())}" for name, data in values).encode()


def graph_of(**tasks):
    graph = nx.DiGraph()
    for name, task in tasks.items():
        graph.add_node(name, task=task)
    return graph


def archived(mesh):
    graph = graph_of(small=swarm.task(speak, b"small"), large=swarm.task(bytes, 300_000))
    job = mesh.run_graph(graph, name="archived")
    job.wait()
    return job


def running(mesh):
    assert mesh.options(name="visits", detached=True, max_restarts=-1).actor(Counter, 40).add().result() == 41
    return mesh.run_graph(graph_of(long=swarm.task(resume)), name="resumed", detach=True)


def quorum(mesh):
    """Submit a task on which two nodes agree now, and one on which they have to agree later."""
    checked = swarm.remote(quorum=2)(text_of)
    graph = graph_of(first=checked(42), last=checked.options(tags=["gate=open"])(swarm.result_of("first")))
    graph.add_edge("first", "last")
    return mesh.run_graph(graph, name="quorum", detach=True)


def fanned(mesh):
    """Submit a fan-out over a result, of which two items end and two wait."""
    names = swarm.task(str.split, "early1 late1 early2 late2")
    graph = graph_of(names=names, fill=swarm.task(fill, cpus=0.1), summarize=summarize)
    graph.add_edge("names", "fill", each=True)
    graph.add_edge("fill", "summarize")
    return mesh.run_graph(graph, name="fanned", detach=True)


def files(mesh):
    """Store small, empty and large files, then overwrite, move and remove some."""
    system = swarm.fs.FileSystem()
    for path, content in [
        ("/notes/año 1.txt", b"first"),
        ("/notes/año 1.txt", b"second"),
        ("/notes/empty", b""),
        ("/large", bytes(range(256)) * 20_000),
        ("/draft", b"moved"),
        ("/removed", b"gone"),
    ]:
        with system.open(path, "wb") as file:
            file.write(content)
    system.rename("/draft", "/notes/moved")
    system.remove("/removed")


def session(mesh):
    """Compute until the session has a checkpoint, and die with shared futures from before it."""
    early = mesh.submit(bytes, 5000)
    gated = mesh.options(tags=["gate=open"]).submit(len, early)
    shared = [mesh.share(early), mesh.share(gated)]
    count = 2
    while early.job.checkpoint_part < 0:
        count += len(swarm.gather([mesh.submit(len, os.urandom(10) * 3000) for _ in range(20)]))
    late = mesh.submit(abs, -1)
    late.result()
    time.sleep(3)  # the journal is written behind
    print(json.dumps({"futures": pickle.dumps(shared).hex(), "tasks": count + 1}), flush=True)
    os._exit(0)


if __name__ == "__main__":
    with swarm.connect() as connected:
        kept = globals()[sys.argv[1]](connected)
