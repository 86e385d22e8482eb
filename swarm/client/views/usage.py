"""The line that says where work ran and what that gained."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from swarm.formats.terminal import printable, seconds_text
from swarm.trees.walk import listed
from swarm.wire.usage import NO_TASKS, NONE_SOONER, ONE_TASK, ONLY_NODE, Commands

NODES_SHOWN_MAX: Final = 5
_GAIN_MIN: Final = 1.05
_SHORT_S: Final = 2.0
_IDLE_SHARE_MIN: Final = 0.1
_REMEDIES: Final = {
    ONLY_NODE: "; start one, or add one with `swarm invite`",
    NONE_SOONER: "; slower nodes help with more tasks at once",
    NO_TASKS: "",
    ONE_TASK: "",
}
"""By the field ``why``. Its other values name a node that could not help."""


def usage_line(seconds_by_node: Mapping[str, float], elapsed_s: float, why_one_node: str = "") -> str:
    """Return a line such as ``ran on 2 nodes (pi1 60%, pi2 40%): 48 s of work in 12 s, 4.0x``.

    Args:
        seconds_by_node: summed run times by the name of the node; without any, the line is empty.
        elapsed_s: seconds from the start of the work to its end.
        why_one_node: is added if there is just one node.
    """
    if not seconds_by_node:
        return ""
    nodes, run_s = sorted(seconds_by_node.items(), key=lambda pair: -pair[1]), sum(seconds_by_node.values())
    line = _where([(name, seconds / run_s if run_s else None) for name, seconds in nodes], len(nodes))
    line += _times(run_s, elapsed_s)
    if elapsed_s and (ratio := round(run_s / elapsed_s, 1)):
        line += f", {ratio}x"
    return printable(f"{line}; {why_one_node}" if len(nodes) == 1 and why_one_node else line)


def job_usage_line(job: Mapping[str, Any], cpu_s: float = 0.0, has_sent_packages: bool = False) -> str:
    """Return the nodes' shares of a job's work, and its gain over one of them, given the job's row.

    It is "" if no task has ended, or if the leader is too old. `cpu_s` is the CPU time of the submitter
    and its node with its tasks during the job, if that was measured.
    """
    usage, elapsed_s = job.get("usage"), job.get("wall_s")
    if not usage or not usage["nodes"]:
        return ""
    count = usage["node_count"]
    line = _where(usage.get("shares") or [(name, None) for name, _ in usage["nodes"]], count)
    line += _times(usage["run_s"] if count == 1 else None, elapsed_s)
    if count == 1 and usage["why"]:
        line += f"; {usage['why']}" + _REMEDIES.get(usage["why"], "; see `swarm nodes`")
    elif elapsed_s and usage.get("alone") and job.get("state") == "done":
        name, alone_s = usage["alone"]
        if cpu_s and usage.get("commands"):
            alone_s = Commands(*usage["commands"][: len(Commands._fields)]).alone_s(cpu_s)
        line += f"; {name} alone would take about {seconds_text(alone_s)} ({alone_s / elapsed_s:.1f}x)"
        if alone_s < _GAIN_MIN * elapsed_s and job.get("restarts"):
            line += "; the script had to restart"
        elif alone_s < _GAIN_MIN * elapsed_s and has_sent_packages:
            line += "; this run also installed packages, which the nodes keep for the next"
        elif alone_s < _GAIN_MIN * elapsed_s:
            line += f"; {_why_no_gain(dict(usage['shares']).get(name, 0.0), alone_s, elapsed_s)}"
    if programs := usage.get("builds"):
        line += f"; different builds of {listed(programs, NODES_SHOWN_MAX)} did the work"
    return printable(line)


def _why_no_gain(share: float, alone_s: float, elapsed_s: float) -> str:
    """Return a reason and a remedy, given a node's share of the work and its time for all of it."""
    if alone_s < _SHORT_S:
        return "the job is too short to gain, so run it without swarm"
    idle = 1.0 - share * alone_s / elapsed_s
    if idle < _IDLE_SHARE_MIN:
        return "the other nodes were too slow or busy, so add a faster one"
    return (
        f"it waited {idle:.0%} of the time for transfers or other tasks, "
        "so use more tasks that compute longer, or run it without swarm"
    )


def _where(shares: Sequence[tuple[str, float | None]], count: int) -> str:
    if count == 1:
        return f"ran on {shares[0][0]}"
    names = [name if share is None else f"{name} {share:.0%}" for name, share in shares[:NODES_SHOWN_MAX]]
    more = f" and {count - len(names)} more" if count > len(names) else ""
    return f"ran on {count} nodes ({', '.join(names)}{more})"


def _times(run_s: float | None, elapsed_s: float | None) -> str:
    work = f": {seconds_text(run_s)} of work" if run_s else ""
    return work + (f" in {seconds_text(elapsed_s)}" if elapsed_s else "")
