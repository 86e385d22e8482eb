"""The Python examples of the manual run as printed, and print what their comments say.

The blocks of a page are one script, with an open `mesh`, that runs against a node of its own.
"""

from __future__ import annotations

import contextlib
import lzma
import os
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mesh_processes import Host, agreed_leader, finished, finished_well, wait_for

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[2]))
BLOCK = re.compile(r"^```python\n(.*?)^```", re.MULTILINE | re.DOTALL)
SHOWN = re.compile(r"^ *print\(.*\)  # ([-\d\[({].*|b'.*)$", re.MULTILINE)
FIRST_PAGES = ["tasks", "data", "graphs", "programs"]
OTHER_PAGES = [
    *("actors", "dask", "datasets", "failures", "files", "pools"),
    *("other-systems", "placement", "ray", "schedules", "spark", "validation"),
]
SKETCHES = ("read_csv(", "submit(train,", "init(Resources())")
"""Blocks with one of these need the reader's code or data, or a program of their own."""


@pytest.fixture(scope="module")
def member() -> Iterator[Host]:
    host = Host()
    try:
        host.node("none", "--no-multicast", "--cores", "2").join("--new")
        (host.folder / "texts").mkdir()
        (host.folder / "texts/a.txt").write_text("some text\n", encoding="utf-8")
        yield host
    finally:
        host.close()


@pytest.mark.parametrize(
    "page",
    [
        *[f"docs/guide/{name}.md" for name in FIRST_PAGES],
        *[pytest.param(f"docs/guide/{name}.md", marks=pytest.mark.soak) for name in OTHER_PAGES],
    ],
)
def test_examples(member: Host, page: str) -> None:
    blocks = BLOCK.findall((ROOT / page).read_text(encoding="utf-8"))
    blocks = [block for block in blocks if not any(mark in block for mark in SKETCHES)]
    assert blocks
    script = "import swarm\nwith swarm.connect() as page_mesh:\n"
    script += textwrap.indent("".join(f"mesh = page_mesh\n{block}" for block in blocks), "    ")
    (member.folder / "page.py").write_text(script, encoding="utf-8")
    printed = iter(finished_well(member.spawn(member.python, "page.py"), 180).splitlines())
    for shown in SHOWN.findall(script):
        assert shown in printed, f"{page} does not print {shown}"


@pytest.mark.gate
def test_the_pool_of_the_readme(member: Host) -> None:
    (name,) = re.findall(r"\$ swarm python (\S+)", (ROOT / "README.md").read_text("utf-8"))
    block = (ROOT / "examples" / name).read_text("utf-8")
    (member.folder / "project").mkdir()
    (member.folder / "project/primes.py").write_text(block.replace("5_000_000", "200_000"), encoding="utf-8")
    client = {"SWARM_HOME": str(member.folder / "client")}  # its own node would get no calls
    finished_well(member.swarm("login", member.nodes[0].ask("invite")["invitation"], environment=client))
    line = 'cd project; exec "$0" -m swarm python --remote primes.py'
    code, output, errors = finished(member.spawn("sh", "-c", line, member.python, environment=client), 180)
    assert (code, output, "1 node did" in errors) == (0, "17984 primes\n", True), errors


@pytest.mark.gate
def test_the_graph_of_the_readme_survives_its_leader() -> None:
    block = (ROOT / "examples/pipeline.py").read_text("utf-8")
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in "abc":
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation") or invitation
        name = wait_for(lambda: agreed_leader(host.nodes))
        other, _, leader = sorted(host.nodes, key=lambda one: one.name == name)
        (project := host.folder / "project").mkdir()
        (project / "pipeline.py").write_text(block.replace("5000000", "600000"), encoding="utf-8")
        home = {"SWARM_HOME": str(other.home.root)}
        client = host.spawn("env", "-C", "project", host.python, "pipeline.py", environment=home)
        wait_for(lambda: any(row["tasks"]["done"] for row in other.ask("jobs")), 120.0)
        leader.kill()
        finished_well(client, 180)
        numbers = lzma.decompress((project / "numbers.xz").read_bytes()).split()
        assert list(map(int, numbers)) == list(range(1, 600_001))
