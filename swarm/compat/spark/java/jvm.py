"""What pyspark finds in place of its gateway to the JVM, and the few Java classes that it uses by name."""

from __future__ import annotations

import re
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, Final

from py4j.clientserver import ClientServer

from swarm.compat.spark.errors import JavaObject, JobFailed, refuse_call
from swarm.compat.spark.files import say
from swarm.compat.spark.java.java_classes import CALLS
from swarm.datasets import Context

_UNHEEDED: Final = re.compile(
    r"fs\.default(FS|\.name)=(?!file:).*|.*(pathFilter\.class|line\.maxlength|io\.compression\.codecs)=.*"
    r"|.*marksuccessfuljobs=false|mapreduce\.output\.basename=.*"
)

properties: Final[dict[str, str]] = {}
"""The JVM's system properties; those that start with ``spark.`` are the defaults of every `SparkConf`."""


class JavaConf(JavaObject):
    """The settings behind a `SparkConf` or `SparkSession.conf`."""

    def __init__(self, loads_defaults: bool = True) -> None:
        defaults = properties.items() if loads_defaults else ()
        self.values = {key: value for key, value in defaults if key.startswith("spark.")}

    def set(self, key: str, value: object) -> None:
        """Store a value as Java would print it."""
        self.values[key] = str(value).lower() if isinstance(value, bool) else str(value)

    def unset(self, key: str) -> None:
        """Remove a value."""
        self.values.pop(key, None)

    def contains(self, key: str) -> bool:
        """Return whether a key is set."""
        return key in self.values

    def get(self, key: str, *default: str | None) -> str | None:
        """Return a value, or the default if there is one."""
        if key not in self.values and not default:
            raise JobFailed(key, "java.util.NoSuchElementException")
        return self.values.get(key, *default)

    def getAll(self) -> list[Any]:
        """Return the settings as Scala's pairs."""
        return [SimpleNamespace(_1=key.__str__, _2=value.__str__) for key, value in self.values.items()]

    def getAllAsJava(self) -> dict[str, str]:
        """Return the settings."""
        return self.values

    def toDebugString(self) -> str:
        """Return a line for each setting."""
        return "\n".join(f"{key}={value}" for key, value in sorted(self.values.items()))


class HadoopConf(JavaConf):
    """Hadoop's `Configuration`, which starts with Spark's settings ``spark.hadoop.*``."""

    JAVA_NAME = "sc._jsc.hadoopConfiguration()"

    def __init__(self, settings: Mapping[str, str], datasets: Context) -> None:
        self.values, self.datasets = {}, datasets
        for key, value in settings.items():
            if key.startswith("spark.hadoop."):
                self.set(key.removeprefix("spark.hadoop."), value)

    def set(self, key: str, value: object) -> None:
        """Store a value; say so if Spark would read or write other records because of it."""
        super().set(key, value)
        if _UNHEEDED.fullmatch(f"{key}={self.values[key]}"):
            say(f"Hadoop's setting {key}={value} has no effect without `swarm spark-submit --jvm`")

    setBoolean = setInt = setLong = set  # noqa: A003 - the method

    def get(self, key: str, *default: str | None) -> str | None:
        """Return a value, or else the default or None."""
        return self.values.get(key, *default)


class Option:
    """Scala's optional value."""

    def __init__(self, value: Any) -> None:
        self.get = lambda: value
        self.isDefined = self.nonEmpty = lambda: value is not None
        self.isEmpty = lambda: value is None


class _Name:
    """A package, class or member of Java. Like py4j, it takes any name, and fails when it is called."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> _Name:
        if name.startswith("__"):
            raise AttributeError(name)
        return _Name(f"{self._name}.{name}")

    def __str__(self) -> str:
        return self._name

    def __call__(self, *arguments: Any) -> Any:
        owner, member = self._name.split(".")[-2:]
        call = _CALLS.get(f"{owner}.{member}") or _CALLS.get(member)
        return call(*arguments) if call else refuse_call(self._name)


class _Classes(_Name):
    """The classes of the JVM. Names count without their packages, so `java_import` has nothing to do."""

    def __init__(self) -> None:
        super().__init__("sc._jvm")
        self._id, self._gateway_client = "", SimpleNamespace(send_command=lambda _: "yv")


_CALLS: Final[dict[str, Any]] = {
    **CALLS,
    "SparkConf": JavaConf,
    "System.setProperty": properties.__setitem__,
    "System.getProperty": properties.get,
}


class Gateway(JavaObject, ClientServer):
    """Connects to nothing. With its second base class, `InheritableThread` passes on local properties."""

    JAVA_NAME = "sc._gateway"

    def __init__(self, _conf: object = None) -> None:
        self.jvm = _Classes()

    def shutdown(self, raise_exception: bool = False) -> None:
        """Do nothing."""

    def close(self, *_args: object, **_kwargs: object) -> None:
        """Do nothing."""
