"""The client's end of a connection to the pins of a node. It does not need gpiozero."""

from __future__ import annotations

import contextlib
import getpass
import queue
import socket
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.errors import ChannelError, ConfigError, SwarmError
from swarm.gpio.driver import EDGE, ERROR, drive_pins
from swarm.processes import Receiver, Sender

if TYPE_CHECKING:
    from swarm import Mesh

START_S: Final = 30.0


class PinError(SwarmError):
    """An operation on a pin failed; `kind` names the class of the error on the board."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(message)
        self.kind = kind


def pins_of(node: dict[str, Any]) -> list[int]:
    """Return the numbers of the pins that a row of `Mesh.nodes` offers."""
    names = [name.removeprefix("gpio:") for name in node.get("resources") or {} if name.startswith("gpio:")]
    return sorted([int(name) for name in names if name.isdecimal()])


def find_board(mesh: Mesh, wanted: str) -> dict[str, Any]:
    """Return the live node with a name or id; for "", the only one that offers pins.

    Raises:
        ConfigError: there is not exactly one such node, or it offers no pins.
    """
    living = [row for row in mesh.nodes() if row["state"] in ("alive", "suspect")]
    boards = [row for row in living if pins_of(row)]
    found = [row for row in living if row["name"] == wanted] if wanted else boards
    found = found or [row for row in living if len(wanted) >= 4 and row["id"].startswith(wanted)]
    if len(found) == 1 and pins_of(found[0]):
        return found[0]
    if len(found) == 1 or not boards:
        who = f"node {wanted} offers no" if found else "no live node offers"
        raise ConfigError(f"{who} GPIO pins; start the node with --resource gpio:2..27")
    known = ", ".join([f"{row['name']} ({row['id'][:8]})" for row in boards])
    state = repr(wanted) if wanted else "not set"
    raise ConfigError(f"SWARM_GPIO_NODE is {state}; set it to the name or ID of one of {known}")


class Board:
    """The pins of one node. Thread-safe.

    Args:
        mesh: an open mesh.
        node: a row of `Mesh.nodes`.
        on_edge: gets pin number, the board's time in seconds and the state, in a thread of its own.

    Attributes:
        revision: the board's revision code, hexadecimal.

    Raises:
        PinError: the node cannot drive pins now.
    """

    def __init__(
        self, mesh: Mesh, node: dict[str, Any], on_edge: Callable[[int, float, object], None] | None = None
    ) -> None:
        self._name = node["name"]
        owner = f"{Path(sys.argv[0]).name} of {getpass.getuser()}@{socket.gethostname()}"
        own = {"env_vars": {"SWARM_SEND_PACKAGES": "0"}}  # the board's gpiozero suits its hardware
        options = mesh.options(cpus=0, environment=own, tags=[f"id={node['id']}"], meta={"gpio_owner": owner})
        self._driver = options.spawn(drive_pins, {"id": node["id"], "name": node["name"]})
        self._requests = Sender(self._driver)
        self._lock = threading.Lock()
        self._replies: queue.SimpleQueue[tuple[Any, ...]] = queue.SimpleQueue()
        self._edges: queue.SimpleQueue[tuple[Any, ...] | None] = queue.SimpleQueue()
        self._posted: deque[tuple[str, tuple[object, ...]]] = deque()
        self._unanswered = 0
        self._end = ""
        try:
            self._driver.wait_started(START_S)
            threading.Thread(target=self._receive, name="swarm-gpio", daemon=True).start()
            threading.Thread(target=self._call_back, args=[on_edge], daemon=True).start()
            self.revision: str = self.call("open")
        except (TimeoutError, PinError) as error:
            self._driver.kill()
            raise PinError("BadPinFactory", str(error)) from None

    def call(self, operation: str, *arguments: object) -> Any:
        """Return the value of a method of `swarm.gpio.driver.Driver`.

        Raises:
            PinError: it failed, or the board is lost.
        """
        with self._lock:
            while self._posted:
                self._send(*self._posted.popleft())
            self._send(operation, arguments)
            reply: tuple[Any, ...] = ()
            while self._unanswered and not self._end:  # only the last reply is this call's
                reply = self._replies.get()
                self._unanswered -= 1
                if reply[0] is None:
                    self._end = reply[1]
            if self._end:
                raise PinError("PinError", self._end)
        if reply[0] == ERROR:
            raise PinError(*reply[1:])
        return reply[1]

    def post(self, operation: str, *arguments: object) -> None:
        """Perform an operation soon, before any later call. It never waits, so finalizers may call it."""
        self._posted.append((operation, arguments))
        self._edges.put(())

    def is_lost(self) -> bool:
        """Return whether a call has found that the driver is gone; the node has reset its pins then."""
        return bool(self._end)

    def close(self) -> None:
        """Make all pins inputs, and end the driver."""
        with contextlib.suppress(SwarmError):  # the node resets the pins of a driver that is gone
            self.call("close")
            self._driver.kill()

    def _send(self, operation: str, arguments: tuple[object, ...]) -> None:
        with contextlib.suppress(ChannelError):  # the receiving thread says why
            self._requests.send((operation, arguments))
        self._unanswered += 1

    def _receive(self) -> None:
        try:
            for message in Receiver(self._driver):
                if message[0] == EDGE:
                    self._edges.put(message[1:])
                else:
                    self._replies.put(message)
            why = "its driver has ended"
        except SwarmError as error:
            why = str(error)
        self._replies.put((None, f"the pins of {self._name} are lost: {why}"))
        self._edges.put(None)

    def _call_back(self, on_edge: Callable[[int, float, object], None] | None) -> None:
        """Callbacks use pins themselves, so they cannot run in the thread that receives the replies."""
        while (edge := self._edges.get()) is not None:
            try:
                if edge and on_edge is not None:
                    on_edge(*edge)
                elif self._posted:
                    with contextlib.suppress(SwarmError):
                        self.call("ticks")
            except Exception:  # noqa: BLE001 - later edges are still delivered
                traceback.print_exc()
