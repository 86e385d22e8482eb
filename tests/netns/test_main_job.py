"""examples/sales.py in every form, and a script that moves photos, give their local runs with no options."""

from __future__ import annotations

import os
import re
import shutil

import pytest

from tests.netns.household import needs_household
from tests.netns.household_cache import LIBRARIES, REPOSITORY
from tests.netns.unlike_household import UnlikeHousehold
from tests.saving.operations import differences, state

pytestmark = [*needs_household(), pytest.mark.gate]

SALES = (REPOSITORY / "examples/sales.py").read_text(encoding="utf-8")
FUNCTIONS = re.sub(r" +print\(.*\n", "", SALES.partition("graph = networkx.DiGraph()")[0])
"""Without their notes on progress, which would be part of a workflow's output."""
MONTHS = ["2026-01", "2026-02", "2026-03", "2026-04"]
SAMPLES = "import steps\nfor month in steps.MONTHS: steps.write_sample(steps.FOLDER / f'raw/{month}.csv')\n"
LOCAL = (
    SALES.partition("with swarm.connect()")[0]
    + """
import contextlib, sys
with contextlib.redirect_stdout(sys.stderr):
    for month in MONTHS:
        clean(month)
        add_up(month)
    table = report()
print(table, end="")
"""
)
ADD_UP = "task=swarm.task(add_up, month)"
WITH_COMMAND = SALES.replace(ADD_UP, 'command=f"python add_up.py {month}"')
WORKFLOW = (
    "".join(
        f"""
    [[tasks]]
    id = "clean {month}"
    call = "steps:clean"
    args = ["{month}"]

    [[tasks]]
    id = "add up {month}"
    command = "python add_up.py {month}"
    needs = ["clean {month}"]
    """
        for month in MONTHS
    )
    + f"""
    [[tasks]]
    id = "report"
    call = "steps:report"
    needs = {[f"add up {month}" for month in MONTHS]}
    """
)
FILES = {
    "sales.py": SALES,
    "with_command.py": WITH_COMMAND,
    "sales.toml": WORKFLOW,
    "steps.py": FUNCTIONS,
    "add_up.py": "import sys, steps\nsteps.add_up(sys.argv[1])\n",
    "samples.py": SAMPLES,
    "local.py": LOCAL,
}


def run(house, line):
    """Type a line in a folder that has only the programs; return its output and all files afterwards."""
    house.clear_work()
    for name, text in FILES.items():
        house.write(name, text)
    output, _ = house.sh(line, seconds=400)
    shutil.rmtree(house.work / "__pycache__", ignore_errors=True)
    paths = house.work.rglob("*")
    return output, {path.relative_to(house.work): path.is_file() and path.read_bytes() for path in paths}


@pytest.fixture(scope="module")
def unlike():
    with UnlikeHousehold(packages=LIBRARIES) as house:
        house.start()  # the laptop has no node, so the boards do all the work
        yield house


@pytest.fixture(scope="module")
def local(unlike):
    output, files = run(unlike, "python local.py")
    assert output.startswith("product,revenue\ntea,")
    assert ADD_UP in SALES
    return output, files


@pytest.mark.parametrize(
    "line",
    [
        "swarm submit sales.py",
        "python sales.py",
        "swarm submit with_command.py",
        "python with_command.py",
        "python samples.py; swarm submit sales.toml",
    ],
)
def test_it_gives_the_local_run(unlike, local, line):
    assert run(unlike, line) == local


PHOTOS = """
import hashlib, os, time
from pathlib import Path
seen = set()
for photo in sorted(Path("inbox").iterdir()):
    digest = hashlib.sha256(photo.read_bytes()).digest()
    year = Path(str(time.gmtime(photo.stat().st_mtime).tm_year))
    year.mkdir(exist_ok=True)
    photo.unlink() if digest in seen else photo.rename(year / photo.name)
    seen.add(digest)
os.rmdir("inbox")
for number in (3, 2, 1):
    os.rename(f"trip/{number}.jpg", f"trip/{number + 1}.jpg")
os.rename("trip", "trip 2020")
os.symlink("trip 2020", "trip")
with open("index.csv", "a") as index:
    print(len(seen), "photos", file=index)
"""


def test_a_script_that_reorganises_photos_leaves_the_files_of_its_local_run(unlike):
    outcomes = []
    for line in ("python photos.py", "swarm submit photos.py"):
        unlike.clear_work()
        names = [f"inbox/été {number}.jpg" for number in range(6)] + [
            f"trip/{number}.jpg" for number in "123"
        ]
        paths = [unlike.write(name, f"{number % 5} {name[:4]}" * 9000) for number, name in enumerate(names)]
        paths.append(unlike.write("trip/.DS_Store", "icons"))
        for number, path in enumerate(paths):
            os.utime(path, (1.5e9 + number * 2e7,) * 2)
        by_inode = {path.stat().st_ino: path.name for path in paths}
        unlike.write("index.csv", "count\n")
        unlike.write("photos.py", PHOTOS)
        unlike.sh(line)
        moved = [path for path in unlike.work.rglob("*") if path.suffix == ".jpg" or path.name == ".DS_Store"]
        origins = {path: (by_inode.get(path.stat().st_ino), path.stat().st_mtime) for path in moved}
        outcomes.append((state(unlike.work), origins))
    (local, local_origins), (saved, origins) = outcomes
    assert not differences(local, saved)
    assert (origins, len(origins)) == (local_origins, 9)
