"""The parsed command lines of `swarm submit` and `swarm map`.

Each field has the name under which click passes its option, so a command builds these from its keywords.
The help texts in `options`, `command` and `map` say what the options mean.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import IO


@dataclass(frozen=True, eq=False, repr=False)
class EnvironmentArguments:
    """The values of `swarm.cli.submit.options.environment_options`."""

    requirements: Path | None
    py_modules: tuple[Path, ...]
    working_dir: Path | None
    env: tuple[str, ...]


@dataclass(frozen=True, eq=False, repr=False)
class JobArguments(EnvironmentArguments):
    """The options that both commands have. Durations are in seconds, and sizes are as they were typed."""

    # Files
    workspace: bool
    shared: tuple[Path, ...]
    # Results
    save: Path | None
    is_tree: bool
    output: Path | None
    shows_output: bool
    as_json: bool
    keep: float | None
    # The job
    is_attached: bool
    dry_run: bool
    reuse: bool
    rerun: tuple[str, ...]
    name: str
    idempotency_key: str
    priority: int
    # What a task needs
    cpus: float | None
    memory: str | None
    disk: str | None
    tag: tuple[str, ...]
    resource: tuple[str, ...]
    # Failed and slow tasks
    retries: int | None
    timeout: float | None
    checkpoint: str | None
    speculative: bool
    unchecked: bool
    # Redundant runs
    quorum: str | None
    copies: int | None
    max_errors: int | None
    max_runs: int | None
    deadline: float | None
    same_platform: bool
    tolerance: float | None
    compare: str | None
    init_script: str | None
    # The mesh
    home: Path | None
    mesh: str

    @property
    def is_detached(self) -> bool:
        """Whether the job must run without this process. Any computer may resubmit one that has a key."""
        return bool(self.idempotency_key) or not self.is_attached


@dataclass(frozen=True, eq=False, repr=False)
class SubmitArguments(JobArguments):
    """The options of `swarm submit`. `stdin` is None unless ``--stdin`` or ``--no-stdin`` was given."""

    is_command: bool
    is_module: bool
    stdin: bool | None
    spread: bool
    targets: tuple[str, ...]


@dataclass(frozen=True, eq=False, repr=False)
class MapArguments(JobArguments):
    """The options of `swarm map`. `are_files` is None unless ``--files`` or ``--no-files`` was given."""

    inputs: tuple[str, ...]
    numbers: str | None
    lines: IO[bytes] | None
    colsep: str | None
    is_csv: bool
    header: bool
    are_files: bool | None
    verbatim: bool
    fail_fast: bool
