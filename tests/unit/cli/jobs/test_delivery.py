"""Results that are saved, printed or collected for JSON."""

from __future__ import annotations

from swarm.cli.jobs import delivery
from swarm.cli.jobs.job_results import STDOUT, Result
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
