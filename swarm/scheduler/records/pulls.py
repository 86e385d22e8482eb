"""The leader pulls the parts and pages of completions that other nodes have and it lacks.

Each node has one request open at a time, of about `WINDOW_BYTES`, and jobs take turns. So a large record
neither fills the stream that carries orders and reports nor delays a small one. An *item* is the number of
a part, or ``~page`` for a page of completions (`swarm.scheduler.records.fact_table`).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.records.job_facts import NEWS_SYNC, JobRecord, News
from swarm.wire.messages import RECORD_WANT

WINDOW_BYTES: Final = 256 * 1024
FIRST_ITEMS: Final = 2
ITEMS_MAX: Final = 64
"""Items in the first request and in any; the size of the last answer decides in between."""
PATIENCE_S: Final = 8.0
"""No job waits longer for the next answer of a node."""
STREAM_BYTES_MIN: Final = 64 * 1024
STREAM_S: Final = 4.0
"""For so long after a part of that size has come unasked, later ones are taken to be on their way."""


@final
class _Source:
    """What one node has and is asked for.

    Attributes:
        digests: by job, those of its pages and the number of its completions, when it last reported them.
        wanted: by job, the items that are still to come; a page maps to its digest there.
    """

    def __init__(self) -> None:
        self.digests: Final[dict[JobId, tuple[dict[int, int], int]]] = {}
        self.wanted: Final[dict[JobId, dict[int, int]]] = {}
        self.asked: Final[dict[tuple[JobId, int], bool]] = {}
        self.window = FIRST_ITEMS
        self.until = math.inf
        self.is_silent = False


@final
class Pulls:
    """The open requests of one node; see the module's text.

    Args:
        records: of this node, by job.
        effects: takes the requests.
        news: is told when a node has sent all that was wanted of a job.

    Attributes:
        due_at: when :meth:`ask` is wanted although no answer came.
    """

    def __init__(self, records: dict[JobId, JobRecord], effects: list[Effect], news: list[News]) -> None:
        self._records: Final = records
        self._effects: Final = effects
        self._news: Final = news
        self._sources: Final[dict[NodeId, _Source]] = {}
        self._asked: Final[dict[tuple[JobId, int], NodeId]] = {}
        self._streams: dict[JobId, tuple[int, float]] = {}  # the last part that came unasked, and until when
        self.due_at = math.inf

    def note_unasked(self, job: JobId, number: int, size: int, now: float) -> None:
        """Take that an entry node has sent a part: on a slow link, others offer the next ones sooner."""
        if size >= STREAM_BYTES_MIN:
            self._streams[job] = (number, now + STREAM_S)

    def want_parts(self, node: NodeId, job: JobId, numbers: list[int]) -> None:
        """Note parts that a node offers and that are missing here."""
        self._source(node).wanted.setdefault(job, {}).update(dict.fromkeys(numbers, 0))

    def want_pages(self, node: NodeId, job: JobId, digests: dict[int, int], count: int) -> None:
        """Note the digests of a node's pages, and how many completions it has on disk; pull what differs."""
        source, facts = self._source(node), self._records[job].facts
        if count:
            source.digests[job] = (digests, count)
        for page, digest in digests.items():
            if digest != facts.digest_of(page):
                source.wanted.setdefault(job, {})[~page] = digest

    def on_answer(self, job: JobId, item: int, size: int, now: float) -> None:
        """Handle the arrival of an item of `size` bytes."""
        node = self._asked.pop((job, item), None)
        if node is None:
            if item >= 0:
                self.note_unasked(job, item, size, now)
            return
        source = self._sources[node]
        del source.asked[(job, item)]
        source.window = max(1, min(WINDOW_BYTES // (size + 1), 4 * source.window, ITEMS_MAX))
        source.until = now + PATIENCE_S
        source.is_silent = False
        self._finish(source, job, [item])

    def ask(self, now: float) -> None:
        """Send the next request to each node that has none open, or has not answered it in time."""
        self.due_at = math.inf
        if self._streams:
            self._streams = {job: stream for job, stream in self._streams.items() if stream[1] > now}
        for source in self._sources.values():
            if source.asked and source.until <= now:
                source.is_silent = True
                self._news.extend([News(NEWS_SYNC, job) for job in source.wanted])
                for job, item in source.asked:  # a late answer still counts
                    del self._asked[(job, item)]
                    self._finish(source, job, [item])
                source.asked.clear()
        for node, source in self._sources.items():
            if source.wanted and not source.asked:
                self._request(node, source)
                source.until = now + PATIENCE_S
            if source.asked:
                self.due_at = min(self.due_at, source.until)

    def is_awaited(self, job: JobId, node: NodeId = b"") -> bool:
        """Return whether items of a job are still to come from a node, or from any that answers."""
        if node:
            return node in self._sources and job in self._sources[node].wanted
        return any([job in source.wanted and not source.is_silent for source in self._sources.values()])

    def take_lacking(self, node: NodeId, job: JobId, fact_count: int) -> list[int]:
        """Return the pages of a job that a replica with `fact_count` completions may lack."""
        known: tuple[dict[int, int], int] = ({}, 0)
        if node in self._sources:
            known = self._sources[node].digests.pop(job, known)
        # With fewer than it reported, it has dropped its copy meanwhile.
        digests = known[0] if fact_count >= known[1] else {}
        facts = self._records[job].facts
        return [page for page in sorted(facts.pages()) if digests.get(page) != facts.digest_of(page)]

    def forget_node(self, node: NodeId, now: float) -> None:
        """Forget a node that is gone or will report anew."""
        source = self._sources.pop(node, None)
        if source is not None:
            for key in source.asked:
                del self._asked[key]
            self._news.extend([News(NEWS_SYNC, job) for job in source.wanted])
            self.ask(now)

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._streams.pop(job, None)
        for source in self._sources.values():
            source.digests.pop(job, None)
            source.wanted.pop(job, None)

    def _source(self, node: NodeId) -> _Source:
        if node not in self._sources:
            self._sources[node] = _Source()
        return self._sources[node]

    def _request(self, node: NodeId, source: _Source) -> None:
        rows: list[object] = []
        for job in list(source.wanted):
            if len(source.asked) >= source.window:
                break
            source.wanted[job] = source.wanted.pop(job)  # its next turn is behind all others
            items: list[int] = []
            needless: list[int] = []
            for item, digest in source.wanted[job].items():
                if not self._is_missing(job, item, digest):
                    needless.append(item)
                elif len(source.asked) >= source.window:
                    break
                elif job in self._streams and item > self._streams[job][0]:
                    self.due_at = min(self.due_at, self._streams[job][1])
                elif (job, item) not in self._asked:
                    self._asked[(job, item)], source.asked[(job, item)] = node, True
                    items.append(item)
            self._finish(source, job, needless)
            if items:
                rows.append([job, items])
        if rows:
            self._effects.append(Message(node, RECORD_WANT, [rows]))

    def _is_missing(self, job: JobId, item: int, digest: int) -> bool:
        record = self._records.get(job)
        if record is None or record.is_oversized:
            return False
        if item < 0:
            return record.facts.digest_of(~item) != digest
        return item not in record.parts and record.needs_part(item)

    def _finish(self, source: _Source, job: JobId, items: list[int]) -> None:
        wanted = source.wanted.get(job)
        if wanted is None:
            return
        for item in items:
            wanted.pop(item, None)
        if not wanted:
            del source.wanted[job]
            self._news.append(News(NEWS_SYNC, job))
