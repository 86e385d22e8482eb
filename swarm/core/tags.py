"""Tags as people write them, the same for nodes that have them and for tasks that ask for them."""

from __future__ import annotations

from swarm.core.errors import ConfigError


def tag_of(text: str, where: str) -> str:
    """Return ``key`` or ``key=value``, without spaces around the key and the value.

    Args:
        text: the tag as it was written.
        where: the option or key, for the message.

    Raises:
        ConfigError: it is empty, or has spaces or control characters inside.
    """
    key, equals, value = text.partition("=")
    tag = key.strip() + equals + value.strip()
    if not tag or " " in tag or not tag.isprintable():
        raise ConfigError(
            f"{where} has {text[:100]!r}; a tag is key=value or one word, in UTF-8 without spaces or control "
            "characters"
        )
    return tag
