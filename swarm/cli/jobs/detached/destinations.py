"""Lets `attach`, `results` and `retry` save the files of a job where its submission would have."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from swarm.cli.shared import complain, is_given
from swarm.client.management.destinations import (
    Destination,
    destination_of,
    forget_destination,
    record_destination,
)
from swarm.core.ids import short

if TYPE_CHECKING:
    from swarm.cli.jobs.saving.delivery import Delivery


def remember_destination(job: bytes, delivery: Delivery) -> bool:
    """Record where a job's results go; return False if they have no place, or it cannot be recorded."""
    if not delivery.has_destination():
        forget_destination(short(job))  # of an earlier submission with the same --id
        return False
    destination = Destination(
        str(Path.cwd()),
        delivery.origins,
        delivery.submitted_at,
        None if delivery.save is None else str(delivery.save),
        None if delivery.output is None else str(delivery.output),
        delivery.is_tree,
        delivery.is_quiet,
    )
    return record_destination(short(job), destination)


def recorded_destination(row: dict[str, Any]) -> Destination | None:
    """Return where a job's files belong; those of a graph that a script has detached go with the script's."""
    recorded = destination_of(row["job"])
    if recorded is None and "is_detached" in row and (inherited := destination_of(row["parent"])):
        recorded = inherited._replace(is_saved=False)
        record_destination(row["job"], recorded)
    return recorded


def restore_destination(row: dict[str, Any], delivery: Delivery) -> None:
    """Give a delivery the layout of a job, and its place unless options name one.

    The folder of the submission becomes the current one then.
    """
    recorded = None if delivery.save or delivery.output else recorded_destination(row)
    delivery.is_tree |= "has_workspace" in row and delivery.output is None
    if recorded is None:
        return
    try:
        if not Path().samefile(recorded.folder):
            os.chdir(recorded.folder)
            complain(f"working in {recorded.folder}, where the job was submitted")
    except OSError as error:
        complain(f"the job's files cannot go to {recorded.folder}, where it was submitted: {error.strerror}")
        return
    delivery.save = None if recorded.save is None else Path(recorded.save)
    delivery.output = None if recorded.output is None else Path(recorded.output)
    delivery.is_resumed = any([place.exists() for place in (delivery.save, delivery.output) if place])
    delivery.is_tree |= recorded.is_tree
    delivery.is_quiet = recorded.is_quiet
    delivery.origins = tuple(recorded.origins)
    if not is_given("submitted_at"):
        delivery.submitted_at = recorded.submitted_at


def note_saved(job: str, delivery: Delivery) -> None:
    """Record that an ended job's files are where they belong, if the delivery has put them all there."""
    recorded = destination_of(job)
    if recorded is None or delivery.lost:
        return
    place = Path(recorded.folder, recorded.save or recorded.output or "")
    if place.resolve() == (delivery.save or delivery.output or Path(os.devnull)).resolve():
        record_destination(job, recorded._replace(is_saved=True))
