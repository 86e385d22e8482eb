"""The quickstart and the programs of the README's table, from a laptop to boards with other Pythons."""

from __future__ import annotations

import gzip
import json
import re
import shutil
from collections import Counter

import pytest

from tests.mesh_processes import EXAMPLES, wait_for
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import REPOSITORY

pytestmark = needs_household()


@pytest.fixture(scope="module")
def older_laptop():
    # The last NumPy for 3.11 has no wheels for 3.15.
    with Household(laptop="3.11", pythons=["3.14"]) as made:
        made.start()
        yield made


@pytest.fixture(params=["running_household", "older_laptop"], ids=["from-3.15", "from-3.11"])
def direction(request):
    """Give the household in each direction. Its laptop runs no node."""
    house = request.getfixturevalue(request.param)
    house.clear_work()
    return house


@pytest.fixture
def either(direction):
    """Also assert that its boards finish tasks: some adapters can fall back to a temporary local node."""
    with direction.boards_work():
        yield direction


def test_boards_have_another_python_and_nothing_of_the_laptop(house):
    house.write("data.txt", "")
    look = f"""
import importlib.util, json, os, sys
os.environ["SWARM_SEND_PACKAGES"] = "0"
def look():
    found = [os.path.exists(path) for path in {[str(house.work / "data.txt"), str(house.index)]}]
    return sys.version_info[1], os.getuid() == 0, *found, bool(importlib.util.find_spec("pan" + "das"))
with swarm.connect(workspace=False) as mesh:
    print(json.dumps([look(), *(mesh.submit(look, tags=[f"node=n{{n}}"]).result() for n in (0, 1))]))
"""
    assert json.loads(house.run(look)) == [[15, *[True] * 4], [11, *[False] * 4], [13, *[False] * 4]]


def test_a_package_of_the_laptops_index_reaches_every_board(house):
    house.add_packages("inflection")
    before = [board.received_bytes() for board in house]
    program = """
def plural():
    import inflection
    return inflection.pluralize("mesh")
with swarm.connect(environment={"requirements": ["inflection"]}) as mesh:
    print(*(mesh.submit(plural, tags=[f"node=n{n}"]).result() for n in (0, 1)))
"""
    with house.boards_work(every=True):
        assert house.run(program) == "meshes meshes"
    (wheel,) = house.index.glob("inflection/*.whl")
    for board, count in zip(house, before, strict=True):
        assert board.received_bytes() - count > wheel.stat().st_size


def test_an_account_without_a_login_shell_gets_one_with_all_cores(house):
    assert house.sh("swarm rsh n0 nproc")[0] == house.sh("env -u OMP_NUM_THREADS nproc")[0]


def test_quickstart(either):
    assert either.sh("swarm run --all -- echo hello")[0].count("hello") == len(either)
    either.sh("seq 30000 | split -l 10000 - part-; swarm map part-* --save packed --tree -- gzip {}")
    for name in ("part-aa", "part-ab", "part-ac"):
        packed = (either.work / f"packed/{name}.gz").read_bytes()
        assert gzip.decompress(packed) == (either.work / name).read_bytes()
    script = (EXAMPLES / "primes.py").read_text()
    either.write("primes.py", script.replace("5_000_000", "100_000"))
    assert either.sh("swarm python --remote primes.py")[0] == "9592 primes\n"
    out, err = either.sh("swarm attach $(swarm submit --spread --detach primes.py)")
    assert out == "9592 primes\n"
    assert "warning" not in err


def test_ray(either):
    source = (EXAMPLES / "ray_parameter_server.py").read_text()
    either.write("fit.py", source.replace("from swarm.compat import ray", "import ray"))
    assert either.sh("python -m swarm.compat.ray fit.py")[0] == "y = 3.00x + 1.00\n"


def test_hadoop_streaming(either):
    shutil.copytree(EXAMPLES / "mapreduce", either.work, dirs_exist_ok=True)
    shutil.copy(REPOSITORY / "LICENSE", either.work)
    either.sh(
        "swarm hadoop jar hadoop-streaming.jar -files mapper.py,reducer.py -input LICENSE -output counts "
        "-mapper mapper.py -reducer reducer.py -numReduceTasks 2"
    )
    local, _ = either.sh("python mapper.py < LICENSE | sort | python reducer.py | sort")
    assert either.sh("sort counts/part-*")[0] == local != ""


def test_spark_counts_the_words_of_a_text(either):
    shutil.copy(EXAMPLES / "spark_wordcount.py", either.work)
    text = either.write("licence.txt", (REPOSITORY / "LICENSE").read_text()).read_text()
    common = {"a", "an", "and", "in", "is", "it", "of", "the", "to"}
    counts = Counter(sorted(word for word in re.findall(r"[a-z]+", text.lower()) if word not in common))
    expected = [f"{count:7} {word}" for word, count in counts.most_common(10)]
    output, _ = either.sh("swarm spark-submit spark_wordcount.py licence.txt")
    assert output.splitlines() == [*expected, f"{len(text.splitlines())} lines"]


def test_storm(direction):
    shutil.copytree(EXAMPLES / "storm", direction.work, dirs_exist_ok=True)
    direction.sh("swarm storm submit --detach topologies/wordcount.py")
    try:
        counted = re.compile(r" n\d INFO count:\d+ most common: \[\('\w+', \d+\)")
        wait_for(lambda: counted.search(direction.sh("swarm storm logs wordcount")[0]), 60, "a count")
    finally:
        direction.sh("swarm storm kill wordcount")


def test_mpi(direction):
    shutil.copy(EXAMPLES / "mpi/ring.py", direction.work)
    ranks = sum(int(row["slots"]) for row in direction[0].node.ask("nodes") if row["state"] == "alive")
    with direction.on_boards("mpi4py"):
        direction.sh(f"swarm mpirun -n {ranks} python3 ring.py")
    hosts = [line.split()[-1] for line in (direction.work / "ring.txt").read_text().splitlines()]
    assert (len(hosts), set(hosts)) == (ranks, {board.name for board in direction})


def test_gpiozero(direction):
    shutil.copy(EXAMPLES / "blink.py", direction.work)
    with direction.on_boards("gpiozero", "colorzero"):
        output, _ = direction.sh("GPIOZERO_PIN_FACTORY=swarm SWARM_GPIO_NODE=n0 python blink.py")
    assert output.split() == ["on", "off"] * 3


def test_rain(either):
    source = (EXAMPLES / "rain_wordcount.py").read_text()
    either.write("count.py", source.replace("localhost", either[0].host.address))
    output, _ = either.sh(f"python count.py {either[0].node.address[1]}")
    assert sorted(output.splitlines()) == ["falls 2", "rain 3", "the 3"]


def test_bigflow(either):
    shutil.copy(EXAMPLES / "bigflow_visitors.py", either.work)
    assert (
        either.sh("python bigflow_visitors.py")[0] == either.sh("python bigflow_visitors.py local")[0] != ""
    )


def test_executor(either):
    program = """
import dataclasses
@dataclasses.dataclass
class Reading:
    value: int | None
def doubled(reading: Reading | None) -> Reading:
    return Reading(reading and 2 * reading.value)
with swarm.MeshExecutor() as pool:
    print(list(pool.map(doubled, [Reading(2), None])))
"""
    assert either.run(program) == "[Reading(value=4), Reading(value=None)]"


def test_a_dask_group_by(either):
    program = """
import dask.dataframe as dd, pandas as pd
from swarm.compat.dask import get
table = dd.from_pandas(pd.DataFrame({"shop": list("abcab") * 20, "amount": range(100)}), npartitions=3)
for scheduler in ("sync", get):
    print(table.groupby("shop").amount.sum().compute(scheduler=scheduler).sort_index().to_dict())
"""
    either.write("shops.py", program)
    here, there = either.sh("python shops.py", seconds=600)[0].splitlines()
    assert here == there


def test_joblib(either):
    program = """
import joblib, swarm.compat.joblib
swarm.compat.joblib.register()
print(joblib.Parallel(n_jobs=2, backend="swarm")(joblib.delayed(lambda n: n * n)(n) for n in range(4)))
"""
    assert either.run(program) == "[0, 1, 4, 9]"


def test_library_objects_that_each_python_pickles_in_its_own_way(either):
    program = """
import functools, typing
P = typing.ParamSpec("P")
class Scale:
    def call(self, *args: P.args, **kwargs: P.kwargs): pass
    def times(self, value, by): return value * by
    double = functools.partialmethod(times, by=2)
print(swarm.connect().submit(lambda: Scale().double(4)).result())
"""
    assert either.run(program) == "8"


def test_notebook(either):
    cells = [
        "import statistics, swarm\ndef spread(n):\n    return statistics.pvariance(range(n))",
        "%%time\ndef more(n):\n    return spread(n) + 1",
        "with swarm.connect() as mesh:\n    answer = mesh.gather(mesh.map(more, [5, 7]))",
        "print(answer, [more(5), more(7)])",
    ]
    program = f"""
from jupyter_client.manager import run_kernel
with run_kernel(startup_timeout=200) as kernel:
    for cell in {cells!r}:
        assert kernel.execute_interactive(cell)["content"]["status"] == "ok"
"""
    assert either.run(program).endswith("[3, 5] [3, 5]")  # a slow run displays its progress first
