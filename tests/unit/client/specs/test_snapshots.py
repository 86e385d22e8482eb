"""A call is sent with its function as that is at the submission."""

from swarm.client.specs.pickling.snapshots import Snapshots
from swarm.serialization.serialize import load_function_and_state, split_folder


def test_a_call_sees_the_globals_of_its_submission():
    script, snapshots, seen = {"__name__": "__main__"}, Snapshots(), []
    exec("def rate(): return RATE", script)
    for script["RATE"] in (1, 1, 1, 2, 2, 3):
        data = snapshots.take(script["rate"], (), None).data.data
        seen.append(load_function_and_state(split_folder(data)[0])[0]())
    assert seen == [1, 1, 1, 2, 2, 3]
