"""As much of `SparkSession` as RDD programs use: the builder, settings, and `spark.read`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from pyspark.sql import SparkSession

from swarm.compat.spark.api.patches import Patches
from swarm.compat.spark.api.readers import Reader
from swarm.compat.spark.errors import JavaObject, refuse_call
from swarm.compat.spark.java.application import Application
from swarm.compat.spark.java.jvm import JavaConf, Option

_DEFAULTS: Final = {
    "spark.sql.catalogImplementation": "in-memory",
    "spark.python.sql.dataFrameDebugging.enabled": "false",  # it calls the JVM before the user does
}

patches = Patches()


class _Session(JavaObject):
    """Stands in for the JVM's `SparkSession`; the class also stands in for its companion object."""

    JAVA_NAME = "spark._jsparkSession"
    default: _Session | None = None

    def __init__(self, application: Application, options: Mapping[str, Any]) -> None:
        self._application, self._conf = application, JavaConf(False)
        self.applyModifiableSettings(self, {**_DEFAULTS, **application.conf().values, **options})

    @staticmethod
    def applyModifiableSettings(session: _Session, options: Mapping[str, Any]) -> None:
        for key, value in options.items():
            session._conf.set(key, value)

    @classmethod
    def getDefaultSession(cls) -> Option:
        return Option(None if cls.default is None or cls.default._application.isStopped() else cls.default)

    @classmethod
    def setDefaultSession(cls, session: _Session | None = None) -> None:
        cls.default = session

    getActiveSession = getDefaultSession
    setActiveSession = clearDefaultSession = clearActiveSession = setDefaultSession

    def sparkContext(self) -> Application:
        return self._application

    def conf(self) -> JavaConf:
        return self._conf

    def version(self) -> str:
        return self._application.version()

    def newSession(self) -> _Session:
        return _Session(self._application, {})

    def sqlContext(self) -> _Session:
        return self

    def read(self) -> Reader:
        return Reader(self._application, self._conf.values)

    def parseDataType(self, text: str) -> Any:
        return json.loads(text)

    def sessionState(self) -> JavaObject:
        """Return what a DataFrame asks before it prints itself."""
        conf = JavaObject(isReplEagerEvalEnabled=bool, getConfs=lambda keys: [""] * len(keys))
        return JavaObject(conf=lambda: conf)


patches.set(SparkSession, "_get_j_spark_session_class", staticmethod(lambda _jvm: _Session))
patches.set(SparkSession, "_get_j_spark_session_module", staticmethod(lambda _jvm: _Session))


@patches.method(SparkSession)
def createDataFrame(_self: Any, *_args: object, **_kwargs: object) -> None:
    """Refuse."""
    refuse_call("spark.createDataFrame")


@patches.method(SparkSession)
def sql(_self: Any, *_args: object, **_kwargs: object) -> None:
    """Refuse."""
    refuse_call("spark.sql")
