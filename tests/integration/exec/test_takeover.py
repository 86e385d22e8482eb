"""From the leader's request for a running command to its return, on real executors."""

import sys
import time

import pytest
import trio

from swarm.wire.codec import pack
from swarm.wire.messages import KIND_PROGRAM
from swarm.wire.orders import Assignment
from tests.integration.exec.core_harness import JOB, core_on_pool


@pytest.mark.skipif(sys.platform != "linux", reason="needs the tracer")
@pytest.mark.parametrize("has_effect", [False, True])
def test_a_command_that_computes_is_given_back_unless_it_has_had_an_effect(tmp_path, has_effect):
    script = f"echo > {tmp_path if has_effect else '.'}/log; exec awk 'BEGIN {{ while (1); }}'"
    payload = pack({"argv": ["sh", "-c", script], "created": 0})

    async def main():
        async with core_on_pool(tmp_path) as h:
            h.assign([Assignment(JOB, 0, 1, KIND_PROGRAM, "spin", None, payload, [], 1, 1.0, 0, 0.0)])
            await h.wait(lambda: bool(h.core.cpu_shares) and (tmp_path / "log").exists() == has_effect)
            assert 0 < h.core.cpu_shares[0][3] <= 1
            h.core.withdraw([(JOB, 0, 1)], time.monotonic())
            h.turn()
            await trio.sleep(0.2)
            await h.wait(lambda: has_effect or bool(h.exits))
            assert (len(h.core.attempts), h.completions) == (has_effect, {})

    trio.run(main)
