"""The check at the end of every test finds what is left behind, and takes nothing for it that is kept."""

from __future__ import annotations

import json

import swarm
from swarm.core.ids import object_path
from tests.leaks import assert_no_leaks, leaks_in
from tests.mesh_processes import Host, finished_json, wait_for

LARGE = 100_000
TASKS = [
    {"id": "between", "command": ["cat"], "stdin": "file:brought"},
    {"id": "result", "command": ["cat"], "stdin": "task:between"},
]


def test_it_tells_leaks_from_what_is_kept(host: Host) -> None:
    node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
    node.join("--new")
    home = node.home
    (host.folder / "brought").write_bytes(bytes(LARGE))
    (host.folder / "work.json").write_text(json.dumps({"tasks": TASKS}))
    job = finished_json(
        host.swarm("submit", "--no-workspace", "work.json", "--json", "--home", str(home.root))
    )["job"]
    with swarm.connect(home=home.root, workspace=False) as mesh:
        assert mesh.submit(len, mesh.put(bytes(LARGE))).result(60) == LARGE
    assert_no_leaks([home])
    assert list(home.store.iterdir()), "the result and what was brought"
    (executor,) = home.scratch.iterdir()
    rows = node.ask("job", {"job": job})["tasks_detail"]
    (between,) = [row["task"] for row in rows if row["name"] == "between"]
    for planted in [
        home.store / f"{job}.{between}.0",
        home.store / object_path((bytes(10), 0, 0)),
        home.store / ".half",
        executor / "of-a-program",
        executor / "work" / "of-a-function",
        home.scratch / "of-a-dead-executor",
    ]:
        planted.touch(exist_ok=False)
        leak = str(planted.relative_to(home.root))
        # A node that is slow to answer is not judged.
        wait_for(lambda leak=leak: leak in leaks_in(home), what=f"the discovery of {leak}")
        planted.unlink()
    node.ask("stop")
    wait_for(lambda: not home.ready.exists() and not list(home.scratch.iterdir()), what="its end")
    (home.scratch / "late").touch()
    assert wait_for(lambda: leaks_in(home), what="a leak of a stopped node") == ["scratch/late"]
    (home.scratch / "late").unlink()
