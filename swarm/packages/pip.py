"""Running pip as a program, with the user's settings."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import unquote

from swarm.core.errors import SwarmError
from swarm.formats.secrets import masked

CONSTRAINTS: Final = "constraints.txt"
"""The file that has the lines of all ``-c`` files."""

INDEX_TIMEOUT_S: Final = 30.0
"""For asking an index about one package; pip gives up on a silent one after 15 seconds."""

_WORDS_MAX: Final = 700
_ANNOUNCED: Final = re.compile(r"(?:Downloading|Using cached) (\S+\.whl) \(([\d.]+) ([kMG])B\)")
_COPIED: Final = re.compile(r"Processing (.+?\.whl)(?: |$)")
_IMPATIENT: Final = {"PIP_RETRIES": "1", "PIP_DEFAULT_TIMEOUT": "15"}
"""By default pip takes 40 seconds to find that there is no index."""


class PipFailed(SwarmError):
    """pip has failed; the message is one line.

    Attributes:
        output: all that it printed.
    """

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


class Download(NamedTuple):
    """A wheel that pip is about to fetch.

    Attributes:
        file: its name.
        size: its bytes, rounded.
        scratch: pip's temporary folder.
    """

    file: str
    size: int
    scratch: Path

    def metadata(self) -> str:
        """Return its METADATA if the index has served that ahead (PEP 658), else ""."""
        texts = [path.read_text("utf-8", "replace") for path in self.scratch.glob("*/*.whl.metadata")]
        return "".join(texts[:1]).partition("\n\n")[0]

    def received(self) -> int:
        """Return how many bytes have arrived."""
        with contextlib.suppress(OSError):
            return sum([path.stat().st_size for path in self.scratch.glob("*/*.whl")])
        return self.size


def _bundled_pip() -> list[str]:
    """Return the wheel of pip that comes with Python, if any: uv makes environments without pip."""
    folders = (Path(os.__file__).with_name("ensurepip") / "_bundled", Path("/usr/share/python-wheels"))
    return [str(wheel) for folder in folders for wheel in folder.glob("pip-*.whl")][:1]


def _pip_command() -> list[str]:
    is_installed = any([os.path.isdir(Path(entry, "pip")) for entry in sys.path])  # noqa: PTH112 - never raises
    spare = [] if is_installed else _bundled_pip()
    start = [str(Path(spare[0], "pip"))] if spare else ["-m", "pip"]
    return [sys.executable, "-P", *start, "--disable-pip-version-check", "--no-input"]


def versions_offered(name: str, timeout_s: float) -> list[str] | None:
    """Return the versions of a package that pip finds with this computer's settings; None if it cannot tell.

    Nothing is downloaded or built.
    """
    try:
        done = subprocess.run(
            [*_pip_command(), "index", "versions", "--pre", name],
            env={**_IMPATIENT, "PIP_RETRIES": "0", **os.environ, "PIP_QUIET": "0"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout_s,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    if found := re.search(r"(?m)^Available versions: (.*)", done.stdout):
        return found[1].split(", ")
    return [] if re.search(r"No matching distribution|No module named pip", done.stderr) else None


def run_pip(
    words: Sequence[str],
    requirements: Sequence[str],
    folder: Path,
    variables: Mapping[str, str] | None = None,
    on_download: Callable[[Download], None] | None = None,
) -> None:
    """Run pip on lines of a requirements file.

    Args:
        words: the subcommand and its options.
        requirements: the lines.
        folder: has the files that the lines name as ``./NAME``.
        variables: replace those of this process.
        on_download: is told of each wheel, and stops pip by raising an error.

    Raises:
        PipFailed: it has failed, or is not installed.
    """
    command = [*_pip_command(), *words]
    with tempfile.TemporaryDirectory(prefix="swarm-pip-", ignore_cleanup_errors=True) as scratch:
        listed = Path(scratch, "requirements.txt")
        lines = [line for line in requirements if line != f"-c {CONSTRAINTS}"]
        if len(lines) < len(requirements):  # pip would look for it beside the list
            command += ["--constraint", CONSTRAINTS]
        listed.write_text("".join([f"{line}\n" for line in lines]), encoding="utf-8-sig")
        defaults = {**_IMPATIENT, "SOURCE_DATE_EPOCH": "315532800"}  # equal builds, equal wheels
        fixed = {"PIP_QUIET": "0", "PIP_PROGRESS_BAR": "off", "PYTHONUNBUFFERED": "1", "TMPDIR": scratch}
        with subprocess.Popen(
            [*command, "--requirement", str(listed)],
            cwd=folder,
            env={**defaults, **os.environ, **fixed, **(variables or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
        ) as process:
            output = ""
            try:
                for line in process.stdout or ():
                    output += masked(line)
                    if on_download and (download := _download_in(line.strip(), folder, Path(scratch))):
                        on_download(download)
            except BaseException:
                process.kill()
                raise
    if process.returncode:
        if "No module named pip" in output:
            raise PipFailed(f"{sys.executable} has no pip; add it with `{sys.executable} -m ensurepip`")
        start = output.rfind("ERROR: ") if "ERROR: " in output else max(output.find("error: "), 0)
        is_crash = output.startswith("ERROR: Exception:", start)
        last = output.strip().splitlines()[-1] if is_crash else output[start:]
        raise PipFailed(" ".join(re.sub(r" \(from (line|-r) .*\)", "", last).split())[-_WORDS_MAX:], output)


def _download_in(line: str, folder: Path, scratch: Path) -> Download | None:
    if found := _ANNOUNCED.match(line):
        size = float(found[2]) * 1000 ** " kMG".index(found[3])
        return Download(unquote(found[1].rpartition("/")[2]), round(size), scratch)
    if (found := _COPIED.match(line)) and (path := folder / found[1]).is_file():
        return Download(path.name, path.stat().st_size, scratch)
    return None
