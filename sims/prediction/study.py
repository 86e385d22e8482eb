"""What a prediction starts from: a record, or the files that an earlier prediction wrote."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final

from sims.prediction.job import SITES, START_S, JobModel
from sims.prediction.machines import BYTES_PER_S, ESTIMATE, Machines
from sims.prediction.program import PoolModel, Program, Round
from sims.scenario.binding import bind, check_keys
from sims.scenario.mesh import HostGroup, is_host_name
from sims.scenario.model import Scenario, graph_of
from sims.scenario.parts import Workload
from sims.scenario.reading import scenario_of_document
from sims.scenario.source import Source
from sims.scenario.toml_lines import key_lines
from sims.scenario.toml_text import toml_text
from sims.scenario.writing import document_of_scenario
from sims.whole_files import OutputError, write_whole
from sims.workload.arrivals import Arrivals
from sims.workload.graph_file import FORMAT, VERSION, document_of_graph, graph_of_document
from swarm.core.errors import ConfigError, SwarmError
from swarm.formats.documents import parse_toml
from swarm.formats.text import read_text

SCENARIO: Final = "scenario.toml"
_HOST_KEYS: Final = ["name", "count", "cores", "speed", "tags", "board", "idle_watts", "busy_watts"]
_SPEED_TAG: Final = "benchmark="
"""In files, the first host has `Machines.speed` as a tag."""


@dataclass(frozen=True)
class Study:
    """Some work and its machines. `recorded_s` is the real time, and None for files."""

    name: str
    model: PoolModel | JobModel
    machines: Machines
    recorded_s: float | None = None
    is_link_known: bool = True
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class _PoolScenario:
    name: str = "program"
    program: str
    bandwidth_bytes_s: float = BYTES_PER_S
    round_trip_s: float = Machines.round_trip_s


def load_study(target: str, variables: dict[str, str]) -> Study:
    """Return the study of a folder, a scenario, a script's last run or a job; raises SwarmError."""
    if target.endswith(".toml"):
        return _read(Path(target))
    if target and os.path.isdir(target):  # noqa: PTH112 - Path raises for a name that is too long
        if not os.path.lexists(Path(target, SCENARIO)):
            raise ConfigError(f"{target!r} has no {SCENARIO}; name a folder that --out has written")
        return _read(Path(target, SCENARIO))
    command = [sys.executable, "-P", "-m", "swarm.cli.recordings", target]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, check=False)
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise SwarmError(f"the record cannot be read: {why}")
    if "error" in (record := json.loads(done.stdout)):
        raise (ConfigError if record["is_usage"] else SwarmError)(record["error"])
    return study_of(record)


def study_of(record: dict[str, Any]) -> Study:
    """Return the study of a record from `swarm.cli.recordings`; raises ConfigError."""
    hosts = [
        HostGroup(
            name=one["name"] if is_host_name(one["name"]) else f"node-{at}",
            cores=float(one["cores"]),
            speed=float(f"{one['speed']:.3g}"),
            tags=(ESTIMATE,) * one.get("is_estimate", False),
        )
        for at, one in enumerate(record["hosts"])
    ]
    rate = record.get("bytes_per_s")
    machines = Machines(tuple(hosts), record["speed"], float(f"{rate or BYTES_PER_S:.3g}"))
    name = "".join([one if one.isprintable() else "?" for one in record["name"]])
    model = (
        _recorded_program(record["program"]) if "program" in record else _recorded_job(name, record, machines)
    )
    return Study(name, model, machines, record["seconds"], bool(rate), tuple(record["notes"]))


def _recorded_program(document: dict[str, Any]) -> PoolModel:
    measured = [one.pop("alone_s", 0.0) for one in document.get("rounds", [])]
    model = _program(document, Source("the record"))
    pairs = zip(model.rounds, measured, strict=True)
    rounds = [replace(one, extra_s=round(max(alone_s - one.alone_s(), 0.0), 4)) for one, alone_s in pairs]
    return replace(model, rounds=tuple(rounds))


def _recorded_job(name: str, record: dict[str, Any], machines: Machines) -> JobModel:
    graph = graph_of_document({"format": FORMAT, "version": VERSION, "name": name, "tasks": record["tasks"]})
    first, arrivals = machines.hosts[0].name, Arrivals(start_s=round(START_S + record["serial_s"], 3))
    workload = Workload(graph=graph, at=first, arrivals=arrivals, client="map" if record["is_map"] else "job")
    seconds = round(3600 + record["seconds"] + 100 * sum(graph.durations_s) + sum(graph.sizes_bytes) / 1e5)
    return JobModel(
        Scenario(
            name=name,
            hosts=machines.hosts,
            contacts=(first,),
            formed=True,
            seconds=seconds,
            sample_s=max(seconds // 100_000, 1),
            end="jobs",
            workloads=(workload,),
        )
    )


def _document(path: Path) -> tuple[dict[str, Any], Source]:
    text = read_text(path)
    return dict(parse_toml(text, str(path))), Source(str(path), key_lines(text), path.parent)


def _tables(document: dict[str, Any], key: str, source: Source) -> list[dict[str, Any]]:
    """Remove and return a list of tables."""
    rows = document.pop(key, [])
    if not isinstance(rows, list) or not all([isinstance(one, dict) for one in rows]):
        source.refuse((key,), f"{key} is no list of tables; write [[{key}]] above each")
    return rows


def _program(document: dict[str, Any], source: Source) -> PoolModel:
    rows = _tables(document, "rounds", source)
    rounds = [bind(Round, one, ("rounds", at), source) for at, one in enumerate(rows)]
    return PoolModel(bind(Program, document, (), source), tuple(rounds))


def _read(path: Path) -> Study:
    document, source = _document(path)
    if "program" not in document:
        scenario = scenario_of_document(document, source)
        if len(scenario.workloads) != 1 or not scenario.workloads[0].client:
            raise ConfigError(f"{path} does not describe one recorded job; run it with `swarm sim run`")
        rates = [one.bandwidth_bytes_s for one in scenario.links if one.sites == SITES]
        rate = next(filter(None, rates), scenario.network.bandwidth_bytes_s)
        machines = _machines(scenario.groups(), rate, 2 * scenario.network.latency_s, source)
        return Study(scenario.name, JobModel(scenario), machines)
    hosts: list[HostGroup] = []
    for at, table in enumerate(_tables(document, "hosts", source)):
        check_keys(table, _HOST_KEYS, ("hosts", at), source)
        host = bind(HostGroup, table, ("hosts", at), source)
        if any([set(host.host_names()) & set(one.host_names()) for one in hosts]):
            source.refuse(
                ("hosts", at, "name"), f"there is a host {host.name!r} already; choose another name"
            )
        hosts.append(host)
    top = bind(_PoolScenario, document, (), source)
    machines = _machines(tuple(hosts), top.bandwidth_bytes_s, top.round_trip_s, source)
    return Study(top.name, _program(*_document(source.file(top.program))), machines)


def _machines(
    hosts: tuple[HostGroup, ...], bytes_per_s: float, round_trip_s: float, source: Source
) -> Machines:
    tags = [tag for one in hosts[:1] for tag in one.tags if tag.startswith(_SPEED_TAG)]
    try:
        speed = float(tags[0].removeprefix(_SPEED_TAG)) if tags else 1.0
        return Machines(hosts, speed, bytes_per_s, round_trip_s)
    except (ValueError, ConfigError) as error:
        raise ConfigError(f"{source.name}: {error}") from None


def write_study(study: Study, machines: Machines, folder: Path) -> None:
    """Write the scenario and the workload; OutputError if either exists, since it may have been edited."""
    first, *others = machines.hosts
    tags = tuple(dict.fromkeys([*first.tags, f"{_SPEED_TAG}{machines.speed}"]))
    machines, model = replace(machines, hosts=(replace(first, tags=tags), *others)), study.model
    if isinstance(model, JobModel):
        name, document = "workload.json", document_of_scenario(model.on(machines))
        document["workload"]["graph"] = name
        text = json.dumps(document_of_graph(graph_of(model.scenario.workloads[0])))
        text = text.replace('{"id": ', '\n{"id": ') + "\n"
    else:
        name = "workload.toml"
        document = {"name": study.name, "program": name, "bandwidth_bytes_s": machines.bytes_per_s}
        document["round_trip_s"] = machines.round_trip_s
        document["hosts"] = [{key: getattr(one, key) for key in _HOST_KEYS} for one in machines.hosts]
        text = toml_text(asdict(model.program) | {"rounds": list(map(asdict, model.rounds))})
    for path in filter(os.path.lexists, (folder / SCENARIO, folder / name)):
        raise OutputError(f"{path} exists; remove it, or name another folder")
    write_whole(folder / name, text)
    write_whole(folder / SCENARIO, f"# Run it with `swarm sim predict FOLDER`.\n{toml_text(document)}")
