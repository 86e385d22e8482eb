"""Bigflow programs on nodes that cannot see the program's folder, and on a pool of processes."""

import multiprocessing
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor

import pytest

from swarm.compat.bigflow import input, output
from swarm.compat.bigflow.base import Pipeline
from swarm.compat.bigflow.error import BigflowRuntimeException
from tests.apart import mesh_apart
from tests.mesh_processes import EXAMPLES
from tests.property.bigflow_pipelines import check

PROGRAM = """
import swarm.compat.bigflow
swarm.compat.bigflow.install()
from bigflow import base, input, output, transforms
from bigflow.transform_impls import sort
import bigflow.future.fields
import words

pipeline = base.Pipeline.create("swarm")
pipeline.add_directory("lib")
lines = pipeline.read(input.TextFile("text"))
groups = lines.transform(words.Splitter()).group_by(lambda word: word)
counts = groups.apply_values(transforms.count).flatten()
pipeline.write(counts, output.SchemaTextFile("out").partition(1).sort_by(lambda line: sort.DESC(line)))
pipeline.run()
print(bigflow.counter._get("lines"))
"""
WORDS = """
from bigflow import base

class Splitter(base.Transformer):
    def process(self, line):
        import stop
        from bigflow import counter
        counter.increase("lines")
        return [word for word in line.split() if word not in stop.WORDS]
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("laptop")


@pytest.fixture(scope="module")
def mesh(folder):
    with mesh_apart(folder) as opened:
        yield opened


def printed(*words, **options):
    done = subprocess.run([sys.executable, *words], capture_output=True, text=True, timeout=120, **options)  # noqa: PLW1510
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 24), marks=pytest.mark.soak)], ids=str)
def test_generated_pipelines_are_equal_on_all_engines(mesh, seeds):
    with ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:
        for seed in seeds:
            for engine, settings in [("local", {}), ("local", {"executor": pool}), ("swarm", {})]:
                with Pipeline.create(engine, **settings) as pipeline:
                    check(seed, pipeline)


@pytest.mark.gate
def test_a_program_with_modules_files_and_counters(mesh, folder):
    (folder / "lib").mkdir()
    files = {"main.py": PROGRAM, "words.py": WORDS, "lib/stop.py": "WORDS = ['or']", "text": "to be or\nto\n"}
    for name, text in files.items():
        (folder / name).write_text(text)
    assert printed("-E", "main.py", cwd=folder) == "2\n"
    assert (folder / "out/part-00000").read_text() == "to\t2\nbe\t1\n"


def test_files_of_the_mesh_are_replaced_only_by_a_run_that_succeeds(mesh):
    with Pipeline.create("swarm") as pipeline:
        pipeline.write(pipeline.parallelize([0, 1]), output.TextFile("swarm://numbers"))
        pipeline.run()
        numbers = pipeline.read(input.TextFile("hdfs:///numbers")).map(int)
        pipeline.write(numbers.map(lambda n: 1 / n), output.TextFile("swarm://numbers"))
        with pytest.raises(ZeroDivisionError) as caught:
            pipeline.run()
        assert isinstance(caught.value, BigflowRuntimeException)
        pipeline.write(numbers.map(lambda n: n + 5), output.TextFile("hdfs:///numbers"))
        pipeline.run()
        assert numbers.get() == [5, 6]


def test_an_empty_folder(mesh, tmp_path):
    with Pipeline.create("swarm") as pipeline:
        lines = pipeline.read(input.TextFile(tmp_path))
        pipeline.write(lines, output.TextFile(tmp_path / "out"))
        assert lines.union(lines).count().get() == 0
    assert (tmp_path / "out/part-00000").read_text() == ""


def test_the_example(mesh):
    assert printed(EXAMPLES / "bigflow_visitors.py").splitlines() == [
        "all: 2",
        "by site: [('blog', 1), ('shop', 2)]",
        "blog: [('mon', 1), ('tue', 0)]",
        "shop: [('mon', 2), ('tue', 1)]",
    ]
