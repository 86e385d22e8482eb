"""Kinds of messages and the layout of their bodies; docs/internals/wire.md describes how they travel.

A message is a *frame*: a kind, a stamp (sender, ballot, beat) and a body, a list. Datagrams use kinds
below 40, streams between nodes 40-79 and from 100, sessions of clients 80-99. Kinds are never reused.
"""

from __future__ import annotations

from typing import Final

PROTOCOL_MIN: Final = 1
PROTOCOL_MAX: Final = 1

# Datagrams: gossip

HELLO: Final = 1
"""[rumour: bytes (the sender alive), table_digest: bytes, answer_wanted: bool, protocol_min, protocol_max,
is_direct: bool (sent to one address, not to everybody)]"""
PING: Final = 2
"""[sequence, target: NodeId, table_digest: bytes, rumours: list[bytes]]"""
ACK: Final = 3
"""[sequence, table_digest: bytes, rumours]"""
PING_REQ: Final = 4
"""[sequence, target: NodeId, host: str, port: int, rumours]"""
NACK: Final = 5
"""[sequence, rumours]"""
RUMOURS: Final = 6
"""[rumours]"""
CLIENT_HELLO: Final = 7
"""[] from somebody who holds the secret but is no member; answered by HELLO to the source"""

# Datagrams: election

VOTE_REQUEST: Final = 20
"""[round, ballot_counter, ballot_node, is_pre_vote: bool]; in a strict mesh also [configuration_counter,
configuration_node, version] of the configuration that the candidate knows, and [released_counter,
released_node], a ballot under which nobody leads any more"""
VOTE_REPLY: Final = 21
"""[round, ballot_counter, ballot_node, is_pre_vote, granted: bool]; in a strict mesh also [mark: bytes] of
the voter's ledger"""
BEAT: Final = 22
"""[is_answer_wanted: bool]; its stamp is the beat. In a strict mesh also [configuration_counter,
configuration_node, version, voters: list of [NodeId, mark], empty when the receiver has them]"""
BEAT_REPLY: Final = 23
"""[]; its stamp is the answer. In a strict mesh [beat, mark: bytes, is_installed: bool (the configuration is
on disk), is_leaving: bool]"""
STAND: Final = 24
"""[ballot_counter, ballot_node] from a leader that steps down, to the one who should stand at once"""

# Datagrams: around links that do not work

RELAY_PACKET: Final = 30
"""[target: NodeId, frame: bytes]: pass this datagram of the election on; the frame is its sender's"""
RELAYED_PACKET: Final = 31
"""[frame: bytes]: it was in a RELAY_PACKET"""

# Streams between nodes: gossip

PUSH_PULL: Final = 40
"""[request, is_reply: bool, rumours: list[bytes]]; a request without rumours is a probe, answered by a reply
without any"""

# Streams between nodes: around links that do not work

RELAY: Final = 41
"""[target: NodeId, frame: bytes]: pass this on; the frame is its sender's"""
RELAYED: Final = 42
"""[frame: bytes]: it was given to the sender of this in a RELAY; what answers it may go back the same way"""
RELAY_LOST: Final = 43
"""[target: NodeId]: what was given for it since the last such news may be lost"""

# Streams between nodes: job records (facts; never fenced)

RECORD_STORE: Final = 50
"""[request, job, part: int, parts_total: int (0 while unknown), blob: bytes, sources: list[NodeId]]: keep
this part on disk and confirm; `sources` (missing: the sender) have the objects that it refers to. Of request
0 the sender learns by the offer"""
RECORD_STORED: Final = 51
"""[request, job, part, ok: bool]"""
RECORD_OFFER: Final = 52
"""[list of [job, [part, ...], parts_total: int, is_cancelled, ended, loose: [part, ...] (those in memory
only), completions: int, suspensions: int if any]] a holder's jobs, to a leader"""
RECORD_WANT: Final = 53
"""[list of [job, [part, ...]]]; -1 - n in place of a part asks for page n of the completions"""
RECORD_GIVE: Final = 54
"""[job, part, parts_total, blob]"""
FACTS: Final = 55
"""[job, list of completions]: see swarm.wire.facts for the layout of a completion. [job, [], page] ends
a page that was asked for, and [job, [], -1 - part] says that a part that was asked for is gone.
[job, [], {page: digest}, completions on disk] tells a leader what I have"""
JOB_INTENT: Final = 56
"""[job, what: int, value: int]: close after `value` parts, cancel, ended, or suspend; grow-only like all
facts. The end of a large job has its summary as a fourth field"""
JOB_FORGET: Final = 57
"""[list of [job, verdict: str, more]]: ended, keep a tombstone only. `more` may be missing; it is a list that
describes the job's archive, or a text that says why its results are gone"""
JOB_ENDED: Final = 58
"""[list of job, list of [job, verdict]]: ended; who is no holder of its record may forget its completions.
The second list may be missing; a client has the results of its jobs, which a full store may now drop"""

# Streams between nodes: orders (fenced by the ballot of their stamp) and reports

INVENTORY: Final = 60
"""[request, running: list of [job, task, attempt], objects: list of [job, task, output, digest], true,
level] the answer to REPORT_WANTED, behind RECORD_OFFER and FACTS; running tasks may have two more items:
whether they are in TASKS_BESIDE, and for how many seconds they have run. Release 0.2.0 omits the last item,
and 0.1.0 the last two"""
ASSIGN: Final = 61
"""[list of assignments, stores_results?, pause_s?, own jobs?, cuts?]: see swarm.wire.orders; a payload may be
[part, digest] for a node that keeps the task's part; with stores_results, outputs over 2 KiB go to the store;
reports may be pause_s apart while tasks run; tasks of own jobs run at normal priority; cuts are the positions
of the assignments that begin a piece, and without them each does"""
CANCEL_ATTEMPTS: Final = 62
"""[list of [job, task, attempt]]"""
RELEASE_OBJECTS: Final = 63
"""[list of [job, task, output], unless_claimed: bool]; the last may be missing: keep the blocks that you have
confirmed for a file"""
RETRACT: Final = 64
"""[list of [job, task, attempt], also begun?, race?]: give back what has not started; with the first flag,
from level 6 on, also commands that have had no effect; with the second, from level 8 on, let those run on;
with the second alone, from level 9 on, also tasks whose executors are starting, which go on with that"""
RETRACTED: Final = 65
"""[list of [job, task, attempt]]: the ones given back; a second time, one that has run on and succeeded"""
COMPLETIONS: Final = 66
"""[list of [job, completion]]: attempts that ended"""
REFUSED: Final = 67
"""[fence_counter, fence_node]: your order was below my fence"""
TASK_OUTPUT: Final = 68
"""[list of [job, task, attempt, stream, offset, data: bytes]]: printed on stream 1 or 2, news on 3 and 4
(`swarm.wire.live`); or [[], list of [job, task, attempt, share of a core, seconds]]: commands that compute;
or [[], [], list of [number of an environment, executors, seconds of their start]]: all that I have"""
OBJECT_LOST: Final = 69
"""[list of [job, task, output, holder: NodeId]]: I could not get this object from that holder"""
OBJECT_COPIED: Final = 70
"""[list of [job, task, output]]: I hold a copy of this object now"""
WATCH: Final = 71
"""[job, is_on: bool, with_progress: bool (optional)]: send me JOB_UPDATE, and `swarm.wire.progress` too"""
JOB_UPDATE: Final = 72
"""[job, state: str, parts: int, counts: [total, done, failed, running], completions, reason: str, is_whole:
bool, attempts: int, [number of these news, of this piece of them]]; all pieces but the last say "running",
and those of an ended job have `sending_reason` of its state for a reason. Rows [node, why, python] of the
nodes that are left out may follow. From level 4 on, true behind the two numbers says that the bytes of
results are left out because the receiver's record has them"""
ASK: Final = 73
"""[request, op: str, args: map]: a query on behalf of a client of the sender"""
ANSWER: Final = 74
"""[request, ok: bool, value, gaps?]: gaps says why it may be incomplete, see swarm.home.gaps"""
WATCHED_OUTPUT: Final = 75
"""TASK_OUTPUT of a watched job, to the watcher: [job, list of [task, attempt, stream, offset, data,
node]]: a task may have two attempts of one number, on two nodes"""

JOB_RELEASE: Final = 76
"""[job, list of task, parts]: CLIENT_RELEASE on its way to the leader"""
REPORT_WANTED: Final = 77
"""[request, [], true] an order: offer your records, and send your INVENTORY; I pull the completions that I
lack. Releases before 0.3 omit the last item and are sent all completions"""

OBJECT_GIVE: Final = 78
"""[list of [job, task, output, size, encoding, data]] an order: keep these, for an ASSIGN that follows"""

RELAYING: Final = (RELAY, RELAYED, RELAY_LOST)

REPORTS_LOST: Final = 79
"""[]: what was reported since the last INVENTORY may be lost, so ask for another; from who goes through a
relay now because another way failed"""

TASKS_BESIDE: Final = 105
"""[list of [job, task, attempt]]: these wait for other tasks, and take no core for the rest of their lives"""

OBJECT_KEPT: Final = 107
"""[list of [job, task, output, digest]]: these are on my disk, as OBJECT_KEEP asked"""

OBJECT_PUSHED: Final = 113
"""[job, task, output, target: NodeId, is_done: bool]: how an OBJECT_PUSH or an OBJECT_FORWARD has ended"""

ESTIMATES: Final = 115
"""[list of [name, runs, seconds, bytes], list of [node, pace, up_bytes_s, down_bytes_s], sharing?,
list of [node, losses, seconds up, is up, fitness]?] from the leader to the nodes that may lead next: what it
has measured; bytes are -1 and rates 0 where unknown"""

NODE_RECORDS: Final = 125
"""[list of [node, version, valid, invalid, streak, strikes, credit, recent credit, granted at, runs]] from
the leader to all nodes, and from each to a new leader: what is recorded about nodes; the higher version
counts"""

TASK_CHECKPOINT: Final = 126
"""[job, task, checkpoint | nil] to the leader, and from it to holders: the state that a task has saved
(`swarm.wire.task_checkpoints`); nil: the task has ended, drop it"""
SNAPSHOT_TAKEN: Final = 127
"""[job, task, attempt, inputs_digest, checkpoint, newer] to the leader: the heads of an attempt's last
checkpoint and of a snapshot since then, each empty for none (`swarm.wire.snapshots`)"""

# Who takes which kinds: orders are fenced, the rest is facts and news

REPORTS_TO_LEADER: Final = (
    INVENTORY,
    RETRACTED,
    COMPLETIONS,
    TASK_OUTPUT,
    OBJECT_LOST,
    OBJECT_COPIED,
    OBJECT_KEPT,
    OBJECT_PUSHED,
    WATCH,
    ASK,
    JOB_RELEASE,
    REPORTS_LOST,
    TASKS_BESIDE,
    SNAPSHOT_TAKEN,
    TASK_CHECKPOINT,  # also from it
    ESTIMATES,  # to who may become one
    NODE_RECORDS,  # also from it
)
NEWS_FROM_LEADER: Final = (JOB_UPDATE, ANSWER, WATCHED_OUTPUT)

# Streams between nodes: spare copies (facts; never fenced)

RECORD_SPARE: Final = 100
"""[job, holders: list[NodeId]] from the leader: there are more copies than needed, yours is one too many; ask
these holders, and give it up when enough of them have confirmed theirs"""
RECORD_CHECK: Final = 101
"""[job, digest: bytes (see swarm.scheduler.records.replica_eviction)]: have you all of this on your disk,
and will you keep
it?"""
RECORD_CHECKED: Final = 102
"""[job, ok: bool]"""

# Streams between nodes: more facts (never fenced)

RECORD_COMPARE: Final = 108
"""[list of [job, digest of completions and intents]] between the leader and a holder of ended jobs: a holder
that differs reports its completions anew, and then its digest"""
TASK_INTENTS: Final = 109
"""[job, flat list: task, value, task, value ...]: as INTENT_SUSPEND, for single tasks; the highest value
there is, 1,000,000, cancels one"""
JOB_TRIM: Final = 110
"""[job, part, scope, is_replicated: bool] from the leader: drop what the checkpoint in this part replaces
(`swarm.wire.checkpoint`); a holder that lacks the part does so only when enough others have it"""
JOB_LOG: Final = 111
"""[job, log: bytes] between the leader and holders: what the job printed, to be merged and kept with its
record. From level 0.4, [is_tail: bool] may follow: these are the new rows and the one before them. A holder
that lacks that one answers with an empty log, which asks for all rows"""
RECORD_HISTORY: Final = 116
"""[what, list of job] between a leader of level 5 and a holder of many ended jobs. 0: my report leaves these
out; 1: report these now; 2: these have been reported; 3: send tombstones between these two ids; 4: those have
been sent. See `history` and `tombstone_search` in `swarm.scheduler.records`"""
LENT_CALLS: Final = 117
"""[job, list of [task, payload, completion or nil]]: CLIENT_LEND on its way to the leader"""

# Streams between nodes: channels (never fenced)

CHANNEL_FRAME: Final = 120
"""[frame: bytes]: for the switch of the receiver; see `swarm.wire.channel_frames`"""

# Streams between nodes: their daemons (never fenced)

CONTROL: Final = 131
"""[token: bytes, request: bytes, role: str, host: str] or [token, answer: bytes]; see
`swarm.daemon.control.relay`"""
CONTROL_SESSION: Final = -1
"""No kind: the session in which a node and its own daemon exchange ``[peer, *body]`` of those."""

# Streams between nodes: more orders

OBJECT_WANTED: Final = 103
"""[list of [job, input], is_ahead: bool] an order: fetch these results, named as inputs of assignments are,
and say so (OBJECT_COPIED). `is_ahead` may be missing: they are for tasks to come, and may go when the store
needs room"""

QUARANTINED: Final = 104
"""[reason: str] an order: say that this is why you run nothing; "" when you may again"""

OBJECT_KEEP: Final = 106
"""[list of [job, task, output, digest]] an order: bring these results onto your disk and say so
(OBJECT_KEPT), or that you do not have them (OBJECT_LOST)"""
OBJECT_PUSH: Final = 112
"""[list of [job, task, output, digest, target: NodeId]] an order of level 3: put these into the store of a
node that cannot fetch them from you, and say how that went (OBJECT_PUSHED)"""
OBJECT_FORWARD: Final = 132
"""[list of [job, task, output, target: NodeId]] an order of level 11: send these to the nodes that will read
them, as soon as you have them; say only if that fails (OBJECT_PUSHED)"""
OBJECT_FORWARDED: Final = 133
"""[rows as in OBJECT_GIVE] from one node to another: the small ones of those"""
BLOCK_REPAIR: Final = 114
"""[block, starts: list of int, holders: list of NodeId] an order of level 4: all copies of this block of a
file are damaged, so gather their intact chunks, and report the digest of the outcome (OBJECT_COPIED)"""

SPARING: Final = (RECORD_SPARE, RECORD_CHECK, RECORD_CHECKED)
MORE_FACTS: Final = (RECORD_COMPARE, TASK_INTENTS, JOB_TRIM, JOB_LOG, RECORD_HISTORY, LENT_CALLS)

ORDERS: Final = (
    ASSIGN,
    OBJECT_GIVE,
    CANCEL_ATTEMPTS,
    RELEASE_OBJECTS,
    RETRACT,
    REPORT_WANTED,
    OBJECT_WANTED,
    OBJECT_KEEP,
    OBJECT_PUSH,
    OBJECT_FORWARD,
    BLOCK_REPAIR,
    QUARANTINED,
)

# Sessions of clients

CLIENT_SUBMIT: Final = 80
"""[request, job, part, blob, parts_total: int (0 while more may follow), may_run_first: bool (optional)]"""
CLIENT_ACCEPTED: Final = 81
"""[request, job, part, holders: list[str]]: kept by these nodes; nothing acknowledged is lost"""
CLIENT_REFUSED: Final = 82
"""[request, code: int (exit code of the command line), message: str]"""
CLIENT_WATCH: Final = 83
"""[request, job, with_output: bool, with_progress: bool (optional)]"""
CLIENT_UPDATE: Final = 84
"""[job, state, parts, counts, completions, reason, is_whole, attempts, left_out?] as JOB_UPDATE, in order"""
CLIENT_OUTPUT: Final = 85
"""[job, list of [task, attempt, stream, offset, data, node]] as WATCHED_OUTPUT"""
CLIENT_CALL: Final = 86
"""[request, op: str, args: map]"""
LEND: Final = "lend"
"""The call by which a client shows that it can still send a job's lent data; the answer lists lost tasks."""
CLIENT_REPLY: Final = 87
"""[request, ok: bool, value, gaps?]; when not ok the value is {"code": int, "message": str}"""
CLIENT_UNWATCH: Final = 88
"""[job]"""
CLIENT_RELEASE: Final = 89
"""[job, list of task, parts: int]: the client no longer wants these results, nor do parts after so many"""
CLIENT_WELCOME: Final = 90
"""[node: NodeId, name, leader: NodeId, peers: list of [NodeId, name, host, port, cores?, packages?],
memory_free: int, leader_level, mesh_level, has_zones?] first frame of a session, and again when members
change; memory_free is the least that this node and the leader have, rounded down to a power of two;
mesh_level is the lowest of all members; each of the three is 0 when unknown; has_zones is 1 if some member's
local time is not UTC; cores is 0 for a node that is not to get lent data; packages is a fingerprint of the
distributions that it has"""
CLIENT_LEND: Final = 91
"""[job, list of [task, payload, completion or nil]] of level 5, before the part of these tasks and whenever
the leader lacks them: see `swarm.wire.lent_calls`"""

# Job intents (JOB_INTENT.what)

FAULT: Final = "fault"
"""The request by which a client tells why the results of a job that is done are wrong, as for a missing edge;
and the field of the job's row that keeps it."""

INTENT_CLOSE: Final = 1
INTENT_CANCEL: Final = 2
INTENT_END: Final = 3
"""the job has ended; the value is 1 for done, 2 for failed, 3 for cancelled"""
INTENT_SUSPEND: Final = 4
"""the highest value counts: divided by 3 it leaves 0 when the job goes on, 1 when it stands still, 2 when it
begins nothing more"""
INTENT_TASKS: Final = 5
"""never on the wire: the news of TASK_INTENTS"""

# Task kinds

KIND_DATA: Final = 0
"""no run at all: the client brought the bytes; payload [digest, size, encoding, data or nil]"""
KIND_PYTHON: Final = 1
"""a pickled callable; payload: pickled (args, kwargs) with inputs as persistent ids"""
KIND_PROGRAM: Final = 2
"""payload: map argv, stdin, inputs, outputs, stdout, env (see docs/internals/wire.md)"""
KIND_SCRIPT: Final = 3
"""a Python script that may itself be a client of the mesh; payload: map name, source, args, env"""
KIND_FOREIGN: Final = 4
"""a call to an own executor; payload: map executor, method, args (see docs/guide/external-executors.md)"""

KIND_PROCESS: Final = 5
"""in assignments only: a KIND_PYTHON task that is a long-lived process, with an executor of its own"""
KIND_GROUP: Final = 6
"""no run at all: stands for its inputs, or with a payload for their slices (`swarm.scheduler.jobs.groups`);
in parts it travels as KIND_FOREIGN with `swarm.wire.job_part.GROUP_TAG`"""
KIND_COMPARISON: Final = 9
"""in assignments only: compares two results of the task (`swarm.wire.validation`)"""

# Encodings of objects

ENCODING_RAW: Final = 0
ENCODING_PICKLE: Final = 1
ENCODING_DIRECTORY: Final = 2
"""a tar of a directory's content (`swarm.serialization.folders.directories`)"""
ENCODING_BUFFERS: Final = 3
"""a pickle with its large buffers behind it, to be mapped (`swarm.serialization.buffers`)"""
ENCODING_SLICES: Final = 4
"""an indexed object: all outputs of a task, or one slice of each member of a group (`swarm.wire.slices`)"""
ENCODING_SLICE: Final = 5
"""one slice that a client has fetched: a byte with its encoding, then its bytes"""
ENCODING_RECORDS: Final = 6
"""of slices only: lists of records, each behind its u64 size and u8 encoding"""
ENCODING_GROUP: Final = 7
"""in orders only: the description of a group (`swarm.wire.orders`)"""
ENCODING_VERDICT: Final = 9
"""of the output of a comparison, which is never an object (`swarm.wire.validation`)"""
ENCODING_MEMBER: Final = 10
"""of data in a part only: where in a pack the bytes of a small input are (`swarm.wire.slices`)"""
ENCODING_SNAPSHOT: Final = 11
"""of the output of a submitted script or command, which is always inline: a head (`swarm.wire.snapshots`)"""
ENCODING_LAYER: Final = 12
"""the changes that steps of a graph have made to its workspace (`swarm.workspace.steps.layers`)"""
ENCODING_STEP: Final = 13
"""the last output of such a step: what it has used (`swarm.workspace.steps.records`)"""
ENCODING_REMOTE_LAYER: Final = 14
"""in orders only: ``[size, job, task, output, digest, holders]`` of a layer from which a step reads ranges"""
ENCODING_STACK: Final = 15
"""in orders only: which layers a step sees (`swarm.wire.stacks`)"""
ENCODING_ITEMS: Final = 16
"""the table of a fan-out's items, which the leader reads (`swarm.wire.fan_outs`)"""

ENCODINGS: Final = (
    ENCODING_RAW,
    ENCODING_PICKLE,
    ENCODING_DIRECTORY,
    ENCODING_BUFFERS,
    ENCODING_SLICES,
    ENCODING_SLICE,
    ENCODING_LAYER,
    ENCODING_STEP,
)

# What went wrong with an attempt

ERROR_TASK: Final = 0
"""the task's own code failed"""
ERROR_TIMEOUT: Final = 1
ERROR_EXECUTOR_DIED: Final = 2
ERROR_RESULT: Final = 3
"""the result cannot be pickled, or has another number of outputs than declared"""
ERROR_DEPENDENCY: Final = 4
"""never run: something it needs failed"""
ERROR_FUNCTION: Final = 5
"""the function or its arguments cannot be loaded where it ran"""
ERROR_NODE: Final = 6
"""the node could not do its part (its disk is full, an object has gone): the task runs elsewhere"""
ERROR_CANCELLED: Final = 7
"""somebody cancelled this one task"""
ERROR_DEPENDENCY_CANCELLED: Final = 8
"""never run: something it needs was cancelled"""

INLINE_SIZE_MAX: Final = 65536
"""bytes of an object, and of all outputs of a task together, that still ride inside messages"""
INLINE_SIZE_MIN: Final = 2048
"""bytes of an output that does so even when records are short of memory; a stored one costs as much"""


AUXILIARY: Final = "auxiliary"
"""In the metadata of a session whose client can do the work itself, so that it is given up early."""
SESSION_EXPIRED: Final = "its program was out of reach for too long"
"""The reason of a job that the leader has cancelled, and no user."""


def sending_reason(state: str) -> str:
    """Return the reason in a JOB_UPDATE that says "running" only because more results follow."""
    return f"it has ended ({state}); its results are being sent"
