"""From what a function returned to its result: coroutines are awaited, generators are run through.

A generator's result is the list of its items. Each item is also told when it is made, as it was then: what
the generator does with it later changes neither.
"""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Final

from swarm.exec.ipc.variables import FANS_OUT_VARIABLE
from swarm.exec.runtime.calls.event_loops import run_coroutine
from swarm.serialization.serialize import dump_value, load_value

TellItem = Callable[[int, int, bytes], None]
"""Takes the number of an item, its encoding and its bytes."""

FOLDED: Final = (CoroutineType, AsyncGeneratorType, GeneratorType)
"""What is no result yet."""
_UNCHANGING: Final = (bytes, str, int, float, bool, type(None))


def unfold(result: Any, name: str, tell_item: TellItem | None) -> Any:
    """Return the result of a call that returned `result`.

    Args:
        result: anything; all but generators and coroutines stays as it is.
        name: of the task, for messages.
        tell_item: called for each item of a generator; None for a task with several outputs: its generator
            stays as it is, an async one becomes the list of its items.

    Raises:
        SerializationError: an item cannot travel.
        AttemptFailed: there are too many for the fan-out that follows the task.
        BaseException: whatever the function raises while it goes on.
    """
    if isinstance(result, CoroutineType):
        return run_coroutine(result, result)
    if isinstance(result, AsyncGeneratorType):
        return run_coroutine(_run_through_slowly(result, name, tell_item), result)
    if isinstance(result, GeneratorType) and tell_item is not None:
        items = _Items(name, tell_item)
        for item in result:
            items.add(item)
        return items.found
    return result


class _Items:
    def __init__(self, name: str, tell_item: TellItem) -> None:
        self._name = name
        self._tell_item = tell_item
        self._fans_out = os.environ.get(FANS_OUT_VARIABLE) == name
        self.found: list[Any] = []

    def add(self, item: Any) -> None:
        number = len(self.found)
        if self._fans_out:
            from swarm.exec.runtime.item_limit import check_item_count  # most executors never need it

            check_item_count(number + 1, self._name)
        data, encoding, _ = dump_value(item, f"item {number} of {self._name!r}")
        self._tell_item(number, encoding, data)
        self.found.append(item if type(item) in _UNCHANGING else load_value(data, encoding))


async def _run_through_slowly(
    generator: AsyncGenerator[Any], name: str, tell_item: TellItem | None
) -> list[Any]:
    if tell_item is None:
        return [item async for item in generator]
    items = _Items(name, tell_item)
    async for item in generator:
        try:
            items.add(item)
        except Exception:  # pickling runs the code of the user; it is raised again
            with suppress(Exception, BaseExceptionGroup):  # a nursery wraps the GeneratorExit
                await generator.aclose()  # else trio blames the nurseries that it has open
            raise
    return items.found
