"""Calls that do not fit their function are refused before anything is sent, and no others."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable
from typing import Any

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.signatures import check_call
from tests.unit.client.client_harness import FakeOwner, call


def plain(a: int, b: int = 1) -> int:
    return a + b


def keyword(a: int, *, b: int) -> int:
    return a + b


def anything(*args: int, **kwargs: int) -> int:
    return len(args) + len(kwargs)


class Thing:
    def method(self, a: int) -> int:
        return a


@functools.wraps(plain)
def wrapped(*args: int) -> int:
    return plain(1, *args)


@pytest.mark.parametrize(
    ("function", "args", "kwargs"),
    [
        (plain, (1,), {}),
        (plain, (1, 2), {}),
        (plain, (), {"a": 1}),
        (keyword, (1,), {"b": 2}),
        (anything, (1, 2, 3), {"x": 1}),
        (Thing().method, (1,), {}),
        (wrapped, (), {}),
        (divmod, (1,), {}),
    ],
)
def test_what_may_fit(function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
    check_call(function, args, kwargs)
    assert swarm.task(function, *args, **kwargs).args == args


@pytest.mark.parametrize(
    ("function", "args", "kwargs", "text"),
    [
        (plain, (), {}, r"plain\(\): missing a required argument: 'a'"),
        (plain, (1, 2, 3), {}, "too many positional arguments"),
        (plain, (1,), {"c": 1}, "unexpected keyword argument 'c'"),
        (keyword, (1,), {}, "'b'"),
        (Thing().method, (), {}, r"method\(\): missing a required argument: 'a'"),
        (Thing().method, (1, 2), {}, "too many positional arguments"),
    ],
)
def test_what_does_not_fit(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any], text: str
) -> None:
    with pytest.raises(TypeError, match=text):
        check_call(function, args, kwargs)
    with pytest.raises(TypeError, match=text):
        swarm.remote(function)(*args, **kwargs)


def test_what_a_task_lacks_may_still_come_from_a_graph() -> None:
    assert swarm.task(plain).args == ()
    assert swarm.task(keyword, b=1).kwargs == {"b": 1}
    for args, kwargs in (((1, 2, 3), {}), ((), {"c": 1})):
        with pytest.raises(TypeError, match=r"too many|unexpected"):
            swarm.task(plain, *args, **kwargs)


def test_a_decorated_function_takes_what_its_decorator_takes() -> None:
    assert swarm.remote(wrapped)().args == ()


def test_calls_that_do_not_fit_add_nothing() -> None:
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    for function in (plain, swarm.remote(plain)):
        with pytest.raises(TypeError, match=r"plain\(\): missing a required argument: 'a'"):
            call(job, function)
    assert job.builder.task_count() == 0


def mixed(a: int, /, b: int, c: int = 0, *, d: int, e: int = 0) -> None:
    pass


@pytest.mark.parametrize("function", [plain, keyword, anything, mixed, Thing().method])
def test_exactly_the_calls_with_keywords_that_python_refuses_are_refused(
    function: Callable[..., Any],
) -> None:
    def is_refused(act: Callable[[], object]) -> bool:
        try:
            act()
        except TypeError:
            return True
        return False

    for count, chosen in itertools.product(range(5), itertools.product([False, True], repeat=6)):
        args = (1,) * count
        kwargs = dict.fromkeys(itertools.compress(["a", "b", "c", "d", "e", "self"], chosen), 1)
        expected = is_refused(functools.partial(function, *args, **kwargs))
        assert is_refused(functools.partial(check_call, function, args, kwargs)) == expected, (args, kwargs)
