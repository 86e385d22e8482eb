"""A function among the arguments of a call stays loaded in the executor, as the call's own function does."""

import functools
import uuid

import pytest

import swarm

SCALE = 1


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=1) as mesh:
        yield mesh


@functools.cache
def model():
    return uuid.uuid4().hex


def predict(number):
    return model(), number * SCALE


def apply(function, argument):
    return function(argument)


def test_it_keeps_its_cache_until_what_it_uses_changes(mesh, monkeypatch):
    first, second = [mesh.submit(apply, predict, number).result() for number in (1, 2)]
    assert second == (first[0], 2)
    monkeypatch.setattr(f"{__name__}.SCALE", 3)
    assert mesh.submit(apply, predict, 2).result()[1] == 6


class Predictor:
    def predict(self, number):
        return predict(number)


def test_a_partial_and_a_bound_method_keep_the_cache_of_their_function(mesh):
    first, second = [mesh.submit(functools.partial(predict, number=number)).result() for number in (1, 2)]
    assert second == (first[0], 2)
    assert mesh.submit(functools.partial(predict, number=1), number=3).result() == (first[0], 3)
    first, second = [mesh.submit(apply, Predictor().predict, number).result() for number in (1, 2)]
    assert second == (first[0], 2)


def script(text, **variables):
    space = {"__name__": "__main__", **variables}
    exec(text, space)
    return space


def test_each_call_finds_the_globals_of_a_script_as_they_were_submitted(mesh):
    space = script("def note(item):\n SEEN.append(item)\n return SEEN", SEEN=[])
    assert [mesh.submit(apply, space["note"], number).result() for number in (1, 2)] == [[1], [2]]


def test_it_shares_objects_with_other_arguments_and_may_capture_futures(mesh):
    space = script("def is_table(item): return item is TABLE", TABLE=[])
    assert mesh.submit(apply, space["is_table"], space["TABLE"]).result()
    space = script("def add(number): return number + EARLIER", EARLIER=mesh.submit(abs, -1))
    assert mesh.submit(apply, space["add"], 1).result() == 2
