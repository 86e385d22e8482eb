"""Shares the calls of one pool between its real workers and the nodes. It has no clock, thread or file.

A *chunk* is what the standard pool would give a worker. It is cut into *pieces*, which wait in the program's
order. A local worker runs a piece directly. A node runs a *batch* of pieces as a transaction::

                    RUN                on_local_result
        waiting ----------> local ------------------------------------> finished --> DELIVER
          |  ^                                                             ^
     SEND |  | DISCARD (taken back, lost, refused, in conflict)            | on_committed
          v  |                                       COMMIT                |
         RUNNING ---- on_reply ----> HELD -----------------------> COMMITTING

A *trial* is a batch that owns no piece and never counts: it warms a worker, or is the *check* of a kind of
node, whose call a local worker also runs. A batch that the driver doubts instead of committing it becomes a
check too, and local workers run its pieces.

In a script that may have run before, chunks are first `unmatched`. The driver answers MATCH with the calls
that have records. Those form batches that go straight to COMMITTING, and all others wait as usual.

Invariants:

I1. Each unfinished call is in exactly one queue, local piece or batch, so it takes effect once. A local piece
    is never taken away. The exception is a call that fails here for lack of a package or program.
I2. A batch is committed only if its kind of node is trusted, all earlier calls of its chunks have taken
    effect, and its worker has no state from a batch that was discarded.
I3. Calls that share a mutable object take effect in order. Once one has changed it, the rest of its chunk
    runs on the same copy.
I4. A local worker is idle beside a batch only until that is due, unless the function `is_remote`.
I5. Without nodes, the calls of a chunk run one after the other, as in the standard pool.
I6. A pool that `is_serial` stays on this computer once a call may have changed its local worker.

The driver calls :meth:`Scheduler.plan` after inputs from the mesh and at `wake_at`, and drains `effects`.
"""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from typing import Any, Final, final

from swarm.pools.core.account import Account, Tally
from swarm.pools.core.policy import TICK_S, Policy
from swarm.pools.core.state import (
    COMMITTING,
    ENDED,
    HELD,
    RUNNING,
    Backlog,
    Batch,
    Chunk,
    Function,
    Node,
    Piece,
    Queue,
    Wait,
)

RUN, DELIVER, CONNECT, SEND, COMPARE, COMMIT, DISCARD, MATCH = range(8)
"""Effects. The first has a piece, the second a chunk, CONNECT and MATCH nothing, and the others a batch."""
AGAIN, LOST, CONFLICT, RAISED, CHANGED, UNFIT_NODE, UNFIT_KIND, NEEDS_CLIENT = range(8)
"""Why a batch does not count. With CHANGED, its calls have changed an object that later ones share."""

_FAILURES_MAX: Final = 2
_CONFLICTS_MAX: Final = 16
_HELD_MAX: Final = 128
_REPLAYS_MAX: Final = 64
_RETRY_MAX_S: Final = 30.0
_SLEEP_S: Final = 10.0
_OVERTIME_MAX_S: Final = 60.0
"""So long a timeout waits for a local worker, since all of them may hang."""


@final
class Scheduler:
    """See the module's text. `now` is in seconds, and `workers` and `limit` are those of `Backlog`.

    Attributes:
        open_count: chunks that are not delivered.
        added_count, done_count: calls.
        is_offloading: whether CONNECT was asked for.
        is_limited: whether the limit has kept a node idle.
        is_serial: whether each call may rely on the state that the last has left in its worker.
        pieces_max: of a batch.
        is_matching: whether new chunks may have records.
        unmatched: the pieces of the chunks for which that is still open.
        replays: the batches that have records and wait for their turn, by their first piece.
    """

    def __init__(self, account: Account, workers: int, limit: int, is_remote: bool, is_checked: bool) -> None:
        self.backlog: Final = Backlog(workers, limit)
        self.policy: Final = Policy(self.backlog, account)
        self.effects: list[tuple[int, Any]] = []
        self.open_count = self.added_count = self.done_count = 0
        self.is_offloading = self.is_limited = self.is_serial = False
        self.wake_at = math.inf
        self.pieces_max = 1024
        self.is_matching = False
        self._stale_count = (
            0  # records that have failed in a row; if all do, their calls must not run one by one
        )
        self.unmatched: Final[dict[Chunk, list[Piece]]] = {}
        self.replays: dict[Piece, Batch] = {}
        self._account = account
        self._is_remote = is_remote
        self._is_checked = is_checked
        self._tallies: defaultdict[str, Tally] = defaultdict(Tally)
        self._chunk_count = self._round_start = self._batch_count = self._split_count = self._dead_count = 0
        self._busy_s = self._counted_at = 0.0
        self._knows_nodes = self._is_recalled = self._must_recall = False
        self._woke_at = -math.inf
        self._source_count = 0
        self._refill_count = math.inf

    # The program and its real pool

    def function(self, name: str, is_lacking: bool = False) -> Function:
        """Return the record of a function, or of those of its calls for which this computer is lacking."""
        found = self.backlog.functions.get((name, is_lacking))
        if found is None:
            is_remote, is_checked = self._is_remote or is_lacking, self._is_checked and not is_lacking
            found = Function(name, self._account.costs[name], is_remote, is_checked)
            found.is_local = self._is_recalled and not (is_lacking and self.is_serial and not self.done_count)
            self.backlog.functions[name, is_lacking] = found
        return found

    def add(self, name: str, chunks: list[Chunk], now: float) -> None:
        """Add chunks of a function."""
        function = self.function(name)
        if not self.open_count:
            self.backlog.round_at = now
            self._round_start = self._chunk_count
            self.wake_at = min(self.wake_at, now + TICK_S)
        for chunk in chunks:
            chunk.number = self._chunk_count = self._chunk_count + 1
            self.open_count += 1
            self.added_count += chunk.size
            if function.unseen_count:
                function.unseen_count = max(function.unseen_count - chunk.size, 0)
            piece = Piece(function, chunk, 0, chunk.size)
            if self.is_matching:
                self.unmatched[chunk] = [piece]
            else:
                function.queue.append(piece)
        if self.unmatched:
            self.connect(now)
            self.effects.append((MATCH, None))
        if function.is_remote or self.backlog.nodes:
            self.wake_at = min(self.wake_at, now)
        if len(self.backlog.local) <= self._refill_count:
            self._fill_local(now)

    def on_source(self, name: str, count: int | None, is_open: bool, now: float) -> None:
        """Handle the start of an iterable with so many calls, if known, or its end with so many unread."""
        sign, function = 1 if is_open else -1, self.function(name)
        function.unseen_count = max(function.unseen_count + sign * (count or 0), 0)
        self.backlog.source_count += sign * (count is None)
        self._source_count += sign
        self._fill_local(now)

    def on_ordered(self, name: str, _now: float) -> None:
        """Handle that an iterator gives the results of a function in order."""
        self.function(name).is_ordered = True

    def keep_local(self, name: str, _now: float) -> None:
        """Handle, before its first chunk, that no node can run a function."""
        self.function(name).is_local = True

    def on_timeout(self, wait: Wait, now: float) -> None:
        """Set when a wait really ends, and let the next free local worker take its calls back."""
        backlog, pieces = self.backlog, self.backlog.pieces_for(wait)
        wait.until = 0.0
        wait.expired_at = min(wait.expired_at, now)
        holders = {held: one for one in backlog.batches.values() for held in one.pieces}
        for piece in pieces if self.policy.could_end_within(pieces, wait.timeout_s) else []:
            function, batch, until = piece.function, holders.get(piece), wait.expired_at + _OVERTIME_MAX_S
            if piece in backlog.local:
                # Without nodes it might have started before the wait, but not before it was submitted.
                lead_s = max(wait.expired_at - wait.timeout_s - backlog.round_at, 0.0)
                lead_s = min(lead_s, piece.count * function.costs.local.value)
                until = piece.started_at + wait.timeout_s + lead_s
            elif function.is_remote and not function.is_checked:  # its calls are meant for the nodes
                until = 0.0 if batch is None else batch.due_at + wait.timeout_s
            elif batch is not None:
                batch.is_overdue = True
            elif piece.chunk.has_left or (function.is_remote and self._idle_count() > 0):
                piece.chunk.has_left = True
                if piece in function.queue.pieces:
                    backlog.home.insert(function.queue.take(piece, piece.count))
            if piece.chunk.has_left:
                wait.until = max(wait.until, until)
                function.timeout_s = min(function.timeout_s, wait.timeout_s)
        if len(backlog.local) < backlog.workers + self._dead_count:
            self._take_back_awaited(now)
            self._fill_local(now)

    def has_sources(self) -> bool:
        """Return whether an iterable is still being read."""
        return self._source_count > 0

    def total_count(self) -> int | None:
        """Return how many calls the pool has had and is known to get, None if an iterable has more."""
        unseen = [one.unseen_count for one in list(self.backlog.functions.values())]
        return None if self.backlog.source_count and self.open_count else self.added_count + sum(unseen)

    def on_local_result(
        self, piece: Piece, count: int, run_s: float, cpu_s: float, result: Any, now: float
    ) -> None:
        """Handle the result of the first calls of a piece, or of the whole rest of its chunk."""
        function = piece.function
        self._end_local(piece, now)
        tally = self._tallies[function.name]
        if piece.started_at < self._woke_at:
            run_s = count * function.costs.local.value or cpu_s
        function.costs.local.add(count, run_s)
        function.costs.longest_s = max(function.costs.longest_s, run_s / count)
        function.costs.shortest_s = min(function.costs.shortest_s, run_s / count)
        tally.local_s += run_s
        tally.cpu_s += cpu_s
        self.backlog.run_s += run_s
        self.backlog.cpu_s += cpu_s
        if (check := piece.check) is not None and check.is_check():
            check.pending_count -= 1
            self._compare(check)
        if count < piece.count:
            self._requeue(piece.after(count))
        self._finish(piece, count, result, now)
        self._after_local(now)

    def on_local_error(self, piece: Piece, error: Any, is_lack: bool, now: float) -> None:
        """Handle the error of a piece, which ends its chunk unless it `is_lack` of a package or program."""
        self._end_local(piece, now)
        self._abandon_check(piece, now)
        if is_lack and piece.error is None:
            piece.function = self.function(piece.function.name, True)
            piece.error = error
            self.wake_at = now
            self._requeue(piece)
        else:
            self._finish(piece, piece.count_to_end(), error, now)
        self._after_local(now)

    def on_workers_replaced(self, count: int, now: float) -> None:
        """Handle that so many local workers have died in all. The standard pool never ends their calls."""
        self._dead_count = count
        self._fill_local(now)

    def recall(self, now: float) -> None:
        """Run all present and future calls on this computer."""
        self._is_recalled = True
        for function in self.backlog.functions.values():
            function.is_local = True
        self.is_limited |= self.is_serial
        self.end_matching(now)
        self._drop_unsuitable(now)
        self._fill_local(now)

    def stop(self, now: float) -> None:
        """Drop all calls. Batches may go on for a while, since they warm workers for later pools."""
        for batch in list(self.backlog.batches.values()):
            batch.pieces = []
            batch.is_trial = not batch.count
            if batch.state == HELD or batch.function.is_remote or not self._is_checked:
                self._drop(batch, now)
        self._end_round(now)
        self.backlog.functions.clear()
        self.backlog.home.pieces.clear()
        self.backlog.local.clear()
        self.backlog.recorded.pieces.clear()
        self.unmatched.clear()
        self.replays.clear()
        self.open_count = 0

    # The mesh

    def connect(self, now: float) -> None:
        """Ask for the nodes, once."""
        if not self.is_offloading:
            self.is_offloading = True
            self.wake_at = min(self.wake_at, now + TICK_S)
            self.effects.append((CONNECT, None))

    def on_nodes(self, rows: list[tuple[str, str, int]], now: float) -> None:
        """Handle the name, kind and slots of each node that takes calls; none if the mesh is out of reach."""
        before = dict(self.backlog.nodes)
        self._knows_nodes = True
        self.backlog.nodes.clear()
        for name, kind, slots in rows:
            node = before[name] if name in before and before[name].kind == kind else Node(name, kind, slots)
            node.slots, self.backlog.nodes[name] = slots, node
        for function in self.backlog.functions.values():
            function.warm.intersection_update(self.backlog.nodes)
        self._drop_unsuitable(now)

    def on_reply(self, batch: Batch, counts: list[int], run_s: float, previous: int, now: float) -> None:
        """Handle that a node has run so many calls of each of the first pieces of a batch."""
        if batch.state != RUNNING:
            return
        self._measure(batch, sum(counts), run_s, now)
        batch.state = HELD
        batch.previous = previous
        batch.run_s = run_s
        self._free_slot(batch, now)
        batch.due_at = now
        batch.function.warm.add(batch.node.name)
        batch.node.loss_count = 0
        for piece, count in zip(batch.pieces, counts + [0] * len(batch.pieces), strict=False):
            if count < piece.count:
                rest = piece.after(count)
                rest.error = piece.error
                piece.count = count
                self._requeue(rest)
        del batch.pieces[len(counts) :]
        if batch.is_check():
            self._compare(batch)
        elif not batch.pieces:
            self._drop(batch, now)

    def on_cost(self, batch: Batch, cpu_s: float, size_bytes: int, _now: float) -> None:
        """Handle what a batch has cost this computer, and has transferred."""
        self._account.spent_s += cpu_s
        if batch.count and not batch.is_trial:
            batch.function.costs.client.add(batch.count, cpu_s)
        if batch.count:
            batch.function.costs.size_bytes.add(batch.count, size_bytes)

    def on_effects(self, batch: Batch, _now: float) -> None:
        """Handle that the calls of a batch have written or printed something."""
        batch.function.has_effects = True

    def on_failed(self, batch: Batch, cause: int, now: float) -> None:
        """Handle a batch that has had no effect, and will have none."""
        if batch.state == ENDED:
            return
        if batch.record is not None:
            self._on_replay_failed(batch, now)
            return
        function, node, pieces = batch.function, batch.node, batch.pieces
        for piece in pieces:
            piece.failure_count += {RAISED: _FAILURES_MAX, CONFLICT: 1}.get(cause, 0)
        if cause == LOST and now >= node.paused_until:
            node.paused_until = now + min(2.0 ** min(node.loss_count, 8) - 1, _RETRY_MAX_S)
            node.loss_count += 1
        function.conflict_count += cause == CONFLICT
        function.is_local |= (
            cause == NEEDS_CLIENT or function.conflict_count > _CONFLICTS_MAX + function.commit_count
        )
        function.changes_shared |= cause == CHANGED
        if cause in (UNFIT_NODE, UNFIT_KIND):
            function.unfit.add(node.name if cause == UNFIT_NODE else node.kind)
        self._drop(batch, now)
        self._drop_unsuitable(now)
        for piece in pieces[-1:] if cause == CHANGED else ():  # only the last can be followed in its chunk
            self._cut_off(piece.chunk, piece.start, now)
            piece.count = piece.count_to_end()
            self._requeue(piece)

    def on_cancelled(self, batch: Batch, pieces: list[Piece], now: float) -> None:
        """Handle that the program has cancelled the chunks of some pieces of a batch."""
        pieces = [one for one in pieces if one in batch.pieces]
        batch.pieces = [one for one in batch.pieces if one not in pieces]
        batch.node.discarded.append(batch.number)
        self._drop(batch, now)
        for piece in pieces:
            self._finish(piece, piece.count_to_end(), [], now)

    def on_agreed(self, batch: Batch, now: float) -> None:
        """Handle a check that has passed."""
        if batch.is_check():
            batch.has_agreed = True
            batch.function.trusted.add(batch.node.kind)
            self._drop(batch, now)

    def on_doubted(self, batch: Batch, check: Batch | None, now: float) -> None:
        """Handle, in place of its commit, a batch that waits for a check or else becomes one."""
        if batch.state != COMMITTING:
            return
        batch.state = HELD
        batch.awaited_check = check
        if not (batch.pieces and batch.function.suits(batch.node, math.inf)):
            self._drop(batch, now)
        elif check is None:
            batch.calls = [(one.chunk, one.start, one.count) for one in batch.pieces]
            batch.count = sum([piece.count for piece in batch.pieces])
            batch.pending_count = len(batch.pieces)
            batch.is_trial, batch.check_key, batch.sample = True, str(batch.number), batch.pieces[-1]
            batch.function.checks[batch.check_key] = batch
            for piece in batch.pieces:
                piece.check = batch
                piece.failure_count = _FAILURES_MAX
            self._disown(batch)

    def repeat(self, batch: Batch, now: float) -> None:
        """Have the node run a check again."""
        if batch.is_check():
            self._send(batch, now)

    def on_committed(self, batch: Batch, results: list[Any], now: float) -> None:
        """Handle a batch that has taken effect, given a result or an error for each piece."""
        pieces, batch.pieces, batch.state = batch.pieces, [], ENDED
        self.backlog.batches.pop(batch.number, None)
        if batch.record is None and not any([isinstance(one, Exception) for one in results]):
            tally, count = self._tallies[batch.function.name], sum([piece.count for piece in pieces])
            tally.remote_count += count
            tally.remote_s += count * batch.function.costs.local.value or batch.run_s
            self._account.nodes.add(batch.node.name)
        batch.function.commit_count += 1
        self._stale_count *= batch.record is None
        for piece, result in zip(pieces, results, strict=False):
            count = piece.count_to_end() if isinstance(result, Exception) else piece.count
            self._finish(piece, count, result, now)

    def plan(self, now: float) -> None:
        """Commit, send and take back what is due."""
        backlog, policy = self.backlog, self.policy
        self._notice_sleep(now)
        if self._must_recall and not self._is_recalled:
            self.recall(now)
        self.wake_at = now + TICK_S if self.open_count or backlog.batches else math.inf
        if not self.is_offloading and self.open_count:
            is_needed = any(
                [one.is_remote and not one.is_local and one.queue.count for one in backlog.functions.values()]
            )
            if is_needed or policy.is_worth_offloading(now):
                self.connect(now)
        for batch in list(backlog.batches.values()):
            if batch.state == RUNNING and policy.is_overdue(batch, now):
                self._drop(batch, now)
            elif batch.state == RUNNING and batch.pieces and policy.has_faster_node(batch, now):
                self._release(batch, now)
            elif batch.state == HELD and batch.pieces:
                self._consider_commit(batch, now)
        self._replay(now)
        if not (backlog.limit or policy.interleaves):
            self._fill_local(now)
        self._fill_nodes(now)
        self._fill_local(now)
        while self._take_back(now):
            self._fill_local(now)

    # Records

    def on_matched(
        self, found: list[tuple[list[tuple[Chunk, int, int]], Any, float]], done: list[Chunk], now: float
    ) -> None:
        """Handle the calls, record and seconds of some batches, and the chunks that have no further ones."""
        for calls, record, run_s in sorted(found, key=lambda one: (one[0][0][0].number, one[0][0][1])):
            pieces = [piece for call in calls if (piece := self._take_unmatched(*call)) is not None]
            is_in_order = self.backlog.limit != 1 or all(
                [
                    one.start + one.count == one.chunk.size and after.chunk.number == one.chunk.number + 1
                    for one, after in itertools.pairwise(pieces)
                ]
            )
            if len(pieces) == len(calls) and is_in_order:
                batch = self._new_batch(pieces[0].function, Node("", "", 0), calls)
                batch.pieces = pieces
                batch.record = record
                batch.run_s = run_s
                self._shelve(batch)
            else:
                for piece in pieces:
                    self._requeue(piece)
        for chunk in done:
            for piece in self.unmatched.pop(chunk, []):
                self._requeue(piece)
        self.wake_at = min(self.wake_at, now)

    def end_matching(self, now: float) -> None:
        """Handle that no other present or future call has a record."""
        self.is_matching = False
        self.on_matched([], list(self.unmatched), now)

    def _take_unmatched(self, chunk: Chunk, start: int, count: int) -> Piece | None:
        pieces = self.unmatched.get(chunk, [])
        for at, one in enumerate(pieces if chunk.is_splittable or count == chunk.size else []):
            if one.start <= start and start + count <= (end := one.start + one.count):
                spans = (one.start, start - one.start), (start + count, end - start - count)
                pieces[at : at + 1] = [Piece(one.function, chunk, *span) for span in spans if span[1]]
                return Piece(one.function, chunk, start, count)
        return None

    def _shelve(self, batch: Batch) -> None:
        """Let a recorded batch wait outside the backlog's batches: there may be many thousands."""
        batch.state = HELD
        del self.backlog.batches[batch.number]
        self.backlog.recorded.insert(batch.pieces[0])
        self.replays[batch.pieces[0]] = batch

    def _unshelve(self, piece: Piece) -> Batch:
        batch = self.replays.pop(self.backlog.recorded.take(piece, piece.count))
        self.backlog.batches[batch.number] = batch
        return batch

    def _replay(self, now: float) -> None:
        for piece in list(itertools.islice(self.backlog.recorded.pieces, _REPLAYS_MAX)):
            needs_turn = self.backlog.limit == 1 or (
                now < self.replays[piece].due_at and self._stale_count < _FAILURES_MAX
            )
            if piece.function.is_local:
                self._drop(self._unshelve(piece), now)
            elif piece.start == piece.chunk.frontier and (not needs_turn or self._is_oldest(piece)):
                batch = self._unshelve(piece)
                batch.state = COMMITTING
                self.effects.append((COMMIT, batch))

    def _on_replay_failed(self, batch: Batch, now: float) -> None:
        """Try once more after the earlier calls, which may make a folder or a header that it needs."""
        if batch.due_at or not batch.pieces or self._is_oldest(batch.pieces[0]):
            self._stale_count += 1
            self._drop(batch, now)
        else:  # but those may also wait for this one
            batch.due_at = now + _RETRY_MAX_S + 4 * batch.run_s
            self._shelve(batch)

    def _is_oldest(self, piece: Piece) -> bool:
        """Return whether all earlier calls have taken effect."""
        begun = [*self.backlog.local, *[one.pieces[0] for one in self.backlog.batches.values() if one.pieces]]
        return self._is_first(piece) and all([one.order() >= piece.order() for one in begun])

    # Local workers

    def _idle_count(self) -> int:
        backlog = self.backlog
        places = backlog.workers
        if backlog.limit:
            places = min(places, backlog.limit - (backlog.remote_count() if backlog.batches else 0))
        return places + self._dead_count - len(backlog.local)

    def _may_start(self, piece: Piece) -> bool:
        chunk = piece.chunk
        return piece.start == chunk.frontier or (
            chunk.is_independent
            and bool(self.backlog.nodes)
            and not piece.function.is_local
            and not piece.function.is_remote
        )

    def _next_local(self, now: float) -> tuple[Queue, Piece] | None:
        backlog, found = self.backlog, None
        queues = [backlog.home]
        for function in backlog.functions.values():
            if (
                not (function.is_remote or self.policy.is_turn_of_nodes(function, self._knows_nodes))
                or function.is_local
                or (self._knows_nodes and not backlog.nodes_for(function, now))
            ):
                queues.append(function.queue)
        for queue in queues:
            for piece in queue.pieces:
                if self._may_start(piece):
                    if found is None or piece.order() < found[1].order():
                        found = queue, piece
                    break
        return found if found is None or backlog.limit != 1 or self._is_first(found[1]) else None

    def _is_first(self, piece: Piece) -> bool:
        queues = [self.backlog.recorded, *self.backlog.queues()]
        firsts = [one.pieces[0] for one in queues if one.pieces]
        firsts += next(filter(None, self.unmatched.values()), [])[:1]
        return all([one.order() >= piece.order() for one in firsts])

    def _fill_local(self, now: float) -> None:
        backlog, policy = self.backlog, self.policy
        while (found := self._next_local(now)) is not None:
            queue, piece = found
            if (idle_count := self._idle_count()) <= 0:
                is_split = self._split_count or policy.local_count(piece, now) < piece.count
                if -idle_count >= (
                    most := 0 if is_split else policy.prefetch_count(piece.function, piece.count)
                ):
                    # Refilling in bursts spares the real pool's threads a switch for each piece.
                    self._refill_count = backlog.workers + self._dead_count + most // 2
                    return
            elif (
                backlog.batches
                and piece.function.queue.count <= backlog.workers
                and self._take_back(now, piece)
            ):
                continue  # the last calls start in the program's order, as they would without nodes
            piece = queue.take(piece, policy.local_count(piece, now))
            if piece.error is not None:  # the nodes have had their try
                self._finish(piece, piece.count_to_end(), piece.error, now)
                continue
            if not backlog.local:
                backlog.progress_at = now
            self._count_busy(now)
            piece.started_at, backlog.local[piece] = now, None
            self._split_count += piece.count < piece.chunk.size
            self.effects.append((RUN, piece))
            if self.is_serial and piece.check is None and not self._is_recalled:
                self.recall(now)

    def _end_local(self, piece: Piece, now: float) -> None:
        self._notice_sleep(now)
        self._count_busy(now)
        del self.backlog.local[piece]
        self._split_count -= piece.count < piece.chunk.size
        self.backlog.progress_at = now

    def _count_busy(self, now: float) -> None:
        self._busy_s += (now - self._counted_at) * min(len(self.backlog.local), self.backlog.workers)
        self._counted_at = now

    def _after_local(self, now: float) -> None:
        if self.backlog.batches:
            self._take_back_awaited(now)
        if self.backlog.nodes and self.backlog.limit:  # a faster node may want the place
            self._fill_nodes(now)
        if len(self.backlog.local) <= self._refill_count:
            self._fill_local(now)
        if self.backlog.batches and (self._split_count or self._idle_count() > 0):
            self.wake_at = now

    def _take_back_awaited(self, now: float) -> None:
        for batch in list(self.backlog.batches.values()):
            if batch.pieces and batch.state != COMMITTING:
                if batch.is_overdue or self.policy.is_overtaken(batch, now):
                    self._keep_home(batch, now)

    def _take_back(self, now: float, before: Piece | None = None) -> bool:
        """Take one batch back for an idle local worker, if any is not worth waiting for."""
        backlog = self.backlog
        idle_count = (
            min(backlog.workers, backlog.limit or backlog.workers) + self._dead_count - len(backlog.local)
        )
        for batch in backlog.batches.values() if idle_count > 0 else ():
            if (
                batch.state == COMMITTING
                or batch.function.is_remote
                or not any(map(self._may_start, batch.pieces))
            ):
                continue
            if before is None or (
                batch.state == RUNNING and batch.pieces[0].order() < before.order() and batch.due_at < now
            ):
                if (until := self.policy.awaited_until(batch, idle_count, now)) <= now:
                    self._keep_home(batch, now)  # a long call would be late on a node again and again
                    return True
                self.wake_at = min(self.wake_at, until)
        return False

    def _keep_home(self, batch: Batch, now: float) -> None:
        """Take the calls of a batch back, and offer them to no node again."""
        for piece in batch.pieces:
            piece.failure_count = _FAILURES_MAX
        self._release(batch, now)

    def _release(self, batch: Batch, now: float) -> None:
        """Requeue the pieces of a batch. One that has started may go on, and still measures its node."""
        if batch in batch.node.running[: batch.node.slots] and self._is_checked:
            self._disown(batch)
        else:
            self._drop(batch, now)

    # Nodes

    def _fill_nodes(self, now: float) -> None:
        backlog = self.backlog
        functions = [one for one in backlog.functions.values() if one.queue.count and not one.is_local]
        for function in sorted(functions, key=lambda one: one.queue.pieces[0].order()):
            nodes = sorted(backlog.nodes_for(function, now), key=lambda one: function.costs.call_s(one.name))
            for depth in (1, 2):  # the second batch of a slot hides the round trip
                for node in nodes:
                    while len(node.running) < _places(function, node, depth) and function.queue.count:
                        if not self._offer(function, node, now):
                            break

    def _offer(self, function: Function, node: Node, now: float) -> bool:
        """Send a node the batch that it needs next; return whether there was one."""
        backlog, first = self.backlog, function.queue.pieces[0]
        is_busy = node.is_full()
        if node.name not in function.warm:
            loads = [one for one in node.running if one.function is function]
            if is_busy or len(loads) >= self.policy.load_count(function, node):
                return False
            return self._try(function, node, first, 0, now) is not None
        doubted = [one for one in function.checks.values() if one.node is node and one.check_key != node.kind]
        if not self._is_in_turn(first) or len(doubted) >= node.slots:
            return False
        if not function.trusts(node) and node.kind not in function.checks:
            if not is_busy:
                backlog.home.insert(piece := function.queue.take(first, 1))
                piece.check = function.checks[node.kind] = self._try(function, node, piece, piece.count, now)
                piece.check.sample = piece
            return not is_busy
        check = function.checks.get(node.kind)
        if check is not None and check.sample is not None and first.order() < check.sample.order():
            if function.is_remote:  # on this node it would wait for the check, which may wait for it
                backlog.home.insert(function.queue.take(first, first.count))
            return False
        if backlog.limit and not function.is_remote and self.policy.needs_sample(function, node, now):
            if not node.running:  # it must not take the place of a local worker that may be faster
                self._try(function, node, first, 1, now)
            return False
        if backlog.limit and not (function.trusts(node) and self.policy.is_within_limit(function, node, now)):
            self.is_limited |= not is_busy and function.trusts(node)
            return False
        held_count = len([one for one in backlog.batches.values() if one.state == HELD])
        is_next = first.start == first.chunk.frontier and function.is_remote and function.trusts(node)
        count = self.policy.remote_count(function, node, now) if held_count < _HELD_MAX or is_next else 0
        if pieces := self._take_pieces(function, count):
            batch = self._new_batch(function, node, [(one.chunk, one.start, one.count) for one in pieces])
            batch.pieces = pieces
            self._send(batch, now)
        return bool(pieces)

    def _is_in_turn(self, piece: Piece) -> bool:
        """Return whether a piece may leave, if the pool runs one call at a time."""
        # A check also tells whether its call has changed the local worker.
        is_unsure = self.is_serial and any([one.checks for one in self.backlog.functions.values()])
        return self.backlog.limit != 1 or (self._is_first(piece) and not (is_unsure or self._must_recall))

    def _take_pieces(self, function: Function, count: int) -> list[Piece]:
        """Take about so many calls. Only the first piece can wait for others, so no batches deadlock."""
        queue, pieces = function.queue, list[Piece]()
        while count > 0 and queue.pieces and len(pieces) < self.pieces_max:
            piece = queue.pieces[0]
            is_whole = piece.count <= count or (piece.chunk.is_independent and piece.is_splittable())
            if pieces and (
                piece.start
                or not is_whole
                or piece.order() < pieces[0].order()
                or (self.backlog.limit == 1 and not self._is_first(piece))
                or _leaves_gap(pieces[-1].chunk, piece.chunk)
            ):
                break
            # A local worker can enter a chunk with shared objects only at its frontier.
            from_end = not (piece.chunk.is_independent or function.is_remote or self.backlog.limit == 1)
            if from_end and not pieces:  # so that the chunks in progress end together
                piece = max(itertools.islice(queue.pieces, self.backlog.workers), key=lambda one: one.count)
            pieces.append(piece := queue.take(piece, count, from_end))
            piece.chunk.has_left = True
            count = count - piece.count if piece.start + piece.count == piece.chunk.size else 0
        return pieces

    def _try(self, function: Function, node: Node, piece: Piece, count: int, now: float) -> Batch:
        batch = self._new_batch(function, node, [(piece.chunk, piece.start, count)])
        batch.is_trial = True
        self._send(batch, now)
        return batch

    def _new_batch(self, function: Function, node: Node, calls: list[tuple[Chunk, int, int]]) -> Batch:
        self._batch_count += 1
        batch = self.backlog.batches[self._batch_count] = Batch(self._batch_count, function, node, calls)
        return batch

    def _send(self, batch: Batch, now: float) -> None:
        node = batch.node
        batch.state = RUNNING
        batch.is_overlapped = node.is_full()
        batch.started_at = self.policy.free_at(node, now)
        batch.due_at = batch.started_at + batch.function.costs.batch_s(node.name, batch.count)
        node.running.append(batch)
        self.effects.append((SEND, batch))

    def _free_slot(self, batch: Batch, now: float) -> None:
        node, expected_s = batch.node, batch.due_at - batch.started_at
        if batch.count and expected_s and (batch.state == HELD or now > batch.due_at):
            own = batch.function.costs.nodes[node.name]
            own.punctuality = (own.punctuality + expected_s / max(now - batch.started_at, expected_s)) / 2
        if node.running.index(batch) < node.slots < len(node.running):
            after = node.running[node.slots]
            after.started_at, after.due_at = now, now + after.function.costs.batch_s(node.name, after.count)
        node.running.remove(batch)

    def _measure(self, batch: Batch, count: int, run_s: float, now: float) -> None:
        costs, seconds = batch.function.costs, max(now - batch.started_at, run_s)
        if batch.started_at < self._woke_at:
            return
        if not count:
            batch.node.start_s = min(max(batch.node.start_s, seconds), _RETRY_MAX_S)
            return
        own = costs.nodes[batch.node.name]
        own.run.add(count, run_s)
        costs.shortest_s = min(costs.shortest_s, run_s / count)
        if costs.local.count:
            own.reference.add(count, count * costs.local.value)
        own.overhead.add(count, seconds - run_s, batch.is_overlapped)
        own.retry_at = now + min(3 * seconds + 1, _RETRY_MAX_S)

    def _notice_sleep(self, now: float) -> None:
        """Keep what has run while this computer slept out of the estimates."""
        if now > self.wake_at + _SLEEP_S:
            self.backlog.round_at = min(self.backlog.round_at + now - self.wake_at, now)
            self._woke_at = self._counted_at = self.wake_at = self.backlog.progress_at = now

    def _compare(self, check: Batch) -> None:
        if check.state == HELD and not check.pending_count:
            self.effects.append((COMPARE, check))

    def _abandon_check(self, piece: Piece, now: float) -> None:
        if piece.check is not None:
            self._drop(piece.check, now)
            piece.check = None

    def _consider_commit(self, batch: Batch, now: float) -> None:
        first, before = batch.pieces[0], self.backlog.batches.get(batch.previous)
        if batch.previous in batch.node.discarded:
            self._drop(batch, now)
        elif batch.function.trusts(batch.node) and first.start == first.chunk.frontier:
            is_waiting = batch.awaited_check is not None and batch.awaited_check.state != ENDED
            if (before is None or before.state == HELD) and not is_waiting:
                batch.state = COMMITTING
                self.effects.append((COMMIT, batch))

    def _disown(self, batch: Batch) -> None:
        pieces, batch.pieces = batch.pieces, []
        if pieces:
            batch.node.discarded.append(batch.number)
        for piece in reversed(pieces):
            self._requeue(piece)

    def _drop(self, batch: Batch, now: float) -> None:
        if self.backlog.batches.pop(batch.number, None) is None:
            return
        if batch.state == RUNNING:
            self._free_slot(batch, now)
        batch.state, batch.sample, function = ENDED, None, batch.function
        self._disown(batch)
        self.effects.append((DISCARD, batch))
        if batch.is_check():
            del function.checks[batch.check_key]
            self._must_recall |= self.is_serial and not batch.has_agreed
            for other in [] if function.trusts(batch.node) else list(self.backlog.batches.values()):
                if other.function is function and other.node.kind == batch.node.kind and other.pieces:
                    self._drop(other, now)  # there may be no other call left to check with

    def _drop_unsuitable(self, now: float) -> None:
        for batch in list(self.backlog.batches.values()):
            is_lost = self.backlog.nodes.get(batch.node.name) is not batch.node and (
                batch.state == RUNNING or batch.is_trial
            )
            if batch.state != COMMITTING and (is_lost or not batch.function.suits(batch.node, math.inf)):
                self._drop(batch, now)

    # Chunks

    def _requeue(self, piece: Piece) -> None:
        if piece.start < piece.chunk.end:
            (self.backlog.home if piece.failure_count >= _FAILURES_MAX else piece.function.queue).insert(
                piece
            )

    def _cut_off(self, chunk: Chunk, start: int, now: float) -> None:
        """Remove the calls of a chunk from a position on, except those that a local worker has."""
        for first, batch in list(self.replays.items()):
            if batch.reaches(chunk, start):
                self._unshelve(first)
        if chunk in self.unmatched:
            self.unmatched[chunk] = [one for one in self.unmatched[chunk] if one.start < start]
        for batch in list(self.backlog.batches.values()):
            if batch.reaches(chunk, start):
                self._drop(batch, now)
        for queue in self.backlog.queues():
            for piece in queue.take_from(chunk, start):
                self._abandon_check(piece, now)

    def _finish(self, piece: Piece, count: int, result: Any, now: float) -> None:
        chunk = piece.chunk
        if piece.start >= chunk.end:  # it was running when an earlier call failed
            return
        if count > piece.count:
            chunk.end = piece.start + 1
            self._cut_off(chunk, chunk.end, now)
        chunk.ahead[piece.start] = (piece.start + count, result)
        self.done_count -= chunk.frontier
        while chunk.frontier in chunk.ahead:
            chunk.frontier, result = chunk.ahead.pop(chunk.frontier)
            chunk.results.append(result)
        self.done_count += chunk.frontier
        if chunk.frontier == chunk.size:
            self.effects.append((DELIVER, chunk))
            self.open_count -= 1
            if not self.open_count:
                self._end_round(now)

    def _end_round(self, now: float) -> None:
        if self._tallies:
            workers = min(self.backlog.workers, self._chunk_count - self._round_start)
            self._account.add_round(now - self.backlog.round_at, workers, self._busy_s, self._tallies)
            self._tallies.clear()
        self._busy_s = 0.0


def _places(function: Function, node: Node, depth: int) -> int:
    """Return how many batches a node may have. A check that runs again must not queue: all wait for it."""
    check = function.checks.get(node.kind)
    if check is None or check.node is not node:
        return depth * node.slots
    return node.slots - (check.state == HELD and not check.pending_count)


def _leaves_gap(chunk: Chunk, later: Chunk) -> bool:
    """Return whether a record of both would not fit the other chunks of a script's next attempt."""
    return bool(chunk.series) and (later.series, later.ordinal) != (chunk.series, chunk.ordinal + chunk.size)
