"""Inner effects by which the gateway asks the other parts of its node; `swarm.node.exchange` routes them."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect
from swarm.core.ids import JobId, ObjectName
from swarm.wire.codec import list_of, pack
from swarm.wire.job_part import JobPart
from swarm.wire.orders import InputRef


@final
class Submission(Effect):
    """Keep a part that a client brought; answered by `PartAccepted` or `PartRefused` with its token."""

    def __init__(
        self,
        token: int,
        job: JobId,
        number: int,
        parts_total: int,
        blob: bytes,
        part: JobPart,
        may_run_first: bool,
    ) -> None:
        self.token: Final = token
        self.job: Final = job
        self.number: Final = number
        self.parts_total: Final = parts_total
        self.blob: Final = blob
        self.part: Final = part
        self.may_run_first: Final = may_run_first

    def fields(self) -> tuple[object, ...]:
        return (self.token, self.job, self.number, self.parts_total, self.blob, self.may_run_first)


@final
class Preview(Effect):
    """Let the tasks of a part run now; its submission follows with its group."""

    def __init__(self, submission: Submission) -> None:
        self.submission: Final = submission

    def fields(self) -> tuple[object, ...]:
        return (self.submission,)


@final
class Loan(Effect):
    """Hold the calls that a client lends, and pass them on to the leader."""

    def __init__(self, job: JobId, rows: list[object]) -> None:
        self.job: Final = job
        self.rows: Final = rows

    def fields(self) -> tuple[object, ...]:
        return (self.job, self.rows)


@final
class CloseJob(Effect):
    """Record that a job has no more than so many parts."""

    def __init__(self, job: JobId, parts: int) -> None:
        self.job: Final = job
        self.parts: Final = parts

    def fields(self) -> tuple[object, ...]:
        return (self.job, self.parts)


@final
class BringObject(Effect):
    """Bring a result into the own store; answered by `on_object_here` or `on_object_missing`."""

    def __init__(self, name: ObjectName, ref: InputRef) -> None:
        self.name: Final = name
        self.ref: Final = ref

    def fields(self) -> tuple[object, ...]:
        return (self.name, self.ref)


@final
class Question(Effect):
    """A question of a client; as an effect, one that the node answers itself with `Gateway.answer`.

    Attributes:
        page: the cursor of the page that the leader is asked for (`swarm.scheduler.leader.status.paging`).
        gaps: why the answer may be incomplete; see `swarm.home.gaps`.
        key, row_count, rows: where the rows of the pages so far belong, how many they are, and their bytes.
    """

    def __init__(self, session: int, request: int, op: str, args: dict[str, object]) -> None:
        self.session: Final = session
        self.request: Final = request
        self.op: Final = op
        self.args: Final = args
        self.page: list[object] = []
        self.gaps: dict[str, object] = {}
        self.key = ""
        self.row_count = 0
        self.rows: list[bytes] = []

    def reply(self, ok: bool, value: object) -> list[object]:
        """Return the body of its CLIENT_REPLY."""
        return [self.request, ok, value, self.gaps] if self.gaps else [self.request, ok, value]

    def add_rows(self, rows: object) -> None:
        """Keep the rows of a page; raises DecodeError."""
        items = list_of(rows)
        self.rows.append(b"".join([pack(item) for item in items]))
        self.row_count += len(items)

    def fields(self) -> tuple[object, ...]:
        return (self.session, self.request, self.op, self.args)
