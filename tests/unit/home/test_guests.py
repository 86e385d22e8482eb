"""Who calls the local API of a node that isolates its tasks: they are known wherever they come from."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any, cast

import pytest

from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.isolation.usage import is_confined
from swarm.home.guests import Doorkeeper

CALLER = """
import ctypes, socket, sys
if sys.argv[2] == "confined":
    no = ctypes.c_ulong(0)
    ctypes.CDLL(None).prctl(38, ctypes.c_ulong(1), no, no, no)
caller = socket.socket(socket.AF_UNIX)
caller.connect(sys.argv[1])
caller.recv(1)
"""


@pytest.mark.skipif(not sys.platform.startswith("linux"), reason="the kernel tells who calls")
@pytest.mark.skipif(is_confined(os.getpid()), reason="everybody here has given up privileges")
@pytest.mark.parametrize("caller", ["confined", "free"])
def test_a_task_that_outlived_its_fork_server_is_no_owner(tmp_path: Path, caller: str) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "api"))
        listener.listen()
        process = subprocess.Popen([sys.executable, "-c", CALLER, str(tmp_path / "api"), caller])
        with listener.accept()[0] as accepted:
            doorkeeper = Doorkeeper(Limits(sandbox=ISOLATED), lambda: 0)
            assert doorkeeper.is_task(cast(Any, accepted)) == (caller == "confined")
        process.wait()
