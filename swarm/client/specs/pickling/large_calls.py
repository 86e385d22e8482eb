"""The payload of a call that is not small and plain; large arguments become objects of their own."""

from __future__ import annotations

import copy
import functools
import operator
from typing import Any, Final, final

from swarm.client.specs.parts import Data, Inputs, Sources
from swarm.client.specs.pickling.reads import READS
from swarm.client.specs.pickling.shared_arguments import SharedArguments
from swarm.client.specs.pickling.shared_objects import sharing_groups
from swarm.client.specs.pickling.snapshots import Definitions, Sharing
from swarm.core.errors import SwarmError
from swarm.serialization.serialize import Reference, dump_call, dump_value, no_input
from swarm.serialization.source.python_needs import stricter_python
from swarm.serialization.stand_ins import StandIn
from swarm.wire.messages import ENCODING_RAW, INLINE_SIZE_MAX

_SEPARATE_MIN: Final = 4096
"""An argument of this many pickled bytes becomes an object of its own."""
_REPEATED_MIN: Final = 2048
"""The same for one that the call before had too. A journal then holds it once, and not for each call."""


@final
class Repeats:
    """Finds the calls of a loop's round, which pass one value to each of several earlier results."""

    def __init__(self) -> None:
        self._middle = b""
        self._was_repeated = False

    def follows(self, payload: bytes) -> bool:
        """Take the payload of the next call; return whether it or the last large one repeats a middle.

        So the first call of a round counts too, from the second round on.
        """
        if len(payload) < _REPEATED_MIN:
            return False
        start = len(payload) // 2 - _REPEATED_MIN // 4
        was_repeated = self._was_repeated
        self._was_repeated = len(self._middle) > 0 and self._middle in payload
        self._middle = payload[start : start + _REPEATED_MIN // 2]
        return was_repeated or self._was_repeated


def dump_arguments(
    job: Sources,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    plain: bytes | None,
    sharing: Sharing | None,
    found: Definitions,
    repeats: Repeats | None,
    shared: SharedArguments,
) -> tuple[Inputs, bytes, str, Sharing | None]:
    """Return a call's inputs, what `dump_call` returns, and its function if that has parts now.

    `plain` is the result of `dump_plain_call`, and `sharing` that of `Snapshots.sharing`.
    """
    values = (*args, *kwargs.values())
    if shared.has_large(values):
        if sharing is None:
            _collect_definitions(job, values, found, shared)
            sharing = found.with_function(values)
        inputs = Inputs(job)
        return inputs, *_dump_large_call(args, kwargs, inputs, sharing, _SEPARATE_MIN, shared), sharing
    inputs, payload, python = Inputs(job), plain, ""
    if plain is None and sharing is None:
        payload, python = dump_call(args, kwargs, inputs.position_of, found.part_of)
        sharing = found.with_function(values)
        payload = None if found.parts and sharing is None else payload
    elif sharing is not None:
        payload = None
    if payload is None:
        payload, python = dump_call(args, kwargs, inputs.position_of, sharing and sharing.part_of)
    if len(payload) > INLINE_SIZE_MAX:
        inputs = Inputs(job)
        payload, python = _dump_large_call(args, kwargs, inputs, sharing, _SEPARATE_MIN, shared)
    elif repeats is not None and inputs.sources and sharing is None and repeats.follows(payload):
        inputs = Inputs(job)
        payload, python = _dump_large_call(args, kwargs, inputs, None, _REPEATED_MIN, shared)
    return inputs, payload, python, sharing


def _collect_definitions(
    job: Sources, values: tuple[Any, ...], found: Definitions, shared: SharedArguments
) -> None:
    """Let `found` meet what pickling the arguments would show it, without pickling the large ones again."""
    light = [found.inside(value) if shared.is_large(value) else value for value in values]
    dump_call(tuple(light), {}, Inputs(job).position_of, found.part_of)


def _dump_large_call(
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    inputs: Inputs,
    sharing: Sharing | None,
    size_min: int,
    shared: SharedArguments,
) -> tuple[bytes, str]:
    """Do what `dump_call` does, with the large arguments among the inputs."""
    python = ""
    replaced: dict[int, object] = {}
    keys: set[bytes] = set()
    values = [value for value in (*args, *kwargs.values()) if not isinstance(value, Reference)]
    for group in sharing_groups(values, shared):
        whole = group if len(group) > 1 else group[0]
        try:
            stored, own, in_args = _stored(whole, sharing, shared)
        except SwarmError:
            continue
        # The handles of the mesh's files tell each call what it reads, while they are pickled.
        if len(group) == 1 and len(stored.data) > INLINE_SIZE_MAX and not READS.get():
            shared.note_large(whole)
        if len(stored.data) >= size_min:
            python = stricter_python(python, in_args)
            if own is stored and stored.key in keys:
                # Equal arguments are one input, but the task may change one and not the other.
                own = StandIn(copy.deepcopy, stored)
            keys.add(stored.key)
            for position, value in enumerate(group):
                replaced[id(value)] = StandIn(operator.getitem, own, position) if len(group) > 1 else own
    large_args = tuple([replaced.get(id(value), value) for value in args])
    large_kwargs = {name: replaced.get(id(value), value) for name, value in kwargs.items()}
    payload, in_args = dump_call(large_args, large_kwargs, inputs.position_of, sharing and sharing.part_of)
    return payload, stricter_python(python, in_args)


def _stored(value: object, sharing: Sharing | None, shared: SharedArguments) -> tuple[Data, object, str]:
    """Return the bytes of a value, what stands for it in the call, and the Pythons that can load it."""
    if sharing is None or shared.objects_in(value).keys().isdisjoint(sharing.ids.keys()):
        stored, python = shared.once(value, "alone", functools.partial(_dump_alone, value))
        return stored, stored, python
    from swarm.serialization.shared_parts import load_with_parts  # loaded by now

    question = shared.name_of(sharing.parts)  # the bytes name them by their positions
    stored, python = shared.once(value, question, functools.partial(_dump_with_parts, value, sharing))
    return stored, StandIn(load_with_parts, stored, sharing.parts), python


def _dump_alone(value: object) -> tuple[Data, str]:
    data, encoding, python = dump_value(value)
    return Data(data, encoding), python


def _dump_with_parts(value: object, sharing: Sharing) -> tuple[Data, str]:
    data, python = dump_call((value,), {}, no_input, sharing.part_of)
    return Data(data, ENCODING_RAW), python
