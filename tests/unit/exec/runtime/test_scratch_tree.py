"""What a task without a workspace returns."""

import io
import subprocess

import pytest

from swarm.exec.runtime.workspace.scratch_tree import ScratchTree
from swarm.trees.originals import APPENDED, REPLACED, Original, digest_and_size


@pytest.mark.parametrize(
    ("line", "left", "change"),
    [
        ("chmod +x in/a; mkdir __pycache__; touch __pycache__/a", [], None),
        ("rm -r in", [], None),
        ("rm -r $PWD", [], None),
        ("mv in/a b; mkdir empty; ln -s b c", ["b", "c", "empty"], None),
        ("ln in/a b", ["b"], None),
        ("mkfifo f; ln -s / root", [], None),
        ("echo more >> in/a", ["in", "in/a"], APPENDED),
        ("cat in/a in/a > b; mv b in/a", ["in", "in/a"], APPENDED),
        ("echo other > in/a", ["in", "in/a"], REPLACED),
        ("cp -p in/a b; sleep 0.05; printf new > in/a; touch -r b in/a; rm b", ["in", "in/a"], REPLACED),
        ("rm -r in; touch in", ["in"], None),
        ("echo new > linked/b", ["linked", "linked/b"], None),
    ],
)
def test_only_what_was_written_is_left(tmp_path, line, left, change):
    folder, shared = tmp_path / "task", tmp_path / "working_dir"
    (folder / "in").mkdir(parents=True)
    (shared / "linked").mkdir(parents=True)
    (folder / "linked").symlink_to(shared / "linked")
    (folder / "in/a").write_text("old")
    tree = ScratchTree(folder, lambda _: [("in/a", io.BytesIO(b"old"))], shared)
    subprocess.run(["sh", "-ec", line], cwd=folder, check=True)
    assert {*left} - {"in", "linked"} <= {*tree.written(tmp_path)} <= {*left}
    originals, sent = tree.gather(folder, print), digest_and_size(io.BytesIO(b"old"))
    assert sorted(str(one.relative_to(folder)) for one in folder.rglob("*")) == left
    assert originals == ({} if change is None else {"in/a": Original(*sent, change)})
    assert (shared / "linked/b").exists() == ("linked" in line)
