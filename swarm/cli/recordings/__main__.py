"""Prints the record that the argument names as JSON, or an `error` and whether it `is_usage`."""

from __future__ import annotations

import json
import sys
from typing import Any

from swarm.cli.recordings.jobs import job_record
from swarm.cli.recordings.runs import run_record
from swarm.core.errors import ConfigError, SwarmError


def _answer(name: str) -> dict[str, Any]:
    try:
        return run_record(name) or job_record(name)
    except SwarmError as error:
        return {"error": str(error), "is_usage": isinstance(error, ConfigError)}


if __name__ == "__main__":
    print(json.dumps(_answer(sys.argv[1])))
