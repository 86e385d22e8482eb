"""Functions whose outputs have names, so that they may return a mapping from name to value."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, final


@final
class Labelled:
    """A function together with the names of its outputs; travels in place of the function.

    Args:
        function: what is called.
        labels: names of its outputs, in their order.
    """

    __slots__ = ("function", "labels")

    def __init__(self, function: Callable[..., Any], labels: tuple[str, ...]) -> None:
        self.function: Final = function
        self.labels: Final = labels

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Call the function."""
        return self.function(*args, **kwargs)

    def __reduce__(self) -> Any:
        return Labelled, (self.function, self.labels)


def in_order(result: Mapping[Any, Any], labels: tuple[str, ...]) -> list[Any] | None:
    """Return the values of a mapping in the order of the labels; None when its keys are others."""
    if len(result) != len(labels) or not all([label in result for label in labels]):
        return None
    return [result[label] for label in labels]
