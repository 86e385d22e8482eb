"""What the client of a trial offers from an earlier job, as `swarm.client.reuse` does.

That job had the same graph, but some tasks were edited since, and gave either another result or the same.
Edited tasks have no offer. The offers behind one with another result are stale, and only the leader can tell.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import NamedTuple

from sims.trials import fan_outs
from sims.trials.case import JobPlan
from sims.trials.jobs import groups_of, needs_of, simulated_output
from swarm.core.rng import Rng
from swarm.wire.facts import REUSED, Completion, Output, digest_of_inputs


class Offers(NamedTuple):
    """Those of one job.

    Attributes:
        completions: the successes of the earlier job.
        stored: the host and the task of each large result that is still there.
    """

    completions: list[Completion]
    stored: list[tuple[int, int, Output]]


def offers_of(plan: JobPlan, job: bytes, host_count: int) -> Offers:
    """Return the offers for a planned job; none unless it has a `reuse_seed`."""
    if plan.shape == fan_outs.SHAPE:
        return Offers(fan_outs.offers_of(plan, job), [])
    offers = Offers([], [])
    rng = Rng(f"reuse:{plan.reuse_seed}")
    groups = groups_of(plan)
    digests: list[bytes] = []
    for task, producers in enumerate(needs_of(plan) if plan.reuse_seed else []):
        inputs = [digests[producer] for producer in producers]
        if task in groups:
            digests.append(blake2b(b"".join(inputs), digest_size=16).digest())
            continue
        is_edited = rng.unit() < 0.15
        edit = b"before the edit" if is_edited and rng.unit() < 0.5 else b""
        output = simulated_output(plan, job, task, b"".join(inputs) + edit)
        digests.append(output.digest)
        if not is_edited:
            offers.completions.append(
                Completion(task, 1, REUSED, digest_of_inputs(inputs), 0.0, [output], None)
            )
            if output.data is None and rng.unit() < 0.7:
                offers.stored.append((rng.below(host_count), task, output))
    return offers
