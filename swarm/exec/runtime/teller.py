"""Sends the node what the task in progress tells: its progress, its notes and the items of its generator."""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable
from typing import Final

from swarm.exec.ipc.outbox import OUTPUT_DELAY_S, Outbox
from swarm.wire.executor_frames import (
    BESIDE,
    GRACE,
    HIBERNATE,
    OUTPUT,
    PRINTED_SIZE_MAX,
    pack_executor_frame,
)
from swarm.wire.live import (
    NOTES_SIZE_MAX,
    PIECE_SIZE_MAX,
    STREAM_ITEMS,
    STREAM_NOTES,
    STREAM_PROGRESS,
    STREAM_SCRIPT,
    pack_item,
    pack_progress,
)

PROGRESS_INTERVAL_S: Final = 0.3
"""Between two words of a task about its progress; what comes sooner is replaced by what comes last."""

ITEM_DELAY_S: Final = 0.005
"""How long an item waits for others when one has just left."""

ITEMS_ROW_MAX: Final = PIECE_SIZE_MAX + 1000
"""Bytes of items that leave as one row."""

WAITING_REST_BYTES: Final = 64 * 1024 * 1024
"""A machine with less memory available takes no further waiting task."""


class Teller:
    """Sends what the task in progress tells.

    Args:
        outbox: of this executor.

    Attributes:
        notes: what the task in progress noted.
    """

    def __init__(self, outbox: Outbox) -> None:
        self.notes: Final[list[str]] = []
        self._noted_bytes = 0
        self._outbox = outbox
        self._pid = os.getpid()
        self._told_script = (0, 0)  # an attempt, and its bytes
        self._beside = 0
        self._waiting = b""
        self._told_at = 0.0
        self._items: list[bytes] = []
        self._items_bytes = 0
        self._items_at = 0.0
        self._gathering = threading.RLock()
        self._relay: Callable[[bool], None] | None = None
        outbox.add_stream(self)

    def finish(self) -> None:
        """Tell what waits, because the task has ended."""
        if relay := self._relay:
            self._relay = None
            relay(True)
        if self._waiting or self._items:
            self._told_at = 0.0
            self.push()
        self.notes.clear()
        self._noted_bytes = 0

    def keep_relaying(self, relay: Callable[[bool], None]) -> None:
        """Call a function a few times a second while the task runs, and with True when it has ended."""
        self._relay = relay
        self._outbox.flush_within(PROGRESS_INTERVAL_S)

    def tell_note(self, text: str) -> None:
        """Tell a line that the task notes, while there is room for more."""
        if os.getpid() != self._pid:
            return
        data = f"{text}\n".encode("utf-8", "replace")
        if self._noted_bytes + len(data) > NOTES_SIZE_MAX:
            return
        self._noted_bytes += len(data)
        self.notes.append(text)
        self._put(STREAM_NOTES, data)
        self._outbox.flush_within(OUTPUT_DELAY_S)

    def tell_script(self, data: bytes, is_optional: bool = False) -> bool:
        """Send a row of `STREAM_SCRIPT`, and return whether that was possible."""
        handle, size = self._told_script
        size = len(data) + (size if handle == self._outbox.handle else 0)
        if not self.is_own() or (
            is_optional and (len(data) > PIECE_SIZE_MAX or size > PRINTED_SIZE_MAX // 2)
        ):
            return False
        self._told_script = self._outbox.handle, size
        self._put(STREAM_SCRIPT, data)
        self._outbox.flush_within(OUTPUT_DELAY_S)
        return True

    def flush_output(self) -> int:
        """Do what `progress_reporting.flush_output` says."""
        if (self._outbox.due < math.inf or not self._outbox.is_empty()) and self.is_own():
            self._outbox.flush_streams()
        return self._outbox.printed_bytes

    def is_own(self) -> bool:
        """Return whether this is the process in which it was made."""
        return os.getpid() == self._pid

    def tell_frame(self, kind: int, fields: list[object]) -> None:
        """Send a frame about the task in progress, at once."""
        self._outbox.put(pack_executor_frame([kind, self._outbox.handle, *fields]))
        self._outbox.flush()

    def tell_stdout(self, offset: int, data: bytes) -> None:
        """Do what `progress_reporting.tell_stdout` says."""
        self._outbox.say_at(offset, data)
        self._outbox.flush()

    def tell_grace(self, is_wanted: bool) -> None:
        """Do what `progress_reporting.tell_grace` says, at once and after all that was printed."""
        self._outbox.flush_streams()
        self._outbox.put(pack_executor_frame([GRACE, int(is_wanted)]))
        self._outbox.flush()

    def tell_hibernation(self, fields: list[object]) -> None:
        """Do what `progress_reporting.tell_hibernation` says, at once and after all that was printed."""
        self._outbox.flush_streams()
        self._outbox.put(pack_executor_frame([HIBERNATE, self._outbox.handle, *fields]))
        self._outbox.flush()

    def tell_beside(self, is_optional: bool = False) -> None:
        """Tell once that the task in progress waits for others, at once."""
        handle = self._outbox.handle
        if handle != self._beside and os.getpid() == self._pid:
            # Clients on Windows import this module, and that one needs POSIX.
            from swarm.exec.isolation.usage import available_memory_bytes, container_rest_bytes

            self._beside = 0 if is_optional else handle
            rests = (available_memory_bytes(), container_rest_bytes())
            is_short = any([0 <= rest < WAITING_REST_BYTES for rest in rests])
            self._outbox.put(pack_executor_frame([BESIDE, handle, is_short, is_optional]))
            self._outbox.flush()

    def tell_progress(self, fraction: float, text: str) -> None:
        """Tell how far the task is, soon."""
        if os.getpid() != self._pid:
            return
        self._waiting = pack_progress(fraction, text)
        self.push()

    def tell_item(self, number: int, encoding: int, data: bytes) -> None:
        """Tell an item of the task's generator: at once, or with those that follow at the same moment."""
        for piece in pack_item(number, encoding, data) if self._outbox.is_owner else ():
            with self._gathering:
                if self._items_bytes + len(piece) > ITEMS_ROW_MAX:
                    self._push_items()
                self._items.append(piece)
                self._items_bytes += len(piece)
        if time.monotonic() - self._items_at >= ITEM_DELAY_S:
            self._push_items()
            self._outbox.flush()
        else:
            self._outbox.flush_within(ITEM_DELAY_S)

    def push(self) -> None:
        """Send what waits, if it may leave already; the outbox calls this whenever it is emptied."""
        if relay := self._relay:
            relay(False)
            self._outbox.flush_within(PROGRESS_INTERVAL_S)
        self._push_items()
        if not self._waiting:
            return
        left_s = self._told_at + PROGRESS_INTERVAL_S - time.monotonic()
        if left_s > 0:
            self._outbox.flush_within(left_s)
            return
        self._told_at = time.monotonic()
        data, self._waiting = self._waiting, b""
        self._put(STREAM_PROGRESS, data)
        self._outbox.flush_within(ITEM_DELAY_S)

    def _push_items(self) -> None:
        with self._gathering:
            if self._items:
                self._items_at = time.monotonic()
                self._put(STREAM_ITEMS, b"".join(self._items))
                self._items.clear()
                self._items_bytes = 0

    def _put(self, stream: int, data: bytes) -> None:
        self._outbox.put(pack_executor_frame([OUTPUT, self._outbox.handle, stream, data]))
