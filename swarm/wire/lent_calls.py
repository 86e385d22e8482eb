"""Lent calls: tasks of a session whose arguments and results its client keeps in place of the journals.

In its part such a task has an empty payload, and the meta has its index and the real size under `LENT_SIZES`.
The payload goes to the leader in a row ``[task, payload, completion or nil]`` of CLIENT_LEND. In journals and
on the way to other keepers, its result is a *stub*: the digest, with size 0 and no data.

`swarm.scheduler.records.borrowed_calls` is the side of the nodes.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId
from swarm.wire.batches import cut_rows
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import Body, list_of
from swarm.wire.facts import Completion, Output, completion_untrusted, data_bytes, digest_of, with_outputs
from swarm.wire.job_part import JobPart, TaskSpec

LENT_SIZES: Final = "lent_sizes"
RESULT_BYTES_MIN: Final = 1024
"""A smaller result is journalled like any other."""
_EMPTY: Final = digest_of(b"")


def without_payloads(part: JobPart, tasks: list[int]) -> tuple[JobPart, dict[int, bytes]]:
    """Return a part in which some tasks are lent, and their payloads."""
    specs = list(part.tasks)
    payloads: dict[int, bytes] = {}
    for task in tasks:
        one = specs[task - part.first_task]
        payloads[task] = one.payload
        specs[task - part.first_task] = TaskSpec(
            one.kind, one.name, one.function, b"", one.inputs, one.output_count, one.options, True, one.hints
        )
    sizes = [number for task in tasks for number in (task, len(payloads[task]))]
    return (JobPart(part.first_task, {**part.meta, LENT_SIZES: sizes}, specs) if tasks else part, payloads)


def lent_sizes(part: JobPart) -> dict[int, int]:
    """Return the sizes of the payloads that a part leaves out, by task; malformed entries do not count."""
    flat = part.meta.get(LENT_SIZES)
    sizes: dict[int, int] = {}
    if isinstance(flat, list):
        for task, size in zip(flat[::2], flat[1::2], strict=False):
            if isinstance(task, int) and isinstance(size, int):
                if size > 0 and 0 <= task - part.first_task < len(part.tasks):
                    sizes[task] = size
    return sizes


def lent_bytes(part: JobPart) -> int:
    """Return the size of all payloads that a part leaves out."""
    return sum(lent_sizes(part).values()) if LENT_SIZES in part.meta else 0


def stub_of(completion: Completion) -> Completion:
    """Return the completion of a lent call as journals have it; the same object if nothing is left out."""
    outputs = completion.outputs
    if outputs is None or len(outputs) != 1 or data_bytes(completion) < RESULT_BYTES_MIN:
        return completion
    return with_outputs(completion, [Output(outputs[0].digest, 0, outputs[0].encoding, None)])


def is_stub(outputs: list[Output] | None) -> bool:
    """Return whether these outputs are those of a stub: no store has their bytes."""
    if not outputs:
        return False
    return outputs[0].size == 0 and outputs[0].data is None and outputs[0].digest != _EMPTY


@final
class LentCalls:
    """The calls that a client has lent to one session, until a checkpoint ends them.

    Attributes:
        payloads: by task.
        awaited: the tasks of which it has no outcome yet -> whether their futures are gone. They are not
            released and the session is not closed, since their results would then have no lasting copy.
        size: bytes of all payloads and results.
    """

    def __init__(self) -> None:
        self.payloads: Final[dict[int, bytes]] = {}
        self.awaited: Final[dict[int, bool]] = {}
        self.size = 0
        self._results: Final[dict[int, Completion]] = {}
        self._releasable: list[int] = []

    def add(self, payloads: dict[int, bytes]) -> None:
        """Keep the payloads of a new part."""
        self.payloads.update(payloads)
        self.awaited.update(dict.fromkeys(payloads, False))
        self.size += sum([len(payload) for payload in payloads.values()])

    def bodies(self, job: JobId, tasks: list[int]) -> list[list[object]]:
        """Return the bodies of CLIENT_LEND for those of some tasks that are lent."""
        rows: list[object] = []
        for task in [task for task in tasks if task in self.payloads]:
            result = self._results.get(task)
            rows.append([task, self.payloads[task], None if result is None else result.to_wire()])
        return [[job, batch] for batch in cut_rows(rows)]

    def take_update_untrusted(self, rows: list[object]) -> list[object]:
        """Keep the results among the completions of an update; raises DecodeError.

        Returns:
            The rows without stubs, which a leader older than 0.5 tells until it has them made again.
        """
        told: list[object] = []
        for row in rows:
            fields = list_of(row)
            if Body(fields).take_int() in self.payloads:
                completion = completion_untrusted(fields)
                if is_stub(completion.outputs):
                    continue
                self._keep(completion)
            told.append(row)
        return told

    def take_fetched(self, task: int, data: bytes) -> None:
        """Keep the bytes of a result that an update had no room for."""
        known = self._results.get(task)
        if known is not None and known.outputs and known.outputs[0].digest == digest_of(data):
            told = known.outputs[0]
            self._keep(with_outputs(known, [Output(told.digest, len(data), told.encoding, data)]))

    def releasable(self, dropped: list[int]) -> list[int]:
        """Take tasks whose futures are gone; return those, of these and earlier ones, to release now."""
        self.awaited.update({task: True for task in dropped if task in self.awaited})
        due, self._releasable = self._releasable, []
        return due + [task for task in dropped if task not in self.awaited]

    def trim(self, scope: Scope) -> None:
        """Forget the calls that a checkpoint settles or forgets."""
        for task in [task for task in self.payloads if not scope.may_run(task)]:
            result = self._results.pop(task, None)
            self.size -= len(self.payloads.pop(task)) + (0 if result is None else data_bytes(result))
            self._stop_awaiting(task)

    def _keep(self, completion: Completion) -> None:
        self._stop_awaiting(completion.task)
        known = self._results.get(completion.task)
        before = 0 if known is None else data_bytes(known)
        if completion.outputs is not None and (data_bytes(completion) or not before):
            self._results[completion.task] = completion
            self.size += data_bytes(completion) - before

    def _stop_awaiting(self, task: int) -> None:
        if self.awaited.pop(task, False):
            self._releasable.append(task)
