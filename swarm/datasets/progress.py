"""How far the stages of an action are."""

from __future__ import annotations

import dataclasses
import threading
from typing import final


@final
@dataclasses.dataclass
class StageProgress:
    """The tasks of one stage that the action of a `thread` has waited for: `done` and `failed` of `total`."""

    number: int
    name: str
    total: int
    done: int = 0
    failed: int = 0
    thread: int = dataclasses.field(default_factory=threading.get_ident)
