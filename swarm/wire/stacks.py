"""How an order says which layers a step sees, without naming each of them.

The *stack* of a step is the set of its ancestors that have written files, as the bits of an integer. It is
one input behind the submitted ones. The layers that the node has not been given before follow it, and are
no part of the digest of inputs. The stack's digest stands for them all: it is the XOR of a *token* for each
layer, so both ends update it by the difference to another stack.

The *bulk* of a large layer are its largest files. Its *rest* are all other changes, which its task repeats
behind its records, so that the last output can be read as a layer too. The `Output.record` of that output
names the bulk. A layer is *hidden* in a stack that replaces or removes all its bulk, and its rest is shown in
its place. A layer that is hidden for all who may still need it is *freed*: a mark replaces it in the leader.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.codec import Body, body_of, list_of, pack, unpack_body_untrusted, unpack_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_LAYER, ENCODING_REMOTE_LAYER, ENCODING_STACK, ENCODING_STEP

OF_STACKS: Final = (ENCODING_STACK, ENCODING_LAYER, ENCODING_REMOTE_LAYER, ENCODING_STEP)
"""The encodings of a stack and of what follows it."""
_FREED: Final = b"freed "
"""Begins the mark. It is no valid layer, so a reader that does not expect one fails."""


class Stack(NamedTuple):
    """The layers of a step by the indexes of their tasks, the hidden ones among them, and their tokens."""

    layers: int = 0
    hidden: int = 0
    tokens: int = 0

    def digest(self) -> bytes:
        """Return what counts in the digest of inputs."""
        return self.tokens.to_bytes(DIGEST_SIZE)


class Delivery(NamedTuple):
    """A layer that follows a stack.

    Attributes:
        height: how many layers its own step has seen.
        digest: of the input, which may be the layer's rest.
        place: in the order of the layers (`swarm.wire.fan_outs`).
    """

    task: int
    height: int
    token: bytes
    digest: bytes
    place: int


def token_of(task: int, height: int, layer: Output) -> bytes:
    """Return that of a layer."""
    return digest_of(pack([task, height, layer.digest]))


def packed_stack(stack: Stack, deliveries: list[Delivery]) -> bytes:
    """Return the bytes of the input."""
    sets = [bits.to_bytes(bits.bit_length() // 8 + 1) for bits in stack]
    return pack([*sets, [list(delivery) for delivery in deliveries]])


def stack_untrusted(data: bytes) -> tuple[Stack, list[Delivery]]:
    """Undo :func:`packed_stack`; raises DecodeError."""
    body = unpack_body_untrusted(data)
    stack = Stack(*[int.from_bytes(body.take_bytes()) for _ in Stack._fields])
    rows = map(body_of, body.take_list())
    return stack, [
        Delivery(row.take_index(), row.take_index(), row.take_bytes(), row.take_bytes(), row.take_int())
        for row in rows
    ]


def bulk_of(outputs: list[Output]) -> list[bytes]:
    """Return the names of a step's bulk as its index has them; [] if its layer has no rest."""
    try:
        return [Body([name]).take_bytes() for name in list_of(unpack_untrusted(outputs[-1].record))]
    except DecodeError:
        return []


def freed(layer: Output) -> Output:
    """Return the mark of a layer."""
    mark = _FREED + b"%d" % layer.size
    return Output(layer.digest, len(mark), layer.encoding, mark, (), layer.record)


def freed_size(data: bytes | None) -> int:
    """Return the size of the layer whose mark some bytes are, else 0. A layer ends with zeros."""
    size = data[len(_FREED) : 32] if data is not None and len(data) < 32 and data.startswith(_FREED) else b""
    return int(size) if size.isdigit() else 0


def is_freed(output: Output) -> bool:
    """Return whether an output is the mark of a layer."""
    return output.encoding == ENCODING_LAYER and freed_size(output.data) > 0


def as_rest(records: Output) -> Output:
    """Return the last output of a step as a layer."""
    return Output(records.digest, records.size, ENCODING_LAYER, records.data)
