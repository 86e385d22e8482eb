"""What an owner says by hand, and for how long: `swarm pause`, `swarm resume`."""

from __future__ import annotations

import time
from typing import Final, NamedTuple

from swarm.daemon.policy.core import AUTO, MODES, Wish

FAR_S: Final = 20 * 3600
"""From so far away on, the end of a wish is told with its date."""


class Spoken(NamedTuple):
    """A wish that may end by itself.

    Args:
        mode: one of `swarm.daemon.policy.core.MODES`.
        until: when it ends, seconds since 1970; 0 for never.
        finishes: see `Wish`.
        is_remote: it came from another host, and may be ended from there.
    """

    mode: str = AUTO
    until: float = 0.0
    finishes: bool = False
    is_remote: bool = False

    def at(self, now: float) -> Spoken:
        """Return what holds at a time: this, or nothing any more."""
        return Spoken() if self.until and now >= self.until else self

    def wish(self, now: float) -> Wish:
        """Return it as the policy takes it."""
        return Wish(mode=self.mode, until=self.until_text(now), finishes=self.finishes)

    def until_text(self, now: float) -> str:
        """Return when it ends as people read it, "" for never."""
        if not self.until:
            return ""
        is_far = self.until - now > FAR_S
        return time.strftime("%Y-%m-%d %H:%M" if is_far else "%H:%M", time.localtime(self.until))

    def kept(self) -> dict[str, object]:
        """Return it as it stands in a file."""
        return {"mode": self.mode, "until": self.until, "finishes": self.finishes, "remote": self.is_remote}


def spoken_in(kept: object) -> Spoken:
    """Return what :meth:`Spoken.kept` made; of anything else, that nothing was said."""
    if not isinstance(kept, dict):
        return Spoken()
    mode, until = kept.get("mode"), kept.get("until")
    if mode not in MODES or isinstance(until, bool) or not isinstance(until, (int, float)):
        return Spoken()
    return Spoken(str(mode), float(until), kept.get("finishes") is True, kept.get("remote") is True)
