"""Decides, for each task of a graph or map that has not been sent, whether an earlier run still counts.

A run counts if it has the task's key (`swarm.client.jobs.building.task_keys`), and all in its record is
unchanged. It is then *offered*: the leader gets it as a success of the new task, with the digests of the
inputs that it had. The leader accepts a success only if those are the digests of the inputs' winners (promise
P3). So a task whose inputs run again is reused if they come out equal, and runs otherwise. Mokhov, Mitchell
and Peyton Jones call these constructive traces and early cutoff ("Build Systems à la Carte", 2018).

A task is *open* if it runs, or depends on one that does. An offer is withdrawn if an open task or the user
may need its result and no node has that: the leader would compute it again, perhaps with another outcome,
after the client has seen results that were built on the old one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.client.jobs.building.task_keys import LABEL_SIZE
from swarm.wire.facts import REUSED, Completion, Output, digest_of_inputs
from swarm.wire.job_part import TaskSpec, data_output_untrusted
from swarm.wire.layer_views import LayerIndex, condition_of
from swarm.wire.messages import KIND_DATA, KIND_GROUP
from swarm.wire.stacks import bulk_of, freed_size, is_freed
from swarm.wire.step_outputs import has_step_outputs
from swarm.workspace.folders.library_caches import is_disposable

if TYPE_CHECKING:
    from swarm.client.reuse.earlier_runs import EarlierRuns, Run
    from swarm.client.reuse.record_check import RecordCheck
    from swarm.workspace.steps.dependencies import Dependencies

OTHER_KEY: Final = "their code, arguments or edges have changed"


class Graph(NamedTuple):
    """What the planner knows of a job.

    Attributes:
        specs, keys: of its tasks.
        wanted: the tasks whose results the user gets.
        forced: those that run in any case, unless an earlier attempt of this script has run them.
        is_asked: False if only tasks with the option `reuse` may take the results of other submissions.
        difference: says how the task with a key differs from its namesake in a job.
        outdated: why the earlier runs of some tasks do not count, if only the caller can tell.
    """

    specs: list[TaskSpec]
    keys: list[bytes]
    wanted: Collection[int]
    forced: Collection[int]
    is_asked: bool = True
    difference: Callable[[bytes, str], str] = lambda _key, _job: OTHER_KEY
    outdated: Mapping[int, str] = {}


class _Offer(NamedTuple):
    run: Run
    condition: bytes


@final
class Plan:
    """The outcome for one graph.

    Args:
        earlier: has read the runs for the graph's keys.
        check: of their records.

    Attributes:
        reasons: why each task without an offer runs; "" if it has not succeeded before.
        open: the tasks that run, and those that depend on them.
    """

    def __init__(self, graph: Graph, earlier: EarlierRuns, check: RecordCheck) -> None:
        self.reasons: Final[dict[int, str]] = {}
        self.open: Final = set[int]()
        self._graph = graph
        self._earlier = earlier
        self._check = check
        self._layers: dict[int, int] = {}  # of each task as bits, the offered ancestors that write files
        self._index = LayerIndex()  # of their layers
        self._writers = 0
        self._groups: dict[int, tuple[set[int], int]] = {}  # their members, and the layers behind those
        self._group_digests: dict[tuple[int, int], bytes | None] = {}  # by group and earlier job
        self._views: dict[tuple[int, int], tuple[str, bytes]] = {}  # by record and layers
        self._has_layers = earlier.has_layers
        self._offers: dict[int, _Offer] = {}
        self._data: dict[int, bytes] = {}
        self._producers: dict[int, set[int]] = {}  # of each task that is no data, with groups resolved
        for index, spec in enumerate(graph.specs):
            if spec.kind == KIND_DATA:
                self._data[index] = data_output_untrusted(spec.payload).digest
            elif spec.kind == KIND_GROUP:
                self._groups[index] = self._producers_of(spec)
            else:
                self._producers[index], self._layers[index] = self._producers_of(spec)
                self._match(index, spec)

    def settle(self, is_stored: Callable[[list[Output]], bool]) -> dict[int, list[Output]]:
        """Withdraw the offers whose results are needed and not stored; return the other needed results."""
        while True:
            self._find_open()
            count = len(self._offers)
            writers = [
                index for index, offer in self._offers.items() if has_step_outputs(offer.run.task.outputs)
            ]
            needed = {*self._graph.wanted, *writers}
            # Of each task that may run and of the user, the layers that are sure to be reused.
            closed = self._writers & ~sum([1 << index for index in writers if index in self.open])
            readers = {closed: None}
            for index in reversed(self._producers):
                if (
                    index in self._offers
                    and index in needed
                    and not self._is_there(index, readers, is_stored)
                ):
                    self._withdraw(index, "their results are needed and no longer stored")
                    self.open.add(index)
                if index in self.open:
                    readers[self._layers[index] & closed] = None
                needed |= self._needs_of(index)
            if len(self._offers) == count:
                return {index: self._offers[index].run.task.outputs for index in needed & self._offers.keys()}

    def reports(self) -> list[tuple[int, bytes]]:
        """Return the offered tasks that have reported to the script, each with `Dependencies.report`."""
        reports = {index: offer.run.task.dependencies.report for index, offer in self._offers.items()}
        return [(index, report) for index, report in reports.items() if report]

    def offered(self, index: int) -> list[Output]:
        """Return the outputs that are offered for a task, if any."""
        return self._offers[index].run.task.outputs if index in self._offers else []

    def take_offers(self, tasks: Sequence[int]) -> list[Completion]:
        """Return the successes for the leader, given its numbers of the tasks.

        No later graph gets their runs.
        """
        completions = []
        for index, (run, condition) in self._offers.items():
            self._earlier.taken.add(run.task.origin)
            outputs = run.task.reused_outputs()
            completions.append(Completion(tasks[index], 1, REUSED, condition, 0.0, outputs, None))
        return completions

    def _is_there(
        self, index: int, readers: dict[int, None], is_stored: Callable[[list[Output]], bool]
    ) -> bool:
        """Return whether an offer has all that is needed of it, given the sets of layers that may be read.

        Its layer may have been freed. Then it is taken from a cache, or else has to be hidden in those sets.
        """
        offer = self._offers[index]
        outputs = offer.run.task.outputs
        if not has_step_outputs(outputs) or not is_freed(layer := outputs[-2]):
            return is_stored(outputs)
        cached = Output(layer.digest, freed_size(layer.data), layer.encoding, None, (), layer.record)
        bulk = bulk_of(outputs)
        is_hidden = index not in self.open and all(
            self._index.hides(index, bulk, layers & self._writers)
            for layers in reversed(readers)
            if layers >> index & 1
        )
        if is_hidden:
            return is_stored(outputs)
        task = offer.run.task._replace(outputs=[*outputs[:-2], cached, outputs[-1]])
        self._offers[index] = offer._replace(run=offer.run._replace(task=task))
        return is_stored(task.outputs)

    def _producers_of(self, spec: TaskSpec) -> tuple[set[int], int]:
        """Return the tasks that a task or group needs, and the layers that they pass on."""
        direct = {source for source in spec.inputs[::2] if source not in self._data}
        groups = [self._groups[source] for source in direct if source in self._groups]
        if len(groups) == len(direct) == 1:
            return groups[0]
        layers = 0
        for source in direct:
            layers |= self._groups[source][1] if source in self._groups else self._layers[source]
            if source in self._offers and has_step_outputs(self._offers[source].run.task.outputs):
                layers |= self._writers & 1 << source
        return {source for source in direct if source not in self._groups}.union(
            *[members for members, _ in groups]
        ), layers

    def _match(self, index: int, spec: TaskSpec) -> None:
        """Offer the latest run that counts for a task, or note why the latest does not."""
        producers = self._producers[index]
        if not self.open.isdisjoint(producers):
            self.open.add(index)
        reasons = []
        for run in self._earlier.untaken(self._graph.keys[index]):
            offer = self._offer_of(index, spec, run)
            if isinstance(offer, _Offer):
                self._offers[index] = offer
                if written := run.task.written():
                    self._index.put(index, written)
                    self._writers |= 1 << index
                return
            reasons.append(offer)
        if not reasons and spec.name in self._earlier.names:
            reasons.append(self._graph.difference(self._graph.keys[index], self._earlier.names[spec.name]))
        self.reasons[index] = reasons[0] if reasons else ""
        self.open.add(index)

    def _offer_of(self, index: int, spec: TaskSpec, run: Run) -> _Offer | str:
        """Return the offer of a run for a task with its key, or why it does not count."""
        if index in self._graph.forced and not run.is_own:
            return "you asked to rerun them"
        if not run.is_own and (why := self._why_forbidden(spec.options.reuse_s, run)):
            return why
        if (inputs_digest := self._inputs_digest(spec, run)) is None:
            return "their inputs have changed"
        if change := self._check.change_of(spec, run) or self._graph.outdated.get(index):
            return change
        record = run.task.dependencies
        if not (self._has_layers or record.files or record.inherited or record.listed):
            return _Offer(run, inputs_digest)  # it has used no file
        if (case := (id(record), self._layers[index])) not in self._views:  # many tasks share one record
            self._views[case] = self._compare_views(record, self._layers[index])
        change, condition = self._views[case]
        return change if change and index not in self.open else _Offer(run, inputs_digest + condition)

    def _compare_views(self, record: Dependencies, layers: int) -> tuple[str, bytes]:
        """Return how some layers differ from those that a run has seen, and the end of its condition."""
        start, wanted = self._check.views_of(record)
        watched = record.watched()
        if differences := self._index.view_of(watched, start, layers).items() ^ wanted.items():
            change = record.change_at(min(differences)[0].decode(errors="replace"))
            return change, condition_of(b"", watched, start, wanted)
        return "", condition_of(b"", watched, start, wanted) if self._has_layers else b""

    def _why_forbidden(self, reuse_s: float, run: Run) -> str:
        """Return how a task's option `reuse` rules a run out, else ""."""
        if reuse_s < 0:
            return "" if self._graph.is_asked or run.is_retried else "you have not asked to reuse them"
        if not reuse_s:
            return "they have reuse=False"
        return "their results are too old" if self._earlier.age_s(run) > reuse_s else ""

    def _inputs_digest(self, spec: TaskSpec, run: Run) -> bytes | None:
        """Return the digest of the inputs that a run had, as those of a new task; None if it cannot get them.

        Data counts in the key, so its present digest stands for the earlier one.
        """
        digests = []
        had = {output.digest for output in run.task.inputs}
        for source, number in zip(spec.inputs[::2], spec.inputs[1::2], strict=True):
            if source in self._data:
                digest: bytes | None = self._data[source]
            elif self._graph.specs[source].kind == KIND_GROUP:
                if (case := (source, id(run.graph))) not in self._group_digests:
                    self._group_digests[case] = self._group_digest(source, run)
                digest = self._group_digests[case]
            else:
                digest = self._result_digest(source, number, run)
            if digest is None or not (source in self._data or digest in had):
                return None
            digests.append(digest)
        return digest_of_inputs(digests)

    def _group_digest(self, group: int, run: Run) -> bytes | None:
        inputs = self._graph.specs[group].inputs
        members = [
            self._data.get(source) or self._result_digest(source, number, run)
            for source, number in zip(inputs[::2], inputs[1::2], strict=True)
        ]
        return None if None in members else digest_of_inputs(list(filter(None, members)))

    def _result_digest(self, source: int, number: int, run: Run) -> bytes | None:
        """Return the digest that an output had in the job of a run; None if another one is offered for it."""
        before = run.graph.get(self._graph.keys[source][:LABEL_SIZE])
        if before is None or number >= len(before.outputs):
            return None
        digest = before.outputs[number].digest
        offer = self._offers.get(source)
        return digest if offer is None or offer.run.task.outputs[number].digest == digest else None

    def _find_open(self) -> None:
        for index, producers in self._producers.items():
            if index not in self._offers:
                self.open.add(index)
            elif not self.open.isdisjoint(producers):
                self.open.add(index)
                # These were checked before the tasks that run now could change them.
                used = self._offers[index].run.task.dependencies.outside_data()
                if outside := [name for name in used if not is_disposable(name.removeprefix("~/"))]:
                    self._withdraw(index, f"a task before them may change {min(outside)!r}")

    def _needs_of(self, index: int) -> set[int]:
        """Return the tasks whose offered results a task may need."""
        if index not in self.open:
            return set()
        producers = self._producers[index]
        uncertain = producers & self.open
        # Without files, an offer with one open input fails only if that input runs.
        is_decided_by_one = index in self._offers and len(uncertain) == 1 and not self._has_layers
        return producers - uncertain if is_decided_by_one else producers

    def _withdraw(self, index: int, why: str) -> None:
        del self._offers[index]
        self._writers &= ~(1 << index)
        self.reasons[index] = why
