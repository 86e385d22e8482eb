"""`swarm cron`: a process that waits for the times of a cron expression and runs a command at each.

Its checkpoint says which times are dealt with, so the process that replaces it on another node neither
repeats nor misses a run. cronsim is sent along, so only the client needs it. Between runs it hibernates.
"""

from __future__ import annotations

import io
import math
import os
import shlex
import shutil
import time
import zoneinfo
from collections import UserString
from datetime import UTC, datetime, tzinfo
from importlib import resources
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.exec.ipc.environment import DUE_VARIABLE
from swarm.exec.isolation.usage import folder_bytes
from swarm.exec.runtime.checkpointing import save_state
from swarm.exec.runtime.current import current
from swarm.exec.runtime.standalone import standalone, woken
from swarm.exec.runtime.this_task import this_task
from swarm.fleet import copies, stopping
from swarm.fleet.commands import (
    STARTED,
    UNSTARTABLE,
    Command,
    hibernate,
    interruption,
    report,
    restarting,
    say,
    show,
    start,
    stoppable,
)
from swarm.fleet.expressions import normalized
from swarm.formats.secrets import masked_words
from swarm.home.maintenance import boot_clock_s
from swarm.home.own_node import ask_mesh
from swarm.trees.changes import SELECTION_VARIABLE
from swarm.wire.processes import FIND
from swarm.wire.task_checkpoints import DURABLE, PINNED

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

NAMESPACE: Final = "cron"
LOOK_S: Final = 10.0
"""The longest sleep: the clock may be set meanwhile, or the machine suspended."""
EARLY_S: Final = 30.0
"""How long before a run it wakes from hibernation, besides the time that its start needs."""
HIBERNATION_MIN_S: Final = 100.0
"""A shorter one saves little: the fork server stays for a minute."""
UNPACKED_BYTES_PER_S: Final = 1000
"""Each waking unpacks the snapshot again. To spare SD cards, a large one needs longer pauses."""
START_FACTOR: Final = 20
"""A start is given so many times its CPU time: it may unpack a large snapshot onto a slow card."""
STARTS_MAX: Final = 5
"""Of one run: it may itself be what ends this process, by exceeding a limit or bringing its machine down."""
CORRECTION_S: Final = 3 * 3600.0
"""A larger step of the clock is a correction, as for Debian's cron: no run is made up for, or waited out."""
INTERVAL_CORRECTION_S: Final = 300.0
"""The same for a step back, if the schedule has no fixed time of day."""
FREQUENT_S: Final = 60.0
SYNC_S: Final = 180.0
"""The end of a run is synced unless the next is due within `FREQUENT_S`; that would wear out an SD card. Then
one is synced every `SYNC_S`. The start of a run is synced if the next is at least that far away."""
MOVED: Final = "; moved to a new folder from "
"""In the status, before the name of the node that has the files of earlier runs."""
STALE: Final = -1
"""In place of the number of starts: later runs may have happened that this checkpoint does not know of."""


class Schedule(NamedTuple):
    """When to run. Times are seconds since 1970.

    Attributes:
        expression: as cronsim reads it.
        zone: the rules of the time zone as a TZif file, which small nodes lack; b"" for UTC.
        late_s: how long after its time a run may still start.
    """

    expression: str
    zone: bytes
    late_s: float

    def after(self, moment: float) -> float | None:
        """Return the first due time after a moment, None if there is none."""
        from cronsim import CronSim

        # In the hour that repeats when summer time ends, cronsim begins with times of its first pass.
        found = CronSim(self.expression, datetime.fromtimestamp(moment, self._zone()))
        return next((due for due in map(datetime.timestamp, found) if due > moment), None)

    def due(self, handled: float, now: float) -> float | None:
        """Return the time to run for next: the latest missed one that is not too late, else a future one."""
        due = self.after(max(handled, now - self.late_s))
        while due is not None and due < now and (later := self.after(due)) is not None and later <= now:
            due = later
        return due

    def pause_after(self, moment: float) -> float:
        """Return the seconds from a moment to the next due time."""
        return (self.after(moment) or math.inf) - moment

    def correction_s(self) -> float:
        """Return how far the clock has to step back for times to be run again."""
        minute, hour = self.expression.split()[-5:-3]
        return INTERVAL_CORRECTION_S if "*" in (minute[0], hour[0]) else CORRECTION_S

    def text(self, moment: float) -> str:
        """Return a time in ISO 8601, in the schedule's zone."""
        return datetime.fromtimestamp(moment, self._zone()).isoformat(timespec="seconds")

    def _zone(self) -> tzinfo:
        return zoneinfo.ZoneInfo.from_file(io.BytesIO(self.zone)) if self.zone else UTC


def schedule_of(expression: str, zone: str, late_s: float) -> Schedule:
    """Return a checked schedule.

    Raises:
        ConfigError: the expression or the zone is wrong, or cronsim is missing.
    """
    try:
        from cronsim import CronSimError
    except ImportError:
        raise ConfigError("`swarm cron add` needs cronsim on this computer: pip install cronsim") from None
    schedule = Schedule(normalized(expression), _rules_of(zone_named(zone)), late_s)
    try:
        reason = "it is never due" if schedule.after(time.time()) is None else ""
    except (CronSimError, ValueError) as error:
        reason = str(error).lower()
    if reason:
        raise ConfigError(
            f"{expression!r} is not a valid cron expression ({reason}); write minute, hour, day, month and "
            "weekday in quotes, such as '30 2 * * *'"
        )
    return schedule


def zone_named(text: str) -> str:
    """Return the name of a time zone that is written in any case; raises ConfigError."""
    wanted = text.strip().lower().replace(" ", "_")
    for name in ["UTC"] if wanted == "utc" else zoneinfo.available_timezones():
        if name.lower() == wanted:
            return name
    raise ConfigError(f"the time zone {text!r} is unknown here; write a name such as Europe/Madrid")


def _rules_of(zone: str) -> bytes:
    if zone == "UTC":
        return b""
    files = [path for folder in zoneinfo.TZPATH if (path := Path(folder, zone)).is_file()]
    return (files[0] if files else resources.files("tzdata.zoneinfo").joinpath(zone)).read_bytes()


def add(
    mesh: Mesh,
    name: str,
    schedule: Schedule,
    zone: str,
    command: Command,
    timeout_s: float | None,
    options: dict[str, Any],
    on_each: bool = False,
) -> str:
    """Start the process of a schedule and return its pid; see :func:`swarm.fleet.commands.start`."""
    import cronsim

    meta = {
        "schedule": schedule.expression,
        "time_zone": zone_named(zone),
        "command": shlex.join(masked_words(command.argv)),
    }
    chosen = {
        **options,
        "meta": meta | options.get("meta", {}),
        "environment": {**options.get("environment", {}), "py_modules": [cronsim]},
    }
    cure = f"the schedule {name!r} exists; choose another name, or run `swarm cron remove {name}` first"
    call = (keep_schedule, schedule, command, timeout_s, time.time())
    if not on_each:
        return str(start(restarting(mesh, NAMESPACE, name, chosen), cure, *call).pid)
    each = copies.Copies(NAMESPACE, name, call, meta, chosen)
    later = each._replace(options={**chosen, "environment": {"inherit": True}})
    of_owner = {"meta": {**chosen["meta"], "each": True}, "environment": chosen["environment"]}
    owner = start(restarting(mesh, NAMESPACE, name, of_owner), cure, copies.keep, later)
    each.begin(mesh, owner)
    return str(owner.pid)


@standalone
def keep_schedule(schedule: Schedule, command: Command, timeout_s: float | None, added: float) -> None:
    """On a node: run the command at each due time. Times that pass during a run are skipped.

    `added` is a time of the client's clock, which may be far from this node's.
    """
    with stoppable("the schedule"):
        before = woken()
        keeper = (
            before.state
            if before
            else _Keeper(schedule, this_task().restored or (_beginning(added), None, 0, ""))
        )
        try:
            if before:
                keeper.wake()
            else:
                keeper.begin(command)
            while (due := keeper.interrupted or keeper.wait()) is not None:
                keeper.run(due, command, timeout_s)
        except stopping.Stopped:
            keeper.save(DURABLE)
            raise


def _beginning(added: float) -> float:
    """Return when a schedule without a checkpoint was added, by this node's clock."""
    if current.restarts:  # 0.3.0 saved none before the first run
        return min(added, time.time())
    row = ask_mesh(FIND, {"pid": this_task().job}) or {}
    return time.time() - float(row.get("age_s") or 0.0)


class _Keeper:
    """A schedule at work. The first four attributes are its checkpoint, which all releases read.

    Attributes:
        handled: times up to this one are dealt with.
        interrupted: the due time of a run that has started and not ended, or None.
        starts: how often that has started.
        last: how the last run ended, for the status.
        places: the ids and names of the last two nodes on which runs have started, the latest last.
    """

    def __init__(self, schedule: Schedule, state: tuple[float, float | None, int, str]) -> None:
        self.handled, self.interrupted, self.starts, last = state
        self.last = str(last)
        self.places: list[tuple[str, str]] = getattr(last, "places", [])
        self._schedule = schedule
        self._synced_at = -math.inf
        self._is_saved_stale = False
        self._is_synced = True
        self._early_s = EARLY_S + START_FACTOR * time.process_time()
        self._unpacked_bytes = folder_bytes(Path.cwd()) if os.environ.get(SELECTION_VARIABLE) else 0
        self._skipped: float | None = None
        self._looked = (time.time(), boot_clock_s())
        self._before_correction = math.inf  # a board that boots in the past may soon get the time
        if self.starts == STALE:
            self.handled, self.starts = max(self.handled, time.time()), 0

    def begin(self, command: Command) -> None:
        """Tell the client the first due time by this node's clock, and whether the program is missing."""
        if not this_task().restored:
            self.save(DURABLE)
        try:
            folder, program = command.prepare(), command.words()[0]
            wanted = Path(folder, program) if "/" in program else program
            if not shutil.which(wanted, path=command.environment()["PATH"]):
                report(UNSTARTABLE, f"has no program {program!r}")
        except OSError as error:
            report(UNSTARTABLE, f"cannot store {error.filename!r}: {error.strerror}")
        report(STARTED, f"{self._schedule.due(self.handled, time.time()) or 0:.0f} {time.time():.0f}")

    def wake(self) -> None:
        """Go on after hibernation, in which the node has watched the clock."""
        watched_s = max(0.0, boot_clock_s() - self._looked[1] - LOOK_S)
        self._looked = (self._looked[0] + watched_s, self._looked[1] + watched_s)

    def save(self, kind: int, is_stale: bool = False) -> None:
        """Save the checkpoint."""
        # Earlier releases unpack exactly four fields and only print the last, so it carries what is new.
        last = UserString(self.last)
        vars(last)["places"] = self.places
        save_state((self.handled, self.interrupted, STALE if is_stale else self.starts, last), kind)
        self._is_saved_stale, self._is_synced = is_stale, kind == DURABLE and not is_stale

    def run(self, due: float, command: Command, timeout_s: float | None) -> None:
        """Run the command for a due time."""
        when = self._schedule.text(due)
        if self.interrupted:
            say(f"the run of {when} {interruption()}")
        is_start_synced = self.interrupted or self._schedule.pause_after(due) >= SYNC_S
        if self.starts < STARTS_MAX:
            stopping.sleep(0)
            self.interrupted, self.starts = due, self.starts + 1
            self.places = [*self._earlier_place(), (this_task().node_id, this_task().node)]
            self.save(DURABLE if is_start_synced else PINNED)
            show(f"running for {when}{self._moved()}")
            say(f"the run of {when} starts on {this_task().node}")
            ending = command.run({DUE_VARIABLE: when}, timeout_s).text
        else:
            ending = f"was given up after {self.starts} interruptions"
        self.handled, self.interrupted, self.starts = max(due, time.time()), None, 0
        self.last, self._before_correction = f"; last {when} {ending}", math.inf
        self._looked = (time.time(), boot_clock_s())
        is_frequent = self._schedule.pause_after(due) < FREQUENT_S
        if is_frequent and boot_clock_s() < self._synced_at + SYNC_S:
            self.save(PINNED)
        else:
            self._synced_at = boot_clock_s()
            self.save(DURABLE, is_stale=is_frequent)
        say(f"the run of {when} {ending}")

    def wait(self) -> float | None:
        """Return a due time once it has come, None if there is no more."""
        schedule = self._schedule
        while True:
            now = self._look()
            due, expected = schedule.due(self.handled, now), schedule.after(self.handled)
            if due is None or due <= now:
                return due
            show(status := f"next {schedule.text(due)}{self._moved()}{self.last}")
            if expected is not None and expected < due and expected != self._skipped:
                say(f"the run of {schedule.text(expected)} is skipped: it would start too late")
                self._skipped = expected
            if self._is_hibernation_worth_it(due, now):
                if not self._is_synced:  # a stop would do it
                    self.save(DURABLE)
                hibernate("the schedule", due - self._early_s, self, status)
            stopping.sleep(min(due - now, 0.5 if self._is_saved_stale else LOOK_S))
            if self._is_saved_stale:  # that was for the disks, and has left by now
                self.save(PINNED)

    def _earlier_place(self) -> list[tuple[str, str]]:
        return [place for place in self.places if place[0] != this_task().node_id][-1:]

    def _moved(self) -> str:
        return "".join([MOVED + name for _, name in self._earlier_place()])

    def _is_hibernation_worth_it(self, due: float, now: float) -> bool:
        if due - now < self._early_s + HIBERNATION_MIN_S:
            return False
        return max(due - now, self._schedule.pause_after(due)) * UNPACKED_BYTES_PER_S >= self._unpacked_bytes

    def _look(self) -> float:
        """Return the time, and take a large step of the clock since the last look as a correction."""
        now, boot_s = time.time(), boot_clock_s()
        then = now - (boot_s - self._looked[1])  # the last look, by the clock as it is set now
        step_s, self._looked = then - self._looked[0], (now, boot_s)
        if self.handled - now > self._schedule.correction_s():
            self.handled, self._before_correction = then, self.handled
        elif step_s > CORRECTION_S:
            self.handled, self._before_correction = min(self._before_correction, then), math.inf
        else:
            return now
        say(f"the clock of {this_task().node} is now at {self._schedule.text(now)}; the schedule follows it")
        self.save(DURABLE)
        return now
