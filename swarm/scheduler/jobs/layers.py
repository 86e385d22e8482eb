"""Gives each step the layers of its ancestors, and finds those that no step can still need.

Most functions write no file, so a client adds no inputs for layers. Instead, a task's `Stack` follows from
the winners of its ancestors, and so is the same under every leader. It counts in P3 as one input, and is made
from the stacks of the task's parents. An order has only the layers that its node has not shown before.

A task gets edges to the few layers that matter to its placement, or for which it waits. They are appended to
its inputs, but are in neither its orders nor its digest. `swarm.wire.stacks` has the terms.
"""

from __future__ import annotations

import heapq
from itertools import islice
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import GATHERED, NodeId
from swarm.scheduler.jobs.task_graph import expected_inputs_digest, own_inputs, producers_of
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.jobs.task_table import TaskTable
from swarm.wire.facts import Output
from swarm.wire.fan_outs import FanOuts
from swarm.wire.job_part import TaskSpec
from swarm.wire.layer_views import Entries, LayerIndex, index_untrusted, is_met, positions_in
from swarm.wire.messages import ENCODING_STACK
from swarm.wire.orders import InputRef
from swarm.wire.stacks import Delivery, Stack, bulk_of, freed, is_freed, packed_stack, token_of
from swarm.wire.step_outputs import has_step_outputs

PLACED_BY_MAX: Final = 8
"""So many of the latest stored layers of a task count in its placement."""
BYTES_PER_EDGE: Final = 64
EDGES_MAX: Final = 100_000
"""A layer stays if finding its readers takes more edges than this, or than its bytes are worth."""
_EMPTY: Final = Stack()


@final
class _Layer:
    """That of a task's last winner; it stays while the task runs again.

    Attributes:
        number: of its output. The next one is its rest.
        hides: the layers that it makes hidden.
        readers: the tasks that have to be DONE before it is freed.
    """

    def __init__(self, task: int, height: int, outputs: list[Output]) -> None:
        self.number: Final = len(outputs) - 2
        self.digest: Final = outputs[-2].digest
        self.height: Final = height
        self.token: Final = token_of(task, height, outputs[-2])
        self.bulk: Final = bulk_of(outputs)
        self.hides: Final[list[int]] = []
        self.readers: list[int] = []


@final
class Layers:
    """Those of one job. Sets of them are bits, by the indexes of their tasks.

    Attributes:
        absent: those whose tasks run again.
        dropped: the task, output and holders of each layer that was freed; the scheduler tells the holders.
    """

    def __init__(self, fan_outs: FanOuts) -> None:
        self._fan_outs: Final = fan_outs
        self.absent = 0
        self.dropped: list[tuple[int, int, list[NodeId]]] = []
        self._layers: Final[dict[int, _Layer]] = {}
        self._index: Final = LayerIndex()
        self._all = 0
        self._stored = 0
        self._freed = 0
        self._unindexed = 0
        # None for one that has to be made anew. A DONE task without an entry has no layers.
        self._stacks: dict[int, Stack | None] = {}
        # The whole layers and the rests that a node's executors find, for tasks of one class and kind.
        self._shown: dict[tuple[NodeId, int, int], tuple[int, int]] = {}
        self._replaced: dict[int, bool] = {}  # whose readers are yet to be found
        self._awaiting: Final[dict[int, list[int]]] = {}  # by a reader, the layers that wait for it
        self._due: list[int] = []

    # Stacks

    def stack_of(self, tasks: TaskTable, task: Task) -> Stack:
        """Return the layers of a task whose producers have ended."""
        made: dict[int, Stack] = {}
        waiting = [task.index]
        while (stack := self._stacks.get(task.index)) is None:
            index = waiting[-1]
            parents = list(dict.fromkeys(own_inputs(tasks[index])[::2]))
            for parent in parents:
                known = self._stacks.get(parent, _EMPTY) if tasks.state_of(parent) == DONE else None
                if known is not None:
                    made[parent] = known
                elif parent not in made:
                    waiting.append(parent)
            if waiting[-1] == index:
                if index not in made:
                    made[index] = self._joined(parents, made)
                if waiting.pop() == task.index or tasks.state_of(index) == DONE:
                    self._stacks[index] = made[index]
        return stack

    def _joined(self, parents: list[int], stacks: dict[int, Stack]) -> Stack:
        largest = _EMPTY
        layers = 0
        hidden = 0
        for parent in parents:
            stack = stacks[parent]
            largest = stack if stack.layers > largest.layers else largest
            layers |= stack.layers
            hidden |= stack.hidden
            if parent in self._layers:
                layers |= 1 << parent
                for index in self._layers[parent].hides:
                    hidden |= 1 << index
        tokens = largest.tokens
        for index in positions_in(layers ^ largest.layers):
            tokens ^= int.from_bytes(self._layers[index].token)
        return largest if layers == largest.layers else Stack(layers, hidden, tokens)

    def forget_stack(self, task: Task) -> None:
        """Free the memory of a task's stack, or have it made anew."""
        if task.index in self._stacks:
            self._stacks[task.index] = None

    def note_group(self, group: Task) -> None:
        """Take that a group is DONE: it passes on the layers of its members."""
        self._stacks[group.index] = None

    def digest_for(self, tasks: TaskTable, task: Task, claimed: bytes) -> bytes | None:
        """Return `expected_inputs_digest` with a task's layers, in the form of `claimed` if that fits."""
        stack = self.stack_of(tasks, task)
        expected = expected_inputs_digest(tasks, task, [stack.digest()] if stack.layers else [])
        if claimed and claimed != expected:  # a stored success from beside release 0.9 counts each layer
            digests = [self._layers[index].digest for index in self._index.from_top(stack.layers)]
            if claimed == expected_inputs_digest(tasks, task, digests[::-1]):
                return claimed
        return expected

    def is_offer_valid(self, tasks: TaskTable, task: Task, condition: bytes) -> bool:
        """Return whether the inputs of a task, with its layers, meet the condition of an offered success."""
        if any([tasks.state_of(index) != DONE for index in own_inputs(task)[::2]]):  # it tolerates that
            return False
        layers = self.stack_of(tasks, task).layers if self._all else 0
        digest = expected_inputs_digest(tasks, task) or b""
        return not layers & self._unindexed and is_met(condition, digest, self._index, layers)

    # Winners

    def note_success(self, tasks: TaskTable, task: Task, outputs: list[Output], node: NodeId) -> None:
        """Take the winner of a task, before it is DONE, and the node on which it has just run, if any."""
        stack = self.stack_of(tasks, task)
        if node and stack.layers:
            key = (node, task.klass, task.spec.kind)
            whole, rests = self._shown.get(key, (0, 0))
            self._shown[key] = (whole | stack.layers & ~stack.hidden & ~self._freed, rests | stack.hidden)
        before = self._layers.get(task.index)
        names = self.add(task.index, stack.layers.bit_count(), outputs)
        layer = self._layers.get(task.index)
        if task.lost is not None and (before or layer):
            self._shown = {}
            if (before and before.token) != (layer and layer.token):
                self._stacks = dict.fromkeys(self._stacks)
        self._stacks[task.index] = stack
        if not stack.layers:
            del self._stacks[task.index]
        self._due.extend(self._awaiting.pop(task.index, []))
        if layer is None:
            return
        for index in self._with_bulk(names, stack.layers):
            if self._index.hides(index, self._layers[index].bulk, stack.layers | 1 << task.index):
                layer.hides.append(index)
        for index in self._with_bulk(names, self._all & (1 << task.index) - 1):
            self._replaced[index] = True
        if layer.bulk:  # a later task may have ended first
            self._replaced[task.index] = True

    def add(self, task: int, height: int, outputs: list[Output]) -> Entries:
        """Take the outputs of a task in place of any earlier ones; return the index of its layer."""
        bit = 1 << task
        if self._layers.pop(task, None) is not None:
            self._index.put(task, {})
            self._all ^= bit
            self.absent &= ~bit
            self._stored &= ~bit
            self._freed &= ~bit
            self._unindexed &= ~bit
        if not has_step_outputs(outputs) or not outputs[-2].size:
            return {}
        self._layers[task] = _Layer(task, height, outputs)
        self._all |= bit
        self._stored |= bit if outputs[-2].data is None else 0
        self._freed |= bit if is_freed(outputs[-2]) else 0
        index: Entries = {}
        try:
            index = index_untrusted(outputs[-2].record)
        except DecodeError:
            self._unindexed |= bit
        self._index.put(task, index, self._fan_outs.place_of(task))
        return index

    def _with_bulk(self, names: Entries, layers: int) -> list[int]:
        """Return those of some layers that count for some names, and have a bulk."""
        if not layers & (self._stored | self._freed):
            return []
        found = [index for name in names for index in self._index.history(name, layers)]
        return [index for index in dict.fromkeys(found) if self._layers[index].bulk]

    def note_lost(self, task: Task) -> None:
        """Take that a task runs again."""
        self.absent |= self._all & 1 << task.index

    # Orders

    def is_replaced(self, index: int) -> bool:
        """Return whether later tasks replace or remove all the bulk of a task's layer."""
        return index in self._layers and self._is_hidden(index, self._all)

    def _is_hidden(self, index: int, layers: int) -> bool:
        bulk = self._layers[index].bulk
        return len(bulk) > 0 and self._index.hides(index, bulk, layers)

    def _shown_as(self, stack: Stack) -> Stack:
        """Return a stack with all that is hidden in it: a freed layer may be so only by several branches."""
        hidden = stack.hidden
        for index in positions_in(stack.layers & self._freed & ~hidden):
            hidden |= 1 << index if self._is_hidden(index, stack.layers) else 0
        return Stack(stack.layers, hidden, stack.tokens)

    def lacking(self, tasks: TaskTable, task: Task) -> list[Task]:
        """Return the tasks that have to run again before a task has its layers."""
        stack = self._shown_as(self.stack_of(tasks, task))
        layers = stack.layers & (self.absent | self._freed & ~stack.hidden)
        return [tasks[index] for index in positions_in(layers)]

    def link(self, tasks: TaskTable, task: Task, more: list[int]) -> None:
        """Give an unfinished task its edges to layers, also to those in a flat list of task and output.

        Its `waiting_count` then includes the tasks that run again.
        """
        stack = self.stack_of(tasks, task)
        own = own_inputs(task)
        stored = stack.layers & self._stored & ~stack.hidden
        edges = {index: self._layers[index].number for index in islice(positions_in(stored), PLACED_BY_MAX)}
        for index in positions_in(stack.layers & self.absent):
            if not tasks[index].is_final():
                edges[index] = 0
        given = task.spec.inputs[len(own) :] + more
        for position in range(0, len(given), 2):
            source = tasks[given[position]]
            output = given[position + 1]
            if source.outputs and 0 < output < len(source.outputs) and source.outputs[output].data is None:
                edges[source.index] = output
        _set_edges(tasks, task, [number for edge in sorted(edges.items()) for number in edge])

    def for_order(self, tasks: TaskTable, task: Task, node: NodeId) -> tuple[InputRef | None, list[int]]:
        """Return the stack of a task, if it needs one, and as a flat list the layers that follow it."""
        stack = self._shown_as(self.stack_of(tasks, task))
        whole, rests = self._shown.get((node, task.klass, task.spec.kind), (0, 0))
        if task.node_faults:  # the node may have evicted some
            whole, rests = 0, 0
        flat: list[int] = []
        deliveries: list[Delivery] = []
        new = stack.layers & ~stack.hidden & ~whole | stack.hidden & ~rests
        for index in reversed(list(self._index.from_top(new))):
            layer = self._layers[index]
            number = layer.number + (stack.hidden >> index & 1)
            outputs = tasks[index].outputs
            assert outputs is not None, "no layer is lacking"
            flat.extend([index, number])
            place = self._index.place_of(index)
            deliveries.append(Delivery(index, layer.height, layer.token, outputs[number].digest, place))
        if not stack.layers:
            return None, flat
        data = packed_stack(stack, deliveries)
        return InputRef(task.index, GATHERED, stack.digest(), len(data), ENCODING_STACK, data, []), flat

    def forget_shown(self) -> None:
        """Have all layers named again, since a node may have lost some."""
        self._shown = {}

    def of_ended(self, tasks: TaskTable, task: Task) -> list[int]:
        """Return the layers of any task as a flat list, with the rests of those that are freed and hidden."""
        layers = 0
        seen: dict[int, bool] = {}
        waiting = own_inputs(task)[::2] if self._all and not task.is_data else []
        while waiting:
            index = waiting.pop()
            if index not in seen:
                seen[index] = True
                layers |= self._all & 1 << index
                waiting.extend(own_inputs(tasks[index])[::2])
        stack = self._shown_as(Stack(layers))
        flat: list[int] = []
        for index in reversed(list(self._index.from_top(layers))):
            flat.extend([index, self._layers[index].number + (stack.hidden >> index & 1)])
        return flat

    # Freeing

    def free(self, tasks: TaskTable) -> None:
        """Free the layers that no task can need, unless a result is lost. The job must have all its tasks."""
        for index in self._replaced:
            if self._may_free(tasks, index):
                readers = self._readers_of(tasks, index)
                if readers is not None:
                    self._layers[index].readers = readers
                    self._due.append(index)
        self._replaced = {}
        while self._due:
            index = self._due.pop()
            if self._may_free(tasks, index):
                readers = self._layers[index].readers
                while readers and tasks.state_of(readers[-1]) == DONE:
                    readers.pop()
                if readers:
                    self._awaiting.setdefault(readers[-1], []).append(index)
                elif index not in self._replaced:
                    self._free(tasks[index])

    def _may_free(self, tasks: TaskTable, index: int) -> bool:
        """Return whether a layer is stored and replaced. What has differed cannot be made again."""
        is_stored = (self._stored & ~self.absent) >> index & 1 == 1
        return is_stored and not tasks[index].is_unsure and self.is_replaced(index)

    def _readers_of(self, tasks: TaskTable, index: int) -> list[int] | None:
        """Return the tasks that replace a layer, and its descendants that are not theirs; None for too many.

        Both are followed in the order of the tasks until no other is left, as git finds a merge base.
        """
        layer = self._layers[index]
        budget = min(tasks[index].output_bytes() // BYTES_PER_EDGE, EDGES_MAX)
        readers: list[int] = []
        for later in dict.fromkeys([self._index.history(name, self._all)[0] for name in layer.bulk]):
            readers.append(later)
            is_covered = {index: False, later: True}
            heap = [index, later]
            uncovered = 1
            while uncovered:
                current = heapq.heappop(heap)
                if not is_covered[current]:
                    uncovered -= 1
                    readers.append(current)
                mark = tasks.mark()
                dependents = tasks[current].dependents
                tasks.repack(mark)
                budget -= len(dependents)
                if budget < 0:
                    return None
                for dependent in dependents:
                    if dependent not in is_covered:
                        is_covered[dependent] = False
                        uncovered += 1
                        heapq.heappush(heap, dependent)
                    if is_covered[current] and not is_covered[dependent]:
                        is_covered[dependent] = True
                        uncovered -= 1
        return readers

    def _free(self, task: Task) -> None:
        outputs = task.outputs
        assert outputs is not None, "J4: a task that is done has outputs"
        number = len(outputs) - 2
        nodes = list(dict.fromkeys([*task.holders, *task.copies]))
        copies = [
            (node, output) for node in nodes for output in range(len(outputs)) if task.is_at(node, output)
        ]
        self.dropped.append((task.index, number, [node for node, output in copies if output == number]))
        task.outputs = [*outputs[:number], freed(outputs[number]), outputs[-1]]
        task.holders = {}
        task.copies = {}
        for node, output in copies:
            if output != number:
                task.note_copy(node, output)
        self._stored ^= 1 << task.index
        self._freed |= 1 << task.index


def _set_edges(tasks: TaskTable, task: Task, edges: list[int]) -> None:
    own = own_inputs(task)
    spec = task.spec
    if edges == spec.inputs[len(own) :]:
        return
    former = dict.fromkeys(producers_of(task), True)
    task.layer_count = len(edges) // 2
    task.spec = TaskSpec(
        spec.kind,
        spec.name,
        spec.function,
        spec.payload,
        own + edges,
        spec.output_count,
        spec.options,
        spec.is_kept,
        spec.hints,
        spec.signature,
    )
    for index in producers_of(task):
        if not former.pop(index, False):
            source = tasks[index]
            source.dependents.append(task.index)
            source.consumers_left += 1
            task.waiting_count += 0 if source.state == DONE else 1
    for index in former:
        source = tasks[index]
        source.dependents.remove(task.index)
        source.consumers_left -= 1
        task.waiting_count -= 0 if source.state == DONE else 1
