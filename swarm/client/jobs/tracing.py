"""How a graph stays right on a mesh in which some node cannot trace, such as a Mac.

Only a trace shows that a program, or native code, lacks the files of an unordered task. So such tasks either
keep to the nodes that trace, or they run *serially*: one at a time, each with the files of all before it, as
in a shell script. What Python itself uses is seen on any node (`swarm.exec.runtime.reuse.audited_uses`).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from swarm.client.console.stderr import say_once
from swarm.client.specs.options import changed
from swarm.client.specs.tasks import Call, Program, SliceNames
from swarm.core.errors import ConfigError, SwarmError
from swarm.core.ids import short
from swarm.core.machines import CPU_TAG, TRACES_TAG, machine_tags
from swarm.exec.ipc.variables import UNCHECKED_VARIABLE
from swarm.wire.fan_outs import IN_TURNS_TAG, TEMPLATE_TAG

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.job import ClientJob
    from swarm.wire.job_part import TaskOptions

ANYWHERE: Final = "anywhere"
ON_TRACING_NODES: Final = "on tracing nodes"
SERIAL: Final = "serial"


def choose_mode(job: ClientJob, tasks: list[GraphTask], works: list[Call | Program], has_home: bool) -> str:
    """Return how to run a graph whose tasks need a trace.

    Args:
        job: of the graph.
        tasks, works: of its nodes, in topological order.
        has_home: whether this computer's own node repeats tasks to check the others, and that run counts.

    Raises:
        ConfigError: no way is open to it.
    """
    if (engine := job.engine) is None:  # a dry run
        return ANYWHERE
    session = engine.session
    untraced = {short(peer.node) for peer in session.peers if peer.is_untraced}
    if not untraced or UNCHECKED_VARIABLE in os.environ or _is_chain(tasks):
        return ANYWHERE
    machines = _machines_of(job.builder.link.list_nodes)
    names = [node["name"] for node in machines if node["id"] in untraced or node["platform"] == "darwin"]
    why = f"{min(names, default='a node')} cannot trace what they read"
    tracing = _tracing_among(machines, engine)
    fits = all(
        options.validation is None and any(_meets(node, options) for node in tracing)
        for options in {work.options for work in works}
    )
    if fits and not (has_home and untraced.intersection(map(short, engine.local_nodes()))):
        return ON_TRACING_NODES
    if job.builder.setup.is_named:  # its id would depend on the mesh
        cure = "leave out the id, or use `swarm submit --unchecked`"
        raise ConfigError(f"tasks with an id cannot run one at a time, and {why}; {cure}")
    say_once(f"the tasks run one at a time, since {why}; `swarm submit --unchecked` trusts their edges")
    return SERIAL


def restrict_nodes(job: ClientJob, mode: str) -> None:
    """In the mode `ON_TRACING_NODES`, let each task of a built job that fits such a node run only there."""
    if mode != ON_TRACING_NODES or job.engine is None:
        return
    tracing = _tracing_among(_machines_of(job.builder.link.list_nodes), job.engine)

    def restricted(options: TaskOptions) -> TaskOptions:
        if options.pin or TRACES_TAG in options.tags or not any(_meets(node, options) for node in tracing):
            return options
        return changed(options, tags=(*options.tags, TRACES_TAG))

    job.builder.change_options(restricted)


def avoid_untraced_helpers(job: ClientJob) -> None:
    """Do that for programs in a workspace, unless this computer cannot trace either.

    Without a tracer they would see the folder at another path, and nothing would show what they lack.
    Such a node may also wake up after the job has begun.
    """
    if (engine := job.engine) is not None:
        untraced = {peer.node for peer in engine.session.peers if peer.is_untraced}
        if untraced.isdisjoint(engine.local_nodes()):
            restrict_nodes(job, ON_TRACING_NODES)


def _tracing_among(machines: list[dict[str, Any]], engine: Engine) -> list[dict[str, Any]]:
    usable = {short(peer.node) for peer in engine.session.peers if not peer.is_untraced}
    # Tasks that kept to a suspected node would wait for its return, although others can run them.
    return [node for node in machines if node["id"] in usable and node["state"] == "alive"]


def in_turns(tasks: list[GraphTask], works: Iterable[Call | Program]) -> list[GraphTask]:
    """Return the nodes of a graph, each of which also waits until the one before it has ended."""
    from swarm.client.jobs.graph_import import Edge  # it loads networkx

    chain = tasks[:1]
    for before, (task, earlier) in enumerate(zip(tasks[1:], works, strict=False)):
        if before in task.needs:
            chain.append(task)
        else:
            is_sliced = isinstance(earlier.output_names(), SliceNames)  # then no failure can be allowed
            edge = Edge(tasks[before].key, is_order_only=True, allows_failure=not is_sliced)
            chain.append(replace(task, needs=(*task.needs, before), edges=[*task.edges, edge]))
    return chain


def _is_chain(tasks: list[GraphTask]) -> bool:
    """Return whether no two runs are unordered."""
    fans_out = any(task.fans_out() for task in tasks)
    return not fans_out and all(before in task.needs for before, task in enumerate(tasks[1:]))


def _machines_of(list_machines: Callable[[], list[dict[str, Any]]]) -> list[dict[str, Any]]:
    """Return the rows of `swarm.Mesh.nodes` that have slots; none if the mesh cannot be asked."""
    try:
        return [machine for machine in list_machines() if machine["slots"]]
    except (SwarmError, TimeoutError):  # the event loop of `swarm.aio` cannot wait for an answer
        return []


def _meets(machine: Mapping[str, Any], options: TaskOptions) -> bool:
    """Return whether such a row has all that some options demand."""
    features = [CPU_TAG + feature for feature in machine.get("cpu_features", ())]
    tags = {*(machine["tags"] or ()), *machine_tags(dict(machine)), *features}
    tags |= {TEMPLATE_TAG, IN_TURNS_TAG}  # the items of a fan-out do not have those of their template
    python = machine["python"] or ""
    return (
        options.cpus <= machine["slots"]
        and options.memory_bytes <= (machine["memory"] or 0)
        and tags.issuperset(options.tags)
        and all(count <= machine["resources"].get(name, 0) for name, count in options.resources)
        and (options.python in ("", python) or "" < options.python_min <= python)
    )
