"""What a soak has done, in a file, so that it can go on another day."""

from __future__ import annotations

import json
import sys
import time
from hashlib import blake2b
from pathlib import Path
from typing import Any

import sims
import swarm
from sims.trials.run import Verdict
from swarm.core.errors import ConfigError

SAVE_EVERY_S = 10.0
TRIAL_MODULES = tuple(sorted([name for name in sys.modules if name.partition(".")[0] in ("sims", "swarm")]))
"""What is loaded to run trials, by the imports above; the rest of swarm cannot change what comes of them."""


class SoakState:
    """Seeds that are done for one profile and one version of the sources.

    Args:
        path: of the file, None to remember nothing.
        profile: what is drawn.

    Raises:
        ConfigError: the file cannot be read, or is none that a soak wrote; names it and the cure.
    """

    def __init__(self, path: Path | None, profile: str) -> None:
        self._path = path
        self._key = f"{profile} {sources_digest(TRIAL_MODULES)}"
        self._all: dict[str, Any] = {}
        if path is not None and path.exists():
            self._all = _read(path)
        mine = self._all.setdefault(self._key, {"ranges": [], "wall_s": 0.0, "virtual_s": 0.0, "failed": {}})
        self._mine: dict[str, Any] = mine
        self._done: set[int] = _seeds(mine["ranges"])
        self._begun_s = self._saved_s = _now()

    def is_done(self, seed: int) -> bool:
        """Return whether a seed was run, with these sources."""
        return seed in self._done

    def note(self, verdict: Verdict) -> None:
        """Take what came of a seed."""
        self._done.add(verdict.seed)
        self._mine["virtual_s"] += verdict.virtual_s
        if verdict.checker:
            self._mine["failed"][str(verdict.seed)] = verdict.checker
        if _now() - self._saved_s >= SAVE_EVERY_S:
            self.save()

    def save(self) -> None:
        """Write the file."""
        now = _now()
        self._mine["wall_s"] += now - self._saved_s
        self._saved_s = now
        self._mine["ranges"] = _ranges(self._done)
        if self._path is not None:
            partial = self._path.with_suffix(".partial")
            partial.write_text(json.dumps(self._all, indent=1) + "\n", encoding="utf-8")
            partial.replace(self._path)

    def failures(self, seeds: range) -> dict[int, str]:
        """Return those of some seeds that broke an invariant, in this run or before, and its number."""
        return {int(seed): checker for seed, checker in self._mine["failed"].items() if int(seed) in seeds}

    def summary(self, wanted: range) -> str:
        """Return one line for people."""
        return (
            f"{len(wanted)} seeds, {len(self.failures(wanted))} broke an invariant; with these sources "
            f"{len(self._done)} seeds and {self._mine['virtual_s'] / 3600:.1f} simulated hours "
            f"in {self._mine['wall_s']:.0f} s"
        )


def sources_digest(modules: tuple[str, ...] = ()) -> str:
    """Return 12 hex digits for the sources of these modules, or of all of swarm and the simulator."""
    digest = blake2b(digest_size=6)
    for package in (swarm, sims):
        root = Path(str(package.__file__)).parent
        for path in sorted(root.rglob("*.py")):
            place = path.relative_to(root.parent)
            name = ".".join(place.with_suffix("").parts).removesuffix(".__init__")
            if not modules or name in modules:
                digest.update(place.as_posix().encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()


def _read(path: Path) -> dict[str, Any]:
    """Return what a file of states has, after a look at all of it."""
    try:
        states: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
        for state in states.values():
            _seeds(state["ranges"])
            sorted(state["failed"].keys(), key=int)
            float(state["wall_s"] + state["virtual_s"])
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror or error}") from error
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ConfigError(
            f"{path}: is damaged, or no state of a soak ({type(error).__name__}: {error}); remove it to "
            f"begin anew, or name another file"
        ) from error
    return states


def _seeds(ranges: list[list[int]]) -> set[int]:
    return {seed for first, last in ranges for seed in range(first, last + 1)}


def _now() -> float:
    return time.perf_counter()  # noqa: TID251  # how long people waited, not a time of the simulation


def _ranges(seeds: set[int]) -> list[list[int]]:
    ranges: list[list[int]] = []
    for seed in sorted(seeds):
        if ranges and ranges[-1][1] == seed - 1:
            ranges[-1][1] = seed
        else:
            ranges.append([seed, seed])
    return ranges
