"""Joins the output of a resumed attempt to that of its checkpoint, and checks the joint.

A *step* lies between two writes of the state. A program that resumes skips the first part of a step, which
its state counts, and repeats the rest. Only its output shows where it goes on. So the interrupted step is
compared with its neighbours, by the *patterns* of their lines: the text without its numbers.
"""

from __future__ import annotations

import bisect
import itertools
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, TypeAlias, final

WINDOW_BYTES: Final = 1024 * 1024
STEPS_MAX: Final = 16
"""So much is compared on each side of a joint."""
_BLOCK_BYTES: Final = 1024
"""The size of a buffer is a multiple of it, and nearly four times as much at least."""
_NUMBER: Final = re.compile(r"[ \t+-]{0,40}(?<![0-9a-f])[a-f]*[0-9][0-9a-f.+-]*[ \t]*")
_ANY: Final = ""
"""The pattern of all lines."""

Mark: TypeAlias = tuple[int, int, bool]
"""The offsets between which the state was written, and whether that was the first write of its attempt."""
Read: TypeAlias = Callable[[int, int], bytes]
"""Returns the output between two offsets."""


@dataclass
class Joint:
    """Where an attempt has resumed. Its fields go into checkpoints as JSON, with lines as Latin-1.

    Attributes:
        offset: where the attempt's own output begins.
        before, after: the nearest writes of the state.
        opening_bytes, header_bytes: of the output up to the first write of all, and up to the first step.
        buffering: a program that may have had output in a buffer, "" for none.
        alike: lines before the joint that may have been printed again with other numbers.
        dropped, kept: lines that came again, and were taken to occur once in a run, or in each step.
    """

    offset: int
    before: list[Mark]
    opening_bytes: int
    buffering: str
    header_bytes: int = 0
    after: list[Mark] = field(default_factory=list)
    alike: list[str] = field(default_factory=list)
    dropped: list[str] = field(default_factory=list)
    kept: list[str] = field(default_factory=list)


@final
class _Lines:
    """The output between two offsets. A line belongs where it begins."""

    def __init__(self, read: Read, start: int, end: int) -> None:
        self.all = _split(read(max(start, 0), end))
        self.starts = list(itertools.accumulate(map(len, self.all), initial=max(start, 0)))

    def between(self, start: int, end: int) -> list[str]:
        return self.all[bisect.bisect_left(self.starts, start) : bisect.bisect_left(self.starts, end)]

    def steps(self, marks: list[Mark]) -> list[tuple[Mark, Mark]]:
        """Return the undisturbed steps that it has whole."""
        inside = [one for one in marks if self.starts[0] <= one[0] and one[1] <= self.starts[-1]]
        return [(first, last) for first, last in itertools.pairwise(inside) if not last[2]]

    def regular(self, marks: list[Mark]) -> dict[str, tuple[int, int]]:
        """Return the patterns that each step may have equally often, with the bounds of that count."""
        least, most = Counter[str](), Counter[str]()
        for number, (first, last) in enumerate(self.steps(marks)):
            least |= _count(self.between(first[1], last[0]))
            possible = _count(self.between(first[0], last[1]))
            most = most & possible if number else possible
        return {one: (least[one], count) for one, count in most.items() if least[one] <= count}


def join(joint: Joint, read: Read, new: bytes, unsure_bytes: int) -> bytes:
    """Move a joint back to the first line that is printed again, and return what follows it.

    Args:
        joint, read: at the end of the checkpoint's output, and that output.
        new: what the attempt has printed up to its first write of the state.
        unsure_bytes: so many at its end may have followed that write.
    """
    old = _Lines(read, joint.offset - WINDOW_BYTES, joint.offset)
    size = _header_bytes(joint, old, read, _split(new))
    new, joint.header_bytes = new[size:], joint.header_bytes + size
    sure = _split(new[: max(len(new) - unsure_bytes, 0)])
    # Only a few steps show which lines are the same in each.
    offset = _first_repeat(joint, old, sure, _split(new) if len(joint.before) > 2 else sure)
    low, high, is_first = joint.before[-1]
    if old.starts[0] <= high < offset and _begins_again(
        read(high, joint.offset), new, old.regular(joint.before)
    ):
        offset = high
    joint.offset = offset
    joint.kept = joint.kept if joint.offset >= joint.opening_bytes else []
    joint.before[-1] = low, min(high, joint.offset), is_first
    last = {_pattern(line): line for line in old.between(high, joint.offset)}
    joint.alike = [last[one] for one in _count(sure) if one in last][:STEPS_MAX]
    return new


def _begins_again(rest: bytes, new: bytes, regular: dict[str, tuple[int, int]]) -> bool:
    """Return whether all that followed the state comes again, unless a whole step has it twice."""
    again = _count(_split(new))
    return new.startswith(rest) and all(
        [again[one] >= regular.get(one, (0, 0))[0] for one in _count(_split(rest))]
    )


def _header_bytes(joint: Joint, old: _Lines, read: Read, new: list[str]) -> int:
    """Return the size of the lines with which both attempts begin, and which no step prints."""
    opening = _opening(joint, read)
    of_steps, header = _count(old.between(joint.opening_bytes, joint.offset)), list[str]()
    for first, second in zip(opening, new, strict=False):
        if first != second or not first.endswith("\n"):
            break
        header.append(first)
    while header and _pattern(header[-1]) in of_steps:
        header.pop()
    if header == opening and len(joint.before) == 1:
        joint.kept += header[-1:]
        return 0
    joint.dropped += header[-1:] * (len(joint.before) == 1)
    return sum(map(len, header))


def _first_repeat(joint: Joint, old: _Lines, sure: list[str], new: list[str]) -> int:
    low, high, _ = joint.before[-1]
    recurring = {_pattern(line) for line, count in Counter(old.all).items() if count > 1}
    regular, earlier, again = old.regular(joint.before), _count(old.between(0, high)), _count(sure)
    step, texts, lines = Counter(again), set(new), old.between(low, joint.offset)
    starts = old.starts[-len(lines) - 1 : -1]
    unmatched = [
        at for at, one in zip(starts, lines, strict=True) if one[-1] == "\n" and not again[_pattern(one)]
    ]
    for start, line in zip(starts, lines, strict=True):
        pattern = _pattern(line)
        if line in texts and pattern not in recurring:
            joint.dropped += [line] * (start < high)
            return start
        step[pattern] += start >= high
        if start < high or (unmatched and start <= unmatched[-1]):
            continue
        is_surplus = step[pattern] > regular[pattern][1] if pattern in regular else pattern not in earlier
        if (again[pattern] and is_surplus) or (
            line[-1] != "\n" and any(one.startswith(line) for one in sure)
        ):
            return start
    return joint.offset


def doubt_about(joint: Joint, read: Read) -> str:
    """Return why the whole output of a run may be wrong at a joint, with a fix; "" if nothing shows that."""
    lines = _Lines(read, joint.offset - WINDOW_BYTES, joint.offset + WINDOW_BYTES)
    if joint.buffering and _may_buffer(joint, lines):
        cure = "flush before writing the state, or send a final table to a file"
        return f"may lack lines that {joint.buffering!r} had not flushed; {cure}"
    cure = "print a step's lines just before writing its state"
    if joint.before[-1][1] < lines.starts[0]:
        return f"may repeat some of the {joint.offset - joint.before[-1][1]} bytes after the state; {cure}"
    opening = _count(_opening(joint, read))
    for verb, found in (("lack", _skipped(joint, lines, opening)), ("repeat", _repeated(joint, lines))):
        if found:
            line = found[0].encode("latin-1").decode(errors="replace").strip()
            return f"may {verb} a line like {line[:60]!r}; {cure}"
    return ""


def _may_buffer(joint: Joint, lines: _Lines) -> bool:
    """Return False if output has come step by step, or is only a summary at the end."""
    marks = [*joint.before, *joint.after]
    # What a program flushes when it exits may arrive with its last state.
    sizes = [b[b is not marks[-1]] - a[1] for a, b in itertools.pairwise(marks) if not b[2]]
    uneven = [size for size in sizes if size % _BLOCK_BYTES]
    if uneven and (uneven == sizes or min(uneven) < 3 * _BLOCK_BYTES):
        return False
    later = lines.between(joint.offset, lines.starts[-1])
    return any(sizes) or len(set(map(_pattern, later))) < len(later) or len(later) >= max(len(joint.after), 1)


def _skipped(joint: Joint, lines: _Lines, opening: Counter[str]) -> list[str]:
    """Return lines that follow the state in other steps. Those of the opening precede it."""
    marks, start, end = [*joint.before, *joint.after], joint.before[-1][0], lines.starts[-1]
    step_end, steps = joint.after[0][1] if joint.after else end, lines.steps(marks)
    saved, whole = _count(lines.between(start, joint.offset)), _count(lines.between(start, step_end))
    if not joint.after:  # what the program prints in the end stands for no line of its last step
        whole[_ANY] = saved[_ANY]
    lacking = {
        one
        for one, (least, _) in (lines.regular(marks) if len(steps) > 1 else {}).items()
        if whole[one] < least and saved[one] + opening[one] < least
    }
    examples = lines.between(steps[0][0][0], steps[0][1][1]) if lacking else []
    found = [line for line in examples if _pattern(line) in lacking] or examples
    return found + [line for line in lines.between(step_end, end) if line in joint.dropped]


def _repeated(joint: Joint, lines: _Lines) -> list[str]:
    end, regular = lines.starts[-1], lines.regular([*joint.before, *joint.after])
    step_end = joint.after[0][0] if joint.after else end
    whole, later = _count(lines.between(joint.before[-1][1], step_end)), lines.between(joint.offset, end)
    found = [line for line in joint.kept if len(joint.after) > 1 and later.count(line) < 2]
    for line in joint.alike:
        pattern = _pattern(line)
        if whole[pattern] > regular.get(pattern, (0, 0))[1] and not _counts_on(line, later):
            found.append(line)
    return found


def _counts_on(line: str, later: list[str]) -> bool:
    """Return whether a number in a line rises evenly through the next two of its pattern."""
    pattern = _pattern(line)
    rows = [line, *itertools.islice((one for one in later if _pattern(one) == pattern), 2)]
    columns = zip(*[map(int, re.findall(r"[0-9]{1,18}", one)) for one in rows], strict=False)
    return len(rows) == 3 and any(0 < second - first == third - second for first, second, third in columns)


def _opening(joint: Joint, read: Read) -> list[str]:
    return _split(read(0, min(joint.opening_bytes, WINDOW_BYTES))[joint.header_bytes :])


def _split(data: bytes) -> list[str]:
    return [line.decode("latin-1") for line in data.splitlines(keepends=True)]


def _pattern(line: str) -> str:
    return _NUMBER.sub("0", line)


def _count(lines: list[str]) -> Counter[str]:
    return Counter(map(_pattern, lines)) + Counter({_ANY: len(lines)})
