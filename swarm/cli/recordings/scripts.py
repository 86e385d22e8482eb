"""Completes the record of its pools that a submitted script has left with its job."""

from __future__ import annotations

import json
import zlib
from typing import Any, Final

from swarm.cli.recordings.hosts import Total, hosts_of
from swarm.core.errors import SwarmError
from swarm.pools.recording.recorder import VERSION

_FIX: Final = "run the script again, or under `swarm python`, and predict that"


def script_record(row: dict[str, Any], page: dict[str, Any], nodes: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a script's record, given its row, its page of costs and the nodes' rows; raises SwarmError."""
    job = row["job"]
    try:
        record = json.loads(zlib.decompress(page.get("pool_times", b"")))
    except (zlib.error, ValueError):
        record = {}
    if record.get("version") != VERSION:
        raise SwarmError(f"job {job} has no times of its pools, as after a change of leader; {_FIX}")
    if record["has_replayed"] or row.get("restarts"):
        raise SwarmError(f"job {job} did a part of its work in an earlier attempt; {_FIX}")
    rounds = record["program"]["rounds"]
    totals = [
        [Total(node, played["function"], *total) for node, total in played.pop("nodes", {}).items()]
        for played in rounds
    ]
    if not any(totals):
        raise SwarmError(f"job {job} has spread no call; `swarm logs {job}` says why")
    slots = {node["name"]: node["cores"] for node in record["nodes"]}
    hosts, speed = hosts_of(nodes, [total for some in totals for total in some], slots, page["home"])
    speeds = {host["name"]: host["speed"] for host in hosts}
    for one, some in zip(rounds, totals, strict=True):
        if run_s := sum([total.seconds for total in some]):
            factor = sum([total.seconds * speeds[total.node] for total in some]) / run_s
            one["calls_s"] = [float(f"{call_s * factor:.4g}") for call_s in one["calls_s"]]
    seconds = max(row["wall_s"] or 0.0, record["seconds"])
    notes = ["Calls are assumed to compute. Serial parts take as long as they did."]
    if "sessions" in row:
        notes.append("The script's other tasks count as serial parts.")
    fields = {"serial_s": round(seconds - record["seconds"], 3), "core_share": 1.0, "is_submitted": True}
    return {
        "name": f"{row['name']} (job {job})",
        "seconds": seconds,
        "speed": speed,
        "hosts": hosts,
        "program": record["program"] | fields | {"is_remote": True, "is_checked": False},
        "notes": notes,
    }
