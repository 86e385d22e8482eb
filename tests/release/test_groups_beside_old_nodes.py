"""Under a leader of 0.2.0, shuffles that it could run still run, and those with slices say why not."""

import pytest

import swarm
from swarm.shuffle import group
from tests.mesh_processes import Host, agreed_leader, free_port, wait_for
from tests.release.recorded import environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_groups_and_slices_are_used_only_when_asked_for(tmp_path):
    host = Host()
    try:
        options = "--no-multicast --listen 127.0.0.1 --cores 1 --port"
        old, new = [host.node(name, *f"{options} {free_port()}".split()) for name in ("old", "new")]
        old.begin("--new", environment=environment_of("0.2.0", tmp_path))
        invitation = old.wait_ready()["invitation"]
        wait_for(lambda: agreed_leader([old]) == "old")
        new.join(invitation)
        wait_for(lambda: agreed_leader([old, new]) == "old")
        with swarm.connect(home=new.home.root) as mesh:
            maps = [mesh.options(outputs=20).submit(lambda: [bytes(5000)] * 20) for _ in range(20)]
            columns = [[one[number] for one in maps] for number in (0, 0, 0, 19)]
            sums = [mesh.submit(lambda pieces: sum(map(len, pieces)), column) for column in columns]
            assert mesh.gather(sums) == [100_000] * 4
            sliced = mesh.options(slices=2).submit(divmod, 7, 2)
            reader = mesh.submit(list, group([sliced])[0])
            wait_for(lambda: "the leader runs an older swarm: upgrade it" in reader.job.reason_text())
            assert not reader.done()
            wait_for(lambda: not mesh.engine.unaccepted_jobs())
            old.kill()
            assert reader.result(60) == [3]
    finally:
        host.close()
