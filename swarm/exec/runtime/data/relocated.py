"""Absolute paths into the workspace, in what an executor's tasks are given and in what they return."""

from __future__ import annotations

import mmap
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from swarm.exec.runtime.data.task_data import TaskInput
from swarm.serialization.buffers import Buffers, Piece, load_views
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_PICKLE

if TYPE_CHECKING:
    from swarm.workspace.paths import Relocation


class Relocations:
    """From the client's folder to the tree, and back; None where paths stay as they are."""

    inward: Relocation | None = None
    outward: Relocation | None = None


paths: Final = Relocations()
_REMEMBERED_MAX: Final = 1024
_without_paths: Final = set[tuple["Relocation", bytes]]()
"""The digests of stored inputs that have been searched in vain. A loop has the same in each round."""


def given_text(text: str) -> str:
    """Return a word, a variable or a script as the task is to get it."""
    return paths.inward.text(text) if paths.inward else text


def given_call(inward: Relocation, payload: bytes, inputs: list[TaskInput]) -> bytes:
    """Return the payload of a call as the task is to get it, and change its inputs likewise."""
    for given in inputs:
        if type(given) is TaskInput and given.encoding in (ENCODING_PICKLE, ENCODING_BUFFERS):
            if given.data is not None:
                _relocate(inward, given, given.data)
            elif (inward, given.digest) not in _without_paths:
                _relocate_file(inward, given)
    return inward.pickled(payload)


def _relocate_file(inward: Relocation, given: TaskInput) -> None:
    with given.open() as file:
        _relocate(inward, given, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
    if len(_without_paths) >= _REMEMBERED_MAX:
        _without_paths.clear()
    if given.data is None:
        _without_paths.add((inward, given.digest))


def _relocate(inward: Relocation, given: TaskInput, data: bytes | mmap.mmap) -> None:
    if given.encoding == ENCODING_BUFFERS:
        pickled, views = load_views(memoryview(data))
        if inward.is_in(bytes(pickled)):
            given.data = b"".join(_with_buffers(inward.pickled(bytes(pickled)), views))
    elif inward.is_in(data):
        given.data = inward.pickled(bytes(data))


def returned(outward: Relocation, encoding: int, pieces: Sequence[Piece]) -> Sequence[Piece]:
    """Return a pickled result with the paths as its caller wrote them."""
    follow_caller(outward)
    if encoding == ENCODING_BUFFERS:
        return _with_buffers(outward.pickled(bytes(pieces[1])), [memoryview(one) for one in pieces[3::2]])
    return [outward.pickled(bytes(pieces[0]))] if encoding == ENCODING_PICKLE else pieces


def follow_caller(outward: Relocation) -> None:
    """Of several spellings of the client's folder, return the one that the task was last given."""
    if paths.inward and paths.inward.last:
        outward.target = paths.inward.last


def _with_buffers(pickled: bytes, views: list[memoryview]) -> list[Piece]:
    buffers = Buffers()
    buffers.views = views
    return buffers.pieces(pickled)
