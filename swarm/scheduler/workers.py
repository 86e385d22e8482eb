"""The nodes as the leader sees them: what they can run, and what they were given."""

from __future__ import annotations

from collections import deque
from typing import Final, final

from swarm.core.ids import AttemptKey, NodeId
from swarm.core.machines import TRACES_TAG, TRANSFERS_TAG, UNTRACED, machine_tags, trusted_ids, why_refused
from swarm.core.resources import (
    PROCESS_TAG,
    PROCESSES_MAX,
    RESOURCES,
    RESOURCES_CLAIMED,
    Resources,
    claims_in,
    counts_in,
    whole_cores,
)
from swarm.core.variants import VARIANTS_TAG, conditions_in, why_no_variant
from swarm.scheduler.config import SchedulerConfig
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import OLDEST_LEVEL, level_of, why_too_old
from swarm.wire.orders import WarmExecutors, without_attachment

SCRIPTS_MAX: Final = 8
END_TIMES_MAX: Final = 64
ASK_FIRST_S: Final = 1.0
ASK_MAX_S: Final = 8.0
"""Pauses between two questions for a report double from the first to this. An answer is all that a node knows
of all jobs, megabytes perhaps, and while a stream stalls every answer waits behind the one before."""
ASK_LOST_S: Final = 0.25
"""Between two questions when the first answer may be lost: both have room while a new leader collects."""
LINK_PAUSE_S: Final = 0.1
STUCK_S: Final = 1.0
"""A queue behind tasks that take longer than they were estimated is left alone for so long."""
UNKNOWN_S: Final = 1.0
"""What a task of which nothing is known is taken for where a node is kept free for another one."""
RUNS_NOTHING: Final = "it runs no tasks"
"""Why a node without cores fits no task, not even one that asks for none."""
_AVOIDED_MAX: Final = 256
_OF_ALL_NODES: Final = (TRANSFERS_TAG, PROCESS_TAG)
THROTTLED: Final = 0.5
"""Share of its speed that a node is taken to have while it is too hot; a Raspberry Pi halves its clock."""
ON_BATTERY: Final = 0.05
STRAINED: Final = 0.5
"""By such a share of a task's run time a node has to be sooner than others if it is on battery, and if it is
too hot or its battery is nearly empty. The first is little more than a tie: speeds are no more exact."""
CUT_S: Final = 120.0
"""How long a way that an object did not take is avoided."""
EXTRA_TASKS: Final = 4


def extra_window_s(run_s: float, most_s: float, piece_s: float) -> float:
    """Return how much wider the window is for tasks of this length: a piece, or a few tasks if that is more.

    Tasks of more than half of `most_s` gain nothing.
    """
    return min(max(EXTRA_TASKS * run_s, piece_s), most_s) if 2 * run_s <= most_s else 0.0


@final
class Given:
    """An attempt that a node was given and has not reported.

    Attributes:
        options: what it asks for.
        run_s: for how long it is expected to use cores there.
        since: when it began, as far as is known.
        is_loose: whether it may be taken back for balance.
        is_guessed: whether nothing was known of its duration.
        is_queued: whether it is part of a deep queue.
        is_parked: whether it has left its cores to other jobs, because its client was away.
        began_at: when it got its cores, or its program started; -1 while that was not seen.
        is_computing: whether its node has told that the processor is what limits it.
        ask_at: when its node may be asked (again) to give it up.
    """

    def __init__(self, options: TaskOptions, run_s: float, since: float, is_loose: bool) -> None:
        self.options: Final = options
        self.run_s = run_s
        self.since: Final = since
        self.is_loose = is_loose
        self.is_guessed = self.is_queued = self.is_parked = self.is_computing = False
        self.began_at, self.ask_at = since, 0.0


@final
class Worker:
    """A member that runs tasks.

    Attributes:
        node: its id.
        instance: differs after every start of the node's process, which forgets what it was told.
        cores, memory_bytes, python: from its facts.
        speed: what it tells, corrected by its runs and lowered while it is too hot; 1.0 is the reference.
        cpu_share, cpu_share_until: how much of a core a command last got there; until when that is believed.
        reluctance: share of a task's run time that counts against the node: it is on battery, or strained.
        loss_rate: how often it is expected to be lost, per second (`placement.losses`).
        warm: its executors that have started, by the numbers of their environments.
        slow_cores: how many cores are slower than the others, mostly 0.
        slow_share: their speed as a share of `speed`, the mean of all.
        tags: those it tells.
        machine_tags: those that follow from its other facts.
        trusts: ids of the keys whose work it runs, [] for any work.
        resources: units that it has, by name.
        given: the attempts that it has not reported, oldest first.
        has_new_orders: whether some of those have yet to be sent.
        loose_count: how many of them may be taken back.
        backlog_s: sum of the estimates, scaled by speed.
        cpus: cores that the given tasks occupy together; each takes whole ones.
        slots: how many whole ones it has for them, without those that the shares of processes add up to.
        processes, process_cpus: how many long-lived processes it was given, and the sum of their shares.
        scripts: given tasks that ask for no core and are not beside others.
        beside: given tasks that wait for others, and count for nothing but their memory and resources.
        memory: bytes that the given tasks ask for.
        taken: units that they ask for, by name.
        claimed: by name, the id of a process for each unit that one has taken while it runs.
        has_reported: whether its inventory under the present ballot is here; it gets no orders before.
        silent_since: when the stream to it broke, while it has not reported since. A node may be alive for
            all others and out of reach for the leader alone.
        reports_from: the first question whose answer counts: since then nothing was ordered and no stream
            broke; 0 for the next one.
        report_request: the last question.
        losses: how often the stream broke before it was answered.
        cancelled: attempts that were cancelled while its report was awaited, which may still name them.
        asked_at: when it was asked.
        ask_at: when it is asked again, while it has not reported.
        level: its feature level (`swarm.wire.levels`).
        is_leader: whether it is the leader's own node.
        is_draining: whether it is about to leave.
        has_left: whether it said goodbye: no task has taken it down.
        held: why its owner lets it run nothing now, "" when it may; its objects stay available.
        is_frozen: whether its running tasks stand still for that reason.
        is_untraced: whether it cannot trace its tasks.
        copies_nothing: whether its owner lets it copy no objects now: it gets only what rides in messages.
        is_amnesiac: whether it has lately lost rows of its journal.
        retract_open: whether a RETRACT is unanswered.
        retract_at: earliest time of the next one.
        ended_count, end_times: how many attempts ended on it, and when the latest did.
        moved_at: when the last of them did, or when more was given to it than it can run at once.
        is_stuck: whether nothing has ended since, for long: nothing more is to wait there.
        is_claimed: whether nothing is to be queued there in this pass: its next slot is due to some job.
        cut_from, cut_to: nodes from which it could not fetch an object, and to which it could not push one ->
            until when that is believed.
        has_relayed, unrouted_at: whether it has been a relay; when no route to it was left.
        failing: different tasks that failed on it since one succeeded.
        failed_builds: environment that it could not build, or program that it lacks -> until when tasks that
            need it go elsewhere, and why.
        blames_tasks: whether one of them was to blame itself, as the node says.
        quarantine: why it is given nothing, "" when it is (`swarm.scheduler.placement.quarantine`).
        is_probed: whether a quarantined node may be given one task.
        is_trusted: whether its results are only sampled (`swarm.scheduler.validation.reputation`).
        suspect_pause_s, probe_at: between two runs with a quorum while it is quarantined for wrong results,
            0 otherwise; and when it may have the next.
        reserved: the kind of task that it is set aside for (`swarm.scheduler.placement.reservations`), None
            for any.
        lets_in_s: how long a task may take that it is given meanwhile.
        host: equal for nodes that would lose their disks together.
        fitness: higher is fitter to keep what must not be lost.
    """

    def __init__(self, node: NodeId, facts: dict[str, object]) -> None:
        self.node: Final = node
        self.instance = facts.get("instance")
        self.cores, self.slots = 1.0, 1.0
        self.processes, self.process_cpus = 0, 0.0
        self.memory_bytes = 0
        self.python = ""
        self.tags: list[str] = []
        self.machine_tags: list[str] = []
        self.trusts: list[str] = []
        self.resources: dict[str, float] = {}
        self.speed, self._told_speed, self._pace, self._heat = 1.0, 1.0, 1.0, 1.0
        self.reluctance, self.loss_rate = 0.0, 0.0
        self.cpu_share, self.cpu_share_until = 1.0, 0.0
        self.warm: dict[int, WarmExecutors] = {}
        self.slow_cores = 0
        self.slow_share = 1.0
        self.given: dict[AttemptKey, Given] = {}
        self.has_new_orders = False
        self.loose_count = 0
        self.backlog_s = 0.0
        self.cpus = 0.0
        self.scripts = 0
        self.beside: dict[AttemptKey, bool] = {}
        self.memory = 0
        self.taken: dict[str, float] = {}
        self.claimed: dict[str, list[str]] = {}
        self.has_reported = False
        self.silent_since = 0.0
        self.reports_from = 0
        self.report_request = 0
        self.losses = 0
        self.cancelled: dict[AttemptKey, bool] = {}
        self.asked_at = 0.0
        self.ask_at = 0.0
        self.is_draining = self.has_left = self.is_leader = False
        self.level = 0
        self.held = ""
        self.is_frozen = False
        self.copies_nothing = self.is_amnesiac = False
        self.is_untraced = False
        self.retract_open = False
        self.retract_at = 0.0
        self.ended_count = 0
        self.end_times: Final[deque[float]] = deque(maxlen=END_TIMES_MAX)
        self.moved_at = 0.0
        self.is_stuck, self.is_claimed = False, False
        self._seen_count = -1
        self.cut_from: dict[NodeId, float] = {}
        self.cut_to: dict[NodeId, float] = {}
        self.has_relayed, self.unrouted_at = False, 0.0
        self.failing = 0
        self.blames_tasks = False
        self.failed_builds: dict[bytes, tuple[float, str]] = {}
        self.quarantine = ""
        self.is_probed, self.is_trusted = False, False
        self.suspect_pause_s, self.probe_at = 0.0, 0.0
        self.reserved: TaskOptions | None = None
        self.lets_in_s = 0.0
        self.host: bytes = node
        self.fitness = 0
        self.update(facts)

    def update(self, facts: dict[str, object]) -> None:
        """Take a member's facts; what is missing or wrong keeps its last value."""
        self.level = max(self.level, level_of(facts))
        cores, memory, speed = facts.get("cores"), facts.get("memory"), facts.get("speed")
        if isinstance(cores, (int, float)) and cores >= 0:
            self.cores = float(cores)
            self._count_processes(0, 0.0)
        if isinstance(memory, int) and memory >= 0:
            self.memory_bytes = memory
        if isinstance(speed, (int, float)) and speed > 0:
            self._told_speed = float(speed)
        self._take_power(facts)
        slow, share = facts.get("slow_cores"), facts.get("slow_share")
        self.slow_cores = 0
        if isinstance(slow, int) and isinstance(share, float) and 0 < slow < self.cores and 0.0 < share < 1.0:
            self.slow_cores, self.slow_share = slow, share
        python, tags = facts.get("python"), facts.get("tags")
        if isinstance(python, str):
            self.python = python
        if isinstance(tags, list):
            self.tags = [tag for tag in tags if isinstance(tag, str)]
        self.is_draining = facts.get("draining") is True
        held = facts.get("held")
        self.held = held if isinstance(held, str) else ""
        self.is_frozen = facts.get("frozen") is True
        self.copies_nothing = facts.get("no_copies") is True
        self.is_untraced = UNTRACED in facts
        self.is_amnesiac = facts.get("amnesiac") is True
        self.machine_tags = machine_tags(facts)
        self.trusts = trusted_ids(facts)
        self.resources = counts_in(facts.get(RESOURCES))
        self.claimed = claims_in(facts.get(RESOURCES_CLAIMED))
        host, fitness = facts.get("host"), facts.get("fitness")
        if isinstance(host, bytes):
            self.host = host
        if isinstance(fitness, int):
            self.fitness = fitness

    def _take_power(self, facts: dict[str, object]) -> None:
        strain = facts.get("strain")
        is_strained = isinstance(strain, str) and strain != ""
        self._heat = THROTTLED if isinstance(strain, str) and "hot" in strain else 1.0
        self.reluctance = STRAINED if is_strained else ON_BATTERY if facts.get("charging") is False else 0.0
        self.set_pace(self._pace)

    def set_pace(self, pace: float) -> None:
        """Take its real speed relative to the one that it tells."""
        self._pace = pace
        self.speed = self._told_speed * pace * self._heat

    def command_speed(self, now: float) -> float:
        """Return its benchmark times the share of a core that its owner and its quotas leave to a command."""
        return self._told_speed * self._heat * (self.cpu_share if now < self.cpu_share_until else 1.0)

    def is_cold(self, environment: int) -> bool:
        """Return whether it is known to have no executor for the environment of some number."""
        return environment not in self.warm

    def is_starting(self, environment: int) -> bool:
        """Return whether its tasks may be waiting for further executors of an environment."""
        warm = self.warm.get(environment)
        return warm is None or warm.executors < min(len(self.given), self.slots)

    def note_cut(self, other: NodeId, is_push: bool, now: float) -> None:
        """Take that it could not fetch an object from another member, or push one to it."""
        (self.cut_to if is_push else self.cut_from)[other] = now + CUT_S

    def reaches(self, holder: NodeId, now: float) -> bool:
        """Return whether it gets objects from another node, as far as is known."""
        return not self.copies_nothing and self.cut_from.get(holder, now) <= now

    def takes_replicas(self) -> bool:
        """Return whether it may be asked to keep an object."""
        is_willing = not (self.is_draining or self.copies_nothing)
        return self.has_reported and is_willing and self.level >= OLDEST_LEVEL

    def ask(self, request: int, now: float) -> float:
        """Note that it is asked for a report, by a number > 0; return when to ask again."""
        wait_s = ASK_FIRST_S
        if self.reports_from == 0:
            self.reports_from = request
        else:
            wait_s = min(2 * (self.ask_at - self.asked_at), ASK_MAX_S)
        self.has_reported = False
        self.report_request = request
        self.asked_at = now
        self.ask_at = now + wait_s
        return self.ask_at

    def lose_stream(self, now: float) -> float:
        """Note that the stream to it broke, with orders and reports perhaps; return when to ask again."""
        again_at = now + LINK_PAUSE_S
        if self.has_reported:
            self.silent_since = now
            self.cancelled = {}
            self.losses = 0
        else:
            pause_s = ASK_FIRST_S if self.losses else ASK_LOST_S
            again_at = min(self.ask_at, max(again_at, self.asked_at + pause_s))
            self.losses += 1
        self.has_reported = False
        self.reports_from = 0
        self.ask_at = again_at
        return again_at

    def has_asked(self, request: int) -> bool:
        """Return whether a report that answers a question is wanted."""
        return not self.has_reported and 0 < self.reports_from <= request <= self.report_request

    def why_unfit(self, options: TaskOptions) -> str:
        """Return why this node could never run a task with these options, "" when it could."""
        if self.cores == 0:
            return RUNS_NOTHING
        if options.cpus > self.cores:
            return f"it has {self.cores:g} cores of the {options.cpus:g} asked for"
        if options.memory_bytes and options.memory_bytes > self.memory_bytes:
            return f"it has {self.memory_bytes} bytes of memory of the {options.memory_bytes} asked for"
        for tag in options.tags:
            if why := self._why_lacks(tag):
                return why
        if options.pin and not self.matches(options.pin):
            return "it has restarted"
        for name, count in options.resources:
            if self.resources.get(name, 0) < count:
                return f"it has {self.resources.get(name, 0):g} {name} of the {count:.4g} asked for"
        if why := why_too_old(self.level, options.level):
            return why
        if options.python and (why := self.why_other_python(options)):
            return why
        return self.why_distrusts(options) if self.trusts else ""

    def matches(self, pin: bytes) -> bool:
        """Return whether this is the node, and the start of it, that a `TaskOptions.pin` names."""
        return pin == self.node or (isinstance(self.instance, bytes) and pin == self.node + self.instance)

    def why_other_python(self, options: TaskOptions) -> str:
        """Return why its Python does not suit a task with these options, "" when it does."""
        if not options.python or options.python == self.python or "" < options.python_min <= self.python:
            return ""
        return f"it runs Python {self.python}, not {options.python_need()}"

    def why_distrusts(self, options: TaskOptions) -> str:
        """Return why it would refuse the signature of a task with these options, "" when it would not."""
        return why_refused(options.signer, self.trusts) if self.trusts else ""

    def _why_lacks(self, tag: str) -> str:
        if tag == TRANSFERS_TAG and self.copies_nothing:
            return "its owner lets it copy and download nothing now"
        if tag == TRACES_TAG:
            return "it cannot trace the steps of a graph" if self.is_untraced else ""
        if tag.startswith(VARIANTS_TAG):
            return self._why_no_variant(tag)
        is_met = tag in self.tags or tag in self.machine_tags or tag in _OF_ALL_NODES
        return "" if is_met else f"it has no tag {tag}"

    def _why_no_variant(self, tag: str) -> str:
        amounts = dict(self.resources)
        amounts["cores"], amounts["memory"] = self.cores, float(self.memory_bytes)
        return why_no_variant(conditions_in(tag), self.tags + self.machine_tags, amounts)

    def is_open_to(self, options: TaskOptions) -> bool:
        """Return whether it fits such a task and its owner lets it run some, be it full or not."""
        return not self.held and not self.why_unfit(options)

    def could_run(self, options: TaskOptions) -> bool:
        """Return whether it is there, stays, and fits a task with these options."""
        return self.has_reported and not self.is_draining and self.is_open_to(options)

    def avoid(self, need: bytes, why: str, now: float, until: float) -> None:
        """Take that this node lacks an environment or a program, and is not to try again for a while."""
        kept = [item for item in self.failed_builds.items() if item[1][0] > now]
        self.failed_builds = dict(kept[1 - _AVOIDED_MAX :])
        self.failed_builds[need] = (until, why)

    def may_build(self, need: bytes, now: float) -> bool:
        """Return whether it has not lately failed to build an environment, or to find a program."""
        if self.failed_builds:
            need = without_attachment(need)
        return need not in self.failed_builds or self.failed_builds[need][0] <= now

    def takes(self, can_be_retried: bool) -> bool:
        """Return whether a task may be given to it as far as quarantine goes; a probe may fail."""
        if not self.quarantine:
            return True
        return self.is_probed and (can_be_retried or not self.blames_tasks) and not self.given

    def has_room(
        self,
        options: TaskOptions,
        estimate_s: float,
        is_known: bool,
        config: SchedulerConfig,
        extra_s: float = 0.0,
        depth: int = 2,
    ) -> bool:
        """Return whether to give it a task now: a free slot, or a short enough queue.

        Unless the estimate `is_known`, each core may have `depth` tasks. For `extra_s`, see `Pieces.extra_s`.
        """
        is_full = self.cpus + whole_cores(options.cpus) > self.slots
        # First what rules out most nodes of a busy mesh: this is asked of each node for each task.
        would_queue = is_full and options.cpus > 0.0 and not options.is_process
        if would_queue and is_known and self._overflows(estimate_s / self.speed, config.window_s, extra_s):
            return False
        if self.is_draining or self.held or not self.has_reported:
            return False
        if options.memory_bytes and self.memory + options.memory_bytes > self.memory_bytes:
            return False
        if options.resources and not self.has_free(options.resources):
            return False
        if options.is_process or (self.processes and whole_cores(options.cpus) > self.slots):
            return options.is_process and self._fits_process(options.cpus)  # nothing queues behind a process
        if self.reserved is not None and self._is_in_the_way(self.reserved, options):
            expected_s = (estimate_s if is_known else max(estimate_s, UNKNOWN_S)) / self.speed
            return expected_s <= self.lets_in_s and not is_full
        if options.cpus == 0:
            return self.scripts < SCRIPTS_MAX
        if not is_full or self.is_stuck or self.is_claimed:
            return not is_full
        waiting = len(self.given) - self.scripts - len(self.beside)
        if not is_known:
            return waiting < depth * self.cores and options.cpus <= 1
        return waiting < config.window_tasks_max * self.cores

    def _overflows(self, run_s: float, window_s: float, most_s: float) -> bool:
        extra_s = extra_window_s(run_s, most_s, window_s) if most_s else 0.0
        if extra_s and not self.has_new_orders:  # else each small report would bring another small piece
            run_s = max(run_s, window_s / 2)
        return self.backlog_s + run_s > (window_s + extra_s) * self.cores

    def _fits_process(self, cpus: float) -> bool:
        """Return whether its processes leave room for one more; tasks end, and do not count."""
        return self.processes < PROCESSES_MAX and self.process_cpus + cpus <= self.cores

    def _count_processes(self, count: int, cpus: float) -> None:
        self.processes += count
        self.process_cpus += cpus  # exact: shares are multiples of 2 ** -16
        self.slots = max(0.0, whole_cores(self.cores) - int(self.process_cpus))

    def look(self, now: float) -> None:
        """See in a pass whether what waits there gets on."""
        if self.ended_count != self._seen_count or (self.cpus <= self.slots and not self.is_stuck):
            self._seen_count = self.ended_count
            self.moved_at = now
            self.retract_at = now if self.is_stuck else self.retract_at
            self.is_stuck = False
        elif now - self.moved_at >= STUCK_S:
            self.is_stuck = True

    def in_slots(self) -> list[AttemptKey]:
        """Return the attempts that occupy its cores, as far as can be told: the first that fit together."""
        keys: list[AttemptKey] = []
        used = 0.0
        for key, given in self.given.items():
            if given.options.cpus and key not in self.beside:
                used += whole_cores(given.options.cpus)
                if used > self.slots:
                    break
                keys.append(key)
        return keys

    def loose(self) -> list[AttemptKey]:
        """Return the attempts that may be taken back, oldest first."""
        return [key for key, given in self.given.items() if given.is_loose]

    def next_speed(self, cpus: float) -> float:
        """Return how fast a task would run that is given now: the fast cores are taken first."""
        if self.slow_cores == 0 or self.cpus + cpus > self.cores:
            return self.speed
        fast = self.cores - self.slow_cores
        share = (self.cores - self.slow_cores * self.slow_share) / fast
        return self.speed * (share if self.cpus + cpus <= fast else self.slow_share)

    def has_free(self, resources: Resources) -> bool:
        """Return whether the given tasks, and the claims of processes, leave so many units."""
        for name, count in resources:
            if self.taken.get(name, 0) + len(self.claimed.get(name, [])) + count > self.resources.get(
                name, 0
            ):
                return False
        return True

    def crowded_out(self) -> list[AttemptKey]:
        """Return what may have to wait there for memory or units: all that asks for some if too much does.

        The node may run tasks of which the leader did not know when it gave it these.
        """
        if self.memory <= self.memory_bytes and self.has_free(tuple([(name, 0.0) for name in self.taken])):
            return []
        return [key for key, one in self.given.items() if one.options.memory_bytes or one.options.resources]

    def is_set_aside(self) -> bool:
        """Return whether it is kept free for a task; while that waits for units of a resource, it is not."""
        return self.reserved is not None and self.has_free(self.reserved.resources)

    def _is_in_the_way(self, first: TaskOptions, options: TaskOptions) -> bool:
        """Return whether a task would keep the node from the one that it is reserved for."""
        if first == options:
            return False
        wanted = dict(first.resources)
        if any([name in wanted for name, _ in options.resources]):
            return True
        return self.is_set_aside() and (options.cpus > 0 or options.memory_bytes > 0)

    def give(
        self,
        attempt: AttemptKey,
        options: TaskOptions,
        estimate_s: float,
        is_fixed: bool,
        since: float = 0.0,
    ) -> Given:
        """Count an attempt as given, `since` when; a fixed one is not to be taken back for balance."""
        given = Given(options, estimate_s / self.speed if options.cpus else 0.0, since, not is_fixed)
        self.given[attempt] = given
        self.loose_count += 0 if is_fixed else 1
        self.backlog_s += given.run_s
        self.cpus += whole_cores(options.cpus)
        if self.cpus > self.slots:
            given.began_at = -1.0
        self.memory += options.memory_bytes
        for name, count in options.resources:
            self.taken[name] = self.taken.get(name, 0) + count
        if options.cpus == 0:
            self.scripts += 1
        if options.is_process:
            self.set_beside(attempt)
            self._count_processes(1, options.cpus)
        return given

    def prolong(self, given: Given, seconds: float) -> None:
        """Count the time that the inputs of an attempt take to come, as far as it is longer than the run."""
        self.backlog_s += max(seconds - given.run_s, 0.0)
        given.run_s = max(seconds, given.run_s)

    def take_back(self, attempt: AttemptKey) -> None:
        """Count an attempt as over; unknown ones are ignored."""
        given = self.given.pop(attempt, None)
        if given is None:
            return
        options = given.options
        if options.is_process:
            self._count_processes(-1, -options.cpus)
        self.memory -= options.memory_bytes
        for name, count in options.resources:
            self.taken[name] -= count
        if not self.beside or not self.beside.pop(attempt, False):
            self._free(given)

    def set_beside(self, attempt: AttemptKey) -> bool:
        """Free the cores of an attempt, and nothing else; return False for unknown ones and repetitions."""
        given = self.given.get(attempt)
        if given is None or attempt in self.beside:
            return False
        self.beside[attempt] = True
        self._free(given)
        return True

    def _free(self, given: Given) -> None:
        options = given.options
        self.loose_count -= 1 if given.is_loose else 0
        given.is_loose = False
        has_others = len(self.given) > len(self.beside)
        self.backlog_s = self.backlog_s - given.run_s if has_others else 0.0
        self.cpus = self.cpus - whole_cores(options.cpus) if has_others else 0.0
        if options.cpus == 0:
            self.scripts -= 1


def nearest_miss(workers: list[Worker], options: TaskOptions) -> Worker | None:
    """Return, of nodes that do not fit, the one whose reason tells most; None when none runs tasks."""
    telling = [worker for worker in workers if worker.cores > 0]
    for worker in telling:
        if worker.why_unfit(options) == worker.why_distrusts(options):  # nothing else is amiss
            return worker
    return telling[0] if telling else None
