"""Keeping the tables that a real Spark writes whole, although the nodes may share no folder.

An executor writes its parts to the driver's path on its own disk, and the driver marks the table with
``_SUCCESS`` without missing them. Hadoop logs where each task has saved its output, so this can be found out.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, final

from swarm.core.errors import SwarmError
from swarm.tools.agents import NodeLost, Stream
from swarm.tools.allocation import Allocation

LOG_SETTING: Final = "spark.swarm.commitLog"
"""Names the run's log in each node's temporary folder."""
_SAVED: Final = re.compile(
    r"Saved output of task '\w+' to file:(.*?)(?:/\.spark-staging-.*|/_temporary/.*)?$", re.MULTILINE
)
_OF_TABLE: Final = re.compile(r"\.?(part-\d{5}.*|part-[rm]-\d{5}.*|_SUCCESS(\.crc)?)")


def logging_of_commits(log: str) -> str:
    """In an agent: return the lines of log4j2.properties that fill the log."""
    return f"""appender.commits.type = File
appender.commits.name = commits
appender.commits.fileName = {Path(tempfile.gettempdir(), log)}
appender.commits.layout.type = PatternLayout
appender.commits.layout.charset = UTF-8
appender.commits.layout.pattern = %m%n
logger.commits.name = org.apache.hadoop.mapreduce.lib.output.FileOutputCommitter
logger.commits.level = info
logger.commits.additivity = false
logger.commits.appenderRef.commits.ref = commits
logger.commits.appenderRef.console.ref = console
logger.commits.appenderRef.console.level = warn
"""


@final
class Tables:
    """The tables of one run. Make it before Spark starts.

    Attributes:
        withdrawn: the folders of those that are not returned.
    """

    def __init__(self, allocation: Allocation, log: str, say: Callable[[str], object]) -> None:
        self._log, self._say = log, say
        self._head, *self._others = allocation.members
        self._sent: dict[str, int] = self._head.agent.open(_files_here).result()
        self.withdrawn: Final[list[str]] = []

    def withdraw_incomplete(self) -> str:
        """After Spark has stopped: withdraw the tables of which the head lacks parts, and say why, or "".

        Raises:
            NodeLost: the head is lost.
        """
        head, reason = self._head.agent, ""
        for member in self._others:
            try:
                written = member.agent.open(_written, self._log).result()
            except SwarmError as error:  # nobody knows which parts it had
                if doubtful := head.open(_withdraw_new, self._sent).result():
                    self.withdrawn.extend(doubtful)
                    reason = reason or f"{error}; {', '.join(doubtful)} may lack parts and is not returned"
                continue
            for table, shown in head.open(_withdraw_lacking, written).result():
                self.withdrawn.append(shown)
                with contextlib.suppress(NodeLost):  # fetching says so
                    member.agent.open(_remove_drafts, table).result()
                reason = reason or (
                    f"the table {shown} is incomplete and was withdrawn, because {member.site.node['name']} "
                    f"wrote its parts to its own disk. Run on one node with `--jvm --on "
                    f"{self._head.site.node['name']}`, or write to storage that all nodes share"
                )
        return reason

    @contextlib.contextmanager
    def naming_stray_parts(self) -> Iterator[None]:
        """After a block has brought the files back, name the parts that do not belong to their new table."""
        now: dict[str, int] = {}
        with contextlib.suppress(NodeLost):  # the block says so
            now = self._head.agent.open(_files_here).result()
        yield
        for mark in _new_marks(now, self._sent):
            for path in _table_files(mark.parent):
                if (name := path.as_posix()) not in now:
                    self._say(
                        f"{name} is no part of the table that Spark wrote; remove it before reading that"
                    )


def _table_files(folder: Path) -> Iterator[Path]:
    for parent, _, names in os.walk(folder):
        yield from [Path(parent, name) for name in names if _OF_TABLE.fullmatch(name)]


def _files_here(_stream: Stream | None) -> dict[str, int]:
    """Return when each file of a table in the copy of the client's folder was written."""
    return {path.as_posix(): path.lstat().st_mtime_ns for path in _table_files(Path())}


def _new_marks(now: dict[str, int], sent: dict[str, int]) -> list[Path]:
    """Return the files `_SUCCESS` that were written since the folder was sent."""
    changed = [Path(name) for name, written in now.items() if written != sent.get(name)]
    return [path for path in changed if path.name == "_SUCCESS"]


def _written(_stream: Stream, log: str) -> dict[str, list[str]]:
    """Return the files that this node has in each table to which its tasks have written."""
    path = Path(tempfile.gettempdir(), log)
    tables = set(_SAVED.findall(path.read_text("utf-8", "replace") if path.exists() else ""))
    return {table: list(map(str, _table_files(Path(table)))) for table in sorted(tables)}


def _withdraw_lacking(_stream: Stream, written: dict[str, list[str]]) -> list[tuple[str, str]]:
    lacking = [table for table, files in written.items() if not all(map(os.path.lexists, files))]
    return [(table, _withdraw(Path(table))) for table in lacking]


def _withdraw_new(_stream: Stream, sent: dict[str, int]) -> list[str]:
    return [_withdraw(mark.absolute().parent) for mark in _new_marks(_files_here(None), sent)]


def _withdraw(table: Path) -> str:
    """Remove a table from the copy of the client's folder; one that is elsewhere only loses its mark."""
    if not table.is_relative_to(Path.cwd()):
        (table / "_SUCCESS").unlink(missing_ok=True)
        return str(table)
    for path in list(_table_files(table)):
        path.unlink()
    for folder, _, _ in os.walk(table, topdown=False) if table != Path.cwd() else ():
        with contextlib.suppress(OSError):
            Path(folder).rmdir()
    return table.relative_to(Path.cwd()).as_posix()


def _remove_drafts(_stream: Stream, table: str) -> None:
    shutil.rmtree(Path(table, "_temporary"), ignore_errors=True)
    with contextlib.suppress(OSError):
        Path(table).rmdir()
