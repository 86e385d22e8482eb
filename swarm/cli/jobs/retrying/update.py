"""`swarm retry --update`: a job's command line runs again, and the new job leaves out what still counts."""

from __future__ import annotations

import os
import stat
import tempfile
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

import click

from swarm.cli.jobs.retrying.submissions import UPDATE, Submission, submission_of
from swarm.cli.shared import complain
from swarm.client.management.control import resuming
from swarm.client.management.misses import sought_names
from swarm.client.management.queries import ENDED
from swarm.client.management.results import Listing, list_results
from swarm.core.errors import ConfigError, SwarmError
from swarm.core.ids import JOB_ID_SIZE, parse_short, short
from swarm.trees.changes import has_changed_since
from swarm.trees.layout import from_result_name
from swarm.trees.walk import listed
from swarm.wire.messages import KIND_SCRIPT

if TYPE_CHECKING:
    from swarm.cli.submit.arguments import JobArguments
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh


@final
class Update:
    """The update of an ended job, given its short id.

    Attributes:
        job: as given.
        earlier: how that was submitted.
        keep_after: the value of ``--keep-newer``.

    Raises:
        SwarmError: this computer does not know its command line.
    """

    def __init__(self, job: str, keep_after: float) -> None:
        if (earlier := submission_of(job)) is None:
            raise SwarmError(
                f"this computer does not know the command line of job {job}; "
                "use --update where it was submitted, or submit it again"
            )
        self.job = job
        self.earlier, self.keep_after, self._job = earlier, keep_after, parse_short(job, JOB_ID_SIZE)

    def run(self, options: list[str], values: dict[str, Any]) -> int:
        """Run the command line with further options, and some parameters replaced; return its exit code."""
        wanted, root = self.earlier.with_options(options), click.get_current_context().find_root()
        try:
            if not Path().samefile(wanted.folder):
                os.chdir(wanted.folder)
                complain(f"working in {wanted.folder}, where the job was submitted")
            _restore_input(wanted)
        except OSError as error:
            raise ConfigError(
                f"the job was submitted with {error.filename!r}: {error.strerror}; submit it again"
            ) from None
        assert isinstance(root.command, click.Group), "`retry` is a command of `swarm`"
        command = root.command.get_command(root, wanted.command)
        assert command is not None, "it has submitted the job"
        root.meta[UPDATE] = self
        with command.make_context(wanted.command, list(wanted.words), root) as ctx:
            ctx.params.update(values, idempotency_key="")  # under its `--id` it might be the old job
            return int(command.invoke(ctx))

    def reuse(
        self, opened: Mesh, job: ClientJob, now: Submission, args: JobArguments, environment: bytes
    ) -> None:
        """Make a job that has all its tasks, and was not sent, the retry of the earlier one.

        Raises:
            SwarmError: a task would run on its own result, or the mesh is out of reach.
        """
        specs = job.builder.pending_specs()
        job.meta.update(retry_of=self._job, shift=0, reused=[])
        if specs[-1].kind == KIND_SCRIPT:  # its pools find their records themselves
            script, start = resuming(opened, self._job, specs[-1]), ""
            if script is not specs[-1]:
                if edited := self._edited_since(opened, Path(args.working_dir or "")):
                    start = f", from the start: its checkpoint would undo your change of {listed(edited)}"
                else:
                    job.builder.replace_pending({len(specs) - 1: script})
                    start = ", from its last checkpoint"
            complain(f"job {short(job.job)} runs the script as it is now{start}")
            return
        reuse_commands(opened, job, now, args, environment, self)

    def _edited_since(self, opened: Mesh, root: Path) -> list[str]:
        """Return the files of the script's checkpoint that have also changed here."""
        names = map(from_result_name, opened.caches.replaced_by_checkpoint(short(self._job)))
        return [
            one
            for one in names
            if (root / one).exists() and has_changed_since(root / one, self.earlier.began_at)
        ]


def reuse_commands(
    opened: Mesh,
    job: ClientJob,
    now: Submission,
    args: JobArguments,
    environment: bytes,
    update: Update | None = None,
) -> None:
    """Leave out the commands of a job that an earlier one has done: the updated one, or the last such map.

    Raises:
        SwarmError: ``--rerun`` names no task, a file would be changed twice, or the mesh is out of reach.
    """
    from swarm.client.reuse.forcing import forced_nodes
    from swarm.client.reuse.map_reuse import MapReuse
    from swarm.client.reuse.record_check import Present
    from swarm.client.reuse.reports import print_plan, reuse_line

    specs, total = job.builder.pending_specs(), job.builder.run_count
    earlier, before = (update.job, update.earlier) if update else _last_map(opened, now)
    results = list_results(opened, earlier, say=complain)[1] if earlier else Listing([], None)
    present = Present(
        now.packages != before.packages, now.included != before.included, sought_names(opened, results)
    )
    root = Path(args.working_dir or "").resolve()
    destinations = [folder.resolve() for folder in (args.save, args.output) if folder]
    reuse = MapReuse(opened, results, specs, environment, present, root, destinations, update is not None)
    forced = set(forced_nodes(args.rerun, {specs[task].name: specs[task].name for task in job.table.bare}))
    plan = reuse.plan([task for task in job.table.bare if specs[task].name in forced])
    reused = reuse.reused(plan)
    line = reuse_line(len(reused), total, list(filter(None, plan.reasons.values())))
    if args.dry_run:
        print_plan(plan, specs)
        complain(f"would have {line}")
        return
    if reused:
        job.builder.replace_pending(reuse.replacements(reused))
        pairs = [number for pair in reused.items() for number in pair]
        job.meta.update(retry_of=parse_short(earlier, JOB_ID_SIZE), shift=0, reused=pairs)
    complain(f"job {short(job.job)} {line}")


def _last_map(opened: Mesh, now: Submission) -> tuple[str, Submission]:
    """Return the latest ended map with the command and folder of a submission; "" and that if none has."""

    def command_of(submission: Submission) -> tuple[str, list[str]]:
        words = dropwhile(lambda word: word != "--", submission.words)
        return submission.folder, list(takewhile(lambda word: word != ":::", words))

    for row in reversed(opened.jobs()):
        earlier = submission_of(row["job"]) if row["state"] in ENDED else None
        if earlier is not None and earlier.command == "map" and command_of(earlier) == command_of(now):
            return row["job"], earlier
    return "", now


def _restore_input(submission: Submission) -> None:
    """Give this process the standard input that the job had; raises OSError and ConfigError."""
    if submission.input_text is None:
        if stat.S_ISCHR(os.fstat(0).st_mode):
            raise ConfigError(
                "the job's standard input was not kept; pipe it into `swarm retry --update` again"
            )
        return
    with (
        Path(submission.input_file).open("rb") if submission.input_file else tempfile.TemporaryFile() as file
    ):
        if submission.input_text:
            file.write(submission.input_text.encode("latin-1"))
            file.seek(0)
        os.dup2(file.fileno(), 0)
