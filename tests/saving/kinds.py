"""Each kind of work as its files reach the saver, without a mesh: the operations run in a copy of the folder.

A kind takes the operations of its steps, runs them, and returns what saves the result in the current folder.
"""

import contextlib
import io
import os
import shutil
import tempfile
import time
from pathlib import Path

from swarm.adapter.files import HeldWrites, Outdated, Refused, Snapshot, Workspace, save_files, written_files
from swarm.cli.jobs.saving.delivery import Delivery
from swarm.client.management.results import CREATED, Result
from swarm.client.specs.incoming_writes import IncomingWrites
from swarm.client.specs.workspaces import SessionFiles
from swarm.exec.runtime.data.gathered_changes import changes_in
from swarm.results.layers import save_in_copy
from swarm.results.saver import Saver
from swarm.results.sources import Place, SaveRules, Source
from swarm.serialization.folders.directories import pack_directory
from swarm.trees.changes import version_at
from swarm.trees.originals import APPENDED, DELETED, REPLACED, Original, digest_and_size, pack_originals
from swarm.wire.codec import pack
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_LAYER, ENCODING_STEP
from swarm.workspace.source import WRITES
from swarm.workspace.steps import layers
from swarm.workspace.steps.records import StepRecord, packed_records
from tests.saving.operations import differences, perform, state

JOB = b"j" * 10


class Node:
    """Has a copy of the current folder, and tells what tasks change in it."""

    def __init__(self, scratch, rng):
        self.scratch, self.rng = Path(tempfile.mkdtemp(dir=scratch)), rng
        self.tree = shutil.copytree(Path.cwd(), self.scratch / "tree", symlinks=True)
        self.began = time.time()
        self.given = self._originals()

    def _originals(self):
        found = {}
        for name, value in state(self.tree).items():
            found[name] = Original(b"", 0, DELETED)
            if isinstance(value, tuple):  # a node knows the digest of a file only if it has fetched that
                digest, size = digest_and_size(io.BytesIO(value[0].encode()))
                mtime_ns = (self.tree / name).stat().st_mtime_ns
                found[name] = Original(self.rng.choice([digest, b""]), size, REPLACED, mtime_ns)
        return found

    def run(self, operations):
        """Return a folder with what has changed, and the originals."""
        before, given = state(self.tree), self._originals()
        with contextlib.chdir(self.tree):
            perform(operations)
        after, gathered, originals = state(self.tree), Path(tempfile.mkdtemp(dir=self.scratch)), {}
        for name in sorted(differences(before, after)):
            old, new, place = before.get(name, ("", False)), after.get(name), gathered / name
            if name in given:
                originals[name] = (
                    given[name] if isinstance(new, tuple) or new else given[name]._replace(change=DELETED)
                )
            if name not in after:
                continue
            place.parent.mkdir(parents=True, exist_ok=True)
            place.mkdir(exist_ok=True) if new is None else shutil.copy2(
                self.tree / name, place, follow_symlinks=False
            )
            if name.endswith(".log") and isinstance(new, tuple) and isinstance(old, tuple):
                tail = new[0].removeprefix(old[0])
                if (
                    new[0].startswith(old[0])
                    and tail
                    and all([row[:6] == "append" for row in tail.splitlines()])
                ):
                    place.write_text(tail)
                    originals[name] = Original(b"", 0, APPENDED)
        return gathered, originals

    def archive(self, operations):
        gathered, originals = self.run(operations)
        pack_directory(gathered, gathered.with_suffix(".tar"), pack_originals(originals), self.began)
        return gathered.with_suffix(".tar").read_bytes()

    def layer(self, number, operations):
        changes = []
        for change in changes_in(*self.run(operations)):
            given = self.given.get(change.name)
            original = (given.digest, given.size, given.mtime_ns) if given else ()
            mtime_ns = 0 if layers.is_recent(change.mtime_ns, self.began) else change.mtime_ns
            changes.append(change._replace(order=(number, 0), original=original, mtime_ns=mtime_ns))
        return b"".join(layers.packed_layer(changes))


def _joined(steps):
    return [operation for step in steps for operation in step]


def _result(task, data, encoding=ENCODING_DIRECTORY, **more):
    origins = (str(Path.cwd()),)
    return Result(
        JOB, task, 0, task, f"t{task}", CREATED, "", len(data), encoding, data, origins=origins, **more
    )


class _Listing(list):
    def jobs(self):
        return [(JOB, ())]


def command(tasks):
    """Return what saves the results of some tasks as `swarm attach` does."""
    submitted_at, listing = time.time(), _Listing(tasks)

    def save():
        delivery = Delivery(
            Path(), None, False, True, is_tree=True, submitted_at=submitted_at, is_resumed=True
        )
        delivery.expect(listing)
        delivery.deliver_steps(None, listing, None)
        delivery.deliver(None, listing)

    return save


def script(node, steps):
    return command([[_result(0, node.archive(_joined(steps)))]])


def mapped(node, steps):
    """The task is one of three that append to one table. The others overwrite one scratch file."""
    tasks = []
    for number, own in enumerate([[], _joined(steps), []]):
        shared = [("append", "rows.log", "-", f"append {number}\n"), ("write", "scratch", "-", f"{number}\n")]
        shared = shared[:1] if own else shared  # it might be all that is left of a file that the task removes
        tasks.append([_result(number, Node(node.scratch, node.rng).archive(own + shared))])
        node.run(own + shared)
    return command(tasks)


def graph(node, steps):
    tasks = []
    for number, operations in enumerate(steps):
        layer = _result(number, node.layer(number, operations), ENCODING_LAYER)
        record = StepRecord((number, 0), tuple(range(number)), f"t{number}", f"t{number}")
        records = _result(number, packed_records([record]), ENCODING_STEP)
        tasks.append([_result(number, layer.data, step=(layer, records))])
    return command(tasks)


def future(node, steps):
    handlers, workspace = {}, Workspace(in_place=True)
    files = SessionFiles(handlers, list)
    files.expect("job", 0, workspace, None, [], None)
    data = node.archive(_joined(steps))

    def save():
        handlers[WRITES](pack(["job", 0, 1, "node", True, 0, 0, len(data), data]))
        if error := files.on_ended("job", 0, 1, "node", None, "t0"):
            raise error

    return save


def pool(node, steps):
    """A call that is refused runs again at home, which is left out here."""
    data, workspace, writes = node.archive(_joined(steps)), Workspace(in_place=True), HeldWrites()
    given = {name for name, value in state(Path()).items() if value is None}

    def save():
        incoming = IncomingWrites(Path.cwd())
        incoming.feed(0, len(data), data)
        writes.hold(incoming.whole())
        appended = {name for name, (_, is_append) in writes.files().items() if is_append}
        folders = {entry.name for entry in incoming.staged.entries() if entry.is_folder}
        try:
            writes.commit(workspace, appended | (given & folders))
        except (Outdated, Refused):
            writes.discard()
            return "refused"
        return None

    return save


def adapter(node, steps):
    """An adapter's tasks return whole files, and neither removals nor changes of type."""
    sent = {path: version_at(path) for path in Path.cwd().rglob("*") if not path.is_symlink()}
    before = Snapshot(node.tree)
    node.run([one for one in _joined(steps) if one[0] in ("write", "edit", "copy", "mkdir")])
    files = written_files(before, "t0")
    return lambda: save_files(files, sent, len)


def inner_graph(node, steps):
    """The graph or the futures of a submitted script, whose folder is a copy that no user edits."""
    each = [layers.layer_untrusted(node.layer(number, operations)) for number, operations in enumerate(steps)]
    groups = [[layer] for layer in each] if node.rng.random() < 0.5 else [each]

    def save():
        saver = Saver(Path.cwd(), len, SaveRules(Place.COPY))
        for number, group in enumerate(groups):
            files = layers.combined(_joined(group))
            save_in_copy(saver, files, lambda staged, number=number: Source(staged, "t", str(number)))

    return save


RESUMABLE = [script, mapped, graph]
"""Their results stay on the mesh."""
KINDS = [*RESUMABLE, future, pool, adapter]


def wait_for_a_later_time(folder):
    """The clock of a disk ticks every few milliseconds."""
    moment, probe = time.time_ns(), folder / "probe"
    probe.touch()
    while probe.stat().st_ctime_ns <= moment:
        os.utime(probe)
