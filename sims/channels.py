"""Simulated processes and programs: the endpoints and switches of the product, on a simulated mesh.

A process is submitted and placed as a real one is, on an executor that only pretends to work. Its endpoint
exists while that executor holds it, and goes with it or with its host. Links between an endpoint and its
switch are looked at in steps, and lose nothing while they last; those between nodes are the simulator's.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Any, Final, final

from sims.channel_invariants import check_endpoint, check_switch
from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster
from swarm.channels.endpoint import DELIVERED, ENDED, FORGOTTEN_BITS, START_SHIFT, Endpoint
from swarm.channels.switch import ONWARD, Switch
from swarm.core.ids import JOB_ID_SIZE, NO_BALLOT, NO_NODE
from swarm.core.resources import PROCESS_TAG
from swarm.wire.channel_frames import ATTACH, MESSAGES, SWITCH_SESSION, is_channel_frame, pack_header
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.job_part import JobPart, TaskOptions
from swarm.wire.messages import CLIENT_CALL, CLIENT_REPLY
from swarm.wire.processes import ANNOUNCE, ANNOUNCE_S, BEGIN, FIND, META_KEY

STEP_S: Final = 0.01
FOR_EVER_S: Final = 1e6


@final
class Party:
    """One run of a process, or a program.

    Attributes:
        host: where it is attached, -1 while it is not.
        start: which start of its process it is; 0 for a program, and before the leader has said so.
        heard: the messages that came, with their senders.
        fates: how peers have ended, in order.
        is_reading: whether it consumes what comes; else senders are held back.
    """

    def __init__(self, world: ChannelWorld, pid: bytes, token: int, is_program: bool) -> None:
        self.core: Final = Endpoint(pid, token << FORGOTTEN_BITS)
        self.pid, self.token, self.is_program = pid, token, is_program
        self.host, self.epoch, self.session, self.start = -1, -1, -1, 0
        self.heard: list[tuple[bytes, bytes]] = []
        self.fates: list[tuple[bytes, str]] = []
        self.is_reading = True
        self.answers: dict[int, Callable[[Any], object]] = {}
        self.ask_at = 0.0
        self._world: Final = world

    def send(self, pid: bytes, data: bytes) -> None:
        """Queue a message."""
        now = self._world.cluster.engine.now
        self.core.send(self.core.peer(pid, now), MESSAGES, 0, 0, [data], now)

    def watch(self, pid: bytes) -> None:
        """Wait for a peer, as a receiver does."""
        now = self._world.cluster.engine.now
        self.core.watch(self.core.peer(pid, now), MESSAGES, True, now)

    def take_events(self) -> None:
        """Note what the endpoint tells."""
        for event in self.core.events:
            if event.kind == DELIVERED:
                self.heard.append((event.peer.pid, b"".join(event.parts)))
                if self.is_reading:
                    self.core.consume(event.peer, MESSAGES, event.size)
            elif event.kind == ENDED:
                self.fates.append((event.peer.pid, event.peer.fate))
        self.core.events.clear()


@final
class ChannelWorld:
    """The switches of a cluster and everybody attached to them.

    Attributes:
        parties: all that there ever were, oldest first.
        on_step: called in each step with each party that lives.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster: Final = cluster
        self.parties: Final[list[Party]] = []
        self.on_step: Callable[[Party], object] = lambda _party: None
        self._living: list[Party] = []
        self._clients: list[SimulatedClient] = []
        self._runs: dict[tuple[int, int, int], Party] = {}
        self._switches: dict[tuple[int, int], Switch] = {}
        self._request = 0

    def program(self, name: str, host: int) -> Party:
        """Return a new program, attached to a host; it moves on when that dies."""
        party = self._new_party(blake2b(name.encode(), digest_size=JOB_ID_SIZE).digest(), True)
        self._attach(party, host)
        return party

    def spawn(self, name: str, host: int, max_restarts: int = 0, cpus: float = 0.0, on: str = "") -> bytes:
        """Submit a detached process through a host and return its pid; `on` is a tag that its node needs."""
        tags = (PROCESS_TAG, on) if on else (PROCESS_TAG,)
        options = TaskOptions(cpus=cpus, retries=2**30 if max_restarts < 0 else max_restarts, tags=tags)
        about = {"kind": "process", "name": name, "namespace": "", "max_restarts": max_restarts}
        task = simulated_task(name, FOR_EVER_S, [1], [], options=options)
        self._clients.append(SimulatedClient(self.cluster, name, JobPart(0, {META_KEY: about}, [task]), host))
        return self._clients[-1].job

    def runs_of(self, pid: bytes) -> list[Party]:
        """Return the runs of a process that live and were allowed to begin, oldest first."""
        return [party for party in self._living if party.pid == pid and party.start > 0]

    def end(self, party: Party) -> None:
        """End a party without a word."""
        self._living.remove(party)
        if self._is_attached(party):
            self._switch(party.host).detach(party.session)
            self.cluster.detach(party.host, party.session)
        party.host = -1

    def ask(self, party: Party, op: str, args: dict[str, Any], answer: Callable[[Any], object]) -> None:
        """Ask the leader for a party; `answer` gets the value, None when there is none."""
        self._request += 1
        party.answers[self._request] = answer
        frame = pack_frame(CLIENT_CALL, Stamp(NO_NODE, NO_BALLOT, 0), [self._request, op, args])
        self.cluster.send_from_client(party.host, party.session, frame)

    def run(self, limit_s: float, until: Callable[[], object] = lambda: False) -> bool:
        """Run for so long, or until a condition holds; return whether it does."""
        end = self.cluster.engine.now + limit_s
        while self.cluster.engine.now < end and not until():
            self.cluster.run_until(self.cluster.engine.now + STEP_S)
            for client in self._clients:
                client.poll()
            self._follow_executors()
            for host in self.cluster.hosts:
                self._step_switch(host.index)
            for party in list(self._living):
                self._step(party)
        return bool(until())

    def _new_party(self, pid: bytes, is_program: bool) -> Party:
        party = Party(self, pid, len(self.parties) + 1, is_program)
        self.parties.append(party)
        self._living.append(party)
        return party

    def _follow_executors(self) -> None:
        pids = [client.job for client in self._clients]
        runs: dict[tuple[int, int, int], Party] = {}
        for host in self.cluster.hosts:
            for executor in [] if host.node is None else host.executors.values():
                if executor.queue and executor.queue[0].job in pids:
                    key = (host.index, host.epoch, executor.queue[0].handle)
                    if key not in self._runs:
                        self._runs[key] = self._new_party(executor.queue[0].job, False)
                        self._attach(self._runs[key], host.index)
                    runs[key] = self._runs.pop(key)
        for party in self._runs.values():
            if party in self._living:
                self.end(party)
        self._runs = runs

    def _switch(self, index: int) -> Switch:
        host = self.cluster.hosts[index]
        self.cluster.client_frames.setdefault((index, SWITCH_SESSION), [])
        return self._switches.setdefault((index, host.epoch), Switch(host.node_id))

    def _is_attached(self, party: Party) -> bool:
        host = self.cluster.hosts[party.host]
        return party.host >= 0 and host.node is not None and host.epoch == party.epoch

    def _attach(self, party: Party, index: int) -> None:
        host = self.cluster.hosts[index]
        party.host, party.epoch, party.session = index, host.epoch, self.cluster.attach(index)
        party.ask_at = 0.0
        answers, party.answers = party.answers, {}
        for answer in answers.values():
            answer(None)
        if party.is_program:
            self._be_heard(party)

    def _be_heard(self, party: Party) -> None:
        node = self.cluster.hosts[party.host].node_id
        self._route(party.host, party.session, pack_header(ATTACH, 0, 0, (b"", node, party.pid, node, 0, 0)))
        party.core.set_links([node], self.cluster.engine.now)

    def _step_switch(self, index: int) -> None:
        check_switch(self._switch(index))
        for frame in self.cluster.take_client_frames(index, SWITCH_SESSION):
            self._route(index, SWITCH_SESSION, frame)

    def _route(self, index: int, session: int, frame: bytes) -> None:
        target, frame = self._switch(index).route(session, frame)
        if target == ONWARD and self.cluster.hosts[index].node is not None:
            self.cluster.send_from_client(index, session, frame)
        elif target > 0 and (index, target) in self.cluster.client_frames:
            self.cluster.client_frames[index, target].append(frame)

    def _step(self, party: Party) -> None:
        now, core = self.cluster.engine.now, party.core
        if not self._is_attached(party):
            self._attach(party, next(host.index for host in self.cluster.hosts if host.node is not None))
        for payload in self.cluster.take_client_frames(party.host, party.session):
            if is_channel_frame(payload):
                core.receive(payload, now)
            elif (frame := unpack_frame_untrusted(payload)).kind == CLIENT_REPLY:
                body: list[Any] = frame.body
                party.answers.pop(body[0])(body[2] if body[1] else None)
        self._tell_leader(party, now)
        core.handle_deadline(now)
        party.take_events()
        if party.is_program or party.start > 0:
            self.on_step(party)
        if party in self._living:
            self._take_outputs(party)

    def _take_outputs(self, party: Party) -> None:
        core = party.core
        check_endpoint(core)
        while core.questions:
            self._locate(party, core.questions.pop())
        for _, header, data in core.sends:
            self._route(party.host, party.session, header + data)
        core.sends.clear()

    def _locate(self, party: Party, question: dict[str, bytes]) -> None:
        def take(row: Any) -> None:
            state, node = ("", NO_NODE) if row is None else (row["state"], row["node_id"])
            party.core.on_located(question["pid"], state, node, self.cluster.engine.now)

        self.ask(party, FIND, question, take)

    def _tell_leader(self, party: Party, now: float) -> None:
        def begin(start: int | None) -> None:
            party.start, party.ask_at = start or 0, now
            if party.start > 0:
                party.core.run += party.start << START_SHIFT
                self._be_heard(party)

        if now >= party.ask_at and party.is_program:
            party.ask_at = now + ANNOUNCE_S
            self.ask(party, ANNOUNCE, {"pid": party.pid}, lambda _answer: None)
        elif now >= party.ask_at and party.start == 0:
            party.ask_at = FOR_EVER_S
            self.ask(party, BEGIN, {"pid": party.pid, "token": party.token}, begin)
