"""Variants of a program, as users write them; `swarm.core.variants` says how a node chooses."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from swarm.client.specs.options import tags_of
from swarm.core.errors import ConfigError
from swarm.core.sizes import missing_unit, size_of
from swarm.core.variants import AT_LEAST, BETWEEN
from swarm.serialization.serialize import Reference

ANY_NODE: Final = "*"
KEYS: Final = ("argv", "inputs", "env")


class Variant(NamedTuple):
    """What a program is on the nodes that meet `condition`; `inputs` and `env` add to those of all nodes."""

    condition: str
    argv: Sequence[str | bytes | Reference]
    inputs: dict[str, bytes | Reference]
    env: dict[str, str]


def changes_by_condition(variants: object) -> list[tuple[str, Mapping[str, Any]]]:
    """Return each checked condition with the keywords of :func:`swarm.program` that its variant changes.

    Raises:
        ConfigError: names the faulty condition or variant.
    """
    if not isinstance(variants, Mapping) or not variants:
        raise ConfigError(
            f"variants are a mapping such as {{'arch=aarch64': ['./arm']}}, not {variants!r:.100}"
        )
    found: list[tuple[str, Mapping[str, Any]]] = []
    for condition, variant in variants.items():
        changes = {"argv": variant} if isinstance(variant, (str, list, tuple)) else variant
        if not isinstance(changes, Mapping) or not set(changes) <= set(KEYS):
            raise ConfigError(
                f"the variant {condition!r} is a command or a mapping of {', '.join(KEYS)},"
                f" not {variant!r:.100}"
            )
        found.append((_condition(condition), changes))
    return found


def _condition(text: object) -> str:
    if not isinstance(text, str) or BETWEEN in text:
        raise ConfigError(f"a variant's condition is like 'arch=aarch64, memory>=2G', not {text!r:.100}")
    terms = re.split(r"[,\s]+", re.sub(r"\s*(>?=)\s*", r"\1", text))
    return ",".join([_term(term) for term in terms if term not in ("", ANY_NODE)])


def _term(term: str) -> str:
    if term.startswith(("power=", "transfers=")):
        raise ConfigError(
            f"{term!r} changes while a node runs, so it cannot choose a variant; put it in `tags`"
        )
    name, sign, least = term.partition(AT_LEAST)
    if not sign and not re.search("[<>!]|==", term):
        return tags_of(term)[0]
    if not name or size_of(least) < 0:
        raise ConfigError(
            f"{term!r} in a variant's condition is neither a tag nor an amount such as cores>=4"
        )
    if name == "memory" and (complaint := missing_unit(least)):
        raise ConfigError(f"{term!r} in a variant's condition: {complaint}")
    return term
