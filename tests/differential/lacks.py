"""Compare generated graphs with their local runs, on boards that lack what some tasks need (as root).

The boards have little memory, none of the laptop's programs, and a setting that the user has deleted. The
project has ignored, hidden and private files, and the shell has a secret. None of these may reach a board.
"""

from __future__ import annotations

import argparse
import itertools
import random
import re
import shutil
import subprocess
import sys
import time
from typing import NamedTuple

from tests.netns.household import Household

CANARY = "canary-7f3a9c51e2"
BOARD_MIB = 512


class Need(NamedTuple):
    """The body of a function that returns a text, and what an error names if no node has what it needs."""

    body: str
    refusal: str = ""


def _shell(line):
    return f"return subprocess.run({line!r}, shell=True, capture_output=True, text=True).stdout"


NEEDS = {
    "plain": Need("return Path('notes.txt').read_text()"),
    "status": Need(_shell("grep -c absent notes.txt")),
    "nowhere": Need(_shell("no-computer-has-this || echo without")),
    "ignored": Need("return Path('data/rows.csv').read_text()", "--with data"),
    "absolute": Need("return Path('data/rows.csv').resolve().read_text()", "--with data"),
    "child": Need(_shell("cat data/*.csv"), "--with data"),
    "hidden": Need("try:\n    return open('.env').read()\nexcept OSError:\n    return ''", "--with .env"),
    "linked": Need("return Path('archive/old.txt').read_text()", "--with archive"),
    "program": Need(_shell("shrink"), "shrink"),
    "redirected": Need(
        "os.system(f'shrink > small-{number}.txt')\nreturn Path(f'small-{number}.txt').read_text()", "shrink"
    ),
    "caught": Need(
        "try:\n    return subprocess.check_output(['shrink'], text=True)\nexcept OSError:\n    return ''",
        "shrink",
    ),
    "secret": Need("return os.environ.get('API_KEY', '')", "--env API_KEY"),
    "line": Need(_shell('echo "$API_KEY"'), "--env API_KEY"),
    "script": Need("return subprocess.check_output(['sh', 'tools/login.sh'], text=True)", "--env API_KEY"),
    "setting": Need(
        "path = Path.home() / '.config/report/rate'\nreturn path.read_text() if path.exists() else '1'",
        ".config/report",
    ),
    "memory": Need(
        "rows = []\nfor _ in range(60):\n    rows.append(b'x' * 10_000_000)\n    time.sleep(0.05)\n"
        "return str(len(rows))",
        "memory",
    ),
}
FILES = {
    "notes.txt": "plain\n",
    ".gitignore": "data/\n",
    "data/rows.csv": f"rows {CANARY}\n",
    ".env": f"LOGIN={CANARY}\n",
    "../archive/old.txt": f"old {CANARY}\n",
    "tools/login.sh": 'echo "${API_KEY:-nobody}"\n',
    "../.local/bin/shrink": "#!/bin/sh\necho small\n",
}
STARTS = {"python": "python", "submit": "swarm submit", "busy": "swarm submit"}
"""For "busy", the laptop's node has other scripts, so that this one starts on a board."""

_SOURCE = """import os, subprocess, sys, time, zlib
from pathlib import Path

def finish(number, text, inputs):
    time.sleep(0.4 * ('SWARM_NODE' in os.environ))
    value = zlib.crc32(repr((text, [value for value, _ in inputs])).encode())
    Path(f'out-{{number}}.txt').write_text(str(value))
    return value, os.environ.get('SWARM_NODE')

{functions}
TASKS = {tasks}
{before}
if 'plainly' in sys.argv:
    results = {{}}
    for number, (function, needs) in TASKS.items():
        results[number] = function(number, *[results[need] for need in needs])
else:
    import networkx, swarm
    with swarm.connect() as mesh:
{run}
print([results[number][0] for number in TASKS])
{after}
for number, (function, _) in TASKS.items():
    print(function.__name__, 'counted on', results[number][1], file=sys.stderr)
"""
STYLES = {
    "graph": """graph = networkx.DiGraph()
for number, (function, needs) in TASKS.items():
    graph.add_node(number, task=swarm.task(function, number, *map(swarm.result_of, needs)))
    graph.add_edges_from((need, number) for need in needs)
results = mesh.run_graph(graph, keep=list(TASKS)).results()""",
    "futures": """futures = {}
for number, (function, needs) in TASKS.items():
    futures[number] = mesh.submit(function, number, *[futures[need] for need in needs])
results = {number: future.result() for number, future in futures.items()}""",
}


def _indented(text, depth=1):
    return re.sub(r"(?m)^", "    " * depth, text)


class Program(NamedTuple):
    """A script with twelve tasks. It has a need of its own `before` or `after` them, or none."""

    start: str
    style: str
    needs: tuple[str, ...]
    before: str = ""
    after: str = ""
    seed: int = 0

    def source(self):
        """Return its text."""
        chance = random.Random(self.seed)
        functions = []
        for name in sorted({"plain", *self.needs, self.before, self.after} - {""}):
            functions.append(f"def {name}_text(number):\n{_indented(NEEDS[name].body)}\n")
            functions.append(
                f"def {name}(number, *inputs):\n    return finish(number, {name}_text(number), inputs)\n"
            )
        names = [*itertools.islice(itertools.cycle(self.needs), 7), *["plain"] * 5]
        chance.shuffle(names)
        tasks = [
            f"{number}: ({name}, {chance.sample(range(number), chance.randrange(3) if number > 6 else 0)})"
            for number, name in enumerate(names)
        ]
        before, after = (
            name and f"print(zlib.crc32({name}_text(99).encode()))" for name in (self.before, self.after)
        )
        return _SOURCE.format(
            functions="\n".join(functions),
            tasks=f"{{{', '.join(tasks)}}}",
            run=_indented(STYLES[self.style], 2),
            before=before,
            after=after,
        )


def program_of(seed):
    """Return the program of a seed."""
    chance = random.Random(seed)
    of_script = [""] * 8 + [name for name in NEEDS if name not in ("status", "nowhere")]
    return Program(
        chance.choice(list(STARTS)),
        chance.choice(["graph", "graph", "futures"]),
        tuple(chance.sample(list(NEEDS), chance.randint(1, 3))),
        chance.choice(of_script),
        chance.choice(of_script),
        seed,
    )


class LackingHousehold(Household):
    """A laptop and two such boards."""

    def __init__(self):
        super().__init__(
            "--cores", "2", laptop="3.11", pythons=("3.11",) * 2, packages=(), memory_mib=BOARD_MIB
        )
        for board in self:
            (board.host.folder / ".config/report").mkdir(parents=True)
            (board.host.folder / ".config/report/rate").write_text("7")

    def run(self, program, line):
        """Return the exit code, output, errors and files of a line, in a fresh project."""
        self.clear_work()
        for name, text in FILES.items():
            self.write(name, text).chmod(0o755)
        (self.work / "archive").symlink_to("../archive")
        self.write("dag.py", program.source())
        output, errors = self.sh(
            f"code=0; API_KEY={CANARY} {line} </dev/null || code=$?; printf '\\n%s' $code"
        )
        output, _, code = output.rpartition("\n")
        files = {path.name: path.read_text() for path in self.work.glob("*.txt")}
        return int(code), output, errors, files

    def faults_of(self, program, has_laptop_node=True):
        """Return what is wrong with a program's run, and its standard error."""
        _, expected, _, expected_files = self.run(program, "python dag.py plainly")
        busy = []
        for _ in range(4 if program.start == "busy" and has_laptop_node else 0):
            busy += self.sh("echo 'import time; time.sleep(600)' > busy.py; " + _BUSY)[0].split()
        code, output, errors, files = self.run(program, f"timeout 100 {STARTS[program.start]} dag.py")
        for job in busy:
            self.command("cancel", job)
        used = [NEEDS[name] for name in (*program.needs, program.before, program.after) if name]
        refusals = [] if has_laptop_node else [need.refusal for need in used if need.refusal]
        faults = [f"a board has the canary in {path}" for path in self._leaks()]
        if refusals:
            if code != 1 or not any(refusal in errors for refusal in refusals):
                faults.append(f"exit code {code} in place of an error that names one of {refusals}")
        elif (code, output, files) != (0, expected, expected_files):
            faults.append(
                f"exit code {code}, {output!r} for {expected!r}, equal files: {files == expected_files}"
            )
        return faults, errors

    def _leaks(self):
        folders = [board.node.home.root for board in self]
        search = [shutil.which("grep"), "-rlsF", "--devices=skip", CANARY, *folders]
        return subprocess.run(search, capture_output=True, text=True, check=False).stdout.split()


_BUSY = "swarm submit --detach --no-workspace --tag node=laptop busy.py"


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.differential.lacks", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600, help="start no program after so long")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    parser.add_argument("--no-laptop-node", action="store_true", help="then an error has to name the need")
    arguments = parser.parse_args()
    wrong = 0
    with LackingHousehold() as house:
        house.start(laptop_node=not arguments.no_laptop_node, laptop_options=("--cores", "1"))
        end = time.monotonic() + arguments.seconds
        for seed in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(arguments.seed)):
            faults, errors = house.faults_of(program_of(seed), not arguments.no_laptop_node)
            on_boards = len(re.findall(r"counted on n\d", errors))
            print("WRONG" if faults else "right", f"({on_boards} on boards)", program_of(seed), flush=True)
            if faults:
                wrong += 1
                print(*faults, errors[-2500:], sep="\n", flush=True)
    return bool(wrong)


if __name__ == "__main__":
    sys.exit(main())
