"""Checkpoints of tasks and programs on real meshes: retries, and nodes that are killed."""

import os
import signal
import sqlite3
import time
import zlib
from contextlib import closing
from dataclasses import dataclass

import pytest

import swarm
from swarm.core.errors import ConfigError
from swarm.scheduler.replication.task_checkpoints import TABLE
from swarm.serialization.serialize import load_value
from swarm.wire.codec import unpack_untrusted
from swarm.wire.task_checkpoints import checkpoint_row_untrusted
from tests.mesh_processes import wait_for

WAIT_S = 90


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=4, cores=1) as opened:
        yield opened
        opened.close(cancel=True)  # a failed test may leave a task that never ends


def kept_states(mesh, future, dead=()):
    """Return the state of a task from the disk of each living node that has one."""
    states = []
    for home, ready in zip(mesh.nodes_started.homes, mesh.nodes_started.ready, strict=True):
        if ready["name"] in dead:
            continue
        with closing(sqlite3.connect(f"file:{home.journal}?mode=ro", uri=True)) as journal:
            rows = journal.execute("SELECT value FROM rows WHERE tab = ?", [TABLE]).fetchall()
        for (value,) in rows:
            job, task, saved = checkpoint_row_untrusted(unpack_untrusted(value))
            if (job, task) == (future.job.job, future.task):
                states.append(load_value(zlib.decompress(saved.data[1:]), saved.data[0]))
    return states


def test_a_retry_resumes_and_calls_in_a_hot_loop_are_skipped(mesh):
    @dataclass
    class State:
        step: int
        noise: bytes

    def work():
        state = swarm.this_task().restored
        if state is None:
            saved = [swarm.checkpoint(State(step, os.urandom(1_000_000))) for step in (1, 2, 3)]
            assert saved == [True, False, False]
            assert swarm.checkpoint(State(4, os.urandom(3_000_000)), every_s=0)
            raise OSError("once")
        return isinstance(state, State), state.step, len(state.noise)

    assert mesh.options(retries=1).submit(work).result(WAIT_S) == (True, 4, 3_000_000)
    fresh = [mesh.submit(lambda: swarm.this_task().restored) for _ in range(8)]
    assert swarm.gather(fresh) == [None] * 8


def test_a_state_that_is_too_large_fails_the_task_with_its_size(mesh):
    with pytest.raises(Exception, match=r"8 MiB after compression, and this one has 9\.0 MiB"):
        mesh.submit(lambda: swarm.checkpoint(os.urandom(9 << 20))).result(WAIT_S)


def test_outside_of_a_task_nothing_happens_and_bad_input_is_named():
    assert swarm.checkpoint(1) is False
    assert swarm.this_task().restored is None
    with pytest.raises(ConfigError, match="not '1m'"):
        swarm.checkpoint(1, every_s="1m")
    for path in ("", "../state", "/state", 3):
        with pytest.raises(ConfigError):
            swarm.program(["true"], checkpoint=path)
    with pytest.raises(ConfigError, match="read-only input"):
        swarm.program(["true"], inputs={"state": b"0"}, checkpoint="state")


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_program_finds_its_file_again_but_not_what_a_signal_interrupted(mesh, tmp_path, is_killed):
    go = tmp_path / "go"
    end = f"until [ -e {go} ]; do sleep 0.05; done; echo torn > s/n; kill -9 $$" if is_killed else "exit 1"
    line = f'if [ -f s/n ]; then cat "$SWARM_CHECKPOINT"; else echo 7 > s/n; {end}; fi'
    future = mesh.submit(swarm.program(line, shell=True, checkpoint="s/n", retries=1))
    if is_killed:
        wait_for(lambda: kept_states(mesh, future), WAIT_S)
        go.touch()
    assert future.result(WAIT_S) == b"7\n"


def count(log, stop):
    step = first = swarm.this_task().restored or 0
    while not stop.exists():
        step += 1
        time.sleep(0.05)
        if swarm.checkpoint(step):
            with log.open("a") as file:
                print(swarm.this_task().node, first, step, file=file)
    return first


def test_a_task_whose_node_is_killed_loses_only_the_time_since_its_last_checkpoint(mesh, tmp_path):
    log, stop = tmp_path / "log", tmp_path / "stop"
    log.touch()

    def saves():
        return [line.split() for line in log.read_text().splitlines()]

    def replicas():
        return set(mesh.call("job", {"job": future.job.job})["records"])

    def wait_until_kept(step):
        wait_for(lambda: sum([state >= step for state in kept_states(mesh, future, dead)]) >= 3, WAIT_S)

    future = mesh.submit(count, log, stop)
    dead = []
    for kills_leader in (False, True):
        wait_for(lambda: len([row for row in saves() if row[0] not in dead]) >= 3, WAIT_S)
        # Three nodes die in all, and a job survives that only if its replicas are repaired in between.
        wait_for(lambda: len(replicas() - set(dead)) >= 3, WAIT_S)
        node, _, last = saves()[-1]
        wait_until_kept(int(last))
        victims = {node, *[row["name"] for row in mesh.nodes() if row["leader"] and kills_leader]}
        for ready in mesh.nodes_started.ready:
            if ready["name"] in victims:
                os.kill(ready["pid"], signal.SIGKILL)
        dead.extend(victims)
        wait_for(lambda: saves()[-1][0] not in dead, WAIT_S)
        assert int(saves()[-1][1]) >= int(last) > 1
    stop.touch()
    assert future.result(WAIT_S) == int(saves()[-1][1])
