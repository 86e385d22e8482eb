"""A tree that follows stacks by their differences, against one that is built anew from all layers."""

import functools
import random
from pathlib import Path

import pytest

from swarm.exec.runtime.watcher.node_layers import LayerFiles
from swarm.wire.facts import Output, digest_of
from swarm.wire.layer_views import Watched
from swarm.wire.messages import ENCODING_LAYER, ENCODING_STACK
from swarm.wire.stacks import Delivery, Stack, packed_stack, token_of
from swarm.workspace.cache import ContentCache
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import Header, Manifest
from swarm.workspace.steps import layers
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, REMOVED, TAIL, Change
from swarm.workspace.steps.overlay import Overlay
from swarm.workspace.tree import Tree

NAMES = ["a", "a/b", "a/b/c", "d", "e.py"]


def change(name, kind=FILE, content=b"x"):
    content = b"" if kind in (FOLDER, REMOVED) else content
    return Change((0, 0), name, kind, 0o755, 0, len(content), digest_of(content), source=content)


class Executor:
    """A tree on a node whose folder is `top`."""

    def __init__(self, top, name="tree"):
        manifest = Manifest(Header(), {}, {})
        self.tree = Tree(top / name / "tree" / "project", FolderEvents())
        self.tree.update(manifest.entries, ContentCache(manifest, [], top / "log", *[None] * 3, ""))
        self.overlay = Overlay(self.tree, manifest, None, LayerFiles(top / "layers", top, lambda *_: None))

    def show(self, packed, tasks, delivered):
        outputs = {task: Output(digest_of(packed[task]), 0, 0, None) for task in tasks}
        tokens = {task: token_of(task, task, outputs[task]) for task in tasks}
        total = functools.reduce(int.__xor__, map(int.from_bytes, tokens.values()), 0)
        stack = Stack(sum([1 << task for task in tasks]), 0, total)
        rows = [Delivery(task, task, tokens[task], outputs[task].digest, task) for task in delivered]
        given = [(outputs[task].digest, packed[task], ENCODING_LAYER) for task in delivered]
        self.overlay.show([(stack.digest(), packed_stack(stack, rows), ENCODING_STACK), *given], True)

    def files(self):
        found = {}
        for path in Path(self.tree.root).rglob("*"):
            if self.tree.placeholder_at(str(path), path.lstat()):
                self.tree.fill(str(path), path.lstat())
            content = path.readlink() if path.is_symlink() else path.is_dir() or path.read_bytes()
            found[path.relative_to(self.tree.root)] = content
        return found


def packed(*changes):
    return b"".join(layers.packed_layer(changes))


@pytest.mark.parametrize("seed", range(25))
def test_any_series_of_stacks_gives_the_files_and_views_of_their_layers(tmp_path, seed):
    draw = random.Random(seed)
    kinds = [FILE, FOLDER, FOLDER, REMOVED, LINK]
    changes = [
        [
            *[change(name, draw.choice(kinds), b"%d" % task) for name in draw.sample(NAMES, 2)],
            change("log", draw.choice([TAIL, TAIL, FILE]), b"%d," % task),
        ]
        for task in range(10)
    ]
    each = [packed(*some) for some in changes]
    Executor(tmp_path, "first").show(each, range(10), range(10))
    executor = Executor(tmp_path)
    for turn in range(6):
        tasks = sorted(draw.sample(range(10), draw.randrange(10)))
        executor.show(each, tasks, [])
        fresh = Executor(tmp_path, str(turn))
        fresh.overlay.show([(b"", each[task], ENCODING_LAYER) for task in tasks], True)
        assert executor.files() == fresh.files()
        watched = Watched({b"log", draw.choice(NAMES).encode()}, {draw.choice([b"", b"a", b"z"])})
        assert executor.overlay.view_of(watched) == watched.view_of([index_of(changes[one]) for one in tasks])


def test_a_step_of_a_chain_reads_one_layer_and_makes_only_its_files(tmp_path, monkeypatch):
    each = [packed(change(f"{task}")) for task in range(50)]
    executor = Executor(tmp_path)
    executor.show(each, range(49), range(49))
    inodes = dict(executor.tree.placeholders)
    read = []
    original = layers.layer_untrusted
    monkeypatch.setattr(layers, "layer_untrusted", lambda source: read.append(source) or original(source))
    executor.show(each, range(50), [49])
    assert read == each[49:]
    assert [name for _, name in executor.tree.placeholders.items() - inodes.items()] == ["49"]


def test_an_outdated_or_evicted_layer_fails_the_attempt_and_the_next_one_mends_it(tmp_path):
    old, new = [packed(change("a", FILE, b"old"))], [packed(change("a", FILE, b"new"))]
    executor = Executor(tmp_path)
    with pytest.raises(OSError, match="evicted"):
        executor.show(old, [0], [])
    executor.show(old, [0], [0])
    with pytest.raises(OSError, match="outdated"):
        executor.show(new, [0], [])
    executor.show(new, [0], [0])
    assert executor.files() == {Path("a"): b"new"}


def test_the_bulk_leaves_at_most_a_quarter():
    def bulk(**sizes):
        return "".join(sorted(layers.bulk_among([change(name, FILE, bytes(n)) for name, n in sizes.items()])))

    assert bulk(a=100, b=90, c=20, d=0) == "ab"
    assert bulk(a=100, b=20, c=20, d=0) == "abc"
