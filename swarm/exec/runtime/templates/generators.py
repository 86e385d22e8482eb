"""Keeps the forks of a template from having random numbers in common."""

from __future__ import annotations

import contextlib
import functools
import os
import pickle
import random
import secrets
import sys
from collections.abc import Callable, Iterator
from typing import Any, Final, final

_MAY_DRAW: Final = frozenset(
    [
        *sys.stdlib_module_names,
        "numpy",
        "scipy",
        "sklearn",
        "joblib",
        "dask",
        "pyarrow",
        "cryptography",
        "trio",
        "psutil",
    ]
)
"""Their imports draw only for generators, examples, allocators, probes, and names that forks may share."""
_SOURCES: Final = ((os, "urandom"), (secrets, "token_bytes"), (secrets, "randbits"))
"""Since glibc 2.41 these need no system call, so the tracer may miss them. NumPy seeds from the last."""


@final
class Generators:
    """The random generators that a template's imports have made. `random` seeds its own in each fork.

    Args:
        refuse: ends the template, given the reason.
        importing: returns the module that is being imported, "" for none.
    """

    def __init__(self, refuse: Callable[[str], None], importing: Callable[[], str]) -> None:
        self._refuse, self._importing, self._is_on = refuse, importing, False
        self._drawn, self._of_numpy = list[object](), list[Any]()
        self._first, twin = random.getstate(), random.Random()  # noqa: S311 - only compared
        twin.setstate(self._first)
        twin.getrandbits(1)
        self._second = twin.getstate()

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Notice what a block draws from the system."""
        with contextlib.ExitStack() as undo:
            for module, name in _SOURCES:
                undo.callback(setattr, module, name, source := getattr(module, name))
                setattr(module, name, functools.partial(self._draw, source))
            self._is_on = True
            yield
            self._is_on = False

    def on_draw(self) -> None:
        """Refuse a package that may keep its random bytes where no fork can replace them."""
        if (module := self._importing()) and module.partition(".")[0] not in _MAY_DRAW:
            self._refuse(f"{module} draws random numbers or reads its process id")

    def check(self, objects: list[Any]) -> None:
        """Take the new objects; refuse unless each generator is as the system has seeded it."""
        base = getattr(sys.modules.get("numpy.random"), "BitGenerator", ())
        self._of_numpy += _instances(objects, lambda kind: issubclass(kind, base))
        # Those of `tempfile` notice a fork, and that of trio only shuffles its tasks.
        holders = _instances(objects, lambda kind: vars(kind).get("__module__") == "tempfile")
        holders += filter(None, [sys.modules.get("trio._core._run")])
        harmless = {id(one) for holder in holders for one in vars(holder).values()}
        others = _instances(
            objects, lambda kind: random.Random in kind.__mro__ and kind is not random.SystemRandom
        )
        if not (harmless.issuperset(map(id, others)) and all(map(self._is_fresh, self._of_numpy))):
            self._refuse("it has seeded or used a random generator")
        # rich draws once, for the numbers of its hyperlinks.
        if random.getstate() not in (self._first, "rich.style" in sys.modules and self._second):
            self._refuse("it has seeded or used `random`")

    def seed(self) -> None:
        """In a fork: seed them again."""
        for generator in self._of_numpy:
            generator.__init__()

    def _draw(self, source: Callable[..., object], *arguments: object, **keywords: object) -> object:
        value = source(*arguments, **keywords)
        if self._is_on:  # packages keep this wrapper
            self.on_draw()
            self._drawn.append(value)
        return value

    def _is_fresh(self, generator: Any) -> bool:
        seed = getattr(generator, "seed_seq", None) or getattr(generator, "_seed_seq", None)  # before 1.25
        if getattr(seed, "entropy", None) not in self._drawn:
            return False
        return pickle.dumps(type(generator)(seed).state) == pickle.dumps(generator.state)


def _instances(objects: list[Any], is_wanted: Callable[[type], bool]) -> list[Any]:
    kinds = set(filter(is_wanted, set(map(type, objects))))
    return [one for one in objects if type(one) in kinds] if kinds else []
