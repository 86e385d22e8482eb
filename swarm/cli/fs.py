"""`swarm fs`: keep files in the mesh."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import os
import shutil
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from swarm.cli.shared import (
    complain,
    connect,
    json_option,
    mesh_options,
    print_json,
    print_outcome,
    size_text,
)
from swarm.cli.tables import print_table
from swarm.cli.text import counted, printable
from swarm.cli.windows_words import local_path, local_paths
from swarm.core.errors import SwarmError
from swarm.formats.file_names import LocalNames
from swarm.trees.walk import absolute

if TYPE_CHECKING:
    from swarm.fs import FileSystem, Info

SHOWN_MAX: Final = 10
_CURES: Final = {
    errno.ENOTEMPTY: "; `swarm fs rm -r` removes it with all that is in it",
    errno.EEXIST: "; --force replaces it",
}


@click.group("fs")
def fs_command() -> None:
    """Keep files in the mesh, where every task can read them.

    Paths in the mesh are written /a/b, a/b or swarm://a/b. Quote patterns such as '/logs/*.txt'.
    """


@contextlib.contextmanager
def _files(home: Path | None, mesh: str) -> Iterator[FileSystem]:
    """Give the files of a mesh, and turn their errors into one line."""
    from swarm.fs import FileSystem

    with connect(home, mesh, "swarm fs") as opened:
        try:
            yield FileSystem(opened)
        except OSError as error:
            if error.filename is None:
                raise
            cure = _CURES.get(error.errno or 0, "") if str(error.filename).startswith("swarm:") else ""
            others = "".join([f"\n{printable(note)}" for note in getattr(error, "__notes__", ())])
            raise SwarmError(f"{printable(error.filename)}: {error.strerror}{cure}{others}") from None


def _found(files: FileSystem, paths: tuple[str, ...]) -> list[Info]:
    """Return what paths name; one that does not exist is taken for a pattern."""
    found: list[Info] = []
    for path in paths:
        found += ([] if files.exists(path) else files.glob(path)) or [files.stat(path)]
    return found


def _is_folder(target: str) -> bool:
    """Return whether a target is written as a folder to copy into."""
    return target.rpartition("/")[2] in ("", ".", "..")


def _check_distinct(names: list[str]) -> None:
    seen: set[str] = set()
    for name in names:
        if name in seen:
            raise click.UsageError(f"two sources are named {name!r}; give them different targets")
        seen.add(name)


@fs_command.command("put")
@click.argument("sources", metavar="LOCAL...", nargs=-1, required=True)
@click.argument("target", metavar="PATH")
@click.option("--copies", type=click.IntRange(1, 1000), help="How many nodes keep each file.  [default: 2]")
@mesh_options
@json_option
def put_command(
    sources: tuple[str, ...], target: str, copies: int | None, home: Path | None, mesh: str, as_json: bool
) -> None:
    """Copy local files and folders into the mesh; unchanged files are skipped.

    One folder becomes PATH. A file goes into PATH if that is a folder. Several sources go into PATH, and so
    does one if PATH ends with a slash. The source - is standard input.
    """
    if "" in sources or ("-" in sources and len(sources) > 1):
        raise click.UsageError("name local files and folders, or - alone for standard input")
    sources = tuple(local_paths(sources))
    names = [absolute(source).name for source in sources]
    _check_distinct(names)
    sent = 0
    with _files(home, mesh) as files:
        for source, name in zip(sources, names, strict=True):
            if source == "-":
                with files.open(target, "wb", copies=copies) as writer:
                    shutil.copyfileobj(sys.stdin.buffer, writer)
                    sent += writer.tell()
                continue
            is_into = (
                len(sources) > 1 or _is_folder(target) or (Path(source).is_file() and files.isdir(target))
            )
            sent += files.put(source, f"{target}/{name}" if is_into else target, copies=copies)
    print_outcome(as_json, {"sent": sent}, f"sent {size_text(sent)}")


@fs_command.command("get")
@click.argument("sources", metavar="PATH...", nargs=-1, required=True)
@click.argument("target", metavar="LOCAL")
@mesh_options
@json_option
def get_command(sources: tuple[str, ...], target: str, home: Path | None, mesh: str, as_json: bool) -> None:
    """Copy files and folders from the mesh to this machine.

    One folder becomes LOCAL. A file goes into LOCAL if that is a folder. Several sources go into LOCAL, and
    so does one if LOCAL ends with a slash.
    """
    if target == "-":
        raise click.UsageError("`swarm fs cat` writes to standard output; for a file named '-', give ./-")
    target = local_path(target).replace(os.sep, "/")
    size, local, names = 0, Path(target), LocalNames(complain)
    with _files(home, mesh) as files:
        found = _found(files, sources)
        _check_distinct([info.name for info in found])
        for info in found:
            is_into = len(found) > 1 or _is_folder(target) or (local.is_dir() and not info.is_dir)
            size += files.get(info.path, names.place(local, info.name) if is_into else local)
    print_outcome(as_json, {"received": size}, f"received {size_text(size)}")


@fs_command.command("ls")
@click.argument("paths", metavar="[PATH]...", nargs=-1)
@click.option("-r", "-R", "--recursive", is_flag=True, help="List everything below the folders.")
@mesh_options
@json_option
def ls_command(paths: tuple[str, ...], recursive: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List files and folders."""
    with _files(home, mesh) as files:
        found: list[Info] = []
        for top in _found(files, paths or ("/",)):
            found += files.list(top.path, recursive=recursive) if top.is_dir else [top]
    if as_json:
        print_json([dataclasses.asdict(info) for info in found])
    elif found:
        print_table(("SIZE", "COPIES", "WRITTEN", "PATH"), map(_line, found), wide=True)


def _line(info: Info) -> tuple[object, ...]:
    written = time.strftime("%Y-%m-%d %H:%M", time.localtime(info.mtime))
    if info.is_dir:
        return ("", "", written, printable(info.path) + "/")
    return (size_text(info.size), info.copies, written, printable(info.path))


@fs_command.command("cat")
@click.argument("paths", metavar="PATH...", nargs=-1, required=True)
@mesh_options
def cat_command(paths: tuple[str, ...], home: Path | None, mesh: str) -> None:
    """Write files to standard output."""
    with _files(home, mesh) as files:
        for info in _found(files, paths):
            with files.open(info.path) as reader:
                shutil.copyfileobj(reader, sys.stdout.buffer)


@fs_command.command("mv")
@click.argument("sources", metavar="PATH...", nargs=-1, required=True)
@click.argument("target", metavar="TARGET")
@click.option("-f", "--force", is_flag=True, help="Replace a file that exists.")
@mesh_options
def mv_command(sources: tuple[str, ...], target: str, force: bool, home: Path | None, mesh: str) -> None:
    """Rename a file or a folder, or move some into a folder. No data is copied."""
    with _files(home, mesh) as files:
        found = _found(files, sources)
        _check_distinct([info.name for info in found])
        is_into = len(found) > 1 or target.endswith("/") or files.isdir(target)
        for info in found:
            files.rename(info.path, f"{target}/{info.name}" if is_into else target, overwrite=force)


@fs_command.command("rm")
@click.argument("paths", metavar="PATH...", nargs=-1, required=True)
@click.option("-r", "-R", "--recursive", is_flag=True, help="Remove folders with all that is in them.")
@click.option("-f", "--force", is_flag=True, help="Ignore paths that do not exist.")
@mesh_options
def rm_command(paths: tuple[str, ...], recursive: bool, force: bool, home: Path | None, mesh: str) -> None:
    """Remove files and folders from all nodes. This cannot be undone."""
    with _files(home, mesh) as files:
        there = tuple(path for path in paths if not force or files.exists(path) or files.glob(path))
        for info in _found(files, there):
            files.remove(info.path, recursive=recursive, missing_ok=True)


@fs_command.command("du")
@click.argument("paths", metavar="[PATH]...", nargs=-1)
@mesh_options
@json_option
def du_command(paths: tuple[str, ...], home: Path | None, mesh: str, as_json: bool) -> None:
    """Show the space that files take, and which of them lack copies."""
    with _files(home, mesh) as files:
        usages = {info.path: files.usage(info.path) for info in _found(files, paths or ("/",))}
    if as_json:
        print_json([{"path": path, **dataclasses.asdict(usage)} for path, usage in usages.items()])
        return
    rows = [
        (
            one.files,
            size_text(one.size),
            size_text(one.stored),
            len(one.short),
            len(one.lost),
            printable(path),
        )
        for path, one in usages.items()
    ]
    print_table(("FILES", "SIZE", "STORED", "LACK COPIES", "UNREADABLE", "PATH"), rows, wide=True)
    lost = [path for usage in usages.values() for path in usage.lost]
    if lost:
        shown = ", ".join(lost[:SHOWN_MAX]) + (", ..." if len(lost) > SHOWN_MAX else "")
        complain(f"{counted(len(lost), 'file')} cannot be read (`swarm fs check` says why): {shown}")


@fs_command.command("check")
@click.argument("paths", metavar="[PATH]...", nargs=-1)
@mesh_options
@json_option
def check_command(paths: tuple[str, ...], home: Path | None, mesh: str, as_json: bool) -> None:
    """Verify all copies of files, and name the files that cannot be read.

    The nodes read the copies from their disks, and repair what they can. The exit code is 1 if a file cannot
    be read.
    """
    with _files(home, mesh) as files:
        checks = {info.path: files.check(info.path) for info in _found(files, paths or ("/",))}
    if as_json:
        print_json([{"path": path, **dataclasses.asdict(check)} for path, check in checks.items()])
    damaged = sorted({path for check in checks.values() for path in check.damaged})
    lost = sorted({path for check in checks.values() for path in check.lost})
    if not as_json:
        for word, found in (("damaged", damaged), ("missing", lost)):
            for path in found:
                click.echo(f"{word}  {printable(path)}")
        for node, count in sum((Counter(check.nodes) for check in checks.values()), Counter[str]()).items():
            click.echo(f"found {counted(count, 'damaged block')} on {printable(node)}")
        total = counted(sum(check.files for check in checks.values()), "file")
        click.echo(f"checked {total}" + ("" if damaged or lost else "; all can be read"))
    if damaged or lost:
        count = len({*damaged, *lost})
        raise SwarmError(
            f"{counted(count, 'file')} cannot be read; start missing nodes, or repeat `swarm fs put`"
        )
