"""Names of architectures, what programs are made for, and the tags that follow from a node's facts."""

from __future__ import annotations

import pytest

from swarm.core.machines import architecture, machine_tags, needed_tag, program_architecture, usual_tag
from tests.unit.exec.exec_harness import elf_head


@pytest.mark.parametrize(
    ("machine", "bits", "name"),
    [
        ("x86_64", 64, "x86_64"),
        ("AMD64", 64, "x86_64"),
        ("x86_64", 32, "i686"),
        ("i686", 64, "x86_64"),
        ("arm64", 64, "aarch64"),
        ("aarch64", 32, "armv7l"),
        ("armv8l", 32, "armv7l"),
        ("armv8l", 64, "aarch64"),
        ("armv7l", 32, "armv7l"),
        ("armv7hl", 32, "armv7l"),
        ("armhf", 0, "armv7l"),
        ("armv6l", 32, "armv6l"),
        ("armv5tel", 32, "arm"),
        ("armv9l", 32, "arm"),
        ("riscv64", 64, "riscv64"),
        ("", 64, ""),
    ],
)
def test_an_architecture_has_one_name_and_goes_by_the_userland(machine: str, bits: int, name: str) -> None:
    assert architecture(machine, bits) == name


@pytest.mark.parametrize(
    ("head", "name", "tag"),
    [
        (elf_head(64, 62), "x86_64", "arch=x86_64"),
        (elf_head(64, 183), "aarch64", "arch=aarch64"),
        (elf_head(32, 40), "arm", ""),
        (elf_head(32, 3), "i686", ""),
        (elf_head(32, 62), "", ""),
        (elf_head(64, 22, ">"), "s390x", "arch=s390x"),
        (elf_head(64, 62)[:19], "", ""),
        (b"#!/bin/sh\n" + b"x" * 40, "", ""),
        (b"", "", ""),
    ],
)
def test_the_head_of_a_program_tells_where_it_runs(head: bytes, name: str, tag: str) -> None:
    assert program_architecture(head) == name
    assert needed_tag(head) == tag


def test_tags_follow_from_facts() -> None:
    pi = {"arch": "armv7l", "platform": "linux"}
    assert machine_tags({**pi}) == ["arch=armv7l", "arch=arm", "os=linux"]
    assert machine_tags({"arch": "aarch64", "platform": "android"}) == ["arch=aarch64", "os=android"]
    assert machine_tags({"arch": 5}) == []


def test_tags_are_understood_by_other_names() -> None:
    assert usual_tag("arch=arm64") == "arch=aarch64"
    assert usual_tag("arch=arm") == "arch=arm"
    assert usual_tag("arch=armv8l") == "arch=armv7l"
    assert usual_tag("arch=Zen4") == "arch=Zen4"
    assert usual_tag("room=arm64") == "room=arm64"
