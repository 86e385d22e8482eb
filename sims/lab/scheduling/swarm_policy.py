"""swarm's own placement as a policy: the leader's real job table and dispatcher, without the protocol.

The dispatcher of `swarm.scheduler.placement.dispatch` decides here as it does for a leader, and is woken when
it asks to be. It is told what other policies are told: the run times and sizes of the problem's `imode`, as
hints, and the rates of the workers, as if it had measured them; copies take no processor time here. Only
messages are missing: completions take no time, orders and the answers to those that take tasks back only the
`delay_s` of the problem.
"""

from __future__ import annotations

import math
from hashlib import blake2b
from typing import Final, final

from sims.lab.scheduling.policy import ENDED, RUNNING, Assignment, Decision, Download, View, Withdrawal
from sims.workload.convert import job_part_of_graph
from swarm.core.effects import Message
from swarm.core.ids import DIGEST_SIZE, JOB_ID_SIZE, NODE_ID_SIZE, JobId, NodeId
from swarm.core.rng import Rng
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.leader.lifecycle.outcomes import take_success
from swarm.scheduler.leader.lifecycle.reports import take_retracted
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.planning.experience import Experience
from swarm.scheduler.recovery.early_reports import Pending
from swarm.wire.codec import Body
from swarm.wire.facts import Completion, Output, digest_of_inputs
from swarm.wire.levels import LEVEL, LEVEL_FACT
from swarm.wire.messages import ASSIGN, CANCEL_ATTEMPTS, ENCODING_RAW, OBJECT_WANTED, RETRACT
from swarm.wire.orders import assignment_untrusted, attempts_untrusted, wanted_objects_untrusted

_JOB: Final = bytes(JOB_ID_SIZE)
_ROUNDS_MAX: Final = 64


@final
class SwarmPlacement:
    """Drives `swarm.scheduler` as a leader would.

    Args:
        config: settings of the scheduler; the bandwidth that the view tells replaces its own.
        is_told: False withholds hints and rates: it knows only what it measures. Like a leader, it keeps that
            for the next run.

    Attributes:
        wake_s: when it has to decide although nothing has happened.
    """

    def __init__(self, config: SchedulerConfig | None = None, is_told: bool = True) -> None:
        self._is_told: Final = is_told
        self._experience: Experience | None = None
        self.wake_s = math.inf
        self._config: Final = config
        self._dispatcher = Dispatcher(SchedulerConfig())
        self._job = Job(_JOB, 0, 0.0)
        self._numbers: dict[NodeId, int] = {}
        self._given = 0
        self._retractions: list[tuple[float, NodeId, list[object]]] = []

    def begin(self, view: View, rng: Rng) -> None:
        """Tell the dispatcher of the workers and submit the graph."""
        given = self._config
        if given is None:
            given = SchedulerConfig(bandwidth_bytes_s=view.bandwidth_bytes_s, copy_byte_s=0.0)
        if self._is_told or self._experience is None:
            self._experience = Experience(given)
        self._dispatcher = Dispatcher(given, self._experience)
        self._job = Job(_JOB, 0, 0.0)
        self._numbers = {}
        self._given = 0
        self._retractions = []
        for number, machine in enumerate(view.workers):
            node = number.to_bytes(NODE_ID_SIZE, "big")
            self._numbers[node] = number
            facts: dict[str, object] = {"cores": machine.cpus, "speed": machine.speed, LEVEL_FACT: LEVEL}
            worker = self._dispatcher.update_worker(node, facts)
            worker.has_reported = True
            if self._is_told:
                self._experience.links.set_rate(node, True, float(machine.up_bytes_s))
                self._experience.links.set_rate(node, False, float(machine.down_bytes_s))
        begun = {task: state for task, state in enumerate(view.states) if state >= RUNNING}
        self._graph = view.graph.without_inputs_of(begun) if begun else view.graph
        self._job.add_part(
            0, job_part_of_graph(self._graph, has_hints=self._is_told), self._dispatcher.estimates
        )
        for task, state in begun.items():
            self._inherit(view, self._job.tasks[task], state)
        self._dispatcher.take_effects()

    def _inherit(self, view: View, task: Task, state: int) -> None:
        """Tell the dispatcher of a task that began before this view."""
        dispatcher, nodes, number = self._dispatcher, list(self._numbers), view.worker_of[task.index]
        dispatcher.now = view.began_s[task.index]
        dispatcher.give(self._job, task, dispatcher.workers[nodes[number]], False, True)
        if state == ENDED:
            self._report(view, task, view.run_s(task.index, number))
            for output, item in enumerate(view.graph.outputs[task.index]):
                for holder in view.holders[item]:
                    task.note_copy(nodes[holder], output)

    def decide(self, view: View) -> list[Decision]:
        """Report what ended, let the dispatcher place, and carry out what it orders."""
        dispatcher = self._dispatcher
        dispatcher.now = view.now
        for number, item in view.new_copies:
            self._report_copy(view, number.to_bytes(NODE_ID_SIZE, "big"), item)
        for task in view.new_ended:
            self._report(view, self._job.tasks[task], view.now - view.began_s[task])
        self._answer_retractions(view)
        chosen: dict[int, Decision] = {}
        downloads: list[Decision] = []
        for _ in range(_ROUNDS_MAX):
            dispatcher.wake_delayed(view.now)
            dispatcher.place([self._job], view.now)
            dispatcher.steal(view.now)
            self._take_orders(view, chosen, downloads)
            if not self._answer_retractions(view):
                break
        times_s = [entry[0] for entry in dispatcher.delayed] + [entry[0] for entry in self._retractions]
        self.wake_s = min([dispatcher.planner.wake_at, *times_s])
        return [*chosen.values(), *downloads]

    def _report_copy(self, view: View, node: NodeId, item: int) -> None:
        producer, output = view.graph.reference(item)
        self._dispatcher.planner.transfers.end(node, (_JOB, producer, output), True, view.now)
        self._job.tasks[producer].note_copy(node, output)

    def _report(self, view: View, task: Task, took_s: float) -> None:
        """Tell the dispatcher that a task ended where it was assigned."""
        node = view.worker_of[task.index].to_bytes(NODE_ID_SIZE, "big")
        attempt = max([number for number, where in task.running.items() if where == node], default=0)
        assert attempt > 0, f"task {task.index} runs where its leader sent it"
        digests = [_digest(*view.graph.reference(item)) for item in self._graph.inputs[task.index]]
        outputs = [
            Output(_digest(task.index, number), view.sizes_bytes[item], ENCODING_RAW, None)
            for number, item in enumerate(view.graph.outputs[task.index])
        ]
        completion = Completion(
            task.index,
            attempt,
            node,
            digest_of_inputs(digests),
            took_s,
            outputs or [Output(_digest(task.index, 0), 0, ENCODING_RAW, None)],
            None,
        )
        self._dispatcher.end_attempt(node, (_JOB, task.index, attempt))
        take_success(self._job, task, completion, self._dispatcher, True)

    def _take_orders(self, view: View, chosen: dict[int, Decision], downloads: list[Decision]) -> None:
        """Turn the dispatcher's orders into decisions; the last one about a task counts."""
        for effect in self._dispatcher.take_effects():
            if not isinstance(effect, Message):
                continue
            rows = Body(effect.body).take_list()
            if effect.kind == ASSIGN:
                for row in rows:
                    order = assignment_untrusted(Body([row]).take_list())
                    self._given += 1
                    # A node begins its tasks in the order in which they were given to it.
                    chosen[order.task] = Assignment(
                        order.task, self._numbers[effect.peer], -float(self._given)
                    )
            elif effect.kind == OBJECT_WANTED:
                for (_, task, output), _ in wanted_objects_untrusted(rows):
                    downloads.append(Download(view.graph.outputs[task][output], self._numbers[effect.peer]))
            elif effect.kind == RETRACT:
                for _, task, _ in self._not_begun(view, effect.peer, rows):
                    chosen[task] = Withdrawal(task)
                self._retractions.append((view.now + view.delay_s, effect.peer, rows))
            else:
                assert effect.kind != CANCEL_ATTEMPTS, "no attempt fails here, so none is cancelled"

    def _answer_retractions(self, view: View) -> bool:
        """Give back what nodes were asked for and had not begun when they heard of it; return whether any."""
        is_changed = False
        later: list[tuple[float, NodeId, list[object]]] = []
        for heard_s, node, rows in self._retractions:
            if heard_s > view.now:
                later.append((heard_s, node, rows))
                continue
            back = [list(attempt) for attempt in self._not_begun(view, node, rows)]
            take_retracted({_JOB: self._job}, self._dispatcher, Pending(), node, Body([back]), view.now)
            is_changed = is_changed or bool(back)
        self._retractions = later
        return is_changed

    def _not_begun(self, view: View, node: NodeId, rows: list[object]) -> list[tuple[JobId, int, int]]:
        """Return the attempts that a node can give back."""
        back: list[tuple[JobId, int, int]] = []
        for job, task, attempt in attempts_untrusted(rows):
            if view.states[task] < RUNNING and self._job.tasks[task].running.get(attempt) == node:
                back.append((job, task, attempt))
        return back


def _digest(task: int, output: int) -> bytes:
    return blake2b(f"{task}/{output}".encode(), digest_size=DIGEST_SIZE).digest()
