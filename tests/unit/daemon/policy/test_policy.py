"""An owner's rules: the first that is broken is the reason; what is unknown breaks none; nothing flaps."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from swarm.core.errors import ConfigError
from swarm.daemon.policy.core import ALWAYS, HOLDS_S, NEVER, Decision, Policy, Situation, Wish
from swarm.daemon.policy.hours import Hours
from swarm.daemon.policy.rules import NAMES, PHONE, Rules, with_values

MONDAY, SATURDAY, SUNDAY = 0, 5, 6
EVERYTHING = Rules(
    battery=False,
    charge_min=90,
    temperature_max=80,
    untouched_s=180,
    hours="22:00-07:00",
    programs="blender, game",
    others_max=25,
    start_delay_s=30,
)
ALL_BROKEN: dict[str, Any] = {
    "charging": False,
    "untouched_s": 5.0,
    "minute": 12 * 60,
    "programs": ("blender",),
    "others": 60.0,
    "temperature": 95.0,
    "battery": 40,
}
ALL_KEPT: dict[str, Any] = {
    "charging": True,
    "untouched_s": 500.0,
    "minute": 23 * 60,
    "programs": (),
    "others": 3.0,
    "temperature": 50.0,
    "battery": 95,
}


def situation(**known: Any) -> Situation:
    return Situation(**{"weekday": MONDAY, "minute": 12 * 60, **known})


def decide(rules: Rules, wish: Wish | None = None, **known: Any) -> Decision:
    return Policy(rules, 0.0).decide(situation(**known), wish or Wish(), 1000.0)


def test_without_rules_everything_is_allowed() -> None:
    assert decide(Rules(), **ALL_BROKEN) == Decision()


def test_the_first_broken_rule_is_the_one_reason() -> None:
    """The order is BOINC's: start, battery, user, hours, programs, other load, heat, charge."""
    broken = dict(ALL_BROKEN)
    reasons = [Policy(EVERYTHING, 990.0).decide(situation(**broken), Wish(), 1000.0).reason]
    for name, kept in ALL_KEPT.items():
        reasons.append(decide(EVERYTHING, **broken).reason)
        broken[name] = kept
    reasons.append(decide(EVERYTHING, **broken).reason)
    assert reasons == [
        "just started",
        "on battery",
        "its owner uses it",
        "outside its hours",
        "blender runs",
        "other programs are busy",
        "too hot",
        "battery below 90 %",
        "",
    ]


def test_a_machine_that_nobody_uses_any_more_may_go_to_sleep() -> None:
    rules = with_values(Rules(), {"untouched_s": 60, "unused_max_s": 600}, "x")
    reasons = [decide(rules, untouched_s=passed_s).reason for passed_s in (59.0, 60.0, 599.0, 600.0, None)]
    assert reasons == ["its owner uses it", "", "", "nobody uses it", ""]
    with pytest.raises(ConfigError, match="nothing would ever run with unused_max_s 60 and untouched_s 60;"):
        with_values(rules, {"unused_max_s": "60"}, "x")


def test_what_is_unknown_breaks_nothing_and_says_so() -> None:
    policy = Policy(EVERYTHING, 0.0)
    assert policy.decide(situation(minute=23 * 60), Wish(), 1000.0).reason == ""
    readings = {verdict.rule: verdict.reading for verdict in policy.verdicts}
    assert [name for name, reading in readings.items() if reading] == ["start_delay_s", "hours"]
    assert decide(Rules(charge_min=90), battery=0).reason == "", "a gauge that says 0 does not work"


def test_what_the_owner_says_comes_before_the_rules() -> None:
    paused = decide(EVERYTHING, Wish(mode=NEVER, until="14:30"), **ALL_BROKEN)
    assert (paused.reason, paused.is_lenient) == ("paused by its owner until 14:30", False)
    assert decide(Rules(), Wish(mode=NEVER, finishes=True)).is_lenient
    assert decide(EVERYTHING, Wish(mode=ALWAYS), **{**ALL_BROKEN, "temperature": 40.0}).reason == ""
    assert decide(EVERYTHING, Wish(mode=ALWAYS), **ALL_BROKEN).reason == "too hot"


def test_a_hold_ends_when_its_own_rule_changes_and_not_with_another() -> None:
    policy = Policy(Rules(temperature_max=80), 0.0)
    assert policy.decide(situation(temperature=81.0), Wish(), 0.0).reason == "too hot"
    policy.set_rules(Rules(temperature_max=80, cpu=50))
    assert policy.decide(situation(temperature=79.0), Wish(), 5.0).reason == "too hot"
    policy.set_rules(Rules(temperature_max=82, cpu=50))
    assert policy.decide(situation(temperature=79.0), Wish(), 10.0).reason == ""


def test_a_battery_about_its_limit_changes_nothing_within_the_hold() -> None:
    policy = Policy(Rules(charge_min=90), 0.0)
    hold_s = HOLDS_S["charge_min"]
    assert policy.decide(situation(battery=91), Wish(), 0.0).reason == ""
    assert policy.decide(situation(battery=89), Wish(), 5.0).reason == "battery below 90 %"
    held = "battery was below 90 %; waits until 12:06"
    assert policy.decide(situation(battery=91), Wish(), 10.0).reason == held
    assert policy.decide(situation(battery=89), Wish(), 15.0).reason == "battery below 90 %"
    assert policy.decide(situation(battery=91, minute=12 * 60 + 4), Wish(), 14.0 + hold_s).reason == held
    assert policy.decide(situation(battery=91), Wish(), 15.0 + hold_s).reason == ""


@pytest.mark.parametrize(
    ("rules", "name", "low", "high"),
    [
        (Rules(others_max=25), "others", 20.0, 30.0),
        (Rules(temperature_max=80), "temperature", 74.0, 81.0),
        (Rules(charge_min=90), "battery", 89, 91),
        (Rules(battery=False), "charging", True, False),
        (Rules(programs="game"), "programs", (), ("game",)),
    ],
)
def test_nothing_flaps_faster_than_its_hold(rules: Rules, name: str, low: Any, high: Any) -> None:
    policy = Policy(rules, 0.0)
    stops: list[float] = []
    was_stopped = False
    for second in range(0, 3600, 5):
        wavering = situation(**{name: high if second // 5 % 7 == 3 else low})
        is_stopped = policy.decide(wavering, Wish(), float(second)).reason != ""
        if is_stopped and not was_stopped:
            stops.append(float(second))
        was_stopped = is_stopped
    pauses = [after - before for before, after in pairwise(stops)]
    (rule,) = {verdict.rule for verdict in policy.verdicts}
    assert stops
    assert all(pause >= HOLDS_S[rule] for pause in pauses)


def test_a_hot_machine_cools_down_before_it_goes_on() -> None:
    policy = Policy(Rules(temperature_max=80), 0.0)
    heats = [(81.0, 0.0), (78.0, 400.0), (74.0, 500.0), (74.0, 701.0)]
    reasons = [policy.decide(situation(temperature=heat), Wish(), now).reason for heat, now in heats]
    assert reasons == ["too hot", "too hot", "was too hot; waits until 12:06", ""]
    assert decide(Rules(temperature_max=80), battery_temperature=90.0).reason == ""


def test_a_cool_processor_does_not_hide_a_hot_battery() -> None:
    heats: dict[str, Any] = {"temperature": 55.0, "battery_temperature": 47.0}
    assert decide(PHONE, charging=True, **heats).reason == "battery too hot"
    assert decide(PHONE, Wish(mode=ALWAYS), **heats).reason == "battery too hot", "it protects the machine"
    assert decide(Rules(temperature_max=50, battery_temperature_max=40), **heats).reason == "too hot"
    assert decide(Rules(temperature_max=60), **heats).reason == ""


def test_other_limits_hold_while_the_machine_is_in_use() -> None:
    rules = Rules(cpu=80, cpu_in_use=25, memory=90, memory_in_use=50)
    assert decide(rules, untouched_s=3.0) == Decision(share=0.25, memory=0.5)
    assert decide(rules, untouched_s=999.0) == Decision(share=0.8, memory=0.9)
    assert decide(rules).share == 0.8, "unknown is not in use"
    assert decide(rules, Wish(mode=ALWAYS), untouched_s=3.0).memory == 0.5, "it protects the machine"


@pytest.mark.parametrize(
    ("changes", "network", "refusal"),
    [
        ({}, "cellular", ""),
        ({"transfers": "free"}, "cellular", "the network costs money"),
        ({"transfers": "free"}, "wifi", ""),
        ({"transfers": "free"}, "wired", ""),
        ({"transfers": "free"}, None, ""),
        ({"transfers": "free", "unknown_network": "no"}, None, "the network is of unknown kind"),
        ({"transfers": "none"}, "wired", "its owner's rules forbid it"),
    ],
)
def test_copying_waits_for_a_free_network(
    changes: dict[str, object], network: str | None, refusal: str
) -> None:
    decision = decide(with_values(Rules(), changes, "a test"), network=network)
    assert decision.transfers == refusal
    assert decision.is_metered == bool(decision.reason) == (refusal == "the network costs money")


def test_only_a_word_about_the_network_allows_mobile_data() -> None:
    policy, asked = Policy(Rules(transfers="free"), 0.0), situation(network="cellular")
    for wish in (Wish(mode=ALWAYS), Wish(mode=NEVER, finishes=True)):
        decision = policy.decide(asked, wish, 1000.0, Wish(mode=NEVER))
        assert (decision.is_metered, bool(decision.reason), decision.is_lenient) == (True, True, False)
    decision = policy.decide(asked, Wish(), 1000.0, Wish(mode=ALWAYS))
    assert (decision.is_metered, decision.reason, decision.transfers) == (False, "", "")


@pytest.mark.parametrize(
    ("weekday", "minute", "copied_mb", "refusal"),
    [
        (MONDAY, 1080, 0, ""),
        (MONDAY, 1079, 0, "outside its hours"),
        (SATURDAY, 0, 499, ""),
        (SATURDAY, 0, 500, "500 MB in 7 days are used up"),
        (SATURDAY, 0, None, ""),
    ],
)
def test_copying_has_hours_and_a_cap_of_its_own(
    weekday: int, minute: int, copied_mb: int | None, refusal: str
) -> None:
    texts = {"transfer_hours": "mon-fri 18:00-24:00, sat sun", "transfer_max_mb": "500", "transfer_days": "7"}
    rules = with_values(Rules(), texts, "x")
    moment = Situation(weekday=weekday, minute=minute, transferred_mb=copied_mb)
    decision = Policy(rules, 0.0).decide(moment, Wish(), 1000.0)
    assert (decision.reason, decision.transfers) == ("", refusal)


def test_what_the_owner_says_about_copying_concerns_nothing_else() -> None:
    policy = Policy(Rules(battery=False, transfers="none"), 0.0)
    asked = situation(charging=False)
    decision = policy.decide(asked, Wish(), 1000.0, Wish(mode=ALWAYS))
    assert (decision.reason, decision.transfers) == ("on battery", "")
    decision = policy.decide(asked, Wish(mode=ALWAYS), 1000.0, Wish(mode=NEVER, until="14:30"))
    assert (decision.reason, decision.transfers) == ("", "paused by its owner until 14:30")


@pytest.mark.parametrize(
    ("text", "inside", "outside"),
    [
        ("", [(MONDAY, 0), (SUNDAY, 1439)], []),
        ("always", [(MONDAY, 0), (SUNDAY, 1439)], []),
        ("09:00-17:00", [(MONDAY, 540), (SUNDAY, 1019)], [(MONDAY, 539), (MONDAY, 1020)]),
        ("22:00-07:00", [(MONDAY, 1320), (MONDAY, 0), (SUNDAY, 419)], [(MONDAY, 420), (MONDAY, 1319)]),
        ("fri 18:00-08:00", [(4, 1080), (SATURDAY, 479)], [(4, 479), (SATURDAY, 1080), (SUNDAY, 0)]),
        ("sun 23:00-01:00", [(SUNDAY, 1400), (MONDAY, 59)], [(MONDAY, 60), (MONDAY, 1400)]),
        ("Mon-Fri 18:00-24:00, sat sun", [(MONDAY, 1080), (SATURDAY, 0)], [(MONDAY, 1079), (1, 0)]),
        ("sat-mon", [(SATURDAY, 0), (SUNDAY, 0), (MONDAY, 0)], [(1, 0), (4, 0)]),
    ],
)
def test_hours_of_the_week(text: str, inside: list[tuple[int, int]], outside: list[tuple[int, int]]) -> None:
    hours = Hours(text)
    assert [moment for moment in inside if not hours.has(*moment)] == []
    assert [moment for moment in outside if hours.has(*moment)] == []


@pytest.mark.parametrize(
    "text", ["9-17", "25:00-26:00", "10:61-11:00", "10:00-10:00", "someday", "mon-", "-", "mon,x"]
)
def test_wrong_hours_are_named(text: str) -> None:
    with pytest.raises(ConfigError, match=r"^hours is .*write for example"):
        Hours(text)


def test_rules_come_as_text_or_as_toml() -> None:
    texts = {"battery": "no", "charge-min": "50%", "cpu": "25", "transfers": "free"}
    assert with_values(Rules(), texts, "x") == Rules(battery=False, charge_min=50, cpu=25, transfers="free")
    assert with_values(PHONE, {"battery": True, "cpu": 25}, "x").cpu == 25
    rates = with_values(Rules(), {"upload_rate": "1.5M", "download-rate": 20_000}, "x")
    assert rates == Rules(upload_rate=1_500_000, download_rate=20_000)
    assert with_values(PHONE, {"hours": " 22:00-07:00 "}, "x").hours == "22:00-07:00"


@pytest.mark.parametrize(
    ("name", "value", "cure"),
    [
        ("batery", "no", "there are battery,"),
        ("battery", "maybe", "write yes or no"),
        ("cpu", "0", "between 1 and 100"),
        ("cpu", "150", "between 1 and 100"),
        ("cpu", True, "write a whole number"),
        ("cpu", "½", "write a whole number"),
        ("transfers", "wifi", "write any, free"),
        ("transfer_hours", "noon", r"^transfer_hours is 'noon'.*write for example"),
        ("transfer_days", "0", "between 1 and 366"),
        ("upload_rate", "9K", r"^upload_rate in swarm.toml is '9K'; write .* at least 10K"),
        ("download_rate", "fast", "for example 500K or 2M"),
        ("download_rate", True, "for example 500K or 2M"),
        ("hours", "noon", "write for example"),
        ("programs", 7, "is a text"),
        ("programs", "a," * 50, "names more than"),
    ],
)
def test_a_wrong_rule_says_what_would_be_right(name: str, value: object, cure: str) -> None:
    with pytest.raises(ConfigError, match=cure) as caught:
        with_values(Rules(), {name: value}, "swarm.toml")
    assert len(str(caught.value).splitlines()) == 1


def test_every_rule_can_be_set_to_its_default() -> None:
    for name in NAMES:
        assert with_values(Rules(), {name: getattr(Rules(), name)}, "x") == Rules()


def test_a_program_may_be_named_by_its_path() -> None:
    assert Rules(programs="/usr/bin/Blender, steam,, /").program_names() == ["blender", "steam"]


def test_a_phone_that_stops_charging_at_80_percent_computes() -> None:
    assert decide(PHONE, charging=True, battery=79).reason == ""
