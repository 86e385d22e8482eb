"""Who places the tasks of a scenario: the nodes' scheduler, or a policy, and in which model."""

from __future__ import annotations

from dataclasses import dataclass
from math import isfinite
from typing import Final

from sims.lab.scheduling.problem import IMODES
from sims.network.config import SHARINGS
from swarm.core.errors import ConfigError

IDEAL: Final = "ideal"
SWARM: Final = "swarm"
"""The nodes' own scheduler, told what other policies are told."""
IDEAL_FAULTS: Final = ("crash", "power-off", "restart", "leave", "start", "churn", "churn-trace")
POLICY_SETTINGS: Final = ("network", "imode", "least_gap_s", "delay_s")
"""What the placement "mesh" does not heed."""


@dataclass(frozen=True, kw_only=True)
class PolicySettings:
    """Who places tasks.

    Attributes:
        placement: "mesh" for the nodes' own scheduler; else a policy by name, or a class of your own as
            ``file.py:Class``.
        model: where a policy runs: "mesh" on complete nodes, or "ideal" with only cores and bandwidths. When
            left out it is "ideal", unless there are faults, late hosts or jobs that overlap.
        network: how copies share bandwidth, "maxmin" or "simple"; "" as the `sharing` of the network says.
        imode: what policies know of run times and sizes: "exact", "user" or "mean".
        least_gap_s: least time between two decisions of a policy, >= 0.
        delay_s: from an event to the decisions that it leads to, >= 0.
        detection_s: after which the ideal model notices that a host has failed, >= 0.
    """

    placement: str = "mesh"
    model: str = ""
    network: str = ""
    imode: str = "exact"
    least_gap_s: float = 0.0
    delay_s: float = 0.0
    detection_s: float = 5.0

    def __post_init__(self) -> None:
        if not self.placement:
            raise ConfigError("placement is empty; write 'mesh' or the name of a policy")
        for name, known in (("model", ("", IDEAL, "mesh")), ("network", ("", *SHARINGS)), ("imode", IMODES)):
            value = getattr(self, name)
            if value not in known:
                raise ConfigError(
                    f"{name} is {value!r}, it must be one of {', '.join([word for word in known if word])}"
                )
        for name in ("least_gap_s", "delay_s", "detection_s"):
            value = getattr(self, name)
            if not (isfinite(value) and value >= 0):
                raise ConfigError(f"{name} is {value:g}, it must be at least 0")
