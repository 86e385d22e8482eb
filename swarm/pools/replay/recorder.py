"""Records the batches of one pool, and turns earlier records into batches that only need a commit."""

from __future__ import annotations

import contextlib
import itertools
import pickle
import time
from collections.abc import Iterable, Sequence
from typing import IO, Any, Final, NamedTuple, final

from swarm.adapter.files import HeldWrites
from swarm.adapter.fingerprints import BY_NAME, DIGEST_BYTES, WITH_GLOBALS, Fingerprints
from swarm.adapter.replay import ANY_MODULE, TREE_PREFIX, Relocation, given_variables, module_version
from swarm.adapter.workers import Name, dump_named
from swarm.pools import summary
from swarm.pools.calls import Conflict, NeedsClient
from swarm.pools.core.state import Batch, Chunk
from swarm.pools.driver import Driver
from swarm.pools.remote import Remote
from swarm.pools.replay.context import Context, Scope, parts_of_scope, sent_packages
from swarm.pools.replay.files import inputs_of
from swarm.pools.replay.matching import Entry, Matching, Run, split_keys
from swarm.pools.replay.store import Store
from swarm.pools.replay.tally import VARYING
from swarm.pools.worker.history import Provenance
from swarm.pools.worker.task import Reply

_FREE_S: Final = 1.0
_SHARE: Final = 0.03
_FREE_BYTES: Final = 64 * 1024 * 1024
_BYTES_PER_S: Final = 256 * 1024
"""A pool may spend so much on keys and on records, and so much more for each second of its calls."""
_CHANGERS_MAX: Final = 1024
_GRACE_S: Final = 1.0
"""After so long without new calls, a record waits no longer for its other ones."""
_WAITS_MAX: Final = 10


class Ticket(NamedTuple):
    """What identifies a batch, as it was when it left.

    Attributes:
        keys: of each piece.
        own, shared: the context of its own calls, and of all that its worker may have run; None for unknown.
    """

    keys: list[bytes]
    own: Context
    shared: Context | None


@final
class Recorder:
    """The records of one pool. `ticket` and `look_up` are for the thread that uses its `Remote`."""

    def __init__(self, pool: Driver, remote: Remote, store: Store) -> None:
        self._pool, self._remote, self._store, self._root = pool, remote, store, remote.workspace.top
        self._credit_s, self._credit_bytes = _FREE_S, float(_FREE_BYTES)
        self._changers: frozenset[bytes] | None = frozenset()
        self._scope: tuple[object, Scope] = None, Scope()
        self._contexts: dict[Scope, Context | NeedsClient] = {}
        self._changes: dict[object, str] = {}
        self._keys: dict[Chunk, bytes] = {}
        self._taken: dict[Chunk, bytearray] = {}
        self._values: dict[Entry, dict[int, Any]] = {}
        self._news_at = self._progress_at = 0.0
        self._obstacles: dict[str, int] = {}

    # Recording

    def ticket(self, batch: Batch, names: Iterable[Name]) -> Ticket | None:
        """Return what identifies a batch whose pickles name some definitions, None if it gets no record."""
        if batch.is_trial or not self._store.is_open:
            return None
        began_s = time.thread_time()
        try:
            if self._credit_s < 0:
                raise NeedsClient("it is quicker to compute than to record")
            if TREE_PREFIX in str(self._remote.workspace.root.relative_to(self._root)):
                # The names of its files then contain the folder of this attempt.
                raise NeedsClient("the script is given a folder of its node")
            scope, shared = self._sent_scope(), None
            own = self._context(scope._replace(names=tuple(sorted(names))))
            with contextlib.suppress(NeedsClient):
                shared = self._context(scope)
            return Ticket(self._keys_of(batch.calls), own, shared)
        except (Exception, NeedsClient) as error:
            self._note_obstacle(batch, error)
            return None
        finally:
            self._credit_s -= time.thread_time() - began_s

    def record(
        self, batch: Batch, ticket: Ticket | None, reply: Reply, values: list[list[Any]], writes: HeldWrites
    ) -> None:
        """Record a batch that has just arrived. Its commit may have to wait long for earlier calls."""
        self._credit_s += _SHARE * reply.seconds
        self._credit_bytes += _BYTES_PER_S * reply.seconds
        for chunk, start, count in batch.calls:
            self._store.tally.on_computed(chunk.series, [(chunk.ordinal + start, count)])
        provenance = reply.provenance
        sent = zip(ticket.keys if ticket else (), values, strict=False)
        keys = b"".join([some[: len(done) * DIGEST_BYTES] for some, done in sent])
        if provenance.changes_worker and (known := self._changers) is not None:
            self._changers = known.union(split_keys(keys)) if keys and len(known) < _CHANGERS_MAX else None
        try:
            # Also without a record: later batches of its worker may remember a file that is gone by then.
            appended = {name for name, (_, is_append) in writes.files().items() if is_append}
            inputs = inputs_of(self._root, reply.record.footprint, provenance, appended)
            if ticket is not None:
                entry = self._entry(batch, reply, keys, list(map(len, values)))
                entry.context = _context_of(ticket, provenance, batch.node.name)
                entry.is_pure = not (writes.names() or reply.output or entry.shape)
                self._add(entry, inputs, self._portable(reply, values), writes)
        except (Exception, NeedsClient) as error:
            if not writes.is_discarded:
                self._note_obstacle(batch, error)

    def _entry(self, batch: Batch, reply: Reply, keys: bytes, counts: list[int]) -> Entry:
        provenance = reply.provenance
        after = self._changers if provenance.follows_change else frozenset()
        if provenance.obstacle or after is None:
            raise NeedsClient(provenance.obstacle or "other calls change its worker's globals")
        if reply.record.bytecode:
            raise NeedsClient("it writes bytecode")
        pieces = [
            (chunk, start, count) for (chunk, start, _), count in zip(batch.calls, counts, strict=False)
        ]
        runs = [(chunk.ordinal + start, count) for chunk, start, count in pieces]
        entry = Entry(pieces[0][0].series, runs, keys, after=after, seconds=reply.seconds)
        if provenance.changes_arguments:
            entry.shape = [(start, count, chunk.size) for chunk, start, count in pieces]
        return entry

    def _portable(self, reply: Reply, values: list[list[Any]]) -> Reply:
        """Return a reply without the ids that only this process has for its classes and sentinels."""

        def inspect(item: object) -> None:
            if type(item) is object:
                raise NeedsClient("it returns an `object()`")

        if self._pool.standby is None or any([b"sentinel" in one[0] for one in reply.results]):
            pickles = [dump_named(one, inspect) for one in values]
            reply = reply._replace(results=[(one.data, *one.buffers) for one in pickles])
        return reply._replace(provenance=None)

    def _add(self, entry: Entry, inputs: object, reply: Reply, writes: HeldWrites) -> None:
        def write_body(file: IO[bytes]) -> list[range]:
            pickle.dump((inputs, reply.record), file, 5)
            pickle.dump((str(self._root), reply.results, reply.output), file, 5)
            return writes.dump(file)

        size_bytes = sum([path.stat().st_size for path, _ in writes.files().values()])
        size_bytes += sum(map(len, itertools.chain(*reply.results, [one for _, one in reply.output])))
        if size_bytes > self._credit_bytes:
            raise NeedsClient("it is quicker to compute than to record")
        self._credit_bytes -= size_bytes
        self._store.add(entry, size_bytes, write_body)

    def _note_obstacle(self, batch: Batch, why: object) -> None:
        """Say it once, unless it is only each worker's first batch, which often loads something."""
        for chunk, start, size in batch.calls:
            self._store.tally.on_computed(chunk.series, [(chunk.ordinal + start, size)], str(why))
        name, nodes = batch.function.name, list(self._pool.scheduler.backlog.nodes.values())
        count = self._obstacles[name] = self._obstacles.get(name, 0) + 1
        if count > 2 * sum([one.slots for one in nodes]) and not self._pool.is_stopped:
            self._obstacles[name] = -(2**62)
            summary.say(f"a restart will repeat calls of {name.partition(':')[2]!r}: {why}")

    # Identity

    def _keys_of(self, calls: Iterable[tuple[Chunk, int, int]]) -> list[bytes]:
        depth = WITH_GLOBALS if self._pool.standby is None else BY_NAME
        prints = Fingerprints(str(self._root), depth, across_edits=True)

        def keys_of(chunk: Chunk, start: int, count: int) -> bytes:
            def digest(function: Any, items: Sequence[Any]) -> bytes:
                common = prints.of((chunk.series, chunk.calls.style, function))
                return b"".join([prints.of(one, common) for one in items[start : start + count]])

            return bytes(chunk.calls.for_node(digest))

        return list(itertools.starmap(keys_of, calls))

    def _sent_scope(self) -> Scope:
        remote, standby = self._remote, self._pool.standby
        names, _, environ = sent = remote.sent()
        if sent != self._scope[0]:
            packages = () if standby is None else standby.call(sent_packages)
            self._scope = sent, Scope(tuple(sorted(names)), (), packages, tuple(sorted(environ)))
        return self._scope[1]

    def _context(self, scope: Scope) -> Context:
        """Return what workers get now, within a scope of any attempt; raises NeedsClient."""
        if scope not in self._contexts:
            standby, root = self._pool.standby, str(self._root)
            try:
                self._remote.include(set(scope.names), set(scope.packages))
                parts = [] if standby is None else standby.call(parts_of_scope, scope, root)
                process = Fingerprints(root, BY_NAME).of(
                    (self._remote.process(scope.environ), given_variables())
                )
                parts.append(("an environment variable, or the script's folder or arguments", process))
                self._contexts[scope] = Context(scope, tuple(parts))
            except NeedsClient as reason:
                self._contexts[scope] = reason
        if isinstance(context := self._contexts[scope], NeedsClient):
            raise context.with_traceback(None)
        return context

    def _change_of(self, context: Context) -> str:
        """Return what differs from the context of a record, "" if nothing does; raises NeedsClient."""
        for name, version in sorted(context.modules):
            if module_version(name) != version:
                return "packages have changed" if name == ANY_MODULE else f"the module {name!r} has changed"
        # The script may now give settings to a package that only its calls had imported.
        packages = tuple(sorted({*context.scope.packages, *[name for name, _ in context.modules]}))
        before, now = (
            dict(context.parts),
            dict(self._context(context.scope._replace(packages=packages)).parts),
        )
        for part in [*[one for one in before if one in now], *sorted(before.keys() ^ now.keys())]:
            if before.get(part) != now.get(part):
                return f"{part} has changed" + f" ({VARYING})" * (not part.startswith("the definition"))
        changed = [one for one in context.programs if (context.node, one) in self._store.changed_programs]
        return min(changed).change() if changed else ""

    # Replaying

    def look_up(self) -> bool:
        """Tell the scheduler which waiting calls have records; return whether to call this again soon."""
        pool, index, now = self._pool, self._store.index, time.monotonic()
        self._progress_at = self._progress_at if self._keys else now
        for chunk in [one for one in list(pool.scheduler.unmatched) if one not in self._keys]:
            self._keys[chunk], self._taken[chunk], self._news_at = b"", bytearray(), now
            if index.left[chunk.series] or index.awaited:
                with contextlib.suppress(Exception, NeedsClient):
                    (self._keys[chunk],) = self._keys_of([(chunk, 0, chunk.size)])
                    self._taken[chunk] = bytearray(chunk.size)
                    index.awaited.difference_update(split_keys(self._keys[chunk]) if index.awaited else ())
        may_wait = now < min(self._news_at + _GRACE_S, self._progress_at + _WAITS_MAX * _GRACE_S)
        matching = Matching(index, self._keys, self._taken, self._suits, may_wait)
        found, done = matching.decide()
        self._progress_at = now if found else self._progress_at
        pool.apply(pool.scheduler.on_matched, found, done)
        if not index.left.total():
            pool.apply(pool.scheduler.end_matching)
        return matching.is_incomplete

    def restore(self, entry: Entry, runs: list[Run], writes: HeldWrites) -> tuple[Reply, list[list[Any]]]:
        """Stage the files of a record; return its reply and the values of some runs. Raises Conflict."""
        try:
            with self._store.body_of(entry) as file:
                record, known = self._present(file), self._values.pop(entry, None)
                values, output = (known, []) if known else self._load(file, writes)
            taken = [[values.pop(one.position + at) for at in range(one.size)] for one in runs]
        except Exception as error:
            raise Conflict(f"its record cannot be loaded: {error!r}") from None
        if values:  # for its other runs
            self._values[entry] = values
        return Reply(output=output, record=record), taken

    def on_replayed(self, entry: Entry, runs: list[Run], conflict: object = None) -> None:
        """Take a record that was committed, or why it was not."""
        if conflict is not None:
            self._store.tally.on_rejected(entry.series, entry.runs, str(conflict))
            return
        self._store.tally.on_reused(entry.series, [(one.chunk.ordinal + one.start, one.size) for one in runs])
        summary.say("reusing the finished calls of an earlier run")  # the count follows when the script ends

    def _load(self, body: IO[bytes], writes: HeldWrites) -> tuple[dict[int, Any], list[tuple[int, Any]]]:
        root, results, output = pickle.load(body)
        writes.load(body, self._root)
        moved = Relocation([root], str(self._root))
        pieces = [pickle.loads(moved.pickled(one[0]), buffers=map(bytearray, one[1:])) for one in results]
        output = [(number, _relocated(moved, one)) for number, one in output]
        return dict(enumerate(itertools.chain(*pieces))), output

    def _present(self, body: IO[bytes]) -> Any:
        inputs, record = pickle.load(body)
        seen = inputs.present(self._root, record.footprint.seen)
        return record._replace(footprint=record.footprint._replace(seen=seen))

    def _suits(self, entry: Entry, with_files: bool) -> bool:
        try:
            if (context := entry.context) not in self._changes:
                self._changes[context] = self._change_of(context)
            if not (change := self._changes[context]) and with_files:
                with self._store.body_of(entry) as file:
                    inputs, record = pickle.load(file)
                inputs._replace(continued=()).present(self._root, record.footprint.seen)
        except (Exception, NeedsClient) as error:
            change = str(error) or repr(error)
            self._changes.setdefault(entry.context, change)
        if not (change or self._store.index.awaited.isdisjoint(entry.after)):
            change = "they followed other calls that had changed their worker's globals"
        if change:
            self._store.tally.on_rejected(entry.series, entry.runs, change)
        return not change


def _context_of(ticket: Ticket, provenance: Provenance, node: str) -> Context:
    """Return that of a batch that has ended; raises NeedsClient."""
    if (context := ticket.shared if provenance.follows_change else ticket.own) is None:
        raise NeedsClient("other calls change its worker's globals")
    names = [*provenance.modules, *[ANY_MODULE] * provenance.starts_python]
    modules = frozenset([(name, version) for name in names if (version := module_version(name)) is not None])
    return context._replace(modules=modules, node=node, programs=provenance.programs)


def _relocated(moved: Relocation, content: Any) -> Any:
    if isinstance(content, bytes):
        return moved.printed(content)
    return {key: moved.text(one) if isinstance(one, str) else one for key, one in content.items()}
