"""Counted resources end to end: the owner says what there is, tasks hold it one at a time and know which."""

from __future__ import annotations

import json

from tests.mesh_processes import Host, finished_json, finished_well, wait_for

HOLD = """
mkdir "$PLACE/$CUDA_VISIBLE_DEVICES" || exit 1
touch "$PLACE/seen-$CUDA_VISIBLE_DEVICES"
until test -e "$PLACE/seen-0" -a -e "$PLACE/seen-1"; do sleep 0.05; done  # executors may start far apart
sleep 0.2  # so that those who run at once meet
rmdir "$PLACE/$CUDA_VISIBLE_DEVICES"
echo "$SWARM_RESOURCES"
"""


def test_tasks_hold_units_one_at_a_time(host: Host) -> None:
    node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "4", "--resource", "gpu=2")
    node.join("--new")
    home = ["--home", str(node.home.root)]
    (row,) = finished_json(host.swarm("nodes", "--json", *home))
    assert row["resources"] == {"gpu": 2}

    asked = {"resources": {"gpu": 1}, "shell": True, "env": {"PLACE": str(host.folder)}}
    tasks = [{"id": str(number), "command": HOLD, **asked} for number in range(6)]
    file = host.folder / "work.json"
    file.write_text(json.dumps({"tasks": tasks}))
    told = finished_json(host.swarm("submit", "--no-workspace", str(file), "--json", *home))
    assert set(told["results"].values()) == {"gpu=0\n", "gpu=1\n"}

    finished_well(host.swarm("submit", "--detach", "--resource", "gpu=3", "--command", *home, "--", "true"))

    def reasons() -> list[str]:
        rows = finished_json(host.swarm("jobs", "--json", *home))
        return [str(job["reason"]) for job in rows if "2 gpu of the 3 asked for" in str(job["reason"])]

    wait_for(reasons, what="the reason why a job waits")
