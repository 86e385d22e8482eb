"""Variants of a program: how they are written, and which one each node takes."""

import re

import pytest

import swarm
from swarm.client.specs.program_orders import options_of
from swarm.core.errors import ConfigError
from swarm.core.variants import conditions_in, first_met
from swarm.scheduler.placement.workers import Worker

THREE = {"arch=amd64, avx2": ["./fast"], "arch=arm64 memory>=2G": ["./large"], "arch=arm64": ["./small"]}


@pytest.mark.parametrize(
    ("arch", "tags", "memory", "chosen"),
    [
        ("x86_64", ["avx2"], 10**9, 0),
        ("x86_64", [], 8 * 10**9, -1),
        ("aarch64", [], 2 * 10**9, 1),
        ("aarch64", ["avx2"], 10**9, 2),
        ("armv6l", [], 10**9, -1),
    ],
)
def test_the_leader_and_the_node_agree_on_who_has_a_variant(arch, tags, memory, chosen):
    options = options_of(swarm.program(["./any"], variants=THREE))
    assert (
        first_met(conditions_in(options.tags[0]), [*tags, f"arch={arch}"], {"memory": float(memory)})
        == chosen
    )
    why = Worker(b"", {"cores": 1.0, "arch": arch, "tags": tags, "memory": memory}).why_unfit(options)
    assert (f"no variant for it (arch={arch})" in why) if chosen < 0 else why == ""


@pytest.mark.parametrize(
    ("variants", "said"),
    [
        ({}, "variants are a mapping"),
        ({"cores>4": ["a"]}, "'cores>4'"),
        ({"memory>=2": ["a"]}, "'memory>=2'"),
        ({"a|b": ["a"]}, "'a|b'"),
        ({"power=mains": ["a"]}, "put it in `tags`"),
        ({"*": {"outputs": ["a"]}}, "mapping of argv, inputs, env"),
        ({"*": {"inputs": {"../a": b""}}}, "'../a'"),
    ],
)
def test_a_faulty_variant_is_named(variants, said):
    with pytest.raises(ConfigError, match=re.escape(said)):
        swarm.program(["a"], variants=variants)
