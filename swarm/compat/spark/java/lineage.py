"""The object behind an RDD: a dataset, with what Spark records about its storage."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import FrameType
from typing import Any, Final

from pyspark import StorageLevel

from swarm.compat.spark.errors import UNSUPPORTED, JavaObject, JobFailed, java_errors
from swarm.compat.spark.java.application import Application
from swarm.compat.spark.java.jvm import Option
from swarm.datasets import Dataset

_OWN_MODULES: Final = ("pyspark.core.", "pyspark.join", "pyspark.sql.", "swarm.compat.spark.")
_NOT_STORED: Final = StorageLevel(False, False, False, False)


def call_site() -> tuple[str, str]:
    """Return the method of pyspark that the program called, and the file and line of the call."""
    frame: FrameType | None = sys._getframe()
    method = ""
    while frame is not None and frame.f_globals.get("__name__", "").startswith(_OWN_MODULES):
        method, frame = frame.f_code.co_name, frame.f_back
    return method, f"{Path(frame.f_code.co_filename).name}:{frame.f_lineno}" if frame else ""


def step_name() -> str:
    """Return how stages call the step that the program is adding, such as ``join at ranks.py:12``."""
    return " at ".join(call_site())


class JavaRDD(JavaObject):
    """Stands in for the JVM's `JavaRDD` and `RDD`.

    Args:
        application: of its context.
        dataset: or a function that makes it, since Spark looks for input files only when it has to.
        parents: the RDDs that it is made from.
        kind: Spark's name for its class.
    """

    JAVA_NAME = "rdd._jrdd"

    def __init__(
        self,
        application: Application,
        dataset: Dataset | Callable[[], Dataset],
        parents: Sequence[JavaRDD] = (),
        kind: str = "MapPartitionsRDD",
    ) -> None:
        self.application, self._dataset, self._parents = application, dataset, parents
        self._id = next(application.ids)
        self._text = f"{kind}[{self._id}] at {step_name()}"
        self._name: str | None = None
        self._level = _NOT_STORED
        self._checkpoint: str | None = None
        self._is_local_checkpoint = False
        self.profile: Any = None
        self.is_barrier: bool = kind != "ShuffledRDD" and any(parent.is_barrier for parent in parents)

    def dataset(self) -> Dataset:
        """Return the dataset."""
        if not isinstance(self._dataset, Dataset):
            with java_errors():
                self._dataset = self._dataset()
        return self._dataset

    @contextlib.contextmanager
    def job(self) -> Iterator[Dataset]:
        """Give the dataset for an action, after making the checkpoints that its lineage is marked for."""
        with self.application.job():
            for marked in self._marked():
                marked.dataset().checkpoint()
                marked._parents = ()
            yield self.dataset()

    def _marked(self) -> list[JavaRDD]:
        if all(rdd.isCheckpointed() for rdd in self.application.checkpoints.values()):
            return []
        pending, lineage = [self], {self._id: self}
        while pending:
            parents = [parent for parent in pending.pop()._parents if parent._id not in lineage]
            lineage |= {parent._id: parent for parent in parents}
            pending += parents
        return [rdd for _, rdd in sorted(lineage.items()) if rdd._checkpoint]

    # What pyspark calls

    def rdd(self) -> JavaRDD:
        """Return the Scala RDD."""
        return self

    def id(self) -> int:
        """Return its number within the context."""
        return self._id

    def partitions(self) -> JavaRDD:
        """Return what has the :meth:`size` of the list of partitions."""
        return self

    def size(self) -> int:
        """Return the number of partitions."""
        return self.dataset().partition_count

    def isBarrier(self) -> bool:
        """Return whether its stage is a barrier stage."""
        return self.is_barrier

    def name(self) -> str | None:
        """Return the name that it was given."""
        return self._name

    def setName(self, name: str | None) -> None:
        """Name it, also in the names of later stages."""
        self._name = name
        if name and isinstance(self._dataset, Dataset):
            self._dataset.name = name

    def toString(self) -> str:
        """Return its name, class, number and call site."""
        return f"{self._name} {self._text}" if self._name else self._text

    def toDebugString(self) -> str:
        """Return the lineage, with earlier stages indented."""
        return self.dataset().describe()

    def persist(self, level: StorageLevel) -> None:
        """Store its partitions on the nodes that compute them, whatever the level."""
        if self._level not in (_NOT_STORED, level):
            reason = "Cannot change storage level of an RDD after it was already assigned a level"
            raise JobFailed(reason, UNSUPPORTED)
        self._level = level
        if level != _NOT_STORED:
            self.dataset().cache()

    def unpersist(self, _blocking: bool) -> None:
        """Free the stored partitions."""
        self._level = _NOT_STORED
        self.dataset().uncache()

    def level(self) -> StorageLevel:
        """Return the level that it was persisted with."""
        return self._level

    def checkpoint(self) -> None:
        """Mark it, so that the next action stores it on two nodes and drops its lineage."""
        if self.application.checkpoint_folder is None:
            raise JobFailed("Checkpoint directory has not been set in the SparkContext")
        self._mark(f"{self.application.checkpoint_folder}/rdd-{self._id}")

    def localCheckpoint(self) -> None:
        """Do the same without a folder."""
        self._is_local_checkpoint = True
        self._mark(f"rdd-{self._id}")

    def _mark(self, name: str) -> None:
        self._checkpoint = self._checkpoint or name
        self.application.checkpoints[self._checkpoint] = self

    def isCheckpointed(self) -> bool:
        """Return whether its checkpoint has been made."""
        return isinstance(self._dataset, Dataset) and self._dataset.is_checkpointed

    def isLocallyCheckpointed(self) -> bool:
        """Return whether it is marked for a local checkpoint."""
        return self._is_local_checkpoint

    def getCheckpointFile(self) -> Option:
        """Return the name of its checkpoint."""
        return Option(self._checkpoint if self.isCheckpointed() and not self._is_local_checkpoint else None)

    def cleanShuffleDependencies(self, _blocking: bool) -> None:
        """Do nothing: the files of a shuffle are deleted with the last RDD that can read them."""
