"""Lets the planner treat the items of fan-outs as ordinary tasks.

Only the leader learns which items there are. So the client expects those of an earlier run, gives them the
first slots (`swarm.wire.fan_outs`), and offers their results.
An offer for an item that never comes is void.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from swarm.client.jobs.building.task_keys import BROUGHT, LABEL_SIZE
from swarm.wire.facts import Output, digest_of
from swarm.wire.fan_outs import ROOT_MARK, TABLE, TEMPLATE_TAG, FanOuts, item_list_of
from swarm.wire.job_part import TaskOptions, TaskSpec, data_payload
from swarm.wire.messages import ENCODING_ITEMS, ENCODING_RAW, KIND_DATA, KIND_GROUP

if TYPE_CHECKING:
    from swarm.client.reuse.earlier_runs import EarlierRuns
    from swarm.client.reuse.planner import Plan

_NOTHING: Final = data_payload(Output(digest_of(b""), 0, ENCODING_RAW, b""))


@final
class ExpectedGraph:
    """The tasks of a job with the expected items in place of their templates, each behind its inputs.

    Args:
        specs, keys: of the job.
        splits: the outputs that some splits are expected to have, by task.

    Attributes:
        specs, keys: of these tasks, whose inputs are positions among them.
        tasks: the index that each has in the job.
        templates: the template of each item, and the index of any other task.
    """

    def __init__(self, specs: list[TaskSpec], keys: list[bytes], splits: dict[int, list[Output]]) -> None:
        self.specs = specs
        self.keys = keys
        self.tasks = self.templates = list(range(len(specs)))
        self._submitted = (specs, keys)
        self._splits = splits
        self._fan_outs = fan_outs = FanOuts()
        self._positions: dict[int, int] = {}
        for index, spec in enumerate(specs):
            if TEMPLATE_TAG in spec.options.tags:
                fan_outs.add(index, spec)
        if not fan_outs.templates:
            return
        fan_outs.first = len(specs)
        for root in set(fan_outs.roots.values()):
            if (split := specs[root].inputs[0]) in splits and (
                items := item_list_of(splits[split], b"")
            ).labels:
                fan_outs.lists[root] = items
        self.specs = []
        self.keys = []
        self.tasks = []
        for index, spec in enumerate(specs):
            self._add_static(index, spec, keys[index])
        self.templates = list(map(fan_outs.template_of, self.tasks))

    def own_keys(self) -> list[bytes]:
        """Return the keys that earlier runs may have."""
        pairs = zip(self.keys, self.specs, strict=True)
        return [key for key, spec in pairs if key != BROUGHT and spec.kind not in (KIND_DATA, KIND_GROUP)]

    def run_count(self) -> int:
        """Return how many tasks are neither data nor groups."""
        return sum([spec.kind not in (KIND_DATA, KIND_GROUP) for spec in self.specs])

    def roots(self) -> dict[int, bytes]:
        """Return the payloads that tell the leader of the expected items, by task."""
        return {root: ROOT_MARK + b"".join(items.identities) for root, items in self._fan_outs.lists.items()}

    def corrected(self, plan: Plan) -> ExpectedGraph | None:
        """Return another one if its plan reuses a split with other items than the expected ones."""
        offered = {split: plan.offered(self._positions[split]) for split in self._splits}
        others = {
            split: outputs
            for split, outputs in offered.items()
            if outputs and _digests(outputs) != _digests(self._splits[split])
        }
        return ExpectedGraph(*self._submitted, self._splits | others) if others else None

    def _add_static(self, index: int, spec: TaskSpec, key: bytes) -> None:
        fan_outs = self._fan_outs
        items = fan_outs.lists.get(fan_outs.roots.get(index, -1))
        if items is None:  # then a template stands for its unknown items, which run
            self._add(index, spec, spec.kind, spec.inputs, key)
        elif index not in fan_outs.joins:
            members = [fan_outs.index_of(spec.inputs[0], position) for position in range(len(items.labels))]
            self._add(index, spec, KIND_GROUP, [number for member in members for number in (member, 0)], key)
        else:
            self._add(
                index,
                TaskSpec(KIND_DATA, "", -1, _NOTHING, [], 1, TaskOptions(), False),
                KIND_DATA,
                [],
                BROUGHT,
            )
            for position in range(len(items.labels)):
                task = fan_outs.index_of(index, position)
                item = fan_outs.spec(task, is_planned=True)
                self._add(task, item, item.kind, item.inputs, fan_outs.key_of(task, key))

    def _add(self, index: int, spec: TaskSpec, kind: int, inputs: list[int], key: bytes) -> None:
        moved = list(inputs)
        moved[::2] = map(self._positions.__getitem__, inputs[::2])
        self._positions[index] = len(self.specs)
        self.specs.append(
            TaskSpec(kind, spec.name, -1, spec.payload, moved, spec.output_count, spec.options, spec.is_kept)
        )
        self.keys.append(key)
        self.tasks.append(index)


def latest_splits(specs: list[TaskSpec], keys: list[bytes], earlier: EarlierRuns) -> dict[int, list[Output]]:
    """Return the outputs of the latest run of each split of a job, also if its arguments were others."""
    roots = [spec for spec in specs if TEMPLATE_TAG in spec.options.tags and spec.payload == ROOT_MARK]
    by_label = {keys[root.inputs[0]][:LABEL_SIZE]: root.inputs[0] for root in roots}
    found: dict[int, list[Output]] = {}
    for key, runs in earlier.by_key.items() if roots else ():
        if runs and key[:LABEL_SIZE] in by_label and _has_table(runs[0].task.outputs):
            found.setdefault(by_label[key[:LABEL_SIZE]], runs[0].task.outputs)
    return found


def _has_table(outputs: list[Output]) -> bool:
    return len(outputs) > TABLE and outputs[TABLE].encoding == ENCODING_ITEMS and bool(outputs[TABLE].data)


def _digests(outputs: list[Output]) -> list[bytes]:
    return [output.digest for output in outputs]
