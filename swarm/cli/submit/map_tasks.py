"""The tasks of `swarm map`: each has its command, its items, and what else the command names."""

from __future__ import annotations

import functools
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

import click

from swarm.cli.jobs.retrying.submissions import running_update
from swarm.cli.shared import complain
from swarm.cli.submit.arguments import MapArguments
from swarm.cli.submit.input_files import (
    SMALL_BYTES_MAX,
    shared_inputs,
    use_workspace,
    workspace_for,
    writable_among,
)
from swarm.cli.submit.launch import Kept, Work
from swarm.cli.submit.map_files import NamedFiles
from swarm.cli.submit.map_folders import NamedFolders
from swarm.cli.submit.map_items import CACHED_MAX, ShortenedPaths, task_names
from swarm.exec.placeholders.template import Item, Row, Template
from swarm.trees.walk import absolute, is_in_any, listed

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.tasks import Program
    from swarm.workspace.project import Workspace

BUNDLE_TASKS: Final = 500
RECORDED_TASKS_MAX: Final = 20_000
"""The leader keeps a few hundred bytes in memory for the record of each."""
_HINT: Final = "tasks get only the files that the command names; with --workspace they see the whole folder"


@final
class MapTasks:
    """Builds the job of a map.

    Args:
        template: the command.
        rows: the items of each task.
        options: what each task asks for.
        args: the options of the command line.
        has_columns: the rows come from a table or from ``:::``.
    """

    def __init__(
        self,
        template: Template,
        rows: Sequence[Row],
        options: dict[str, Any],
        args: MapArguments,
        has_columns: bool,
    ) -> None:
        from swarm.client.specs.local_inputs import read_input
        from swarm.trees.privacy import is_home
        from swarm.trees.selection import Selection

        self._template = template
        self._rows = rows
        self._options = options
        self._args = args
        self._read = functools.lru_cache(CACHED_MAX)(read_input)  # combinations repeat their files
        self._selection = Selection()
        self._is_plain = not (args.working_dir or args.workspace)
        has_values = args.are_files is not False
        self._files = NamedFiles(template, self._selection, has_values, args.idempotency_key)
        self._workspace: Workspace | None = None
        shared: Sequence[Path] = args.shared
        if args.workspace:
            self._workspace, shared = workspace_for(self._files.words_to_scan(rows), args, args.in_place)
        self._shared = shared_inputs(shared, template.words, self._workspace)
        self._writable = writable_among(self._shared, template.words[0]) if self._workspace else []
        results = [folder for folder in (args.save, args.output) if folder is not None]
        is_guessed = self._is_plain and not args.verbatim
        self._folders = NamedFolders(
            template,
            self._shared,
            args.out_dir,
            results,
            is_guessed,
            has_columns and has_values,
            self._selection.may_send,
        )
        self._others: dict[str, list[Item]] = {}
        if self._workspace is not None:
            self._scan(self._workspace)
        # Tasks that cannot fetch a file get it as an input.
        self._sends_named = self._is_plain or bool(
            self._workspace and (self._workspace.is_detached or is_home(Path.cwd()))
        )
        use_workspace(self._workspace, options)
        if self._is_plain:
            self._files.add_scripts(rows)
            if self._selection.files:
                options["environment"] = self._selection.environment(options.get("environment"))

    def _scan(self, workspace: Workspace) -> None:
        if self._args.are_files is not False:
            values = (item.text for row in self._rows for item in row if not item.origin)
            workspace.include_arguments(text for text in values if "/" in text)
        workspace.scan(self._files.words_to_scan(self._rows), self._args.env, list(self._shared))
        workspace.note_inputs([item.place for row in self._rows for item in row if item.origin])
        for number, row in enumerate(self._rows, 1) if workspace.is_detached else ():
            workspace.note_inputs([item.place for item in self._files.of_task(row, number)])

    def work(self) -> Work:
        """Return what is submitted."""
        words = self._template.words
        return Work(
            f"map {Path(words[0]).name}",
            self._fill,
            "fail" if self._args.fail_fast else "continue",
            is_map=True,
            hint=_HINT if self._is_plain else "",
            folders=self._folders.returned,
            outputs=lambda: self._files.outputs | {f"{folder}/" for folder in self._args.out_dir},
            was_sent=self._was_sent,
            workspace=self._workspace,
            words=words,
            origins=(self._rows[0][0].origin or Path(),),
            on_stdout=ShortenedPaths(self._rows, any(["//}" in word for word in words])).check,
        )

    def _fill(self, job: ClientJob) -> Kept:
        from swarm.client.packages.status import status
        from swarm.client.progress import is_wanted

        added = job.table.bare
        # The runs of a quorum have to give equal outputs.
        has_records = len(self._rows) <= RECORDED_TASKS_MAX and not self._args.quorum
        has_records &= job.builder.mesh_level() > 0

        def progress() -> str:
            is_shown = added and is_wanted()  # the first task may show the progress of its packages
            return f"reading inputs: {len(added):,} of {len(self._rows):,} tasks" if is_shown else ""

        with status(progress):
            for number, (name, row) in enumerate(zip(task_names(self._rows), self._rows, strict=True), 1):
                built = self._program(name, row, number)
                built.has_record = has_records
                job.table.leave_bare(job.builder.add_task(built))
                if number % BUNDLE_TASKS == 0 or number == len(self._rows):
                    job.builder.bundle()
        for name in [name for name in self._selection.withheld if _is_in(name, self._shared)]:
            del self._selection.withheld[name]
        for line in self._selection.report():
            complain(line)
        if self._files.private:
            complain(f"also sending {listed(self._files.private)} (private); --no-files takes values as text")
        return {}

    def _program(self, name: str, row: Row, number: int) -> Program:
        from swarm.client.specs.program_orders import CREATED
        from swarm.client.specs.tasks import program

        argv, more, empty = self._folders.prepare(row, number)
        places = {*self._shared, *[item.place for item in (*row, *more) if item.origin]}
        named = self._files.of_task(row, number) if self._sends_named else []
        if self._workspace:
            named = [item for item in named if item.place not in self._workspace.selection.files]
            empty = [folder for folder in empty if not Path(folder).is_dir()]
        state = Path(self._args.checkpoint or "").as_posix()  # each task begins without one
        more += [item for item in named if not _is_in(item.place, places) and item.place != state]
        if more:
            self._others[name] = more
        files = {item.place: item.file for item in (*row, *more) if item.origin}
        if running_update():
            files = {place: path for place, path in files.items() if path.exists()}
        own = {place: self._read(path) for place, path in files.items()}
        for place in [place for place in own if self._shared.get(place, own[place]).key != own[place].key]:
            raise click.UsageError(f"an input and a --with file are both called {place!r}")
        # A model or an index that all tasks name is not copied for each.
        large = {
            place for place in own.keys() & self._files.constants if own[place].size > SMALL_BYTES_MAX
        } - places
        built = program(
            argv,
            inputs={**{folder: {} for folder in empty}, **self._shared, **own},  # later, they'd lock files
            outputs={"files": CREATED},
            write=[place for place in own if place not in large] + self._writable,
            checkpoint=self._args.checkpoint,
            name=name,
            **self._options,
        )
        if not self._args.idempotency_key:  # else touching a file would make it another job
            built.times = {place: path.stat().st_mtime_ns for place, path in files.items()}
        return built

    @functools.cached_property
    def _positions(self) -> dict[str, int]:
        return {name: position for position, name in enumerate(task_names(self._rows))}

    def _was_sent(self, task: str, name: str, path: Path) -> bool:
        return path.exists() and any(
            item.file / Path(name).relative_to(item.place) == absolute(path)
            for item in (*self._rows[self._positions[task]], *self._others.get(task, ()))
            if item.origin and Path(name).is_relative_to(item.place)
        )


def _is_in(name: str, places: Collection[str]) -> bool:
    return name in places or is_in_any(name, places)
