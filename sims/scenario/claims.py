"""What a scenario claims about its runs: the tables ``[claim]`` and ``[[expect]]``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarm.core.errors import ConfigError


@dataclass(frozen=True, kw_only=True)
class Claim:
    """What the expectations of a scenario show together.

    Attributes:
        text: the claim as a sentence, for people.
        as_written: whether the claim is only about the scenario as it is written, with any seed. Runs with
            other settings are then not checked.
        control: settings, named as for `--set`, under which the claim must fail, such as ``{ faults = [] }``.
            Only `swarm sim check` runs the control.
    """

    text: str = ""
    as_written: bool = False
    control: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Expectation:
    """Bounds on a metric in every run, or an order of its means between the values of a setting.

    Attributes:
        metric: a name that `swarm sim keys metrics` lists, or that of a function in the scenario's `metrics`.
        min, max: inclusive bounds.
        equals: the exact value.
        setting: the key, named as for `--set`, whose values are in `order`.
        order: two or more values of `setting`, by strictly rising mean of the metric over the seeds.
        seeds: the fewest seeds on which the order is judged, >= 1. With fewer it is skipped.
    """

    metric: str
    min: float | None = None
    max: float | None = None
    equals: float | None = None
    setting: str = ""
    order: tuple[str | bool | int | float, ...] = ()
    seeds: int = 1

    def __post_init__(self) -> None:
        object.__setattr__(self, "order", tuple(self.order))  # frozen, but not finished yet
        bounds = [name for name in ("equals", "min", "max") if getattr(self, name) is not None]
        if self.setting or self.order:
            if bounds:
                raise ConfigError(
                    f"{bounds[0]} does not belong to an order; give it an [[expect]] of its own"
                )
            self._check_order()
        elif self.seeds != 1:
            raise ConfigError("seeds belongs to an order, since bounds hold for each run; remove it")
        elif not bounds:
            raise ConfigError(f"nothing is expected of {self.metric}; add `min`, `max`, `equals` or `order`")
        elif self.equals is not None and len(bounds) > 1:
            raise ConfigError(f"equals and {bounds[1]} are both given; remove one of them")
        elif self.min is not None and self.max is not None and self.min > self.max:
            raise ConfigError(f"min is {self.min:g}, it must not be above max = {self.max:g}")

    def _check_order(self) -> None:
        if not self.setting:
            raise ConfigError('order needs a setting; add one such as `setting = "gossip.preset"`')
        if self.setting == "time.seed":
            raise ConfigError("setting is 'time.seed', but means are taken over the seeds; name another key")
        if self.seeds < 1:
            raise ConfigError(f"seeds is {self.seeds}, it must be at least 1")
        if len(self.order) < 2 or len(set(self.order)) < len(self.order):
            raise ConfigError(
                f"order is {list(self.order)}, it must list two or more values of {self.setting}, each once"
            )

    def admits(self, value: float | None) -> bool:
        """Return whether the value of one run is within the bounds. A missing value is not."""
        if value is None:
            return False
        if self.equals is not None:
            return value == self.equals
        return (self.min is None or value >= self.min) and (self.max is None or value <= self.max)

    def text(self) -> str:
        """Return the expectation as a formula, such as ``1 <= leader_changes <= 3``."""
        if self.order:
            return f"{self.metric} by {self.setting}: {' < '.join(map(str, self.order))}"
        if self.equals is not None:
            return f"{self.metric} = {self.equals:.12g}"
        if self.max is None:
            return f"{self.metric} >= {self.min:.12g}"
        lower = "" if self.min is None else f"{self.min:.12g} <= "
        return f"{lower}{self.metric} <= {self.max:.12g}"
