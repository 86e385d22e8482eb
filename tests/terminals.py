"""Running a program on a pseudo-terminal, and what that terminal shows in the end."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import select
import subprocess
import termios
import time

from tests.mesh_processes import COMMAND_TIMEOUT_S, clean_environment


def on_terminal(words, folder, home, on_text=lambda _text: None, stdout=None):
    """Return the exit code of a program and all that it wrote; `on_text` gets all so far after each read."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (40, 120))
    environment = clean_environment(SWARM_HOME=str(home), TERM="xterm")
    streams = {"stdin": theirs, "stdout": stdout or theirs, "stderr": theirs}
    written, give_up_at = b"", time.monotonic() + COMMAND_TIMEOUT_S
    with subprocess.Popen(words, cwd=folder, env=environment, **streams) as process:
        os.close(theirs)
        try:
            with contextlib.suppress(OSError):  # how Linux says that the other end is closed
                while True:
                    left_s = give_up_at - time.monotonic()
                    assert left_s > 0, written[-2000:]
                    if not select.select([ours], [], [], left_s)[0]:
                        continue
                    if not (data := os.read(ours, 65536)):
                        break
                    written += data
                    on_text(written.decode(errors="replace"))
            return process.wait(), written.decode()
        finally:
            process.kill()
            os.close(ours)


def screen(written):
    """Return the lines that stay on a terminal, which obeys "cursor up" and "erase the line"."""
    lines, row = [""], 0
    for piece in re.split(r"(\n|\x1b\[[0-9;?]*[A-Za-z])", written.replace("\r", "")):
        if piece == "\n":
            row += 1
            lines += [""] * (row == len(lines))
        elif piece == "\x1b[1A":
            row -= 1
        elif piece == "\x1b[2K":
            lines[row] = ""
        elif not piece.startswith("\x1b"):
            lines[row] += piece
    return "\n".join(lines).rstrip("\n").split("\n")
