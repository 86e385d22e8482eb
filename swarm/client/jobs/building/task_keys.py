"""Keys that say what the tasks of a submitted script do, and are equal on any node, in any Python and folder.

A key covers a task's name, code and arguments, and the keys of the tasks that it needs. It does not depend on
the numbers of tasks. What has no stable digest counts by its bytes, so in doubt keys differ. In a session,
keys also cover options, environment and workspace. In a graph, only the digest of the whole does, since
`swarm.client.reuse` compares these itself.

The key of a graph's task is an *identity*: a label, which follows from its name, and then a digest that has
only the labels of the tasks that it needs. So an edit changes no other task's key, and the contents of inputs
decide.
"""

from __future__ import annotations

import functools
import math
import os
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.specs.options import changed
from swarm.client.specs.parts import Arguments, Data, Inputs, PendingTask, Sources
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.submitter import SUBMITTER_VARIABLE
from swarm.exec.ipc.time_zones import RULE_VARIABLE
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE, PASSES_FILES_VARIABLE, PROGRAM_VARIABLE
from swarm.exec.runtime.listing_order import STEP_VARIABLE
from swarm.serialization.caching.stable_digests import AS_STORED, READABLE
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.serialization.sent_modules import imported
from swarm.serialization.serialize import (
    Reference,
    digest_by_name,
    split_folder,
    stable_digest,
    stable_fingerprints,
)
from swarm.serialization.stand_ins import Called
from swarm.state.script_state import packed_rules
from swarm.wire.codec import pack
from swarm.wire.facts import digest_of
from swarm.wire.fan_outs import TEMPLATE_TAG
from swarm.wire.job_part import KEYS_MAX, TaskOptions

if TYPE_CHECKING:
    from swarm.serialization.caching.repeated_values import RepeatedValues
    from swarm.serialization.similar_digests import SimilarDigests
    from swarm.workspace.manifest import Manifest

BROUGHT: Final = bytes(DIGEST_SIZE)
"""The key of a task that only brings a function, an argument or a package. It counts in its user's key."""
LABEL_SIZE: Final = DIGEST_SIZE // 2
_PARTS_MAX: Final = 1000
_PART_SIZE: Final = 4
_NAMES_MODULE: Final = imported.__module__.encode()
"""Is in each pickle that has something of the project's modules by its name."""
_OF_THE_NODE: Final = ("TZ", RULE_VARIABLE, SUBMITTER_VARIABLE, PROGRAM_VARIABLE)
"""Variables that describe where the script runs."""
_OF_THE_RELEASE: Final = (PASSES_FILES_VARIABLE, AS_SUBMITTED_VARIABLE)
"""Variables that do not count for a graph of functions; the keys of stored graphs leave them out."""


class _Call(NamedTuple):
    """The digests of a call's function and of its arguments, what follows those, and its `parts`."""

    of_function: bytes
    digest: bytes
    rest: tuple[object, ...]
    names: list[str]


class SimilarCalls(NamedTuple):
    """What the keys of the tasks of one form have in common (`call_forms`)."""

    keys: TaskKeys
    call: _Call
    digests: SimilarDigests
    files: bytes

    def gives_call(self, arguments: Arguments) -> bool:
        """Return whether some arguments have the digest of those that the form was made from."""
        labels = self.keys.labels_of(arguments.sources)
        return self.digests.of(arguments.args, arguments.kwargs, labels) == self.call.digest


@final
class TaskKeys:
    """The keys of one job.

    Attributes:
        by_task: the key of each task that was added.
        of_runs: in a graph, those of the tasks that run.
        has_reusable: whether the option `reuse` of one of these asks for an earlier result.
        parts: a digest of each function, class and variable in their keys, to tell the user what differs.
    """

    def __init__(self, job: Sources, is_graph: bool) -> None:
        self.by_task: Final[list[bytes]] = []
        self.of_runs: Final[list[bytes]] = []
        self.has_reusable = False
        self.parts: Final[dict[str, bytes]] = {}
        self._limited: Final = set[bytes]()
        self._job: Final = job
        self._is_graph: Final = is_graph
        self._settings: Final[list[bytes]] = []  # of a graph: each key, followed by what it leaves out
        self._counts: Final = Counter[bytes]()
        self._functions: Final[dict[bytes, tuple[bytes, list[str]]]] = {}
        self._names_by_call: Final[dict[bytes, list[str]]] = {}
        self._names_by_key: Final[dict[bytes, list[str]]] = {}
        self._options: Final[dict[TaskOptions, bytes]] = {}
        self._last_options: tuple[TaskOptions | None, bytes] = (None, b"")
        self._files: tuple[object, bytes] = (None, b"")
        self._last_call: _Call | None = None
        self._last_files = b""

    @property
    def limited(self) -> set[int]:
        """The tasks whose option `reuse` forbids it, or sets a time."""
        return (
            {task for task, key in enumerate(self.by_task) if key in self._limited}
            if self._limited
            else set()
        )

    def of_call(
        self,
        function: object,
        pickled: Data,
        args: object,
        kwargs: dict[str, Any],
        *more: object,
        repeated: RepeatedValues | None = None,
    ) -> bytes:
        """Return the digest of a function, its arguments and some settings; b"" if they have none."""
        is_called = self._is_graph and READABLE.get() != AS_STORED
        if pickled.key not in self._functions:
            folder = split_folder(pickled.data)[1]
            digest, names = self._digest((Called(function) if is_called else function, folder))
            self._functions[pickled.key] = (digest or pickled.key + self._of_modules, names)
        of_function, names = self._functions[pickled.key]
        # Without a dictionary, most calls are only tuples of atoms, which are digested in one step.
        digest, others = self._digest((args, tuple(kwargs.items()) if is_called else kwargs, *more), repeated)
        names = [*names, *others] if others else names
        self._last_call = _Call(of_function, digest, more, names) if digest and is_called else None
        if digest:
            self._names_by_call[of_function + digest] = names
        return of_function + digest if digest else b""

    def like_last(self, count: int, keywords: tuple[str, ...]) -> SimilarCalls | None:
        """Return what digests calls of the last task's form, None if that task has no stable digest.

        That many of their arguments are results of tasks, and the last of those have these keywords.
        """
        from swarm.serialization.similar_digests import SimilarDigests  # only large graphs need it

        call = self._last_call
        if call is None:
            return None
        fingerprints = stable_fingerprints(self._of_reference, self._is_graph)
        return SimilarCalls(
            self, call, SimilarDigests(fingerprints, count, keywords, call.rest), self._last_files
        )

    def of_similar(self, task: PendingTask, calls: SimilarCalls, arguments: Arguments) -> bytes:
        """Return the key of the next task, which has the form of `calls`."""
        labels = self.labels_of(arguments.sources)
        call = calls.call.of_function + calls.digests.of(arguments.args, arguments.kwargs, labels)
        return self._of_work(task, call, sorted(labels), calls.call.names, calls.files)

    def labels_of(self, sources: list[int]) -> list[bytes]:
        """Return what stands for the first outputs of some tasks in the keys of others."""
        return [self._of_source((source, 0)) for source in sources]

    def _digest(self, value: object, repeated: RepeatedValues | None = None) -> tuple[bytes, list[str]]:
        """Return the digest of a value, and the names of its `parts`."""
        named: dict[str, object] = {}
        digest = stable_digest(value, self._of_reference, self._is_graph, named, repeated)
        for name, part in named.items() if self._is_graph else ():
            if name not in self.parts and len(self.parts) < _PARTS_MAX:
                self.parts[name] = digest_by_name(part)[:_PART_SIZE]
        return digest, list(named)

    def difference(self, key: bytes, earlier: Mapping[str, bytes]) -> str:
        """Return one of a task's `parts` that was different in an earlier job, "" if none is known."""
        own = self._names_by_key.get(key[LABEL_SIZE:], ())
        names = [name for name in own if name in earlier and name in self.parts]
        return next((name for name in names if earlier[name] != self.parts[name]), "")

    def of_task(
        self, task: PendingTask, call: bytes, function: Data | None, inputs: Inputs | None, files: bytes
    ) -> bytes:
        """Return the key of the next task, given the results of :meth:`of_call` and :meth:`of_workspace`."""
        names = self._names_by_call.pop(call, [])
        sources = inputs.sources if inputs else []
        work: object = call or [
            function and function.key,
            task.payload,
            [self._of_source(source) for source in sources],
        ]
        if not call and function and self._of_modules:
            work = [work, self._of_modules]
        if call and (rules := packed_rules(task.payload)):
            work = [work, rules]
        needs = sorted([self._of_source(source) for source in sources if isinstance(source, tuple)])
        self._last_files = files
        return self._of_work(task, work, needs, names, files)

    def _of_work(
        self, task: PendingTask, work: object, needs: list[bytes], names: list[str], files: bytes
    ) -> bytes:
        demands: list[object] = [
            task.options.tags,
            task.options.validation and task.options.validation.quorum,
        ]
        if task.options.tolerated:
            demands.append(task.options.tolerated)
        digest = digest_of(pack([task.kind, task.name, task.output_count, work, needs, demands]))
        settings = self._of_options(task.options, has_own_workspace=bool(files)) + files
        if not self._is_graph:
            return self.numbered(digest + settings)
        key = self.numbered(task.name.encode())[:LABEL_SIZE] + digest[:LABEL_SIZE]
        self._settings.append(key + settings)
        if TEMPLATE_TAG not in task.options.tags:
            self.of_runs.append(key)
        self._names_by_key[key[LABEL_SIZE:]] = names  # a fan-out's items differ only in their labels
        self.has_reusable |= task.options.reuse_s > 0
        if 0 <= task.options.reuse_s < math.inf:
            self._limited.add(key)
        return key

    def of_workspace(self, version: Manifest, is_step: bool) -> bytes:
        """Return a digest of the files of a workspace that this process serves.

        It is random if tasks may fetch files from this process or send their writes to it, since no other
        attempt of the script can stand in for that.
        """
        from swarm.workspace.manifest import AHEAD, WITHHELD  # most programs have no workspace

        if version.header.is_in_place and not is_step:
            return os.urandom(DIGEST_SIZE)
        if self._files[0] is not version.entries:
            entries = sorted([pair for pair in version.entries.items() if pair[1].state not in WITHHELD])
            is_sent = all([one.state == AHEAD for _, one in entries if one.is_file and one.size])
            content = ascii([(name, one.is_file, one.data) for name, one in entries]).encode()
            self._files = (version.entries, digest_of(content) if is_sent else os.urandom(DIGEST_SIZE))
        return self._files[1]

    def numbered(self, digest: bytes) -> bytes:
        """Return the key of the next task with a digest: equal calls may have different results."""
        self._counts[digest] += 1
        return digest_of(b"%b%d" % (digest, self._counts[digest]))

    def of_graph(self, kept: list[int], *settings: object) -> bytes:
        """Return the digest of a whole graph. The order counts only for the tasks beyond `KEYS_MAX`."""
        results = sorted([self.by_task[task] for task in kept])
        return digest_of(pack([sorted(self._settings), self.by_task[KEYS_MAX:], results, *settings]))

    @functools.cached_property
    def _of_modules(self) -> bytes:
        """What counts besides a pickle, which has only the names of a module's functions."""
        if not self._is_graph:
            return b""
        from swarm.workspace.observations import digest_at  # few graphs need it

        return b"".join(map(digest_at, loaded_modules().values()))

    def _of_reference(self, reference: Reference) -> Any:
        inputs = Inputs(self._job)
        position = inputs.position_of(reference)
        return position, tuple([self._of_source(source) for source in inputs.sources])

    def _of_source(self, source: tuple[int, int] | Data) -> bytes:
        if not isinstance(source, tuple):
            return source.key + self._of_modules if _NAMES_MODULE in source.data else source.key
        key = self.by_task[source[0]]
        return b"%b%d" % (key[:LABEL_SIZE] if self._is_graph else key, source[1])

    def _of_options(self, options: TaskOptions, has_own_workspace: bool) -> bytes:
        if options is self._last_options[0]:  # hashing them costs as much as the rest of a key
            return self._last_options[1]
        if options not in self._options:
            given = described(options.environment)
            has_functions = self._is_graph and STEP_VARIABLE not in given.variables
            skipped = _OF_THE_NODE + _OF_THE_RELEASE if has_functions else _OF_THE_NODE
            variables = sorted([pair for pair in given.variables.items() if pair[0] not in skipped])
            workspace = b"" if has_own_workspace else given.workspace  # its name follows from its path
            environment = pack([variables, given.working_dir, given.modules, given.requirements, workspace])
            python = options.python_need()
            stable = changed(options, environment=environment, python=python, level=1, signer="")
            self._options[options] = digest_of(pack(stable.to_wire()))
        self._last_options = (options, self._options[options])
        return self._last_options[1]
