"""How much memory job records take on this node, and how much they may.

Any member may come to keep a record or to lead, and a leader holds all records. So the *budget* is a share of
the memory of the smallest member. As it fills, sessions are slowed down and results go to the store. Beyond
it, large jobs are refused, and those whose results keep growing are paused. Small jobs go on.

A node's *limit* is a larger share of its own memory. It meets that only with records that were accepted by an
earlier release, or before the node joined. It then holds only a part of such a record, which is *oversized*.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, short
from swarm.scheduler.records.job_facts import JobRecord

BUDGET_SHARE: Final = 0.25
LIMIT_SHARE: Final = 0.4
OVERDRAFT: Final = 1.25
"""Small jobs, and the results of accepted ones, may take so many times the budget."""
SMALL_SHARE: Final = 1 / 16
RESULTS_SHARE: Final = 1 / 4
LOGS_SHARE: Final = 1 / 8
"""Shares of the budget: what a small job takes at most, all inline results, and all logs."""
TINY_BYTES: Final = 64 * 1024
"""A record of no more is never refused; `jobs_max` bounds their number."""
MEMORY_MIN: Final = 256 * 1024 * 1024
"""A member that tells less has been limited by its owner: no smaller machine runs a node."""
OBJECT_BYTES: Final = 1536
"""What an uploaded object counts as. Its task is never packed, and its holders have an entry for it."""
TASK_BYTES: Final = 4096
"""What the leader needs for a finished task whose outputs are in stores."""
RECORDS_FACT: Final = "records_mib"
"""Fact: what a node's records take, in steps of `_STEP_MIB`; missing below the first."""
_STEP_MIB: Final = 8


def limit_of(memory_bytes: int) -> int:
    """Return the bytes of records that a machine with so much memory holds at most."""
    return int(LIMIT_SHARE * memory_bytes)


@final
class Budget:
    """See the module's text; `memory_bytes` is that of this machine.

    Attributes:
        bytes_max: the budget.
        part_bytes, fact_bytes, log_bytes: what the records of this node take.
    """

    def __init__(self, memory_bytes: int) -> None:
        self._memory_bytes: Final = memory_bytes
        self._limit: Final = limit_of(memory_bytes)
        self.bytes_max = int(BUDGET_SHARE * memory_bytes)
        self.part_bytes, self.fact_bytes, self.log_bytes = 0, 0, 0
        self._smallest = self._name = "this node"
        self._elsewhere = 0

    def note_members(self, name: str, memories: list[tuple[int, str]], most_mib: int) -> None:
        """Take this node's name, the memory and name of each other member, and their top `RECORDS_FACT`."""
        others = [(max(size, MEMORY_MIN), other) for size, other in memories]
        least, self._smallest = min([(self._memory_bytes, name), *others])
        self._name, self.bytes_max, self._elsewhere = name, int(BUDGET_SHARE * least), most_mib << 20

    def count(self, record: JobRecord | None, sign: int) -> None:
        """Add all of a record, or with -1 take it away."""
        if record is not None:
            self.part_bytes += sign * record.part_bytes
            self.fact_bytes += sign * record.facts.memory_bytes
            self.log_bytes += sign * record.log.memory_bytes()

    def fact(self) -> int:
        """Return the value of `RECORDS_FACT`."""
        return ((self.part_bytes + self.fact_bytes) >> 20) // _STEP_MIB * _STEP_MIB

    def _used(self) -> int:
        return max(self.part_bytes + self.fact_bytes, self._elsewhere)

    def memory_free(self) -> int:
        """Return the most free memory that clients are told; a session's backlog takes a quarter of that."""
        return 3 * max(self.bytes_max - self._used(), int(SMALL_SHARE * self.bytes_max))

    def stores_results(self) -> bool:
        """Return whether small results are to stay out of the records."""
        return self.fact_bytes > RESULTS_SHARE * self.bytes_max or self._used() > self.bytes_max

    def log_bytes_max(self) -> int:
        """Return what the logs of all jobs may take on this node."""
        return int(LOGS_SHARE * BUDGET_SHARE * self._memory_bytes)

    def why_refused(self, record: JobRecord | None, size: int) -> str:
        """Return why a client's part that takes `size` bytes does not fit, "" if it does."""
        own, used = size + (0 if record is None else record.memory_bytes()), size + self._used()
        is_small = own <= SMALL_SHARE * self.bytes_max
        if own <= TINY_BYTES or used <= self.bytes_max * (OVERDRAFT if is_small else 1.0):
            return ""
        cure = "split it into smaller jobs, or pass its data as files"
        if 2 * own < used:
            cure = "submit it again when other jobs have ended, or free their memory with `swarm rm`"
        return (
            f"this job takes more than {own / 2**20:.1f} MiB of memory on the nodes, and {self._smallest} "
            f"has {self.bytes_max >> 20} MiB for all jobs; {cure}"
        )

    def is_beyond_limit(self, record: JobRecord) -> bool:
        """Return whether this node can hold no more of a record."""
        is_full = self.part_bytes + self.fact_bytes > self._limit
        return is_full and record.memory_bytes() > SMALL_SHARE * self._limit

    def why_oversized(self, job: JobId) -> str:
        """Return what people are told of a job whose record is oversized on this node, the leader."""
        cure = f"let a node with more memory lead, or remove it with `swarm rm {short(job)}`"
        return f"job {short(job)} is too large for the memory of the leader, {self._name}; {cure}"

    def why_paused(self, job: JobId, record: JobRecord, stored_count: int) -> str:
        """Return why no more tasks of a job may start, "" if they may.

        Args:
            job, record: which.
            stored_count: how many of its finished tasks the leader cannot pack.
        """
        if record.is_oversized:
            return f"waiting: {self.why_oversized(job)}"
        held, stored = self.part_bytes + self.fact_bytes, TASK_BYTES * stored_count
        if held > OVERDRAFT * self.bytes_max and record.facts.memory_bytes > SMALL_SHARE * self.bytes_max:
            node = self._smallest
        elif stored > 0 and held + stored > OVERDRAFT * BUDGET_SHARE * self._memory_bytes:
            node = self._name
        else:
            return ""
        name = short(job)[:8]
        cure = f"run `swarm cancel {name}`, save them with `swarm results {name}`, and submit the rest"
        return f"waiting: its results fill the memory of {node}; {cure}"
