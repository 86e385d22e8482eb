"""Rain programs on one and three governors, and while a governor and the server are killed."""

from __future__ import annotations

import os
import threading

import pytest

from tests.e2e.rain.programs import PROGRAMS, gate

# isort: split
from rain.client import blob, remote, tasks


@pytest.fixture(scope="module", params=["one", "three"])
def client(request):
    return request.getfixturevalue(request.param).client()


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.__name__)
def test_program(program, client, tmp_path):
    program(client, tmp_path)


@pytest.mark.slow
def test_programs_survive_a_governor_and_then_the_server(machine, tmp_path):
    @remote()
    def grow(ctx, data):
        return data.get_bytes() + bytes(100_000)

    client = machine.start([2, 2, 2]).client()
    constant = os.urandom(200_000)
    with client.new_session().bind_only() as session:
        chains = [blob(constant)] * 6
        for _ in range(3):
            chains = [grow(chain) for chain in chains]
        total = tasks.Concat([*chains, gate(tmp_path / "go")])
        total.output.keep()
        session.submit()
    session.wait(chains)
    killers = {
        "several_submits": threading.Timer(0.1, machine.kill, ["governor-0"]),
        "directories": threading.Timer(0.02, machine.kill, ["server"]),
    }
    for program in PROGRAMS:
        if program.__name__ in killers:
            killers[program.__name__].start()
        (tmp_path / program.__name__).mkdir()
        program(client, tmp_path / program.__name__)
    assert [name for name, process in machine.processes.items() if process.poll()] == ["server", "governor-0"]
    (tmp_path / "go").touch()
    assert total.output.fetch().get_bytes() == (constant + bytes(300_000)) * 6
