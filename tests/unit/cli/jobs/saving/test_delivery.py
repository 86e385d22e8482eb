"""Results that are saved, printed or collected for JSON."""

from __future__ import annotations

from swarm.cli.jobs.saving import delivery
from swarm.client.management.results import CREATED, FILE, STDOUT, Result
from swarm.wire.messages import ENCODING_RAW


def result(task, output, role, data, path=""):
    return Result(b"j", task, output, task, f"t{task}", role, path, len(data), ENCODING_RAW, data)


def test_all_is_saved_though_nobody_reads_the_output(tmp_path, monkeypatch):
    def closed(_stream, _data):
        raise BrokenPipeError

    monkeypatch.setattr(delivery, "write_stream", closed)
    tasks = [[result(task, 0, STDOUT, b"x")] for task in range(3)]
    delivery.Delivery(tmp_path, None, False).deliver(None, tasks)
    assert sorted(path.parent.name for path in tmp_path.glob("*/stdout")) == ["t0", "t1", "t2"]


def test_json_keeps_its_released_shapes():
    declared = [[result(task, 0, STDOUT, b"said"), result(task, 1, FILE, b"made", "f")] for task in (0, 1)]
    mapped = [result(2, 0, STDOUT, b"said"), result(2, 1, CREATED, b"")]
    collected = delivery.Delivery(None, None, True, submitted={0: ("t0", ("stdout", "f"))})
    collected.deliver(None, [*declared, mapped])
    assert collected.values_by_task() == {
        "t0": {"stdout": b"said", "f": b"made"},
        "t1": b"made",
        "t2": {"stdout": b"said", "files": b""},
    }
