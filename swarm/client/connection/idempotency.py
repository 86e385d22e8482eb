"""The same work under the same word is one job, whoever submits it and however often."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Final

from swarm.client.jobs.job import ClientJob
from swarm.client.specs.sendable import checked_text, shown
from swarm.core.errors import ConfigError
from swarm.core.ids import JOB_ID_SIZE
from swarm.wire.facts import digest_of
from swarm.wire.job_part import DIGEST_KEY

_DOMAIN: Final = b"swarm submit --id "


def name_work(job: ClientJob, word: object, keep: Sequence[Hashable] = ()) -> None:
    """Give a job that holds all its tasks, and was not sent, the id of its work under a word.

    Whatever tells its submitters apart is taken out of it: the mesh refuses two contents under one id.

    Raises:
        ConfigError: the word is none, or no UTF-8 text.
    """
    if not isinstance(word, str) or not word:
        raise ConfigError(f"the id is any word that is not empty, not {shown(word)}")
    about = f"{checked_text(word, 'the id')}\0{job.meta['name']}\0{job.meta['priority']}\0"
    if keep:
        about += f"{sorted({job.builder.graph.nodes[key] for key in keep})}\0"
    if job.meta["on_error"] != "fail":
        about += f"{job.meta['on_error']}\0"
    if "keep_s" in job.meta:
        about += f"{job.meta['keep_s']}s\0"
    job.meta["submitter"] = f"--id {word}"
    for key in ("parent", "submitted_at", "script", "origins", DIGEST_KEY):  # a rotation changes that key
        job.meta.pop(key, None)
    job.rename(digest_of(_DOMAIN + about.encode() + job.builder.content())[:JOB_ID_SIZE])
    job.builder.add_catalog()
