"""``/nodes``: the state, pausing and pins of each node."""

from __future__ import annotations

import errno
import threading
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from swarm.cli.ninep.entries import Entry, Folder, GeneratedFile, refusal, status_file
from swarm.client.management.result_files import file_name
from swarm.client.node_rows import is_present
from swarm.core.ids import short
from swarm.gpio.board import Board, PinError, pins_of

if TYPE_CHECKING:
    from swarm import Mesh

_ANSWER_BYTES_MAX: Final = 4096
_CONTROL_TIMEOUT_S: Final = 30.0


class Nodes:
    """The folders of live nodes. A pin that was set stays reserved until ``in`` is written to it."""

    def __init__(self, mesh: Mesh) -> None:
        self._mesh = mesh
        self._boards: dict[str, Board] = {}
        self._outputs: set[tuple[Board, int]] = set()
        self._lock = threading.Lock()

    def folders(self) -> list[Entry]:
        """Return a folder for each node."""
        rows = [row for row in self._mesh.nodes() if is_present(row)]
        return [Folder(file_name(row["name"]), partial(self._files, row["id"])) for row in rows]

    def close(self) -> None:
        """Make all pins inputs again."""
        for board in self._boards.values():
            board.close()

    def _files(self, node: str) -> list[Entry]:
        return [
            status_file(partial(self._row, node)),
            GeneratedFile("ctl", lambda: b"pause resume\n", partial(self._control, node)),
            Folder("gpio", partial(self._pins, node)),
        ]

    def _row(self, node: str) -> dict[str, Any]:
        for row in self._mesh.nodes():
            if row["id"] == node:
                return row
        raise refusal(errno.ENOENT)

    def _control(self, node: str, word: str) -> None:
        name, engine = self._row(node)["name"], self._mesh.engine
        if word not in ("pause", "resume"):
            raise refusal(errno.EINVAL, f"node {name} cannot {word!r}; write pause or resume")
        peers = [peer for peer in engine.session.peers if short(peer.node) == node]
        if not peers:
            raise refusal(errno.EHOSTUNREACH, f"node {name} is not in the mesh at present")
        ask = partial(engine.get_json, peers[0], f"/control/{word}", _ANSWER_BYTES_MAX, "PUT")
        answer = self._mesh.run_trio(ask, _CONTROL_TIMEOUT_S)
        if isinstance(answer, dict) and answer.get("refusal"):
            raise refusal(errno.EACCES, f"node {name} does not {word}: {answer['refusal']}")

    def _pins(self, node: str) -> list[Entry]:
        return [
            GeneratedFile(str(pin), partial(self._read_pin, node, pin), partial(self._write_pin, node, pin))
            for pin in pins_of(self._row(node))
        ]

    def _read_pin(self, node: str, pin: int) -> bytes:
        with self._lock:
            state = self._call(node, "get", pin, "state")
            if (self._boards[node], pin) not in self._outputs:
                self._call(node, "release", pin)
        return b"1\n" if state else b"0\n"

    def _write_pin(self, node: str, pin: int, word: str) -> None:
        if word not in ("0", "1", "in"):
            raise refusal(errno.EINVAL, f"pin {pin} cannot be {word!r}; write 0, 1 or in")
        with self._lock:
            if word == "in":
                self._call(node, "release", pin)
                self._outputs.discard((self._boards[node], pin))
            else:
                self._call(node, "call", pin, "output_with_state", int(word))
                self._outputs.add((self._boards[node], pin))

    def _call(self, node: str, operation: str, *arguments: object) -> object:
        try:
            if node not in self._boards or self._boards[node].is_lost():
                self._boards[node] = Board(self._mesh, self._row(node))
            return self._boards[node].call(operation, *arguments)
        except PinError as error:
            raise refusal(errno.EBUSY if error.kind == "GPIOPinInUse" else errno.EIO, str(error)) from None
