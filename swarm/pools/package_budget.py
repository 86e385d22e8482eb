"""Keeps the CPU time that this computer spends on the nodes' packages within a share of the run."""

from __future__ import annotations

import threading
import time
from typing import Final

import swarm
from swarm.adapter.nodes import package_pacer
from swarm.pools.core.policy import Policy
from swarm.pools.driver import drivers
from swarm.pools.summary import NOT_READY, account, reasons

_POLL_S: Final = 0.25
_lock: Final = threading.Lock()


def pace_packages(mesh: swarm.Mesh) -> None:
    """Apply the budget to what this thread submits."""
    if mesh.is_private:  # else the program's own tasks would wait too
        package_pacer.set(wait_until_affordable)


def wait_until_affordable(cpu_s: float) -> None:
    """Wait until the program is expected to run long enough to spend some time on its packages."""
    granted: list[bool] = []

    def ask(policy: Policy, now: float) -> None:
        with _lock:
            if not granted and policy.can_afford_packages(cpu_s, now):
                account.packages_s += cpu_s
                granted.append(True)

    while not granted:
        for driver in list(drivers):
            driver.apply(ask, driver.scheduler.policy)
        if not granted:
            reasons[NOT_READY] = (
                "the run was too short to send the nodes its packages; one run with --remote sends them"
            )
            time.sleep(_POLL_S)
