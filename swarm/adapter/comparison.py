"""Comparing the results of two computers, apart from rounding and from what varies between runs."""

from __future__ import annotations

from swarm.core.comparison import (
    ELEMENTS_MAX,
    FIELDS_MAX,
    PARTS_MAX,
    SAMPLE,
    Difference,
    Part,
    Parts,
    Position,
    Text,
    differences,
    is_same,
    parts_of_files,
    repeated,
    sample_step,
    sampled,
    shown,
    text_of,
)
from swarm.core.float_tolerance import Rounding
from swarm.formats.machine_code import origins_of

__all__ = [
    "ELEMENTS_MAX",
    "FIELDS_MAX",
    "PARTS_MAX",
    "SAMPLE",
    "Difference",
    "Part",
    "Parts",
    "Position",
    "Rounding",
    "Text",
    "differences",
    "is_same",
    "origins_of",
    "parts_of_files",
    "repeated",
    "sample_step",
    "sampled",
    "shown",
    "text_of",
]
