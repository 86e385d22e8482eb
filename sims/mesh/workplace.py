"""What the executors of simulated hosts do: they take tasks, pretend to work, stand still and are killed."""

from __future__ import annotations

from typing import Final

from sims.mesh import trace as kinds
from sims.mesh.carrier import Carrier
from sims.mesh.engine import Event
from sims.mesh.executors import Executor, begins_to_wait, lie_of, outcome, run_time_s, spoilt
from sims.mesh.host import Host
from sims.mesh.observer import Observer
from sims.mesh.stream import NEVER, Arrival
from sims.mesh.trace import Trace
from sims.network import Network
from swarm.core.effects import (
    Effect,
    ExecutorTask,
    FreezeExecutors,
    InputValue,
    KillExecutor,
    RecallTasks,
    RunTasks,
    SpawnExecutor,
)
from swarm.node import Node
from swarm.wire.codec import Body
from swarm.wire.executor_frames import BESIDE, DECLINED, DONE, RECALLED, STARTED, STOP_REASONS, WITHDRAWN
from swarm.wire.facts import Output, outputs_untrusted


class Workplace(Carrier):
    """The executors of all hosts.

    Attributes:
        observers: see everything, in this order.
        stop_s: how long a task that is cancelled or out of time takes to end and to store its files.
    """

    def __init__(self, network: Network, trace: Trace) -> None:
        super().__init__(network, trace)
        self.observers: Final[list[Observer]] = []
        self.stop_s = 0.0

    def _perform_work(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, RunTasks):
            executor = host.executors.get(effect.executor)
            if executor is not None:
                was_idle = not executor.queue
                executor.queue.extend(effect.tasks)
                if was_idle:
                    self._begin_task(host, effect.executor, executor, now)
        elif isinstance(effect, RecallTasks):
            arrival = Arrival(host.epoch, effect.executor, b"")
            self.engine.schedule(now, kinds.RECALL, host.index, arrival, effect)
        elif isinstance(effect, SpawnExecutor):
            host.executors[effect.executor] = Executor()
            arrival = Arrival(host.epoch, effect.executor, b"")
            self.engine.schedule(now + host.settings.spawn_s, kinds.EXECUTOR, host.index, arrival, None)
        elif isinstance(effect, KillExecutor):
            executor = host.executors.pop(effect.executor, None)
            if executor is not None and executor.queue:
                self._see_task(host, executor.queue[0], executor.begun_s, now, "killed")
            arrival = Arrival(host.epoch, effect.executor, b"")
            when = now + self.stop_s if effect.reason in STOP_REASONS else now
            self.engine.schedule(when, kinds.EXIT, host.index, arrival, None)
        elif isinstance(effect, FreezeExecutors):
            if effect.is_frozen:
                host.frozen_at = now
            else:
                self._thaw(host, now)

    def _begin_task(self, host: Host, number: int, executor: Executor, now: float) -> None:
        task = executor.queue[0]
        executor.begun_s = now
        executor.slept_s = 0.0
        seconds = (
            0.0
            if host.is_spoilt or _lacks_input(task)
            else run_time_s(task) * host.slowness / host.spec.speed
        )
        if host.factors:
            seconds *= host.factors.get((task.job, task.task), 1.0)
        if executor.is_starting:
            seconds = host.settings.import_s / host.spec.speed
        arrival = Arrival(host.epoch, number, b"")
        self.engine.schedule(now + seconds, kinds.RESULT, host.index, arrival, task)

    def _thaw(self, host: Host, now: float) -> None:
        """Let executors go on that stood still: their tasks end as much later."""
        for number, executor in host.executors.items():
            if executor.left_s >= 0:
                arrival = Arrival(host.epoch, number, b"")
                when = now + executor.left_s
                self.engine.schedule(when, kinds.RESULT, host.index, arrival, executor.queue[0])
                executor.left_s = -1.0
            elif executor.queue:
                executor.slept_s += now - max(host.frozen_at, executor.begun_s)
        host.frozen_at = NEVER

    def _is_put_off(self, now: float, host: Host, number: int, event: Event) -> bool:
        """Return whether a task ends later, and see to that: its host slept, or it stands still."""
        executor = host.executors.get(number)
        if executor is None or not executor.queue or executor.queue[0] is not event.second:
            return False
        if host.frozen_at < NEVER:
            executor.left_s = now - max(host.frozen_at, executor.begun_s)
            return True
        slept_s = executor.slept_s
        executor.slept_s = 0.0
        if slept_s > 0:
            self.engine.schedule(now + slept_s, event.kind, host.index, event.first, event.second)
        return slept_s > 0

    def _finish_task(
        self, now: float, local: float, host: Host, node: Node, number: int, task: ExecutorTask
    ) -> None:
        executor = host.executors.get(number)
        if executor is None or not executor.queue or executor.queue[0] is not task:
            return
        if executor.is_starting:
            self._end_start(now, local, host, node, number)
            return
        if _lacks_input(task):
            self._see_task(host, executor.queue.pop(0), now, now, "recalled")
            node.receive_executor_frames(number, executor.behind_held([[DECLINED, task.handle]]), local)
            if executor.queue:
                self._begin_task(host, number, executor, now)
            return
        if not host.is_spoilt and begins_to_wait(executor):
            end_s = now + (now - executor.begun_s) / 2
            self.engine.schedule(end_s, kinds.RESULT, host.index, Arrival(host.epoch, number, b""), task)
            node.receive_executor_frames(number, executor.behind_held([[BESIDE, task.handle]]), local)
            return
        executor.queue.pop(0)
        host.runs += 1
        salt = host.node_id + task.attempt.to_bytes(4, "big")
        took_s = now - executor.begun_s
        lie = lie_of(task, host.spec.name, host.node_id, host.spec.lie_share)
        if lie:
            host.lied_as.add(host.node_id)
        frame, stored = (spoilt(task), []) if host.is_spoilt else outcome(task, took_s, salt, lie)
        for name, digest, size in stored:
            host.store[name] = (digest, size)
            host.kept.pop(name, None)
        self._see_task(host, task, executor.begun_s, now, "done" if frame[0] == DONE else "failed")
        if executor.queue and frame[0] == DONE:
            _pass_on(task, outputs_untrusted(Body([frame[2]]).take_list()), executor.queue)
        if executor.queue and frame[0] == DONE and not task.is_awaited:
            executor.held.append(frame)
        else:
            node.receive_executor_frames(number, executor.behind_held([frame]), local)
        if executor.queue:
            self._begin_task(host, number, executor, now)

    def _end_start(self, now: float, local: float, host: Host, node: Node, number: int) -> None:
        """Begin the first task of an executor that has done its imports, unless it was withdrawn."""
        executor = host.executors[number]
        executor.is_starting = False
        frames: list[list[object]] = [[STARTED, executor.queue[0].handle]]
        if executor.is_barred:
            task = executor.queue.pop(0)
            self._see_task(host, task, now, now, "recalled")
            frames.append(spoilt(task))
        node.receive_executor_frames(number, frames, local)
        if executor.queue:
            self._begin_task(host, number, executor, now)

    def _recall_tasks(self, now: float, local: float, host: Host, node: Node, effect: RecallTasks) -> None:
        """Give back what the executor has not begun, which is all but its first task, or has withdrawn."""
        executor = host.executors.get(effect.executor)
        if executor is None:
            return
        is_first = bool(executor.queue) and executor.queue[0].handle in effect.handles
        if effect.is_begun:  # simulated tasks have no effects
            is_too_late = effect.is_starting and not executor.is_starting
            if is_first and executor.withdrawn != effect.handles[0] and not is_too_late:
                executor.is_barred = effect.is_starting
                executor.withdrawn = effect.handles[0]
                node.receive_executor_frames(effect.executor, [[WITHDRAWN, effect.handles[0]]], local)
            return
        recalled: list[int] = []
        kept = executor.queue[:1]
        if executor.withdrawn in effect.handles:
            recalled.append(executor.withdrawn)
            executor.left_s = -1.0
            executor.is_barred = False
            if is_first:
                self._see_task(host, kept.pop(), executor.begun_s, now, "killed")
        for task in executor.queue[1:]:
            if task.handle in effect.handles:
                recalled.append(task.handle)
                self._see_task(host, task, now, now, "recalled")
            else:
                kept.append(task)
        executor.queue = kept
        node.receive_executor_frames(effect.executor, executor.behind_held([[RECALLED, recalled]]), local)

    def _see_task(self, host: Host, task: ExecutorTask, begin_s: float, end_s: float, how: str) -> None:
        for observer in self.observers:
            observer.on_task(host, task, begin_s, end_s, how)


def _lacks_input(task: ExecutorTask) -> bool:
    return any([not given.digest for given in task.inputs])


def _pass_on(task: ExecutorTask, outputs: list[Output], queue: list[ExecutorTask]) -> None:
    """Put the outputs of a task among the inputs of those that were given behind it."""
    for follower in queue if len(outputs) == task.output_count else []:
        for index, given in enumerate(follower.inputs):
            if not given.digest and given.name[1] == task.task:
                made = outputs[given.name[2]]
                follower.inputs[index] = InputValue(given.name, made.digest, made.encoding, made.data)
