"""Delivering the results of a job: each is fetched once, then saved, printed or kept for JSON."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.cli.jobs.follow import ASK_TIMEOUT_S
from swarm.cli.jobs.job_results import CREATED, STDOUT, VALUE, Result, shown
from swarm.cli.jobs.result_files import ResultFolder, save_flat, writing_into
from swarm.cli.jobs.terminal import write_stream
from swarm.cli.shared import complain

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


@dataclass
class Delivery:
    """Where the results of a job go.

    Attributes:
        save, output: the directories of ``--save`` and ``-o``.
        as_json: values are collected in `values`, and nothing is printed.
        is_quiet: nothing is printed.
        submitted: index -> the key and the output names of the tasks that this command submitted.
        printed: indexes of the tasks whose standard output is printed already.
        values: for JSON, each result with its value.
        lost: how many tasks had results that could not be fetched.
    """

    save: Path | None
    output: Path | None
    as_json: bool
    is_quiet: bool = False
    submitted: Mapping[int, tuple[str, tuple[str, ...]]] = field(default_factory=dict)
    printed: set[int] = field(default_factory=set)
    values: list[list[tuple[Result, object]]] = field(default_factory=list)
    lost: int = 0

    def prepare(self) -> None:
        """Make the directories, so that a wrong one is refused before the job runs; raises StorageError."""
        for folder, option in ((self.save, "--save"), (self.output, "-o")):
            if folder is not None:
                with writing_into(folder, option):
                    pass

    def deliver(self, opened: Mesh, tasks: list[list[Result]]) -> None:
        """Fetch, save and print results. One that the mesh has lost is reported, and the others go on.

        Raises:
            SwarmError: a directory cannot be written, or no node answers any more.
        """
        from swarm.client.errors import Refused

        folder = None if self.save is None else ResultFolder(self.save)
        is_saved = self.save is not None or self.output is not None
        for listed in tasks:
            is_printed = not (self.as_json or self.is_quiet or listed[0].order in self.printed)
            try:
                results = [
                    one.fetched(opened)
                    if is_saved or self.as_json or (is_printed and one.role in (STDOUT, VALUE))
                    else one
                    for one in listed
                ]
            except Refused as error:
                self.lost += 1
                complain(f"cannot fetch the results of task {listed[0].name!r}: {error}")
                continue
            if folder is not None:
                folder.save(results)
            if self.output is not None:
                for result in results:
                    save_flat(result, self._flat_name(result), self.output)
            if self.as_json:
                self.values.append([(result, result.value()) for result in results])
            if is_printed:
                try:
                    write_stream(1, shown(results, len(self.submitted) == 1, not is_saved))
                except BrokenPipeError:
                    if not is_saved:
                        raise
                    self.is_quiet = True  # `| head` has seen enough, but the files are still wanted

    def report_fetched(self, opened: Mesh, tasks: list[list[Result]]) -> None:
        """Tell the mesh if these, all results of an ended job, are saved: a full store may then drop them."""
        from swarm.core.errors import SwarmError

        if (self.save or self.output) and not self.lost:
            for job in {results[0].job for results in tasks}:
                with contextlib.suppress(SwarmError, TimeoutError):  # they merely stay for longer
                    opened.call("fetched", {"job": job}, ASK_TIMEOUT_S)

    def values_by_task(self) -> dict[str, object]:
        """Return the collected values by task; those of a task with several outputs by their names.

        Of a workflow task that another command submitted, only the last output: that is the released JSON of
        `attach` and `retry`.
        """
        found: dict[str, object] = {}
        for pairs in self.values:
            first = pairs[0][0]
            key, names = self.submitted.get(first.task, (first.name, ()))
            named = {names[one.output] if names else one.key(): value for one, value in pairs}
            is_named = len(pairs) > 1 and (bool(names) or pairs[-1][0].role == CREATED)
            found[key] = named if is_named else pairs[-1][1]
        return found

    def _flat_name(self, result: Result) -> str:
        key, names = self.submitted.get(result.task, (result.name, ()))
        return f"{key}-{names[result.output]}" if len(names) > 1 else key
