"""`swarm retry --update`: a job's command line runs again, and the new job leaves out what still counts."""

from __future__ import annotations

import os
import stat
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

import click

from swarm.cli.jobs.retrying.submissions import UPDATE, Submission, submission_of
from swarm.cli.shared import complain
from swarm.client.management.control import resuming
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
        from swarm.cli.jobs.retrying.finished_commands import leave_out_finished  # scripts need none of it

        leave_out_finished(opened, job, now, args, environment, self.job)

    def _edited_since(self, opened: Mesh, root: Path) -> list[str]:
        """Return the files of the script's checkpoint that have also changed here."""
        names = map(from_result_name, opened.caches.replaced_by_checkpoint(short(self._job)))
        return [
            one
            for one in names
            if (root / one).exists() and has_changed_since(root / one, self.earlier.began_at)
        ]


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
