"""What cannot be sent and what breaks: the one job ends, or the session with its true error."""

from __future__ import annotations

import pytest
import trio

from swarm import aio
from swarm.client.connection.engine import ASK_AFTER_S, MUTE_S
from swarm.client.jobs.graphs import new_job
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Part
from swarm.core.errors import ConfigError, ConnectionLost
from swarm.core.ids import Address
from swarm.net.streams.activity import Activity
from tests.integration.client.client_fakes import FakeMesh, FakeTransport, run


def test_a_part_that_cannot_be_written_ends_only_its_job(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        bad = new_job(mesh.sync, "bad", is_session=False)

        def refuse(_is_last: bool, _room: int) -> Part | None:
            raise UnicodeEncodeError("utf-8", "\udcff", 0, 1, "surrogates not allowed")

        monkeypatch.setattr(bad.builder, "take_part", refuse)
        future = bad.builder.add_call(max, (1, 2), {}, make_options(), "max")
        mesh.engine.add_job(bad)
        with pytest.raises(ConfigError, match="surrogates"):
            await mesh.gather([aio.Future(future)])
        assert await mesh.submit(max, 1, 2).result() == 1

    run(body)


def test_a_graph_that_cannot_be_sent_is_told_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        graph = mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]})

        def refuse(_is_last: bool, _room: int) -> Part | None:
            raise OverflowError("int too big to convert")

        monkeypatch.setattr(graph.job.builder, "take_part", refuse)

    with pytest.raises(ConfigError, match="too big"):
        run(body)


def test_the_true_error_of_a_session_that_breaks() -> None:
    seen: list[BaseException | None] = []

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future = mesh.submit(max, 1, 2)
        await trio.sleep(1)

        def broken() -> None:
            raise ZeroDivisionError("the bug")

        mesh.engine.session.retry_watches = broken  # type: ignore[method-assign]  # a bug in it
        with trio.CancelScope(shield=True):
            seen.append(await future.exception())

    with pytest.raises(BaseExceptionGroup) as caught:
        run(body)
    assert caught.group_contains(ZeroDivisionError)
    assert isinstance(seen[0], ConnectionLost)
    assert "ZeroDivisionError('the bug')" in str(seen[0])


def test_a_node_that_answers_nothing_any_more_is_left() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        await mesh.status()
        await trio.sleep(100)
        assert mesh.engine.session.counts["connections"] == 1, "nothing is awaited of it"
        fake.mute.append("a")
        began = trio.current_time()
        assert await mesh.submit(max, 1, 0).result() == 1
        assert trio.current_time() - began < ASK_AFTER_S + MUTE_S + 5
        assert mesh.engine.session.node_name in ("b", "c")

    run(body)


def test_a_silent_node_is_left_within_five_seconds() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.mute.append("a")
        fake.activities["a"] = Activity.SILENT
        began = trio.current_time()
        assert await mesh.submit(max, 1, 0).result() == 1
        assert trio.current_time() - began < 5

    run(body)


def test_a_node_that_moves_a_long_message_is_kept() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.mute.append("a")
        fake.activities["a"] = Activity.TRANSFERRING
        with trio.move_on_after(300):
            await mesh.status()
        assert mesh.engine.session.counts["connections"] == 1
        fake.activities["a"] = Activity.SILENT

    run(body)


def test_a_client_does_not_circle_between_nodes_that_its_question_keeps_busy() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.mute += ["a", "b"]
        fake.activities.update(a=Activity.SILENT, b=Activity.SILENT)
        with trio.move_on_after(60):
            await mesh.status()
        assert 2 < mesh.engine.session.counts["connections"] <= 7, "its patience doubles"
        fake.mute.clear()
        fake.activities.clear()

    run(body, mesh=FakeMesh("a", "b"))


def test_a_node_that_has_no_news_for_long_is_kept() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future = mesh.submit(max, 1, 0)
        await trio.sleep(1)
        fake.is_silent = True
        await trio.sleep(300)
        assert mesh.engine.session.counts["connections"] == 1
        assert mesh.engine.session.node_name == "a"
        fake.is_working, fake.is_silent = True, False
        mesh.engine.session.watch_again(next(iter(fake.parts))[0])
        assert await future.result() == 1

    run(body)


@pytest.mark.parametrize(("upload_s", "count"), [(3 * MUTE_S, 1), (1.0, 40)])
def test_a_node_that_takes_long_uploads_is_kept(upload_s: float, count: int) -> None:
    class SlowTransport(FakeTransport):
        async def put_object(self, address: Address, *item) -> None:
            await trio.sleep(upload_s)
            await super().put_object(address, *item)

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        await mesh.gather(mesh.map(len, [bytes([number]) * 200_000 for number in range(count)]), 300)
        assert [node for node, _ in fake.puts] == ["a"] * count
        assert mesh.engine.session.counts["connections"] == 1

    fake = FakeMesh("a", "b")
    run(body, mesh=fake, transport=SlowTransport(fake))
