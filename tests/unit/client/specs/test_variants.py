"""Variants of a program: how they are written, and which one each node takes."""

import re

import pytest

import swarm
from swarm.client.specs.program_orders import options_of
from swarm.core.errors import ConfigError
from swarm.core.machines import CPU, cpu_bits, machine_tags
from swarm.core.variants import conditions_in, first_met
from swarm.scheduler.workers import Worker
from swarm.wire.levels import LEVEL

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
    facts = {"cores": 1.0, "arch": arch, "tags": tags, "memory": memory, "level": LEVEL}
    why = Worker(b"", facts).why_unfit(options)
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


@pytest.mark.parametrize(
    ("cpuinfo", "chosen"),
    [
        ("processor\t: 0\nflags\t\t: fpu sse4_2 avx avx2\nvmx flags\t: ept\n", 0),
        ("flags : avx avx2\n\nflags : avx\n", -1),
        ("Features\t: half thumb vfp neon vfpv4\n", 1),
        ("Features\t: fp asimd crc32\n", 1),
        ("Features\t: half thumb vfp\n", -1),
        ("", -1),
    ],
    ids=["PC", "unequal cores", "Pi 2", "Pi 4", "Pi Zero", "unreadable"],
)
def test_a_variant_may_ask_for_a_feature_of_the_processor(cpuinfo, chosen):
    options = options_of(swarm.program(["./any"], variants={"cpu=avx2": ["./x86"], "cpu=neon": ["./arm"]}))
    facts = {"cores": 1.0, CPU: cpu_bits(cpuinfo)}
    assert first_met(conditions_in(options.tags[0]), machine_tags(facts), {}) == chosen
    assert ("no variant" in Worker(b"", facts).why_unfit(options)) == (chosen < 0)
