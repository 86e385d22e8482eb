"""A node and an executor exchange requests for snapshots through a folder."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from swarm.exec.ipc import node_requests
from tests.mesh_processes import wait_for


def test_a_request_is_answered_without_a_dangling_link(tmp_path, monkeypatch):
    monkeypatch.setattr(node_requests, "_OFFER_S", 10.0)
    with ThreadPoolExecutor() as threads:
        threads.submit(node_requests.request_snapshot, tmp_path, "abc", "files")
        assert all(path.exists() for path in wait_for(lambda: list(tmp_path.iterdir())))
        assert node_requests.take_snapshot_request(tmp_path) == ("abc", "files")
    node_requests.answer_snapshot_request(tmp_path, "abc", "12.34")
    assert node_requests.request_snapshot(tmp_path, "abc", "files") == "12.34"
    assert [path.exists() for path in tmp_path.iterdir()] == [True]
    node_requests.clear_snapshot_requests(tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("plant", [os.mkfifo, lambda path: path.symlink_to(__file__)], ids=["pipe", "link"])
def test_what_a_task_has_put_in_place_of_an_answer_is_not_read(tmp_path, plant):
    plant(tmp_path / ".swarm-snapshot-abc")
    assert node_requests.request_snapshot(tmp_path, "abc", "files") == ""
