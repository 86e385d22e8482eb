"""The finished runs that `swarm retry --update` offers to a step. They travel as one layer.

Only the step's node can tell whether one still counts, since that depends on what its ancestors write now.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from swarm.workspace.steps.layers import FILE, Change, layer_untrusted, packed_layer
from swarm.workspace.steps.records import StepRecord, packed_records, step_records_untrusted


class EarlierRun(NamedTuple):
    """One such run.

    Attributes:
        outputs: its results, with their encodings as modes; none if it must not be reused.
        unchanged: the submitted names that differ only by the job's own results, or by their times.
        consumed: a file that has its saved appends, or its saved result in place of what it read; else "".
    """

    record: StepRecord
    outputs: list[Change]
    changes: list[Change]
    unchanged: list[str]
    consumed: str


def packed_runs(runs: list[EarlierRun]) -> Iterator[bytes]:
    """Yield the bytes of the input."""
    changes = []
    for number, run in enumerate(runs):
        heads = [packed_records([run.record]), json.dumps([len(run.outputs), *run[3:]]).encode()]
        own = [Change((0, 0), "", FILE, size=len(one), digest=run.record.key, source=one) for one in heads]
        changes += [one._replace(order=(number, 0)) for one in (*own, *run.outputs, *run.changes)]
    return packed_layer(changes)


def runs_in(source: Path | bytes, keys: set[bytes]) -> dict[bytes | str, EarlierRun]:
    """Return the runs with some keys, and by name those that have `consumed` a file; raises OSError."""
    found: dict[bytes | str, EarlierRun] = {}
    for _, (record, head, *rest) in itertools.groupby(layer_untrusted(source), lambda one: one.order):
        count, unchanged, consumed = json.loads(head.read())
        if record.digest in keys:
            (run,) = step_records_untrusted(record.read())
            found[run.key] = EarlierRun(run, rest[:count], rest[count:], unchanged, consumed)
        elif consumed:  # its command may have been edited
            (run,) = step_records_untrusted(record.read())
            found[run.name] = EarlierRun(run, [], [], [], consumed)
    return found
