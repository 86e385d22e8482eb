"""Each line of the table in docs/choosing.md, on nodes that cannot see the laptop's folder."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.apart import mesh_apart
from tests.mesh_processes import EXAMPLES, clean_environment
from tests.test_manual import DOCS

pytestmark = pytest.mark.slow

LINES = dict(
    re.findall(r"(?m)^\| ([\w, ]+) \| `(.*?)` \|", (DOCS / "choosing.md").read_text(encoding="utf-8"))
)
FILES = {
    "a.log": "2\n1\n",
    "b.log": "4\n3\n",
    "train.py": "import sys\nopen(f'model-{sys.argv[1]}', 'w').write(sys.argv[1])",
    "cells.py": (  # as the manual says, the functions of cells need forked workers
        "import multiprocessing, sys, IPython\nmultiprocessing.set_start_method('fork')\n"
        "list(map(IPython.InteractiveShell.instance().run_cell, sys.argv[1:]))"
    ),
    "Makefile": "all: a.sorted b.sorted\n%.sorted: %.log\n\tsort $< > $@\n",
    "tests/test_a.py": "import primes\ndef test(): assert primes.count_primes(0) == 2262",
    "tests/test_b.py": "def test(): assert open('b.log').read()",
}
CHECKS = {
    "A graph": ("LINE", "9592 primes\n"),
    "A pool": ("LINE", "9592 primes\n"),
    "A loop over files": ("LINE && gzip -dc a.log.gz b.log.gz", "2\n1\n4\n3\n"),
    "A loop over values": ("LINE && cat model-*", "123"),
    "A Makefile": ("LINE > recipes && make -q && cat *.sorted", "1\n2\n3\n4\n"),
    "Tests": ("LINE > report && grep -c '1 passed' report && ls .pytest_cache/v/cache", "2\nnodeids\n"),
    "A notebook": ("""python cells.py 'LINE' "$(cat primes.py)" """, "9592 primes\n"),
    "A long run, and want to close the laptop": ("swarm attach $(LINE)", "9592 primes\n"),
}


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    """Give a folder and the variables of a shell."""
    folder = tmp_path_factory.mktemp("laptop")
    with mesh_apart(folder):
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        own = {"PATH": path, "SWARM_HOME": os.environ["SWARM_HOME"], "IPYTHONDIR": str(folder / "ipython")}
        yield folder, clean_environment(**own, MAKEFLAGS="", PYTEST_ADDOPTS="")


@pytest.mark.parametrize("need", list({**CHECKS, **LINES}))
def test_a_line_of_the_table(laptop, need):
    if need == "A notebook":
        pytest.importorskip("IPython")
    folder, (check, expected) = laptop[0] / need, CHECKS[need]
    (folder / "tests").mkdir(parents=True)
    primes = (EXAMPLES / "primes.py").read_text().replace("5_000_000", "100_000")
    dag = (EXAMPLES / "dag.py").read_text().replace("10_000", "1_250").replace("sleep(1)", "sleep(0)")
    for name, text in {**FILES, "primes.py": primes, "dag.py": dag, "pytest.ini": ""}.items():
        (folder / name).write_text(text)
    typed = check.replace("LINE", LINES[need].replace("\\|", "|"))
    words = ["sh", "-c", f"export SWARM_REMOTE=1; {typed}"]  # so short a pool would stay on the laptop
    done = subprocess.run(
        words, cwd=folder, env=laptop[1], input="", text=True, capture_output=True, check=False
    )
    assert (done.returncode, done.stdout) == (0, expected), done.stderr
    assert re.search(r"ran on|nodes? did", done.stderr), done.stderr
