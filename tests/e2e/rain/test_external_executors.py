"""Programs that speak Rain's CBOR protocol."""

from __future__ import annotations

import pytest

from tests.e2e.rain.programs import failure, fetched

# isort: split
from rain.client import Task, blob, tasks


class Hello(Task):
    TASK_TYPE = "demo/hello"

    def __init__(self, data):
        super().__init__(inputs=(data,), outputs=1)


@pytest.fixture(scope="module")
def client(one):
    return one.client()


@pytest.mark.parametrize("cluster", ["one", "three"])
def test_a_chain_and_a_burst_go_to_the_governor_that_has_the_executor(cluster, request):
    with request.getfixturevalue(cluster).client().new_session() as session:
        chain = blob("x")
        for _ in range(30):
            chain = Hello(chain)
        burst = [Hello(blob(str(number))) for number in range(50)]
        expected = [b"Hello " * 30 + b"x" + b"!" * 30, *[b"Hello %d!" % number for number in range(50)]]
        assert fetched(session, chain, *burst) == expected


def test_data_travels_in_memory_by_path_and_as_another_object(client):
    large = b"large" * 100_000
    with client.new_session() as session:
        folder = tasks.MakeDirectory({"a": blob("1"), "b": blob("2")})
        made = [
            Hello(blob(large)),
            Task([blob(large)], 1, task_type="demo/same"),
            Task([folder], 1, task_type="demo/names"),
        ]
        assert fetched(session, *made) == [b"Hello " + large + b"!", large, b"a b"]


def test_attributes_travel_both_ways_to_one_process(client):
    with client.new_session() as session:
        data = blob("x")
        data.spec.user["color"] = "red"
        made = [Task([data], 1, task_type="demo/meta", config=0, user_spec={"n": [1]}) for _ in range(3)]
        assert len(set(fetched(session, *made))) == 1
        made[0].update()
        assert (made[0].info.user, made[0].info.debug) == ({"n": [1], "config": 0}, "seen")
        assert (made[0].output.info.user, made[0].output.content_type) == ({"color": "red"}, "text")


def test_a_cached_input_is_sent_once_and_dropped_after_its_session(client):
    for dropped in (0, 1):
        with client.new_session() as session:
            data = blob("x")
            made = [Task([data], 1, task_type="demo/remember") for _ in range(2)]
            assert sorted(fetched(session, *made)) == [b"False %d x" % dropped, b"True %d x" % dropped]


@pytest.mark.parametrize(
    ("task_type", "parts"),
    [
        ("demo/unknown", ["no method unknown\nTask failed in executor"]),
        ("demo/panic", ["Lost connection to executor", "the executor has panicked"]),
        ("silent/hello", ["terminated with exit code: 3", "Content of stdout", "no socket today"]),
        ("misnamed/hello", ["registered with invalid type 'other'"]),
        ("absent/hello", ["Executor command '/no/such/program' failed"]),
    ],
)
def test_a_failure_is_explained_and_the_next_task_runs(client, task_type, parts):
    message = failure(client, lambda: Task([], 1, task_type=task_type))
    assert [part for part in parts if part not in message] == []
    with client.new_session() as session:
        assert fetched(session, Hello(blob("again"))) == [b"Hello again!"]
