"""The manual of the simulator lists every key and every kind of fault, as the code has them."""

from __future__ import annotations

import dataclasses
import os
import re
from pathlib import Path

import pytest

from sims import Scenario
from sims.__main__ import main
from sims.scenario.binding import key_of, types_of
from sims.scenario.faults import COMMON, KINDS, Fault
from sims.scenario.reading import GROUPED, PLAIN, SECTIONS
from sims.scenario.reference import CLASSES, NAMES, attribute_texts, table, with_tables
from sims.workload.generators import FAMILIES

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[4]))
DOCUMENT = (ROOT / "docs/simulator/scenarios.md").read_text(encoding="utf-8")


def test_markers_become_tables() -> None:
    built = with_tables(DOCUMENT)
    assert "<!--" not in built
    assert f"\n\n{table('gossip')}\n\n" in built


def test_a_command_prints_a_table(capsys: pytest.CaptureFixture[str]) -> None:
    assert [main(["keys", name]) for name in ("time", "nothing")] == [0, 2]
    assert capsys.readouterr().out == table("time") + "\n"


def test_every_section_has_a_table() -> None:
    assert set(SECTIONS) <= {*CLASSES, *CLASSES["scenario"][1]}


@pytest.mark.parametrize(
    "name", [one for one in NAMES if one not in ("gossip", "election", "scheduler", "exec", "metrics")]
)
def test_the_page_names_every_key_without_being_built(name: str) -> None:
    keys = [key for line in table(name).splitlines() for key in re.findall("`(.*?)`", line.split("|")[1])]
    assert keys
    assert [key for key in keys if not re.search(rf"[`.]{key}`", DOCUMENT)] == []


@pytest.mark.parametrize("name", list(CLASSES))
def test_every_key_says_what_it_means(name: str) -> None:
    for line in table(name).splitlines()[2:]:
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        assert len(cells) == 4, line
        assert cells[3], f"{name}: the key {cells[0]} is not documented"


def test_keys_that_are_described_together_share_a_row() -> None:
    assert "| `spread_interval_s`, `spread_fanout` | number, integer | `0.2`, `3` |" in table("gossip")


def test_every_field_of_a_scenario_can_be_said_in_a_file() -> None:
    said = {name for _, name in PLAIN.values()} | {key for keys in GROUPED.values() for key in keys}
    said |= {"name", "description", "metrics", "hosts", "faults", "workloads", "links", "network_graph"}
    said.add("expectations")
    assert said == {field.name for field in dataclasses.fields(Scenario)}


def test_every_kind_and_every_generator_is_listed() -> None:
    kinds = table("fault-kinds")
    for name, kind in KINDS.items():
        assert f"| `{name}` |" in kinds
        assert kind.does in kinds
    for name in FAMILIES:
        assert f"| `{name}` |" in table("generators")


def test_kinds_speak_of_fields_that_exist() -> None:
    names = {field.name for field in dataclasses.fields(Fault)}
    used: set[str] = set()
    for kind in KINDS.values():
        used |= {*kind.needs, *kind.takes}
        assert not set(kind.needs) & set(kind.takes)
    assert used == names - set(COMMON)


def test_texts_of_attributes_are_read_from_docstrings() -> None:
    text = (
        "Sum.\n\nAttributes:\n    a: one,\n        two.\n    b, c: both:\n        more\n\nRaises:\n    d: no."
    )
    assert attribute_texts(text) == {"a": "one, two.", "b": "both: more", "c": "both: more"}
    assert attribute_texts("No such section.") == {}


def test_an_unknown_table_is_refused() -> None:
    with pytest.raises(KeyError):
        table("nothing")


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        ("latencies_s", ((float,), True)),
        ("loss", ((float,), False)),
        ("model", ((str,), False)),
        ("limits_packets", ((bool,), False)),
    ],
)
def test_types_are_known_in_both_builds(key: str, expected: object) -> None:
    fields = {key_of(field): field for field in dataclasses.fields(CLASSES["network"][0])}
    assert types_of(fields[key]) == expected


def test_the_types_of_all_settings_are_known() -> None:
    for kind, _ in CLASSES.values():
        if kind is Scenario:
            continue
        for field in dataclasses.fields(kind):
            if field.name not in ("arrivals", "noise", "parameters", "control"):
                assert types_of(field)[0]
