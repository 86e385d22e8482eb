"""A prediction as JSON, as text and as a plot."""

from __future__ import annotations

import functools
import itertools
from typing import Any

from sims.plotting.canvas import colour_of, show_dollars
from sims.prediction.job import JobModel
from sims.prediction.machines import ESTIMATE, Machines
from sims.prediction.result import LIMITS, Prediction
from sims.prediction.study import Study
from sims.scenario.model import graph_of
from swarm.formats.terminal import printable, seconds_text


def report_of(study: Study, machines: Machines, has_series: bool) -> dict[str, Any]:
    """Simulate a study on its own machines and on others, and return the output of ``--json``."""
    predict, model = functools.cache(study.model.predict), study.model
    result = predict(machines)
    cpus = max(graph_of(model.scenario.workloads[0]).cpus) if isinstance(model, JobModel) else 0
    series = [
        one for one in machines.series() if has_series and any(host.cores >= cpus for host in one.hosts)
    ]
    before_s, notes = predict(study.machines).seconds, list(study.notes)
    if study.recorded_s and abs(before_s - study.recorded_s) > max(0.25 * study.recorded_s, 1.0):
        notes.append(
            "The simulation does not match the recorded time, so the prediction is uncertain. "
            "Nodes may have been busy, left out or installing packages."
        )
    return {
        "name": study.name,
        "recorded_s": study.recorded_s,
        "before": {"machines": study.machines.count(), "seconds": before_s},
        "seconds": result.seconds,
        "first_run_s": result.seconds + result.packages_s,
        "limit": result.limit,
        "parts_s": result.parts_s,
        "energy": _energy(machines, result),
        "machines": [
            {"name": name, "cores": one.cores, "speed": one.speed, "is_estimate": ESTIMATE in one.tags}
            for one in machines.hosts
            for name in one.host_names()
            if one.cores
        ],
        "link": {
            "bytes_per_s": machines.bytes_per_s,
            "round_trip_s": machines.round_trip_s,
            "is_assumed": not study.is_link_known,
        },
        "series": [
            {
                "machines": one.count(),
                "seconds": predict(one).seconds,
                "first_run_s": predict(one).seconds + predict(one).packages_s,
                "limit": predict(one).limit,
            }
            for one in series
        ],
        "notes": notes,
    }


def _energy(machines: Machines, result: Prediction) -> dict[str, Any]:
    """Return the watt-hours of the hosts whose watts are known. All are on for the whole time."""
    hosts = {name: one for one in machines.hosts for name in one.host_names()}
    known = {
        name: one.energy_wh(result.seconds, result.loads_s.get(name, 0.0) * one.cores)
        for name, one in hosts.items()
        if one.watts()[1]
    }
    return {
        "wh": sum(known.values()) if known else None,
        "hosts_wh": known,
        "is_estimate": any([one.has_estimated_watts() for one in machines.hosts]),
        "hosts_without_watts": [name for name in hosts if name not in known],
    }


def report_lines(report: dict[str, Any]) -> list[str]:
    """Return a report as lines for people."""
    seconds, before, rows = report["seconds"], report["before"], []
    if report["recorded_s"] is not None:
        text = f"{seconds_text(report['recorded_s'])} on {_counted(before['machines'], 'machine')}"
        rows.append(("Recorded", f"{text} (simulated: {seconds_text(before['seconds'])})"))
    text = f"{seconds_text(seconds)} on {_counted(len(report['machines']), 'machine')}"
    if seconds and seconds != before["seconds"]:
        # Against the recorded time, an error of the model would pass for a gain.
        text += f", {before['seconds'] / seconds:.2f} times as fast"
    rows.append(("Predicted", text))
    if report["first_run_s"] > 1.02 * seconds:
        rows.append(
            (
                "First run",
                f"{seconds_text(report['first_run_s'])}, since new machines start later and need packages",
            )
        )
    for at, (cause, part_s) in enumerate(sorted(report["parts_s"].items(), key=lambda one: -one[1])):
        if part_s > 0.1 * seconds:
            rows.append(("" if at else "Limited by", f"{part_s / seconds:.0%} {LIMITS[cause]}"))
    if (energy := report["energy"])["wh"] is not None:
        text = (
            f"{energy['wh']:{'.2g' if energy['wh'] < 10 else ',.0f'}} Wh"
            + " (estimate)" * energy["is_estimate"]
        )
        others = _listed(energy["hosts_without_watts"])
        rows.append(("Energy", f"{text}, without {others}, whose watts are unknown" if others else text))
    for at, (kind, group) in enumerate(itertools.groupby(report["machines"], _kind)):
        listed = _listed([one["name"] for one in group])
        rows.append(("" if at else "Machines", f"{listed}: {kind}"))
    rows.append(("Link", _link(report) + " (assumed; set it with --link)" * report["link"]["is_assumed"]))
    lines = [report["name"], *[f"{label:12}{text}" for label, text in rows], *report["notes"]]
    return list(map(printable, lines))


def draw_report(figure: Any, report: dict[str, Any]) -> None:
    """Draw the time against the number of machines."""
    axes, series, machines = figure.subplots(), report["series"], report["machines"]
    counts, longest_s = [one["machines"] for one in series], max([one["first_run_s"] for one in series])
    unit, size_s = ("s", 1) if longest_s < 600 else ("min", 60) if longest_s < 18_000 else ("h", 3600)
    axes.plot(
        counts, [one["seconds"] / size_s for one in series], "o-", color=colour_of(0), label="predicted"
    )
    if any([one["first_run_s"] > 1.02 * one["seconds"] for one in series]):
        times = [one["first_run_s"] / size_s for one in series]
        axes.plot(counts, times, ".--", color=colour_of(5), label="first run, with packages", zorder=1)
    if (serial_s := report["parts_s"]["serial"]) > 0.02 * longest_s:
        axes.axhline(serial_s / size_s, color="#666666", linestyle=":", label="serial parts")
    if report["recorded_s"] is not None:
        axes.plot(report["before"]["machines"], report["recorded_s"] / size_s, "kx", ms=11, label="recorded")
    label = f"{_counted(len(machines), 'machine')}: {seconds_text(report['seconds'])}"
    axes.plot(len(machines), report["seconds"] / size_s, "o", ms=10, color=colour_of(1), label=label)
    axes.set_title(
        f"{report['name']}\nfurther machines have {_kind(machines[-1])}; {_link(report)}", fontsize=10
    )
    axes.set(xlabel="machines", ylabel=f"time ({unit})", ylim=(0, 1.05 * axes.get_ylim()[1]))
    axes.locator_params(axis="x", integer=True)
    axes.grid(alpha=0.3)
    axes.legend(fontsize=9)
    show_dollars(figure)


def _kind(machine: dict[str, Any]) -> str:
    text = f"{_counted(machine['cores'], 'core')} of speed {machine['speed']:.2g}"
    return f"{text} (estimate)" if machine["is_estimate"] else text


def _listed(names: list[str]) -> str:
    return ", ".join(names if len(names) < 4 else [names[0], "...", names[-1]])


def _link(report: dict[str, Any]) -> str:
    return f"{report['link']['bytes_per_s'] / 125e3:g} Mbit/s, shared"


def _counted(count: float, noun: str) -> str:
    return f"{count:g} {noun}{'s' * (count != 1)}"
