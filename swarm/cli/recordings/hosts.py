"""Works out the speeds of a job's machines from the times of like tasks."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import Any, NamedTuple

from swarm.client.node_rows import why_unavailable
from swarm.pools.recording.recorder import SAMPLES_MIN


class Total(NamedTuple):
    """A node has run so many tasks of one kind, in so many seconds."""

    node: str
    kind: str
    tasks: int
    seconds: float


def hosts_of(
    rows: list[dict[str, Any]], totals: list[Total], slots: Mapping[str, int], home: list[str]
) -> tuple[list[dict[str, Any]], float]:
    """Return the machines with their speeds over that of the first, the submitter's; and its own speed.

    `rows` are those of `swarm nodes`, and `slots` counts for nodes that have none.
    """
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    seconds: defaultdict[tuple[str, str], float] = defaultdict(float)
    for total in totals:
        counts[total.node][total.kind] += total.tasks
        seconds[total.node, total.kind] += total.seconds
    known = {one["name"]: one for one in rows if one["name"] in counts or not why_unavailable(one)}
    names = sorted({*counts, *known}, key=lambda name: (-counts[name].total(), name))
    told = {name: known.get(name, {}).get("speed") or 1.0 for name in names}
    means_s = {kind: seconds[names[0], kind] / count for kind, count in counts[names[0]].items()}
    hosts: list[dict[str, Any]] = []
    for name in sorted(names, key=lambda one: one not in home):
        alike = {kind: count for kind, count in counts[name].items() if kind in means_s}
        own_s = sum([seconds[name, kind] for kind in alike])
        there_s = sum([count * means_s[kind] for kind, count in alike.items()])
        is_measured = sum(alike.values()) >= SAMPLES_MIN and min(own_s, there_s) > 0
        speed = there_s / own_s if is_measured else told[name] / told[names[0]]
        cores = known.get(name, {}).get("slots") or slots.get(name, 0)
        hosts.append(
            {"name": name, "cores": cores, "speed": speed, "is_estimate": bool(hosts) and not is_measured}
        )
    return [one | {"speed": one["speed"] / hosts[0]["speed"]} for one in hosts], told[hosts[0]["name"]]
