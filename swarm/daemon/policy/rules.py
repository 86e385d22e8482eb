"""The rules of an owner: names, values, what they mean, and what a phone has by itself.

They are called alike in the table ``[policy]`` of swarm.toml and in `swarm policy set`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Final

from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError
from swarm.core.sizes import size_of
from swarm.daemon.policy.hours import Hours

TEXT_SIZE_MAX: Final = 400
PROGRAMS_MAX: Final = 32
TRANSFER_DAYS_MAX: Final = 366
RATE_MIN: Final = 10_000
"""Bytes per second. At less, transfers that share them would seem to stand still."""
RATE_MAX: Final = 10**12


@dataclass(frozen=True, kw_only=True)
class Rules:
    """What tasks may do here; each default sets no limit.

    Attributes:
        battery: whether to compute while no power comes from outside.
        charge_min: percent of charge below which nothing runs, 0 for any.
        temperature_max: degrees Celsius of the processor from which on nothing runs, 0 for any.
        battery_temperature_max: the same of the battery.
        untouched_s: seconds without keyboard, mouse or terminal before anything runs, 0 for at once.
        unused_max_s: seconds after the last use of those from which on nothing runs, so that the machine
            can go to sleep; 0 for never.
        hours: when to compute, as in `swarm.daemon.policy.hours`; "" for always.
        programs: names of programs while one of which nothing runs, with commas between.
        others_max: percent of all cores that other programs may use before tasks make room, 0 for any.
        cpu, cpu_in_use: percent of the time for which tasks run; the second while somebody uses the machine.
        memory, memory_in_use: percent of the machine's memory that tasks may fill together.
        transfers: ``any`` network for copying objects, ``free`` ones only (cable and Wi-Fi), or ``none``.
        unknown_network: whether a network of unknown kind counts as free.
        transfer_hours: when objects are copied, like `hours`.
        transfer_max_mb: million bytes of objects that are copied to and from other hosts within
            `transfer_days` days, 0 for any.
        transfer_days: today is one of them.
        upload_rate, download_rate: bytes per second of objects that leave for other hosts, and that come from
            them, all transfers together; 0 for any.
        frozen_s: seconds for which stopped tasks wait in memory before other nodes get them.
        start_delay_s: seconds after a start in which nothing runs.
    """

    battery: bool = True
    charge_min: int = 0
    temperature_max: int = 0
    battery_temperature_max: int = 0
    untouched_s: int = 0
    unused_max_s: int = 0
    hours: str = ""
    programs: str = ""
    others_max: int = 0
    cpu: int = 100
    cpu_in_use: int = 100
    memory: int = 100
    memory_in_use: int = 100
    transfers: str = "any"
    unknown_network: bool = True
    transfer_hours: str = ""
    transfer_max_mb: int = 0
    transfer_days: int = 30
    upload_rate: int = 0
    download_rate: int = 0
    frozen_s: int = 60
    start_delay_s: int = 0

    def program_names(self) -> list[str]:
        """Return the names in `programs`, in small letters; of a path the last part, as a process has it."""
        names = [name.rpartition("/")[2].strip().lower() for name in self.programs.split(",")]
        return [name for name in names if name]


PHONE: Final = Rules(
    battery=False,
    charge_min=75,  # many phones can be set to stop charging at 80 %
    battery_temperature_max=40,
    others_max=50,
    cpu=50,
    transfers="free",
)
"""What holds on phones and tablets unless the owner says otherwise; after BOINC's defaults for Android."""

LENT: Final = Rules(battery=False, cpu_in_use=50, memory_in_use=50)
"""The same on a lent computer. Idle priority frees its cores, but neither its memory nor its fan."""

_RANGES: Final = {
    "charge_min": (0, 100),
    "temperature_max": (0, 120),
    "battery_temperature_max": (0, 80),
    "untouched_s": (0, 86_400),
    "unused_max_s": (0, 86_400),
    "others_max": (0, 100),
    "cpu": (1, 100),
    "cpu_in_use": (1, 100),
    "memory": (1, 100),
    "memory_in_use": (1, 100),
    "transfer_max_mb": (0, 1_000_000_000),
    "transfer_days": (1, TRANSFER_DAYS_MAX),
    "frozen_s": (0, 86_400),
    "start_delay_s": (0, 86_400),
}
_RATES: Final = ("upload_rate", "download_rate")
_WORDS: Final = {"yes": True, "true": True, "1": True, "no": False, "false": False, "0": False}
NAMES: Final = tuple([field.name for field in fields(Rules)])


def with_values(rules: Rules, values: Mapping[str, object], where: str) -> Rules:
    """Return rules with some of them changed.

    Args:
        rules: those that hold otherwise.
        values: by name, with ``-`` or ``_`` inside; as text, or as TOML has them.
        where: words for where they stand.

    Raises:
        ConfigError: a name is unknown or a value is wrong; says which, and what would be right.
    """
    changes: dict[str, bool | int | str] = {}
    for key, value in values.items():
        name = key.replace("-", "_")
        if name not in NAMES:
            raise ConfigError(f"{where} has {key!r}, which is no rule; there are {', '.join(NAMES)}")
        changes[name] = _checked(name, value, where)
    made = replace(rules, **changes)  # type: ignore[arg-type]  # `_checked` has seen to the types
    if 0 < made.unused_max_s <= made.untouched_s:
        raise ConfigError(
            f"{where}: nothing would ever run with unused_max_s {made.unused_max_s} and untouched_s"
            f" {made.untouched_s}; the first has to be greater, or 0"
        )
    return made


def _checked(name: str, value: object, where: str) -> bool | int | str:
    default = getattr(Rules(), name)
    if isinstance(default, bool):
        known = _WORDS.get(str(value).lower())
        if known is None:
            raise ConfigError(f"{name} in {where} is {value!r}; write yes or no")
        return known
    if name in _RATES:
        return _rate(name, value, where)
    if isinstance(default, int):
        low, high = _RANGES[name]
        text = str(value).strip().rstrip("%")
        if name.endswith("_s") and isinstance(value, str) and not text.isdecimal():
            text = f"{duration_s(value, f'{name} in {where}'):.12g}"
        if not text.isascii() or not text.isdecimal() or len(text) > len(str(high)):
            raise ConfigError(f"{name} in {where} is {value!r}; write a whole number from {low} to {high}")
        if not low <= int(text) <= high:
            raise ConfigError(f"{name} in {where} is {value!r}; it lies between {low} and {high}")
        return int(text)
    if not isinstance(value, str) or len(value) > TEXT_SIZE_MAX or not value.isprintable():
        raise ConfigError(f"{name} in {where} is {value!r}; it is a text of at most {TEXT_SIZE_MAX} letters")
    if name in ("hours", "transfer_hours"):
        return Hours(value, name).text
    if name == "transfers" and value not in ("any", "free", "none"):
        raise ConfigError(
            f"transfers in {where} is {value!r}; write any, free for cable and Wi-Fi only, or none"
        )
    if name == "programs" and value.count(",") >= PROGRAMS_MAX:
        raise ConfigError(f"programs in {where} names more than {PROGRAMS_MAX}")
    return value


def _rate(name: str, value: object, where: str) -> int:
    """Return the bytes per second that ``1M``, or a number, means."""
    rate = -1.0 if isinstance(value, bool) else size_of(str(value))
    if rate != 0 and not RATE_MIN <= rate <= RATE_MAX:
        raise ConfigError(
            f"{name} in {where} is {value!r}; write bytes per second, for example 500K or 2M: at least 10K,"
            " or 0 for any number"
        )
    return int(rate)
