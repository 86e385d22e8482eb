"""Spark's jobs: each action, with the local properties of its thread, for tracking and cancelling."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import itertools
import threading
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any, Final

from swarm.compat.spark.errors import JavaObject
from swarm.datasets import Context

GROUP: Final = "spark.jobGroup.id"
DESCRIPTION: Final = "spark.job.description"
TAGS: Final = "spark.job.tags"
_JOBS_REMEMBERED: Final = 1000


class Properties(dict[str, str]):
    """The local properties of one thread."""

    def clone(self) -> Properties:
        """Return a copy."""
        return Properties(self)

    def tags(self) -> set[str]:
        """Return the tags that jobs are given."""
        return set(filter(None, self.get(TAGS, "").split(",")))


@dataclasses.dataclass
class _Job:
    number: int
    properties: Properties
    thread: int
    earlier: Any
    status: str = "RUNNING"
    stages: list[Any] | None = None


class Jobs(JavaObject):
    """The latest jobs of a context; also the object behind pyspark's `StatusTracker`."""

    def __init__(self, datasets: Context) -> None:
        self._datasets = datasets
        self._numbers = itertools.count()
        self._jobs: collections.deque[_Job] = collections.deque(maxlen=_JOBS_REMEMBERED)

    @contextlib.contextmanager
    def running(self, properties: Properties) -> Iterator[None]:
        """Record the block as a job of this thread."""
        earlier = next(reversed(self._datasets.stages), None)
        job = _Job(next(self._numbers), properties.clone(), threading.get_ident(), earlier)
        self._jobs.append(job)
        status = "FAILED"
        try:
            yield
            status = "SUCCEEDED"
        finally:
            job.stages, job.status = self._stages_of(job), status

    def cancel(self, is_meant: Callable[[Properties], bool]) -> None:
        """Cancel the running jobs with certain properties."""
        for job in self._active():
            if is_meant(job.properties):
                self._datasets.cancel(job.thread)

    def getJobIdsForGroup(self, group: str | None) -> list[int]:
        """Return the jobs of a group, latest first."""
        return [job.number for job in list(self._jobs)[::-1] if job.properties.get(GROUP) == group]

    def getActiveJobIds(self) -> list[int]:
        """Return the running jobs."""
        return [job.number for job in self._active()]

    def getActiveStageIds(self) -> set[int]:
        """Return the unfinished stages of running jobs."""
        stages = [one for job in self._active() for one in self._stages_of(job)]
        return {stage.number for stage in stages if stage.done < stage.total}

    def getJobInfo(self, number: int) -> Any:
        """Return the status and the stages of a job, None if it is unknown."""
        for job in list(self._jobs):
            if job.number == number:
                return _getters(status=job.status, stageIds=[one.number for one in self._stages_of(job)])
        return None

    def getStageInfo(self, number: int) -> Any:
        """Return the progress of a stage, None if it is unknown. Waiting tasks count as active."""
        for stage in reversed(self._datasets.stages):
            if stage.number == number:
                return _getters(
                    currentAttemptId=0,
                    name=stage.name,
                    numTasks=stage.total,
                    numActiveTasks=stage.total - stage.done if number in self.getActiveStageIds() else 0,
                    numCompletedTasks=stage.done,
                    numFailedTasks=stage.failed,
                )
        return None

    def getExecutorInfos(self) -> list[Any]:
        """Return an entry for each living node, with its name as the host."""
        assert self._datasets.mesh is not None
        unknown = ("port", "cacheSize", "numRunningTasks", "usedOnHeapStorageMemory")
        unknown_too = ("usedOffHeapStorageMemory", "totalOffHeapStorageMemory")
        zeros = dict.fromkeys((*unknown, *unknown_too), 0)
        nodes = [node for node in self._datasets.mesh.nodes() if node["state"] == "alive"]
        return [
            _getters(host=node["name"], totalOnHeapStorageMemory=node["memory"], **zeros) for node in nodes
        ]

    def _active(self) -> list[_Job]:
        return [job for job in list(self._jobs) if job.status == "RUNNING"]

    def _stages_of(self, job: _Job) -> list[Any]:
        if job.stages is not None:
            return job.stages
        later = itertools.takewhile(lambda stage: stage is not job.earlier, reversed(self._datasets.stages))
        return [stage for stage in later if stage.thread == job.thread][::-1]


def _getters(**values: Any) -> Any:
    return SimpleNamespace(**{name: lambda value=value: value for name, value in values.items()})
