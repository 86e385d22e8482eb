"""The client's side of `swarm upgrade`, `reboot` and `poweroff`: one node at a time, each to its end."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, final

from swarm.client.connection.locate import find_reach
from swarm.client.mesh import Mesh, connect
from swarm.client.node_calls import call_on_each, current_rows
from swarm.client.node_rows import is_present, why_rejects, why_unavailable
from swarm.core.errors import SwarmError, TransportError
from swarm.exec.worker.pause import DRAINING
from swarm.fleet import agent
from swarm.fleet.commands import restarting, start
from swarm.home import maintenance as orders
from swarm.home.api_client import call_local
from swarm.home.directory import Home
from swarm.home.launch import ready_of
from swarm.home.mesh_file import NotAllowed
from swarm.provision.python_source import PythonSource
from swarm.provision.wheel_choice import PROJECT, Platform, choose, rank
from swarm.provision.wheelhouse import Wheelhouse, complete, download_command, missing

Row = Mapping[str, Any]

NAMESPACE: Final = "maintenance"
POLL_S: Final = 1.0
ASK_S: Final = 10.0
ABSENT_LOOKS: Final = 15
SPARE_S: Final = 150.0
"""For a node to stop and start, besides draining and its trial."""
_CALL: Final = "import json, pickle, sys; f, a = pickle.load(sys.stdin.buffer); print(json.dumps(f(*a)))"


class Skipped(SwarmError):
    """A node cannot take part, and nothing on it was changed."""


class Failed(SwarmError):
    """An order went wrong, so the other nodes are to be left alone."""


@final
class Rollout:
    """Gives orders of one kind. It reconnects as the nodes come and go; close it in the end.

    Args:
        action: one of `swarm.home.maintenance.ACTIONS`.
        home, invitation: which mesh, as for :func:`swarm.connect`.
        drain_s, timeout_s: see `swarm.home.maintenance.Order`.

    Attributes:
        on_drain: is called again and again with a session and a node's row, while that node drains.

    Raises:
        NotAllowed: the caller is only a client.
    """

    def __init__(
        self, action: str, home: Path | None, invitation: str, drain_s: float, timeout_s: float
    ) -> None:
        self._action: Final = action
        self._home: Final = Home(home)
        self._invitation: Final = invitation
        self._times: Final = (drain_s, timeout_s)
        self._opened: Mesh | None = None
        self.on_drain: Callable[[Mesh, dict[str, Any]], None] = lambda _mesh, _node: None
        self._key()
        self._own_id: Final = (ready_of(self._home) or {}).get("id")
        # Root must not run the Python of another user's node, nor leave its own files there.
        is_owner = self._own_id is not None and self._home.root.stat().st_uid == os.geteuid()
        self._direct_id: Final = self._own_id if is_owner else None

    def close(self) -> None:
        """Close the session; the next question opens another."""
        opened, self._opened = self._opened, None
        if opened is not None:
            with contextlib.suppress(TransportError, TimeoutError):
                opened.close(cancel=True)

    def nodes(self) -> list[dict[str, Any]]:
        """Return the rows of the members."""
        return list(self._mesh().call("nodes", timeout=ASK_S))

    def in_turn(self, nodes: list[dict[str, Any]]) -> Iterator[Row]:
        """Yield the nodes with the present leader last; only this machine goes down later."""
        waiting = sorted(nodes, key=lambda node: str(node["name"]))
        while waiting:
            leaders = {row["id"] for row in self._patiently(self.nodes) if row["leader"]}
            waiting.sort(key=lambda node: (self._goes_down_with_us(node), node["id"] in leaders))
            yield waiting.pop(0)

    def upgrade(
        self, node: Row, wheels: Wheelhouse, may_go_back: bool = True, python: PythonSource | None = None
    ) -> str:
        """Upgrade a node and return what was done; raises `Skipped` or `Failed`.

        Unless it `may_go_back`, a node keeps a newer release, and the compiled build of the same one.
        With `python` it moves to that interpreter, and `wheels` is completed for it.
        """
        state = self._check(node)
        if state["isolated"] and not (state["has_prefix"] and node["id"] == self._direct_id):
            cure = (
                "run `swarm upgrade` on it" if state["has_prefix"] else "upgrade it with pip and restart it"
            )
            raise Skipped(f"it isolates its tasks, so no task can install anything; {cure}")
        platform = Platform(*state["platform"][: len(Platform._fields)])
        is_compiled = state["compiled"] and (python is None or python.version == platform.python)
        more = []
        if python is not None:
            platform = platform._replace(python=python.version)
            more.append(self._python_for(node, platform, python, wheels))
        chosen = {wheel.name: wheel for wheel in choose(wheels, platform)}
        if PROJECT not in chosen:
            raise Skipped(f"no wheel of swarm fits {platform}; add the pure one")
        offer = chosen[PROJECT]
        if not may_go_back and rank(state["version"], is_compiled) > rank(offer.version, not offer.is_pure):
            build = "compiled" if state["compiled"] else "pure"
            raise Skipped(
                f"it runs swarm {state['version']} ({build}), and this computer has only "
                f"{offer.file} for it; name the wheels that you want, as in `swarm upgrade dist/`"
            )
        files = {wheel.file: wheels[wheel].read_bytes() for wheel in chosen.values()}
        release, error = self._call(node, agent.stage, files, *more)
        if error:
            raise Failed(error)
        runs = f"runs {offer.file}" + (f" on Python {python.version}" if python else "")
        if release == state["release"]:
            return f"already {runs}"
        after = self._await_outcome(node, self._give(node, state, release))
        if python and (lost := sorted({*state["packages"]} - {*after.get("packages", state["packages"])})):
            runs += f", without these packages of its old Python: {', '.join(lost)}"
        if platform.python != state["platform"][0]:
            runs += "; submit again any service, schedule or detached job that brought it compiled packages"
        return f"now {runs}"

    def _python_for(
        self, node: Row, platform: Platform, python: PythonSource, wheels: Wheelhouse
    ) -> tuple[list[Any], bytes]:
        """Return the archive for a node as `agent.stage` takes it, and add the wheels that it needs."""
        if platform.system != "linux" or not platform.glibc:
            raise Skipped("--python is for Linux with glibc; upgrade its Python with its package manager")
        if platform.machine not in python.machines:
            raise Skipped(
                f"this Python is for {' and '.join(python.machines)}; "
                f"give --python an archive for {platform.machine}"
            )
        about, path = python.archive_for(platform.machine)
        complete(wheels, [platform], self._home.root / "downloads/wheels", download=True)
        if names := missing(wheels, platform):
            raise Skipped(
                f"the package index gave no wheel of {', '.join(names)} for {platform}; where one does, run "
                f"`{download_command(names, platform)}`, and name that folder after `swarm upgrade`"
            )
        return list(about), path.read_bytes()

    def shut_down(self, node: Row) -> str:
        """Reboot or power off a node's machine and return what was done; raises `Skipped` or `Failed`."""
        state = self._check(node)
        order = self._give(node, state)
        if self._goes_down_with_us(node):
            return "goes down when its tasks have ended; if it stays up, `swarm events` says why"
        if self._action == orders.POWEROFF:
            return self._await_absence(node, order)
        if self._await_outcome(node, order)["boot"] == state["boot"] != "":
            raise Failed("the node is back, but its machine has not rebooted")
        return "has rebooted"

    def shut_down_at(self, node: Row, moment: float) -> str:
        """Leave an order with a node for a time by this computer's clock; raises `Skipped`."""
        if not node["slots"]:
            raise Skipped("the node runs no tasks (--cores 0), so nothing can wait there; leave out --at")
        state, name = self._check(node), f"{self._action}-{node['name']}"
        clock_s = state["clock_s"] + moment - time.time()
        text = self._order(node, state, "").to_text()
        submitter = restarting(self._mesh(), NAMESPACE, name, {"tags": [f"id={node['id']}"]})
        cancel = f"`swarm actors stop {name}`"
        call = (agent.deliver_at, text, orders.proof_of(self._key(), text), clock_s)
        try:
            start(submitter, f"it has such an order already; cancel that with {cancel}", *call)
        except SwarmError as error:
            raise Skipped(str(error)) from None
        when = time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(moment))
        return f"goes down at {when}; {cancel} cancels it"

    def _check(self, node: Row) -> dict[str, Any]:
        """Return the state of a node that would take an order."""
        if reason := why_rejects(self._mesh(), node):
            raise Skipped(reason)
        state, error = self._patiently(lambda: self._call(node, agent.inspect))
        if error:
            row = current_rows(self._mesh(), [node])[0]
            is_idle = is_present(row) and why_unavailable(row) != ""
            advice = f"; run `swarm {self._action} --on {node['name']}` on it" if is_idle else ""
            raise Skipped(error + advice)
        if self._action not in state["allowed"]:
            if self._action == orders.UPGRADE:
                raise Skipped(
                    "its owner has not allowed it; run `swarm join --restart --allow-upgrades` on it"
                )
            raise Skipped(
                f"its owner has not allowed it; put `{self._action} = true` under [maintenance] in "
                f"{state['config']}, and run `swarm join --restart` on it"
            )
        return dict(state)

    def _order(self, node: Row, state: Row, release: str) -> orders.Order:
        has_others = any([row["state"] == "alive" and row["id"] != node["id"] for row in self.nodes()])
        identity = os.urandom(8).hex()
        return orders.Order(
            identity, self._action, node["id"], state["boot"], *self._times, has_others, release
        )

    def _give(self, node: Row, state: Row, release: str = "") -> orders.Order:
        order = self._order(node, state, release)
        text = order.to_text()
        with contextlib.suppress(TransportError, TimeoutError):  # it may have acted; its record will tell
            refusal = self._call(node, agent.deliver, text, orders.proof_of(self._key(), text))[1]
            if refusal.startswith(agent.REFUSED):
                raise Failed(refusal)
        return order

    def _await_outcome(self, node: Row, order: orders.Order) -> dict[str, Any]:
        """Return the state of a node once it is back, and has carried out an order."""
        row = None
        for row in self._looks(node):
            if state := self._outcome(row, order):
                return state
        if row is not None and row["state"] == "alive":
            raise Failed(f"the outcome is unknown: {why_unavailable(row) or 'the node does not tell'}")
        cure = (
            "see `swarm events` there"
            if order.release
            else "does it start at boot (`swarm service install`)?"
        )
        raise Failed(f"the node has not come back; {cure}")

    def _await_absence(self, node: Row, order: orders.Order) -> str:
        """Wait until a node is gone, and long enough that it would be back had its command failed."""
        absent = 0
        for row in self._looks(node):
            absent = absent + 1 if row is None or row["state"] in ("left", "dead") else 0
            if absent > ABSENT_LOOKS or self._outcome(row, order):
                return "has left the mesh to power off"
        raise Failed("the node is still up; see `swarm events` there")

    def _outcome(self, row: Row | None, order: orders.Order) -> dict[str, Any] | None:
        """Return the state of a node that has carried out an order, None while that is open."""
        if row is None or row["state"] != "alive" or (why_unavailable(row) and row["id"] != self._direct_id):
            return None
        try:
            state, error = self._call(row, agent.inspect)
        except (TransportError, TimeoutError):
            self.close()
            return None
        if error:
            return None
        known = state["orders"].get(order.id, {"state": orders.FAILED, "error": "the order did not arrive"})
        if known["state"] == orders.FAILED:
            raise Failed(known["error"])
        return dict(state) if known["state"] == orders.DONE else None

    def _looks(self, node: Row) -> Iterator[Row | None]:
        """Yield the row of a node again and again, for as long as an order may take; None when unknown."""
        give_up = time.monotonic() + sum(self._times) + SPARE_S
        while time.monotonic() < give_up:
            time.sleep(POLL_S)
            try:
                rows = self.nodes()
            except (TransportError, TimeoutError):
                self.close()
                rows = []
            found = next((row for row in rows if row["id"] == node["id"]), None)
            if found is not None and found["reason"] == DRAINING:
                self.on_drain(self._mesh(), found)
            yield found

    def _call(self, node: Row, step: Callable[..., Any], *args: Any) -> tuple[Any, str]:
        """Run a step on a node; on this machine's own without a task, since it may run none."""
        if node["id"] != self._direct_id:
            outcomes = call_on_each(self._mesh(), [node], self._action, step, None, *args)
            return outcomes[node["id"]]
        try:
            python = call_local(self._home, "maintenance.state")["python"]
        except SwarmError as error:
            return None, str(error)
        # By the node's Python: this command may belong to another installation.
        done = subprocess.run(
            [python, "-P", "-c", _CALL],
            input=pickle.dumps((step, (self._home, *args))),
            env=None if python == sys.executable else orders.release_environment(),
            capture_output=True,
            check=False,
        )
        if done.returncode:
            return None, done.stderr.decode(errors="replace").strip().rpartition("\n")[2] or "it was killed"
        value, error_text = json.loads(done.stdout)
        return value, error_text

    def _patiently(self, ask: Callable[[], Any]) -> Any:
        """Return an answer, from a new session if the node of the old one has gone."""
        try:
            return ask()
        except (TransportError, TimeoutError):
            self.close()
            return ask()

    def _goes_down_with_us(self, node: Row) -> bool:
        return self._action != orders.UPGRADE and node["id"] == self._own_id

    def _mesh(self) -> Mesh:
        if self._opened is None:
            name = f"swarm {self._action}"
            self._opened = connect(
                mesh=self._invitation, home=self._home.root, name=name, output=False, workspace="inherit"
            )
            self._opened.following.infers = False  # orders need no packages, and must reach old nodes
        return self._opened

    def _key(self) -> bytes:
        keys = find_reach("", self._invitation, self._home.root).keys
        if keys is None:
            raise NotAllowed(
                f"`swarm {self._action}` needs a member's rights, and this computer is only a client; "
                "run it on a node"
            )
        return keys.order_key
