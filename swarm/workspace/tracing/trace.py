"""The record of a pool's batch, a command or a script. It has only facts, and can be pickled."""

from __future__ import annotations

from typing import Final, NamedTuple

HARD_LINKS: Final = "hard links"
"""In `Trace.denied`, if the work has tried to make one on Android, which forbids them."""
SOURCE_ENDINGS: Final = (
    *(".py", ".sh", ".bash", ".zsh", ".pl", ".pm", ".rb", ".r", ".jl", ".js", ".mjs", ".lua", ".php", ".awk"),
    *(".mk", "makefile"),
)


class Program(NamedTuple):
    """A program that was started. A script and its interpreter are two.

    Attributes:
        name: the last part of the path by which it was started.
        path: absolute on the node; relative if it is one of the work's own files.
        build: equal for equal programs on any computer; see `swarm.workspace.tracing.builds`.
    """

    name: str
    path: str
    build: str


class Child(NamedTuple):
    """A process of the work. The process of a command is one too.

    Attributes:
        program: the last that it ran.
        status: its exit code, minus the signal that killed it, or None if it outlived the work.
        is_worker: it is a Python that a command's Python has started, as `multiprocessing` does.
    """

    program: Program
    status: int | None
    is_worker: bool = False


class Missing(NamedTuple):
    """A program that the work has not found, or could not start.

    Attributes:
        name: as it is searched on PATH, or a path, which may be relative to the work's folder.
        was_tried: False if the work has only looked for it, as ``command -v`` and `shutil.which` do.
        has_fallback: means nothing; it keeps the place that it has in the pickles of release 0.10.
    """

    name: str
    was_tried: bool = True
    has_fallback: bool = False


class Trace(NamedTuple):
    """What some work and its children have done. ``Trace()`` stands for work that was not traced.

    Attributes:
        is_complete: False if the node could not see everything, so that no absence here proves anything.
        read, written: the files that it has opened for their content, and the names that it has changed.
            They are relative to the top of its workspace, or to the folder of a command that has none.
        replaced: the files that it was given, and has deleted, renamed or changed other than by appending.
        programs, children, missing: each once, in the order of their appearance.
        denied: the paths for which it was refused a permission.
        unknown_calls: its system calls that are neither harmless nor understood by the tracer.
        probes: the programs and paths that packages have tried while they were imported. These are in no
            other field.
        effect: a command's first effect outside its folders, in words; "" for none.
        outside: the paths outside its folders at which the client's disk differs from the node's.
    """

    is_complete: bool = False
    read: frozenset[str] = frozenset()
    written: frozenset[str] = frozenset()
    replaced: frozenset[str] = frozenset()
    programs: tuple[Program, ...] = ()
    children: tuple[Child, ...] = ()
    missing: tuple[Missing, ...] = ()
    denied: tuple[str, ...] = ()
    unknown_calls: tuple[str, ...] = ()
    probes: tuple[str, ...] = ()
    effect: str = ""
    outside: tuple[str, ...] = ()

    @property
    def is_repeatable(self) -> bool:
        """Whether running it again is known to repeat no effect."""
        return self.is_complete and not (self.effect or self.unknown_calls)

    def scripts(self) -> set[str]:
        """Return those of the files that it has `read` which are source code, or which it has started."""
        started = {program.name for program in self.programs if not program.path.startswith("/")}
        return {
            name
            for name in self.read - self.written
            if name.lower().endswith(SOURCE_ENDINGS) or name.rpartition("/")[2] in started
        }

    @property
    def builds(self) -> dict[str, str]:
        """The builds of the node's own programs among `programs`, by name. A wrapper may share its name."""
        found: dict[str, set[str]] = {}
        for one in self.programs:
            if one.path.startswith("/"):
                found.setdefault(one.name, set()).add(one.build)
        return {name: "+".join(sorted(builds)) for name, builds in sorted(found.items())}
