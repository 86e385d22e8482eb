"""What the nodes cache of jobs' files (`swarm.daemon.storage.job_files`)."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import Any, final

from swarm.client.inference.nodes import Nodes
from swarm.core.ids import NODE_ID_SIZE, parse_short
from swarm.exec.ipc.wheels import wheel_name
from swarm.net.transfer.object_client import ObjectClient


@final
class NodeCaches:
    """Asks all present nodes; its methods raise SwarmError if none can be reached."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    def held(self) -> set[str]:
        """Return the names of the cached objects that tasks can still get when this computer sleeps."""
        rows = self._ask("held")
        is_near = self._nodes._addresses[0][0] in ("127.0.0.1", "::1", "localhost")
        apart = [row for row in rows if not (row["is_entry"] and is_near)]
        return {name for row in apart or rows for name in row.get("files", ())}

    def remove(self, job: str) -> None:
        """Delete what only this job has used, given its short id."""
        self._ask(f"remove.{job}")

    def fetch_failed(self, job: str, folder: Path) -> dict[int, Path]:
        """Bring the packed directories that failed tasks have left into a folder; return them by task."""
        left = [(one, row) for row in self._ask(f"failed.{job}") for one in row.get("files", ())]
        last = {one[0]: (*one[2:], row) for one, row in sorted(left, key=lambda pair: pair[0])}

        async def fetch(name: str, size: int, row: dict[str, Any], client: ObjectClient) -> Path:
            digest, addresses = bytes.fromhex(name), [(host, port) for host, port in row["addresses"]]
            source = (
                parse_short(row["id"], NODE_ID_SIZE),
                self._nodes._addresses[: row["is_entry"]] + addresses,
            )
            return await client.fetch_object(wheel_name(digest), digest, size, [source], folder)

        return {task: self._nodes._run(functools.partial(fetch, *one)) for task, one in last.items()}

    def _ask(self, question: str) -> list[dict[str, Any]]:
        return self._nodes._rows(f"all.files.{question}", 15.0)
