"""Tasks by name and by number."""

from __future__ import annotations

import pytest

from swarm.cli.jobs.task_names import TaskNames
from swarm.client.management.queries import job_details, one_task
from swarm.core.errors import ConfigError, SwarmError


def ask(_op, _args):
    names = ["f050", "0", "twin", "twin"]
    rows = [{"task": 2 * at + 1, "number": at, "name": name} for at, name in enumerate(names)]
    return {"job": "jobid", "tasks_detail": rows}


@pytest.mark.parametrize(("named", "index"), [("f050", 1), ("0", 3), ("1", 1), ("twin#3", 7)])
def test_a_name_outranks_an_index(named, index):
    assert one_task(ask, "job", named)["task"] == index


def test_unknown_and_ambiguous_names():
    with pytest.raises(SwarmError, match="no task '2'; `swarm job jobid`"):
        one_task(ask, "job", "2")
    with pytest.raises(ConfigError, match=r"2 tasks are named 'twin'.*twin#2, twin#3"):
        one_task(ask, "job", "twin")


def test_labels_tell_tasks_of_one_name_apart():
    names = TaskNames(ask, job_details(ask, "job"))
    assert [names.label(task) for task in (1, 5, 7)] == ["f050", "twin#2", "twin#3"]
