"""The CPU time of 1,000 tasks of 10 ms that read a global of 100 MB, here and in another release.

python -m tests.bench.large_global PYTHON [array|frame|list] [PAIRS]
"""

import resource
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

GLOBALS = {
    "array": "DATA = numpy.arange(12_500_000.0)",
    "frame": "import pandas\nDATA = pandas.DataFrame(numpy.ones((1_250_000, 10)))",
    "list": "DATA = [float(number) for number in range(3_000_000)]",
}
SCRIPT = """
import time, networkx, numpy, swarm
%s
def work(number):
    end = time.process_time() + 0.01
    while time.process_time() < end:
        pass
    return len(DATA)
graph = networkx.DiGraph()
graph.add_nodes_from([(number, {"task": swarm.task(work, number)}) for number in range(1000)])
with swarm.local(nodes=1, cores=2) as mesh:
    assert len(mesh.run_graph(graph).results()) == 1000
"""


def cpu_seconds(python, script):
    """Return those of the script, its node and its executors."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([python, script], cwd=script.parent, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return sum(after[:2]) - sum(before[:2])


def main(other, kind="array", count="3"):
    with tempfile.TemporaryDirectory() as folder:
        (script := Path(folder, "main.py")).write_text(SCRIPT % GLOBALS[kind])
        pairs = [(cpu_seconds(sys.executable, script), cpu_seconds(other, script)) for _ in range(int(count))]
    print(
        f"{kind}: {statistics.median(new / old for new, old in pairs):.2f} of the other's CPU time; {pairs}"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
