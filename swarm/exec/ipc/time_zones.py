"""The submitter's time zone, as variables that give its tasks the same local time."""

from __future__ import annotations

import bisect
import calendar
import os
import sys
import time
from pathlib import Path
from typing import Final

RULE_VARIABLE: Final = "SWARM_TZ_RULE"
"""This year's rule of the zone in ``TZ``, in POSIX form, for nodes that lack the zone database."""
_WEEK_S: Final = 7 * 86_400


def zone_variables() -> dict[str, str]:
    """Return the variables for the zone of this process."""
    given = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
    name = os.path.realpath(given).partition("/zoneinfo/")[2] if given.startswith("/") else given
    return {"TZ": name, RULE_VARIABLE: _rule()} if name else {"TZ": _rule()}


def is_utc() -> bool:
    """Return whether the local time of this process is UTC all year."""
    return time.timezone == 0 and time.tzname == ("UTC", "UTC")


def enter_zone() -> None:
    """Apply the variables. The C library takes a zone that it does not know for UTC, without an error."""
    if not hasattr(time, "tzset"):  # Pythons for Android may lack it
        return
    time.tzset()
    rule, name = os.environ.get(RULE_VARIABLE), os.environ.get("TZ", "")
    is_known = time.timezone or time.daylight or hasattr(sys, "getandroidapilevel")
    if rule and not is_known and not Path(os.environ.get("TZDIR", "/usr/share/zoneinfo"), name).exists():
        os.environ["TZ"] = rule
        time.tzset()


def _rule() -> str:
    """Describe this year's local time; Windows has no name for it that nodes would know."""
    start = calendar.timegm((time.gmtime().tm_year, 1, 1, 0, 0, 0))
    weeks = [range(at, at + _WEEK_S + 1) for at in range(start, start + 52 * _WEEK_S, _WEEK_S)]
    changes = [_change_in(week) for week in weeks if _offset_s(week[0]) != _offset_s(week[-1])]
    if len(changes) != 2:
        return _period(int(time.time()))
    winter, summer = sorted(changes, key=_offset_s)
    return f"{_period(winter)}{_period(summer)},{_date(summer)},{_date(winter)}"


def _offset_s(moment: int) -> int:
    return calendar.timegm(time.localtime(moment)) - moment


def _change_in(week: range) -> int:
    return week[bisect.bisect(week, False, key=lambda at: _offset_s(at) != _offset_s(week[0]))]


def _period(moment: int) -> str:
    name, offset_s = time.localtime(moment).tm_zone, _offset_s(moment)
    hours, minutes = divmod(abs(offset_s) // 60, 60)
    if not (name.isascii() and name.isalpha() and len(name) >= 3):
        name = f"<{'+-'[offset_s < 0]}{hours:02}{minutes:02}>"
    return f"{name}{'-' * (offset_s > 0)}{hours}:{minutes:02}"


def _date(change: int) -> str:
    wall = time.gmtime(change + _offset_s(change - 1))
    is_last = wall.tm_mday + 7 > calendar.monthrange(wall.tm_year, wall.tm_mon)[1]
    week = 5 if is_last else (wall.tm_mday + 6) // 7
    return f"M{wall.tm_mon}.{week}.{(wall.tm_wday + 1) % 7}/{wall.tm_hour}:{wall.tm_min:02}"
