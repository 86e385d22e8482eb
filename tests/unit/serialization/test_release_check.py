"""Pickles that name swarm's modules say where to upgrade when an older release loads them."""

import operator
import pickle

import pytest

import swarm.builtins
import swarm.version
from swarm.serialization.labels import Labelled
from swarm.serialization.serialize import dump_call, dump_function, dump_plain_call, dump_value

DUMPS = {
    "function": lambda value: dump_function(value)[0],
    "value": lambda value: dump_value(value)[0],
    "call": lambda value: dump_call((value,), {}, lambda _: 0)[0],
    "plain call": lambda value: dump_plain_call((value,), {}) or dump_value(value)[0],
}


@pytest.mark.parametrize("dump", DUMPS.values(), ids=DUMPS)
@pytest.mark.parametrize("value", [Labelled(abs, ("a",)), lambda: 1], ids=["by name", "by value"])
def test_a_release_without_the_marker_is_told_to_upgrade(dump, value, monkeypatch):
    data = dump(value)
    assert pickle.loads(data)
    monkeypatch.delattr(swarm.version, "loads_pickles_of_0_2")
    with pytest.raises(swarm.SwarmError, match=r"needs swarm 0\.2 or later: upgrade swarm .* on host "):
        pickle.loads(data)


@pytest.mark.parametrize("value", [1, "swarm.version", operator.add, swarm.builtins.concat, swarm.SwarmError])
def test_other_pickles_stay_plain(value):
    assert dump_value(value)[0] == pickle.dumps(value, 5)
