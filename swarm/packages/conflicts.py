"""Whether a release can be added to versions that are already chosen."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from swarm.packages.installed import header
from swarm.packages.platforms import Platform, normalized, own_platform
from swarm.packages.specifiers import allows, applies, parsed


def conflict(metadata: str, versions: Mapping[str, str], platform: Platform | None = None) -> str:
    """Return a requirement in some METADATA that the versions do not meet, with the version; else ""."""
    for line in header(metadata, "Requires-Dist") if versions else []:
        with contextlib.suppress(ValueError):  # old releases have such lines
            one = parsed(line)
            version = versions.get(normalized(one.name))
            if (
                version
                and applies(one, platform or own_platform())
                and not allows(str(one.specifier), version)
            ):
                return f"{one.name}{one.specifier}, not {version}"
    return ""
