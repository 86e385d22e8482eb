"""Carries out the scheduler's effects on the mesh, in threads for which no local worker waits."""

from __future__ import annotations

import contextlib
import math
import os
import pickle
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Hashable
from concurrent.futures import CancelledError
from functools import cache, partial
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final, final

import swarm
from swarm.adapter import release_slot
from swarm.adapter.files import HeldWrites, holding_writes
from swarm.adapter.progress import NodeCpu
from swarm.errors import ConnectFailed, ConnectionLost, LocalProtocolError, Refused
from swarm.pools import summary
from swarm.pools.acceptance.evidence import Evidence
from swarm.pools.acceptance.sample import Sample
from swarm.pools.acceptance.unsent_variables import collecting, why_lacking
from swarm.pools.calls import Conflict, NeedsClient, UnfitNode
from swarm.pools.checks import Check
from swarm.pools.commit import Committer, why_failed
from swarm.pools.comparison import MACHINE_CODE
from swarm.pools.core import scheduler as core
from swarm.pools.core.state import ENDED, Batch, Function
from swarm.pools.driver import Driver
from swarm.pools.early.learning import note_accepted
from swarm.pools.options import ON_MESH
from swarm.pools.package_budget import pace_packages
from swarm.pools.recording import timeline
from swarm.pools.recording.recorder import recorder
from swarm.pools.remote import Payload, Remote
from swarm.pools.session import NODES_AGE_S, Session, current_session
from swarm.pools.worker.output import has_handlers, show
from swarm.pools.worker.task import Reply, cause_of

if TYPE_CHECKING:
    from swarm.pools.replay.recorder import Recorder, Ticket

_MATCH_AGAIN_S: Final = 0.1
_AWAY_S: Final = 60.0
_own_node: Final = cache(NodeCpu)
"""All pools of a program share it."""


@final
class _Attempt:
    """What belongs to a batch besides the scheduler's record."""

    def __init__(self) -> None:
        self.payload: Payload | None = None
        self.unsent_variables: set[str] = set()
        self.ticket: Ticket | None = None
        self.check: Check | None = None
        self.values: list[list[Any]] = []
        self.reply = Reply()
        self.cpu_s = self.given_at = 0.0
        self.transport_s: Callable[[], float] = float
        self.traits: set[tuple[str, ...]] = set()
        self.future: Any = None
        self.writes: Any = None
        self.version: Any = None

    def discard(self) -> None:
        if self.writes is not None:
            self.writes.discard()
        if self.future is not None:
            with contextlib.suppress(swarm.SwarmError):
                self.future.cancel()


@final
class Offload:
    """The nodes of one pool."""

    _session: Session
    _remote: Remote
    _committer: Committer

    def __init__(self, pool: Driver) -> None:
        self._pool, self._scheduler = pool, pool.scheduler
        self._attempts: dict[Batch, _Attempt] = {}
        self._evidence: defaultdict[Function, Evidence] = defaultdict(Evidence)
        self._sends: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._is_closed = threading.Event()
        self._version: Any = None
        self._version_for: object = None
        self._recorder: Recorder | None = None
        self._is_match_due = False
        self._conflict_count, self._heard_at, self._away_at = 0, math.inf, 0.0

    def watch_nodes(self) -> None:
        """Connect, and tell the scheduler of the nodes until the pool ends; raises NeedsClient."""
        pool, is_prepared = self._pool, False
        release_slot()
        if store := self._open_store():
            self._ask_to_match()
        if not (store and store.index.left.total()):
            pool.apply(self._scheduler.end_matching)
        while not pool.is_stopped or self._attempts:
            if (
                ((rows := self._rows()) or self._scheduler.is_matching)
                and not is_prepared
                and not pool.is_stopped
            ):
                is_prepared, self._remote = True, Remote(pool)
                self._committer = Committer(self._remote.workspace)
                if store:
                    from swarm.pools.replay.recorder import Recorder  # only submitted scripts need it

                    self._recorder = Recorder(pool, self._remote, store)
                threading.Thread(target=self._keep_sending, name="swarm send", daemon=True).start()
                summary.account.spent_s += time.thread_time()
            if is_prepared:
                self._remote.report()
                summary.account.node_s = _own_node().seconds()
            if not rows and pool.standby is not None:
                pool.standby.release()
            self._apply_later(self._scheduler.on_nodes, rows)
            self._is_closed.wait(NODES_AGE_S)
        self.close()

    def handle(self, effect: int, batch: Batch) -> None:
        """Begin an effect, under the dispatcher's lock."""
        if effect == core.MATCH:
            self._ask_to_match()
            return
        attempt = self._attempts.setdefault(batch, _Attempt())
        if effect == core.SEND:
            if batch.is_check() and attempt.check is None:
                with contextlib.suppress(swarm.SwarmError):  # before the local call can write
                    attempt.version = self._remote.workspace.refresh()
                attempt.check = Check(self._remote.workspace, attempt.version)
            self._sends.put(partial(self._send, batch, attempt))
        elif effect == core.DISCARD:
            self._attempts.pop(batch).discard()
        else:
            self._pool.post(self._compare if effect == core.COMPARE else self._commit, batch, attempt)

    def keep_local_result(
        self, batch: Batch, order: tuple[int, int], values: list[Any], sample: Sample
    ) -> None:
        """Keep the local side of a check."""
        if (attempt := self._attempts.get(batch)) is not None and attempt.check is not None:
            attempt.check.keep_local(order, values, sample)

    def close(self) -> None:
        """End the threads and the job, without waiting."""
        self._is_closed.set()
        self._sends.put(None)

    def _apply_later(self, handler: Callable[..., None], *args: Any) -> None:
        """Have the dispatcher's thread give the scheduler an input."""
        self._pool.post(self._pool.apply, handler, *args)

    def _open_store(self) -> Any:
        if self._pool.is_replayed:
            from swarm.pools.replay.store import current_store  # only submitted scripts need it

            with contextlib.suppress(swarm.SwarmError):  # `_rows` says it
                self._session = current_session()
                return current_store()
        return None

    def _ask_to_match(self) -> None:
        if not self._is_match_due:
            self._is_match_due = True
            self._sends.put(self._match)

    def _match(self) -> None:
        self._is_match_due, began_s = False, time.monotonic()
        try:
            if self._recorder is not None and not self._pool.is_stopped and self._recorder.look_up():
                threading.Timer(_MATCH_AGAIN_S + time.monotonic() - began_s, self._ask_to_match).start()
        except Exception as error:  # the calls must not wait for ever
            summary.say(f"finished calls run again, since their records cannot be used: {error!r}")
            self._pool.apply(self._scheduler.end_matching)

    def _restore(self, batch: Batch, attempt: _Attempt) -> None:
        """Do for a recorded batch what sending and receiving do for others; raises Conflict."""
        assert self._recorder is not None, "it has found the record"
        for piece in list(batch.pieces):
            self._pool.on_taken(piece.chunk.calls)
        attempt.discard()
        attempt.writes, (entry, runs) = HeldWrites(), batch.record
        attempt.reply, attempt.values = self._recorder.restore(entry, runs, attempt.writes)

    def _on_replayed(self, batch: Batch, conflict: NeedsClient | None) -> None:
        if self._recorder is not None and batch.record is not None:
            entry, runs = batch.record
            self._recorder.on_replayed(entry, runs, conflict)

    def _rows(self) -> list[tuple[str, str, int]]:
        try:
            self._session = current_session()
            nodes = self._session.nodes(with_own=self._pool.placement == ON_MESH)
        except (swarm.SwarmError, NeedsClient, OSError) as error:
            if not self._pool.is_stopped:
                summary.reasons[summary.NO_MESH] = str(error) or "the mesh does not answer"
                if self._pool.placement.is_remote:
                    summary.say(f"running on this computer only: {summary.reasons[summary.NO_MESH]}")
            return []
        summary.reasons.pop(summary.NO_MESH, None)
        timeline.mark(timeline.CONNECTED)
        if self._was_away() and time.time() - self._heard_at > _AWAY_S and not self._pool.is_stopped:
            self._sends.put(self._remote.close)  # an idle pool would later take the job's end for a cancel
        self._heard_at = time.time()
        return [
            (
                one["name"],
                f"{one['platform']} {one['arch']} with Python {one['python']}",
                math.ceil(one["slots"]),
            )
            for one in nodes
        ]

    def _keep_sending(self) -> None:
        while (send := self._sends.get()) is not None:
            self._session.endings.add(self._end_job)
            pace_packages(self._session.mesh)
            send()
            del send
        self._end_job()
        self._session.endings.discard(self._end_job)

    def _end_job(self) -> None:
        for attempt in list(self._attempts.values()):
            attempt.discard()
        self._remote.close()

    def _send(self, batch: Batch, attempt: _Attempt) -> None:
        if batch.state == ENDED or self._pool.is_stopped:
            self._fail(batch, core.AGAIN)
            return
        if self._pool.placement != (False, True) and not self._claim(batch):
            return
        began_s = time.thread_time()
        for piece in list(batch.pieces):
            self._pool.on_taken(piece.chunk.calls)
            if piece.error is not None:
                summary.say(f"{_name_of(batch)} fails here with {piece.error!r}, so nodes get one try")
        try:
            if attempt.payload is None:
                with collecting() as of_commands:  # each brings its own variables
                    attempt.payload = self._remote.payload(batch)
                attempt.unsent_variables = set[str]().union(
                    *(of_commands or [self._remote.unsent_variables()])
                )
            attempt.ticket = self._recorder.ticket(batch, attempt.payload.names) if self._recorder else None
            is_fresh = attempt.check is not None and attempt.check.needs_new_process()
            attempt.given_at = time.time()
            version = attempt.version = attempt.version or self._current_version()
            if batch.count:  # a load may wait for packages, which have their own account
                attempt.transport_s = self._session.meter.begin()
            with holding_writes() as attempt.writes:
                attempt.future = self._remote.submit(self._session, batch, attempt.payload, version, is_fresh)
        except BaseException as error:
            self._on_error(batch, error, self._remote.job)
            return
        attempt.cpu_s = time.thread_time() - began_s
        arguments = batch, attempt, self._remote.job
        receiver = threading.Thread(target=self._receive, args=arguments, name="swarm reply", daemon=True)
        receiver.start()
        if batch not in self._attempts:
            attempt.discard()

    def _claim(self, batch: Batch) -> bool:
        """Return whether the program still wants all calls of a batch, which is dropped otherwise."""
        if cancelled := [one for one in list(batch.pieces) if not one.chunk.calls.is_wanted()]:
            self._apply_later(self._scheduler.on_cancelled, batch, cancelled)
        return not cancelled

    def _current_version(self) -> Any:
        """Return one that is as new as the latest calls and conflicts. A commit notices later changes."""
        scheduler = self._scheduler
        key = (
            scheduler.added_count,
            self._conflict_count,
            scheduler.backlog.limit == 1 and scheduler.done_count,
        )
        if key != self._version_for:
            self._version, self._version_for = self._remote.workspace.refresh(), key
        return self._version

    def _receive(self, batch: Batch, attempt: _Attempt, job: Any) -> None:
        pool = self._pool
        try:
            reply = attempt.reply = attempt.future.result()
            if attempt.payload is not None:
                self._remote.remember(attempt.payload, reply.imports)
            if reply.lacked:
                self._sends.put(partial(self._add_packages, batch, reply.lacked))
                return
            if reply.record is not None:
                self._screen(batch, attempt)
            if reply.outside:
                why = self._committer.refusal(reply.reason, reply.outside, reply.cause == core.UNFIT_NODE)
                reply = reply._replace(cause=cause_of(why), reason=str(why))
            if reply.cause is not None:
                pool.post(self._on_refused, batch, reply.cause, reply.reason)
                return
            attempt.values = [_loaded(*one) for one in reply.results]
            if self._recorder is not None:
                ticket = None if self._doubts(batch, reply) else attempt.ticket
                self._recorder.record(batch, ticket, reply, attempt.values, attempt.writes)
        except BaseException as error:
            self._on_error(batch, error, job)
            return
        size_bytes, cpu_s = self._count_bytes(batch, attempt), attempt.cpu_s + time.thread_time()
        cpu_s += attempt.transport_s()
        attempt.payload, attempt.future = attempt.check and attempt.payload, None
        pool.has_started.set()
        timeline.mark(timeline.RETURNED if batch.count else timeline.READY, batch.node.name)
        if batch.count:
            summary.reasons[summary.TOO_SLOW] = (
                "each call served to check a node; --unchecked skips that"
                if pool.placement.is_remote
                else "no node would have returned its calls in time; nodes need more or longer calls"
            )
        self._apply_later(self._scheduler.on_cost, batch, cpu_s, size_bytes)
        if reply.output or reply.record.has_writes:
            self._apply_later(self._scheduler.on_effects, batch)
        counts = list(map(len, attempt.values))
        self._apply_later(self._scheduler.on_reply, batch, counts, reply.seconds, reply.previous)

    def _on_refused(self, batch: Batch, cause: int, reason: str) -> None:
        """A foreign system's own libraries may be the obstacle, so nodes with another get their try."""
        summary.account.has_declined |= cause == core.UNFIT_NODE
        system = batch.node.kind.split()[0]
        others = self._scheduler.backlog.nodes_for(batch.function, math.inf)
        is_odd = system != sys.platform and any([one.kind.split()[0] != system for one in others])
        self._fail(batch, core.UNFIT_NODE if is_odd and cause == core.NEEDS_CLIENT else cause, reason)

    def _count_bytes(self, batch: Batch, attempt: _Attempt) -> int:
        """Record what a batch has needed, and return how much of that has crossed the link."""
        reply, seen = attempt.reply, attempt.reply.record.footprint.seen
        versions = [(name, seen.versions.get(name, ())) for name in seen.read]
        files: dict[Hashable, int] = {(name, one): one[1] for name, one in versions if len(one) > 1}
        parts = attempt.payload.parts if attempt.payload else []
        pickles: dict[Hashable, int] = {hash(one): len(one) for one in parts}
        size_bytes: int = max(reply.record.footprint.size_bytes - sum(files.values()), 0)
        size_bytes += sum([len(one) for result in reply.results for one in result])
        if attempt.check is None or attempt.check.first.record is None:  # a repetition shares all with itself
            recorder.on_batch(batch.count, files, pickles, size_bytes)
        return size_bytes + self._session.meter.add_inputs(batch.node.name, files | pickles)

    def _screen(self, batch: Batch, attempt: _Attempt) -> None:
        """Raise NeedsClient if a reply shows an obstacle; also that of a trial, whose worker may stay."""
        pool, reply = self._pool, attempt.reply
        pool.shared_globals.note([batch.function.name], reply.changes)
        self._committer.screen(reply.record, attempt.writes)
        if reason := why_lacking(reply.trace, self._remote.workspace.top, attempt.unsent_variables):
            raise NeedsClient(reason)
        if reply.setup is not None:
            self._committer.screen_setup(reply.setup, attempt.writes, pool.started_at)
        if not has_handlers(reply.output, pool.handlers):
            raise NeedsClient("it logs to a handler that only the workers have; add that in the initializer")
        if reason := pool.shared_globals.obstacle(batch.function.name):
            raise NeedsClient(reason)

    def _is_home(self, batch: Batch) -> bool:
        """Return whether a batch has run on the node of a submitted script."""
        return self._pool.is_replayed and batch.node.name == os.environ.get("SWARM_NODE")

    def _doubts(self, batch: Batch, reply: Reply) -> list[Any]:
        trace = reply.trace
        # Only a doubt about the script itself, or its real workers, keeps the submitter's originals.
        is_believed = self._is_home(batch) and not trace.replaced
        return [] if is_believed else self._evidence[batch.function].doubts(trace)

    def _unchecked(self, batch: Batch, reply: Reply) -> set[tuple[str, ...]]:
        evidence, node = self._evidence[batch.function], batch.node
        return (
            evidence.unchecked(node.name, node.kind, reply.locale, reply.trace)
            if batch.function.is_checked
            else set()
        )

    def _add_packages(self, batch: Batch, packages: list[str]) -> None:
        try:
            self._remote.include(set(), set(packages))
        except BaseException as error:
            self._on_error(batch, error, None)
        else:
            self._fail(batch, core.AGAIN)

    def _compare(self, batch: Batch, attempt: _Attempt) -> None:
        if (check := attempt.check) is None or not batch.is_check():
            return
        try:
            is_settled = check.add_run(attempt.values, attempt.writes, attempt.reply)
        except Exception as error:
            self._fail(batch, core.NEEDS_CLIENT, f"its results cannot be compared: {error}")
            return
        attempt.discard()
        if not is_settled and batch.function.is_checked:
            # A time in whole seconds must not look repeatable.
            repeat = self._pool.apply, self._scheduler.repeat, batch
            timer = threading.Timer(float(check.needs_new_process()), self._pool.post, repeat)
            timer.start()
        else:
            self._conclude(batch, check)

    def _conclude(self, batch: Batch, check: Check) -> None:
        """Act on a settled check. If unchecked, it only tells whether home has had the same failures."""
        evidence, node, is_checked = self._evidence[batch.function], batch.node, batch.function.is_checked
        evidence.on_statuses(*check.judge_failures())
        found = [str(one) for one in check.found if is_checked and not one.is_binary]
        suffixes, is_certain = evidence.unexplained(
            node.name, check.suffixes, check.nearby if is_checked else set()
        )
        found += [
            f"its programs change files like '*{one}' only here" for one in sorted(suffixes) if is_certain
        ]
        doubts = self._doubts(batch, check.first)
        if found:
            is_of_kind = evidence.on_differed(node.name, node.kind, check.first.trace)
            reason = (
                f"{doubts[0].text} there, and {found[0]}"
                if doubts
                else f"{found[0]}; --unchecked accepts that"
            )
            if any([difference.place in MACHINE_CODE.values() for difference in check.found]):
                reason += "; for C and C++, see `swarm cc --help`"
            self._fail(batch, core.UNFIT_KIND if is_of_kind else core.UNFIT_NODE, reason)
        elif doubts and evidence.on_doubtful(node.name):
            self._fail(batch, core.UNFIT_NODE, f"{doubts[0].text} there, so its calls had to run here again")
        else:
            for one in check.found[:is_checked]:
                summary.say(f"{_name_of(batch)} encodes a file differently on {node.kind}: {one}")
            if not suffixes:  # else the node's next batch is checked too
                evidence.on_agreed(node.name, self._unchecked(batch, check.first))
            self._pool.apply(self._scheduler.on_agreed, batch)

    def _admit(self, batch: Batch, attempt: _Attempt) -> bool:
        """Return whether a batch may be committed, or else tell the scheduler; raises NeedsClient."""
        pool, reply, evidence = self._pool, attempt.reply, self._evidence[batch.function]
        attempt.traits, doubts = self._unchecked(batch, reply), self._doubts(batch, reply)
        if reply.setup is not None:
            self._committer.screen_setup(reply.setup, attempt.writes, pool.started_at)
        # A real worker that starts later would empty the file that the initializer has made.
        made = {name for name, (_, is_append) in attempt.writes.files().items() if not is_append}
        is_early = reply.setup is not None and made & reply.setup.written and not pool.has_initialized
        if is_early or (doubts and any([one.error is not None for one in batch.pieces])):
            self._fail(batch, core.RAISED)
            return False
        is_due = not (doubts or self._is_home(batch)) and evidence.take_sample(reply.trace)
        if doubts or attempt.traits or is_due:
            self._doubt(batch, attempt, may_wait=not (doubts or is_due))
            return False
        if reason := pool.shared_globals.obstacle(batch.function.name, reply.changes):
            raise NeedsClient(reason)
        evidence.on_committed(batch.node.name)
        return True

    def _doubt(self, batch: Batch, attempt: _Attempt, may_wait: bool) -> None:
        """Make a batch a check, unless it `may_wait` for one with the same traits; raises Conflict."""
        if stale := self._committer.stale(attempt.reply.record):  # the check would blame the node
            raise Conflict(f"it uses {min(stale)!r}, which changes while it runs")
        checks = [
            other
            for other, one in self._attempts.copy().items()
            if may_wait and one.check and other.function is batch.function and one.traits & attempt.traits
        ]
        if not checks:
            attempt.check = Check(self._remote.workspace, attempt.version)
        self._apply_later(self._scheduler.on_doubted, batch, next(iter(checks), None))

    def _commit(self, batch: Batch, attempt: _Attempt) -> None:
        pool, results = self._pool, list[Any](attempt.values)
        if not self._claim(batch):
            return
        with pool.committing:
            if pool.is_stopped or batch.state == ENDED:
                self._fail(batch, core.AGAIN)
                return
            try:
                if batch.record is not None:
                    self._restore(batch, attempt)
                    results, self._version_for = list(attempt.values), None
                elif not self._admit(batch, attempt):
                    return
                reply, is_serial = attempt.reply, self._scheduler.backlog.limit == 1
                created = reply.setup.written if reply.setup else frozenset()
                self._committer.commit(
                    reply.record, attempt.writes, is_serial, attempt.given_at or None, created
                )
                self._on_replayed(batch, None)
                timeline.mark(timeline.ACCEPTED, batch.node.name)
                note_accepted(batch.function.name)
            except NeedsClient as reason:
                self._on_replayed(batch, reason)
                self._fail(batch, cause_of(reason), reason)
                return
            except Exception as error:  # some files may be in place, so nothing runs again
                results = [error] * len(results)
        self._attempts.pop(batch, attempt).discard()
        try:
            show(attempt.reply.output, pool.redirected, pool.handlers)
        finally:
            pool.apply(self._scheduler.on_committed, batch, results)

    def _on_error(self, batch: Batch, error: BaseException, job: Any) -> None:
        if batch.state == ENDED:
            return
        is_lost = isinstance(error, ConnectionLost | ConnectFailed | LocalProtocolError | TimeoutError)
        is_cancelled = isinstance(error, swarm.TaskCancelled | CancelledError)
        # A new leader does not know that a job had expired, and a forgotten job refuses tasks.
        if (is_cancelled or isinstance(error, Refused)) and job is not None:
            is_lost = job.has_expired or job is not self._remote.job or self._was_away()
        if is_lost or self._pool.is_stopped:
            self._sends.put(lambda: self._remote.close() if job is self._remote.job else None)
            self._fail(batch, core.LOST)
        elif is_cancelled:  # by `swarm cancel`
            self._pool.cancellation = error if self._pool.placement.is_remote else None
            summary.reasons[summary.OBSTACLE] = "its job was cancelled"
            self._apply_later(self._scheduler.recall)
        else:
            reason = why_failed(error)
            self._fail(batch, cause_of(reason), reason)

    def _was_away(self) -> bool:
        """Return whether the mesh was lately out of reach, by a clock that goes on during sleep."""
        if time.time() - self._heard_at > 2 * NODES_AGE_S:
            self._away_at = time.time()
        return time.time() - self._away_at < _AWAY_S

    def _fail(self, batch: Batch, cause: int, reason: object = "") -> None:
        self._conflict_count += cause in (core.CONFLICT, core.RAISED)

        def fail(now: float) -> None:
            is_news = batch.state != ENDED and not batch.function.is_local and not self._pool.is_stopped
            if (
                cause == core.CONFLICT
                and batch.check_key == batch.node.kind
                and not self._scheduler.is_serial
            ):
                # The local call may have removed its input. `_admit` checks the next batch after it has run.
                self._scheduler.on_agreed(batch, now)
            self._scheduler.on_failed(batch, cause, now)
            nodes = {core.UNFIT_NODE: batch.node.name, core.UNFIT_KIND: batch.node.kind}.get(cause, "")
            if is_news and (nodes or batch.function.is_local):
                summary.say_obstacle(reason, _name_of(batch), nodes)
            if cause == core.CONFLICT:
                summary.reasons.setdefault(summary.OBSTACLE, str(reason))

        self._apply_later(fail)


def _name_of(batch: Batch) -> str:
    return repr(batch.function.name.partition(":")[2])


def _loaded(data: bytes, *buffers: bytes) -> Any:
    try:
        return pickle.loads(data, buffers=map(bytearray, buffers))
    except BaseException as error:
        raise UnfitNode(f"its result cannot be loaded: {error!r}") from None
