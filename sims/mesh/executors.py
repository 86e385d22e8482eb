"""Executors that pretend to work: what a simulated task costs and what it leaves behind."""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, final

from swarm.core.effects import ExecutorTask, InputValue
from swarm.core.errors import DecodeError
from swarm.core.ids import ObjectName
from swarm.wire.codec import Body, unpack_untrusted
from swarm.wire.executor_frames import DONE, FAILED
from swarm.wire.facts import Output
from swarm.wire.fan_outs import TABLE, packed_table
from swarm.wire.messages import ENCODING_GROUP, ENCODING_RAW, ERROR_TASK, INLINE_SIZE_MAX, KIND_COMPARISON
from swarm.wire.orders import GroupDescription
from swarm.wire.validation import DIFFERENT, EQUAL, verdict_output

SPLIT: Final = "split of a list"
"""A task of this name is the split of a fan-out; the size of its table is the number of its items."""


@final
class Executor:
    """One executor: the tasks it was given, the first of which runs.

    Attributes:
        queue: the tasks.
        begun_s: when the first one began.
        slept_s: for how long the host slept since then, or the executor stood still, as far as the end
            that is planned does not know it.
        beside: handle of the last task that waited for others here, 0 for none.
        withdrawn: likewise of the last one that was barred from effects.
        left_s: how much of the first task is left, when its end came while it stood still; -1 otherwise.
        is_starting: it has not finished the imports for its first task.
        is_barred: that task was withdrawn meanwhile, and will not run.
        held: the successes of a piece that has not ended.
    """

    def __init__(self) -> None:
        self.queue: list[ExecutorTask] = []
        self.begun_s = 0.0
        self.slept_s = 0.0
        self.left_s = -1.0
        self.beside = self.withdrawn = 0
        self.is_starting = True
        self.is_barred = False
        self.held: list[list[object]] = []

    def behind_held(self, frames: list[list[object]]) -> list[list[object]]:
        """Return what the node reads when the executor sends these frames."""
        held, self.held = self.held, []
        return held + frames


def named_inputs(task: ExecutorTask) -> list[InputValue]:
    """Return the inputs that the leader named: not the large members that follow a task's leading groups."""
    if not task.inputs or task.inputs[0].encoding != ENCODING_GROUP:
        return task.inputs
    groups = [given for given in task.inputs if given.encoding == ENCODING_GROUP]
    described = [GroupDescription(group.data) for group in groups if group.data is not None]
    if len(described) == len(groups):
        wanted = [member.digest for group in described for member in group.stored]
        assert wanted == [one.digest for one in task.inputs[len(groups) :]], (
            "S8: a task runs on other members than its groups'"
        )
    return groups


def run_time_s(task: ExecutorTask) -> float:
    """Return how long a simulated task takes at speed 1.0; nonsense takes no time, and fails."""
    try:
        return Body([unpack_untrusted(task.payload)]).take_body().take_number()
    except DecodeError:
        return 0.0


def begins_to_wait(executor: Executor) -> bool:
    """Return whether the first task of an executor has done its work and waits for others from now on."""
    task = executor.queue[0]
    if task.kind == KIND_COMPARISON:
        return False
    try:
        body = Body([unpack_untrusted(task.payload)]).take_body()
        for _ in range(4):
            body.take_any()
        waits = body.take_bool() if body.has_more() else False
    except DecodeError:
        return False
    if not waits or executor.beside == task.handle:
        return False
    executor.beside = task.handle
    return True


def spoilt(task: ExecutorTask) -> list[object]:
    """Return the frame that an executor sends when it cannot run any task."""
    failure: list[object] = [ERROR_TASK, "SimulatedError", f"{task.name} cannot run here", "", b""]
    return [FAILED, task.handle, failure, 0.0]


def comparison(task: ExecutorTask) -> list[object]:
    """Return the frame at the end of a comparison: two results agree if their first outputs are the same."""
    order = Body([unpack_untrusted(task.payload)]).take_body()
    order.take_bytes()
    count, keys = order.take_int(), order.take_body()
    verdict = EQUAL if task.inputs[0].digest == task.inputs[count].digest else DIFFERENT
    return [
        DONE,
        task.handle,
        [verdict_output(keys.take_bytes(), keys.take_bytes(), verdict, "").to_wire()],
        0.0,
    ]


def lie_of(task: ExecutorTask, name: str, node: bytes, share: float) -> bytes:
    """Return what a host that gets a share of its results wrong mixes into this one, b"" for nothing.

    A node repeats its own lie, but never that of another node. To the mesh, a host with a new identity is
    another node.
    """
    if share <= 0:
        return b""
    own = name.encode()
    drawn = blake2b(own + task.job + f"{task.task}/{task.attempt}".encode(), digest_size=1).digest()[0]
    return own + node if drawn < 256 * share else b""


def outcome(
    task: ExecutorTask, seconds: float, salt: bytes = b"", lie: bytes = b""
) -> tuple[list[object], list[tuple[ObjectName, bytes, int]]]:
    """Return the frame that a task's executor sends at its end, and what the task leaves in the store.

    The payload is msgpack: [seconds, size of each output ..., fails?, is random?, waits?, has a quorum?,
    is compared?]. The further outputs of one that is compared differ between runs. One that
    waits takes half its time longer, beside others. Outputs are a digest of
    the task's number and its inputs' digests, so that they depend on what was computed and on nothing else;
    those of a random task depend on the salt too.

    Args:
        task: which task.
        seconds: how long it took.
        salt: differs between runs, for tasks whose results do.
        lie: changes the result of a task with a quorum.
    """
    if task.kind == KIND_COMPARISON:
        return (comparison(task), [])
    try:
        body = Body([unpack_untrusted(task.payload)]).take_body()
        body.take_number()
        sizes = [Body([size]).take_int() for size in body.take_list()]
        fails = body.take_bool()
        is_random, _, has_quorum, is_compared = [body.has_more() and body.take_bool() for _ in range(4)]
    except DecodeError as error:
        failure: list[object] = [ERROR_TASK, "DecodeError", f"not a simulated task: {error}", "", b""]
        return ([FAILED, task.handle, failure, 0.0], [])
    if fails:
        failure = [ERROR_TASK, "SimulatedError", f"{task.name} fails", "", b""]
        return ([FAILED, task.handle, failure, seconds], [])
    stuff = b"".join([given.digest for given in named_inputs(task)])
    if is_random:
        stuff += salt
    if has_quorum:
        stuff += lie
    outputs: list[Output] = []
    for number, size in enumerate(sizes):
        made = simulated_output(
            task.job, task.task, number, size, stuff + (salt if is_compared and number else b"")
        )
        outputs.append(made)
    if task.name == SPLIT:
        items = [item_of(task.task, number) for number in range(sizes[TABLE])]
        labels = [str(number) for number in range(len(items))]
        outputs[TABLE] = packed_table(labels, [ENCODING_RAW] * len(items), [item.data for item in items])
        outputs += [item for item in items if item.data is None]
    stored = [
        ((task.job, task.task, number), made.digest, made.size)
        for number, made in enumerate(outputs)
        if made.data is None
    ]
    return ([DONE, task.handle, [made.to_wire() for made in outputs], seconds], stored)


def simulated_output(job: bytes, task: int, number: int, size: int, inputs: bytes) -> Output:
    """Return an output of a task, given the digests of its inputs."""
    seed = f"{task}/{number}".encode() + job + inputs
    if size > INLINE_SIZE_MAX:
        return Output(blake2b(seed, digest_size=16).digest(), size, ENCODING_RAW, None)
    data = (blake2b(seed).digest() * (size // 64 + 1))[:size]
    return Output(blake2b(data, digest_size=16).digest(), size, ENCODING_RAW, data)


def item_of(split: int, number: int) -> Output:
    """Return an item of a task named `SPLIT`; every fifth is too large for the table."""
    return simulated_output(b"item", split, number, 2 * INLINE_SIZE_MAX if number % 5 == 2 else 8, b"")
