"""Scripts that run again: which process is one, what it finds, where it goes on, and what it brings along."""

from __future__ import annotations

import os
import pickle
from types import FunctionType
from typing import Any

import networkx
import pytest

import swarm
from swarm.client.connection.script_restart import ask_patiently, pick_up_graph
from swarm.client.errors import Diverged, Refused
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.reruns import Rerun, script_job
from swarm.client.specs.options import make_options
from swarm.client.steps.saving import FileSaver
from swarm.core.errors import DecodeError, TaskCancelled
from swarm.core.ids import DIGEST_SIZE, JOB_ID_SIZE, short
from swarm.serialization import serialize
from swarm.wire.job_part import KEYS, JobPart
from swarm.wire.messages import INLINE_SIZE_MAX
from tests.unit.client.client_harness import FakeOwner, call, failure, success, take, tell

OLD, NEW = b"o" * JOB_ID_SIZE, b"n" * JOB_ID_SIZE
PARENT = "abcd"


@pytest.fixture(autouse=True)
def unseeded(monkeypatch):
    """Other tests seed this process, whose calls are then numbered across both lives."""
    monkeypatch.setattr("swarm.client.specs.pickling.capture._seeds", lambda _packages: {})


def first_life(*words: str) -> list[bytes]:
    """Return the digests of what a first life submits."""
    job = ClientJob(OLD, {}, FakeOwner())
    job.builder.record([])
    held = [call(job, str.upper, word) for word in words]
    assert held
    return keys_in(take(job))


def keys_in(part: JobPart) -> list[bytes]:
    keys = part.meta[KEYS]
    return [keys[at : at + DIGEST_SIZE] for at in range(0, len(keys), DIGEST_SIZE)]


def second_life(digests: list[bytes], parts: int = 1) -> ClientJob:
    job = ClientJob(OLD, {}, FakeOwner())
    job.builder.go_through(digests, parts)
    job.builder.record([])
    return job


def test_what_is_submitted_again_is_found_and_not_sent() -> None:
    job = second_life(first_life("a", "b"))
    tell(job, success(2, "B"))
    first, second = call(job, str.upper, "a"), call(job, str.upper, "b")
    assert not job.builder.pending.tasks
    assert second.result(0) == "B", "what was told before somebody asked is there"
    tell(job, success(1, "A"))
    assert first.result(0) == "A"
    assert job.builder.is_found()
    assert job.builder.parts_taken == 1


@pytest.mark.parametrize("words", [("b", "a"), ("a", "c"), ("a", "b", "c")])
def test_another_order_another_argument_and_more_are_new(words: tuple[str, ...]) -> None:
    job = second_life(first_life("a", "b"))
    same = [
        word for position, word in enumerate(words) if words[: position + 1] == ("a", "b")[: position + 1]
    ]
    for word in same:
        call(job, str.upper, word)
    with pytest.raises(Diverged):
        call(job, str.upper, words[len(same)])
    assert not job.builder.pending.tasks


def test_another_function_of_the_same_name_is_other_work() -> None:
    job = second_life(first_life("a"))
    with pytest.raises(Diverged):
        job.builder.add_call(str.lower, ("a",), {}, make_options(), "upper")


def test_other_options_are_other_work() -> None:
    job = second_life(first_life("a"))
    with pytest.raises(Diverged):
        job.builder.add_call(str.upper, ("a",), {}, make_options(retries=2), "upper")


def test_a_job_that_has_ended_gives_its_results_until_the_script_does_not_want_them() -> None:
    job = second_life(first_life("a", "b"))
    tell(job, success(1, "A"), state="done")
    assert job.needs_whole(), "the news may not have been all"
    assert not job.is_finished()
    tell(job, success(1, "A"), failure(2), state="done", whole=True)
    assert job.is_finished()
    assert call(job, str.upper, "a").result(0) == "A"
    assert "ValueError" in str(call(job, str.upper, "b").exception(0))


def test_an_ended_job_whose_results_come_in_pieces_ends_when_all_were_told_again() -> None:
    job = second_life(first_life("a", "b"))
    for is_last_time in (False, True):
        tell(job, success(1, "A"), whole=True)
        assert not job.needs_whole()
        tell(job, success(2, "B"), state="done")
        assert job.needs_whole() is not is_last_time, "it may have ended between the pieces"
        assert job.is_finished() is is_last_time


def test_a_result_that_is_not_kept_any_more_says_so() -> None:
    job = second_life(first_life("a"))
    tell(job, state="done", whole=True)
    with pytest.raises(TaskCancelled, match="not kept"):
        call(job, str.upper, "a").result(0)


def test_results_of_the_earlier_job_are_brought_to_the_later_one() -> None:
    older = second_life(first_life("a", "b"))
    later = ClientJob(NEW, {}, FakeOwner())
    later.builder.record([older])
    small, large = call(older, str.upper, "a"), call(older, str.upper, "b")
    rows = success(2, "x" * INLINE_SIZE_MAX)
    outputs: Any = rows[5]
    outputs[0][3] = None
    tell(older, success(1, "A"), rows)
    held = call(later, max, small, large, small)
    assert held.job is later
    part = take(later)
    data = [spec for spec in part.tasks if spec.name == "data"]
    assert len(data) == 2, "one for each result"
    assert part.tasks[-1].inputs == [part.tasks.index(data[0]), 0, part.tasks.index(data[1]), 0]


def test_a_script_keeps_all_results_and_names_equal_data_once() -> None:
    job = ClientJob(NEW, {}, FakeOwner())
    job.builder.record([])
    large = b"x" * 8192
    call(job, len, large, [large] * 9)
    assert take(job).tasks[-1].is_kept, "although nobody holds its future"
    assert not job.table.take_released()


def test_a_session_asks_for_its_jobs_and_takes_them_in_order() -> None:
    one, other = Rerun(PARENT), Rerun(PARENT)
    assert other.question() == {"parent": PARENT, "session": one.number + 1, "keys": True}
    rows = [
        {"job": OLD, "parts": 2, "digests": b"a" * DIGEST_SIZE + b"b" * DIGEST_SIZE},
        {"job": NEW, "parts": 1, "digests": b""},
    ]
    one.take_answer(rows)
    assert one.meta() == {"parent": PARENT, "session_number": one.number, "life": 2}
    found = one.take_found()
    assert found is not None
    assert (found.job, found.parts, len(found.digests)) == (OLD, 2, 2)
    assert one.take_found() is not None
    assert one.take_found() is None


@pytest.mark.parametrize("answer", [None, [1], [{"job": OLD}]])
def test_a_wrong_answer_is_refused(answer: object) -> None:
    with pytest.raises(DecodeError):
        Rerun(PARENT).take_answer(answer)


def test_only_the_script_itself_runs_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SWARM_JOB", PARENT)
    assert script_job() == ""
    monkeypatch.setenv("SWARM_SCRIPT_PARENT", str(os.getppid()))
    assert script_job() == PARENT
    monkeypatch.setenv("SWARM_SCRIPT_PARENT", str(os.getppid() + 1))
    assert script_job() == "", "a child of the script is another program"


class FakeMesh:
    """Answers with what it is given, in this order."""

    def __init__(self, *answers: object) -> None:
        self.answers = list(answers)
        self.asked: list[tuple[str, Any]] = []

    def call(self, op: str, args: Any = None, timeout: float | None = None) -> Any:
        self.asked.append((op, args))
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer


def test_while_there_is_no_leader_a_script_asks_again() -> None:
    mesh = FakeMesh(Refused("no leader", 3), Refused("no leader", 3), ["here"])
    assert ask_patiently(mesh, "submitted", {}) == ["here"]
    with pytest.raises(Refused, match="no such"):
        ask_patiently(FakeMesh(Refused("no such job", 1)), "job", {})


def test_the_files_of_a_graph_wait_for_a_leader(tmp_path) -> None:
    mesh = FakeMesh(Refused("no leader", 3), Refused("no such job", 1))
    saver = FileSaver(mesh, ClientJob(NEW, {}, FakeOwner()), tmp_path)
    with pytest.raises(Refused, match="no such"):
        saver.save("done")


def graph_job(*words: str) -> tuple[ClientJob, dict[Any, Any], list[int]]:
    job = ClientJob(NEW, {"on_error": "fail"}, FakeOwner())
    job.builder.key_graph()
    graph = networkx.DiGraph()
    for word in words:
        graph.add_node(word, task=swarm.task(str.upper if word < "c" else str.title, word * 2))
    futures = add_graph(job, read_graph(graph), (), {})
    return job, futures, [future.task for future in futures.values()]


def test_a_graph_whose_nodes_come_in_another_order_gets_the_right_results() -> None:
    first, old, kept = graph_job("a", "b", "c")
    content = first.builder.keys.of_graph(kept, "fail")
    row = {"job": OLD, "parts": 1, "digests": take(first).meta[KEYS], "graph": content, "has_ended": False}
    job, futures, kept = graph_job("c", "b", "a")
    mesh = FakeMesh([row])
    assert pick_up_graph(mesh, job, PARENT, kept) == []
    assert mesh.asked[0][1]["graph"] == content
    assert (job.job, job.builder.pending.tasks) == (OLD, [])
    tell(job, *[success(future.task, word) for word, future in old.items()])
    assert {word: future.result(0) for word, future in futures.items()} == {"a": "a", "b": "b", "c": "c"}
    assert [future.task_name() for future in futures.values()] == ["c", "b", "a"]


def test_another_graph_is_abandoned_and_named(capfd: pytest.CaptureFixture[str]) -> None:
    job, _, kept = graph_job("a")
    mesh = FakeMesh([{"job": OLD, "parts": 1, "digests": b"", "graph": b"other", "has_ended": False}], {})
    assert pick_up_graph(mesh, job, PARENT, kept) == [OLD]
    assert mesh.asked[1] == ("cancel", {"job": OLD, "abandon": True})
    assert (job.job, job.meta["life"]) == (NEW, 1)
    assert short(OLD) in capfd.readouterr().err


def test_a_script_pickles_alike_wherever_its_folder_is(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[bytes] = []
    for folder in ("/tmp/one", "/var/tmp/another"):
        space: dict[str, Any] = {"__name__": "__main__", "__file__": f"{folder}/job.py"}
        source = "def outer(x):\n    return [inner(y) for y in x]\ndef inner(y):\n    return y\n"
        exec(compile(source, f"{folder}/job.py", "exec"), space)
        monkeypatch.setattr(serialize, "_own_folder", [])
        serialize.leave_out_folder(folder)
        outer = space["outer"]
        assert isinstance(outer, FunctionType)
        data, sourceless = serialize.dump_function(outer)
        assert sourceless
        assert folder.encode() not in data
        assert pickle.loads(data)([1, 2]) == [1, 2]
        seen.append(data)
    assert seen[0] == seen[1]
