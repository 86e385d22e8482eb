"""Targets: layouts of our own protocol, and whole nodes that take them."""

from __future__ import annotations

import base64
import io
from collections.abc import Callable
from hashlib import blake2b
from typing import Any

from sims.channel_invariants import check_endpoint, check_switch
from sims.mesh.observer import CLIENT, MESSAGE, PACKET
from swarm.channels.endpoint import Endpoint
from swarm.channels.switch import Switch
from swarm.client.connection.session import Session
from swarm.client.jobs.reruns import found_untrusted
from swarm.core.effects import SendToClient
from swarm.core.errors import DecodeError, RemoteProtocolError
from swarm.core.ids import NO_BALLOT
from swarm.core.resources import resources_untrusted
from swarm.core.rng import Rng
from swarm.core.spans import spans_untrusted
from swarm.daemon.assembly import _stored_incarnation
from swarm.election.ballots import pack_ballot, unpack_ballot_untrusted
from swarm.gossip.config import GossipConfig
from swarm.gossip.table.rumours import unpack_rumour_untrusted
from swarm.home.json_text import to_json, to_json_value
from swarm.net.streams.compression import deflate, inflate_untrusted
from swarm.net.streams.websocket import split_batch_untrusted
from swarm.net.transfer.slices import SliceReceiver, entries_untrusted, request_untrusted
from swarm.node import Node
from swarm.node.config import NodeConfig
from swarm.scheduler.replication.loans import lost_inputs_untrusted
from swarm.scheduler.validation.ledger import node_record_untrusted
from swarm.wire import files
from swarm.wire.channel_frames import ABSENT, ATTACH, header_untrusted, is_channel_frame, pack_header
from swarm.wire.checkpoint import checkpoint_untrusted, scope_untrusted
from swarm.wire.codec import (
    Body,
    Stamp,
    pack,
    pack_frame,
    unpack_body_untrusted,
    unpack_frame_untrusted,
    unpack_untrusted,
)
from swarm.wire.evidence import Doubt, Evidence, evidence_untrusted
from swarm.wire.executor_frames import DONE, FAILED, OUTPUT, READY, ExecutorFrameReader, pack_executor_frame
from swarm.wire.facts import Failure, completion_untrusted, failure_untrusted, outputs_untrusted
from swarm.wire.job_part import (
    GROUP_TAG,
    Hints,
    JobPart,
    TaskOptions,
    TaskSpec,
    data_output_untrusted,
    data_payload,
    job_part_untrusted,
    options_untrusted,
)
from swarm.wire.live import ItemReader, pack_item, pack_progress, progress_untrusted
from swarm.wire.messages import CLIENT_CALL, CLIENT_REPLY, KIND_GROUP, KIND_PROGRAM
from swarm.wire.orders import (
    GroupDescription,
    InputRef,
    assignment_untrusted,
    attempts_untrusted,
    forwards_untrusted,
    given_objects_untrusted,
    wanted_objects_untrusted,
)
from swarm.wire.progress import ProgressReport, Stage, report_untrusted
from swarm.wire.ranges import RangeReport, range_report_untrusted
from swarm.wire.signed_work import Signature, signature_untrusted
from swarm.wire.slices import (
    SliceEntry,
    entry_untrusted,
    index_untrusted,
    member_of,
    member_untrusted,
    pack_index,
    slices_untrusted,
)
from swarm.wire.task_checkpoints import checkpoint_row_untrusted
from swarm.wire.validation import Validation, validation_untrusted, verdict_untrusted
from tests.audit import check_node
from tests.fuzz.gathering import ROWS, SESSION
from tests.fuzz.mutation import MSGPACK
from tests.fuzz.target import Act, Target, Traffic, plain
from tests.property.test_node_garbage import FAILURE, ORDER, SUCCESS, VALID, make_node
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, bag, chain, data, output_of, part, task

GOSSIP = GossipConfig()
SOURCE = ("10.0.0.2", 7117)
WAYS = (PACKET, MESSAGE, CLIENT, "executor")
STEPS_MAX = 12
SCOPE = [3, 20, [1, 2], [15, 20], [0, 10]]


def _channel_frames(_traffic: Traffic) -> list[bytes]:
    route = (JOB, ME, bytes(len(JOB)), ONE, 7, 1)
    return [pack_header(kind, 0, 0, route, 1, 0, 3) + b"abc" for kind in range(ATTACH, ABSENT + 1)]


def _endpoint() -> Act:
    def act(frame: bytes) -> None:
        endpoint, switch = Endpoint(JOB, 1), Switch(ME)
        endpoint.send(endpoint.peer(bytes(len(JOB)), 0.0), 0, 0, 0, [b"message"], 0.0)
        for now in (1.0, 2.0):
            if is_channel_frame(frame):
                switch.route(1, frame)
            endpoint.receive(frame, now)
            endpoint.handle_deadline(now)
        check_endpoint(endpoint)
        check_switch(switch)

    return act


def _listed(decoder: Callable[[list[object]], object]) -> Callable[[], Act]:
    """Prepare a decoder of an array that somebody else has unpacked."""

    def act(payload: bytes) -> None:
        fields = unpack_untrusted(payload)
        if isinstance(fields, list):
            decoder(fields)

    return lambda: act


def _frames(traffic: Traffic) -> list[bytes]:
    made = [pack_frame(kind, Stamp(ONE, NO_BALLOT, 0), body) for kind, body in VALID.items()]
    return [*traffic[PACKET], *traffic[MESSAGE], *traffic[CLIENT], *made]


def _rumours(traffic: Traffic) -> list[bytes]:
    """Return what looks like a rumour inside of packets and messages."""
    found: dict[bytes, None] = {}
    for payload in [*traffic[PACKET], *traffic[MESSAGE]]:
        for item in unpack_frame_untrusted(payload).body:
            for inner in item if isinstance(item, list) else [item]:
                if isinstance(inner, bytes) and len(inner) > 30:
                    found[inner] = None
    return list(found)[:60]


def _job_parts(traffic: Traffic) -> list[bytes]:
    built = part(
        data(), data("more", True), task(0, kept=True), task(1, 2, outputs=3), session=True, name="n"
    )
    hints = Hints(1.5, (100,), (("/a", 0, 5),), "node=a")
    hinted = TaskSpec(KIND_PROGRAM, "a", -1, b"", [], 1, TaskOptions(), True, hints, b"signed")
    parts = [bag(2), chain(3), built, JobPart(0, {}, [hinted])]
    return [*[one.to_wire() for one in parts], _grouped_part()]


def _grouped_part() -> bytes:
    group = TaskSpec(KIND_GROUP, "group", -1, b"\1", [0, 0, 1, 0], 2, TaskOptions(tags=(GROUP_TAG,)), False)
    return part(task(), task(), group, task(2, kept=True)).to_wire()


def _slice_entry() -> SliceEntry:
    return SliceEntry(0, 5, 0, blake2b(b"slice", digest_size=16).digest())


def _read_indexed(data: bytes) -> None:
    entries = index_untrusted(data, len(data))
    assert [len(piece) for piece, _ in slices_untrusted(data)] == [entry.size for entry in entries]


def _split_request(data: bytes) -> tuple[str, bytes]:
    target, _, header = data.partition(b" ")
    return target.decode("ascii", "replace"), header


def _receive_slices(data: bytes) -> None:
    file = io.BytesIO()
    receiver = SliceReceiver(file, 0)
    header, _, body = data.partition(b" ")
    entries = entries_untrusted(header, 2)
    with receiver.receiving([((bytes(10), member, 0), bytes(16)) for member in range(2)], entries) as write:
        write(memoryview(body)[: sum([entry.size for entry in entries])])
    for entry in receiver.entries.values():
        piece = file.getvalue()[entry.offset : entry.offset + entry.size]
        assert blake2b(piece, digest_size=16, salt=bytes([entry.encoding])).digest() == entry.digest


def _checkpoints(traffic: Traffic) -> list[bytes]:
    packed = pack([SCOPE, {"name": "n"}, [5, 0, 5], [["f", False, True, 0, SUCCESS]], 20, [1]])
    assert len(checkpoint_untrusted(packed).settled) == 1
    return [packed]


def _executor_frames(traffic: Traffic) -> list[bytes]:
    frames: list[list[object]] = [
        [READY, 7],
        [DONE, 1, [output_of("x").to_wire()], 0.5],
        [FAILED, 1, [0, "ValueError", "it broke", "", b""], 0.5],
        [OUTPUT, 1, 0, b"text\n"],
    ]
    return [b"".join(map(pack_executor_frame, frames)), *map(pack_executor_frame, frames)]


def _feed(stream: bytes) -> None:
    reader = ExecutorFrameReader()
    half = len(stream) // 2
    reader.feed(stream[:half])
    reader.feed(stream[half:])


def _split(message: bytes) -> None:
    payloads = split_batch_untrusted(message)
    assert b"".join([len(payload).to_bytes(4, "big") + payload for payload in payloads]) == message


def _batches(traffic: Traffic) -> list[bytes]:
    some = traffic[MESSAGE][:3]
    return [b"".join([len(payload).to_bytes(4, "big") + payload for payload in some]), bytes(4)]


def _file_rows(_traffic: Traffic) -> list[bytes]:
    block = files.BlockRef((files.BLOCKS_PREFIX.ljust(len(JOB), b"1"), 0, 0), bytes(16), 5)
    row = files.Row(b"id", 1, b"token", "/a/b", files.Content(5, 1.5, 2, b"digest", blocks=[block]))
    return [pack([row.to_wire(), row.moved("", b"other").to_wire()])]


def _file_rows_act(packed: bytes) -> None:
    for row in files.rows_untrusted(JobPart(0, {"files": packed}, [])):
        assert files.row_untrusted(row.to_wire()).path == row.path
        assert len(files.blocks_untrusted(row.to_wire()[10])) == len(row.content.blocks)


def _forgotten_removals(_traffic: Traffic) -> list[bytes]:
    return [files.names_part(0, [], {0: 5, 7: 1 << files.PAGE_SERIALS - 1}).meta["forgotten"]]


def _forgotten_removals_act(packed: bytes) -> None:
    found = files.forgotten_untrusted(JobPart(0, {"forgotten": packed}, []))
    assert files.forgotten_untrusted(files.names_part(0, [], found)) == found


def _job_part_act(blob: bytes) -> None:
    found = job_part_untrusted(blob)
    again = job_part_untrusted(found.to_wire())
    assert repr(again.fields()) == repr(found.fields()), "a part says the same after it was sent on"


def _completion_act(fields: list[object]) -> None:
    found = completion_untrusted(fields)
    assert completion_untrusted(found.to_wire()) == found, "a completion says the same after it was sent on"


# Whole nodes


def prepare_node(is_leading: bool) -> Act:
    """Return what gives a list of inputs to a new node and looks at it afterwards."""
    node = make_node(is_leading)
    node.on_executor_ready(0, 7, node._now)
    node.take_effects()

    def act(inputs: bytes) -> None:
        steps = unpack_untrusted(inputs)
        for step in steps[:STEPS_MAX] if isinstance(steps, list) else []:
            if isinstance(step, list) and len(step) == 2 and isinstance(step[1], bytes):
                _give(node, step[0], step[1])
                node.take_effects()
        node.handle_deadline(max(node._now, min(node.next_deadline(), node._now + 5.0)))
        node.take_effects()
        check_node(node)
        check_sayable(node)

    return act


def _give(node: Node, way: object, payload: bytes) -> None:
    now = node._now + 0.01
    if way == PACKET:
        node.receive_packet(payload, SOURCE, now)
    elif way == MESSAGE:
        try:
            peer = unpack_frame_untrusted(payload).stamp.sender
        except DecodeError:
            peer = ONE
        node.receive_message(peer, payload, now)
    elif way == CLIENT:
        node.receive_client(1, payload, now)
    else:
        try:
            frames = ExecutorFrameReader().feed(payload)
        except DecodeError:
            return
        node.receive_executor_frames(0, frames, now)


def check_sayable(node: Node) -> None:
    """Check that what a node knows can be told as JSON: one member's words must not hide all others."""
    for number, op in enumerate(("status", "nodes", "jobs")):
        frame = pack_frame(CLIENT_CALL, Stamp(b"", NO_BALLOT, 0), [number, op, {}])
        node.on_client_opened(7, "local", node._now)
        node.receive_client(7, frame, node._now)
        for effect in node.take_effects():
            if isinstance(effect, SendToClient) and effect.session == 7:
                said = unpack_frame_untrusted(effect.payload)
                if said.kind == CLIENT_REPLY:
                    to_json(to_json_value(said.body[2]))


def _node_inputs(traffic: Traffic) -> list[bytes]:
    seeds: list[bytes] = []
    for way in (PACKET, MESSAGE, CLIENT):
        frames = traffic[way]
        seeds += [pack([[way, frame]]) for frame in frames]
        seeds += [pack([[way, frame] for frame in frames[at : at + 6]]) for at in range(0, len(frames), 6)]
    for kind, body in VALID.items():
        way = PACKET if kind < 40 else MESSAGE if kind < 80 else CLIENT
        sender = b"" if way == CLIENT else ONE
        seeds.append(pack([[way, pack_frame(kind, Stamp(sender, NO_BALLOT, 0), body)]]))
    seeds += [pack([["executor", frame]]) for frame in _executor_frames(traffic)]
    return [seed for seed in seeds if len(seed) < 4000]


def _restore(payload: bytes) -> None:
    """Start a node from rows whose checksums are right, whatever wrote them."""
    fields = unpack_untrusted(payload)
    rows: list[tuple[str, bytes, bytes]] = []
    for item in fields if isinstance(fields, list) else []:
        if isinstance(item, list) and len(item) == 3:
            table, key, value = item
            if isinstance(table, str) and isinstance(key, bytes) and isinstance(value, bytes):
                rows.append((table, key, value))
    config = NodeConfig(
        node_id=ME,
        name="me",
        addresses=[("10.0.0.1", 7117)],
        incarnation=max(1, min(_stored_incarnation(rows), 2**61)),
        cores=2.0,
        memory_bytes=1 << 30,
        facts={"python": "3.11"},
    )
    node = Node(config, rows, Rng("rows"))
    node.start([], 0.0)
    node.take_effects()
    node.handle_deadline(node.next_deadline())
    node.take_effects()
    check_node(node)


def _row_sets(traffic: Traffic) -> list[bytes]:
    rows = [unpack_untrusted(row) for row in traffic[ROWS]]
    sets = [pack(rows[at : at + 4]) for at in range(0, len(rows), 4)]
    return [*(pack([row]) for row in rows), *sets, pack([["node", b"incarnation", pack(3)]])]


class _Follower:
    """Takes what a session says of a job."""

    attempts = 0

    def __getattr__(self, name: str) -> Any:
        if not name.startswith(("on_", "fail")):
            raise AttributeError(name)
        return lambda *arguments: None


def _session() -> Act:
    session = Session()
    follower: Any = _Follower()
    session.watch(JOB, True, follower)
    session.call("status", {}, lambda value: None)

    def act(payload: bytes) -> None:
        session.receive_frame_untrusted(payload)
        session.take_outgoing()

    return act


def _read_items(data: bytes) -> None:
    reader = ItemReader()
    for attempt in (1, 2):
        reader.take(attempt, data)


EVIDENCE = Evidence((ME,), True, True, True, "linux", (("sh", "1"),), (Doubt("x"),), ("jq",), (("", b"1"),))

WIRE_TARGETS = [
    Target("evidence", plain(evidence_untrusted), lambda _: [EVIDENCE.packed()], MSGPACK, (DecodeError,)),
    Target("body", plain(unpack_body_untrusted), lambda _: [pack([1, "a", [b"b"]])], MSGPACK, (DecodeError,)),
    Target("frame", plain(unpack_frame_untrusted), _frames, MSGPACK, (DecodeError,)),
    Target(
        "rumour",
        plain(lambda packed: unpack_rumour_untrusted(packed, GOSSIP)),
        _rumours,
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "ballot", plain(unpack_ballot_untrusted), lambda _: [pack_ballot((3, ME))], MSGPACK, (DecodeError,)
    ),
    Target(
        "completion",
        _listed(_completion_act),
        lambda _: [pack(SUCCESS), pack(FAILURE)],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "outputs",
        _listed(outputs_untrusted),
        lambda _: [pack([output_of("x").to_wire()])],
        MSGPACK,
        (DecodeError,),
    ),
    Target("failure", _listed(failure_untrusted), lambda _: [pack(FAILURE[6])], MSGPACK, (DecodeError,)),
    Target(
        "lost-inputs",
        _listed(lost_inputs_untrusted),
        lambda _: [pack([[3, "gone"]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target("assignment", _listed(assignment_untrusted), lambda _: [pack(ORDER)], MSGPACK, (DecodeError,)),
    Target(
        "options",
        _listed(options_untrusted),
        lambda _: [
            pack(TaskOptions().to_wire()),
            pack(TaskOptions(validation=Validation(2, 3, 1)).to_wire()),
        ],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "validation",
        _listed(lambda fields: validation_untrusted(Body(fields))),
        lambda _: [pack(list(Validation(2, 3, 1)))],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "verdict", plain(verdict_untrusted), lambda _: [pack([ME, ONE, 2, "why"])], MSGPACK, (DecodeError,)
    ),
    Target(
        "node record",
        _listed(node_record_untrusted),
        lambda _: [pack([ME, 3, 2, 1, 0, 1, 20.0, 1.5, 1.8e9, 4])],
        MSGPACK,
        (DecodeError,),
    ),
    Target("channel header", plain(header_untrusted), _channel_frames, MSGPACK, (DecodeError,)),
    Target("channel frame", _endpoint, _channel_frames, MSGPACK, ()),
    Target(
        "resources",
        _listed(resources_untrusted),
        lambda _: [pack(["gpio:17=1", "gpu=2"])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "attempts",
        _listed(attempts_untrusted),
        lambda _: [pack([[JOB, 1, 1], [JOB, 2, 0]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "given-objects",
        _listed(given_objects_untrusted),
        lambda _: [pack([[JOB, 0, 0, 4, 0, b"data"]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "task-checkpoint",
        _listed(checkpoint_row_untrusted),
        lambda _: [pack([JOB, 1, [2, bytes(16), b"state"]]), pack([JOB, 1, None])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "wanted-objects",
        _listed(wanted_objects_untrusted),
        lambda _: [pack([[JOB, InputRef(1, 0, bytes(16), 70_000, 0, None, [ONE, TWO]).to_wire()]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "forwarded-objects",
        _listed(forwards_untrusted),
        lambda _: [pack([[JOB, 1, 0, ONE]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "spans",
        _listed(lambda bounds: spans_untrusted(bounds, 20)),
        lambda _: [pack([0, 2, 5, 20])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "scope",
        _listed(lambda fields: scope_untrusted(Body(fields))),
        lambda _: [pack(SCOPE)],
        MSGPACK,
        (DecodeError,),
    ),
    Target("checkpoint", plain(checkpoint_untrusted), _checkpoints, MSGPACK, (DecodeError,)),
    Target(
        "signature",
        plain(signature_untrusted),
        lambda _: [Signature(bytes(32), b"\1\0", bytes(64), b"").to_wire()],
        MSGPACK,
        (DecodeError,),
    ),
    Target("file-rows", plain(_file_rows_act), _file_rows, MSGPACK, (DecodeError,)),
    Target(
        "forgotten-removals", plain(_forgotten_removals_act), _forgotten_removals, MSGPACK, (DecodeError,)
    ),
    Target("job-part", plain(_job_part_act), _job_parts, MSGPACK, (DecodeError,)),
    Target(
        "data-task",
        plain(data_output_untrusted),
        lambda _: [data_payload(output_of("x"))],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "progress", plain(progress_untrusted), lambda _: [pack_progress(0.5, "half")], errors=(DecodeError,)
    ),
    Target(
        "job-progress",
        plain(report_untrusted),
        lambda _: [
            ProgressReport([Stage("a")], 1.0, True, b"n", {b"n": "pi"}, [b"m"], 1, [{"attempt": 2}]).packed()
        ],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "range-report",
        plain(range_report_untrusted),
        lambda _: [RangeReport([b"a"], b"\0", 2, Failure(1, "E", "m", "t", b""), 0.5, 0.1, "n").to_wire()],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "group",
        plain(GroupDescription),
        lambda _: [pack([bytes(16), True, [[1, 0, bytes(16), 1, 0, b"x", []]]])],
        MSGPACK,
        (DecodeError,),
    ),
    Target(
        "slice-entry", plain(entry_untrusted), lambda _: [_slice_entry().to_wire()], errors=(DecodeError,)
    ),
    Target(
        "pack-member",
        plain(member_untrusted),
        lambda _: [member_of(7, _slice_entry())],
        errors=(DecodeError,),
    ),
    Target(
        "indexed-object",
        plain(_read_indexed),
        lambda _: [b"slice" + pack_index([_slice_entry()])],
        errors=(DecodeError,),
    ),
    Target(
        "slices-request",
        plain(lambda data: request_untrusted(*_split_request(data))),
        lambda _: [b"aaaaaaaaaaaaaaaa.0.3 1:00ff,2:ab"],
        errors=(ValueError,),
    ),
    Target(
        "slices-answer",
        plain(_receive_slices),
        lambda _: [base64.b64encode(2 * _slice_entry().to_wire()) + b" sliceslice"],
        errors=(RemoteProtocolError,),
    ),
    Target(
        "earlier-job",
        plain(lambda data: found_untrusted(unpack_untrusted(data))),
        lambda _: [pack({"job": bytes(16), "parts": 2, "digests": bytes(32)})],
        MSGPACK,
        (DecodeError,),
    ),
    Target("items", plain(_read_items), lambda _: [b"".join(pack_item(0, 0, b"item"))]),
    Target("executor-frames", plain(_feed), _executor_frames, errors=(DecodeError,)),
    Target("batch", plain(_split), _batches, errors=(DecodeError, RemoteProtocolError)),
    Target(
        "deflated",
        plain(lambda data: inflate_untrusted(data, 1000)),
        lambda _: [deflate([b"text" * 100])],
        errors=(DecodeError,),
    ),
    Target("session", _session, lambda traffic: traffic[SESSION], MSGPACK),
    Target("journal-rows", plain(_restore), _row_sets, MSGPACK, (DecodeError,), share=3),
    Target(
        "node", lambda: prepare_node(False), _node_inputs, MSGPACK, (DecodeError,), is_fresh=True, share=8
    ),
    Target(
        "leader", lambda: prepare_node(True), _node_inputs, MSGPACK, (DecodeError,), is_fresh=True, share=8
    ),
]
