"""What a driver, task or actor can find out about itself."""

from __future__ import annotations

import os
from typing import Any, final

import swarm
from swarm.compat.ray import cluster, session
from swarm.compat.ray.actor import ActorHandle
from swarm.compat.ray.exceptions import unsupported
from swarm.compat.ray.runtime_env import RuntimeEnv


@final
class RuntimeContext:
    """Describes the code that calls :func:`get_runtime_context`. Ids are those that swarm shows."""

    def get_job_id(self) -> str:
        """Return the id of the driver's job."""
        return session.scope().context.driver

    def get_node_id(self) -> str:
        """Return the id of this node; in the driver, of the node that it is connected to."""
        return cluster.own_node_id()

    def get_node_labels(self) -> dict[str, str]:
        """Return the tags of that node."""
        return cluster.labels_of(cluster.own_node())

    def get_worker_id(self) -> str:
        """Return an id of this process."""
        return f"{swarm.this_task().node}.{os.getpid()}"

    def get_task_id(self) -> str | None:
        """Return the id of this task, None outside of one."""
        task = swarm.this_task()
        return f"{task.job}.{task.number}" if session.scope().kind == "task" else None

    def get_task_name(self) -> str | None:
        """Return the name of this task, None outside of one."""
        return swarm.this_task().name if session.scope().kind == "task" else None

    def get_actor_id(self) -> str | None:
        """Return the id of this actor, None outside of one."""
        return swarm.this_task().job if session.scope().kind == "actor" else None

    def get_actor_name(self) -> str | None:
        """Return the name of this actor, "" if it has none, None outside of an actor."""
        actor = session.scope().context.actor
        return None if actor is None else actor[0] or ""

    def get_placement_group_id(self) -> str | None:
        """Return the id of the placement group that this runs in, None for none."""
        membership = session.scope().context.group
        return None if membership is None else str(membership[0].id)

    def get_assigned_resources(self) -> dict[str, float]:
        """Return what this task or actor has asked for."""
        return dict(session.scope().context.resources or {})

    def get_accelerator_ids(self) -> dict[str, list[str]]:
        """Return the GPUs that this task or actor holds."""
        return {"GPU": list(map(str, get_gpu_ids()))}

    @property
    def namespace(self) -> str:
        """The namespace of named actors."""
        return session.scope().context.namespace

    @property
    def runtime_env(self) -> RuntimeEnv:
        """The `runtime_env`, with what it has inherited."""
        return RuntimeEnv(**session.scope().context.runtime_env)

    @property
    def was_current_actor_reconstructed(self) -> bool:
        """Whether this actor has been restarted."""
        from swarm.processes import restart_count  # executors do without the client if they can

        return restart_count() > 0

    @property
    def current_actor(self) -> ActorHandle[Any]:
        """The handle of this actor; RuntimeError outside of one."""
        from swarm.processes import current_actor

        actor = session.scope().context.actor
        if actor is None:
            raise RuntimeError("This method is only available in an actor.")
        return ActorHandle(current_actor(), actor[1])

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(str(unsupported(f"RuntimeContext.{name}")))


def get_runtime_context() -> RuntimeContext:
    """Return the description of this driver, task or actor."""
    session.scope()
    return RuntimeContext()


def get_gpu_ids() -> list[Any]:
    """Return the ids of the GPUs that this task or actor holds."""
    if "GPU" not in (session.scope().context.resources or {}):
        return []
    return [
        int(word) if word.isdecimal() else word
        for word in os.environ.get(session.CUDA_VARIABLE, "").split(",")
        if word
    ]
