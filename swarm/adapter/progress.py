"""swarm's own progress bar and closing line, for an adapter that counts tasks itself."""

from __future__ import annotations

from swarm.client.progress import ProgressBar
from swarm.client.views.own_node import NodeCpu
from swarm.client.views.usage import usage_line

__all__ = ["NodeCpu", "ProgressBar", "usage_line"]
