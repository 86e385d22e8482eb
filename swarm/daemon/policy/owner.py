"""What the owner of this machine lets the mesh do, applied to the running node.

Rules come from the defaults of the kind of machine, from ``[policy]`` in swarm.toml, and from what was set
at run time, later ones first. The last, and what the owner said by hand (`swarm pause`), stand in
``policy.json`` of the home and survive a restart. A decision is made with every reading of the sensors,
which is every `swarm.daemon.sensors.capacity.READ_INTERVAL_S`, and at once when a rule or a wish changes.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Final, final

import trio

from swarm.core.errors import ConfigError, StorageError
from swarm.daemon.policy.core import ALWAYS, AUTO, NEVER, Decision, Policy, Situation
from swarm.daemon.policy.manual_override import Spoken, spoken_in
from swarm.daemon.policy.owner_sensors import Use, UseSensors
from swarm.daemon.policy.rules import NAMES, Rules, with_values
from swarm.daemon.policy.traffic import Traffic
from swarm.daemon.sensors import host
from swarm.daemon.sensors.readings import Readings
from swarm.exec.ipc.downloads import tell_executors, tell_rates
from swarm.exec.worker.pause import GOES_ON
from swarm.home.directory import Home, read_json_file, write_private
from swarm.home.json_text import to_json
from swarm.home.logs import Log
from swarm.node.capacity import COPIES_NOTHING, METERED, SHARE

if TYPE_CHECKING:
    from swarm.daemon.api.server import Operation

PAUSE_MAX_S: Final = 366 * 86_400.0
PATIENCE_S: Final = 20.0
"""How long the copying of an object waits for a network that costs nothing before it is given up."""
LOAD_SPAN_S: Final = 0.3
_FILE: Final = "policy.json"


@final
class Owner:
    """Applies an owner's policy.

    Args:
        home: keeps what was set at run time.
        given: rules by default and by swarm.toml.
        read_given: reads them again; blocks, for it reads all settings and measures the store.
        hold_back: `Driver.hold_back`.
        tell: takes changed facts of the node: whether it may copy objects, what it offers.
        is_busy: whether the node has tasks.
        why_no_executor: why they would never begin, "" when they would. That holds whatever the rules say.
        memory_bytes, speed: what the node offers without any rule; see `swarm.daemon.sensors.host.facts`.
        log: hears of every change.
        clock: seconds since 1970.
    """

    def __init__(
        self,
        *,
        home: Home,
        given: Rules,
        read_given: Callable[[], Rules],
        hold_back: Callable[[str, float], None],
        tell: Callable[[dict[str, object]], None],
        is_busy: Callable[[], bool],
        why_no_executor: Callable[[], str],
        memory_bytes: int,
        speed: float,
        log: Log,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._root: Final = home.root
        self._file: Final = home.root / _FILE
        self._file_lock: Final = trio.Lock()
        self._given = given
        self._read_given: Final = read_given
        self._hold_back: Final = hold_back
        self._tell: Final = tell
        self._is_busy: Final = is_busy
        self._why_no_executor: Final = why_no_executor
        self._memory_bytes: Final = memory_bytes
        self._speed: Final = speed
        self._log: Final = log
        self._clock: Final = clock
        self._traffic: Final = Traffic(home.root / "traffic.json", clock)
        kept = read_json_file(self._file) or {}
        self._set: dict[str, object] = _usable(given, kept.get("rules"))
        self._computing = spoken_in(kept)
        self._copying = spoken_in(kept.get("network"))
        self._policy: Final = Policy(with_values(given, self._set, str(self._file)), time.monotonic())
        self._readings = Readings()
        self._use = Use()
        self._may_transfer = trio.Event()
        self._may_transfer.set()
        self.decision = Decision()
        tell_executors(self._root, "")
        tell_rates(self._root, 0, 0)

    def attach(
        self,
        throttle: Callable[[float], None],
        bound_memory: Callable[[int], None],
        server_pid: Callable[[], int],
        bytes_copied: Callable[[], int],
        limit_rates: Callable[[int, int], None],
        meter: Callable[[bool], None],
    ) -> None:
        """Take what this node is made of besides; call it before the first reading or operation.

        Args:
            throttle: lets tasks run for a share of the time.
            bound_memory: lets tasks fill so many bytes together, 0 for no bound.
            server_pid: gives the process above them all.
            bytes_copied: counts bytes of objects that went to, and came from, other hosts.
            limit_rates: lets only so many of them leave, and come, per second; 0 for any number.
            meter: ends and refuses transfers with other hosts and sessions of their clients, or no longer.
        """
        self._throttle = throttle
        self._bound_memory = bound_memory
        self._use_sensors = UseSensors(server_pid)
        self._bytes_copied = bytes_copied
        self._limit_rates = limit_rates
        self._meter = meter

    def by_name(self) -> dict[str, Operation]:
        """Return the operations as the local API wants them."""
        return {
            "policy": self._show,
            "policy_set": self._change,
            "policy_reload": self._reload,
            "pause": self._pause,
            "resume": self._resume,
        }

    # Readings

    def is_urgent(self) -> bool:
        """Return whether tasks run that a reading may stop: then sensors are read without regard to cost."""
        return self._is_computing() and bool(self._policy.verdicts)

    def _is_computing(self) -> bool:
        return self._is_busy() and (self.decision.is_lenient or not self.decision.reason)

    def is_waiting(self) -> bool:
        """Return whether a reading may let tasks run again, or stop transfers."""
        is_held = self.decision.reason != "" and self._computing.mode != NEVER
        return is_held or self._policy.rules.transfers == "free"

    def read_use(self) -> None:
        """Read how the machine is used, as far as a rule asks for it; blocks, for a thread."""
        self._use = self._use_sensors.read(self._policy.rules, self._is_computing())
        self._traffic.save()

    def heed(self, readings: Readings) -> None:
        """Decide by new readings."""
        self._readings = readings
        self._decide()

    def why_no_transfers(self) -> str:
        """Return why no objects may be copied now, "" when they may."""
        return self.decision.transfers

    async def wait_for_transfers(self) -> str:
        """Wait until objects may be copied; return why they still may not after a while, "" when they may."""
        with trio.move_on_after(PATIENCE_S):
            await self._may_transfer.wait()
        return self.decision.transfers

    def _decide(self) -> None:
        now, rules = self._clock(), self._policy.rules
        self._computing = self._computing.at(now)
        self._copying = self._copying.at(now)
        self._traffic.note(self._bytes_copied(), rules.transfer_max_mb > 0)
        moment = time.localtime(now)
        readings, use = self._readings, self._use
        situation = Situation(
            weekday=moment.tm_wday,
            minute=moment.tm_hour * 60 + moment.tm_min,
            battery=readings.battery,
            charging=readings.charging,
            temperature=readings.temperature,
            battery_temperature=readings.battery_temperature,
            network=readings.network,
            untouched_s=use.untouched_s,
            others=use.others,
            programs=use.programs,
            transferred_mb=self._traffic.recent_mb(rules.transfer_days),
        )
        wishes = self._computing.wish(now), self._copying.wish(now)
        decision = self._policy.decide(situation, wishes[0], time.monotonic(), wishes[1])
        why = "" if decision.reason else self._why_no_executor()
        if why:
            decision = replace(decision, reason=why, is_lenient=True)
        self._apply(decision)

    def _apply(self, decision: Decision) -> None:
        before, self.decision = self.decision, decision
        if decision == before:
            return
        if decision.share != before.share:
            self._throttle(decision.share)
            share = decision.share if decision.share < 1.0 else None
            self._tell({SHARE: share, "speed": round(self._speed * decision.share, 3)})
        if decision.memory != before.memory:
            most_bytes = int(decision.memory * host.memory_bytes()) if decision.memory < 1.0 else 0
            self._bound_memory(most_bytes)
            self._tell({"memory": min(self._memory_bytes, most_bytes or self._memory_bytes)})
        self._limit_rates(decision.upload_rate, decision.download_rate)
        tell_rates(self._root, decision.upload_rate, decision.download_rate)
        if not decision.transfers:
            self._may_transfer.set()
        elif self._may_transfer.is_set():
            self._may_transfer = trio.Event()
        if bool(decision.transfers) != bool(before.transfers):
            self._tell({COPIES_NOTHING: True if decision.transfers else None})
        if decision.is_metered != before.is_metered:
            self._meter(decision.is_metered)
            self._tell({METERED: decision.is_metered or None})
        if decision.transfers != before.transfers:
            tell_executors(self._root, decision.transfers)
        self._hold_back(decision.reason, GOES_ON if decision.is_lenient else decision.frozen_s)
        self._log.event("policy_decided", asdict(decision))

    # Operations

    async def _show(self, _args: dict[str, object]) -> object:
        await self._look()
        return self._view()

    async def _look(self) -> None:
        """Read now what the rules ask about the use of the machine, and decide."""
        rules = self._policy.rules
        self._use = await trio.to_thread.run_sync(self._use_sensors.read, rules)
        if rules.others_max and self._use.others is None:  # that takes two readings
            await trio.sleep(LOAD_SPAN_S)
            self._use = await trio.to_thread.run_sync(self._use_sensors.read, rules)
        self._decide()

    async def _change(self, args: dict[str, object]) -> object:
        changes = args.get("rules")
        if not isinstance(changes, dict) or not changes:
            raise ConfigError("say which rule gets which value: KEY=VALUE")
        kept = dict(self._set)
        for key, value in changes.items():
            name = str(key).replace("-", "_")
            if value in ("", "default") and name in NAMES:
                kept.pop(name, None)
            else:
                kept[name] = value
        rules = with_values(self._given, kept, "`swarm policy set`")
        self._set = kept
        await self._go_by(rules)
        return self._view()

    async def _reload(self, _args: dict[str, object]) -> object:
        given = await trio.to_thread.run_sync(self._read_given)
        rules = with_values(given, self._set, str(self._file))
        self._given = given
        await self._go_by(rules)
        return self._view()

    async def _go_by(self, rules: Rules) -> None:
        self._policy.set_rules(rules)
        await self._look()
        await self._keep()

    async def _pause(self, args: dict[str, object]) -> object:
        await self._take_word(NEVER, args)
        return self._view()

    async def _resume(self, args: dict[str, object]) -> object:
        await self._take_word(ALWAYS if args.get("always") is True else AUTO, args)
        return self._view()

    async def control(self, word: str) -> str:
        """Take ``pause`` or ``resume`` from another host; return why not, "" when it is done."""
        if word not in ("pause", "resume"):
            return f"{word!r} is neither pause nor resume"
        if self._computing.mode != AUTO and not self._computing.is_remote:
            return "its owner has paused it or overridden its rules; `swarm resume` on the node ends that"
        self._computing = Spoken(NEVER if word == "pause" else AUTO, is_remote=True)
        self._decide()
        with contextlib.suppress(StorageError):  # it holds until the next start
            await self._keep()
        return ""

    async def _take_word(self, mode: str, args: dict[str, object]) -> None:
        """Take what the owner says about computing, or about copying objects."""
        seconds = _seconds_in(args)
        until = self._clock() + seconds if seconds and mode != AUTO else 0.0
        if args.get("network") is True:
            self._copying = Spoken(mode, until)
        else:
            self._computing = Spoken(mode, until, mode == NEVER and args.get("finish") is True)
        self._decide()
        await self._keep()

    async def _keep(self) -> None:
        """Write down what holds already: a full disk keeps no owner from pausing the node.

        Raises:
            StorageError: it is forgotten with the next start.
        """
        try:
            async with self._file_lock:
                said = {**self._computing.kept(), "network": self._copying.kept()}
                text = to_json({"rules": self._set, **said}) + "\n"
                await trio.to_thread.run_sync(write_private, self._file, text, abandon_on_cancel=True)
        except StorageError as error:
            raise StorageError(f"this holds now, but only until the node is started again: {error}") from None

    def computing(self) -> dict[str, object]:
        """Return what `swarm pause --json` shows."""
        until = self._computing.until_text(self._clock())
        return {"mode": self._computing.mode, "until": until, "reason": self.decision.reason}

    def transfers_mode(self) -> str:
        """Return what the owner has said about copying objects."""
        return self._copying.mode

    def _view(self) -> dict[str, object]:
        """Return what `swarm policy --json` shows."""
        now, policy = self._clock(), self._policy
        judged = {verdict.rule: verdict for verdict in (*policy.verdicts, *policy.transfer_verdicts)}
        rows: list[dict[str, object]] = []
        for name, value in asdict(policy.rules).items():
            verdict = judged.get(name)
            source = "set" if name in self._set else "default or swarm.toml"
            row: dict[str, object] = {"rule": name, "value": value, "source": source}
            if verdict is not None:
                row |= {"reading": verdict.reading or None, "reason": verdict.reason}
            rows.append(row)
        return {
            **self.computing(),
            "transfers_mode": self._copying.mode,
            "transfers_until": self._copying.until_text(now),
            "transfers": self.decision.transfers,
            "share": self.decision.share,
            "rules": rows,
        }


def _seconds_in(args: dict[str, object]) -> float:
    seconds = args.get("seconds", 0)
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not 0 <= seconds <= PAUSE_MAX_S:
        raise ConfigError(f"seconds is {seconds!r}; it is a number from 0 to {PAUSE_MAX_S:.0f}")
    return float(seconds)


def _usable(given: Rules, kept: object) -> dict[str, object]:
    """Return the rules that were kept, without those that another version wrote."""
    if not isinstance(kept, dict):
        return {}
    with contextlib.suppress(ConfigError):  # some are right beside each other only
        with_values(given, kept, _FILE)
        return kept
    usable: dict[str, object] = {}
    for name, value in kept.items():
        try:
            with_values(given, {name: value}, _FILE)
        except ConfigError:
            continue
        usable[str(name)] = value
    return usable
