"""The records of programs stay small, and keep their totals."""

import itertools
import json
import os
import pickle
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm.home.directory import default_home
from swarm.pools.core.account import Account
from swarm.pools.core.scheduler import Scheduler
from swarm.pools.core.state import Chunk, Piece
from swarm.pools.recording import recorder as recording
from swarm.pools.recording.client_costs import BatchMeter
from swarm.pools.recording.sizes import object_sizes
from swarm.pools.recording.store import RECORDS_MAX, record_paths, runs_folder, save_record


def test_many_rounds_and_calls_keep_their_totals_and_the_longest_call(monkeypatch):
    now, recorder, scheduler = 0.0, recording.Recorder(), Scheduler(Account(1), 1, 0, False, True)
    monkeypatch.setattr(
        recording, "time", SimpleNamespace(monotonic=lambda: now, process_time=float, time=float)
    )
    rounds = [[0.1 + at / 100] * 5 for at in range(200)] + [[0.01] * 5000 + [70.0] + [0.01] * 5000]
    for calls in rounds:
        now, chunk = now + 2, Chunk(None, len(calls), True, True)
        recorder.on_input(scheduler, scheduler.add, ("f", [chunk]))
        for at, call_s in enumerate(calls):
            now, piece = now + call_s, Piece(scheduler.function("f"), chunk, at, 1)
            recorder.on_input(scheduler, scheduler.on_local_result, (piece, 1, call_s, call_s, []))
        recorder.after_input(scheduler)
    program = recorder.to_json(now)["program"]
    kept = program["rounds"]
    assert len(json.dumps(program)) < 25_000
    assert (len(kept), sum(kept[-1]["counts"]), max(kept[-1]["calls_s"])) == (
        recording.ROUNDS_MAX,
        10_001,
        70,
    )
    work_s = sum(
        one["repeat"] * n * s for one in kept for n, s in zip(one["counts"], one["calls_s"], strict=True)
    )
    assert work_s == pytest.approx(sum(map(sum, rounds)), 0.001)
    assert program["serial_s"] + sum(one["serial_s"] for one in kept) == pytest.approx(2 * len(rounds))


def test_sizes_are_close_to_those_of_pickles():
    numpy = pytest.importorskip("numpy")
    texts = {at: f"{at:100}" for at in range(3200)}
    for value in (texts, [at / 3 for at in range(10**5)], SimpleNamespace(view=numpy.zeros((9, 10**4))[2])):
        assert sum(object_sizes(value).values()) == pytest.approx(len(pickle.dumps(value)), 0.2)


def test_sizes_run_no_code_of_the_program():
    class Watched:
        def __getattribute__(self, name=""):
            seen.append(name)

        __sizeof__ = __len__ = __reduce__ = __getattribute__
        nbytes = itemsize = property(__getattribute__)

    seen, cycle = [], [Watched()]
    cycle.append(cycle)
    assert (len(object_sizes(cycle)) >= 2, seen) == (True, [])


def test_a_value_with_hidden_data_is_named():
    opaque, image = set(), pytest.importorskip("PIL.Image").new("L", (9, 9))
    object_sizes([image, 1.5, None, {"a": Path()}, range(3)], opaque)
    assert opaque == {"ImagingCore"}


def test_batches_under_way_share_the_measured_time():
    meter = BatchMeter(itertools.count(0, 0.005).__next__)  # each message costs as much
    ends = [meter.begin() for _ in range(12)]
    assert [end() for end in ends] == pytest.approx([0.01] * 12, 0.1)


def test_an_input_crosses_the_link_once_for_each_node():
    meter = BatchMeter(float)
    assert [meter.add_inputs(node, {"model": 100, at: 1}) for at, node in enumerate("aab")] == [101, 1, 101]


def test_only_the_latest_records_are_kept(tmp_path):
    for number in range(RECORDS_MAX + 3):
        save_record(str(tmp_path), {"number": number})
    assert len(list(tmp_path.iterdir())) == RECORDS_MAX
    assert json.loads(Path(record_paths(str(tmp_path))[0]).read_text()) == {"number": number}


def test_records_are_in_the_default_home(monkeypatch, tmp_path):
    monkeypatch.setenv("SWARM_HOME", "~/own")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    for name in ("SWARM_HOME", "XDG_STATE_HOME", "HOME"):
        assert runs_folder(os.environ) == str(default_home() / "runs")
        monkeypatch.delenv(name, raising=False)
