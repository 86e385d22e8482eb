"""How a job has ended, and what becomes of it afterwards."""

from __future__ import annotations

from typing import Final, final

VERDICT_DONE: Final = "done"
VERDICT_FAILED: Final = "failed"
VERDICT_CANCELLED: Final = "cancelled"
VERDICTS: Final = (VERDICT_DONE, VERDICT_FAILED, VERDICT_CANCELLED)


@final
class JobEnd:
    """The verdict of a job, from the wait for it to the end of its retention.

    Attributes:
        verdict: "" while it runs; an ended job runs nothing again.
        reason: why it ends as it does, "" if that needs no words.
        at: the leader's time of the end; negative while that is unknown.
        kept_bytes: the memory that it takes since then.
        is_safekeeping: whether all its tasks are final, and its verdict waits for large results to be safe.
        is_withheld: whether its keepers do not have its end on their disks yet, so that nobody is told of it.
        is_reloaded: whether it had ended before this leader came.
        is_restored: whether lost results have returned with its end, and were not computed again.
        is_discarded: whether whoever cancelled it wants nothing of it kept; only this leader knows that.
        is_crowded_out: whether it has ended and later jobs need its memory.
    """

    def __init__(self) -> None:
        self.verdict = ""
        self.reason = ""
        self.at = 0.0
        self.kept_bytes = 0
        self.is_safekeeping = False
        self.is_withheld = False
        self.is_reloaded = False
        self.is_restored = False
        self.is_discarded = False
        self.is_crowded_out = False

    def explain(self, reason: str) -> None:
        """Give the reason of the end, unless there is one: the first counts."""
        self.reason = self.reason or reason

    def decide(self, verdict: str, at: float, kept_bytes: int) -> None:
        """End the job."""
        self.verdict = verdict
        self.at = at
        self.kept_bytes = kept_bytes

    def reload(self, verdict: str, at: float, kept_bytes: int) -> None:
        """End the job as an earlier leader has."""
        self.decide(verdict, at, kept_bytes)
        self.is_reloaded = True

    def restore(self, verdict: str, reason: str) -> None:
        """Take the end of a job that is read from its archive."""
        self.verdict = verdict
        self.reason = reason

    def begin_retention(self, record_bytes: int, now: float) -> None:
        """Count the memory of the job's record too, and take an end whose time is unknown for just now."""
        if self.at < 0:
            self.at = now
        self.kept_bytes += record_bytes

    def state(self) -> str:
        """Return what people are told: "running" or the verdict."""
        return "running" if self.is_withheld else self.verdict or "running"
