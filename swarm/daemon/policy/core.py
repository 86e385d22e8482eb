"""One decision out of rules, readings and wishes: may this machine compute, and if not, for which one reason.

Theory of operation. The rules are asked in a fixed order (`ORDER`, BOINC's) and the first that is broken
gives the reason, so there is always exactly one. A reading that is missing breaks nothing. A rule that was
broken holds for `HOLDS_S` after the last moment in which it was; where that is minutes, the reason says so,
and until when. Rules about heat ask for a few degrees less before they let go: whatever wavers about a limit
stops and starts nothing. What the owner says by hand comes before all rules but those that protect the
machine, and the one against mobile data. How much of the processor and of the memory tasks may have is no
such rule: it goes with every decision, and whoever runs the tasks keeps to it.

Invariants:
    O1  There is a reason if and only if nothing may run.
    O2  Of one rule, two changes from broken to kept lie at least `HOLDS_S` apart.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from swarm.daemon.policy.hours import Hours
from swarm.daemon.policy.rules import Rules

AUTO: Final = "auto"
ALWAYS: Final = "always"
NEVER: Final = "never"
MODES: Final = (AUTO, ALWAYS, NEVER)

COSTS_MONEY: Final = "the network costs money"
ON_MOBILE_DATA: Final = "on mobile data; `swarm policy set transfers=any` allows it"

IN_USE_S: Final = 180
"""Somebody uses a machine that was touched within so long."""
COOLER: Final = 5.0
"""Degrees Celsius below its limit at which a processor or a battery is cool again."""

HOLDS_S: Final = {
    "battery": 10.0,
    "programs": 10.0,
    "others_max": 60.0,
    "temperature_max": 300.0,
    "battery_temperature_max": 300.0,
    "charge_min": 300.0,
}
"""How long a rule still holds after it was broken last, seconds; those that are not here never waver."""


@dataclass(frozen=True, kw_only=True)
class Situation:
    """What is known about the machine now, None for what is not.

    Attributes:
        weekday, minute: the owner's clock: 0 for Monday to 6, 0 to 1439.
        battery: charge in percent.
        charging: whether power comes from outside.
        temperature, battery_temperature: degrees Celsius of the processor and of the battery.
        network: "wired", "wifi" or "cellular".
        untouched_s: for how long nobody used keyboard, mouse or terminal.
        others: percent of all cores that programs of ordinary priority use.
        programs: those of the names in the rules that run now.
        transferred_mb: million bytes of objects copied lately, as the rule `transfer_days` says.
    """

    weekday: int
    minute: int
    battery: int | None = None
    charging: bool | None = None
    temperature: float | None = None
    battery_temperature: float | None = None
    network: str | None = None
    untouched_s: float | None = None
    others: float | None = None
    programs: tuple[str, ...] | None = None
    transferred_mb: int | None = None


@dataclass(frozen=True, kw_only=True)
class Wish:
    """What the owner said by hand.

    Attributes:
        mode: `AUTO` follows the rules, `ALWAYS` only those in `PROTECTING`, `NEVER` computes, or copies,
            nothing.
        until: when the wish ends, as people read it; "" for never.
        finishes: with `NEVER`: what runs may end, as far as the rules let it run.
    """

    mode: str = AUTO
    until: str = ""
    finishes: bool = False

    def reason(self, verdicts: list[Verdict]) -> str:
        """Return the one reason for which nothing may be done, "" for none: the first broken rule's."""
        if self.mode == NEVER:
            return f"paused by its owner{f' until {self.until}' if self.until else ''}"
        for verdict in verdicts:
            if verdict.reason and (self.mode == AUTO or verdict.rule in PROTECTING):
                return verdict.reason
        return ""


NO_WISH: Final = Wish()


@dataclass(frozen=True, kw_only=True)
class Decision:
    """What holds now.

    Attributes:
        reason: why nothing may run, "" when tasks may.
        is_lenient: whether what runs may go on to its end all the same.
        frozen_s: otherwise, for how long it stands still before others get it.
        share: of the time for which tasks may run, above 0 to 1.
        memory: share of the machine's memory that tasks may fill together, above 0 to 1.
        transfers: why no objects may be copied, "" when they may.
        is_metered: whether the network costs money that the owner does not want to spend. Then nothing runs
            either, since small inputs and results travel in messages.
        upload_rate, download_rate: how fast, in bytes per second; 0 for any speed.
    """

    reason: str = ""
    is_lenient: bool = False
    frozen_s: float = 60.0
    share: float = 1.0
    memory: float = 1.0
    transfers: str = ""
    is_metered: bool = False
    upload_rate: int = 0
    download_rate: int = 0


@dataclass
class Verdict:
    """What one rule says now.

    Attributes:
        rule: its name.
        limit: its value, as people read it.
        reading: what is read, as people read it; "" when nothing is, and the rule is ignored.
        reason: why nothing may run, "" when it is kept.
        past: the same once that is over and the rule still holds, where that takes minutes; else "".
    """

    rule: str
    limit: str
    reading: str
    reason: str
    past: str = ""


@final
class Policy:
    """Applies the rules of an owner; see the module's text.

    Attributes:
        rules: those that hold; :meth:`set_rules` changes them.
        verdicts: what each rule about computing said last, in order.
        transfer_verdicts: the same of those about copying objects.
    """

    def __init__(self, rules: Rules, now: float) -> None:
        """Begin with these rules; `now` is when the node started, monotonic seconds."""
        self._started_at: Final = now
        self._up_s = 0.0
        self._broken_at: dict[str, tuple[float, str]] = {}
        self.set_rules(rules)
        self.verdicts: list[Verdict] = []
        self.transfer_verdicts: list[Verdict] = []

    def set_rules(self, rules: Rules) -> None:
        """Go by other rules from now on; what held because of one that changes is forgotten."""
        self._broken_at = {
            rule: held
            for rule, held in self._broken_at.items()
            if getattr(rules, rule) == getattr(self.rules, rule)
        }
        self.rules: Rules = rules
        self._hours = Hours(rules.hours)
        self._transfer_hours = Hours(rules.transfer_hours)

    def decide(self, situation: Situation, wish: Wish, now: float, transfer_wish: Wish = NO_WISH) -> Decision:
        """Return what holds now.

        Args:
            situation: what is known of the machine.
            wish: what the owner said by hand about computing.
            now: monotonic seconds, never less than before.
            transfer_wish: the same about copying objects.
        """
        rules = self.rules
        self._up_s = now - self._started_at
        self.verdicts = self._ask(ORDER, situation, now)
        self.transfer_verdicts = self._ask(TRANSFER_ORDER, situation, now)
        is_metered = transfer_wish.mode != ALWAYS and NO_WISH.reason(self.transfer_verdicts) == COSTS_MONEY
        may_finish = wish.mode == NEVER and wish.finishes and not NO_WISH.reason(self.verdicts)
        is_in_use = _is_in_use(situation)
        return Decision(
            reason=ON_MOBILE_DATA if is_metered else wish.reason(self.verdicts),
            is_lenient=may_finish and not is_metered,
            frozen_s=float(rules.frozen_s),
            share=(min(rules.cpu, rules.cpu_in_use) if is_in_use else rules.cpu) / 100.0,
            memory=(min(rules.memory, rules.memory_in_use) if is_in_use else rules.memory) / 100.0,
            transfers=transfer_wish.reason(self.transfer_verdicts),
            is_metered=is_metered,
            upload_rate=rules.upload_rate,
            download_rate=rules.download_rate,
        )

    def _ask(self, judges: Sequence[Judge], situation: Situation, now: float) -> list[Verdict]:
        """Return what these rules say, without those that set no limit."""
        verdicts: list[Verdict] = []
        for judge in judges:
            verdict = judge(self, situation)
            if verdict is not None:
                self._settle(verdict, situation, now)
                verdicts.append(verdict)
        return verdicts

    def _settle(self, verdict: Verdict, situation: Situation, now: float) -> None:
        """Let a rule that was broken hold a while longer."""
        if verdict.reason:
            later = verdict.reason
            if verdict.past:
                later = f"{verdict.past}; waits until {_clock_after(situation, HOLDS_S[verdict.rule])}"
            self._broken_at[verdict.rule] = (now, later)
            return
        broken_at, reason = self._broken_at.get(verdict.rule, (now, ""))
        if reason and now - broken_at < HOLDS_S.get(verdict.rule, 0.0):
            verdict.reason = reason
        else:
            self._broken_at.pop(verdict.rule, None)

    # The rules, each None when it sets no limit

    def judge_start(self, situation: Situation) -> Verdict | None:
        """Nothing runs right after a start."""
        del situation
        delay_s, up_s = self.rules.start_delay_s, self._up_s
        if delay_s == 0:
            return None
        return Verdict(
            "start_delay_s", f"{delay_s} s", f"{up_s:.0f} s", "just started" if up_s < delay_s else ""
        )

    def judge_battery(self, situation: Situation) -> Verdict | None:
        """Nothing runs while the battery is drained."""
        if self.rules.battery:
            return None
        words = {True: "power from outside", False: "on battery", None: ""}[situation.charging]
        return Verdict("battery", "no", words, "on battery" if situation.charging is False else "")

    def judge_use(self, situation: Situation) -> Verdict | None:
        """Nothing runs while somebody uses the machine."""
        wanted_s, passed_s = self.rules.untouched_s, situation.untouched_s
        if wanted_s == 0:
            return None
        is_used = passed_s is not None and passed_s < wanted_s
        return Verdict(
            "untouched_s", f"{wanted_s} s", _touched(passed_s), "its owner uses it" if is_used else ""
        )

    def judge_hours(self, situation: Situation) -> Verdict | None:
        """Nothing runs outside of the hours."""
        return _judge_hours("hours", self._hours, situation)

    def judge_idleness(self, situation: Situation) -> Verdict | None:
        """Nothing runs on a machine that nobody uses any more: it may go to sleep."""
        most_s, passed_s = self.rules.unused_max_s, situation.untouched_s
        if most_s == 0:
            return None
        is_left = passed_s is not None and passed_s >= most_s
        return Verdict("unused_max_s", f"{most_s} s", _touched(passed_s), "nobody uses it" if is_left else "")

    def judge_programs(self, situation: Situation) -> Verdict | None:
        """Nothing runs beside certain programs."""
        if not self.rules.program_names():
            return None
        running = situation.programs
        words = "" if running is None else ", ".join(running) or "none runs"
        return Verdict("programs", self.rules.programs, words, f"{running[0][:32]} runs" if running else "")

    def judge_others(self, situation: Situation) -> Verdict | None:
        """Nothing runs while other programs need the cores."""
        most, used = self.rules.others_max, situation.others
        if most == 0:
            return None
        words = "" if used is None else f"{used:.0f} %"
        reason = "other programs are busy" if used is not None and used > most else ""
        return Verdict("others_max", f"{most} %", words, reason)

    def judge_heat(self, situation: Situation) -> Verdict | None:
        """Nothing runs on a hot processor."""
        return self._judge_heat("temperature_max", self.rules.temperature_max, situation.temperature, "")

    def judge_battery_heat(self, situation: Situation) -> Verdict | None:
        """Nothing runs beside a hot battery."""
        most = self.rules.battery_temperature_max
        return self._judge_heat("battery_temperature_max", most, situation.battery_temperature, "battery ")

    def _judge_heat(self, rule: str, most: int, heat: float | None, whose: str) -> Verdict | None:
        if most == 0:
            return None
        limit = most - COOLER if rule in self._broken_at else float(most)
        is_hot = heat is not None and heat >= limit
        words = "" if heat is None else f"{heat:.0f} C"
        return Verdict(rule, f"{most} C", words, f"{whose}too hot" if is_hot else "", f"{whose}was too hot")

    def judge_charge(self, situation: Situation) -> Verdict | None:
        """Nothing runs before the battery is charged."""
        least, level = self.rules.charge_min, situation.battery
        if least == 0:
            return None
        is_low = level is not None and 0 < level < least
        words = "" if not level else f"{level} %"
        reason = f"battery below {least} %" if is_low else ""
        return Verdict("charge_min", f"{least} %", words, reason, f"battery was below {least} %")

    # The rules about copying objects

    def judge_network(self, situation: Situation) -> Verdict | None:
        """Objects are copied over some networks only, or over none."""
        allowed, network = self.rules.transfers, situation.network
        if allowed == "any":
            return None
        reason = "" if network in ("wired", "wifi") else COSTS_MONEY
        if network is None:
            reason = "" if self.rules.unknown_network else "the network is of unknown kind"
        if allowed == "none":
            reason = "its owner's rules forbid it"
        return Verdict("transfers", allowed, network or ("unknown kind" if reason else ""), reason)

    def judge_transfer_hours(self, situation: Situation) -> Verdict | None:
        """No objects are copied outside of the hours for that."""
        return _judge_hours("transfer_hours", self._transfer_hours, situation)

    def judge_transferred(self, situation: Situation) -> Verdict | None:
        """Only so much is copied within some days."""
        most, days, copied = self.rules.transfer_max_mb, self.rules.transfer_days, situation.transferred_mb
        if most == 0:
            return None
        words = "" if copied is None else f"{copied} MB in {days} days"
        is_over = copied is not None and copied >= most
        reason = f"{most} MB in {days} days are used up" if is_over else ""
        return Verdict("transfer_max_mb", f"{most} MB", words, reason)


PROTECTING: Final = ("temperature_max", "battery_temperature_max")
"""Rules that hold whatever the owner says: they protect the machine."""

Judge: TypeAlias = Callable[[Policy, Situation], Verdict | None]

ORDER: Final[tuple[Judge, ...]] = (
    Policy.judge_start,
    Policy.judge_battery,
    Policy.judge_use,
    Policy.judge_hours,
    Policy.judge_idleness,
    Policy.judge_programs,
    Policy.judge_others,
    Policy.judge_heat,
    Policy.judge_battery_heat,
    Policy.judge_charge,
)
"""Who is asked first gives the reason; before all of them comes what the owner says by hand."""

TRANSFER_ORDER: Final[tuple[Judge, ...]] = (
    Policy.judge_network,
    Policy.judge_transfer_hours,
    Policy.judge_transferred,
)
"""The same for copying objects."""


def _is_in_use(situation: Situation) -> bool:
    return situation.untouched_s is not None and situation.untouched_s < IN_USE_S


def _clock_after(situation: Situation, seconds: float) -> str:
    """Return the owner's clock after some time, rounded up to the next minute."""
    return _clock((situation.minute + math.ceil(seconds / 60.0) + 1) % 1440)


def _judge_hours(rule: str, hours: Hours, situation: Situation) -> Verdict | None:
    if not hours.text:
        return None
    is_within = hours.has(situation.weekday, situation.minute)
    return Verdict(rule, hours.text, _clock(situation.minute), "" if is_within else "outside its hours")


def _touched(passed_s: float | None) -> str:
    return "" if passed_s is None else f"touched {passed_s:.0f} s ago"


def _clock(minute: int) -> str:
    return f"{minute // 60:02}:{minute % 60:02}"
