"""Short forms of calls that only tests need."""

from swarm.core.ids import NO_NODE
from swarm.daemon.recorder import MAGIC, VERSION
from swarm.election.config import ElectionConfig
from swarm.election.council import rank_all
from swarm.serialization.serialize import load_function_and_state
from swarm.wire.codec import unpack_untrusted


def choose_council(candidates, leader=NO_NODE, config=None):
    """Return (node, address) of the council's members, fittest first."""
    return [(node, address) for _, node, address in rank_all(candidates, leader, config or ElectionConfig())]


def load_function(data):
    return load_function_and_state(data)[0]


def command_for(template, row, number):
    """Return the command of `swarm map` for a row, whose position from 1 is `number`."""
    return [word for at in range(len(template.words)) for word in template.word_at(at, row, number)]


def read_recording(path):
    """Return the header and the inputs of a recording, without a torn last frame."""
    data, frames, start = path.read_bytes(), [], 0
    while (end := start + 4 + int.from_bytes(data[start : start + 4], "little")) <= len(data):
        frames.append(unpack_untrusted(data[start + 4 : end]))
        start = end
    assert frames[0][:2] == [MAGIC, VERSION]
    return frames[0][2:], frames[1:]
