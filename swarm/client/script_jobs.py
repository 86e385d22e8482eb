"""The job that the user holds for a graph which begins in the script. It is never submitted itself."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any

from swarm.client.graph_runs import GraphRun
from swarm.client.jobs.futures import Future
from swarm.client.jobs.graphs import describe_graph, refuse_unknown_kept
from swarm.client.jobs.job import ClientJob


def fill_job(job: ClientJob, run: GraphRun, keep: list[Hashable]) -> dict[Hashable, Future[Any]]:
    """Give an empty job the nodes of a graph, and return the futures of its sinks and of `keep`.

    Raises:
        GraphError, ConfigError: the graph is faulty.
    """
    plan = run.sharing.plan
    wanted = dict.fromkeys(keep)
    refuse_unknown_kept(wanted.keys() - {task.key for task in plan.tasks})
    describe_graph(job, plan)
    kept = {task.key for task in plan.tasks if task.is_sink or task.key in wanted}
    works = run.script(job, kept).works
    futures: dict[Hashable, Future[Any]] = {}
    for index, (task, work) in enumerate(zip(plan.tasks, works, strict=True)):
        job.builder.graph.nodes[task.key] = index
        job.builder.names.by_task[index] = task.name()
        if work.output_names() and not task.fans_out():
            job.builder.names.outputs[index] = work.output_names()
        if task.key in kept:
            futures[task.key] = Future(job, index)
            job.table.register(futures[task.key])
    run.open(job, futures, None)
    return futures
