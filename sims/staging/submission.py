"""A job whose client runs on a host, with input files and serial parts of its own."""

from __future__ import annotations

from typing import Final

from sims.client import Rest, simulated_task
from sims.lending import Lender
from sims.mesh.host import Host
from sims.workload.graph import TaskGraph
from swarm.core.durability import Durability
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import LENT, JobPart, TaskOptions, TaskSpec, data_payload
from swarm.wire.messages import ENCODING_RAW, INLINE_SIZE_MAX, KIND_DATA

INPUT: Final = "(input)"
CLIENT: Final = "(client)"
"""Names of tasks: one that stands for data of the client, and one for the client's own work."""


def submitted_from(host: Host, graph: TaskGraph, part: JobPart, is_map: bool) -> tuple[JobPart, Rest]:
    """Return the part of a graph as an attached client on a host submits it, and what that client lends."""
    tasks, files = list(part.tasks), {}
    pinned = TaskOptions(cpus=0.0, tags=(f"node={host.spec.name}",))
    for at, task in enumerate(part.tasks):
        sizes = [graph.sizes_bytes[item] for item in graph.outputs[at]] or [0]
        if task.name == INPUT and len(sizes) == 1 and not (task.inputs or graph.durations_s[at]):
            data = bytes(sizes[0]) if sizes[0] <= INLINE_SIZE_MAX else None
            digest = digest_of(b"%d" % at if data is None else data)
            payload = data_payload(Output(digest, sizes[0], ENCODING_RAW, data))
            tasks[at] = TaskSpec(KIND_DATA, INPUT, -1, payload, [], 1, TaskOptions(), False)
            if data is None:
                files[at] = (0, digest, sizes[0])
        elif task.name == CLIENT and host.spec.cores and not graph.cpus[at]:
            tasks[at] = simulated_task(
                CLIENT, graph.durations_s[at], sizes, task.inputs, task.is_kept, pinned
            )
    meta = {**part.meta, "in_order": is_map, LENT: True, "home": [host.node_id]}
    # Simulated uploads take no time, so all go to the client's own node.
    durability = Durability.DEFERRED if host.spec.cores else Durability.SESSION
    return JobPart(0, meta, tasks), Rest([], lender=Lender(durability, files, host.index))
