"""A real standalone Spark on boards that share no folder."""

from __future__ import annotations

import itertools
import shutil

import pytest

from tests.mesh_processes import EXAMPLES
from tests.netns.boards import needs_boards
from tests.netns.tool_boards import ToolBoards, needs

pytestmark = [needs_boards(), needs("java"), pytest.mark.soak]


@pytest.mark.timeout(1200)
def test_sql_runs_on_the_nodes_that_have_java():
    pytest.importorskip("pyspark")
    with ToolBoards(3, cores=1, memory_mib=3000) as boards:
        boards.start()
        boards.install(boards[0], "java", "exit 127")
        shutil.copy(EXAMPLES / "spark_sql.py", boards.work)
        output, errors = boards.sh("swarm spark-submit --jvm spark_sql.py", seconds=900)
        assert output.endswith("the most common digit sum is 18, of 670 numbers\n")
        assert errors.startswith("swarm: left out n0: Java is not installed; run `apt install")
        assert "2 cores of n1, n2" in errors
        assert "must be on storage that all of these nodes see" in errors
        assert sorted(path.name for path in boards.work.iterdir()) == ["digit_sums.csv", "spark_sql.py"]
        boards.wait_idle()
        _, errors = boards.sh("swarm spark-submit --jvm --on n0 spark_sql.py", code=1)
        assert errors.startswith("swarm: no node can run Spark: n0: Java is not installed")
        assert errors.count("\n") == 1


WRITING = """
print("started", flush=True)
from pyspark.sql import SparkSession
spark = SparkSession.builder.config("spark.scheduler.minRegisteredResourcesRatio", 1).getOrCreate()
spark.range(0, 1000, 1, 8).write.mode("overwrite").csv("out")
import pathlib
pathlib.Path("stale").unlink(missing_ok=True)
with open("log", "a") as log:
    print("driver", file=log)
"""


@pytest.mark.timeout(1200)
def test_a_table_comes_back_whole_or_not_at_all():
    pytest.importorskip("pyspark")
    with ToolBoards(2, cores=1, memory_mib=3000) as boards:
        for board, other in itertools.permutations(boards):  # an executor makes the driver's path on its disk
            board.host.prefix += ["sh", "-ec", 'mount -t tmpfs own "$0"; exec "$@"', str(other.host.folder)]
        boards.start()
        (boards.work / "write.py").write_text(WRITING)
        out = boards.work / "out"
        out.mkdir()
        for name, text in {"part-00000-old.csv": "-1\n", "_SUCCESS": ""}.items():
            (out / name).write_text(text)
        (boards.work / "stale").touch()
        _, errors = boards.sh("swarm spark-submit --jvm write.py", code=1, seconds=500)
        assert "the table out is incomplete" in errors, errors
        assert sorted(path.name for path in out.iterdir()) == ["_SUCCESS", "part-00000-old.csv"]
        boards.wait_idle()
        assert not (boards.work / "stale").exists()
        meanwhile = "{ read line; echo user >> log; cat; }"
        boards.sh(f"swarm spark-submit --jvm --on n0 write.py | {meanwhile}", seconds=500)
        assert (boards.work / "log").read_text().split() == ["driver", "user", "driver"]
        rows = [int(row) for path in out.glob("part-*") for row in path.read_text().split()]
        assert sorted(rows) == list(range(1000))
