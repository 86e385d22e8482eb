"""What pays: when to connect, how many calls a worker gets, and when a batch is taken back.

Nothing here changes the backlog, and no answer of the program depends on it. Times are in seconds.
``python -m tests.bench.pool_policy NAME`` shows what halving and doubling a constant does.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.pools.core.account import ROUND_MIN_S, Account
from swarm.pools.core.state import RUNNING, Backlog, Batch, Function, Node, Piece

TICK_S: Final = 0.25
"""Between plans. It delays connecting by half as much, and each plan wakes a thread of the program."""

# Connecting. These weigh the mean gain against the loss of a run that nodes cannot help.
_WORTH_S: Final = 3.0
"""With less work a program never touches the mesh, even if many cores could afford that."""
_SETUP_SHARE: Final = 0.06
"""Of the run, for connecting. More gains on average, but is lost whole if no node helps."""
_ATTEMPT_SHARE: Final = 0.05
"""Of the run, for all that has not paid yet. It bounds that loss likewise."""
_LONG_RUN_S: Final = 60.0
"""Such a run is likely to repay its packages, and may spend twice as much on them."""
_LOAD_MIN: Final = 0.5
"""Calls that wait leave cores free for connecting, but nodes still need their time to start."""
_CHUNK_MIN_S: Final = 0.001
"""About what it takes to pickle a chunk for a node, and to load and deliver its result."""

# Local workers
PIECE_S: Final = 0.5
"""How long a piece should take. Nodes cannot have its calls, but each piece costs a round trip."""
BUDGET_S: Final = 2.0
"""After so long a worker hands back independent calls, which have turned out longer than expected."""
_LOCAL_PARTS: Final = 3
"""A piece lasts at most the remaining time over this, so that all workers end together."""
_SHORT_S: Final = 0.05
"""A few times what a task costs: the least work for a batch, and the most that waits in the real pool."""
_LONG_S: Final = 2.0
"""A shorter silence of the real pool may be the start of its workers."""
_PREFETCH_CALLS: Final = 4
"""Finished calls for each piece sent ahead. Quick first calls must not tie the long ones to the client."""
_PREFETCH_MAX: Final = 256
"""Bounds that for calls that take no time."""
_TAIL_PIECES: Final = 4
"""The last so many pieces of each worker are not sent ahead, since a node may be free sooner."""

# Batches
_REMOTE_PARTS: Final = 4
"""As `_LOCAL_PARTS`. A slot has two batches, which thus end in time even at half the expected speed."""
_BATCH_MIN_S: Final = 1.0
"""Batches shrink no further while they fit, since each costs the client the same."""
_BATCH_MAX_S: Final = 5.0
"""By then a batch's cost is small, and a longer one loses more when it is taken back."""
_BATCH_BYTES: Final = 4 * 1024 * 1024
"""About a second of Wi-Fi, for which the other nodes wait. It also bounds the client's memory."""
_GROWTH: Final = 32
"""A batch has at most so many calls for each that its node has run, since those may have been short."""
_COST_SHARE: Final = 0.4
"""Of the time that a batch saves, for sending it. It still pays if every second one is lost."""
_MARGIN: Final = 0.1
"""Of the remaining time, by which a batch should be early. A late one is lost whole."""
_FASTER: Final = 0.2
"""By so much a node must be faster to replace another worker, or calls would move on noise."""
_DOUBT: Final = 6
"""Over the number of samples, it adds to that: a few short calls make any node look fast."""
_SAMPLES_MAX: Final = 32
"""By then the doubt is below `_FASTER`, and further samples only cost the client time."""

# Late batches
_LATE_SHARE: Final = 0.3
"""Of its time, for which a due batch is still awaited. Half of all batches are a little late."""
_PUNCTUALITY_POWER: Final = 2
"""A node that is often late is awaited less: the wait grows, and so does the chance of a rerun after it."""
_OVERRUN: Final = 2
"""After so many times its estimate a batch hands back the calls that it has not begun."""
_OVERDUE: Final = 4
_OVERDUE_MIN_S: Final = 5.0
"""After so many estimates and seconds it may hang, and must not hold up the results behind it."""
_SLOWDOWN: Final = 16
"""Of a node that is not measured yet, as a small board beside a new laptop. Less loses its first batches."""
_LINGER_S: Final = 120.0
"""For so long a pool that has ended goes on warming a worker for later ones."""
_TIMEOUT_SHARE: Final = 0.25
"""Of the program's timeout. A batch may wait behind another one, and both may be late."""
_AHEAD_MAX: Final = 16
"""So many calls of each local worker may overtake an ordered iterator's next: twice a slow board's lag."""


@final
class Policy:
    """The estimates for one pool.

    Attributes:
        interleaves: for tests, local workers and nodes take turns with a few calls each, whatever it costs.
    """

    def __init__(self, backlog: Backlog, account: Account) -> None:
        self._backlog, self._account = backlog, account
        self.interleaves = False

    def is_turn_of_nodes(self, function: Function, knows_nodes: bool) -> bool:
        """Return whether local workers pause, since they are ahead of the nodes that they interleave with."""
        if not self.interleaves or function.costs.local.count <= function.commit_count:
            return False
        return not knows_nodes or any([node.running for node in self._backlog.nodes.values()])

    def local_s(self, function: Function, now: float) -> float:
        """Return the time of a local call; for calls that take longer than expected, the time so far."""
        backlog, known = self._backlog, function.costs.local
        oldest, silent_s = next(iter(backlog.local), None), now - backlog.progress_at
        if oldest is not None and silent_s >= _LONG_S and (oldest.function is function or not known.count):
            return max(known.value, silent_s / oldest.count)
        return known.value

    def waiting_s(self, now: float) -> float:
        """Return how long the local workers would need for the calls that nodes could take."""
        backlog = self._backlog
        functions = [
            one for one in backlog.functions.values() if not one.is_local and self._is_long(one, now)
        ]
        work_s = sum([(one.queue.count + one.unseen_count) * self.local_s(one, now) for one in functions])
        return work_s and work_s / backlog.workers + self._unseen_s(now)

    def is_worth_offloading(self, now: float) -> bool:
        """Return whether to connect. A program is expected to go on for as long as it has run."""
        account, waiting_s = self._account, self.waiting_s(now)
        round_s = now - self._backlog.round_at
        return self.interleaves or (
            waiting_s > 0
            and round_s + waiting_s >= ROUND_MIN_S
            and waiting_s + account.rounds_s >= _WORTH_S
            and account.setup_s * self._load() <= _SETUP_SHARE * self._run_s(now) * account.cores
            and self._can_afford_attempt(now)
        )

    def can_afford_packages(self, cpu_s: float, now: float) -> bool:
        """Return whether to spend so much more on packages now. What is prepared also serves later runs."""
        account, run_s = self._account, self._run_s(now)
        allowed_s = _ATTEMPT_SHARE * (1 + (run_s >= _LONG_RUN_S)) * run_s * account.cores + account.remote_s
        is_needed = self.interleaves or any([one.is_remote for one in self._backlog.functions.values()])
        return is_needed or account.spent_s + account.packages_s + cpu_s <= allowed_s

    def finish_s(self, now: float) -> float:
        """Return how long all workers together need for the known calls."""
        backlog, total_s = self._backlog, 0.0
        for function in backlog.functions.values():
            count: float = function.queue.count + function.unseen_count
            local_s = self.local_s(function, now)
            for piece in backlog.local:
                if piece.function is function and local_s:
                    count += max(piece.count - (now - piece.started_at) / local_s, 0)
            for batch in backlog.batches.values():
                if batch.function is function and batch.state == RUNNING and batch.due_at > now:
                    call_s = function.costs.call_s(batch.node.name)
                    count += min(batch.count, (batch.due_at - now) / call_s) if call_s else 0
            rate = self._rate(function, now)
            total_s += count / rate if rate else 0.0
        return total_s

    def prefetch_count(self, function: Function, count: int) -> int:
        """Return how many pieces of so many calls may wait in the real pool, so that it is never idle."""
        backlog, piece_s = self._backlog, function.costs.local.value * count
        if backlog.nodes and (backlog.limit or function.queue.count < _TAIL_PIECES * count * backlog.workers):
            return 0
        if not piece_s or piece_s > _LONG_S or function.is_remote or 0 < backlog.limit < backlog.workers:
            return 0
        return min(
            1 + int(backlog.workers * _SHORT_S / piece_s),
            _PREFETCH_MAX,
            1 + int(function.costs.local.count / _PREFETCH_CALLS),
        )

    def local_count(self, piece: Piece, now: float) -> int:
        """Return how many calls of a piece a local worker takes."""
        known = piece.function.costs.local
        if piece.count == 1 or piece.function.is_local or piece.check is not None:
            return piece.count
        if not known.count or self.interleaves:
            return 1
        target_s = (
            min(PIECE_S, max(self.finish_s(now) / _LOCAL_PARTS, _SHORT_S)) if self._backlog.nodes else PIECE_S
        )
        return max(int(max(target_s, piece.chunk.piece_min_s) / known.value), 1)

    def has_budget(self, piece: Piece) -> bool:
        """Return whether a local worker may run fewer independent calls, or more others, than a piece has."""
        backlog, is_part = self._backlog, piece.count < piece.chunk.size
        if piece.check is not None:
            return False
        if piece.chunk.is_independent:  # a lone worker may have its next chunk already, and keeps the order
            return is_part or backlog.workers > 1 or bool(backlog.nodes)
        return is_part and not (piece.start or piece.function.costs.local.count or backlog.nodes)

    def free_at(self, node: Node, now: float) -> float:
        """Return when a node could start one more batch."""
        ends = sorted([one.due_at for one in node.running])
        return now if len(ends) < node.slots else max(ends[-node.slots], now)

    def load_count(self, function: Function, node: Node) -> int:
        """Return on how many slots of a cold node a function is loaded at once."""
        backlog = self._backlog
        if function.costs.nodes[node.name].run.count:  # an earlier pool has left its workers
            return 1
        calls = node.slots if backlog.source_count else function.queue.count + function.unseen_count
        return min(node.slots, backlog.limit or node.slots, calls)

    def remote_count(self, function: Function, node: Node, now: float) -> int:
        """Return how many calls a node should be given now, 0 if that does not pay."""
        costs, own = function.costs, function.costs.nodes[node.name]
        is_idle, call_s, local_s = (
            not node.is_full(),
            costs.call_s(node.name),
            self.local_s(function, now),
        )
        if self.interleaves:
            return 2 * is_idle
        if not own.run.count:
            # Slots share memory, a heat budget or even a core, so a single one would look too fast.
            return int(is_idle and (function.is_remote or not node.running or local_s >= _SHORT_S))
        most = max(min(int(_GROWTH * own.run.count), int(_BATCH_BYTES / max(costs.size_bytes.value, 1))), 1)
        finish_s = self.finish_s(now) + self._unseen_s(now)
        target_s = min(max(finish_s / _REMOTE_PARTS, _BATCH_MIN_S), _BATCH_MAX_S)
        if _keeps_order(function):
            target_s = PIECE_S
            is_slow = call_s > _lead_max_s(local_s) and own.run.count > 1
            if not function.is_remote and (is_slow or (not is_idle and call_s > _SHORT_S)):
                return 0
        most = max(int(min(float(most), _TIMEOUT_SHARE * function.timeout_s / call_s)), 1)
        slots = sum([one.slots for one in self._backlog.nodes.values()])
        if function.is_remote:
            share = function.queue.count / (2 * slots)
            return min(most, math.ceil(share), math.ceil(target_s / call_s)) if is_idle or share >= 1 else 0
        if self._backlog.source_count:  # the program may hold further calls back until these have ended
            most = min(most, math.ceil(function.queue.count / slots))
        lead_s = self.free_at(node, now) - now + own.overhead.of(0)
        target_s = PIECE_S if self._backlog.limit else target_s  # a lost batch has kept a worker idle
        count = min(
            int(min(target_s, (1 - _MARGIN) * finish_s - lead_s) / call_s), most, function.queue.count
        )
        if count < 1:  # a single call is compared with the time at which the last one would end here
            rate, margin = self._rate(function, now), 1 + _MARGIN if call_s > local_s else 1.0
            count = int(margin * (lead_s + call_s) <= finish_s + local_s - (1 / rate if rate else 0.0))
        saved_s = count * local_s * min(self._account.cores / self._backlog.workers, 1.0)
        if count and costs.client.of(count) <= _COST_SHARE * saved_s:
            return count
        is_due = now >= own.retry_at and self._can_afford_attempt(now)
        return min(most, math.ceil(_SHORT_S / (local_s or 1))) if is_due and not node.running else 0

    def is_within_limit(self, function: Function, node: Node, now: float) -> bool:
        """Return whether a node may have one of a limited pool's places."""
        backlog, count = self._backlog, self._backlog.remote_count()
        if node.is_full() or count + len(backlog.local) >= backlog.limit:
            return False
        if function.is_remote or count < backlog.limit - backlog.workers:
            return True
        is_late = any([not (one.pieces or one.is_trial) for one in node.running])
        return not is_late and self._speed(function, node, now) > 1 + _FASTER + _doubt(function, node)

    def needs_sample(self, function: Function, node: Node, now: float) -> bool:
        """Return whether it is still open if a node is faster than a local worker."""
        if not (count := function.costs.nodes[node.name].run.count):
            return True
        is_open = 1 < self._speed(function, node, now) <= 1 + _FASTER + _doubt(function, node)
        return is_open and count < _SAMPLES_MAX and self._backlog.limit <= self._backlog.workers

    def awaited_until(self, batch: Batch, idle_count: int, now: float) -> float:
        """Return until when idle local workers wait for a batch, and do not run its calls."""
        if self.interleaves:
            return math.inf
        function, local_s = batch.function, self.local_s(batch.function, now)
        rerun_s = math.ceil(batch.count / idle_count) * local_s
        check = batch.awaited_check or function.checks.get(batch.node.kind)
        spans = [(one.started_at, one.due_at) for one in (batch, check) if one and one.state == RUNNING]
        if check is not None and check.sample is not None and check.pending_count:
            began = check.sample.started_at
            spans.append((began, began + check.count * local_s))
        ends = [due + _LATE_SHARE * min(due - began, rerun_s) for began, due in spans]
        # Without any, it only waits for earlier calls of its chunk.
        worth_s = rerun_s * function.costs.nodes[batch.node.name].punctuality ** _PUNCTUALITY_POWER
        if 0 < self._backlog.limit <= self._backlog.workers and batch.state == RUNNING:
            worth_s = math.inf  # its node has taken the place of a slower local worker
        return now if max(ends, default=now) - now > worth_s else min(ends, default=math.inf)

    def is_overtaken(self, batch: Batch, now: float) -> bool:
        """Return whether local workers are running far ahead of a batch that an ordered iterator needs."""
        function = batch.function
        if not _keeps_order(function) or function.is_remote or self.interleaves:
            return False
        local_s = max(self.local_s(function, now), function.costs.longest_s)
        expected_s = max(batch.due_at - batch.started_at or _OVERDUE * local_s, local_s)
        is_late = now - batch.started_at > min(_OVERRUN * expected_s + PIECE_S, _lead_max_s(local_s))
        return is_late and any(
            [one.chunk.number > batch.pieces[0].chunk.number for one in self._backlog.local]
        )

    def could_end_within(self, pieces: list[Piece], timeout_s: float) -> bool:
        """Return whether local workers might do some pieces in time. Otherwise the program only polls."""
        if not pieces:
            return False
        costs = pieces[0].function.costs
        others_s = (sum([one.count for one in pieces]) - 1) * (
            costs.local.value or min(costs.shortest_s, timeout_s)
        )
        return costs.shortest_s + others_s / self._backlog.workers <= timeout_s

    def has_faster_node(self, batch: Batch, now: float) -> bool:
        """Return whether a node that has nothing left to do would finish a running batch much sooner."""
        function, costs = batch.function, batch.function.costs
        if function.queue.count or function.is_remote or self._backlog.limit:
            return False
        own_s = costs.call_s(batch.node.name) or (now - batch.started_at) / batch.count
        return any(
            [
                0
                < (1 + _FASTER) * costs.call_s(node.name)
                < min(own_s, (1 + _FASTER) * self.local_s(function, now))
                and (1 + _FASTER) * costs.batch_s(node.name, batch.count) < abs(batch.due_at - now)
                for node in self._backlog.nodes_for(function, now)
                if not node.is_full()
            ]
        )

    def is_overdue(self, batch: Batch, now: float) -> bool:
        """Return whether a running batch is given up, although local workers have other calls."""
        costs = batch.function.costs
        if not batch.pieces and not batch.is_trial:  # killing it would cost the node a warm worker
            return abs(batch.due_at - now) > max(batch.node.start_s, _LONG_S)
        if batch.is_trial or batch.function.is_remote:
            return not self._backlog.functions and now > batch.started_at + _LINGER_S
        local_s = max(self.local_s(batch.function, now), costs.longest_s)
        guess_s = (_OVERDUE if batch.function.is_ordered else _SLOWDOWN) * local_s
        expected_s = max(batch.due_at - batch.started_at or guess_s, local_s)
        return now > batch.started_at + _OVERDUE * expected_s + max(batch.node.start_s, _OVERDUE_MIN_S)

    def _is_long(self, function: Function, now: float) -> bool:
        """Return whether a chunk takes longer than this computer needs to send it."""
        size = function.queue.pieces[0].chunk.size if function.queue.pieces else 1
        return size * self.local_s(function, now) >= _CHUNK_MIN_S

    def _load(self) -> float:
        """Return the share of the cores that local calls get. With little, nodes cost less or gain more."""
        backlog = self._backlog
        share = (
            backlog.cpu_s / backlog.run_s * backlog.workers / self._account.cores if backlog.run_s else 1.0
        )
        return min(max(share, _LOAD_MIN), 1.0)

    def _speed(self, function: Function, node: Node, now: float) -> float:
        local_s = self.local_s(function, now)
        calls = math.ceil(PIECE_S / (local_s or 1))
        return calls * local_s / function.costs.batch_s(node.name, calls)

    def _rate(self, function: Function, now: float) -> float:
        """Return the calls a second of all measured workers."""
        backlog, local_s = self._backlog, self.local_s(function, now)
        nodes = [one for one in backlog.nodes_for(function, now) if one.name in function.warm]
        times = [local_s] * (0 if function.is_remote and nodes else backlog.workers)
        for node in nodes:
            times += [function.costs.call_s(node.name)] * node.slots
        return sum([1 / one for one in sorted(filter(None, times))[: backlog.limit or None]])

    def _unseen_s(self, now: float) -> float:
        return now - self._backlog.round_at if self._backlog.source_count else 0.0

    def _can_afford_attempt(self, now: float) -> bool:
        account = self._account
        return account.spent_s - account.remote_s <= _ATTEMPT_SHARE * self._run_s(now) * account.cores

    def _run_s(self, now: float) -> float:
        """Return how long the past and the known calls take this computer."""
        round_s = now - self._backlog.round_at if self._backlog.local else 0.0
        return max(self._account.rounds_s + round_s + self.waiting_s(now), self._account.expected_s)


def remote_budget_s(batch: Batch) -> float:
    """Return after how long a node hands back the remaining calls of a batch; 0 if it only loads them."""
    return max(_OVERRUN * (batch.due_at - batch.started_at), BUDGET_S) if batch.count else 0.0


def _keeps_order(function: Function) -> bool:
    """Return whether a program that leaves its iterator early would notice how far other calls have got."""
    return function.is_ordered and function.has_effects and (function.is_checked or not function.is_remote)


def _lead_max_s(local_s: float) -> float:
    return max(_AHEAD_MAX * local_s, _BATCH_MAX_S)


def _doubt(function: Function, node: Node) -> float:
    """Return by how much a node's speed may be overrated, since calls differ in length."""
    return _DOUBT / max(min(function.costs.nodes[node.name].run.count, function.costs.local.count), 1)
