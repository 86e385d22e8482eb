"""The quickstart and the programs of the README's table, from a laptop to boards with other Pythons."""

from __future__ import annotations

import gzip
import json
import re
import shutil

import pytest

from tests.mesh_processes import EXAMPLES
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import REPOSITORY

pytestmark = needs_household()


@pytest.fixture(scope="module")
def older_laptop():
    with Household(laptop="3.11", pythons=["3.14"]) as made:
        made.start()
        yield made


@pytest.fixture(params=["running_household", "older_laptop"], ids=["from-3.14", "from-3.11"])
def either(request):
    """Give the household in each direction; its boards must do some work."""
    house = request.getfixturevalue(request.param)
    house.clear_work()
    with house.boards_work():
        yield house


def test_boards_have_another_python_and_nothing_of_the_laptop(house):
    house.write("data.txt", "")
    look = f"""
import importlib.util, json, os, sys
def look():
    found = [os.path.exists(path) for path in {[str(house.work / "data.txt"), str(house.index)]}]
    return sys.version_info[1], os.getuid() == 0, *found, bool(importlib.util.find_spec("pan" + "das"))
with swarm.connect() as mesh:
    print(json.dumps([look(), *(mesh.submit(look, tags=[f"node=n{{n}}"]).result() for n in (0, 1))]))
"""
    assert json.loads(house.run(look)) == [[14, *[True] * 4], [11, *[False] * 4], [13, *[False] * 4]]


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


def test_quickstart(either):
    assert either.sh("swarm run --all -- echo hello")[0].count("hello") == len(either)
    either.sh("seq 30000 | split -l 10000 - part-; swarm map part-* --save packed --tree -- gzip {}")
    for name in ("part-aa", "part-ab", "part-ac"):
        packed = (either.work / f"packed/{name}.gz").read_bytes()
        assert gzip.decompress(packed) == (either.work / name).read_bytes()
    page = (REPOSITORY / "docs/quickstart.md").read_text()
    either.write("primes.py", re.search(r"# primes.py\n(.*?)```", page, re.DOTALL)[1])
    assert either.sh("python primes.py")[0] == "9592 primes\n"
    assert either.sh("swarm attach $(swarm submit --detach primes.py)")[0] == "9592 primes\n"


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
