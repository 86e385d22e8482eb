"""Stacks and freed layers, with imitated nodes that keep stores and check what each order shows them."""

import random

import networkx
import pytest

from swarm.core.ids import GATHERED, short
from swarm.wire.codec import pack
from swarm.wire.facts import REUSED, Completion, Output, digest_of, digest_of_inputs
from swarm.wire.job_part import ALONE
from swarm.wire.layer_views import FILE, Watched, condition_of, packed_index, positions_in
from swarm.wire.messages import (
    COMPLETIONS,
    ENCODING_LAYER,
    ENCODING_STACK,
    ENCODING_STEP,
    OBJECT_COPIED,
    OBJECT_LOST,
    REPORT_WANTED,
)
from swarm.wire.stacks import freed, is_freed, stack_untrusted
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, output_of, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv, keep

SIZE = 10_000_000


class Steps:
    """A job whose tasks write large files, given the parents and the names of each."""

    def __init__(self, parents, names, nodes=1):
        self.graph = networkx.DiGraph(dict(enumerate(parents)))
        self.names = names
        self.env = SchedulerEnv(nodes)
        self.stores = {node: {} for node in (ME, ONE, TWO)[:nodes]}
        self.running, self.runs, self.input_count, self.peak = [], [], 0, 0
        self.part = part(*[task(*some, kept=True) for some in parents])

    def outputs(self, index):
        value, names = output_of(str(index)), self.names[index]
        if not names:
            return [value]
        entries = packed_index(dict.fromkeys(names, FILE + b"%d" % index))
        layer = Output(digest_of(b"layer %d" % index), SIZE, ENCODING_LAYER, None, (), entries)
        return [value, layer, Output(digest_of(b"rest"), 4, ENCODING_STEP, b"rest", (), pack(names))]

    def needed_by(self, index):
        """Return the ancestors that write, and those of them whose version of some file is the last."""
        writers = sorted(one for one in networkx.descendants(self.graph, index) if self.names[one])
        return writers, {*{name: one for one in writers for name in self.names[one]}.values()}

    def collect(self):
        for node, store in self.stores.items():
            for name in self.env.take_released(node):
                store.pop(name, None)
            cancelled = self.env.take_cancelled(node)
            self.running = [one for one in self.running if one.node != node or one.key[1:] not in cancelled]
        self.running += [one for one in self.env.take_given() if one.node in self.stores]

    def finish(self, given):
        self.running.remove(given)
        order, store = given.order, self.stores[given.node]
        key = [JOB, order.task, order.attempt]
        if any(ref.digest is None for ref in order.inputs):  # it was sent ahead of a task that has written
            return self.env.retracted(given.node, [key])
        for ref in order.inputs:
            name = (ref.task, ref.output)
            if ref.encoding == ENCODING_LAYER and name not in store:
                assert not is_freed(Output(ref.digest, ref.size, ref.encoding, ref.data))
                if not any(name in self.stores.get(holder, ()) for holder in ref.holders):
                    self.env.receive(given.node, OBJECT_LOST, [[[JOB, *name, given.node]]])
                    return self.env.retracted(given.node, [key])
                store[name] = ref.digest
        writers, needed = self.needed_by(order.task)
        counted = order.inputs
        for position, ref in enumerate(order.inputs):
            if ref.encoding == ENCODING_STACK:
                stack, _ = stack_untrusted(ref.data)
                assert (ref.output, sorted(positions_in(stack.layers))) == (GATHERED, writers)
                assert needed.isdisjoint(positions_in(stack.hidden))
                counted = order.inputs[: position + 1]
        assert all((index, 1) in store for index in needed)
        outputs = self.outputs(order.task)
        store.update({(order.task, 1): outputs[1].digest} if outputs[1:] else {})
        self.runs.append(order.task)
        self.input_count += len(order.inputs)
        self.peak = max(self.peak, len(store))
        digest = digest_of_inputs([ref.digest for ref in counted])
        completion = Completion(order.task, order.attempt, given.node, digest, 1.0, outputs, None)
        return self.env.receive(given.node, COMPLETIONS, [[[JOB, completion.to_wire()]]])

    def run(self, count=10_000, choose=lambda running: running[0]):
        """Let so many attempts end, or the job."""
        if JOB not in self.env.core.jobs:
            self.env.submit(self.part)
        for _ in range(count):
            self.collect()
            for _ in range(20):
                if not (self.running or self.env.job().is_complete()):
                    self.env.wait(1.0)
                    self.collect()
            if not self.running:
                assert set(self.env.states()) == {"done"}
                return
            self.finish(choose(self.running))
        self.collect()

    def lose_files(self, node):
        self.stores[node].clear()
        self.running = [one for one in self.running if one.node != node]
        self.env.lose(node)
        self.env.join(node)

    def elect(self):
        self.env.take(REPORT_WANTED)
        self.env.lead()
        for node in self.stores:
            self.env.join(node, is_reporting=False)
        for node, store in self.stores.items():
            running = [(JOB, *one.key[1:]) for one in self.running if one.node == node]
            self.env.report(node, running, [(JOB, *name, digest) for name, digest in store.items()])

    def stored(self):
        return sorted({index for store in self.stores.values() for index, _ in store})


def chain(length):
    return [[index - 1][:index] for index in range(length)]


def test_an_order_has_only_the_layers_that_its_node_lacks():
    steps = Steps(chain(60), [[b"%d" % index] for index in range(60)])
    steps.run()
    assert steps.input_count == 3 * 59  # a value, a stack and a layer
    assert steps.stored() == list(range(60))


def test_many_readers_of_many_layers_are_given_them_about_once():
    parents = [*[[]] * 40, range(40), *[[40]] * 40]
    steps = Steps(parents, [[b"%d" % index] if index < 40 else [] for index in range(81)])
    steps.run()
    assert steps.input_count == 40 + 41 + 2 * 40


@pytest.mark.parametrize("last", [[9], range(10)], ids=["chain", "report on all"])
def test_a_chain_that_replaces_a_file_keeps_two_versions(last):
    steps = Steps([*chain(10), last], [*[[b"state"]] * 10, []])
    steps.run()
    assert (steps.peak, steps.stored(), steps.runs) == (2, [9], list(range(11)))


def test_a_version_stays_for_a_task_that_is_no_descendant_of_its_replacement():
    steps = Steps([[], [0], [], [0, 2]], [[b"state"], [b"state"], [], []], 2)
    steps.run(2, lambda running: min(running, key=lambda one: one.order.task))
    assert (steps.runs, steps.stored()) == ([0, 1], [0, 1])
    steps.run()
    assert (steps.runs, steps.stored()) == ([0, 1, 2, 3], [1])


def test_of_the_scratch_files_of_unordered_tasks_only_the_last_stays():
    steps = Steps([[]] * 6, [[b"tmp"]] * 6, 3)
    steps.run(choose=lambda running: running[-1])
    assert steps.stored() == [5]


def test_a_lost_layer_is_made_again_from_the_freed_ones():
    steps = Steps(chain(5), [[b"state"]] * 5)
    steps.run(3)
    steps.lose_files(ME)
    steps.run()
    assert (steps.runs, steps.stored()) == ([0, 1, 2, 0, 1, 2, 3, 4], [4])


@pytest.mark.parametrize("count", [3, 5])
def test_a_new_leader_makes_no_freed_layer_again(count):
    steps = Steps(chain(5), [[b"state"]] * 5)
    steps.run(count)
    keep(steps.env)
    steps.elect()
    steps.env.wait(30.0)
    steps.run()
    assert steps.runs == list(range(5))


def test_a_stored_success_from_beside_release_0_9_is_accepted():
    steps = Steps(chain(6), [[b"state"]] * 6)
    steps.run(3)
    (given,) = steps.running
    steps.running.clear()
    each_layer = [steps.outputs(2)[0], *[steps.outputs(index)[1] for index in range(3)]]
    digest = digest_of_inputs([output.digest for output in each_layer])
    completion = Completion(3, given.order.attempt, ME, digest, 1.0, steps.outputs(3), None)
    steps.stores[ME][3, 1] = steps.outputs(3)[1].digest
    steps.env.receive(ME, COMPLETIONS, [[[JOB, completion.to_wire()]]])
    steps.collect()
    steps.elect()
    steps.run()
    assert (steps.runs, steps.stored()) == ([0, 1, 2, 4, 5], [5])


@pytest.mark.parametrize(("offered", "runs"), [(3, [3]), (2, [0, 1, 2, 3])])
def test_an_offer_without_its_layer_counts_until_a_task_needs_that(offered, runs):
    steps = Steps(chain(4), [[b"state"]] * 3 + [[]])
    rows = []
    for index in range(offered):
        value, layer, rest = steps.outputs(index)
        inputs = digest_of_inputs([output_of(str(index - 1)).digest][:index])
        seen = {b"state": FILE + b"%d" % (index - 1)} if index else {}
        condition = condition_of(inputs, Watched({b"state"}, set()), {}, seen) if index else inputs
        outputs = [value, freed(layer) if index < 2 else layer, rest]
        rows.append([JOB, Completion(index, 1, REUSED, condition, 0.0, outputs, None).to_wire()])
    steps.env.receive(ME, COMPLETIONS, [rows])
    if offered == 3:
        steps.stores[ME][2, 1] = steps.outputs(2)[1].digest
        steps.env.receive(ME, OBJECT_COPIED, [[[JOB, 2, 1, steps.stores[ME][2, 1]]]])
    steps.env.submit(steps.part)
    assert steps.env.task(1).ran_on == REUSED
    steps.run()
    assert steps.runs == runs


@pytest.mark.parametrize("seed", range(60))
def test_each_task_gets_the_last_versions_whatever_is_lost(seed):
    draw = random.Random(seed)
    parents = [sorted(draw.sample(range(index), min(index, draw.randrange(1, 3)))) for index in range(14)]
    names = [draw.sample([b"a", b"b", b"c"], draw.randrange(3)) for _ in parents]
    steps = Steps(parents, names, 3)
    for _ in range(3):
        steps.run(draw.randrange(1, 5), draw.choice)
        if draw.randrange(2):
            steps.elect()
        else:
            steps.lose_files(draw.choice([ONE, TWO]))
    steps.run(choose=draw.choice)
    last = {name: index for index, some in enumerate(names) for name in some}
    assert set(steps.stored()) >= set(last.values())
    assert len(steps.stored()) <= 6


@pytest.mark.parametrize("meta", [{}, {ALONE: True}])
def test_the_graph_of_a_script_that_has_succeeded_gives_way_unless_it_is_detached(meta):
    env = SchedulerEnv(1, cores=2.0)
    env.submit(part(task(kept=True)), OTHER_JOB)
    (script,) = env.take_given(1)
    env.submit(part(task(kept=True), parent=short(OTHER_JOB), session_number=1, life=0, **meta))
    env.done(*env.take_given(1))
    assert env.records.archived.fetched() == []
    env.done(script)
    assert env.records.archived.fetched() == ([] if meta else [JOB])
