"""Copying objects on behalf of the node: every wish is answered once, whatever happens."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from swarm.core.effects import FetchObject
from swarm.core.errors import ConnectFailed
from swarm.core.ids import NodeId, ObjectName, object_path
from swarm.daemon.backend import MeshWorld
from swarm.net.transfer.object_client import FetchFailed
from swarm.net.transfer.partial_downloads import Draft

NAME: ObjectName = (b"j" * 10, 1, 0)
ME, PEER, OTHER = b"m" * 16, b"p" * 16, b"o" * 16
SOURCES: list[tuple[NodeId, list[tuple[str, int]]]] = [(PEER, [("10.0.0.2", 1)]), (OTHER, [("10.0.0.3", 1)])]


class Answers:
    """Stands for the driver, the log and the client of objects."""

    def __init__(self, error: Exception | None, path: Path = Path("nowhere")) -> None:
        self.error = error
        self.path = path
        self.told: list[tuple[object, ...]] = []
        self.ended = trio.Event()
        self.counts = {"objects_refused": 0}
        self.has_room = True
        self.refusal = ""
        self.takes_s = 0.0
        self.unwanted_s = (0.0, 0.0)
        self.flying_count = self.flying_count_most = 0

    async def wait_for_transfers(self) -> str:
        return self.refusal

    async def make_room(self, _size: int) -> bool:
        return self.has_room

    async def fetch_object(self, *_: object) -> Path:
        self.flying_count += 1
        self.flying_count_most = max(self.flying_count, self.flying_count_most)
        await trio.sleep(self.takes_s)  # stands for the transfer, under a mock clock
        self.flying_count -= 1
        if self.error is not None:
            raise self.error
        return self.path

    def is_wanted(self, _name: ObjectName) -> bool:
        return not self.unwanted_s[0] < trio.current_time() < self.unwanted_s[1]

    def note(self, *about: object) -> None:
        self.told.append(("noted", *about))

    def on_object_fetched(self, name: ObjectName, is_kept: bool) -> None:
        self.told.append(("fetched", name))
        self.ended.set()

    def on_object_missing(self, name: ObjectName, failed: list[NodeId]) -> None:
        self.told.append(("missing", name, failed))
        self.ended.set()

    def look_soon(self) -> None:
        return

    def event(self, *_: object) -> None:
        return


@pytest.mark.parametrize(
    ("error", "told"),
    [
        (None, ("fetched", NAME)),
        (FetchFailed("no", [OTHER]), ("missing", NAME, [OTHER])),
        (ConnectFailed("no"), ("missing", NAME, [PEER, OTHER])),
        (OSError(28, "No space left on device"), ("missing", NAME, [ME])),
    ],
)
def test_every_fetch_is_answered_once(error: Exception | None, told: tuple[object, ...]) -> None:
    answers = Answers(error)
    world = world_of(answers)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(world.run)
            for _ in range(10):  # more than are copied at once
                world.fetch_object(FetchObject(NAME, b"d" * 16, 5, SOURCES))
            with trio.fail_after(30):
                while len(answers.told) < 10:
                    await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()

    trio.run(main)
    assert answers.told == [told] * 10
    assert answers.flying_count_most == 1, "who wants what is on its way waits, and finds it in the store"


def fetch_one(world: MeshWorld, answers: Answers) -> None:
    """Let a world fetch an object, and return when the node was told what became of it."""

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(world.run)
            world.fetch_object(FetchObject(NAME, b"d" * 16, 5, SOURCES))
            with trio.fail_after(30):
                await answers.ended.wait()
            nursery.cancel_scope.cancel()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(("until_s", "is_given_up"), [(100.0, True), (6.5, False)])
def test_a_copy_that_nobody_wants_any_more_is_given_up_and_leaves_nothing(
    tmp_path: Path, until_s: float, is_given_up: bool
) -> None:
    answers = Answers(None)
    answers.takes_s, answers.unwanted_s = 20.0, (4.5, until_s)
    Draft(tmp_path, object_path(NAME), b"d" * 16, 5).close(keep=True)

    fetch_one(world_of(answers, tmp_path), answers)
    assert answers.told == [("missing", NAME, [ME]) if is_given_up else ("fetched", NAME)]
    assert any(tmp_path.iterdir()) != is_given_up


@pytest.mark.parametrize("has_room", [False, True])
def test_an_object_without_room_or_leave_is_refused_in_the_name_of_this_node(has_room: bool) -> None:
    answers = Answers(None)
    answers.has_room = has_room
    answers.refusal = "the network costs money"
    world = world_of(answers)

    fetch_one(world, answers)
    assert answers.told == [("missing", NAME, [ME])]


def test_what_has_its_place_in_the_store_needs_no_more_room(tmp_path: Path) -> None:
    answers = Answers(None)
    answers.has_room = False
    world = world_of(answers, tmp_path)
    Draft(tmp_path, object_path(NAME), b"d" * 16, 5).close(keep=True)  # its transfer broke

    fetch_one(world, answers)
    assert answers.told == [("fetched", NAME)]


@pytest.mark.parametrize("is_there", [True, False])
def test_what_no_task_can_make_again_is_noted_before_it_is_said_to_be_here(
    tmp_path: Path, is_there: bool
) -> None:
    path = tmp_path / "object"
    if is_there:
        path.write_bytes(b"12345")
    answers = Answers(None, path)
    world = world_of(answers)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(world.run)
            world.fetch_object(FetchObject(NAME, b"d" * 16, 5, SOURCES, 1))
            with trio.fail_after(30):
                await answers.ended.wait()
            nursery.cancel_scope.cancel()

    trio.run(main)
    kept = [("noted", NAME, b"d" * 16, 5, 1), ("fetched", NAME)]
    assert answers.told == (kept if is_there else [("missing", NAME, [ME])])


def world_of(answers: Answers, store: Path = Path("store")) -> MeshWorld:
    anything = cast(Any, answers)
    return MeshWorld(
        node_id=ME,
        store=store,
        kept=anything,
        sealer=anything,
        udp=anything,
        links=anything,
        sessions=anything,
        objects=anything,
        pool=anything,
        api=anything,
        driver=anything,
        room=anything,
        results=anything,
        scrubber=cast(Any, None),
        log=anything,
        owner=anything,
        is_wanted=answers.is_wanted,
    )
