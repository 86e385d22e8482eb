"""What the tasks of programs ask for."""

from __future__ import annotations

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.tasks import Program
from tests.unit.client.client_harness import FakeOwner, take
from tests.unit.exec.exec_harness import elf_head

X86, ARM64 = elf_head(64, 62), elf_head(64, 183)


@pytest.mark.parametrize(
    ("program", "tags"),
    [
        (swarm.program(["./tool"], inputs={"tool": X86}), ("arch=x86_64",)),
        (
            swarm.program("./bin/tool x", inputs={"bin": {"tool": ARM64}}, tags=["a=1"]),
            ("a=1", "arch=aarch64"),
        ),
        (swarm.program(["./tool"], inputs={"tool": X86})(tool=ARM64), ("arch=aarch64",)),
        (swarm.program(["./tool"], inputs={"tool": X86}, tags=["arch=arm64"]), ("arch=aarch64",)),
        (swarm.program(["./tool"], inputs={"tool": X86}, tags=["node=pi"]), ("node=pi",)),
        (swarm.program(["./tool"], inputs={"tool": elf_head(32, 40)}), ()),
        (swarm.program(["./tool"], inputs={"tool": "#!/bin/sh"}), ()),
        (swarm.program(["cat", "tool"], inputs={"tool": X86}), ()),
        (swarm.program("./tool", inputs={"tool": X86}, shell=True), ()),
    ],
)
def test_a_program_that_is_brought_goes_where_it_runs(program: Program, tags: tuple[str, ...]) -> None:
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = job.builder.add_task(program)
    assert take(job).tasks[future.task].options.tags == tags
