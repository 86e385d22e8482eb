"""Runs small work on each node with the user's own commands, and compares it with a run on this computer."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm.cli.doctor.sample import DECLINED, HELPERS
from swarm.cli.text import common_length
from swarm.client.node_rows import why_unavailable
from swarm.core.errors import ConfigError
from swarm.exec.runtime.startup import with_startup
from swarm.wire.facts import CANNOT_FETCH

OK: Final = "ok"
SKIPPED: Final = "skipped"
UNSUPPORTED: Final = "unsupported"
"""The node's system cannot do it, so such work goes elsewhere."""
FAILED: Final = "failed"
WRONG: Final = "wrong"
PROBLEMS: Final = (FAILED, WRONG)

_ARGUMENTS: Final = {  # of the sample, for each kind of work
    "script": ("script", "in"),
    "added folder": ("script", "../data/in"),
    "map": ("map", "in"),
    "pool": ("compute", "in"),
    "pool with files": ("files", "in"),
}
_INPUTS: Final = ("a.txt", "b c.txt", "d.txt", "e.txt", "f.txt", "g.txt")
_NODES_AT_ONCE: Final = 4
_STOP_S: Final = 10.0
"""An interrupted command has this long to cancel its job."""


class Trial(NamedTuple):
    """How one kind of work has gone on a node; `reason` is empty if `status` is `OK`."""

    work: str
    status: str
    reason: str = ""
    seconds: float = 0.0


class _Run(NamedTuple):
    """What a command has left. `code` is None after a timeout, and `results` are by their description."""

    code: int | None
    errors: str
    results: dict[str, bytes]
    is_helped: bool
    is_declined: bool

    @property
    def last_lines(self) -> str:
        return " | ".join([one.removeprefix("swarm: ").strip() for one in self.errors.splitlines()[-4:]])


@final
class Trials:
    """Runs the sample on this computer, and then on nodes.

    Args:
        variables: by which commands find the mesh.
        timeout_s: for each command.
        own_id: of this computer's node, "" if it has none.

    Raises:
        ConfigError: the sample does not run on this computer.
    """

    def __init__(self, variables: Mapping[str, str], timeout_s: float, own_id: str) -> None:
        self._environment, self._timeout_s, self._own_id = {**os.environ, **variables}, timeout_s, own_id
        self._flags = [] if os.name == "posix" and shutil.which("tr") else ["--no-programs"]
        self._is_stopped = threading.Event()
        self._local = {work: self._run(self._sample(work), self._environment, None) for work in _ARGUMENTS}
        for work, run in self._local.items():
            if run.code != 0:
                raise ConfigError(f"the sample for {work!r} fails on this computer: {run.last_lines}")

    def on_each(self, nodes: Sequence[dict[str, Any]]) -> Iterator[list[Trial]]:
        """Yield the trials of each node, given their rows."""
        with ThreadPoolExecutor(_NODES_AT_ONCE) as threads:
            try:
                yield from threads.map(self._on, nodes)
            finally:
                self._is_stopped.set()

    def _on(self, node: dict[str, Any]) -> list[Trial]:
        trials: list[Trial] = []
        obstacle = why_unavailable(node)
        for work in _ARGUMENTS:
            if work.startswith("pool") and node["id"] == self._own_id:
                obstacle = obstacle or "pools use this computer without its node"
            if obstacle or self._is_stopped.is_set():
                trials.append(Trial(work, SKIPPED, obstacle))
                continue
            began_s = time.monotonic()
            run = self._run(*self._command(work, node["name"]), self._timeout_s)
            can_trace = UNSUPPORTED not in [one.status for one in trials]
            status, reason = self._judge(work, run, can_trace)
            trials.append(Trial(work, status, reason, round(time.monotonic() - began_s, 1)))
            if run.code is None:
                obstacle = f"the {work} did not end"
        return trials

    def _sample(self, work: str) -> list[str]:
        return ["sample.py", *_ARGUMENTS[work], *self._flags]

    def _command(self, work: str, node: str) -> tuple[list[str], dict[str, str]]:
        """Return the arguments and the variables of a Python that does some work on a node."""
        if work.startswith("pool"):
            environment = {"PYTHONHASHSEED": "0", **self._environment}
            return self._sample(work), with_startup(environment, {"remote": True, "node": node})
        options = [f"--tag=node={node}", f"--name=doctor {work}", "--keep=1h"]
        if work == "map":
            words = ["map", *options, *[f"in/{name}" for name in _INPUTS]]
            words += ["--", "sh", "-c", "tr a-z A-Z < {} > out/{/}"]
        else:
            options += ["--with=../data"] * (work == "added folder")
            words = ["submit", "--no-stdin", *options, "--", *self._sample(work)]
        return ["-m", "swarm", *words], self._environment

    def _judge(self, work: str, run: _Run, can_trace: bool) -> tuple[str, str]:
        if run.code is None:
            cure = "if the node is busy or slow, raise --timeout"
            return FAILED, f"no result in {self._timeout_s:g} s; {cure} | {run.last_lines}".removesuffix(
                " | "
            )
        if run.code:
            refusals = [line for line in run.errors.splitlines() if CANNOT_FETCH in line]
            if refusals and work == "added folder":
                return UNSUPPORTED, refusals[-1][refusals[-1].index(CANNOT_FETCH) :].partition(";")[0]
            return FAILED, f"exit code {run.code}: {run.last_lines}"
        if difference := _difference(self._local[work].results, run.results):
            return WRONG, difference
        if work.startswith("pool") and not run.is_helped:
            reason = run.errors.partition("\n")[0].removeprefix("swarm: ")
            needs_tracing = work == "pool with files" and run.is_declined
            return UNSUPPORTED if needs_tracing and not can_trace else FAILED, reason
        return OK, ""

    def _run(self, words: list[str], environment: dict[str, str], timeout_s: float | None) -> _Run:
        with (
            tempfile.TemporaryDirectory(prefix="swarm-doctor-", ignore_cleanup_errors=True) as folder,
            tempfile.TemporaryFile() as output,  # a pipe would stay open while any child lives
            tempfile.TemporaryFile() as errors,
        ):
            project = _prepare(top := Path(folder))
            with subprocess.Popen(
                [sys.executable, *words],
                cwd=project,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
            ) as process:
                code = _wait(process, timeout_s)
            files = [one for one in sorted(top.rglob("*")) if one.is_file() and one.suffix != ".pyc"]
            results = {
                repr(Path(os.path.relpath(one, project)).as_posix()): one.read_bytes() for one in files
            }
            output.seek(0)
            errors.seek(0)
            results["the output"] = output.read().replace(b"\r\n", b"\n")
            is_helped = bool(results.pop(repr(HELPERS), b""))
            is_declined = bool(results.pop(repr(DECLINED), b""))
            return _Run(code, errors.read().decode(errors="replace"), results, is_helped, is_declined)


def _prepare(top: Path) -> Path:
    """Make a project and a folder beside it, and return the former."""
    for folder in (top / "project", top / "data"):
        (folder / "in").mkdir(parents=True)
        (folder / "out").mkdir()
        (folder / "out/a.log").write_bytes(b"begun\n")
        for number, name in enumerate(_INPUTS):
            (folder / "in" / name).write_bytes(f"{name} in the {folder.name}\n".encode() * 6**number)
    shutil.copyfile(Path(__file__).with_name("sample.py"), top / "project/sample.py")
    return top / "project"


def _wait(process: subprocess.Popen[bytes], timeout_s: float | None) -> int | None:
    try:
        return process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        process.send_signal(signal.SIGINT if os.name == "posix" else signal.SIGTERM)
    try:
        process.wait(_STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
    return None


def _difference(local: dict[str, bytes], remote: dict[str, bytes]) -> str:
    """Describe the first result that differs, "" if none does."""
    for name in {**local, **remote}:
        if name not in local or name not in remote:
            return f"{name} is missing" if name in local else f"{name} should not exist"
        if local[name] != remote[name]:
            at = common_length(local[name], remote[name])
            got, wanted = remote[name][at : at + 24], local[name][at : at + 24]
            return f"{name} has {got!r} at byte {at}, but {wanted!r} on this computer"
    return ""
