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
    set_aside,
    shared_inputs,
    use_workspace,
    workspace_for,
    writable_among,
)
from swarm.cli.submit.launch import Kept, Work
from swarm.cli.submit.map_files import NamedFiles
from swarm.cli.submit.map_items import CACHED_MAX, task_names
from swarm.exec.placeholders.template import Item, Row, Template
from swarm.trees.walk import is_in_any, listed
from swarm.wire.levels import LEVEL_0_11

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.tasks import Program
    from swarm.workspace.project import Workspace

BUNDLE_TASKS: Final = 500
REUSABLE_TASKS_MAX: Final = 20_000
"""The leader keeps a few hundred bytes in memory for the dependencies of each, which reuse needs."""


@final
class MapTasks:
    """Builds the job of a map.

    Args:
        template: the command.
        rows: the items of each task.
        options: what each task asks for.
        args: the options of the command line.
    """

    def __init__(
        self, template: Template, rows: Sequence[Row], options: dict[str, Any], args: MapArguments
    ) -> None:
        from swarm.client.specs.local_inputs import read_input
        from swarm.exec.runtime.listing_order import MAP_VARIABLE

        self._template = template
        self._rows = rows
        self._options = options
        self._args = args
        # Combinations repeat their files.
        self._read = functools.lru_cache(CACHED_MAX)(lambda path: read_input(path, self._kept.get(path, ())))
        self._files = NamedFiles(template, args.are_files is not False, args.idempotency_key)
        self._workspace: Workspace | None = None
        shared: Sequence[Path] = args.shared
        if args.workspace:
            in_place = args.save is not None and args.save.resolve() == Path.cwd()
            self._workspace, shared = workspace_for(self._files.words_to_scan(rows), args, in_place)
        self._shared = shared_inputs(shared, template.words, self._workspace)
        self._writable = writable_among(self._shared, template.words[0]) if self._workspace else []
        self._is_partial = self._workspace is not None and self._workspace.is_partial
        self._included: set[Path] = set()
        if self._workspace is not None:
            self._include_outside(self._workspace)
        self._kept = self._secrets_of_folders()
        if self._workspace is not None:
            self._scan(self._workspace)
            environment = options.setdefault("environment", {})
            environment["env_vars"] = {**environment.get("env_vars", {}), MAP_VARIABLE: "1"}
        use_workspace(self._workspace, options)

    def _secrets_of_folders(self) -> dict[Path, set[str]]:
        """Return the names that the archive of each item goes without, if it is a folder."""
        items = {item.file: item for row in self._rows for item in row if item.origin}
        return {
            path: set_aside(path, item.place, self._shared, self._workspace)
            for path, item in items.items()
            if path not in self._included and path.is_dir()
        }

    def _include_outside(self, workspace: Workspace) -> None:
        from swarm.cli.submit.map_outside import include_items

        paths: list[Path] = []
        outside: list[Item] = []
        for number, row in enumerate(self._rows, 1):
            if items := [item for item in row if item.spelled and not self._is_in_project(item)]:
                outside += items
                paths += [*[item.file for item in items], *self._files.beside(row, number)]
        self._included = include_items(workspace, dict.fromkeys(paths), self._is_partial)
        for item in outside:
            if item.file not in self._included and item.origin != workspace.root:
                complain(
                    f"tasks get {item.spelled!r} and its like as {item.text!r} in this folder, since their "
                    "own folder cannot be sent; to keep the paths, move them into a smaller one"
                )
                return

    def _is_in_project(self, item: Item) -> bool:
        return bool(self._workspace and item.origin == self._workspace.root and not self._is_partial)

    def _as_given(self, item: Item) -> Item:
        """Return an item as its task gets it: by the user's own path, if that leads to it on a node too."""
        is_reached = not item.spelled or self._is_in_project(item) or item.file in self._included
        return item if is_reached else item._replace(spelled="")

    def _scan(self, workspace: Workspace) -> None:
        if self._args.are_files is not False:
            values = (item.text for row in self._rows for item in row if not item.origin)
            workspace.include_arguments(text for text in values if "/" in text)
        workspace.scan(self._files.words_to_scan(self._rows), self._args.env, list(self._shared))
        workspace.note_inputs([item.place for row in self._rows for item in row if item.origin])
        for number, row in enumerate(self._rows, 1) if workspace.is_detached else ():
            workspace.note_inputs([item.place for item in self._files.of_task(row, number)])
        for number, row in enumerate(self._rows, 1) if self._is_partial else ():
            workspace.add_files(self._files.folders_of_task(row, number), ".", {})

    def work(self) -> Work:
        """Return what is submitted."""
        from swarm.client.specs.environments import packed_environment

        words = self._template.words
        return Work(
            f"map {Path(words[0]).name}",
            self._fill,
            "fail" if self._args.fail_fast else "continue",
            is_map=True,
            environment=lambda: packed_environment(self._options.get("environment")),
            is_reusing=self._args.reuse,
            workspace=self._workspace,
            words=words,
        )

    def _fill(self, job: ClientJob) -> Kept:
        from swarm.client.packages.status import status
        from swarm.client.progress import is_wanted
        from swarm.client.specs.options import at_level

        added = job.table.bare
        with_level = functools.cache(lambda options: at_level(options, LEVEL_0_11))
        is_traced = bool(self._args.workspace or self._args.working_dir)
        # The runs of a quorum have to give equal outputs.
        is_reusable = is_traced and len(self._rows) <= REUSABLE_TASKS_MAX and not self._args.quorum

        def progress() -> str:
            is_shown = added and is_wanted()  # the first task may show the progress of its packages
            return f"reading inputs: {len(added):,} of {len(self._rows):,} tasks" if is_shown else ""

        with status(progress):
            for number, (name, row) in enumerate(zip(task_names(self._rows), self._rows, strict=True), 1):
                built = self._program(name, tuple(map(self._as_given, row)), number)
                built.is_recorded = is_traced
                built.is_reusable = is_reusable
                if is_traced:  # older nodes leave no record by which edges are checked
                    built.options = with_level(built.options)
                job.table.leave_bare(job.builder.add_task(built))
                if number % BUNDLE_TASKS == 0 or number == len(self._rows):
                    job.builder.bundle()
        selection = self._files.selection
        for name in [name for name in selection.withheld if _is_in(name, self._shared)]:
            del selection.withheld[name]
        for line in selection.report():
            complain(line)
        if self._files.private:
            complain(f"also sending {listed(self._files.private)} (private); --no-files takes values as text")
        return {}

    def _program(self, name: str, row: Row, number: int) -> Program:
        from swarm.client.specs.program_orders import CREATED
        from swarm.client.specs.tasks import program

        template = self._template
        argv = [word for at in range(len(template.words)) for word in template.word_at(at, row, number)]
        inputs = [item for item in row if item.origin and not (item.spelled and item.file in self._included)]
        places = {*self._shared, *[item.place for item in inputs]}
        more = [item for item in self._named(row, number) if not _is_in(item.place, places)]
        files = {item.place: item.file for item in (*inputs, *more)}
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
            inputs={**self._shared, **own},
            outputs={"files": CREATED},
            write=[place for place in own if place not in large] + self._writable,
            checkpoint=self._args.checkpoint,
            name=name,
            **self._options,
        )
        if not self._args.idempotency_key:  # else touching a file would make it another job
            built.times = {place: path.stat().st_mtime_ns for place, path in files.items()}
        return built

    def _named(self, row: Row, number: int) -> list[Item]:
        """Return the files that a command names, if its task could not fetch them."""
        workspace = self._workspace
        if workspace is None or not (workspace.is_detached or self._is_partial):
            return []
        state = Path(self._args.checkpoint or "").as_posix()  # each task begins without one
        named = self._files.of_task(row, number)
        return [item for item in named if item.place != state and item.place not in workspace.selection.files]


def _is_in(name: str, places: Collection[str]) -> bool:
    return name in places or is_in_any(name, places)
