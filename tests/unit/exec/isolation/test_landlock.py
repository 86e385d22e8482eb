"""What isolated tasks are granted, and that the kernel holds them to it."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from swarm.exec.isolation import landlock
from swarm.exec.isolation.sandbox import grants


def test_a_folder_with_something_private_is_granted_piece_by_piece(tmp_path: Path) -> None:
    for name in ("a/open", "a/home/secret", "b"):
        (tmp_path / name).mkdir(parents=True)
    private = tmp_path / "a" / "home"
    assert sorted(landlock.around(tmp_path, private)) == [tmp_path / "a/open", tmp_path / "b"]
    assert landlock.around(tmp_path / "b", private) == [tmp_path / "b"]
    assert landlock.around(private / "secret", private) == []


def test_links_beside_something_private_grant_nothing(tmp_path: Path) -> None:
    for name in ("opt/home", "opt/tool", "of-a-user"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "opt/link").symlink_to(tmp_path / "of-a-user")
    assert landlock.around(tmp_path / "opt", tmp_path / "opt/home") == [tmp_path / "opt/tool"]


def test_nothing_that_is_granted_leads_to_the_home_of_the_node(tmp_path: Path) -> None:
    home = tmp_path / "home"
    given = grants(home / "store", home / "scratch/0-1", str(home), str(home / "guests"))
    inside = [
        (place, access) for place, access in given if home.is_relative_to(place) or place.is_relative_to(home)
    ]
    assert inside == [
        (home / "store", landlock.WRITE),
        (home / "environments", landlock.WRITE),
        (home / "folders", landlock.WRITE),
        (home / "scratch/0-1", landlock.WRITE),
        (home / "guests", landlock.READ),
    ]


def in_a_child(action: Callable[[], object]) -> str:
    """Return what an action returns, as text, in a process that may do with itself what it likes."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.write(writer, str(action()).encode())
        except (OSError, ValueError) as error:
            os.write(writer, repr(error).encode())
        finally:
            os._exit(0)
    os.close(writer)
    with os.fdopen(reader, "rb") as file:
        told = file.read().decode()
    os.waitpid(pid, 0)
    return told


@pytest.mark.skipif(landlock.version() == 0, reason="this kernel has no Landlock")
def test_the_kernel_holds_a_process_to_its_grants(tmp_path: Path) -> None:
    for name in ("read", "write", "hidden"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_text(name)

    def attempts() -> list[str]:
        landlock.restrict([(tmp_path / "read", landlock.READ), (tmp_path / "write", landlock.WRITE)])
        found = []
        for name in ("read", "write", "hidden"):
            for action in (Path.read_text, Path.unlink):
                try:
                    action(tmp_path / name / "file")
                    found.append("yes")
                except PermissionError:
                    found.append("no")
        return found

    assert in_a_child(attempts) == str(["yes", "no", "yes", "yes", "no", "no"])
