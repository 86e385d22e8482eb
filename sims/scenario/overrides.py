"""Settings such as ``gossip.preset`` or ``faults[1].at``, written into the TOML document of a scenario."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from sims.network.config import MEASURED
from sims.scenario.binding import shown
from sims.scenario.source import Source

Document = dict[str, Any]


def override(document: Document, settings: Mapping[str, object]) -> Source:
    """Write settings into a document; return the source to blame if the result is no valid scenario.

    Raises:
        ScenarioError: a key leads nowhere.
    """
    sources: list[Source] = []
    if settings.get("network.model", MEASURED[0]) not in MEASURED:
        # Another model takes the place of the latencies that were measured.
        for key in ("latencies_s", "latency_file"):
            document.get("network", {}).pop(key, None)
    if isinstance(document.get("workload"), dict) and any([key.startswith("workload[") for key in settings]):
        document["workload"] = [document["workload"]]
    # A preset is where the others of its section start from, in whatever order they are given.
    presets = {key: value for key, value in settings.items() if key.endswith(".preset")}
    for key, value in {**presets, **settings}.items():
        sources.append(Source(f"{key} = {shown(value)}"))
        _set(document, key, value, sources[-1])
    return Source(", ".join([source.name for source in sources]))


def _set(document: Document, key: str, value: object, source: Source) -> None:
    parts: list[str | int] = []
    for word in key.split("."):
        found = re.fullmatch(r"([\w-]+)(?:\[(\d+)\])?", word)
        if found is None:
            source.refuse((), f"{word!r} is no key; write section.key or section[number].key")
        parts.append(found.group(1))
        if found.group(2):
            parts.append(int(found.group(2)) - 1)
    if parts == ["mesh", "nodes"]:
        document.get("mesh", {}).pop("hosts", None)
    place: Any = document
    for number, part in enumerate(parts[:-1]):
        if isinstance(part, int):
            if not isinstance(place, list) or not 0 <= part < len(place):
                count = len(place) if isinstance(place, list) else 0
                source.refuse((), f"there is no row {part + 1}; there are {count}, numbered from 1")
            place = place[part]
            continue
        if isinstance(place, list):
            source.refuse((), f"{parts[number - 1]} is a list of {len(place)}; write {parts[number - 1]}[1]")
        place = place.setdefault(part, {}) if isinstance(place, dict) else None
    last = parts[-1]
    if last == "preset" and isinstance(place, dict):
        # A preset stands for all values that the scenario had in its section.
        place.clear()
    if isinstance(place, list) or isinstance(last, int):
        source.refuse((), "a row cannot be set as a whole; name a key of it")
    if not isinstance(place, dict):
        source.refuse((), f"{key} is no key: what stands before its last point is a value, not a table")
    place[last] = value
