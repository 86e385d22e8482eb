"""The object behind a `SparkContext`: its mesh, its settings, and the running of its actions."""

from __future__ import annotations

import atexit
import contextlib
import getpass
import itertools
import operator
import os
import re
import sys
import tempfile
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import pyspark
from pyspark.accumulators import _accumulatorRegistry

import swarm.adapter
from swarm.adapter.variables import settings_besides, without_secrets
from swarm.compat.spark import closures, worker
from swarm.compat.spark.barrier import MeetingPoint
from swarm.compat.spark.errors import ILLEGAL_ARGUMENT, JavaObject, JobFailed, java_errors
from swarm.compat.spark.files import AddedFiles, ProgramFiles, pyspark_modules, say
from swarm.compat.spark.java.java_classes import LOG_LEVELS, Logger
from swarm.compat.spark.java.jobs import DESCRIPTION, GROUP, TAGS, Jobs, Properties
from swarm.compat.spark.java.jvm import HadoopConf, JavaConf, Option
from swarm.compat.spark.variables import Variables
from swarm.datasets import Context, Dataset
from swarm.datasets.files import parse_path

_LOCAL: Final = re.compile(r"local(?:\[(\*|[1-9]\d*)(?:\s*,\s*([1-9]\d*))?\])?")
_CLUSTER: Final = re.compile(r"swarm|yarn|(spark|k8s|mesos)://.+|local-cluster\[.+\]")
_CLUSTER_ATTEMPTS: Final = 4
_HASH: Final = re.compile(rb"\x04hash\b|\bhash\(")
"""The name of the builtin in a pickle, or in source text."""


class _Thread(threading.local):
    def __init__(self) -> None:
        self.properties = Properties()


class Application(JavaObject):
    """Stands in for the JVM's `JavaSparkContext` and `SparkContext`.

    Attributes:
        datasets: the context of the dataset layer.
        hadoop: the settings of Hadoop.
        files: those that the program has added.
        includes: the names of the added files that are archives of modules.
        checkpoints: the RDDs that are marked for a checkpoint, or have one, by its name.
        ids: numbers for RDDs.
        broadcast_ids: numbers for broadcasts.
    """

    JAVA_NAME = "sc._jsc"

    def __init__(self, conf: JavaConf, variables: dict[str, str]) -> None:
        self._conf, self._variables = JavaConf(False), variables
        self._conf.values |= conf.values
        master = conf.values["spark.master"]
        local = _LOCAL.fullmatch(master)
        if not local and not _CLUSTER.fullmatch(master):
            raise JobFailed(f"Could not parse Master URL: {master!r}; use 'local[*]' or 'swarm'")
        self._threads = None if not local or local[1] == "*" else int(local[1] or 1)
        attempts = int(local[2] or 1) if local else self._number("spark.task.maxFailures", _CLUSTER_ATTEMPTS)
        self._is_local, self._cpus = bool(local), self._number("spark.task.cpus", 1)
        self._parallelism = self._number("spark.default.parallelism", self._threads or 0)
        self._started_ms = int(time.time() * 1000)
        self._conf.set("spark.app.id", f"{'local' if local else 'app'}-{self._started_ms}")
        self._conf.set("spark.app.startTime", self._started_ms)
        self.ids, self.broadcast_ids = itertools.count(), itertools.count()
        self._inherited, self._has_named, self._driver_hash = Variables(), False, 0
        self._warnings: set[str] = set()
        self.includes: list[str] = []
        self.checkpoints: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()
        self.checkpoint_folder: str | None = None
        self._thread, self._lock, self._is_stopped = _Thread(), threading.Lock(), False
        self._meeting_point: Any = None
        self._updates: Any = None
        self._modules: list[str] = []
        with contextlib.ExitStack() as stack:
            self.home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="swarm-spark-")))
            self.mesh = stack.enter_context(swarm.adapter.mesh_or_local(self._threads))
            self._is_embedded = self.mesh.is_private and hasattr(self.mesh, "nodes_started")
            options = {"retries": attempts - 1, "cpus": self._cpus}
            around: Any = _CurrentSetup(self)
            self.datasets = stack.enter_context(Context(self.mesh, options=options, around_task=around))
            self.hadoop = HadoopConf(conf.values, self.datasets)
            if conf.values.get("spark.ui.showConsoleProgress", "").lower() == "false":
                self.datasets.progress = False
            self._jobs, self.files = Jobs(self.datasets), AddedFiles(self.home, self.mesh)
            self._program = None if self._is_embedded else ProgramFiles()
            for location in self.listed("spark.files"):
                self.files.add(location)
            for location in self.listed("spark.archives"):
                self.files.add_archive(location)
            self._stack = stack.pop_all()
        atexit.register(self.stop)

    def listed(self, key: str) -> list[str]:
        """Return the items of a setting that is a list with commas."""
        return [item.strip() for item in self._conf.values.get(key, "").split(",") if item.strip()]

    def warn(self, line: str) -> None:
        """Tell the user something, once."""
        if line not in self._warnings:
            self._warnings.add(line)
            say(line)

    def freeze(self, value: object) -> worker.Frozen:
        """Pickle records now."""
        return closures.freeze(value, self.datasets.options)

    def freeze_function(self, function: object) -> worker.Frozen:
        """Pickle a function now, and see to it that tasks have the driver's variables and hashes."""
        frozen = self.freeze(function)
        self._inherited.add_named(frozen[0])
        if b"attemptNumber" in frozen[0]:
            self.warn(
                "attemptNumber() also counts moves between nodes, so it can be above 0 without a failure"
            )
        if not self._driver_hash and _HASH.search(frozen[0]):
            if sys.flags.hash_randomization:
                self.warn(
                    "hash() of a text is another here than in tasks; start Python with PYTHONHASHSEED=0"
                )
            else:
                self._driver_hash = worker.sample_hash()
        return frozen

    def record_function(self, function: object) -> Any:
        """Pickle a function of records now."""
        has_files = bool(self.files.files or self.files.archives)
        return closures.record_function(self.freeze_function(function), has_files)

    def save(
        self, dataset: Dataset, folder: str, write: Callable[..., Iterable[bytes]], suffix: str = ""
    ) -> None:
        """Save into a new folder; or, if the settings allow that, replace the parts in one that exists."""
        may_exist = self.hadoop.values.get("validateOutputSpecs", "").lower() == "false"
        dataset.save(folder, write, suffix, exist_ok=may_exist)
        if may_exist:
            scheme, path = parse_path(folder)
            names = {one.name for one in self.datasets.storage.tree(scheme).inside(path)}
            names -= {f"part-{index:05}{suffix}" for index in range(dataset.partition_count)}
            if old := sorted(name for name in names if name.startswith("part-")):
                say(f"{folder} still has {old[0]} of an earlier save, as in Spark; remove the folder first")

    @contextlib.contextmanager
    def job(self) -> Iterator[None]:
        """Enclose an action: send what its tasks need, translate its errors and update the accumulators."""
        if self._is_stopped:
            raise JobFailed("SparkContext has been shutdown", "java.lang.IllegalStateException")
        try:
            with java_errors(), self._jobs.running(self._thread.properties):
                with self._lock:
                    self.datasets.options["environment"] = self._environment()
                    if _accumulatorRegistry and self._updates is None:  # it costs a request for each task
                        self._updates = self.datasets.counter([], operator.iadd)
                yield
        finally:
            with self._lock:
                updates = self._updates.value if self._updates else []
                taken = updates[:]
                del updates[: len(taken)]
                for number, update in taken:
                    if number in _accumulatorRegistry:
                        _accumulatorRegistry[number].add(update)

    def meeting_point(self) -> Any:
        """Return the actor at which the tasks of barrier stages wait for each other."""
        with self._lock:
            if self._meeting_point is None:
                self._meeting_point = self.mesh.actor(MeetingPoint)
                self._stack.callback(self.mesh.kill, self._meeting_point)
        return self._meeting_point

    def task_setup(self) -> worker.TaskSetup:
        """Return what surrounds the tasks that this thread starts now."""
        folders = (str(Path.cwd()), str(self.files.root)) if self._is_embedded else None
        properties = dict(self._thread.properties)
        includes = (*([self._program.folder] if self._program else []), *self.includes)
        return worker.TaskSetup(
            self._updates, properties, includes, self._cpus, folders, driver_hash=self._driver_hash
        )

    def on_nodes(self, command: str) -> str:
        """Return a command in which the paths that `SparkFiles.get` gave the driver are those of a task."""
        return command if self._is_embedded else command.replace(f"{self.files.root}{os.sep}", "./")

    def _environment(self) -> dict[str, Any]:
        given, cure = self._inherited.for_tasks | self._variables, 'add --conf spark.executorEnv.{0}="${0}"'
        named = without_secrets(self.mesh, self._inherited.named, given, cure)
        environment: dict[str, Any] = {"env_vars": named | given}
        if requirements := self._conf.values.get("spark.swarm.requirements"):
            environment["requirements"] = requirements.split()
        # A folder is packed, and read by an executor's importer, once for each environment.
        environment["env_vars"]["SWARM_SPARK_FILES"] = len(self.files.files + self.files.archives)
        if self._program:  # an embedded node has this Python, this disk and all variables
            self._name_other_variables(self._inherited.named | given)
            self._modules = environment["py_modules"] = self._modules or pyspark_modules(self.home)
            return self._program.environment(self.files, environment)
        return environment

    def _name_other_variables(self, passed: dict[str, str]) -> None:
        if self._inherited.may_read_others and not self._has_named and (names := settings_besides(passed)):
            self._has_named = True
            say(
                f"tasks do not get your variables {', '.join(names)}; if they or their libraries read one, "
                f'pass it as in --conf spark.executorEnv.{names[0]}="${names[0]}"'
            )

    def _number(self, key: str, default: int) -> int:
        text = self._conf.values.get(key)
        if text is not None and not (text.strip().isdecimal() and int(text)):
            raise JobFailed(f"{key} should be a positive whole number, but was {text!r}", ILLEGAL_ARGUMENT)
        return default if text is None else int(text)

    # What pyspark calls

    def sc(self) -> Application:
        """Return the Scala context."""
        return self

    def conf(self) -> JavaConf:
        """Return the settings."""
        return self._conf

    def hadoopConfiguration(self) -> HadoopConf:
        """Return the settings of Hadoop."""
        return self.hadoop

    def stop(self) -> None:
        """Cancel running jobs, free all data, and leave the mesh; an embedded one ends."""
        if not self._is_stopped:
            self._is_stopped = True
            atexit.unregister(self.stop)
            sys.path[:] = [path for path in sys.path if not str(path).startswith(str(self.home))]
            self._stack.close()

    def isStopped(self) -> bool:
        """Return whether :meth:`stop` was called."""
        return self._is_stopped

    def version(self) -> str:
        """Return the version of Spark."""
        return str(pyspark.__version__)

    def applicationId(self) -> str:
        """Return a name for this context."""
        return self._conf.values["spark.app.id"]

    def startTime(self) -> int:
        """Return milliseconds since the epoch."""
        return self._started_ms

    def sparkUser(self) -> str:
        """Return the name of the user."""
        return getpass.getuser()

    def uiWebUrl(self) -> Option:
        """Return no address: `swarm dashboard` shows the stages."""
        return Option(None)

    def resources(self) -> dict[str, Any]:
        """Return the driver's resources, of which there are none."""
        return {}

    def defaultParallelism(self) -> int:
        """Return the setting, else N of ``local[N]``, else the number of cores of the mesh."""
        return self._parallelism or max(self.datasets.parallelism, 1 if self._is_local else 2)

    def defaultMinPartitions(self) -> int:
        """Return how many partitions a file is split into at least."""
        return min(self.defaultParallelism(), 2)

    def setLogLevel(self, level: str) -> None:
        """Set the level of the program's own log4j messages; there is no log of a JVM."""
        if level.upper() not in LOG_LEVELS:
            reason = f"Supplied level {level} did not match one of: {','.join(LOG_LEVELS)}"
            raise JobFailed(reason, ILLEGAL_ARGUMENT)
        Logger().setLevel(level)

    def getExecutorMemoryStatus(self) -> JavaObject:
        """Return what programs count executors with: the driver, and unless the master is local each node."""
        count = 1 + (0 if self._is_local else sum(node["state"] == "alive" for node in self.mesh.nodes()))
        keys = JavaObject(size=lambda: count)
        return JavaObject(size=keys.size, keys=lambda: keys, keySet=lambda: keys)

    def addFile(self, path: str, recursive: bool) -> None:
        """Give later tasks a file."""
        self.files.add(str(path), recursive)

    def addArchive(self, path: str) -> None:
        """Give later tasks the contents of an archive."""
        self.files.add_archive(str(path))

    def setCheckpointDir(self, folder: str | None) -> None:
        """Allow checkpoints. The folder only names them: their data stays on the nodes."""
        if folder is not None and not re.match(r"\w\w+:", str(folder)):
            folder = f"file:{Path(folder).absolute().as_posix()}"
        self.checkpoint_folder = folder and f"{folder.rstrip('/')}/{uuid.uuid4()}"

    def getCheckpointDir(self) -> Option:
        """Return the folder that names checkpoints."""
        return Option(self.checkpoint_folder)

    def checkpointFile(self, name: str) -> Any:
        """Return the RDD of a checkpoint."""
        if name not in self.checkpoints:
            raise JobFailed(f"{name} is no checkpoint of this context", "java.io.FileNotFoundException")
        return self.checkpoints[name]

    def statusTracker(self) -> Jobs:
        """Return the record of jobs."""
        return self._jobs

    def getLocalProperties(self) -> Properties:
        """Return the properties of this thread."""
        return self._thread.properties

    def setLocalProperties(self, properties: Properties) -> None:
        """Replace the properties of this thread."""
        self._thread.properties = properties.clone()

    def getLocalProperty(self, key: str) -> str | None:
        """Return a property of this thread."""
        return self._thread.properties.get(key)

    def setLocalProperty(self, key: str, value: str | None) -> None:
        """Set a property of this thread and of its later tasks; None removes it."""
        if value is None:
            self._thread.properties.pop(key, None)
        else:
            self._thread.properties[key] = value

    def setJobDescription(self, description: str | None) -> None:
        """Describe this thread's later jobs."""
        self.setLocalProperty(DESCRIPTION, description)

    def setInterruptOnCancel(self, interrupts: bool) -> None:
        """Note the wish; cancelling always stops running tasks."""
        self.setLocalProperty("spark.job.interruptOnCancel", str(interrupts).lower())

    def setJobGroup(self, group: str, description: str, interrupts: bool) -> None:
        """Put this thread's later jobs into a group."""
        self.setLocalProperty(GROUP, group)
        self.setJobDescription(description)
        self.setInterruptOnCancel(interrupts)

    def getJobTags(self) -> set[str]:
        """Return the tags of this thread's jobs."""
        return self._thread.properties.tags()

    def addJobTag(self, tag: str) -> None:
        """Tag this thread's later jobs."""
        if not tag or "," in tag:
            raise JobFailed(
                f"Spark job tag cannot be empty or contain ',', but was {tag!r}", ILLEGAL_ARGUMENT
            )
        self.setLocalProperty(TAGS, ",".join(sorted({*self.getJobTags(), tag})))

    def removeJobTag(self, tag: str) -> None:
        """Stop giving jobs a tag."""
        self.setLocalProperty(TAGS, ",".join(sorted(self.getJobTags() - {tag})) or None)

    def clearJobTags(self) -> None:
        """Stop giving jobs tags."""
        self.setLocalProperty(TAGS, None)

    def cancelJobGroup(self, group: str) -> None:
        """Cancel the running jobs of a group."""
        self._jobs.cancel(lambda properties: properties.get(GROUP) == group)

    def cancelJobsWithTag(self, tag: str) -> None:
        """Cancel the running jobs that have a tag."""
        self._jobs.cancel(lambda properties: tag in properties.tags())

    def cancelAllJobs(self) -> None:
        """Cancel all running jobs."""
        self.datasets.cancel()


class _CurrentSetup:
    """Becomes the `TaskSetup` of the thread that pickles it, since threads may start jobs at once."""

    def __init__(self, application: Application) -> None:
        self._application = application

    def __reduce__(self) -> Any:
        return worker.itself, (self._application.task_setup(),)
