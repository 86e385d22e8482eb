"""The blocks of files, as an owner of `swarm.scheduler.replication.replicator`.

A leader may not know all name records, so it never concludes that a block is unused. It deletes one when the
removal of every file in it is on disk. A block of no known file is a *draft*: after `DRAFT_S` its holders are
told to delete it unless they have confirmed it for a file (`swarm.node.claims`).

Nodes report the digest that their copy really has, so a *damaged* copy is one with another digest. It does
not count as a replica, but readers still use its intact chunks. Like the copy of a node that leaves, it is
given up only when enough other holders have read theirs back since. If all copies are damaged, their holders
exchange chunks (BLOCK_REPAIR).
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Message
from swarm.core.ids import NodeId, ObjectName
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.replicator import LOOK_S, Entry, Owner, Replicator
from swarm.scheduler.term import Term
from swarm.scheduler.workers import Worker
from swarm.wire.files import BlockRef, Row
from swarm.wire.messages import BLOCK_REPAIR, ENCODING_RAW
from swarm.wire.orders import InputRef

DRAFT_S: Final = 6 * 3600.0
DRAFT_LOOK_S: Final = 60.0
WEIGHT_BYTES: Final = 2 * 1024 * 1024
"""Four full blocks are repaired at a time: more would only take the memory and the links of small boards."""
REPAIR_FIRST_S: Final = 2.0
REPAIR_MAX_S: Final = 6 * 3600.0
"""Between two attempts to repair a block from the same damaged copies: doubles from the first to this."""
SAFE: Final = 0
PENDING: Final = 1
LOST: Final = 2
STUCK: Final = 3
"""Of a block that is being written: it has its copies, is getting them, has none, or cannot get more."""


@final
class Block:
    """What the leader knows of a block.

    Attributes:
        files, removed, shares: how many of its files exist, are removed, and were written.
        held: how many are replaced, and may yet come back (`removals`).
        draft_until: from when on its writer is taken to be gone.
        commit_until: until when a writer waits for its holders to confirm it.
        holders, alone, missing: as counted in the totals: how many have it, those who could not leave without
            it being lost, and how many copies it lacks.
        needed: as counted too: the holders that may not leave yet.
        going: the holders that are leaving or have damaged copies.
        starts: the offsets of its files, but for 0.
        repairers, repair_at, repair_pause_s: who was last told to repair it, and when that is repeated.
    """

    def __init__(self, ref: BlockRef) -> None:
        self.ref = ref
        self.copies, self.files, self.removed, self.shares = 0, 0, 0, 0
        self.held = 0
        self.draft_until, self.commit_until = 0.0, 0.0
        self.is_counted, self.holders, self.missing = False, 0, 0
        self.alone: list[NodeId] = []
        self.needed: list[NodeId] = []
        self.going: list[NodeId] = []
        self.starts: Final[dict[int, bool]] = {}
        self.repairers: list[NodeId] = []
        self.repair_at, self.repair_pause_s = 0.0, REPAIR_FIRST_S

    def is_dead(self) -> bool:
        """Return whether all its files are removed."""
        return not self.files and 0 < self.shares <= self.removed


@final
class Blocks(Owner):
    """See the module's text.

    Attributes:
        stored, missing, lost: over the blocks of all files: bytes of their copies, copies that are lacking,
            and blocks without any.
        alone: node -> (blocks, bytes) that no other node has that stays.
        needed: node -> how many of its blocks lack verified copies on the nodes that stay.
        damaged: the blocks of files of which all copies are damaged, with their right digests.
        is_reading: whether name records are still to be read, which may bring files back.
        has_news: whether a block has changed since this was cleared.
    """

    def __init__(self, term: Term, replicator: Replicator) -> None:
        super().__init__(term)
        self._replicator: Final = replicator
        self._blocks: Final[dict[ObjectName, Block]] = {}
        self._repair_from = 0.0
        self.stored, self.missing, self.lost = 0, 0, 0
        self.alone: Final[dict[NodeId, tuple[int, int]]] = {}
        self.needed: Final[dict[NodeId, int]] = {}
        self.damaged: Final[dict[ObjectName, bytes]] = {}
        self.is_reading = self.has_news = False

    def takers(self) -> list[Worker]:
        """Return the members that may be given blocks."""
        return [one for one in self.term.workers.values() if one.takes_replicas()]

    def holders(self, name: ObjectName) -> list[NodeId]:
        """Return the members that have a block intact, or else those that have it damaged."""
        entry = self._replicator.find(name)
        if entry is None or not entry.refs:
            return []
        return [one.node for one in self._replicator.holders(entry) or self._replicator.differing(entry)]

    def is_removed(self, name: ObjectName) -> bool:
        """Return whether all files in a block are known to be removed."""
        block = self._blocks.get(name)
        return block is not None and not block.files and 0 < block.shares <= block.removed + block.held

    def _track(self, ref: BlockRef, now: float) -> Block:
        block = self._blocks.get(ref.name)
        if block is None:
            block = self._blocks[ref.name] = Block(ref)
        elif ref.size and not block.ref.size:  # it was known from an inventory only
            block.ref = ref
            entry = self._replicator.find(ref.name)
            if entry is not None:  # perhaps by the digest of a damaged copy
                self._replicator.untrack(entry)
        task, output, known = ref.name[1], ref.name[2], block.ref
        refs = [InputRef(task, output, known.digest, known.size, ENCODING_RAW, None, [])]
        self._replicator.track(self, ref.name, refs, now)
        return block

    def count(self, row: Row, files: int, removed: int, now: float) -> None:
        """Add to the numbers of existing and of removed files in the blocks of a row."""
        for ref in row.content.blocks:
            block = self._track(ref, now)
            block.copies, block.shares = row.content.copies, row.content.shares
            if row.content.offset:
                block.starts[row.content.offset] = True
            block.files += files
            block.removed += removed

    def hold(self, row: Row, step: int, now: float) -> None:
        """Add to the number of replaced files that keep the blocks of a row from being deleted."""
        for ref in row.content.blocks:
            block = self._track(ref, now)
            block.shares, block.held = row.content.shares, block.held + step

    def is_shared(self, row: Row) -> bool:
        """Return whether a removed file has a block that others keep alive."""
        blocks = [self._blocks[ref.name] for ref in row.content.blocks if ref.name in self._blocks]
        return row.content.shares > 1 and any([block.files + block.held > 0 for block in blocks])

    def take_found(self, found: Found, now: float) -> None:
        """Take that a node has a block."""
        self._replicator.note_found(found, now)
        block = self._track(BlockRef((found.job, found.task, found.output), found.digest, 0), now)
        block.draft_until = now + DRAFT_S

    def stage(self, ref: BlockRef, copies: int, commit_until: float, now: float) -> None:
        """Have a block replicated that a client is writing, and until `commit_until` confirmed on disk."""
        block = self._track(ref, now)
        block.copies, block.draft_until = max(copies, 1), now + DRAFT_S
        block.commit_until = max(block.commit_until, commit_until)

    def state(self, ref: BlockRef, is_commit: bool) -> int:
        """Return how a staged block is doing: `SAFE`, `PENDING`, `LOST` or `STUCK`."""
        entry, block = self._replicator.find(ref.name), self._blocks.get(ref.name)
        holders = [] if entry is None or not entry.refs else self._replicator.holders(entry)
        if entry is None or block is None or not holders:
            return LOST
        others = [one for one in self.takers() if one not in holders]
        wanted = min(block.copies, len(holders) + len(others))
        if len(self._replicator.synced(entry) if is_commit else holders) >= wanted:
            return SAFE
        is_refused = all([one.node in entry.refusals for one in others])
        is_stuck = is_refused or entry.failures > 2 * len(others) + 1
        return STUCK if len(holders) < wanted and is_stuck else PENDING

    def bring(self, name: ObjectName, node: NodeId, now: float) -> None:
        """Have a block copied to the node of a client that reaches none of its holders."""
        entry = self._replicator.find(name)
        if entry is not None and entry.owner is self and self._blocks[name].files:
            self._replicator.fetch(entry, node, now)

    def verify(self, name: ObjectName, node: NodeId) -> None:
        """Have a node read its copy back, because a client found it damaged."""
        entry = self._replicator.find(name)
        if entry is not None and entry.owner is self:
            suspects = [one for one in self._replicator.holders(entry) if one.node == node]
            self._replicator.reconfirm(entry, suspects)

    def update(self, entry: Entry, now: float) -> bool:
        """Say what is wanted of a block, or have it deleted."""
        block = self._blocks[entry.key]
        self.has_news = True
        is_committing = now < block.commit_until
        entry.is_draft = not block.files and not is_committing
        if not block.ref.size:  # its digest may be that of a damaged copy, which must not replace another
            entry.takers = {}
        if block.files:
            self._heal(entry, block, now)
        self._recount(entry, block)
        if not block.files and (block.held or (block.is_dead() and self.is_reading)):
            entry.wanted, entry.most, entry.must_sync = 0, 0, False
            if not block.held:
                self._replicator.look(entry, now + LOOK_S)
            return True
        if block.is_dead() or (entry.is_draft and now >= block.draft_until):
            holders = self._replicator.holders(entry) + self._replicator.differing(entry)
            self._replicator.release(entry, [one.node for one in holders], not block.is_dead())
            if not block.removed:
                del self._blocks[entry.key]
            return False
        entry.wanted, entry.most = block.copies, block.copies if block.files else 0
        entry.must_sync = is_committing or len(block.going) > 0
        entry.not_before = self._repair_from if block.files else 0.0
        entry.is_urgent, entry.weight = not block.files, max(1, block.ref.size // WEIGHT_BYTES)
        if not block.files:  # not far ahead: the timer stays in the heap when the block has become a file's
            self._replicator.look(entry, now + DRAFT_LOOK_S)
        return True

    def _heal(self, entry: Entry, block: Block, now: float) -> None:
        """Have the copies verified that are to replace others, and damaged ones deleted or repaired."""
        intact, damaged = self._replicator.holders(entry), self._replicator.differing(entry)
        going = [one.node for one in intact if one.is_draining] + [one.node for one in damaged]
        if any([node not in block.going for node in going]):
            self._replicator.reconfirm(entry, intact)
        block.going = going
        if damaged and not intact:
            self._repair(entry, block, damaged, now)
        elif damaged and self._verified(entry) >= max(block.copies, 1):
            self._replicator.release(entry, [one.node for one in damaged])
            self._replicator.look(entry, now)
        elif block.repairers:
            block.repairers = []

    def _verified(self, entry: Entry) -> int:
        return len([one for one in self._replicator.synced(entry) if not one.is_draining])

    def _repair(self, entry: Entry, block: Block, damaged: list[Worker], now: float) -> None:
        """Have the holders of damaged copies exchange chunks, and further nodes keep what is left."""
        able = self.takers()
        repairers = sorted([one.node for one in damaged + able])
        if repairers != block.repairers:
            block.repairers, block.repair_at, block.repair_pause_s = repairers, now, REPAIR_FIRST_S
        is_alike = len({entry.replicas[one.node].digest for one in damaged}) == 1
        is_untried = block.repair_pause_s == REPAIR_FIRST_S
        targets = [one for one in able if one in damaged and (is_untried or not is_alike)]
        others = [one for one in able if one not in damaged]
        if others and len([one for one in damaged if not one.is_draining]) < block.copies:
            targets.append(others[(entry.key[1] + entry.failures) % len(others)])
        if targets and now >= block.repair_at:
            for target in targets:
                sources = [one.node for one in damaged if one is not target]
                order: list[object] = [block.ref.to_wire(), list(block.starts), sources]
                self.term.effects.append(Message(target.node, BLOCK_REPAIR, order))
            entry.failures += 1  # until it turns out otherwise: the chosen node may be full
            block.repair_pause_s = min(2 * block.repair_pause_s, REPAIR_MAX_S)
            block.repair_at = now + block.repair_pause_s
        if targets:
            self._replicator.look(entry, block.repair_at)

    def _recount(self, entry: Entry, block: Block) -> None:
        self._add_to_totals(block, -1)
        intact, damaged = self._replicator.holders(entry), self._replicator.differing(entry)
        holders = intact or damaged
        staying = [one.node for one in holders if not one.is_draining]
        block.is_counted, block.holders = block.files > 0, len(intact)
        block.missing = max(block.copies - len(intact), 0)
        block.alone = [] if len(staying) > 1 else staying or [one.node for one in holders]
        block.needed = [one.node for one in intact + damaged if not self._may_leave(entry, block, one)]
        self._add_to_totals(block, 1)
        if block.files and damaged and not intact:
            self.damaged[entry.key] = block.ref.digest
        else:
            self.damaged.pop(entry.key, None)

    def _may_leave(self, entry: Entry, block: Block, holder: Worker) -> bool:
        if not holder.is_draining:  # it may ask before the leader has heard that it leaves
            return False
        digest = entry.replicas[holder.node].digest
        alike = [] if self._replicator.holders(entry) else self._replicator.holders(entry, digest)
        count = self._verified(entry) + len([one for one in alike if not one.is_draining])
        return count >= max(min(block.copies, len(self.takers())), 1)

    def _add_to_totals(self, block: Block, step: int) -> None:
        if block.is_counted:
            self.stored += step * block.holders * block.ref.size
            self.missing += step * block.missing
            self.lost += 0 if block.holders else step
            for node in block.alone:
                count, size = self.alone.get(node, (0, 0))
                self.alone[node] = (count + step, size + step * block.ref.size)
            for node in block.needed:
                self.needed[node] = self.needed.get(node, 0) + step

    def note_synced(self, entry: Entry, now: float) -> None:
        """Let writers look again."""
        self.has_news = True

    def note_trimmed(self, entry: Entry, nodes: list[NodeId]) -> None:
        """Count the copies that are left."""
        self._recount(entry, self._blocks[entry.key])

    def note_members(self, now: float) -> None:
        """Leave a node that restarts the time to come back before its blocks are copied."""
        self._repair_from = now + self.term.config.recopy_delay_s
