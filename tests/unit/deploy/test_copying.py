"""Both ends of `swarm cp` without a mesh between them, and a node that goes meanwhile."""

from __future__ import annotations

import os
import random

import pytest

from swarm.core.errors import ConfigError
from swarm.deploy.copy import copy_to_nodes
from swarm.deploy.receiving import ISOLATED, check, install
from swarm.deploy.sources import list_sources, read_piece, spans_of
from swarm.exec.isolation.sandbox import SANDBOX_VARIABLE


@pytest.fixture
def tree(tmp_path):
    root = tmp_path / "tree"
    root.mkdir()
    (root / "a").write_text("first")
    (root / os.fsdecode(b"z\xff")).write_text("second")
    return root


def deliver(listed, directory, force=False):
    pieces = []
    for number, data in enumerate(map(read_piece, spans_of(listed))):
        pieces.append(directory.parent / f"piece{number}")
        pieces[-1].write_bytes(data)
    return install([entry for _, entry in listed], str(directory), force, pieces, None)[1]


def test_a_file_that_changes_on_the_way_leaves_no_file(tree, tmp_path):
    listed = list_sources([tree], True)
    listed[-1][0].write_text("SECOND")
    assert "does not match its digest" in deliver(listed, tmp_path / "out")
    assert not list((tmp_path / "out/tree").iterdir())
    listed[-1][0].write_text("")
    with pytest.raises(ConfigError, match="changed while it was copied"):
        deliver(listed, tmp_path / "out")


def test_a_conflict_changes_nothing_and_force_replaces_a_link_not_its_target(tree, tmp_path):
    there, other = tmp_path / "out/tree", tmp_path / "other"
    there.mkdir(parents=True)
    other.write_text("mine")
    (there / "a").symlink_to(other)
    listed = list_sources([tree], True)
    assert "--force overwrites it" in deliver(listed, there.parent)
    assert [path.name for path in there.iterdir()] == ["a"]
    assert deliver(listed, there.parent, force=True) == ""
    assert sorted([path.read_text() for path in there.iterdir()]) == ["first", "second"]
    assert other.read_text() == "mine"


def test_a_dot_stands_for_the_contents_of_a_directory(tree, tmp_path):
    (tree / "link").symlink_to("nowhere")
    assert deliver(list_sources([f"{tree}/.", tree / "a"], True), tmp_path / "out") == ""
    assert {path.name for path in (tmp_path / "out").iterdir()} == {path.name for path in tree.iterdir()}


def test_a_copy_that_more_users_can_read_is_not_taken_for_identical(tree, tmp_path):
    for mode, force, is_refused in ((0o644, False, False), (0o600, False, True), (0o600, True, False)):
        (tree / "a").chmod(mode)
        assert bool(deliver(list_sources([tree / "a"], False), tmp_path / "out", force)) == is_refused
    assert (tmp_path / "out/a").stat().st_mode & 0o777 == 0o600


def test_a_target_as_for_scp_makes_no_directory_named_after_the_host(tree):
    with pytest.raises(ConfigError, match="'pi1:/srv' looks like HOST:PATH"):
        copy_to_nodes(None, [], [tree / "a"], "pi1:/srv")


def test_force_never_replaces_a_directory(tree, tmp_path):
    (tmp_path / "out/a").mkdir(parents=True)
    assert "is in the way of a file" in deliver(list_sources([tree / "a"], False), tmp_path / "out", True)
    assert "is not a directory" in check([], str(tree / "a/below"), True)[1]


def test_an_isolated_node_refuses(monkeypatch):
    monkeypatch.setenv(SANDBOX_VARIABLE, "isolated")
    assert check([], ".", False) == (None, ISOLATED)


def test_text_is_compressed_and_noise_does_not_grow(tmp_path):
    for data, most in ((b"words " * 100_000, 10_000), (random.Random(1).randbytes(600_000), 600_200)):
        (tmp_path / "f").write_bytes(data)
        assert sum(map(len, map(read_piece, spans_of(list_sources([tmp_path / "f"], False))))) < most


def test_faulty_sources_are_named(tree, tmp_path):
    (tmp_path / "a").touch()
    os.mkfifo(tree / "pipe")
    for sources, complaint in (
        ([tmp_path / "gone"], "No such file or directory: '.*gone'"),
        ([tmp_path / "a", tree / "a"], "have the same name"),
        ([tree], "pipe' is a pipe, socket or device"),
    ):
        with pytest.raises(ConfigError, match=complaint):
            list_sources(sources, True)
