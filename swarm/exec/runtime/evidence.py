"""Turns the trace and the results of a command into `swarm.wire.evidence` for the leader."""

from __future__ import annotations

import functools
import importlib
import io
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from typing import IO, Final, TypeAlias

from swarm.core.comparison import sample_step, text_of
from swarm.core.ids import NODE_ID_SIZE, parse_short
from swarm.exec.ipc.submitter import is_home, locale_text, submitter
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.start_errors import own_architecture
from swarm.trees.originals import DELETED, read_originals
from swarm.wire.evidence import UNPACKED, Doubt, Evidence
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_LAYER
from swarm.workspace.steps.layers import as_archive, combined, layer_untrusted
from swarm.workspace.tracing.judge import MISSING, judge, unstarted
from swarm.workspace.tracing.trace import Trace

Sample: TypeAlias = dict[str, bytes]

FIRST_SAMPLES: Final = 2
LATER_SAMPLES: Final = 32
"""Of first and of later attempts, for each job, kind and executor: samples stay in the job's record."""
LATER_STEP: Final = 8
"""Beyond those, one later attempt in so many has one, for the check of a node that joins late."""
SAMPLE_BYTES: Final = 16 * 1024
READ_BYTES: Final = 16 * 1024 * 1024
"""About how much is kept, and read, of standard output and of all files together."""
FILES_MAX: Final = 32
DOUBTS_MAX: Final = 32
_LINE_BYTES: Final = 160
_DIGESTED_LINES: Final = 5000
_COMPRESSIONS: Final = {b"\x1f\x8b\x08": "gzip", b"BZh": "bz2", b"\xfd7z": "lzma"}
_UNPACKED_BYTES: Final = 1024 * 1024
_KINDS_MAX: Final = 1024
# Cuts are made by words, since rounding changes the lengths of numbers.
_FIRST_WORDS: Final = re.compile(rb"(?:[\s,;]{0,16}[^\s,;]{0,40}){0,16}")
_FLOAT: Final = re.compile(rb"-?\d{1,20}\.\d+(?:[eE][-+]?\d+)?")

_sampled: Final[Counter[object]] = Counter()


def run_with_evidence(
    context: TaskContext,
    run: Callable[[Stream], list[Output]],
    stream: Stream,
    tell: Callable[[bytes], None],
    fan_out: str,
) -> list[Output]:
    """Run a command, and `tell` its evidence. Returns and raises as `run`.

    An untraced run has none, except at home, with whose results those of other nodes are compared.
    """
    attempt = context.attempt
    has_workspace = context.folder.is_workspace
    printed = bytearray()

    def noting(number: int, data: bytes) -> None:
        if number == 1 and len(printed) < READ_BYTES:  # a command that has failed streams its result
            printed.extend(data)
        stream(number, data)

    attempt.trace = Trace()  # it may be starting again, without the tracer
    attempt.cpu_s = attempt.waited_s = 0.0
    try:
        outputs = run(noting)
    except AttemptFailed as error:
        # A failure with a type is swarm's own, such as a file that cannot arrive, or an exception.
        is_of_work = not error.failure.type_name or (error.failure.traceback and not error.failure.status)
        if (attempt.trace.is_complete or is_home()) and (is_of_work or attempt.trace.outside or attempt.lack):
            tell(evidence_of(attempt, has_workspace, lambda: _excerpts("", io.BytesIO(printed)), fan_out))
        raise
    if attempt.trace.is_complete or is_home():
        tell(evidence_of(attempt, has_workspace, lambda: sample_of(outputs, context.writer), fan_out))
    return outputs


def evidence_of(
    attempt: Attempt, has_workspace: bool, sample: Callable[[], Sample] | None = None, fan_out: str = ""
) -> bytes:
    """Return the packed evidence of an attempt; `sample` is called if a check may need it.

    Without one, the work is not compared with a run at home.
    """
    trace = attempt.trace
    settings, doubts = submitter(), judge(trace)
    lasting = judge(trace, confirmed=doubts)
    has_tried = any([one.was_tried for one in trace.missing])  # for which `env` and shells exit with 127
    told = [
        Doubt(
            one.text,
            "" if one in lasting else one.build or "?",
            one.subject * (one.kind == MISSING),
            one.is_crash and not (one.status == 127 and has_tried),
            max(one.status, 0),
        )
        for one in doubts
    ]
    if attempt.lack:  # it was killed, which explains the others
        told = [Doubt("something was not sent")]
    if len(told) > DOUBTS_MAX:
        told[DOUBTS_MAX:] = [Doubt("many things went wrong")]
    evidence = Evidence(
        tuple([parse_short(one, NODE_ID_SIZE) for one in settings.home]),
        has_workspace,
        settings.is_checked and sample is not None,
        trace.is_repeatable and settings.may_repeat,
        _system_of(attempt.job),
        tuple(trace.builds.items()),
        tuple(told),
        tuple(unstarted(trace)[:DOUBTS_MAX]),
        effect=trace.effect if settings.may_repeat else "",
        fan_out=fan_out,
        cpu_s=attempt.cpu_s,
        waited_s=attempt.waited_s,
        lack=attempt.lack,
    )
    return evidence._replace(
        sample=tuple(sample().items()) if sample and _is_sampled(attempt, evidence) else ()
    ).packed()


@functools.lru_cache(1)
def _system_of(_job: str) -> str:
    return f"{sys.platform} {own_architecture()} {locale_text()}"


def _is_sampled(attempt: Attempt, evidence: Evidence) -> bool:
    may_be_compared = evidence.is_repeatable or is_home()
    if not (evidence.home and evidence.has_workspace and evidence.is_checked and may_be_compared):
        return False
    if len(_sampled) > _KINDS_MAX:
        _sampled.clear()
    key = (attempt.job, evidence.kind(), attempt.number > 1)
    _sampled[key] += 1
    if attempt.number > 1:
        return _sampled[key] <= LATER_SAMPLES or _sampled[key] % LATER_STEP == 0
    return _sampled[key] <= FIRST_SAMPLES and not is_home()


def sample_of(outputs: list[Output], writer: OutputWriter) -> Sample:
    """Return excerpts of a command's first output, which is its standard output, and of its directories."""
    sample = {"": b""}
    for index, output in enumerate(outputs):
        with writer.path_of(index).open("rb") if output.data is None else io.BytesIO(output.data) as file:
            if output.encoding == ENCODING_DIRECTORY:
                sample |= _sample_of_files(file)
            elif output.encoding == ENCODING_LAYER:
                changes = layer_untrusted(writer.path_of(index) if output.data is None else output.data)
                with tempfile.TemporaryFile() as archive:
                    archive.writelines(as_archive(combined(changes)))
                    archive.seek(0)
                    sample |= _sample_of_files(archive)
            elif not index:
                sample |= _excerpts("", file)
    return sample


def _sample_of_files(packed: IO[bytes]) -> Sample:
    import tarfile  # half a megabyte that most executors never need

    with tarfile.open(fileobj=packed, mode="r:") as archive:
        made = {one.name: one for one in archive if one.name != "." and "__pycache__" not in one.name}
        originals = read_originals(archive.pax_headers.get("comment", ""))
        removed = [f"{name} (removed)" for name, one in originals.items() if one.change == DELETED]
        names = sorted([*made, *removed])
        sample = dict.fromkeys(names[:: sample_step(len(names), FILES_MAX)], b"")
        count = len(sample)
        for member in [made[name] for name in sample if name in made]:
            if member.isreg() and (file := archive.extractfile(member)):
                sample |= _excerpts(member.name, file, count)
            else:
                sample[member.name] = ascii(member.linkname).encode()
    if count < len(names):
        sample[f"{len(names)} in all ({digest_of(ascii(names).encode()).hex()})"] = b""
    return sample


def _excerpts(name: str, file: IO[bytes], share: int = 1) -> Sample:
    """Return that of a file, and of its content if it is compressed: only the encoder's bytes may differ."""
    module = _COMPRESSIONS.get(file.read(3))
    file.seek(0)
    sample = {name: excerpt(file, share)}
    if module:
        file.seek(0)
        try:
            with importlib.import_module(module).open(file) as unpacked:
                content = unpacked.read(_UNPACKED_BYTES)
        except ImportError:
            return sample
        except Exception as error:  # each module has its own for damaged data
            content = type(error).__name__.encode()
        if len(content) == _UNPACKED_BYTES:  # cut at a power of two of lines, which rounding seldom changes
            lines = content.split(b"\n")
            content = b"\n".join(lines[: 1 << max(len(lines) - 1, 1).bit_length() - 1])
        sample[(name or "stdout") + UNPACKED] = excerpt(io.BytesIO(content), share)
    return sample


def excerpt(file: IO[bytes], share: int = 1) -> bytes:
    """Return what is compared of one of `share` files: a digest, short text, or some lines of long text."""
    size_max = SAMPLE_BYTES // share
    head = file.read(SAMPLE_BYTES + 1)
    if text_of(head) is None or (len(head) > size_max and b"\0" in head):
        return b"\0%d %b" % (file.seek(0, io.SEEK_END), digest_of(head))
    if len(head) <= size_max:
        return head
    lines = (head + file.read(READ_BYTES // share)).split(b"\n")
    half = max(size_max // _LINE_BYTES // 2, 1)
    chosen = [*lines[:half], *lines[half :: sample_step(len(lines), half)], *lines[-2:]]
    digested = _FLOAT.sub(b"", b"\n".join(lines[:: sample_step(len(lines), _DIGESTED_LINES)]))
    summary = f"lines {len(lines)} digest {digest_of(digested).hex()}".encode()
    return b"\n".join([*[found[0] for line in chosen if (found := _FIRST_WORDS.match(line))], summary])
