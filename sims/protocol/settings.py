"""Which protocol the hosts of a scenario run."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from sims.lab.swim.gossip import GOSSIP_SETTINGS
from sims.lab.user_code import load_name
from swarm.core.errors import ConfigError

SWARM: Final = "swarm"
NODE_TABLES: Final = ("gossip", "election", "scheduler", "exec")
REQUIRED: Final = (
    "start(self, now)",
    "receive_packet(self, sender, body, now)",
    "handle_deadline(self, now)",
    "next_deadline(self)",
    "take_effects(self)",
)


@dataclass(frozen=True, kw_only=True)
class ProtocolSettings:
    """What the hosts run.

    Attributes:
        name: "swarm"; its nodes with the gossip of a paper, as "swim" or "lifeguard"; or ``file.py:Class``.
        parameters: keyword arguments of that class. Built-in protocols ignore them.
    """

    name: str = SWARM
    parameters: Mapping[str, object] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.is_custom() and ".py:" not in self.name:
            known = ", ".join(GOSSIP_SETTINGS)
            raise ConfigError(f"name is {self.name!r}, it must be 'file.py:Class' or one of {known}")

    def is_custom(self) -> bool:
        """Return whether it is a user's class."""
        return self.name not in GOSSIP_SETTINGS

    def ignores(self, key: str) -> bool:
        """Return whether a key of a scenario has no effect on this protocol."""
        return key.startswith(NODE_TABLES if self.is_custom() else "protocol.parameters")

    def load(self) -> type:
        """Return the user's class; its file is executed anew.

        Raises:
            ConfigError: it cannot be loaded, lacks a method, or does not take the parameters.
        """
        found = load_name(self.name)
        if not inspect.isclass(found):
            raise ConfigError(f"{self.name} is not a class")
        for method in REQUIRED:
            name = method.partition("(")[0]
            if not callable(getattr(found, name, None)):
                raise ConfigError(f"{self.name} has no method {method}; add it")
            if inspect.isfunction(function := inspect.getattr_static(found, name, None)):
                try:
                    inspect.signature(function, follow_wrapped=False).bind(*method.split(","))
                except TypeError as error:
                    raise ConfigError(f"{self.name}: {name}(): {error}; define it as {method}") from None
        try:
            inspect.signature(found).bind(0, [], None, **self.parameters)
        except (TypeError, ValueError) as error:
            wanted = ", ".join(["self, me, peers, rng", *self.parameters])
            taken = ", ".join(inspect.signature(inspect.getattr_static(found, "__init__")).parameters)
            raise ConfigError(
                f"{self.name}: {error}; it is called as __init__({wanted}), but takes ({taken})"
            ) from None
        return found
