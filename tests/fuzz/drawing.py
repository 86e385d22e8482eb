"""Inputs that hypothesis draws: any bytes, any values, and real inputs with a piece replaced."""

from __future__ import annotations

import json
import time
from random import Random

from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st

from swarm.wire.codec import pack
from tests.fuzz.mutation import JSON, MSGPACK
from tests.fuzz.target import Act

BATCH_COUNT = 30

_PIECES = st.binary(max_size=200) | (st.text() | st.integers().map(str)).map(str.encode)
_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=12,
)
_SHAPED = {MSGPACK: _VALUES.map(pack), JSON: _VALUES.map(json.dumps).map(str.encode)}


@st.composite
def _spliced(draw: st.DrawFn, real: list[bytes], pieces: st.SearchStrategy[bytes]) -> bytes:
    data = real[draw(st.integers(0, len(real) - 1))]
    at = draw(st.integers(0, len(data)))
    return data[:at] + draw(pieces) + data[at + draw(st.integers(0, 16)) :]


def give_drawn(act: Act, shape: str, real: list[bytes], random: Random, seconds: float) -> None:
    """Give examples for about so long, and at least one batch; which ones follows from `random`."""
    pieces = _PIECES | _SHAPED.get(shape, st.nothing())
    end = time.monotonic() + seconds

    @settings(
        max_examples=BATCH_COUNT,
        database=None,
        deadline=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(st.data())
    def give(data: st.DataObject) -> None:
        act(data.draw(pieces if data.draw(st.booleans()) else _spliced(real, pieces)))

    while True:
        seed(random.getrandbits(64))(give)()
        if time.monotonic() >= end:
            return
