"""The tutorial and the README's edit work as printed, on two nodes on loopback."""

import os
import re
import shlex
import shutil
import time
from pathlib import Path

import pytest

from tests.mesh_processes import wait_for
from tests.typed_pages import BLOCK, COMMAND, JOB, LOOPBACK, assert_shown

pytestmark = pytest.mark.gate

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[2]))
PDB_INPUT = re.compile(r"^\(Pdb\) (.*\n)", re.MULTILINE)
JOB_ID = re.compile(r"^swarm: job (\w+) is submitted", re.MULTILINE)
NIGHT_IN_S = 15


class Reader:
    """Follows a page on the laptop, in a folder of its own.

    Attributes:
        outputs: of the commands, with standard error, in order.
        failed: the command lines whose exit code was not 0.
    """

    def __init__(self, host):
        self.host = host
        self.folder = host.folder / "project"
        self.folder.mkdir()
        self.laptop = host.node("laptop", "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
        self.invitation = self.laptop.join("--new")["invitation"]
        self.job = ""
        self.outputs = []
        self.failed = []

    def type(self, line, shown=""):
        """Run a command line, and check that it prints what the page shows."""
        typed = re.sub(r"^swarm\b", f"{shlex.quote(self.host.python)} -m swarm", line.replace(JOB, self.job))
        variables = {"SWARM_HOME": str(self.laptop.home.root), **LOOPBACK}
        script = f"exec 2>&1; cd project; {typed}"
        process = self.host.spawn("sh", "-c", script, environment=variables, takes_input=True)
        output, _ = process.communicate("".join(PDB_INPUT.findall(shown)), timeout=240)
        print(f"$ {line}\n{output}")  # a failing test shows the whole session
        if submitted := JOB_ID.search(output):
            self.job = submitted[1]
        assert_shown(PDB_INPUT.sub("", shown).replace(JOB, self.job), output.replace("(Pdb) ", ""))
        self.outputs.append(output)
        if process.returncode != 0:
            self.failed.append(line)

    def edit(self, name, diff):
        """Apply a diff of one hunk."""
        removed = "".join(re.findall(r"^[- ](.*\n)", diff, re.MULTILINE))
        added = "".join(re.findall(r"^[+ ](.*\n)", diff, re.MULTILINE))
        source = (self.folder / name).read_text()
        assert source.count(removed) == 1
        (self.folder / name).write_text(source.replace(removed, added))


def has_run(node, schedule):
    return any(row["name"].startswith(f"{schedule} 2") and row["state"] == "done" for row in node.ask("jobs"))


def in_a_moment():
    """Return a cron expression that stands for the night: in a moment, and then every minute."""
    return time.strftime("%S * * * * *", time.gmtime(time.time() + NIGHT_IN_S))


@pytest.mark.timeout(600)
def test_the_tutorial(host):
    pytest.importorskip("pandas")
    reader = Reader(host)
    attic = host.node("attic", "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
    attic.join(reader.invitation)
    script = Path(shutil.copy(ROOT / "examples/sales.py", reader.folder))
    for language, text in BLOCK.findall((ROOT / "docs/tutorial.md").read_text(encoding="utf-8")):
        if language == "python":
            assert text in script.read_text()
        elif language == "diff":
            reader.edit(script.name, text)
        else:
            assert COMMAND.match(text), f"a block that this test does not run:\n{text}"
            for _, line, shown in COMMAND.findall(text):
                reader.type(line.replace("30 2 * * *", in_a_moment()), shown)
                if line == "swarm stop":
                    wait_for(lambda: has_run(attic, "sales"), 240.0, "the end of the night's job")
    assert reader.failed == ["swarm submit --reuse sales.py", f"swarm debug {JOB}"]
    assert (reader.folder / "sales/revenue-2026-05.csv").exists()


def test_the_edit_of_the_readme(host):
    pytest.importorskip("pandas")
    reader = Reader(host)
    script = Path(shutil.copy(ROOT / "examples/sales.py", reader.folder))
    blocks = BLOCK.findall((ROOT / "README.md").read_text(encoding="utf-8"))
    assert dict(blocks)["python"] in script.read_text()
    (block,) = [text for _, text in blocks if "--reuse" in text]
    for _, line, shown in COMMAND.findall(block):
        reader.type(line, shown)
    assert (reader.folder / "sales/report.csv").read_text().split() == [
        "product,revenue",
        "tea,35018.0",
        "cocoa,17161.0",
    ]
    assert reader.failed == []
