"""What a node tells the leader about traced work, so that it can decide whether the run counts.

It is the last field of a completion: the msgpack of the fields of `Evidence`, in their order. It repeats the
submitter's settings, so a new leader needs nothing but the facts.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from swarm.core.ids import NODE_ID_SIZE, NodeId
from swarm.wire.codec import Body, pack, unpack_body_untrusted

UNPACKED: Final = " (unpacked)"
"""Ends the name in a sample of a compressed file's content. A Python that lacks the codec gives none."""


class Doubt(NamedTuple):
    """A doubt of `swarm.workspace.tracing.judge`, with what would lift it.

    Attributes:
        text: a clause for the user; equal for the same trouble on any node.
        build: of a program whose exit status home can confirm, else "".
        missing: the name of a program that home may lack too, else "".
        is_crash: whether a program has ended in a way that none does by design.
        exit_code: of a program that has exited with an error, else 0.
    """

    text: str
    build: str = ""
    missing: str = ""
    is_crash: bool = False
    exit_code: int = 0


class Evidence(NamedTuple):
    """One run of a command, script or function.

    Attributes:
        home: the nodes on the submitter's computer.
        has_workspace: whether it stands for a run in the submitter's folder, so that `home` decides.
        is_checked: whether its kind has to be compared with `home` first.
        is_repeatable: whether it had no effect outside its folders, and the submitter allows another run.
        platform: the node's system, processor and locale.
        builds: the node's programs that it started, as name and build.
        doubts: empty for a clean run.
        unstarted: the programs that it could not start.
        sample: excerpts of its standard output and files, by name. Most runs have none.
        effect: a clause that names its first effect outside its folders, "" for none.
        fan_out: the step of which it is an item, else "". Each is checked by itself, as a map is.
        cpu_s, waited_s: see `swarm.wire.usage.Commands`; 0 if they were not measured.
        lack: if it was stopped for something that only `home` has, the line for the user; else "".
    """

    home: tuple[NodeId, ...]
    has_workspace: bool
    is_checked: bool
    is_repeatable: bool
    platform: str
    builds: tuple[tuple[str, str], ...]
    doubts: tuple[Doubt, ...] = ()
    unstarted: tuple[str, ...] = ()
    sample: tuple[tuple[str, bytes], ...] = ()
    effect: str = ""
    fan_out: str = ""
    cpu_s: float = 0.0
    waited_s: float = 0.0
    lack: str = ""

    def kind(self) -> tuple[object, ...]:
        """Return what is equal for runs that one check covers."""
        return (self.platform, self.builds, tuple(sorted([one.text for one in self.doubts])), self.fan_out)

    def packed(self) -> bytes:
        """Return the bytes for `Completion.evidence`."""
        return pack([_plain(field) for field in self])


def evidence_untrusted(data: bytes) -> Evidence:
    """Return the evidence of a completion; raises DecodeError."""
    body = unpack_body_untrusted(data)
    return Evidence(
        tuple(body.take_ids(NODE_ID_SIZE)),
        body.take_bool(),
        body.take_bool(),
        body.take_bool(),
        body.take_text(),
        tuple([(row.take_text(), row.take_text()) for row in body.take_bodies()]),
        tuple([_doubt(row) for row in body.take_bodies()]),
        tuple([Body([name]).take_text() for name in body.take_list()]),
        tuple([(row.take_text(), row.take_bytes()) for row in body.take_bodies()]),
        body.take_text(),
        body.take_text(),
        body.take_number() if body.has_more() else 0.0,
        body.take_number() if body.has_more() else 0.0,
        body.take_text() if body.has_more() else "",
    )


def _doubt(row: Body) -> Doubt:
    text, build, missing, is_crash = row.take_text(), row.take_text(), row.take_text(), row.take_bool()
    return Doubt(text, build, missing, is_crash, row.take_int() if row.has_more() else 0)


def _plain(value: object) -> object:
    if isinstance(value, tuple):
        return [_plain(one) for one in value]
    return value.encode(errors="backslashreplace").decode() if isinstance(value, str) else value
