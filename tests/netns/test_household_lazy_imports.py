"""A laptop with Python 3.15, whose programs import lazily, and a board with 3.11."""

import pytest

from tests.netns.household import Household, needs_household

pytestmark = needs_household()

HEAD = """
__lazy_modules__ = ["statistics"]
import statistics
lazy import xml.dom.minidom, xml.sax.saxutils, helper, winreg
lazy from fractions import Fraction
lazy from multiprocessing import Pool
def work(n):
    if n < 0:
        return winreg.HKEY_USERS
    tag = xml.dom.minidom.parseString("<a/>").firstChild.tagName
    return tag, xml.sax.saxutils.escape("<"), Fraction(n, 3), statistics.mean([n, 1]), helper.text(n)
if __name__ == "__main__":
    """


@pytest.fixture(scope="module")
def newest():
    with Household("--cores", "1", pythons=["3.11"], packages=()) as made:
        made.start()
        made.write("helper.py", "lazy import json, msvcrt\ndef text(n): return json.dumps([n])")
        made.write("plain.py", f"{HEAD}print(list(map(work, range(20))))")
        yield made


def test_tasks(newest):
    main = "import swarm\n    with swarm.connect() as mesh: print(mesh.gather(mesh.map(work, range(20))))"
    newest.write("job.py", HEAD + main)
    assert newest.sh("python job.py")[0] == newest.sh("python plain.py")[0]


def test_a_pool(newest):
    newest.write("job.py", f"{HEAD}with Pool() as pool: print(pool.map(work, range(20), 1))")
    output, errors = newest.sh("swarm python --remote job.py")
    assert output == newest.sh("python plain.py")[0]
    assert "1 node did" in errors, errors
