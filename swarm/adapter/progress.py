"""The progress bar that swarm's own waits show, for an adapter that counts tasks itself."""

from __future__ import annotations

from swarm.client.progress import ProgressBar

__all__ = ["ProgressBar"]
