"""The full audit of a node's job records; the numbers are those of `swarm.scheduler.records.core`."""

from __future__ import annotations

from swarm.core.ids import NodeId
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.write_path import Acceptances, PartAccepted


def check_records(core: JobRecords) -> None:
    """Audit R1 to R4."""
    check_acceptances(core.acceptances, core._me)
    own = [one for one in core._effects if isinstance(one, PartAccepted) and one.job not in core._tombs]
    for accepted in own:
        record, number = core._records.get(accepted.job), accepted.number
        assert record is not None, "R1: accepted a part of an unknown job"
        assert number in record.parts or not record.needs_part(number), "R1: accepted a part that is not held"
    for job in core._tombs:
        assert job not in core._records, "R3: a forgotten job has facts"
    held = sum([one.memory_bytes() + one.log.memory_bytes() for one in core._records.values()])
    counted = core.budget.part_bytes + core.budget.fact_bytes + core.budget.log_bytes
    assert held == counted, f"R4: {held} bytes are counted as {counted}"


def check_acceptances(core: Acceptances, me: NodeId) -> None:
    """Audit R1: what is announced has an own copy, what is open is found by its request."""
    for accepted in [one for one in core._effects if isinstance(one, PartAccepted)]:
        assert me in accepted.holders, "R1: accepted without an own copy"
    for key, acceptance in core._open.items():
        assert key == (acceptance.job, acceptance.part), "R1: an acceptance under another key"
        assert core._requests.get(acceptance.request) is acceptance, "R1: an acceptance lost its request"
