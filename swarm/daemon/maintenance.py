"""The daemon's part of `swarm upgrade`, `reboot` and `poweroff`: accept an order, drain, and hand over.

A task cannot restart its node, since it dies with it. So it passes the order to this operation, and the
drained daemon replaces itself with `swarm.fleet.restart`, which keeps the pid that a supervisor watches.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hmac
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final, NoReturn, final

import trio

from swarm.core.errors import ConfigError, LocalProtocolError, StorageError
from swarm.core.ids import short
from swarm.daemon.api.server import Operation
from swarm.daemon.assembly import Assembly
from swarm.exec.isolation.limits import ISOLATED
from swarm.home import maintenance as orders
from swarm.net.security.keys import MeshKeys


@final
class Maintenance:
    """Answers the operations ``maintenance.…``.

    Args:
        parts: of the node.
        leave: makes the daemon drain for at most so many seconds, and end.
        is_stopping: whether it is ending already.

    Attributes:
        order: the one that is carried out when the daemon has ended, None for none.
    """

    def __init__(
        self, parts: Assembly, leave: Callable[[float], None], is_stopping: Callable[[], bool]
    ) -> None:
        self._parts: Final = parts
        self._leave: Final = leave
        self._is_stopping: Final = is_stopping
        self._release: Final = str(Path(sys.prefix).resolve())  # now: a link to it may change
        self._lock: Final = trio.Lock()
        self.order: orders.Order | None = None

    def by_name(self) -> dict[str, Operation]:
        """Return the operations as the local API wants them."""
        return {"maintenance.state": self._state, "maintenance.order": self._accept}

    async def _state(self, _args: dict[str, object]) -> object:
        async with self._lock:
            records = await trio.to_thread.run_sync(orders.read_records, self._parts.home)
        for identity, known in records.items():
            is_on_trial = known["pid"] == os.getppid() and orders.TRIAL_VARIABLE in os.environ
            is_pending = self.order is not None and self.order.id == identity
            if known["state"] == orders.ACCEPTED and not is_on_trial and not is_pending:
                known.update(state=orders.FAILED, error="the node was stopped before it was done")
        return {
            "allowed": sorted(self._parts.settings.maintenance),
            "config": str(self._parts.home.config),
            "isolated": self._parts.settings.limits.sandbox == ISOLATED,
            "boot": orders.boot_id(),
            "clock_s": orders.boot_clock_s(),
            "release": self._release,
            "python": sys.executable,
            "orders": records,
        }

    async def _accept(self, args: dict[str, object]) -> object:
        parts, text, proof = self._parts, str(args.get("order")), str(args.get("proof"))
        expected = orders.proof_of(MeshKeys(parts.keys.invitation.secret).order_key, text)
        if not hmac.compare_digest(proof.encode(errors="replace"), expected.encode()):
            raise ConfigError("the order is not from a member with the mesh's present key; give it again")
        order = orders.order_of(text)
        async with self._lock:
            if order.id in await trio.to_thread.run_sync(orders.read_records, parts.home):
                return None
            if order.action not in parts.settings.maintenance:
                raise ConfigError(f"[maintenance] in {parts.home.config} does not allow {order.action}")
            if order.action == orders.UPGRADE and parts.settings.limits.is_lent:
                # A release runs outside the sandbox, so it must lie where no task can write.
                releases = Path(self._release).parent
                if releases.name != "releases" or Path(order.release).parent != releases:
                    raise ConfigError("a lent node is upgraded only by `swarm upgrade` on its own computer")
            if (order.node, order.boot) != (short(parts.key.node_id), orders.boot_id()):
                raise ConfigError(
                    "the order is for another node, or from before its last boot; give it again"
                )
            if self._is_stopping() or orders.TRIAL_VARIABLE in os.environ:
                raise LocalProtocolError("the node is stopping or being upgraded; try again later")
            await trio.to_thread.run_sync(orders.record, parts.home, order, orders.ACCEPTED)
            if not self._is_stopping():
                parts.log.event("maintenance_accepted", {"action": order.action, "order": order.id})
                self._leave(order.drain_s)
                self.order = order
        return None

    def hand_over(self, order: orders.Order) -> NoReturn:
        """Become the program that carries out an order and then starts the node again.

        Raises:
            StorageError: the interpreter cannot be started.
        """
        parts = self._parts
        # The home remembers the consent, and an older release would refuse that option.
        arguments = dataclasses.replace(parts.options, new=False, allow_upgrades=False).to_arguments()
        command = json.dumps(parts.settings.maintenance[order.action])
        words = [sys.executable, "-P", "-m", "swarm.fleet.restart", order.to_text(), command, *arguments]
        with contextlib.suppress(OSError):
            os.execv(words[0], words)  # noqa: S606 - no shell is wanted
        raise StorageError(
            f"cannot start {words[0]} for the {order.action}; start the node with `swarm join`"
        )
