"""Takes the page's uploads and orders, and keeps its runs."""

from __future__ import annotations

import itertools
import re
import shutil
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, final

import trio

from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.http import HttpError, field
from swarm.cli.dashboard.runs import Order, Run
from swarm.client.node_rows import is_present
from swarm.client.specs.sendable import checked_text
from swarm.registry.records import check_id

ENDED_RUNS_MAX: Final = 20
STOP_TIMEOUT_S: Final = 5.0
_UPLOAD: Final = re.compile(r"[0-9a-f]{8,64}")


@final
class Deployer:
    """Starts runs.

    Args:
        feed: the mesh.
        folder: holds uploads until they are copied.

    Attributes:
        runs: by number, oldest first; replaced as a whole, because threads read it.
    """

    def __init__(self, feed: Feed, folder: Path) -> None:
        self.runs: dict[int, Run] = {}
        self._feed = feed
        self._folder = folder
        self._numbers = itertools.count(1)

    async def receive(self, upload: str, name: str, next_piece: Callable[[], Awaitable[bytes]]) -> None:
        """Write one file of an upload, which the page has named; a failure discards the whole upload.

        Raises:
            HttpError: the name is no relative path, or the file cannot be written.
        """
        root, parts = self._upload_folder(upload), name.split("/")
        if any([part in ("", ".", "..") or "\0" in part or Path(part).name != part for part in parts]):
            raise HttpError(400, f"{name!r:.200} is not a relative path of a file")
        path = trio.Path(root.joinpath(*parts))
        try:
            await path.parent.mkdir(parents=True, exist_ok=True)
            async with await path.open("wb") as file:
                if piece := await next_piece():
                    # Browsers do not tell a file's mode, and a dropped program is meant to be run.
                    await path.chmod(0o755 if piece.startswith((b"#!", b"\x7fELF")) else 0o644)
                while piece:
                    await file.write(piece)
                    piece = await next_piece()
        except BaseException as error:
            shutil.rmtree(root, ignore_errors=True)
            if isinstance(error, OSError):
                why = f"the dashboard cannot keep {name!r:.200}: {error.strerror}"
                raise HttpError(507, f"{why}; TMPDIR chooses where it keeps uploads") from None
            raise

    def start(self, fields: dict[str, Any]) -> Run:
        """Start a run; `fields` has ``nodes`` (ids), ``upload`` and the other attributes of `Order`.

        Raises:
            HttpError, SwarmError: the order is faulty; its upload is discarded.
        """
        upload = field(fields, "upload", "")
        files = self._upload_folder(upload) if upload else None
        try:
            order = self._order(fields, files)
        except BaseException:
            if files is not None:
                shutil.rmtree(files, ignore_errors=True)
            raise
        run = Run(next(self._numbers), order, self._feed)
        ended = [number for number, one in self.runs.items() if not one.is_going()]
        kept = {number: one for number, one in self.runs.items() if number not in ended[:-ENDED_RUNS_MAX]}
        self.runs = {**kept, run.number: run}
        return run

    def stop(self, fields: dict[str, Any]) -> None:
        """Stop the run ``run`` on the node ``node``, or on all."""
        if (run := self.runs.get(field(fields, "run", 0))) is not None:
            run.stop(field(fields, "node", ""))

    def dismiss(self, fields: dict[str, Any]) -> None:
        """Forget the run ``run``, if it has ended."""
        gone = field(fields, "run", 0)
        self.runs = {number: run for number, run in self.runs.items() if number != gone or run.is_going()}

    def close(self) -> None:
        """Stop all runs, and wait a little for that."""
        for run in self.runs.values():
            run.stop()
        until = time.monotonic() + STOP_TIMEOUT_S
        for run in self.runs.values():
            run.thread.join(max(0.0, until - time.monotonic()))

    def _upload_folder(self, upload: str) -> Path:
        if not _UPLOAD.fullmatch(upload):
            raise HttpError(400, f"an upload is named by 8 to 64 hexadecimal digits, not {upload!r:.100}")
        return self._folder / upload

    def _order(self, fields: dict[str, Any], files: Path | None) -> Order:
        wanted = field(fields, "nodes", [])
        nodes = [row for row in self._feed.view.nodes if row["id"] in wanted and is_present(row)]
        if not wanted:
            raise HttpError(400, "choose at least one node")
        if len(nodes) != len(wanted):
            raise HttpError(409, "a chosen node is no longer alive")
        directory, service, command = [
            checked_text(field(fields, name, ""), f"the {name}").strip()
            for name in ("directory", "service", "command")
        ]
        if files is not None and not files.is_dir():
            raise HttpError(409, "the uploaded files are gone; add them again")
        if not (files or service or command):
            raise HttpError(400, "add files or type a command")
        overwrite = field(fields, "overwrite", False)
        return Order(nodes, files, directory, overwrite, service and check_id(service), command)
