"""Reads ``members.json`` for clients, which must not load the node as its writer (`members_file`) does."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from swarm.core.ids import Address, is_address
from swarm.home.directory import read_json_file

ADDRESS_COUNT_MAX: Final = 128


def read_members_file(path: Path) -> list[Address]:
    """Return the addresses in the file, at most `ADDRESS_COUNT_MAX`; none when it is missing or damaged."""
    rows = (read_json_file(path) or {}).get("addresses")
    found: list[Address] = []
    if isinstance(rows, list):
        for row in rows[:ADDRESS_COUNT_MAX]:
            match row:
                case [str(host), int(port)] if is_address(host, port):
                    found.append((host, int(port)))
    return found
