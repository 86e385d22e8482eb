"""The peak memory of each process while work reads and writes large files; needs root.

    python -m tests.bench.large_files --megabytes 2000 --changes edit

A laptop that runs no tasks gives the work to one imitated board. Each kind of work makes all the chosen
changes in one task, and each change has a file of its own. The exit code is 1 if a file is wrong, or if a
process has passed `PEAK_MB_MAX`. A peak is the largest resident size, so it includes mapped files.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from swarm.exec.isolation.usage import process_tree
from tests.mesh_processes import agreed_leader, new_invitation, wait_for
from tests.netns.boards import Boards

PEAK_MB_MAX = 200
MB = 1_000_000
CHANGES = ("read", "new", "edit", "append", "rename")
REPEATABLE = ["read", "new"]
"""The changes of work that is retried, which must find its inputs again."""
ROLES = ("command", "daemons", "executors", "watchers", "scripts")

WORK = """
import os
def work(changes="{changes}"):
    for change in changes.split():
        name = change + ".bin"
        if change == "read":
            with open(name, "rb") as file:
                assert sum(map(len, iter(lambda: file.read(1 << 20), b""))) == {megabytes} * 10**6
        elif change == "rename":
            os.rename(name, "renamed.bin")
        elif change == "edit":
            with open(name, "r+b") as file:
                file.write(b"edited")
        else:
            with open(name, "ab" if change == "append" else "wb") as file:
                for _ in range({megabytes}):
                    file.write(os.urandom(10**6))
def check(_result=None):
    for name in os.listdir():
        if name.endswith(".bin"):
            with open(name, "rb") as file:
                while file.read(1 << 20):
                    pass
if __name__ == "__main__":
    work()
"""
PROGRAMS = {
    "graph.py": """
import networkx, swarm, work
graph = networkx.DiGraph([("work", "check")])
graph.add_node("work", task=work.work)
graph.add_node("check", task=work.check)
with swarm.connect() as mesh:
    mesh.run_graph(graph).result()
""",
    "future.py": """
import swarm, work
with swarm.connect() as mesh:
    mesh.submit(work.work).result()
""",
    "pool.py": """
import multiprocessing, work
if __name__ == "__main__":
    with multiprocessing.Pool(1) as pool:
        pool.starmap(work.work, [()])
""",
    "flow.toml": '[[tasks]]\nid = "work"\ncommand = "python3 work.py"\n',
}
KINDS = {
    "script": ["swarm submit work.py"],
    "graph": ["python graph.py"],
    "submitted-graph": ["swarm submit graph.py"],
    "workflow": ["swarm submit flow.toml"],
    "map": ["swarm map --range 1 -- python3 work.py"],
    "map-with": ["swarm map WITH --range 1 -- python3 work.py"],
    "future": ["python future.py"],
    "submitted-future": ["swarm submit future.py"],
    "pool": ["swarm python --remote --unchecked pool.py"],
}
DETACHED = {"script": "work.py", "workflow": "flow.toml"}
for _kind, _file in DETACHED.items():
    KINDS[f"attach-{_kind}"] = [f"swarm submit --detach WITH {_file}", "swarm attach JOB"]
KINDS["results-script"] = [*KINDS["script"], "swarm results JOB --save ../saved"]
for _kind in ("workflow", "map"):
    KINDS[f"results-{_kind}"] = [
        *KINDS[_kind],
        "swarm results JOB",
        "swarm results JOB --save ../saved",
        "swarm results JOB -o ../saved",
        "swarm results JOB --follow --save ../saved",
    ]
for _kind in ("submitted-graph", "workflow", "map"):
    KINDS[f"retry-{_kind}"] = [*KINDS[_kind], "restore", "swarm retry --update JOB"]


class Peaks:
    """The largest resident sizes in a house since this was made, in MB by role."""

    def __init__(self, daemons: list[int]) -> None:
        self.by_role = dict.fromkeys(ROLES, 0)
        self._daemons = daemons
        for pid in self._of_nodes():
            with contextlib.suppress(OSError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")

    def _of_nodes(self) -> Iterator[int]:
        for daemon in self._daemons:
            yield from {daemon, *process_tree(daemon)}

    def sample(self) -> None:
        for pid in self._of_nodes():
            with contextlib.suppress(OSError, TypeError):  # it has just ended
                status = Path(f"/proc/{pid}/status").read_text()
                self.note(self._role_of(pid, status), int(re.search(r"VmHWM:\s*(\d+)", status)[1]))

    def note(self, role: str, kibibytes: int) -> None:
        self.by_role[role] = max(self.by_role[role], round(kibibytes * 1024 / MB))

    def _role_of(self, pid: int, status: str) -> str:
        name = status.split()[1]
        if pid in self._daemons:
            return "daemons"
        if name == "swarm-files":
            return "watchers"
        return "executors" if name.startswith("swarm") else "scripts"


class House(Boards):
    """A laptop whose node runs no tasks, and one board."""

    def __init__(self, megabytes: int, changes: list[str], python: str) -> None:
        super().__init__(1, memory_mib=8192, cpu=None, mbit=None, python=python)
        self.megabytes = megabytes
        self.changes = changes
        self.laptop = self.client.node("laptop", "--cores=0")
        self.client.variables["SWARM_HOME"] = str(self.laptop.home.root)
        self.work = self.client.folder / "work"
        self.job = ""

    def start(self) -> None:
        self.laptop.join(new_invitation("house"))
        self[0].node.begin(self.laptop.ask("invite")["invitation"])
        self[0].node.wait_ready()
        wait_for(lambda: agreed_leader([self.laptop, self[0].node]), 30.0, "one mesh")

    def prepare(self) -> None:
        """Make a new project, whose content no node has seen."""
        shutil.rmtree(self.work, ignore_errors=True)
        self.work.mkdir()
        work = WORK.format(changes=" ".join(self.changes), megabytes=self.megabytes)
        for name, text in {"work.py": work, **PROGRAMS}.items():
            (self.work / name).write_text(text)
        for change in {*self.changes} - {"new"}:
            with (self.work / f"{change}.bin").open("wb") as file:
                file.writelines(os.urandom(MB) for _ in range(self.megabytes))

    def faults(self) -> list[str]:
        """Return the files that are not as a local run leaves them."""
        names = {"rename": "renamed.bin"}
        wanted = {
            names.get(change, f"{change}.bin"): self.megabytes * MB * (2 if change == "append" else 1)
            for change in self.changes
        }
        found = {path.name: path.stat().st_size for path in self.work.glob("*.bin")}
        faults = [name for name in wanted | found if wanted.get(name) != found.get(name)]
        if "edit.bin" in found:
            with (self.work / "edit.bin").open("rb") as file:
                faults += [] if file.read(6) == b"edited" else ["edit.bin"]
        return faults

    def measure(self, line: str) -> tuple[Peaks, str]:
        """Run a command in the project; return the peaks, and its last line if it has failed."""
        sent = [f"--with={path.name}" for path in self.work.glob("*.bin")]
        program, *words = line.replace("JOB", self.job).replace("WITH", " ".join(sent)).split()
        words = [self.client.python, *(["-m", "swarm"] if program == "swarm" else []), *words]
        peaks = Peaks([self.laptop.pid, self[0].node.pid])
        process = self.client.spawn("sh", "-c", 'cd work; exec "$@" >../said 2>&1', "sh", *words)
        while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:
            peaks.sample()
            time.sleep(0.1)
        peaks.sample()
        _, status, usage = ended
        process.returncode = os.waitstatus_to_exitcode(status)
        peaks.note("command", usage.ru_maxrss)
        said = (self.client.folder / "said").read_text()
        if found := re.search(r"\b[a-z2-7]{16}\b", said):
            self.job = found[0]
        shutil.rmtree(self.client.folder / "saved", ignore_errors=True)
        return peaks, said[-500:] if status else ""


def run_kind(house: House, lines: list[str]) -> bool:
    """Print a row for each command of a kind of work; return whether all is well."""
    house.prepare()
    is_well = True
    for line in lines:
        if line == "restore":
            (house.work / "new.bin").unlink(missing_ok=True)
            continue
        began = time.monotonic()
        peaks, error = house.measure(line)
        cells = "".join([f"{peak or '':>10}" for peak in peaks.by_role.values()])
        print(f"{line:44}{cells}{time.monotonic() - began:8.0f} s {error}", flush=True)
        is_well &= not error and max(peaks.by_role.values()) <= PEAK_MB_MAX
    if faults := house.faults():
        print(f"wrong files: {faults}")
    return is_well and not faults


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=2000, help="of each file")
    parser.add_argument("--changes", nargs="+", choices=CHANGES, default=CHANGES)
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("--python", default=sys.executable, help="one that has another release of swarm")
    options = parser.parse_args()
    print(f"{'peaks in MB':44}{''.join([f'{role:>10}' for role in ROLES])}")
    is_well = True
    for kind in options.kinds:
        changes = REPEATABLE if kind.startswith("retry") else options.changes
        with House(options.megabytes, changes, options.python) as house:  # so stores begin empty
            house.start()
            is_well &= run_kind(house, KINDS[kind])
    sys.exit(not is_well)


if __name__ == "__main__":
    main()
