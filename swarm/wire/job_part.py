"""Job parts: what a client submits, and its layout.

A job is a growing list of parts; each is an immutable fact, acknowledged and kept by itself. A batch job
is one part; a session that submits task by task adds one part for each bunch.

``[1, first_task, meta, options, names, tasks]`` with

* ``meta``: map; part 0 has name, session (bool: cancelled when its client is gone for good), submitter,
  on_error ("fail" or "continue"), priority (int, higher first); a later part of a session may have
  checkpoint (bytes, see `swarm.wire.checkpoint`) and no tasks; any part may have lent (bool): its large
  data may be on any node, and is not copied with it (`swarm.scheduler.replication.loans`);
* ``options``: list of ``[cpus, memory_bytes, retries, timeout_s, tags, python, disk_bytes, replicas,
  environment, resources, is_speculative, crashes_max, validation, signer, is_above_level_1, shares,
  python_min, pin, tolerated]``;
  those from disk_bytes on may be missing; resources are words such as ``gpu=1``, rounded up, and shares the
  exact ones if there is a fraction; for validation see
  `swarm.wire.validation`, and for higher levels `swarm.wire.levels`;
* ``names``: list of text;
* ``tasks``: list of ``[kind, name, function, payload, inputs, output_count, option, is_kept]`` where name
  and option are indexes, function is 0 or 1 + the index of the DATA task that holds the callable, and
  inputs is flat ``[task, output, task, output, ...]``, each naming an earlier task of the job. A task
  with hints has two more items, ``expected_s`` (-1 for none) and a list of ``expected_bytes``. A signed task
  has both, and then its signature (`swarm.wire.signed_work`). One that reads files of the mesh has all three,
  and then a list of ``[path, start, end]``. One that prefers some nodes has all four, and then their tag.

A group (`swarm.scheduler.jobs.groups`) travels as a task of KIND_FOREIGN with `GROUP_TAG`.

Task i of the list has index ``first_task + i`` in the job.
"""

from __future__ import annotations

from array import array
from typing import Any, Final, TypeAlias, cast, final

from swarm.core.errors import DecodeError
from swarm.core.ids import INDEX_MAX
from swarm.core.records import Record
from swarm.core.resources import PROCESS_TAG, Resources, resource_words, resources_untrusted, whole_units
from swarm.core.work import WORK
from swarm.wire.checkpoint import Checkpoint, checkpoint_untrusted
from swarm.wire.codec import Body, body_of, pack, split_rows, unpack_untrusted
from swarm.wire.facts import Output, digest_of, output_untrusted
from swarm.wire.levels import LEVEL_TAG
from swarm.wire.messages import KIND_DATA, KIND_FOREIGN, KIND_GROUP, KIND_PROGRAM, KIND_PYTHON
from swarm.wire.validation import VALIDATION_TAG, Validation, validation_untrusted

FORMAT: Final = 1
GROUP_TAG: Final = "leader=swarm-0.3-or-later"
"""No node has this tag, so nodes of 0.2.0 keep a part with a group, and as leaders say why it waits."""
GROUP_OUTPUTS_MAX: Final = 10_000
HINT_MAX_S: Final = 1e9
READS_MAX: Final = 32
LENT: Final = "lent"
AVOID: Final = "avoid"
"""In the meta of part 0: the ids of the nodes on the submitter's machine, if others are preferred."""
HOME: Final = "home"
"""Likewise the ids of those nodes, if the submitter waits for the job."""
STEPS: Final = "steps"
"""Likewise True for a stored workflow with numbered steps (`swarm.exec.runtime.steps.numbered_steps`)."""
COMMANDS: Final = "commands"
"""Likewise True for a graph whose tasks are mostly commands, which are placed as those of a map are."""
LEFT_OUT: Final = "left_out"
"""Likewise the packed records of the steps that a graph's targets leave out, for the check of its edges."""
ALONE: Final = "alone"
"""Likewise True for a graph that goes on without its program, whose results somebody fetches later."""
ALLOWS_FAILURE: Final = "allows_failure"
"""Likewise True for a graph in which some tasks have `TaskOptions.tolerated` inputs."""
DIGEST_KEY: Final = "digest_key"
"""Likewise the `Assignment.digest_key` of its functions, if its client can check such digests."""
NOT_REUSED: Final = "not_reused"
"""Likewise, by reason, some of the tasks that run although they had succeeded in an earlier job."""
KEYS: Final = "keys"
"""In the meta of any part that a script submits: those of its tasks (the client's `task_keys`)."""
KEYS_MAX: Final = 50_000
"""Only the first so many tasks of a job have their keys there."""
REUSE: Final = "reuse"
"""In the meta of part 0 of a script, or of a graph with identities: see `swarm.client.reuse`."""
SAMPLE: Final = "sample"
"""Likewise, of such a graph, a few of its keys; see `swarm.client.reuse.earlier_runs`."""
KEY_PARTS: Final = "key_parts"
"""Likewise its `TaskKeys.parts`."""
PLACE: Final = "place"
LINEAGE: Final = "lineage"
"""Likewise of such a graph, for the graphs of its tasks; see `swarm.client.reuse.lineage`."""
RECORD: Final = "record"
"""In a program's payload: its last output says what it has used (`swarm.workspace.steps.records`).
It is the last key, so a leader need not decode the payload."""
_RECORD_ENDING: Final = pack({RECORD: True})[1:]
_PLAIN_FIELDS: Final = 8
"""Of a task without hints or a signature."""
TASKS_MAX: Final = 2_000_000
"""Of a job at a time; a session goes on beyond that as its checkpoints forget tasks."""

Read: TypeAlias = tuple[str, int, int]
"""A range of a file of the mesh: its path, and from which byte to which."""


@final
class Hints(Record):
    """What a submitter expects of a task. It guides placement and changes nothing else.

    Attributes:
        duration_s: on a node of speed 1, -1 for no hint.
        sizes_bytes: of its outputs, the last one also for all further ones; () for no hint.
        reads: what it reads of the mesh's files.
        prefer: the tag of the nodes on which it should run, "" for none.
    """

    __slots__ = ("duration_s", "prefer", "reads", "sizes_bytes")

    def __init__(
        self, duration_s: float, sizes_bytes: tuple[int, ...], reads: tuple[Read, ...] = (), prefer: str = ""
    ) -> None:
        self.prefer: Final = prefer
        self.reads: Final = reads
        self.duration_s: Final = duration_s
        self.sizes_bytes: Final = sizes_bytes

    def fields(self) -> tuple[object, ...]:
        return (self.duration_s, self.sizes_bytes, self.reads, self.prefer)

    def size_bytes(self, output: int) -> int:
        """Return the hint for one output; there has to be some."""
        return self.sizes_bytes[min(output, len(self.sizes_bytes) - 1)]


_NO_HINTS: Final = Hints(-1.0, ())


@final
class TaskOptions(Record):
    """What a task asks for; shared by many tasks of a part.

    Attributes:
        cpus: cores it occupies, >= 0, fractions allowed.
        memory_bytes: 0 for no wish.
        retries: further attempts after an error of its own, >= 0.
        timeout_s: how long one attempt may run, 0 for ever.
        tags: ``key=value`` words that the node must have.
        python: the minor version ("3.11") that the node must run, "" for any.
        python_min: if not "", every version from this one on will do; only older leaders go by `python` then.
        disk_bytes: what it may write into its folder, 0 for the node's own limit.
        replicas: on how many nodes its large outputs are kept while the job runs, >= 1.
        environment: what its executor has besides the node's Python, packed; b"" for nothing. Equal bytes
            mean equal environments.
        resources: what it holds alone while it runs.
        is_process: whether `PROCESS_TAG` is among its tags.
        is_speculative: whether a second copy may run beside an attempt that is slow.
        crashes_max: how many executors may die of it before it fails, 0 for the mesh's default.
        signer: id of the key that signed it, "" for none; it only guides placement.
        level: the lowest feature level (`swarm.wire.levels`) that its code and arguments need.
        validation: when its results count, None for the first one.
        pin: b"" for none, or the id of a node followed by its `instance`, if that is known. The task then
            starts at most once, in that process of that node, and fails when the node is lost. Releases
            before 0.4 ignore this, so such a task also has the node's ``id=`` tag.
        tolerated: the positions of the inputs that may have failed; see `swarm.wire.failed_inputs`.
        hints: on their way from a client's options into a `TaskSpec`. They travel with the task, so options
            that were decoded have none, and tasks that differ only in hints are of one kind.
        reuse_s: for how long its result may be reused, even if it used the network; -1 if the user has not
            said. Only the client's planner reads it, so it does not travel.
    """

    __slots__ = (
        "cpus",
        "crashes_max",
        "disk_bytes",
        "environment",
        "hints",
        "is_process",
        "is_speculative",
        "level",
        "memory_bytes",
        "pin",
        "python",
        "python_min",
        "replicas",
        "resources",
        "retries",
        "reuse_s",
        "signer",
        "tags",
        "timeout_s",
        "tolerated",
        "validation",
    )

    def __init__(
        self,
        cpus: float = 1.0,
        memory_bytes: int = 0,
        retries: int = 0,
        timeout_s: float = 0.0,
        tags: tuple[str, ...] = (),
        python: str = "",
        disk_bytes: int = 0,
        replicas: int = 1,
        environment: bytes = b"",
        resources: Resources = (),
        is_speculative: bool = False,
        crashes_max: int = 0,
        hints: Hints | None = None,
        validation: Validation | None = None,
        signer: str = "",
        level: int = 1,
        python_min: str = "",
        pin: bytes = b"",
        tolerated: tuple[int, ...] = (),
        reuse_s: float = -1.0,
    ) -> None:
        self.reuse_s: Final = reuse_s
        self.tolerated: Final = tolerated
        self.pin: Final = pin
        self.level: Final = level
        self.hints: Final = hints
        self.validation: Final = validation
        self.signer: Final = signer
        self.cpus: Final = cpus
        self.memory_bytes: Final = memory_bytes
        self.retries: Final = retries
        self.timeout_s: Final = timeout_s
        self.tags: Final = tags
        self.is_process: Final = PROCESS_TAG in tags
        self.python: Final = python
        self.python_min: Final = python_min
        self.disk_bytes: Final = disk_bytes
        self.replicas: Final = replicas
        self.environment: Final = environment
        self.resources: Final = resources
        self.is_speculative: Final = is_speculative
        self.crashes_max: Final = crashes_max

    def fields(self) -> tuple[object, ...]:
        return (
            self.cpus,
            self.memory_bytes,
            self.retries,
            self.timeout_s,
            self.tags,
            self.python,
            self.disk_bytes,
            self.replicas,
            self.environment,
            self.resources,
            self.is_speculative,
            self.crashes_max,
            self.validation,
            self.signer,
            self.level,
            self.python_min,
            self.pin,
            self.tolerated,
            self.reuse_s,  # these two stay the last
            self.hints,
        )

    def python_need(self) -> str:
        """Return the Pythons that may run it as a user writes them: "", "3.12" or "3.12+"."""
        return f"{self.python_min}+" if self.python_min else self.python

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        fields = list(self.fields()[:-2])
        whole = whole_units(self.resources)
        fields[9] = resource_words(whole)
        fields.insert(15, [] if whole == self.resources else resource_words(self.resources))
        fields[18] = list(self.tolerated)
        fields[14] = self.level > 1
        tags = [*self.tags, f"{LEVEL_TAG}{self.level}"] if self.level > 2 else list(self.tags)
        if self.validation is not None:
            tags.append(VALIDATION_TAG)
            fields[12] = list(self.validation)
        fields[4] = tags
        while len(fields) > 9 and not fields[-1]:  # what later releases added is left out unless it is used
            fields.pop()
        return fields


@final
class TaskSpec(Record):
    """One task of a part; attributes as in the layout at the top, with references resolved.

    Attributes:
        function: index of the DATA task with the callable, -1 for none.
        inputs: flat list task, output, task, output …
        hints: None for none; those of `options` unless others are given.
        signature: see `swarm.wire.signed_work`; b"" for unsigned work.
    """

    __slots__ = (
        "function",
        "hints",
        "inputs",
        "is_kept",
        "kind",
        "name",
        "options",
        "output_count",
        "payload",
        "signature",
    )

    def __init__(
        self,
        kind: int,
        name: str,
        function: int,
        payload: bytes,
        inputs: list[int],
        output_count: int,
        options: TaskOptions,
        is_kept: bool,
        hints: Hints | None = None,
        signature: bytes = b"",
    ) -> None:
        self.hints: Final = options.hints if hints is None else hints
        self.kind: Final = kind
        self.name: Final = name
        self.function: Final = function
        self.payload: Final = payload
        self.inputs: Final = inputs
        self.output_count: Final = output_count
        self.options: Final = options
        self.is_kept: Final = is_kept
        self.signature: Final = signature

    def fields(self) -> tuple[object, ...]:
        return (
            self.kind,
            self.name,
            self.function,
            self.payload,
            self.inputs,
            self.output_count,
            self.options,
            self.is_kept,
            self.hints,
            self.signature,
        )


@final
class JobPart(Record):
    """A decoded part: `tasks[i]` is task `first_task + i` of the job; `checkpoint` is that in its meta.

    `blob` is what it was decoded from, b"" for a part that was built.
    """

    __slots__ = ("blob", "checkpoint", "first_task", "meta", "tasks")

    def __init__(
        self, first_task: int, meta: dict[str, object], tasks: list[TaskSpec], blob: bytes = b""
    ) -> None:
        self.blob: Final = blob
        self.first_task: Final = first_task
        self.meta: Final = meta
        self.tasks: Final = tasks
        packed = meta.get("checkpoint")
        self.checkpoint: Final[Checkpoint | None] = (
            checkpoint_untrusted(packed) if isinstance(packed, bytes) else None
        )

    def stored_objects(self) -> list[tuple[int, int, Output]]:
        """Return (task, output, object) of what is in the store of every node that keeps this part."""
        return [] if self.meta.get(LENT) is True else self._large_objects()

    def lent_tasks(self) -> list[int]:
        """Return the tasks whose large data the client has put on some node, and can send again."""
        return [task for task, _, _ in self._large_objects()] if self.meta.get(LENT) is True else []

    def upload_count(self) -> int:
        """Return how many of its tasks stand for objects that a client has uploaded, lent or not."""
        return len(self._large_objects())

    def _large_objects(self) -> list[tuple[int, int, Output]]:
        found: list[tuple[int, int, Output]] = []
        for index, task in enumerate(self.tasks):
            if task.kind == KIND_DATA:
                found.append((self.first_task + index, 0, data_output_untrusted(task.payload)))
        if self.checkpoint is not None:
            found.extend(self.checkpoint.brought())
        return [entry for entry in found if entry[2].data is None]

    def fields(self) -> tuple[object, ...]:
        return (self.first_task, self.meta, self.tasks)

    def to_wire(self) -> bytes:
        """Return the layout described at the top of this module."""
        options: dict[TaskOptions, int] = {}
        names: dict[str, int] = {}
        tasks: list[object] = []
        last: TaskOptions | None = None
        option = 0
        for task in self.tasks:
            name = names.setdefault(task.name, len(names))
            if task.options is not last:  # hashing them costs as much as the rest of a row
                last = task.options
                option = options.setdefault(task.options, len(options))
            function = task.function + 1
            row: list[object] = [
                KIND_FOREIGN if task.kind == KIND_GROUP else task.kind,
                name,
                function,
                task.payload,
                task.inputs,
                task.output_count,
                option,
                task.is_kept,
            ]
            if task.signature or task.hints is not None:
                hints = task.hints or _NO_HINTS
                more: list[object] = [hints.duration_s, hints.sizes_bytes, task.signature, hints.reads]
                more.append(hints.prefer)
                row.extend(more[: 5 if hints.prefer else 4 if hints.reads else 3 if task.signature else 2])
            tasks.append(row)
        return pack(
            [FORMAT, self.first_task, self.meta, [option.to_wire() for option in options], list(names), tasks]
        )


@final
class PartRows:
    """Decodes single tasks of a part that `job_part_untrusted` has accepted."""

    def __init__(self, blob: bytes) -> None:
        head, starts = split_rows(blob, 5)
        body = Body(head[1:])
        self._first_task: Final = body.take_int()
        body.take_any()
        self._options: Final = [options_untrusted(item) for item in body.take_list()]
        self._blob: Final = blob
        self._starts: Final = array("I", starts)
        self._name_starts: Final = array("I", split_rows(blob, 4)[1])  # a million names would take 60 MB

    def spec(self, index: int) -> TaskSpec:
        """Return the task of the part that has this index in its job."""
        row = self._item(self._starts, index - self._first_task)
        name: str = self._item(self._name_starts, row[1])
        if len(row) == _PLAIN_FIELDS and row[0] != KIND_FOREIGN:  # checking it again takes most of the time
            kind, _, function, payload, inputs, output_count, option, is_kept = row
            options = self._options[option]
            return TaskSpec(kind, name, function - 1, payload, inputs, output_count, options, is_kept)
        row[1] = 0
        return _task_untrusted(row, index, [name], self._options)

    def _item(self, starts: array[int], position: int) -> Any:
        return unpack_untrusted(self._blob[starts[position] : starts[position + 1]])


def digest_of_task(spec: TaskSpec) -> bytes:
    """Return the digest by which two tasks are known to ask for the same work.

    Equal numbers in it (of the function, of inputs) mean the same tasks only as long as all tasks before
    are equal. Whether the result is kept does not count.
    """
    options = spec.options
    wishes: list[object] = [
        float(options.cpus),
        options.memory_bytes,
        options.retries,
        float(options.timeout_s),
        list(options.tags),
        options.python,
        options.disk_bytes,
        options.replicas,
        options.environment,
    ]
    if options.resources:
        wishes.append(resource_words(whole_units(options.resources)))
    if options.validation is not None:
        wishes.append(list(options.validation))
    if options.tolerated:
        wishes.append(list(options.tolerated))
    what: list[object] = [spec.kind, spec.name, spec.function, spec.payload, spec.inputs, spec.output_count]
    return digest_of(pack([*what, *wishes]))


def has_record(spec: TaskSpec) -> bool:
    """Return whether the last output of a task is its `RECORD`, which differs from node to node."""
    return spec.kind == KIND_PROGRAM and spec.payload.endswith(_RECORD_ENDING)


def without_record(spec: TaskSpec, outputs: list[Output]) -> list[Output]:
    """Return the results among the outputs of a task."""
    return outputs[:-1] if has_record(spec) else outputs


def data_payload(output: Output) -> bytes:
    """Return the payload of a DATA task; without data its bytes were put into the object store before."""
    return pack(output.to_wire())


def data_output_untrusted(payload: bytes) -> Output:
    """Return the object that a DATA task stands for.

    Raises:
        DecodeError: `payload` is not one of a DATA task.
    """
    fields = unpack_untrusted(payload)
    if not isinstance(fields, list):
        raise DecodeError("the payload of a data task is an array")
    return output_untrusted(fields[:4])


def job_part_untrusted(blob: bytes) -> JobPart:
    """Return the part in `blob`, checked whole: references, ranges, and no task before its inputs.

    Raises:
        DecodeError: says which task is wrong and why.
    """
    fields = unpack_untrusted(blob)
    if not isinstance(fields, list):
        raise DecodeError("a job part is an array")
    body = Body(fields)
    if body.take_int() != FORMAT:
        raise DecodeError(f"a job part of another format than {FORMAT}")
    first_task = body.take_int()
    meta = body.take_map()
    options = [options_untrusted(item) for item in body.take_list()]
    names: list[str] = []
    for name in body.take_list():
        if not isinstance(name, str):
            raise DecodeError("names of tasks are text")
        names.append(name)
    rows = body.take_list()
    most = TASKS_MAX if len(rows) > TASKS_MAX else INDEX_MAX - 1
    if first_task + len(rows) > most:
        raise DecodeError(f"a job has at most {most} tasks, this one {first_task + len(rows)}")
    WORK.units += len(rows)
    tasks: list[TaskSpec] = []
    for row in rows:
        task = _task_untrusted(row, first_task + len(tasks), names, options)
        _check_inputs(task, tasks, first_task)
        tasks.append(task)
    return JobPart(first_task, meta, tasks, blob)


def _check_inputs(task: TaskSpec, tasks: list[TaskSpec], first_task: int) -> None:
    """Check that the outputs which a task takes from its own part exist."""
    inputs = task.inputs
    for position in range(0, len(inputs), 2):
        source, output = inputs[position] - first_task, inputs[position + 1]
        if source >= 0 and output >= tasks[source].output_count:
            index = first_task + len(tasks)
            raise DecodeError(
                f"task {index} needs output {output} of task {first_task + source}, which has none of it"
            )


def options_untrusted(item: object) -> TaskOptions:
    """Return the options that `TaskOptions.to_wire` wrote; raises DecodeError."""
    if not isinstance(item, list):
        raise DecodeError("options are an array")
    body = Body(item)
    cpus = body.take_number()
    memory_bytes, retries = body.take_int(), body.take_int()
    timeout_s = body.take_number()
    tags: list[str] = []
    for tag in body.take_list():
        if not isinstance(tag, str):
            raise DecodeError("tags are text")
        tags.append(tag)
    if cpus < 0 or timeout_s < 0:
        raise DecodeError(f"cpus and timeout_s are at least 0, not {cpus} and {timeout_s}")
    python = body.take_text()
    disk_bytes = body.take_int() if body.has_more() else 0
    replicas = body.take_int() if body.has_more() else 1
    environment = body.take_bytes() if body.has_more() else b""
    resources = resources_untrusted(body.take_list()) if body.has_more() else ()
    is_speculative = body.take_bool() if body.has_more() else False
    crashes_max = body.take_index() if body.has_more() else 0
    rules = body.take_any() if body.has_more() else None
    validation = None if rules is None else validation_untrusted(body_of(rules))
    signer = body.take_text() if body.has_more() else ""
    level = 2 if body.has_more() and body.take_bool() else 1
    if body.has_more():
        resources = resources_untrusted(body.take_list()) or resources
    for word in [word for word in tags if word.startswith(LEVEL_TAG)]:
        digits = word[len(LEVEL_TAG) :]
        if digits.isdecimal() and len(digits) < 5:
            level = max(level, int(digits))
            tags.remove(word)
    if replicas < 1:
        raise DecodeError(f"outputs are kept on at least one node, not {replicas}")
    words = tuple([tag for tag in tags if validation is None or tag != VALIDATION_TAG])
    return TaskOptions(
        cpus,
        memory_bytes,
        retries,
        timeout_s,
        words,
        python,
        disk_bytes,
        replicas,
        environment,
        resources,
        is_speculative,
        crashes_max,
        validation=validation,
        signer=signer,
        level=level,
        python_min=body.take_text() if body.has_more() else "",
        pin=body.take_bytes() if body.has_more() else b"",
        tolerated=tuple(body.take_indexes()) if body.has_more() else (),
    )


def _task_untrusted(row: object, index: int, names: list[str], options: list[TaskOptions]) -> TaskSpec:
    if not isinstance(row, list):
        raise DecodeError(f"task {index} is not an array")
    body = Body(row)
    kind, name, function = body.take_int(), body.take_int(), body.take_int() - 1
    payload = body.take_bytes()
    numbers = body.take_list()
    for number in numbers:
        if not isinstance(number, int) or number < 0:
            raise DecodeError(f"task {index} has an input that is no count")
    inputs = cast("list[int]", numbers)
    output_count, option = body.take_int(), body.take_int()
    is_kept = body.take_bool()
    if not KIND_DATA <= kind <= KIND_FOREIGN:
        raise DecodeError(f"task {index} has the unknown kind {kind}")
    if name >= len(names) or option >= len(options):
        raise DecodeError(f"task {index} names a name or an option that is not in the part")
    if output_count < 1 or len(inputs) % 2 or function >= index:
        raise DecodeError(f"task {index} has no output, half an input, or a function that comes later")
    if (kind == KIND_PYTHON) != (function >= 0):
        raise DecodeError(f"task {index} has a function and is not of kind Python, or the reverse")
    for position in range(0, len(inputs), 2):
        if inputs[position] >= index:
            raise DecodeError(f"task {index} needs task {inputs[position]}, which does not come before it")
    if kind != KIND_PYTHON:
        kind = KIND_GROUP if kind == KIND_FOREIGN and GROUP_TAG in options[option].tags else kind
        _check_unrun(index, kind, payload, len(inputs), output_count)
    hints = _hints_untrusted(body) if body.has_more() else None
    signature = body.take_bytes() if body.has_more() else b""
    if body.has_more():
        hints = _with_places_untrusted(hints or _NO_HINTS, body)
    return TaskSpec(
        kind, names[name], function, payload, inputs, output_count, options[option], is_kept, hints, signature
    )


def _check_unrun(index: int, kind: int, payload: bytes, input_count: int, output_count: int) -> None:
    """Check data and groups."""
    if kind == KIND_DATA:
        if input_count or output_count != 1:
            raise DecodeError(f"task {index} is data, which has no input and one output")
        data_output_untrusted(payload)
    elif kind == KIND_GROUP and (not input_count or output_count > GROUP_OUTPUTS_MAX):
        raise DecodeError(f"task {index} is a group without members, or of {output_count} slices")


def _with_places_untrusted(hints: Hints, row: Body) -> Hints:
    bodies = [body_of(item) for item in row.take_list()[:READS_MAX]]
    reads = [(body.take_text(), body.take_int(), body.take_int()) for body in bodies]
    return Hints(hints.duration_s, hints.sizes_bytes, tuple(reads), row.take_text() if row.has_more() else "")


def _hints_untrusted(body: Body) -> Hints | None:
    duration_s = body.take_number()
    sizes = body.take_ints()
    if duration_s > HINT_MAX_S:
        raise DecodeError(f"a task is expected to take {HINT_MAX_S:g} s at most, not {duration_s}")
    return Hints(duration_s, tuple(sizes)) if sizes or duration_s != _NO_HINTS.duration_s else None
