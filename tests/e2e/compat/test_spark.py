"""PySpark programs, on nodes that have no pyspark and cannot see the client's files.

tests/data/spark holds what real PySpark 4.3 answered and wrote; the test marked `soak` asks it again.
"""

import collections
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from operator import add
from pathlib import Path

import pytest

pyspark = pytest.importorskip("pyspark")

import py4j  # noqa: E402
from py4j.protocol import Py4JJavaError  # noqa: E402
from pyspark.sql import functions  # noqa: E402

import swarm.compat.spark  # noqa: E402
import swarm.fs  # noqa: E402
from tests.apart import mesh_apart  # noqa: E402
from tests.e2e.compat import spark_cases  # noqa: E402
from tests.e2e.compat.spark_pipelines import on_lists, on_rdds, pipeline  # noqa: E402
from tests.mesh_processes import EXAMPLES, clean_environment, finished, finished_well, wait_for  # noqa: E402

pytestmark = pytest.mark.slow
TESTS = Path(__file__).parents[2]
RECORDED = json.loads((TESTS / "data/spark/results.json").read_text())


@pytest.fixture(scope="module")
def hidden(tmp_path_factory):
    return tmp_path_factory.mktemp("client")


@pytest.fixture(scope="module")
def mesh(hidden):
    with mesh_apart(hidden, Path(pyspark.__file__).parent, Path(py4j.__file__).parent) as mesh:
        yield mesh


@pytest.fixture(scope="module")
def spark(mesh):
    swarm.compat.spark.install()
    with spark_cases.start() as session:
        yield session


@pytest.fixture
def sc(spark):
    return spark.sparkContext


def test_nodes_have_no_pyspark(mesh):
    with pytest.raises(ImportError):
        mesh.submit(exec, "from pyspark import RDD").result()


@pytest.mark.gate
@pytest.mark.parametrize("name", spark_cases.CASES)
def test_answers_are_those_of_pyspark(sc, hidden, name):
    assert spark_cases.outcome(name, sc, hidden) == RECORDED[name]


@pytest.mark.parametrize("seed", range(30))
def test_pipelines_agree_with_plain_python_and_pyspark(sc, seed):
    partitions = on_rdds(sc, *pipeline(seed))
    pairs = [pair for part in partitions for pair in part]
    assert collections.Counter(pairs) == collections.Counter(on_lists(*pipeline(seed)))
    assert repr(partitions) == RECORDED[str(seed)]


@pytest.mark.parametrize("kind", spark_cases.GENERATED)
@pytest.mark.parametrize("seed", range(12))
def test_folders_and_tables_give_the_records_of_pyspark(spark, hidden, kind, seed):
    assert spark_cases.generated(kind, seed, spark, hidden) == RECORDED[f"{kind} {seed}"]


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.skipif(not shutil.which("java"), reason="real Spark needs Java")
def test_pipelines_have_the_partitions_and_order_of_real_pyspark(spark, sc, tmp_path):
    words = [sys.executable, "-m", spark_cases.__name__, str(tmp_path / "results"), "60"]
    subprocess.run(words, cwd=TESTS.parent, check=True, env={**os.environ, "PYTHONHASHSEED": "0"})
    real = json.loads((tmp_path / "results").read_text())
    assert {name: real.pop(name) for name in RECORDED} == RECORDED
    for name, expected in real.items():
        kind, _, seed = name.rpartition(" ")
        if kind:
            assert spark_cases.generated(kind, int(seed), spark) in (expected, repr("refused"))
        else:
            assert repr(on_rdds(sc, *pipeline(int(seed)))) == expected


def test_files_that_spark_wrote(sc):
    folder = TESTS / "data/spark"
    assert sc.pickleFile(str(folder / "pickle.seq")).collect() == [1, "a", None]
    assert sc.sequenceFile(str(folder / "map.seq")).collect() == [(1, {1: "a"}), (2, {2.5: None})]
    assert sc.sequenceFile(str(folder / "{default,bzip2}.seq")).collect() == [(1, "a"), (2, "bb")] * 2
    with pytest.raises(Py4JJavaError, match=r"results\.json is not a SequenceFile"):
        sc.sequenceFile(str(folder / "results.json")).count()


def test_files_of_the_mesh(sc):
    sc.parallelize([(n, "x" * 200) for n in range(600)], 1).saveAsSequenceFile("hdfs:///spark/pairs")
    sc.sequenceFile("swarm://spark/pairs").keys().saveAsTextFile("hdfs:///spark/keys")
    assert sc.textFile("hdfs:///spark/keys").map(int).collect() == list(range(600))


def test_folders_of_the_mesh(sc, mesh):
    files = swarm.fs.FileSystem(mesh)
    for name in ("d1", "d2", "_d3", "old/d4"):
        files.write_bytes(f"/notes/{name}", name.encode())
    assert sc.wholeTextFiles("hdfs:///notes").values().collect() == ["d1", "d2"]
    lines = sc.textFile("hdfs:///notes/{d[^1],o*}")
    assert lines.collect() == ["d2", "old/d4"]
    files.write_bytes("/notes/d2", b"e2")
    assert lines.collect() == ["e2", "old/d4"]
    with pytest.raises(Py4JJavaError, match="Not a file: /notes/old"):
        sc.textFile("hdfs:///notes").count()


def test_stages_are_shown(sc, mesh):
    pairs = sc.range(4).keyBy(bool)
    joined = pairs.reduceByKey(add).join(pairs, 3).values()
    assert joined.toDebugString().decode().count("+- ") == 3
    before = len(sc._jsc.datasets.stages)
    assert joined.count() == 4
    names = [stage.name for stage in sc._jsc.datasets.stages[before:]]
    assert len(names) == 4
    assert any("reduceByKey at test_spark.py:" in name for name in names)


def test_simple_tasks_do_not_import_pyspark(sc, hidden):
    (hidden / "new").touch()
    sc.addFile(str(hidden / "new"))  # for new executors
    pairs = sc.range(4).map(lambda n: (n, n)).reduceByKey(add).join(sc.parallelize([(1, 2)])).sortByKey()
    assert pairs.groupByKey().map(lambda _: "pyspark" in sys.modules).reduce(max) is False


def test_long_lineages(sc):
    rdd = sc.range(2)
    for _ in range(400):
        rdd = rdd.map(lambda n: n + 1)
    assert rdd.collect() == [400, 401]


def test_cancelling_a_group_spares_other_jobs(sc):
    errors = []

    def run():
        sc.setJobGroup("slow", "sleeps")
        try:
            sc.parallelize([200], 1).foreach(time.sleep)
        except Py4JJavaError as error:
            errors.append(str(error))

    thread = threading.Thread(target=run)
    thread.start()
    wait_for(sc.statusTracker().getActiveStageIds)
    sc.cancelJobGroup("other")
    assert sc.range(3).count() == 3
    assert not errors
    sc.cancelJobGroup("slow")
    thread.join()
    assert "cancelled" in errors[0]


def test_an_estimate_does_not_wait_for_slow_partitions(sc):
    estimate = sc.parallelize([200, 200], 2).map(lambda seconds: time.sleep(seconds) or 1).sumApprox(100)
    assert (estimate, estimate.confidence, estimate.high) == (0, 0, float("inf"))
    assert sc.range(5).meanApprox(60_000) == 2


def test_a_failure_before_a_pipe_fails_the_job(sc):
    with pytest.raises(Py4JJavaError, match="ZeroDivisionError"):
        sc.range(2).map(lambda n: 1 // n).pipe("cat").collect()


def test_a_failed_save_leaves_nothing(sc, hidden):
    (hidden / "saves").mkdir()
    with pytest.raises(Py4JJavaError, match=r"call last\):\n  File .*test_spark.py(.*\n)+ZeroDivisionError"):
        sc.range(4).map(lambda n: 1 // (n - 3)).saveAsTextFile(str(hidden / "saves/out"))
    assert not list((hidden / "saves").iterdir())


@pytest.mark.parametrize("scheme", ["", "hdfs://"])
def test_output_is_replaced_if_the_settings_say_so(sc, hidden, monkeypatch, capsys, scheme):
    monkeypatch.setitem(sc._jsc.hadoop.values, "validateOutputSpecs", "false")
    out = f"{scheme}{hidden}/replaced/out"
    sc.parallelize("ab", 2).saveAsTextFile(out)
    sc.parallelize("c", 1).saveAsTextFile(out)
    assert sc.textFile(out).collect() == ["c", "b"]
    assert "part-00001" in capsys.readouterr().err
    path = sc._jvm.org.apache.hadoop.fs.Path(out)
    files = path.getFileSystem(sc._jsc.hadoopConfiguration())
    assert [one.getPath().getName() for one in files.globStatus(f"{out}/../*")] == ["out"]
    assert files.exists(f"{out}/_SUCCESS")
    assert (files.delete(path, True), files.exists(path)) == (True, False)


def test_a_key_without_a_stable_hash(sc):
    with pytest.raises(Py4JJavaError, match=r"stage failure: \S+ the key .* cannot be hashed alike"):
        sc.range(2).map(lambda n: (object(), n)).groupByKey().count()


@pytest.mark.parametrize(
    ("name", "call"),
    [
        ("spark.createDataFrame", lambda spark: spark.createDataFrame([(1,)])),
        ("spark.sql", lambda spark: spark.sql("select 1")),
        ("spark.range", lambda spark: spark.range(3)),
        ("spark.table", lambda spark: spark.table("t")),
        ("spark.read.parquet", lambda spark: spark.read.option("a", 1).parquet("a")),
        ("spark.read.csv with the option multiLine", lambda spark: spark.read.csv("a", multiLine=True)),
        ("DataFrame.show", lambda spark: spark.read.text(__file__).show()),
        ("spark.readStream", lambda spark: spark.readStream),
        ("spark.catalog", lambda spark: spark.catalog),
        ("RDD.toDF", lambda spark: spark.sparkContext.range(1).toDF()),
        ("col", lambda spark: functions.col("a")),
        ("sc._jvm.com.my.Class.run", lambda spark: spark._jvm.com.my.Class.run()),
    ],
)
def test_what_needs_java_is_refused_by_name(spark, name, call):
    with pytest.raises(
        NotImplementedError, match=rf"^{name}\b.* needs the JVM.* `swarm spark-submit --jvm`$"
    ):
        call(spark)


# The command


def submit(host, *words):
    """Start the command on a host without a mesh and without Java."""
    return host.swarm("spark-submit", *words, environment={"PATH": str(host.folder), "JAVA_HOME": "/none"})


def test_the_example(host):
    (host.folder / "text").write_text("To be or not\nto be\n")
    out = finished_well(submit(host, str(EXAMPLES / "spark_wordcount.py"), "text"))
    assert out.split() == ["2", "be", "1", "not", "1", "or", "2", "lines"]


PROGRAM = """
import sys
import helper
from pyspark import SparkContext, SparkFiles, TaskContext
sc = SparkContext()
tries = sc.accumulator(0)
def work(_):
    import helper
    tries.add(1)
    assert TaskContext.get().attemptNumber() == 1
    with open(SparkFiles.get("table")) as added, open("beside") as beside:
        return helper.NAME + added.read() + beside.read()
print(sys.argv[1:], sc.appName, sc.getConf().get("spark.x"), sc.range(1).map(work).first(), tries)
sc.textFile("missing").count()
"""


def test_options_retries_and_a_missing_file(host):
    (host.folder / "lib").mkdir()
    files = {"job.py": PROGRAM, "lib/helper.py": "NAME = 'a'", "lib/table": "b", "beside": "c"}
    for name, text in files.items():
        (host.folder / name).write_text(text)
    words = "--master local[1,2] --py-files lib/helper.py --files=lib/table -c spark.x=1=2 --driver-memory 2g"
    code, out, err = finished(submit(host, *words.split(), "job.py", "--name", "-h"))
    assert (code, out) == (1, "['--name', '-h'] job.py 1=2 abc 1\n")
    warning, error = err.splitlines()
    assert "attemptNumber()" in warning
    assert error == "swarm: job.py, line 14: Input path does not exist: missing"


DETACHED = """
import sys
from pyspark.sql import SparkSession
import helper
sc = SparkSession.builder.getOrCreate().sparkContext
counts = sc.textFile("text").flatMap(helper.words).map(lambda word: (word, 1)).reduceByKey(int.__add__, 1)
counts.sortByKey().saveAsTextFile("counts")
assert SparkSession.getActiveSession().read.csv("text", sep=" ").rdd.first() == ("b", "a")
print(sys.argv[1:], sc.appName, sc.getConf().get("spark.x"), counts.count())
"""


AGREEING = """
import os, settings, time
from pyspark import SparkContext
os.environ["MODE"] = "fast"
class Pet:
    def __init__(self, name): self.name = name
    def __eq__(self, other): return isinstance(other, Pet) and self.name == other.name
    def __hash__(self): return hash((self.name, None))
sc = SparkContext()
print(sc.range(1).map(lambda _: hash("text")).first() == hash("text"))
print(sc.parallelize(["MODE", "SECRET"]).map(lambda name: (os.getenv(name), os.getenv("LIMIT"))).collect())
print(sc.parallelize("abab", 4).map(Pet).distinct().count(), sc.range(1).map(settings.unit).first())
print(*sc.range(1).map(lambda _: (time.localtime(0).tm_hour, os.path.expandvars("$SIDE"))).first())
print(*sc.range(1).map(lambda _: (os.getenv("KEPT_TOKEN"), os.getenv("GIVEN_TOKEN"))).first())
"""


def test_driver_and_tasks_agree(mesh, hidden):
    (hidden / "agreeing").mkdir()
    (hidden / "agreeing/job.py").write_text(AGREEING)
    (hidden / "agreeing/settings.py").write_text("import os\ndef unit(_): return os.getenv('UNIT')")
    variables = clean_environment(
        SWARM_HOME=os.environ["SWARM_HOME"], PYTHONHASHSEED="7", LIMIT="3", UNIT="km", SECRET="x"
    )
    variables |= {"TZ": "JST-9", "SIDE": "left", "KEPT_TOKEN": "k", "GIVEN_TOKEN": "g"}
    words = [
        sys.executable,
        "-m",
        "swarm",
        "spark-submit",
        "--conf",
        "spark.executorEnv.GIVEN_TOKEN=g",
        "job.py",
    ]
    done = subprocess.run(
        words, cwd=hidden / "agreeing", env=variables, text=True, capture_output=True, check=True
    )
    assert done.stdout.splitlines() == ["True", "[('fast', '3'), (None, '3')]", "2 km", "9 left", "None g"]
    assert (done.stderr.count("executorEnv.KEPT_TOKEN="), "GIVEN_TOKEN" in done.stderr) == (1, False)
    assert ("SECRET" in done.stderr, "LIMIT" in done.stderr) == (True, False)


def test_a_detached_program_runs_in_the_mesh(mesh, hidden):
    folder = hidden / "detached"
    folder.mkdir()
    files = {"job.py": DETACHED, "helper.py": "def words(line): return line.split()", "text": "b a\nb\n"}
    for name, text in files.items():
        (folder / name).write_text(text)

    def command(*words):
        words = [sys.executable, "-m", "swarm", *words]
        environment = clean_environment(SWARM_HOME=os.environ["SWARM_HOME"])
        done = subprocess.run(words, cwd=folder, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    job = command("spark-submit", "-c", "spark.x=1", "--detach", str(folder / "job.py"), "--detach")
    assert command("attach", job, "--save", "saved") == "['--detach'] job.py 1 2"
    assert (folder / "saved/job.py/counts/part-00000").read_text() == "('a', 1)\n('b', 2)\n"
    assert [path.name for path in (folder / "saved/job.py").iterdir()] == ["counts"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([], "name the program to run"),
        (["none.py"], "there is no program 'none.py'"),
        (["app.jar"], "'app.jar' is no Python program; run it on real Spark with `swarm spark-submit --jvm`"),
        (["--class", "Main", __file__], "--class Main needs Java"),
        (["--conf", "x", __file__], "--conf takes KEY=VALUE, not 'x'"),
        (["--py-files", "none.zip", __file__], "--py-files names 'none.zip', which does not exist"),
        (["--fast", __file__], "unrecognized arguments: --fast"),
        (["--detach", "none.py"], "there is no program 'none.py'"),
        (["--detach", os.__file__], "--detach sends only the current folder"),
        (["--detach", "--files", os.__file__, __file__], "--detach sends only the current folder"),
    ],
)
def test_wrong_command_lines(capsys, words, message):
    from swarm.cli.main import run

    assert run(["spark-submit", *words]) == 2
    [line] = capsys.readouterr().err.splitlines()
    assert message in line
