"""A simulated client of the mesh's files: it writes, renames and removes, through any node that runs."""

from __future__ import annotations

from hashlib import blake2b
from typing import Any, Final, final

from sims.cluster import Cluster
from swarm.core.ids import NO_BALLOT
from swarm.core.rng import Rng
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.files import BLOCKS_PREFIX, FILES_OP, BlockRef, Content, Row, parent_of, row_untrusted
from swarm.wire.messages import CLIENT_CALL, CLIENT_REPLY

COPIES: Final = 2
BLOCK_BYTES: Final = 100_000


@final
class FileClient:
    """Makes one request at a time, and repeats it until it is answered.

    Attributes:
        answer: to the last request, None while it is open.
        written, removed: by id, the files whose writes and whose removals were acknowledged.
        archived: by id, the files that it has moved away from /shared, which nobody removes afterwards.
        doomed: ids of the files that may have been removed or replaced.
    """

    def __init__(self, cluster: Cluster, name: str, attached: int) -> None:
        self._cluster: Final = cluster
        self._name: Final = name
        self._rng: Final = Rng(f"files:{name}")
        self.attached = attached
        self._session, self._epoch, self._number = -1, -1, 0
        self._args: dict[str, object] = {}
        self._writing: list[Row] = []
        self._folder = 0
        self.answer: dict[str, Any] | None = {}
        self.written: Final[dict[bytes, Row]] = {}
        self.removed: Final[dict[bytes, Row]] = {}
        self.doomed: Final[dict[bytes, bool]] = {}
        self.archived: Final[dict[bytes, Row]] = {}
        self._removing: list[Row] = []

    def _unique(self, size: int) -> bytes:
        self._number += 1
        return blake2b(f"{self._name}:{self._number}".encode(), digest_size=size).digest()

    def _wall_s(self) -> float:
        return self._cluster.engine.now + self._cluster.hosts[self.attached].wall_offset_s

    def ask(self, what: str, path: str, more: dict[str, object] | None = None) -> None:
        """Begin a request."""
        now = self._wall_s()
        self._args = {"do": what, "path": path, "token": self._unique(8), "mtime": now, **(more or {})}
        self.answer = None
        self._send(True)

    def write(self, paths: list[str], blocks: int = 1, overwrite: bool = True) -> list[Row]:
        """Begin to write a file of some blocks, or several files that share one; return their rows."""
        names = [(BLOCKS_PREFIX + b"s", int.from_bytes(self._unique(3), "big"), at) for at in range(blocks)]
        refs = [BlockRef(name, self._unique(16), BLOCK_BYTES) for name in names]
        content = Content(BLOCK_BYTES * blocks, self._wall_s(), COPIES, b"", 0, len(paths), refs)
        self._writing = [Row(self._unique(12), 1, b"", path, content) for path in paths]
        files = [row.to_wire() for row in self._writing]
        self.ask("write", paths[0], {"files": files, "blocks": [], "copies": COPIES, "overwrite": overwrite})
        return self._writing

    def act(self) -> None:
        """Begin a random request unless one is open. Only the file /shared is written by others too."""
        if self.answer is None:
            return
        folder, choice = f"/{self._name}/{self._folder}", self._rng.below(13)
        here = [row for row in self.written.values() if row.path.startswith(folder + "/")]
        here = [row for row in here if row.id not in self.doomed]
        if self._args.get("path") == "/shared" and "target" in self._args and "errno" not in self.answer:
            self.ask("list", parent_of(str(self._args["target"])), {"deep": True, "after": ""})
        elif choice == 12:
            self.ask("move", "/shared", {"target": f"/archive/{self._name}-{self._number}/report"})
        elif choice in (0, 10, 11):
            self.doomed[self.write(["/shared"])[0].id] = True
        elif choice == 1 and here:
            self._folder += 1
            self.ask("move", folder, {"target": f"/done/{self._name}-{self._folder}"})
        elif choice in (2, 3) and here:
            self._removing = [here[self._rng.below(len(here))]]
            self.doomed[self._removing[0].id] = True
            self.ask("move", self._removing[0].path)
        else:
            count = 3 if choice == 4 else 1
            self.write([f"{folder}/{self._number}-{at}" for at in range(count)], 2 if choice == 5 else 1)

    def poll(self) -> None:
        """Read what came, and go to another node if the own one is down."""
        if self.answer is None and not self._is_attached():
            self._send(True)
        if self._session < 0:
            return
        for payload in self._cluster.take_client_frames(self.attached, self._session):
            frame = unpack_frame_untrusted(payload)
            if frame.kind == CLIENT_REPLY and frame.body[0] == self._number and self.answer is None:
                self._take(frame.body[1] is True, frame.body[2])

    def _take(self, ok: bool, value: Any) -> None:
        if not ok or "pending" in value or "lost" in value or "stuck" in value:
            self._send(ok and "lost" in value)
            return
        if "errno" not in value:
            self.written.update({row.id: row for row in self._writing})
            self.removed.update({row.id: row for row in self._removing})
        self.answer, self._writing, self._removing = value, [], []
        if "rows" in value and str(self._args["path"]).startswith(f"/archive/{self._name}-"):
            self.archived.update({row.id: row for row in self.rows() if not row.is_folder()})

    def wait(self, limit_s: float = 60.0) -> dict[str, Any]:
        """Run the cluster until the request is answered, and return the answer."""
        end = self._cluster.engine.now + limit_s
        while self.answer is None:
            assert self._cluster.engine.now < end, f"no answer to {self._args['do']} in {limit_s:g} s"
            self._cluster.run_until(self._cluster.engine.now + 0.01)
            self.poll()
        return self.answer

    def rows(self) -> list[Row]:
        """Return the rows in the answer to a "list"."""
        assert self.answer is not None, "the request is answered"
        return [row_untrusted(row) for row, _ in self.answer["rows"]]

    def _is_attached(self) -> bool:
        own = self._cluster.hosts[self.attached]
        return own.node is not None and own.epoch == self._epoch

    def _send(self, with_blocks: bool) -> None:
        cluster = self._cluster
        if not self._is_attached():
            running = [host.index for host in cluster.hosts if host.node is not None]
            if not running:
                return
            self.attached = min([index for index in running if index >= self.attached] or running)
            self._session, self._epoch = cluster.attach(self.attached), cluster.hosts[self.attached].epoch
        for block in self._writing[0].content.blocks if self._writing and with_blocks else []:
            if self._is_attached() and not cluster.hosts[self.attached].is_full:
                cluster.put(self.attached, block.name, block.digest, block.size)
        self._number += 1
        if self._is_attached():
            body: list[object] = [self._number, FILES_OP, self._args]
            payload = pack_frame(CLIENT_CALL, Stamp(b"", NO_BALLOT, 0), body)
            cluster.send_from_client(self.attached, self._session, payload)
