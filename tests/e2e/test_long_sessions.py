"""A session forgets what it no longer needs, keeps what it does, and goes on under another leader."""

import os
import signal
import time

import pytest

import swarm
from swarm.client.connection import backlog
from swarm.client.jobs.building import pending

LARGE = 300_000


def same(value):
    return value


def advance(state, _ballast):
    return (int.from_bytes(state[:4], "big") + 1).to_bytes(4, "big") + state[4:], len(state)


def fail():
    raise ValueError("an old error")


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "it did not happen"
        time.sleep(0.1)


def stored_bytes(mesh):
    sizes = [0]
    for home in mesh.nodes_started.homes:
        try:
            sizes.append(sum(path.stat().st_size for path in home.store.iterdir()))
        except FileNotFoundError:  # it went while the folder was read
            return float("inf")
    return max(sizes)


def listed(mesh, future):
    return mesh.call("job", {"job": future.job.job})


@pytest.mark.slow
def test_old_futures_and_a_chain_outlive_checkpoints_and_the_leader():
    with swarm.local(nodes=3, cores=1) as mesh:
        small, large, broken = mesh.submit(same, 7), mesh.submit(bytes, LARGE), mesh.submit(fail)
        put = mesh.put(b"x" * LARGE)
        state = mesh.submit(bytes, LARGE)
        for _ in range(16):
            state = mesh.submit(advance, state, os.urandom(2_000_000), outputs=2)[0]
            assert state.exception(60) is None
        wait_until(lambda: stored_bytes(mesh) < 20_000_000 and len(listed(mesh, small)["tasks_detail"]) < 14)

        leader = mesh.call("status", {})["leader"]
        os.kill(next(one["pid"] for one in mesh.nodes_started.ready if one["name"] == leader), signal.SIGKILL)

        assert int.from_bytes(mesh.submit(advance, state, None).result(60)[0][:4], "big") == 17
        assert mesh.submit(lambda a, b, c: (a, len(b), len(c)), small, large, put).result(60) == (
            7,
            LARGE,
            LARGE,
        )
        assert large.result(60) == bytes(LARGE)
        with pytest.raises(swarm.TaskFailed, match="needs fail"):
            mesh.submit(same, broken).result(60)
        assert listed(mesh, small)["tasks"] == {"total": 23, "done": 21, "failed": 2, "running": 0}


@pytest.mark.slow
def test_submission_waits_for_a_mesh_that_is_short_of_memory(monkeypatch):
    monkeypatch.setattr(pending, "PENDING_COUNT_MAX", 20)
    with swarm.local(nodes=1, cores=1) as mesh:
        first = mesh.submit(same, 0)
        first.result()
        monkeypatch.setattr(backlog, "MEMORY_SHARE", 60_000 / mesh.engine.session.memory_free)
        last, ahead = first, []
        for count in range(300):
            last = mesh.submit(lambda before: before + 1, last)
            ahead.append(count - last.job.counts[1])
        assert last.result(60) == 300
        assert max(ahead) < 150


def sample(text, gate):
    while gate and not os.path.exists(gate):  # noqa: PTH110
        time.sleep(0.05)
    return text[:8] + os.urandom(10_000)


@pytest.mark.slow
def test_lent_calls_stay_out_of_journals_and_outlive_their_node_and_the_leader(tmp_path):
    texts, gate = [os.urandom(20_000) for _ in range(120)], tmp_path / "gate"
    with swarm.local(nodes=3, cores=1) as mesh:
        done = [mesh.submit(sample, text, "") for text in texts[:100]]
        read = mesh.gather(done)
        waiting = [mesh.submit(sample, text, str(gate)) for text in texts[100:]]
        wait_until(lambda: not mesh.engine.unaccepted_jobs())
        files = [
            path for home in mesh.nodes_started.homes for path in home.root.glob(f"{home.journal.name}*")
        ]
        written = b"".join([path.read_bytes() for path in files])
        assert 0 < sum([text[100:120] in written for text in texts]) < 10

        lost = {mesh.call("status", {})["leader"], mesh.engine.session.node_name}
        for one in mesh.nodes_started.ready:
            if one["name"] in lost:
                os.kill(one["pid"], signal.SIGKILL)
        gate.touch()
        again = mesh.submit(same, done[10:])
    assert again.result() == read[10:]
    assert [one.result()[:8] for one in waiting] == [text[:8] for text in texts[100:]]
