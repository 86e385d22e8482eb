"""The line that says where work ran and what that gained."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from swarm.formats.terminal import printable, seconds_text

NODES_SHOWN_MAX: Final = 5


def usage_line(seconds_by_node: Mapping[str, float], elapsed_s: float, why_one_node: str = "") -> str:
    """Return a line such as ``ran on 2 nodes (pi1 60%, pi2 40%): 48 s of work in 12 s, 4.0x``.

    Args:
        seconds_by_node: summed run times by the name of the node; without any, the line is empty.
        elapsed_s: seconds from the start of the work to its end.
        why_one_node: is added if there is just one node.
    """
    nodes = sorted(seconds_by_node.items(), key=lambda pair: -pair[1])
    run_s = sum(seconds_by_node.values())
    usage = {"nodes": nodes, "node_count": len(nodes), "run_s": run_s, "why": why_one_node}
    return job_usage_line({"usage": usage, "wall_s": elapsed_s})


def job_usage_line(job: Mapping[str, Any]) -> str:
    """Return that line for the row of a job; "" if no task has ended, or if the leader is too old."""
    usage, elapsed_s = job.get("usage"), job.get("wall_s")
    if not usage or not usage["nodes"]:
        return ""
    nodes, count, run_s = usage["nodes"][:NODES_SHOWN_MAX], usage["node_count"], usage["run_s"]
    if count == 1:
        line = f"ran on {nodes[0][0]}"
    else:
        shares = [f"{name} {seconds / run_s:.0%}" if run_s else name for name, seconds in nodes]
        more = f" and {count - len(nodes)} more" if count > len(nodes) else ""
        line = f"ran on {count} nodes ({', '.join(shares)}{more})"
    if run_s:
        line += f": {seconds_text(run_s)} of work"
    if elapsed_s:
        ratio = round((run_s or 0.0) / elapsed_s, 1)
        line += f" in {seconds_text(elapsed_s)}" + (f", {ratio}x" if ratio else "")
    return printable(f"{line}; {usage['why']}" if count == 1 and usage["why"] else line)
