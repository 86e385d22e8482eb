"""The nodes of a mesh of this host only: child processes in temporary homes, gone at the end.

For tests, notebooks and trying things: ``with swarm.local(nodes=2) as mesh:`` and ``swarm up``. However this
process ends, its nodes notice by their lifelines, stop, and remove their homes.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import shutil
import stat
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.core.errors import ConfigError, ConnectionLost, SwarmError
from swarm.core.ids import Address, short
from swarm.core.resources import resource_words, resources_of
from swarm.home.api_client import call_local
from swarm.home.directory import Home, running_pid
from swarm.home.launch import Starting, check_can_run_nodes, stop_daemon
from swarm.home.options import DaemonOptions

if TYPE_CHECKING:
    from swarm.net.security.invitation import Invitation

NODES_MAX: Final = 64
STOP_TIMEOUT_S: Final = 5.0
MEET_TIMEOUT_S: Final = 20.0
HOME_PREFIX: Final = "swarm-local-"
ABANDONED_S: Final = 600.0
"""A home this old in which no node runs was left by one that was killed together with its starter."""
_POLL_S: Final = 0.005
_LOOPBACK: Final = "127.0.0.1"


@final
class LocalNodes:
    """Some nodes on the loopback interface with a secret of their own.

    Attributes:
        invitation: to this mesh, with the address of its first node; there once they are started.
        ready: what each node's ready file says: id, name, host, port, pid.
        homes: their home directories, in the same order.
    """

    def __init__(
        self, count: int, cores: float | None = None, arguments: Sequence[str] = (), resources: object = ()
    ) -> None:
        """Start nothing yet.

        Args:
            count: how many nodes, 1 to 64.
            cores: of each; None shares this host's among them.
            arguments: tags ``key=value`` for every node.
            resources: of every node, as the task option of that name.

        Raises:
            ConfigError: `count` is out of range, or this is Windows.
        """
        check_can_run_nodes()
        if not 1 <= count <= NODES_MAX:
            raise ConfigError(f"the number of nodes is from 1 to {NODES_MAX}, not {count!r}")
        self._count = count
        self._process = os.getpid()
        self._cores = cores if cores is not None else max(1, (os.cpu_count() or 1) // count)
        self._tags = (arguments,) if isinstance(arguments, str) else tuple(arguments)
        self._resources = tuple(resource_words(resources_of(resources, "resources")))
        self._starting: Starting | None = None
        self.invitation: Invitation
        self.ready: list[dict[str, Any]] = []
        self.homes: list[Home] = []

    def launch(self) -> None:
        """Start the processes, which load their modules until :meth:`start`; :meth:`stop` ends them.

        Raises:
            StartFailed: says why one did not start.
        """
        atexit.register(self.stop)
        for _ in range(self._count):
            self.homes.append(Home(Path(tempfile.mkdtemp(prefix=HOME_PREFIX))))
        self._starting = Starting([self._options(number) for number in range(self._count)], dies_with_us=True)
        sweep_homes(Path(tempfile.gettempdir()))

    def start(self) -> None:
        """Start the nodes and wait until all are ready and see each other; none is left otherwise.

        Raises:
            StartFailed: says why one did not start.
            ConnectionLost: they do not see each other.
        """
        try:
            if not self.homes:
                self.launch()
            assert self._starting is not None, "the nodes are launched"
            from swarm.net.security.invitation import Invitation, new_secret  # slow, and now beside theirs

            secret = new_secret()
            self.invitation = Invitation(secret, None, f"local-{short(secret[:3])}", [], uses_multicast=False)
            self.ready = []
            for some in (range(1), range(1, self._count)):
                for number in some:
                    self._starting.invite(number, self.invitation.to_text())
                for number in some:
                    self.ready.append(self._starting.wait(number).ready)
                self.invitation = self.invitation.placed(self.addresses()[:1])
            self._wait_met()
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Stop the nodes and remove their homes; harmless the second time, and in a forked child."""
        atexit.unregister(self.stop)
        if os.getpid() != self._process:
            return
        starting, self._starting = self._starting, None
        if starting is not None and len(self.ready) < self._count:
            starting.kill()
        homes, self.homes = self.homes, []
        if homes:
            try:
                from concurrent.futures import ThreadPoolExecutor  # it would delay the launch

                with ThreadPoolExecutor(max_workers=len(homes)) as pool:
                    list(pool.map(_stop, homes))
            except RuntimeError:  # there are no new threads while Python exits
                for home in homes:
                    _stop(home)
        if starting is not None:
            starting.kill()

    def addresses(self) -> list[Address]:
        """Return the nodes' addresses."""
        return [(_LOOPBACK, int(ready["port"])) for ready in self.ready]

    def _wait_met(self) -> None:
        """Wait until every node sees the others, so that whoever counts nodes or slots counts all.

        Raises:
            ConnectionLost: one does not see them in time.
        """
        give_up = time.monotonic() + MEET_TIMEOUT_S
        for home in self.homes:
            while int(call_local(home, "status")["members"]["alive"]) < self._count:
                if time.monotonic() > give_up:
                    raise ConnectionLost(f"the {self._count} nodes do not see each other; see {home.log}")
                time.sleep(_POLL_S)  # a daemon answers questions and tells nothing by itself

    def _options(self, number: int) -> DaemonOptions:
        return DaemonOptions(
            home=self.homes[number].root,
            name=f"local-{number + 1}",
            listen=_LOOPBACK,
            no_multicast=True,
            cores=str(self._cores),
            tag=self._tags,
            resource=self._resources,
            temporary=True,
        )


def sweep_homes(folder: Path) -> int:
    """Remove our temporary homes whose node is gone, with the secrets in them, and return how many."""
    swept = 0
    for root in folder.glob(f"{HOME_PREFIX}*"):
        with contextlib.suppress(OSError):
            about = root.lstat()
            is_ours = stat.S_ISDIR(about.st_mode) and about.st_uid == os.getuid()
            if is_ours and time.time() - about.st_mtime > ABANDONED_S and running_pid(Home(root)) is None:
                shutil.rmtree(root, ignore_errors=True)
                swept += 1
    return swept


def _stop(home: Home) -> None:
    with contextlib.suppress(SwarmError):
        stop_daemon(home, timeout_s=STOP_TIMEOUT_S)
    shutil.rmtree(home.root, ignore_errors=True)
