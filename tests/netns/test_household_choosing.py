"""Each line of the table in docs/choosing.md, typed on a laptop whose boards do the work."""

from __future__ import annotations

import re

import pytest

from tests.mesh_processes import EXAMPLES
from tests.netns.household import needs_household
from tests.test_manual import DOCS

pytestmark = needs_household()

LINES = dict(re.findall(r"(?m)^\| ([\w ]+) \| `(.*?)` \|", (DOCS / "choosing.md").read_text(encoding="utf-8")))
FILES = {
    "a.log": "2\n1\n",
    "b.log": "4\n3\n",
    "train.py": "import sys\nopen(f'model-{sys.argv[1]}', 'w').write(sys.argv[1])",
    "Makefile": "all: a.sorted b.sorted\n%.sorted: %.log\n\tsort $< > $@\n",
    "tests/test_a.py": "import primes\ndef test(): assert primes.count_primes(0) == 2262",
    "tests/test_b.py": "def test(): assert open('b.log').read()",
}
CHECKS = {
    "A pool": ("LINE", "9592 primes\n"),
    "A loop over files": ("LINE && gzip -dc a.log.gz b.log.gz", "2\n1\n4\n3\n"),
    "A loop over values": ("LINE && cat model-*", "123"),
    "A Makefile": ("LINE && make -q && cat *.sorted", "1\n2\n3\n4\n"),
    "Tests": ("LINE > report && grep -c '1 passed' report && ls .pytest_cache/v/cache", "2\nnodeids\n"),
    "A notebook": ("printf '%s\\n' 'LINE' | cat - primes.py > cell.ipy && python -m IPython cell.ipy", "9592 primes\n"),
    "A night": ("swarm attach $(LINE)", "9592 primes\n"),
}


@pytest.mark.parametrize("need", {**CHECKS, **LINES})
def test_a_line_of_the_table(house, need):
    if need == "Tests":
        house.add_packages("pytest")
    for name, text in FILES.items():
        house.write(name, text)
    house.write("primes.py", (EXAMPLES / "primes.py").read_text().replace("5_000_000", "100_000"))
    check, expected = CHECKS[need]
    typed = check.replace("LINE", LINES[need].replace("\\|", "|"))
    with house.boards_work():  # so short a pool would stay on the laptop
        out, err = house.sh(f"unset MAKEFLAGS MAKELEVEL; export SWARM_REMOTE=1; {typed}")
    assert out == expected
    assert "warning" not in err
