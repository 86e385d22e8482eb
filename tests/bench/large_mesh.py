"""CPU time and peak memory of 60 s of a formed mesh with ten failures, by size.

python -m tests.bench.large_mesh [NODES ...]
"""

import resource
import sys
import time

from sims import Fault, Scenario, run

FAILURES = Fault(at_s=5, kind="power-off", targets="random", every_s=3, until_s=32)


def main(sizes):
    print(f"{'nodes':>6}{'CPU s':>9}{'ratio':>7}{'inputs':>12}{'peak MB':>9}{'detection s':>13}")
    first_s = 0
    for nodes in sorted(sizes):  # the peak of a process only rises
        began_s = time.process_time()
        summary = run(Scenario(nodes=nodes, formed=True, faults=(FAILURES,))).summary
        took_s = time.process_time() - began_s
        first_s = first_s or took_s
        peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e6
        row = f"{nodes:6}{took_s:9.1f}{took_s / first_s:7.1f}{summary['inputs']:12,}{peak_mb:9.0f}"
        print(f"{row}{summary['detection_all_mean_s']:13.2f}", flush=True)
        assert (summary["deaths_seen_by_all"], summary["false_deaths"]) == (10, 0)


if __name__ == "__main__":
    main([int(word) for word in sys.argv[1:]] or [500, 5000])
