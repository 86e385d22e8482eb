"""Counts the examples that are right on the imitated Mac alone, of those that Linux alone runs (as root).

    python -m tests.bench.examples_alone [EXAMPLE...]

An example is right if its line ends with 0 and prints what it does on Linux. The long ones are made smaller.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.mesh_processes import EXAMPLES
from tests.netns.mac import run_alone

SECONDS_MAX = 90
_UNTIL = "for _ in $(seq 150); do {} && exit; sleep 0.3; done; exit 1"
_VISIT = """python -c 'import urllib.request as web; print(web.urlopen("http://127.0.0.1:8080").status)'"""
_STREAMING = "-files mapper.py,reducer.py -mapper mapper.py -combiner reducer.py -reducer reducer.py"
LINES = {
    "dag.py": "sed -i 's/sleep(1)/sleep(0.05)/' dag.py; swarm submit dag.py",
    "sales.py": "swarm submit --workspace sales.py; swarm submit --workspace --reuse sales.py",
    "mandelbrot.py": "python mandelbrot.py --width 96 --height 48 -o m.png >&2; cksum m.png",
    "wordcount.py": "swarm submit wordcount.py >&2",
    "fibonacci.py": "python fibonacci.py 6",
    "dataset_wordcount.py": "python dataset_wordcount.py README.md",
    "pregel_routes.py": "python pregel_routes.py",
    "reserve_cores.py": "timeout 10 python reserve_cores.py",
    "graph_replay.py": "python graph_replay.py >&2",
    "simulator": "cd simulator; swarm sim run --nodes 20 --set protocol.name=push_sum.py:PushSum >&2",
    "pipeline.py": "sed -i 's/5000000/50000/; s/200000/5000/' pipeline.py; python pipeline.py; cksum *.xz",
    "build_c": "swarm submit build_c/workflow.toml",
    "backup.sh": "mkdir ~/notes; echo a > ~/notes/a; sh backup.sh notes alone >&2; cat backup/alone/a",
    "user_site.py": 'swarm service run web --port 8080 -- python3 -c "$(cat user_site.py)" >&2; '
    + _UNTIL.format(_VISIT),
    "ninep.sh": "sh ninep.sh",
    "executors": "python executors/compiled.py --times 20",
    "primes.py": "sed -i s/5_000_000/200_000/ primes.py; swarm python primes.py",
    "grid_search.py": "python grid_search.py --folds 2 | grep -v ' s'",
    "ray_parameter_server.py": "python ray_parameter_server.py",
    "spark_wordcount.py": "swarm spark-submit spark_wordcount.py README.md",
    "spark_sql.py": "swarm spark-submit --jvm spark_sql.py",
    "mapreduce": "cd mapreduce; swarm hadoop mapred streaming -input ../README.md -output counts "
    f"{_STREAMING} -numReduceTasks 2 >&2; sort counts/part-* | cksum",
    "bigflow_visitors.py": "python bigflow_visitors.py",
    "storm": "cd storm; swarm storm submit --detach topologies/wordcount.py >&2; "
    "trap 'swarm storm kill wordcount >&2' EXIT; "
    + _UNTIL.format("swarm storm logs wordcount | grep -q 'most common'"),
    "mpi/pi.c": "cd mpi; mpicc pi.c -o pi; swarm mpirun -n 2 ./pi",
    "mpi/ring.py": "cd mpi; swarm mpirun -n 2 python3 ring.py >&2; cut -d ' ' -f 1 ring.txt",
    "distcc": "cd distcc; swarm cc make -sj4; ./primes",
    "blink.py": "GPIOZERO_PIN_FACTORY=swarm SWARM_GPIO_NODE=alone python blink.py",
    "rain_wordcount.py": "python rain_wordcount.py 7117",
    "constellation_fibonacci.py": "swarm deploy constellation_fibonacci.py 4 | cut -d : -f 2",
}


def _run_here(report: str, *names: str) -> None:
    """Start a node, run some examples, and write their exit codes, outputs and errors to a file."""
    os.environ["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    os.chdir(shutil.copytree(EXAMPLES, Path.home() / "examples"))
    os.environ["GPIOZERO_PIN_FACTORY"] = "mock"
    join = ["swarm", "join", "--new", "--name=alone", "--cores=4", "--resource=gpio:2..27"]
    subprocess.run(join, check=True, capture_output=True)
    ended = {}
    for name in names:
        with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
            line = ["timeout", str(SECONDS_MAX), "sh", "-ec", LINES[name]]
            code = subprocess.call(line, stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
            output.seek(0)
            errors.seek(0)
            ended[name] = {"code": code, "output": output.read(), "errors": errors.read()}
    Path(report).write_text(json.dumps(ended))


def _run_on(names: list[str], is_mac: bool) -> dict:
    with tempfile.TemporaryDirectory() as folder:
        shutil.chown(folder, "nobody")
        run_alone(__spec__.name, "--report", f"{folder}/report", *names, is_mac=is_mac)
        return json.loads(Path(folder, "report").read_text())


def main(*names: str) -> None:
    on_linux = _run_on([*(names or LINES)], is_mac=False)
    running = [name for name, run in on_linux.items() if run["code"] == 0]
    on_mac = _run_on(running, is_mac=True)
    right = [
        name for name, run in on_mac.items() if not run["code"] and run["output"] == on_linux[name]["output"]
    ]
    for name in [name for name in on_linux if name not in right]:
        run = on_mac.get(name, on_linux[name])
        print(f"{name} {'differs on the Mac' if name in running else 'does not run on Linux alone'}:")
        print(f"    exit code {run['code']}, {run['output'][-300:]!r}, {run['errors'][-600:]!r}")
    print(f"{len(right)} of the {len(running)} examples that Linux alone runs are right on the Mac")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--report"]:
        _run_here(*sys.argv[2:])
    else:
        main(*sys.argv[1:])
