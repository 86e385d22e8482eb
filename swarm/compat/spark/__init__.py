"""PySpark's RDD programs on a mesh, with no Java: the real `pyspark` over `swarm.datasets`.

pyspark builds its operations in Python and leaves partitions, shuffles and files to a JVM. The package
`java` stands in for the JVM's objects, and `api` replaces the methods that would exchange bytes with it.
What runs in tasks, such as `worker` and `steps`, is pickled by name and so stays directly in this package.
Those two do not import pyspark.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from swarm.adapter.serialization import take_as_installed
from swarm.errors import ConfigError

__all__ = ["install"]

VERSION_MIN: Final = (4, 0)
VERSION_MAX: Final = (4, 3)
"""The adapter replaces private parts of pyspark; the extra `spark` names the same range."""
_CURE: Final = "install it with `pip install 'swarm-mesh[spark]'`"


def install() -> None:
    """Make pyspark run its jobs on swarm: on the open or the running mesh, else on an embedded one.

    Call it before the program creates a `SparkContext`; pyspark may be imported already.

    Raises:
        ConfigError: pyspark is missing, has an unsupported version, or has started a JVM.
    """
    try:
        import pyspark
    except ImportError:
        raise ConfigError(f"Spark programs need pyspark on this computer (not on nodes); {_CURE}") from None
    version = tuple(map(int, re.findall(r"\d+", pyspark.__version__)[:2]))
    if not VERSION_MIN <= version <= VERSION_MAX:
        supported = "{}.{} to {}.{}".format(*VERSION_MIN, *VERSION_MAX)
        raise ConfigError(f"swarm supports pyspark {supported}, not {pyspark.__version__}; {_CURE}")

    from swarm.compat.spark.api import context, estimates, hadoop_formats, inputs, rdd, sql
    from swarm.compat.spark.java import jvm

    if not isinstance(pyspark.SparkContext._gateway, (jvm.Gateway, type(None))):
        raise ConfigError("pyspark has started a JVM already; call install() before creating a SparkContext")
    take_as_installed(Path(pyspark.__file__).parent)  # nodes get it, even if it is that of SPARK_HOME
    for module in (context, inputs, rdd, estimates, hadoop_formats, sql):
        module.patches.apply()
