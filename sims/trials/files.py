"""F2 to F5 at the end of a trial: the mesh lists the right files, with all copies, and takes new ones."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Violation
from sims.file_client import COPIES, FileClient
from sims.mesh.host import Host
from sims.trials.trial import Trial
from swarm.wire.files import BlockRef, Row, parent_of

LIMIT_S: Final = 180.0
STEP_S: Final = 0.5
LOOK_S: Final = 10.0


def judge_files(trial: Trial, core: list[Host]) -> None:
    """Demand F2 to F5.

    Raises:
        Violation: it does not come about.
    """
    engine = trial.cluster.engine
    limit_s = engine.now + LIMIT_S
    while trial.files.clients:
        for host in core:
            trial.cluster.scrub(host.index)
        listed = _listed(trial, core[0], limit_s)
        checker, fault = _history_fault(trial, core, listed)
        fault = fault or _fault(trial, core, listed)
        if not fault:
            _judge_progress(trial, core)
            return
        if engine.now > limit_s:
            raise Violation(checker, f"{engine.now:.3f} s: {fault}")
        trial.step(engine.now + LOOK_S)


def _judge_progress(trial: Trial, core: list[Host]) -> None:
    """F5: a write succeeds, however many nodes are off, and no earlier request is left unanswered."""
    engine, writer = trial.cluster.engine, FileClient(trial.cluster, "last", core[-1].index)
    limit_s = engine.now + LIMIT_S
    trial.files.clients.append(writer)
    writer.write(["/last"])
    while not writer.written or any([client.answer is None for client in trial.files.clients]):
        if engine.now > limit_s:
            raise Violation("F5", f"{engine.now:.3f} s: a request does not end in {LIMIT_S:g} s")
        trial.step(engine.now + STEP_S)


def _is_complete(trial: Trial, core: list[Host]) -> bool:
    return len(core) == len(trial.cluster.hosts) and not trial.truth.forgot


def _history_fault(trial: Trial, core: list[Host], listed: dict[bytes, Row]) -> tuple[str, str]:
    """F3, F4: with all disks back and sound, the files are those that clients were told."""
    if _is_complete(trial, core):
        for client in trial.files.clients:
            kept = [row for row in client.written.values() if row.id not in client.doomed]
            for row in kept + list(client.archived.values()):
                if row.id not in listed:
                    return "F3", f"{row.path} has vanished, and nobody removed it"
            for row in client.removed.values():
                if row.id in listed:
                    return "F4", f"{row.path} was removed, and is back"
    return "F2", ""


def _lacks_copies(trial: Trial, core: list[Host], block: BlockRef) -> bool:
    """Return whether the core has every chunk of a block, and too few intact copies."""
    digests = [host.store[block.name][0] for host in core if block.name in host.store]
    is_whole = len(digests) > 0 and trial.cluster.damage.merged(digests) == block.digest
    return is_whole and digests.count(block.digest) < min(COPIES, len(core))


def _listed(trial: Trial, host: Host, limit_s: float) -> dict[bytes, Row]:
    engine = trial.cluster.engine
    reader, rows, has_more = FileClient(trial.cluster, "reader", host.index), list[Row](), True
    while has_more:
        reader.ask("list", "/", {"deep": True, "after": rows[-1].path if rows else ""})
        while reader.answer is None:
            if engine.now > limit_s + LIMIT_S:
                raise Violation("F2", f"{engine.now:.3f} s: nobody lists the files")
            trial.step(engine.now + STEP_S)
            reader.poll()
        rows.extend(reader.rows())
        has_more = reader.wait()["more"]
    return {row.id: row for row in rows}


def _fault(trial: Trial, core: list[Host], listed: dict[bytes, Row]) -> str:
    """Return what is wrong with the listed files, "" for nothing."""
    folders = {row.path for row in listed.values() if row.is_folder()} | {"/"}
    for row in listed.values():
        if parent_of(row.path) not in folders:
            return f"{row.path} has no folder"
    known: dict[bytes, bool] = {}
    for host in [host for host in core if host.node_id not in trial.truth.forgot]:
        for identity, is_removed in trial.files.names_on(host).items():
            known[identity] = is_removed or known.get(identity, False)
    for client in trial.files.clients:
        for row in [row for row in client.written.values() if row.id in known]:
            having = [sum([block.name in host.store for host in core]) for block in row.content.blocks]
            # A file that was overwritten may have been moved away on another side, or by an absent node.
            is_moved = row.id in listed and listed[row.id].path.startswith("/archive/")
            is_held = row.path == "/shared" and not _is_complete(trial, core)
            has_blocks = row.content.shares == 1 and any(having) and not is_held
            if known[row.id] and not is_moved and (row.id in listed or has_blocks):
                return f"{row.path} was removed, and is listed or has blocks"
            if row.id not in client.doomed and row.id not in listed:
                return f"{row.path} is on a disk, and is not listed"
            if row.id in listed and any([_lacks_copies(trial, core, one) for one in row.content.blocks]):
                return f"{row.path} lacks copies"
    return ""
