"""A status line for long pools, in the last row of the terminal or in the cell of a notebook.

Workers write to the terminal directly, so a line at the cursor would mix with their output. As in apt, the
last row is taken out of the scrolling region instead. Windows shows the text in the title of the console.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from typing import Any, Final, final

from swarm.pools.snapshot.shell import is_kernel
from swarm.state.cells import current_shell

_SAVE: Final = "\x1b7"
_RESTORE: Final = "\x1b8"
_RELEASE: Final = f"{_SAVE}\x1b[r\x1b[9999;1H\x1b[2K{_RESTORE}"
_MAKE_ROOM: Final = f"{_SAVE}\x1b[r{_RESTORE}\x1bD\x1b[A"
"""Scrolls by one line if the cursor is in the last row, and keeps its column."""
_CLEANER: Final = 'exec 3<&0; (read -r line <&3 || printf %s "$1") &'
"""Releases the row if the program dies. It is no child of the program, which may wait for all of those."""
_ROWS_MIN: Final = 4
_SUSPENDED_S: Final = 3.0

_lock: Final = threading.RLock()
_shown: Final[list[_Display]] = []
_in_cell: Final[dict[int, Any]] = {}
"""The handle of the line in a notebook, by the number of its cell."""
_visible: Final[set[Any]] = set()


def show_progress(done: int, total: int | None, left_s: float | None, nodes: list[str]) -> None:
    """Show the calls done, the seconds left and the helping nodes, on a terminal or in a notebook."""
    if os.environ.get("SWARM_PROGRESS") == "0":
        return
    if is_kernel():
        _draw_in_cell(_status(done, total, left_s, nodes))
        return
    with _lock, contextlib.suppress(OSError):
        if not (os.isatty(2) and _Display.is_available()):
            hide_progress()
            return
        if not _shown:
            _shown.append(_Display())
        _shown[0].draw(_status(done, total, left_s, nodes))


def hide_progress() -> None:
    """Remove the status line, if there is one."""
    for handle in list(_visible):
        _visible.discard(handle)
        handle.update({"text/plain": ""}, raw=True)
    with _lock, contextlib.suppress(OSError):
        if _shown:
            _shown.pop().remove()


def _draw_in_cell(text: str) -> None:
    cell, content = current_shell().execution_count, {"text/plain": text}
    if handle := _in_cell.get(cell):
        handle.update(content, raw=True)
    else:
        hide_progress()
        _in_cell.clear()
        handle = _in_cell[cell] = sys.modules["IPython.display"].display(content, raw=True, display_id=True)
    _visible.add(handle)


def _status(done: int, total: int | None, left_s: float | None, nodes: list[str]) -> str:
    text = f"swarm: {done:,} calls done" if total is None else f"swarm: {done:,} of {total:,} calls done"
    if total is not None and left_s is not None and 0 <= left_s < 1e9:
        unit, size_s = ("s", 1) if left_s < 100 else ("min", 60) if left_s < 3 * 3600 else ("h", 3600)
        text += f", about {max(1, round(left_s / size_s))} {unit} left"
    text += f"; helped by {', '.join(nodes)}" if nodes else "; on this computer"
    return "".join([one if one.isprintable() else "?" for one in text])


if sys.platform == "win32":
    import ctypes

    @final
    class _Display:
        """The title of the console."""

        def __init__(self) -> None:
            self._before = ctypes.create_unicode_buffer(1024)
            ctypes.windll.kernel32.GetConsoleTitleW(self._before, len(self._before))

        @staticmethod
        def is_available() -> bool:
            return True

        def draw(self, text: str) -> None:
            ctypes.windll.kernel32.SetConsoleTitleW(text)

        def remove(self) -> None:
            self.draw(self._before.value)

else:

    @final
    class _Display:
        """The last row of the terminal."""

        def __init__(self) -> None:
            import subprocess

            self._terminal = os.dup(2)
            self._reader, self._writer = os.pipe()
            self._size: os.terminal_size | None = None
            self._drawn_s = 0.0
            try:
                subprocess.call(  # noqa: S602 - a constant script
                    [_CLEANER, "sh", _RELEASE],
                    shell=True,
                    stdin=self._reader,
                    stdout=self._terminal,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,
                )
            except OSError:
                self.close()
                raise

        @staticmethod
        def is_available() -> bool:
            """Return whether the program is in the foreground, and no pager or editor has the screen."""
            import termios

            if os.environ.get("TERM") == "dumb" or os.get_terminal_size(2).lines < _ROWS_MIN:
                return False
            with contextlib.suppress(OSError):  # only a controlling terminal has a foreground
                if os.tcgetpgrp(2) != os.getpgrp():
                    return False
            try:
                return bool(termios.tcgetattr(2)[3] & termios.ICANON)
            except termios.error:
                return False

        def draw(self, text: str) -> None:
            size, now = os.get_terminal_size(self._terminal), time.monotonic()
            before = "\x1b[J" if self._size not in (None, size) else ""  # resizing moves the old line
            if size != self._size or now - self._drawn_s > _SUSPENDED_S:
                before += _MAKE_ROOM
            self._size, self._drawn_s = size, now
            text = text if len(text) < size.columns else f"{text[: max(0, size.columns - 4)]}..."
            # Wrapping is off meanwhile, since a name may have wide characters.
            row = f"\x1b[{size.lines};1H\x1b[0m\x1b[2K\x1b[?7l{text}\x1b[?7h"
            os.write(self._terminal, f"{before}{_SAVE}\x1b[1;{size.lines - 1}r{row}{_RESTORE}".encode())

        def remove(self) -> None:
            try:
                os.write(self._terminal, _RELEASE.encode())
                os.write(self._writer, b"\n")
            finally:
                self.close()

        def close(self) -> None:
            for descriptor in (self._terminal, self._reader, self._writer):
                os.close(descriptor)

    def _unlock() -> None:
        # The fork may have begun before this module was loaded, and then has not taken the lock.
        with contextlib.suppress(RuntimeError):
            _lock.release()

    def _forget_in_child() -> None:
        _unlock()
        if _shown:
            _shown.pop().close()  # or the cleaner would wait for this process too

    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=_lock.acquire, after_in_parent=_unlock, after_in_child=_forget_in_child)
