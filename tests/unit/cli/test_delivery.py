"""When a waiting command tells the mesh that it has the results."""

from types import SimpleNamespace

import pytest

from swarm.cli.jobs.saving.delivery import Delivery
from swarm.client.errors import Refused
from swarm.wire.messages import ENCODING_RAW, INLINE_SIZE_MAX

JOB, CONTENT = b"j" * 10, bytes(INLINE_SIZE_MAX + 1)


class FakeMesh:
    def __init__(self, role, is_lost):
        self.role, self.is_lost, self.saved = role, is_lost, []

    def call(self, op, args, _timeout_s):
        if op == "saved":
            return self.saved.append(args)
        row = {"task": 0, "output": 0, "name": "t", "role": self.role, "path": "out", "data": None}
        row |= {"size": len(CONTENT), "encoding": ENCODING_RAW}
        return {"state": "running", "job": JOB, "results": [row]}

    def fetch_output(self, *_name):
        if self.is_lost:
            raise Refused("lost", 1)
        return CONTENT, ENCODING_RAW


@pytest.mark.parametrize(
    ("role", "how", "total", "is_told"),
    [
        ("file", "saved", 1, True),
        ("file", "saved", 2, False),
        ("file", "lost", 1, False),
        ("file", "left", 1, False),
        ("stdout", "printed", 1, True),
        ("stdout", "tree", 1, False),
    ],
)
def test_only_results_that_are_all_saved_or_printed_are_reported(tmp_path, role, how, total, is_told):
    mesh = FakeMesh(role, how == "lost")
    job = SimpleNamespace(job=JOB, counts=(total, 1, 0, 0), reason="copying", is_finished=bool)
    job.table = SimpleNamespace(bare=None)
    save = None if how in ("left", "printed") else tmp_path
    Delivery(save, None, False, is_tree=how == "tree", printed=[0] * (how == "printed")).keep_up(mesh, job)
    assert mesh.saved == [{"job": JOB, "tasks": 1}] * is_told
