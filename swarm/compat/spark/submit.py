"""The command line of `spark-submit`, and running the program that it names."""

from __future__ import annotations

import argparse
import os
import re
import runpy
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn, TypeAlias

from swarm.compat.spark import install
from swarm.errors import ConfigError

_SETTINGS: Final = {
    "--master": ("spark.master", "local[N] makes N partitions by default; the mesh is used whatever it is"),
    "--name": ("spark.app.name", "the name of the application"),
    "--py-files": ("spark.submit.pyFiles", ".py, .zip and .egg files for tasks to import, with commas"),
    "--files": ("spark.files", "files for SparkFiles.get and the tasks' working folder, with commas"),
    "--archives": ("spark.archives", "zip and tar archives to unpack there, with commas"),
}
_IGNORED: Final = (
    *("--deploy-mode", "--driver-memory", "--driver-cores", "--driver-java-options", "--driver-class-path"),
    *("--driver-library-path", "--executor-memory", "--executor-cores", "--total-executor-cores"),
    *("--num-executors", "--queue", "--repositories", "--exclude-packages"),
)
_JAVA_ONLY: Final = ("--class", "--jars", "--packages")
_USE_JVM: Final = "run it on real Spark with `swarm spark-submit --jvm`"

Detach: TypeAlias = Callable[[str, list[str], list[str]], int]
"""Submits a job, given its name, the command line to run on a node, and the folders of pyspark's modules."""


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ConfigError(f"{message} (see `{self.prog} --help`)")


def _parser(command: str, can_detach: bool) -> _Parser:
    parser = _Parser(
        command,
        usage="%(prog)s [OPTIONS] PROGRAM.py [ARGUMENTS]",
        description="Run a PySpark program that uses RDDs, without Java: on the mesh, or else on this host.",
        epilog="Spark's options for the sizes of drivers and executors are accepted and have no effect.",
        allow_abbrev=False,
    )
    for flag, (key, text) in _SETTINGS.items():
        parser.add_argument(flag, dest=key, metavar=flag[2:].upper(), help=text)
    parser.add_argument("-c", "--conf", action="append", default=[], metavar="KEY=VALUE", help="a setting")
    parser.add_argument("--properties-file", metavar="FILE", help="settings, one KEY VALUE on each line")
    if can_detach:
        text = "run the program itself in the mesh, in a copy of this folder; print the job's ID and return"
        parser.add_argument("--detach", action="store_true", help=text)
    parser.add_argument("--version", action="store_true", help="show the version of Spark")
    for flag in (*_IGNORED, *_JAVA_ONLY):
        parser.add_argument(flag, dest=flag, help=argparse.SUPPRESS)
    parser.add_argument("-v", "--verbose", "--supervise", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("program", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    return parser


def _settings(options: argparse.Namespace) -> dict[str, str]:
    settings: dict[str, str] = {}
    if options.properties_file:
        try:
            text = Path(options.properties_file).read_text(encoding="utf-8", errors="replace")
        except OSError as error:
            raise ConfigError(f"cannot read {options.properties_file!r}: {error.strerror}") from None
        settings |= re.findall(r"^[ \t]*(spark\.[^\s=:]+)[ \t]*[=:]?[ \t]*(.*?)[ \t]*$", text, re.MULTILINE)
    for setting in options.conf:
        key, equals, value = setting.partition("=")
        if not equals:
            raise ConfigError(f"--conf takes KEY=VALUE, not {setting!r}")
        settings[key] = value
    for flag, (key, _) in _SETTINGS.items():
        if (value := getattr(options, key)) is not None:
            settings[key] = value
        if flag.endswith(("files", "archives")):
            for name in settings.get(key, "").split(","):
                if name and ":/" not in name and not Path(name.partition("#")[0]).exists():
                    raise ConfigError(f"{flag} names {name!r}, which does not exist")
    return settings


def submit(words: Sequence[str], command: str, detach: Detach | None = None) -> int:
    """Run the program of a command line in this process, or pass it to `detach`, and return the exit code.

    Raises:
        ConfigError: the command line is wrong, or pyspark is missing.
    """
    parser = _parser(command, detach is not None)
    options = parser.parse_args(words)
    for flag in _JAVA_ONLY:
        if getattr(options, flag):
            raise ConfigError(f"{flag} {getattr(options, flag)} needs Java; {_USE_JVM}")
    if options.version:
        install()
        sys.stdout.write(f"Spark version {sys.modules['pyspark'].__version__}, on swarm\n")
        return 0
    if not options.program:
        parser.error("name the program to run")
    program = Path(options.program[0].removeprefix("file://"))
    if program.suffix.lower() in (".jar", ".r"):
        raise ConfigError(f"{str(program)!r} is no Python program; {_USE_JVM}")
    if not program.is_file():
        raise ConfigError(f"there is no program {str(program)!r}")
    settings = {"spark.app.name": program.name, **_settings(options)}
    if detach is not None and options.detach:
        install()
        return _detached(detach, program, settings, options.program[1:])
    _fix_hash_seed(words)
    install()
    from swarm.compat.spark.java import jvm

    jvm.properties.update(settings)
    # The program may import from --py-files before it has a context.
    includes = [Path(name).absolute() for name in settings.get("spark.submit.pyFiles", "").split(",") if name]
    folders = [path.parent if path.suffix == ".py" else path for path in includes]
    sys.path[:1] = map(str, [program.resolve().parent, *folders])
    sys.argv[:] = [str(program), *options.program[1:]]
    return _run(os.path.abspath(program))  # noqa: PTH100 - as Python names a script


def _fix_hash_seed(words: Sequence[str]) -> None:
    """Start this command again with the hash seed of tasks, as Spark's script gives both the seed 0."""
    is_own_command = sys.orig_argv[-len(words) :] == list(words)  # else another program has called this
    if os.environ.get("PYTHONHASHSEED") != "0" and is_own_command:
        command, variables = [sys.executable, *sys.orig_argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"}
        if sys.platform == "win32":  # its exec returns to the shell at once
            sys.exit(subprocess.call(command, env=variables))
        os.execve(sys.executable, command, variables)  # noqa: S606 - this very command


def _detached(detach: Detach, program: Path, settings: dict[str, str], arguments: list[str]) -> int:
    from swarm.compat.spark.files import pyspark_modules

    for flag in ("--py-files", "--files", "--archives"):
        if names := settings.get(key := _SETTINGS[flag][0]):
            settings[key] = ",".join(map(_in_copy, filter(None, names.split(","))))
    words = [f"--conf={key}={value}" for key, value in settings.items()]
    with tempfile.TemporaryDirectory(prefix="swarm-spark-") as home:
        modules = pyspark_modules(Path(home))
        return detach(program.name, [*words, _in_copy(str(program)), *arguments], modules)


def _in_copy(location: str) -> str:
    """Return where a node finds a file, in its copy of the current folder. A URL stays as it is."""
    if ":/" in location:
        return location
    try:
        return f"./{Path(os.path.abspath(location)).relative_to(Path.cwd()).as_posix()}"  # noqa: PTH100 - keeps links
    except ValueError:
        raise ConfigError(f"--detach sends only the current folder; move {location!r} into it") from None


def _run(program: str) -> int:
    from swarm.compat.spark.errors import JobFailed, NeedsJava

    try:
        runpy.run_path(program, run_name="__main__")
    except Exception as error:  # noqa: BLE001 - shown as Python would, without the frames of this command
        trace = error.__traceback__
        while trace is not None and trace.tb_frame.f_code.co_filename != program:
            trace = trace.tb_next
        if trace is not None and isinstance(error, (JobFailed, NeedsJava)):
            lines = [line for frame, line in traceback.walk_tb(trace) if frame.f_code.co_filename == program]
            reason = error.reason if isinstance(error, JobFailed) else error
            sys.stderr.write(f"swarm: {Path(program).name}, line {lines[-1]}: {reason}\n")
        else:
            sys.excepthook(type(error), error.with_traceback(trace), trace)
        return 1
    return 0
