"""Drawing a case from a seed: a profile says of which hosts, network, faults and jobs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sims.mesh.settings import HostSpec
from sims.network import NetworkConfig
from sims.trials.case import Case, Event, JobPlan
from sims.trials.faults import FAULTS, FAULTS_OF_CARDS, FAULTS_OF_OWNERS, FAULTS_OF_STRICT, Draw
from sims.trials.jobs import PRINTED_BYTES, groups_of, task_count
from swarm.core.errors import ConfigError
from swarm.core.rng import Rng
from swarm.node.barrier import HANG_S

BEGIN_S: Final = 6.0
LARGE_BYTES: Final = 200_000


def draw(seed: int, profile: str) -> Case:
    """Return the case of a seed.

    Raises:
        ConfigError: there is no such profile.
    """
    if profile not in PROFILES:
        raise ConfigError(f"no profile is called {profile!r}; there are {', '.join(PROFILES)}")
    if profile in (
        "boards",
        "cards",
        "laptops",
        "calls",
        "scripts",
        "reuse",
        "fan-outs",
        "pieces",
        "queues",
    ):  # what follows does not suit their jobs
        return PROFILES[profile](seed, Rng(f"{profile}:{seed}"))
    case = _hungry(PROFILES[profile](seed, Rng(f"{profile}:{seed}")), Rng(f"{profile}:{seed}:hungry"))
    case = _equipped(case, Rng(f"{profile}:{seed}:equipped"))
    if profile in SUSPENDING:
        case = _suspending(case, Rng(f"{profile}:{seed}:suspending"))
        case = _singling_out(case, Rng(f"{profile}:{seed}:singling"))
    if profile not in ("calm", "handover"):  # these are there to show that nothing runs twice
        case = _sharing(case, Rng(f"{profile}:{seed}:sharing"))
    if profile in RELAYED:
        case = _relayed(case, Rng(f"{profile}:{seed}:relayed"))
    case = _talking(case, Rng(f"{profile}:{seed}:talking"))
    if profile == "liars":
        return _lying(case, Rng(f"{profile}:{seed}:lying"))
    return _checkpointing(case, Rng(f"{profile}:{seed}:checkpoints")) if profile == "sessions" else case


def _checkpointing(case: Case, rng: Rng) -> Case:
    """Make every job a session of many parts that lasts through the faults."""
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        parts, at_s = rng.choose([4, 8, 16, 32]), round(rng.uniform(BEGIN_S - 2.0, 2 * BEGIN_S), 3)
        pause_s = round(rng.uniform(0.5, 1.0) * (case.faults_s - at_s) / parts, 3)
        long = replace(plan, at_s=at_s, parts=parts, pause_s=pause_s, width=4 + rng.below(5))
        plain = replace(long, task_s=min(plan.task_s, 0.5), cancel_s=0.0, fails=False)
        jobs.append(replace(plain, is_session=True, checkpoints=True))
    return replace(case, jobs=tuple(jobs))


def _talking(case: Case, rng: Rng) -> Case:
    """Let nodes gather inputs, and clients submit jobs in parts, in sessions, with bytes of theirs."""
    turn_s = rng.choose([0.0, 0.0, 0.0005, 0.002, 0.005])
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        # Of a job that lacks parts, nobody waits for the rest longer than for results to be fetched.
        parts = 1 if case.results_ttl_s else rng.choose([1, 1, 1, 2, 3, 5])
        pause_s = rng.choose([0.0, 0.1, 1.0, 4.0]) if parts > 1 else 0.0
        is_session = rng.unit() < 0.3 and not plan.fails
        # Where some cannot copy from others, nobody but them may be able to run what needs the bytes.
        is_open = not case.nat and not case.is_core_relayed
        brought_bytes = rng.choose([0, 0, 0, 10, LARGE_BYTES if is_open else 10])
        jobs.append(
            replace(plan, parts=parts, pause_s=pause_s, is_session=is_session, brought_bytes=brought_bytes)
        )
    return replace(case, turn_s=turn_s, jobs=tuple(jobs))


def _suspending(case: Case, rng: Rng) -> Case:
    """Let some jobs stand still for a while."""
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        suspend_s, standing_s = round(rng.uniform(0.05, 5.0), 3), round(rng.uniform(2.0, 20.0), 3)
        is_chosen = rng.unit() < 0.25 and not plan.cancel_s
        jobs.append(replace(plan, suspend_s=suspend_s, standing_s=standing_s) if is_chosen else plan)
    return replace(case, jobs=tuple(jobs))


def _sharing(case: Case, rng: Rng) -> Case:
    """Give jobs submitters and priorities, and let slow tasks of some have second copies."""
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        submitter, priority = rng.choose(["ann", "ann", "bob", "cy"]), rng.choose([0, 0, 0, 1])
        is_speculative = rng.unit() < 0.4 or plan.is_speculative
        jobs.append(replace(plan, submitter=submitter, priority=priority, is_speculative=is_speculative))
    return replace(case, jobs=tuple(jobs))


def _singling_out(case: Case, rng: Rng) -> Case:
    """Let some who cancel or suspend mean one task only."""
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        only = int(rng.unit() * task_count(plan))
        only += only in groups_of(plan)
        is_chosen = rng.unit() < 0.4 and (plan.cancel_s or plan.suspend_s)
        jobs.append(replace(plan, only=only) if is_chosen else plan)
    return replace(case, jobs=tuple(jobs))


def _hungry(case: Case, rng: Rng) -> Case:
    """Let tasks of some jobs ask for several cores and for memory, as some host of the core has together."""
    jobs: list[JobPlan] = []
    hosts = [case.hosts[index] for index in case.core]
    for plan in case.jobs:
        if rng.unit() >= 0.35:
            jobs.append(plan)
            continue
        host = rng.choose(hosts)
        cpus = float(1 + rng.below(int(host.cores)))
        share = rng.choose([0.0, 0.0, 0.3, 0.6, 1.0])
        jobs.append(replace(plan, cpus=cpus, memory_bytes=int(share * host.memory_bytes)))
    return replace(case, jobs=tuple(jobs))


def _equipped(case: Case, rng: Rng) -> Case:
    """Give some hosts a resource, one of the core among them, and let tasks of some jobs hold it.

    They are short ones: all of them may have to run there, one after the other.
    """
    if rng.unit() >= 0.25:
        return case
    units = 1 + rng.below(2)
    first = rng.choose(list(case.core))
    hosts = list(case.hosts)
    for index, host in enumerate(hosts):
        if index == first or rng.unit() < 0.3:
            hosts[index] = replace(host, resources=(f"gpu={units}",))
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        asked = (f"gpu={1 + rng.below(units)}",)
        is_chosen = plan.task_s <= 0.5 and plan.cpus == 1 and not plan.memory_bytes and rng.unit() < 0.7
        jobs.append(replace(plan, resources=asked) if is_chosen else plan)
    return replace(case, hosts=tuple(hosts), jobs=tuple(jobs))


def _soak(seed: int, rng: Rng) -> Case:
    return _behind_nat(_mixed(seed, "soak", rng, 5 + rng.below(4), BEGIN_S + 60.0), rng)


def _files(seed: int, rng: Rng) -> Case:
    case = _mixed(seed, "files", rng, 2 + rng.below(5), BEGIN_S + 30.0)
    return replace(case, jobs=case.jobs[:1], file_writers=2)


def _cards(seed: int, rng: Rng) -> Case:
    """Files, and a job that prints all the time, on boards with bad SD cards."""
    count = 3 + rng.below(3)
    case = _mixed(seed, "cards", rng, count, BEGIN_S + 40.0, FAULTS_OF_CARDS)
    service = JobPlan(at_s=BEGIN_S - 2.0, host=0, shape="chain", width=1, task_s=10.0, size_bytes=10)
    lines = [Event(at_s=BEGIN_S + 2.0 * number, kind="print", value=200.0) for number in range(20)]
    return replace(
        case,
        network=_without_much_loss(case.network),
        events=tuple(sorted([*case.events, *lines], key=_time_of)),
        jobs=(service,),
        core=rng.choose([case.core, tuple(range(count))]),
        file_writers=2,
        is_aged=True,
    )


def _small(seed: int, rng: Rng) -> Case:
    return _mixed(seed, "small", rng, 1 + rng.below(4), 30.0)


def _pair(seed: int, rng: Rng) -> Case:
    case = _mixed(seed, "pair", rng, 2 + rng.below(2), 20.0)
    return replace(case, network=NetworkConfig(), core=tuple(range(len(case.hosts))))


def _calm(seed: int, rng: Rng) -> Case:
    """No fault but the crash of single processes, one at a time."""
    count = 5 + rng.below(3)
    case = _mixed(seed, "calm", rng, count, 60.0)
    events: list[Event] = []
    at_s = 20.0 + rng.uniform(0.0, 10.0)
    if rng.unit() < 0.7:
        kind = rng.choose(["kill-leader", "kill"])
        targets = () if kind == "kill-leader" else (rng.below(count),)
        events = [Event(at_s=at_s, kind=kind, targets=targets), Event(at_s=at_s + 4.0, kind="revive")]
    jobs = tuple([replace(job, is_random=False) for job in case.jobs])
    return replace(case, network=NetworkConfig(), events=tuple(events), jobs=jobs, core=tuple(range(count)))


def _handover(seed: int, rng: Rng) -> Case:
    """No fault but the crash of the leader's process, always while tasks run."""
    case = _calm(seed, rng)
    events: list[Event] = []
    jobs: list[JobPlan] = []
    at_s = 10.0
    for drawn in case.jobs:
        at_s += rng.uniform(4.0, 8.0)
        events.append(Event(at_s=round(at_s + rng.uniform(0.5, 3.0), 3), kind="kill-leader"))
        events.append(Event(at_s=round(at_s + 7.0, 3), kind="revive"))
        shape, task_s = rng.choose(["bag", "bag", drawn.shape]), rng.choose([0.5, 2.0])
        plan = replace(drawn, at_s=round(at_s, 3), task_s=task_s, size_bytes=10, shape=shape, width=8)
        jobs.append(replace(plan, cancel_s=0.0, fails=False))
        at_s += 8.0
    return replace(case, profile="handover", events=tuple(events), jobs=tuple(jobs))


def _stragglers(seed: int, rng: Rng) -> Case:
    """Few long tasks on fast and very slow nodes, and often a leader that crashes while copies race.

    Placement avoids nodes that are known to be slow, so before each job one more slows down without notice.
    """
    case = _calm(seed, rng)
    hosts = [replace(host, speed=0.2 if index % 2 else 1.0) for index, host in enumerate(case.hosts)]
    events: list[Event] = []
    jobs: list[JobPlan] = []
    at_s = BEGIN_S
    for drawn in case.jobs[:3]:
        shape, width = rng.choose(["bag", "bag", drawn.shape]), 2 + rng.below(3)
        plan = replace(drawn, at_s=round(at_s, 3), task_s=2.0, shape=shape, width=width, cancel_s=0.0)
        jobs.append(replace(plan, is_speculative=True, is_random=rng.unit() < 0.3))
        if rng.unit() < 0.6:
            events.append(Event(at_s=round(at_s + rng.uniform(2.0, 7.0), 3), kind="kill-leader"))
            events.append(Event(at_s=round(at_s + 12.0, 3), kind="revive"))
        at_s += rng.uniform(13.0, 18.0)
    for plan, index in zip(jobs, rng.sample(list(range(0, len(hosts), 2)), len(jobs)), strict=True):
        events.append(Event(at_s=round(plan.at_s - 4.0, 3), kind="slow", targets=(index,), value=6.0))
    events.sort(key=_time_of)
    return replace(case, profile="stragglers", hosts=tuple(hosts), events=tuple(events), jobs=tuple(jobs))


def _liars(seed: int, rng: Rng) -> Case:
    """The faults of the soak; in the end all hosts are there, so that the honest ones make every quorum."""
    count = 5 + rng.below(3)
    return replace(_mixed(seed, "liars", rng, count, 45.0), core=tuple(range(count)))


def _lying(case: Case, rng: Rng) -> Case:
    """Let one or two hosts compute wrongly, and give every job a quorum; its tasks fit all hosts."""
    liars = rng.sample(list(range(len(case.hosts))), 1 + rng.below(2))
    share = rng.choose([1.0, 1.0, 0.3])
    hosts = [replace(host, lie_share=share if at in liars else 0.0) for at, host in enumerate(case.hosts)]
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        is_adaptive = share == 1.0 and rng.unit() < 0.3
        quorum = 2 if is_adaptive else rng.choose([2, 2, 3])
        plain = replace(plan, cpus=1.0, memory_bytes=0, resources=(), is_random=False, is_speculative=False)
        copies, deadline_s = quorum + rng.choose([0, 0, 1]), rng.choose([0.0, 0.0, 1.0, 5.0])
        redundant = replace(
            plain, quorum=quorum, copies=copies, deadline_s=deadline_s, is_adaptive=is_adaptive
        )
        jobs.append(replace(redundant, is_compared=rng.unit() < 0.4))
    return replace(case, hosts=tuple(hosts), jobs=tuple(jobs))


def _lossy(seed: int, rng: Rng) -> Case:
    """No fault, but a network that loses much."""
    case = _mixed(seed, "lossy", rng, 5 + rng.below(3), 90.0)
    network = NetworkConfig(loss=rng.choose([0.1, 0.2]), jitter_s=0.005)
    jobs = tuple([replace(job, is_random=False) for job in case.jobs])
    return replace(case, network=network, events=(), jobs=jobs, core=tuple(range(len(case.hosts))))


def _large(seed: int, rng: Rng) -> Case:
    return _behind_nat(_mixed(seed, "large", rng, 12 + rng.below(13), 60.0), rng)


def _behind_nat(case: Case, rng: Rng) -> Case:
    """Sometimes one host stands behind a translator; two could not speak to each other without relays."""
    return replace(case, nat=(rng.below(len(case.hosts)),)) if rng.unit() < 0.15 else case


def _relayed(case: Case, rng: Rng) -> Case:
    """Sometimes the hosts of the core reach each other through one of them only."""
    is_relayed = rng.unit() < 0.12 and len(case.core) > 2 and not case.nat
    if not is_relayed:
        return case
    return replace(case, is_core_relayed=True, network=_without_much_loss(case.network))


def _without_much_loss(network: NetworkConfig) -> NetworkConfig:
    """Return a network where what makes four hops mostly arrives: a probe through a helper does."""
    return replace(network, loss=min(network.loss, 0.02), loss_burst_count=1.0)


def _star(seed: int, rng: Rng) -> Case:
    """As in the soak, with a core whose hosts reach each other through one of them only."""
    count = 5 + rng.below(4)
    case = _mixed(seed, "star", rng, count, 60.0)
    network = _without_much_loss(case.network)
    return replace(case, network=network, core=tuple(range(count)), is_core_relayed=True)


def _apart(seed: int, rng: Rng) -> Case:
    """No process ends, but sides are apart for so long that each takes the other for dead."""
    count = 5 + rng.below(4)
    case = _mixed(seed, "apart", rng, count, 90.0)
    drawn = Draw(rng, count, 90.0, False)
    if rng.unit() < 0.5:
        drawn.add(BEGIN_S, "deafen", drawn.some(count))
    at_s = BEGIN_S
    while at_s < 60.0:
        at_s += rng.uniform(2.0, 20.0)
        one, two = drawn.sides()
        drawn.add(at_s, "cut", groups=[one, two])
        at_s += rng.uniform(10.0, 45.0)
        drawn.add(at_s, "heal")
    return replace(case, network=NetworkConfig(), events=tuple(drawn.events), core=tuple(range(count)))


def _scripts(seed: int, rng: Rng) -> Case:
    """Scripts whose work lasts through long cuts, or through every fault."""
    count = 3 + rng.below(3)
    case = _apart(seed, rng) if rng.unit() < 0.6 else _mixed(seed, "scripts", rng, count, 60.0)
    plans = [
        JobPlan(
            at_s=round(BEGIN_S + rng.uniform(0.0, 15.0), 3),
            host=rng.below(len(case.hosts)),
            shape="chain",
            width=2 + rng.below(3),
            task_s=rng.choose([1.0, 20.0, 60.0]),
            size_bytes=PRINTED_BYTES,
            pause_s=rng.choose([0.0, 10.0, 40.0]),
            cpus=0.0,
            script=rng.choose(["graph", "graph", "session", "pool"]),
            depends_on_host=rng.unit() < 0.5,
        )
        for _ in range(2)
    ]
    return replace(case, profile="scripts", jobs=tuple(plans), core=tuple(range(len(case.hosts))))


def _reuse(seed: int, rng: Rng) -> Case:
    """Jobs with offers from an earlier one, under every fault or none."""
    count = 2 + rng.below(4)
    case = _mixed(seed, "reuse", rng, count, 30.0)
    plans = [
        replace(
            plan,
            at_s=max(plan.at_s, BEGIN_S),
            shape="layers" if plan.shape == "shuffle" else plan.shape,
            fails=False,
            is_random=False,
            prints=False,
            reuse_seed=1 + rng.below(2**30),
        )
        for plan in case.jobs
    ]
    if rng.unit() < 0.3:
        case = replace(case, events=(), network=NetworkConfig(), core=tuple(range(count)))
    return replace(case, jobs=tuple(plans))


def _fan_outs(seed: int, rng: Rng) -> Case:
    """Jobs whose tasks follow from results, under every fault or none."""
    case = _reuse(seed, rng)
    plans = [
        replace(plan, shape="fan-out", parts=1 + rng.below(3), is_speculative=False) for plan in case.jobs
    ]
    return replace(case, profile="fan-outs", jobs=tuple(plans))


def _pieces(seed: int, rng: Rng) -> Case:
    """Jobs of tiny tasks. They are short, so each begins just before a fault."""
    case = _mixed(seed, "pieces", rng, 1 + rng.below(4), 30.0)
    moments_s = [event.at_s for event in case.events if event.at_s < case.faults_s] or [BEGIN_S]
    plans = [
        replace(
            plan,
            at_s=round(rng.choose(moments_s) - rng.uniform(0.02, 0.2), 3),
            shape=rng.choose(["bag", "chain", "fork-join", "tree", "stencil", "stencil"]),
            width=8 + rng.below(16),
            task_s=rng.choose([0.0003, 0.001, 0.004]),
            cancel_s=plan.cancel_s / 50,
        )
        for plan in case.jobs
    ]
    return replace(case, jobs=tuple(plans))


def _queues(seed: int, rng: Rng) -> Case:
    """Planned jobs, whose queues are deep when a fault comes."""
    case = _mixed(seed, "queues", rng, 2 + rng.below(3), 30.0)
    moments_s = [event.at_s for event in case.events if event.at_s < case.faults_s] or [BEGIN_S]
    plans = [
        replace(
            plan,
            at_s=round(max(rng.choose(moments_s) - rng.uniform(0.3, 1.2), 0.0), 3),
            shape=rng.choose(["tree", "long-stencil", "long-stencil", "long-stencil"]),
            width=6 + rng.below(8),
            task_s=rng.choose([0.01, 0.03, 0.06]),
            size_bytes=rng.choose([70_000, 100_000, 200_000]),
            cancel_s=plan.cancel_s / 10,
        )
        for plan in case.jobs
    ]
    return replace(case, jobs=tuple(plans))


def _relays(seed: int, rng: Rng) -> Case:
    """A slow host reaches the fittest only through others, and one of those loses its link as a task ends.

    The task is so long that the leader no longer expects a loss on that way: only the relay knows of it.
    """
    speed = rng.choose([0.1, 0.1, 0.5])
    hosts = [HostSpec(name=f"n{index}", cores=1.0, fitness=10 if index else 100) for index in range(4)]
    hosts[1] = replace(hosts[1], speed=speed)
    plan = JobPlan(at_s=9.0, host=0, shape="bag", width=1, task_s=8.0, size_bytes=10, pins=("n1",))
    cut_s, cut = plan.at_s + plan.task_s / speed + rng.uniform(-1.0, 1.5), [0, rng.choose([2, 3])]
    drawn = Draw(rng, 4, cut_s + rng.uniform(16.0, 26.0), False)
    drawn.add(0.0, "block", groups=[[0, 1], [0, 1]])
    drawn.add(cut_s, "block", groups=[cut, cut])
    return Case(
        seed=seed,
        profile="relays",
        hosts=tuple(hosts),
        network=NetworkConfig(),
        events=tuple(drawn.events),
        jobs=(plan,),
        faults_s=round(drawn.end_s, 3),
        core=(0, 1, 2, 3),
    )


def _keepers(seed: int, rng: Rng) -> Case:
    """Hosts are away in turn for so long that copies are made, given up and, in the end, needed again."""
    count = 4 + rng.below(2)
    case = _mixed(seed, "keepers", rng, count, 70.0)
    drawn, order = Draw(rng, count, 70.0, False), rng.sample(list(range(count)), count)
    for number, index in enumerate(order[:2]):
        at_s = 12.0 + 28.0 * number + rng.uniform(0.0, 3.0)
        drawn.add(at_s, "cut", groups=[[index], [other for other in order if other != index]])
        drawn.add(at_s + rng.uniform(15.0, 22.0), "heal")
    jobs = [replace(plan, at_s=BEGIN_S, task_s=min(plan.task_s, 0.1)) for plan in case.jobs]
    core = tuple(sorted(order[:-1]))
    return replace(case, network=NetworkConfig(), events=tuple(drawn.events), jobs=tuple(jobs), core=core)


def _ended(seed: int, rng: Rng) -> Case:
    """Jobs that are cancelled or end soon, and are forgotten while nodes with their records are down."""
    count = 5 + rng.below(3)
    case = _mixed(seed, "ended", rng, count, 60.0)
    drawn = Draw(rng, count, 60.0, False)
    jobs: list[JobPlan] = []
    for plan in case.jobs + case.jobs:
        at_s = round(rng.uniform(BEGIN_S, 40.0), 3)
        cancel_s = round(rng.uniform(0.3, 3.0), 3) if rng.unit() < 0.5 else 0.0
        host = rng.below(count)
        jobs.append(replace(plan, at_s=at_s, cancel_s=cancel_s, is_random=False, host=host))
        if cancel_s and rng.unit() < 0.6:
            at_s += cancel_s + rng.uniform(0.05, 1.0)
            drawn.add(at_s, "kill-leader", value=float(rng.below(2)))
            drawn.add(at_s + rng.uniform(3.0, 20.0), "revive")
        elif rng.unit() < 0.6:
            targets = drawn.some(2)
            at_s += rng.uniform(0.05, 3.0)
            drawn.add(at_s, rng.choose(["kill", "power", "leave"]), targets)
            drawn.add(at_s + rng.uniform(5.0, 25.0), "start", targets)
    drawn.events.sort(key=_time_of)
    ttl_s = rng.choose([1.5, 4.0])
    return replace(
        case,
        network=NetworkConfig(),
        events=tuple(drawn.events),
        jobs=tuple(jobs),
        core=tuple(range(count)),
        results_ttl_s=ttl_s,
    )


def _versions(seed: int, rng: Rng) -> Case:
    """Tasks whose runs all make other outputs, and nodes that are away and come back with old ones."""
    kinds = ["crash", "leader", "partition", "flap", "one-way", "clog", "pause", "sleep", "leader-sleeps"]
    case = _mixed(seed, "versions", rng, 5 + rng.below(3), 60.0, {name: FAULTS[name] for name in kinds})
    jobs: list[JobPlan] = []
    for plan in case.jobs:
        shape = rng.choose(["chain", "fork-join", "tree", "stencil", "layers", "shuffle"])
        size = rng.choose([1000, 1000, LARGE_BYTES])
        jobs.append(
            replace(plan, shape=shape, size_bytes=size, is_random=True, fails=False, cancel_s=0.0, task_s=0.5)
        )
    return replace(case, network=NetworkConfig(), jobs=tuple(jobs))


def _crowd(seed: int, rng: Rng) -> Case:
    """No fault, but nodes that often describe themselves anew, and a network that loses much."""
    count = 8 + rng.below(5)
    case = _lossy(seed, rng)
    drawn = Draw(rng, count, 40.0, False)
    talkers = rng.sample(list(range(count)), count // 2)
    for number in range(60):
        drawn.add(BEGIN_S + 0.5 * number, "describe", talkers)
    return replace(
        case,
        profile="crowd",
        hosts=_hosts(rng, count),
        events=tuple(drawn.events),
        jobs=case.jobs[:1],
        faults_s=40.0,
        core=tuple(range(count)),
    )


def _strict(seed: int, rng: Rng) -> Case:
    """A strict mesh: drifting clocks, sleep, cuts and crashes; in the end all hosts are there."""
    count = 3 + rng.below(5)
    case = _mixed(seed, "strict", rng, count, 60.0, FAULTS_OF_STRICT)
    hosts = [replace(host, drift_ppm=rng.choose([-500.0, 0.0, 500.0]), machine="") for host in case.hosts]
    jobs = tuple([replace(job, is_random=False) for job in case.jobs])
    network = _without_much_loss(case.network)
    core = tuple(range(count))
    return replace(case, hosts=tuple(hosts), network=network, jobs=jobs, core=core, quorum="strict")


def _lapse(seed: int, rng: Rng) -> Case:
    """A strict mesh whose hosts are in turn cut off with a disk that hangs, and brought jobs meanwhile.

    A leader then hears nothing and handles no deadline: only the clock says that its lease is over.
    """
    case = _strict(seed, rng)
    events: list[Event] = []
    jobs: list[JobPlan] = []
    at_s = 15.0
    for index in case.core:
        others = tuple([other for other in case.core if other != index])
        cut_s = at_s + rng.choose([0.0, HANG_S])  # deadlines stop only once a write has taken that long
        plan = JobPlan(at_s=at_s, host=index, shape="bag", width=1, task_s=0.01, size_bytes=10)
        jobs += [plan, replace(plan, at_s=cut_s + rng.choose([2.5, 3.5]), width=8)]
        # A new client makes the election look at the clock; the cancellation by an attached one does not.
        jobs.append(replace(plan, at_s=at_s - 1.0, width=8, task_s=20.0, cancel_s=cut_s - at_s + 3.2))
        events.append(Event(at_s=at_s, kind="stick", targets=(index,), value=cut_s - at_s + 4.0))
        events.append(Event(at_s=cut_s, kind="cut", groups=((index,), others)))
        events.append(Event(at_s=cut_s + 4.0, kind="heal"))
        at_s = cut_s + 6.0
    case = replace(case, faults_s=max(case.faults_s, at_s))
    return replace(case, profile="lapse", network=NetworkConfig(), events=tuple(events), jobs=tuple(jobs))


def _mixed(
    seed: int,
    profile: str,
    rng: Rng,
    count: int,
    faults_s: float,
    among: dict[str, Callable[[Draw, float], None]] = FAULTS,
) -> Case:
    drawn = Draw(rng, count, faults_s, rng.unit() < 0.4)
    at_s = BEGIN_S
    pause_s = rng.choose([1.5, 3.0, 6.0, 12.0])
    known = list(among)
    kinds = rng.sample(known, 3 + rng.below(len(known) - 2))
    while at_s < faults_s:
        at_s += rng.uniform(0.1, 2 * pause_s)
        among[rng.choose(kinds)](drawn, at_s)
    if rng.unit() < 0.8:
        for _ in range(int(faults_s / 15)):
            drawn.add(rng.uniform(BEGIN_S, faults_s), "revive")
    drawn.events.sort(key=_time_of)
    core = rng.sample(list(range(count)), 1 + rng.below(count)) if rng.unit() < 0.6 else list(range(count))
    return Case(
        seed=seed,
        profile=profile,
        hosts=_hosts(rng, count),
        network=_network(rng),
        events=tuple(drawn.events),
        jobs=tuple([_job(rng, count, faults_s) for _ in range(1 + rng.below(4))]),
        faults_s=faults_s,
        core=tuple(sorted(core)),
    )


def _time_of(event: Event) -> float:
    return event.at_s


def _hosts(rng: Rng, count: int) -> tuple[HostSpec, ...]:
    shares_machines = rng.unit() < 0.3
    drifts = rng.unit() < 0.3
    hosts: list[HostSpec] = []
    for index in range(count):
        hosts.append(
            HostSpec(
                name=f"n{index}",
                cores=rng.choose([1.0, 1.0, 2.0, 4.0]),
                speed=rng.choose([0.25, 0.5, 1.0, 1.0, 2.0]),
                fitness=rng.choose([10, 50, 100, 100]),
                drift_ppm=round(rng.uniform(-500.0, 500.0), 1) if drifts else 0.0,
                machine=f"m{index // 2}" if shares_machines else "",
            )
        )
    return tuple(hosts)


def _network(rng: Rng) -> NetworkConfig:
    latency_s = rng.choose([0.0003, 0.0005, 0.002, 0.01, 0.03])
    loss = rng.choose([0.0, 0.0, 0.0, 0.02, 0.1, 0.2])
    return NetworkConfig(
        latency_s=latency_s,
        jitter_s=rng.choose([0.0, 0.0005, latency_s, 2 * latency_s]),
        loss=loss,
        loss_burst_count=rng.choose([1.0, 1.0, 4.0]) if loss else 1.0,
        duplicate=rng.choose([0.0, 0.0, 0.1, 0.5]),
        reorder=rng.choose([0.0, 0.0, 0.1]),
        reorder_s=rng.choose([0.01, 0.1, 0.5]),
        corrupt=rng.choose([0.0, 0.0, 0.02]),
    )


def _job(rng: Rng, count: int, faults_s: float) -> JobPlan:
    cancel_s = round(rng.uniform(0.1, 10.0), 3) if rng.unit() < 0.12 else 0.0
    plan = JobPlan(
        at_s=round(rng.uniform(BEGIN_S - 2.0, 0.8 * faults_s), 3),
        host=rng.below(count),
        shape=rng.choose(["bag", "chain", "fork-join", "tree", "stencil"]),
        width=1 + rng.below(8),
        task_s=rng.choose([0.01, 0.1, 0.5, 2.0]),
        size_bytes=rng.choose([10, 10, 1000, LARGE_BYTES]),
        cancel_s=cancel_s,
        retries=rng.below(3),
        fails=rng.unit() < 0.1,
        is_random=rng.unit() < 0.2,
    )
    if plan.shape in ("tree", "stencil") and plan.width % 2 == 0:
        plan = replace(plan, shape="layers" if plan.shape == "tree" else "shuffle")
    return replace(plan, prints=plan.size_bytes == LARGE_BYTES and plan.retries == 1)


def _owners(seed: int, rng: Rng) -> Case:
    """Machines whose owners take them back again and again; in the end all hosts are there."""
    count = 2 + rng.below(3)
    case = _mixed(seed, "owners", rng, count, 20.0, FAULTS_OF_OWNERS)
    return replace(case, core=tuple(range(count)))


def _sessions(seed: int, rng: Rng) -> Case:
    """Every fault, while sessions forget what has ended; see `_checkpointing`."""
    case = _mixed(seed, "sessions", rng, 1 + rng.below(6), 40.0)
    jobs = [replace(plan, size_bytes=rng.choose([10, 1000, LARGE_BYTES])) for plan in case.jobs[:2]]
    return replace(case, jobs=tuple([replace(plan, is_random=rng.unit() < 0.3) for plan in jobs]))


def _boards(seed: int, rng: Rng) -> Case:
    """Three slow hosts and a large job that runs, has ended or was cancelled when the leader crashes."""
    hosts = tuple([HostSpec(name=f"n{index}", speed=0.2) for index in range(3)])
    shape, cancel_s = rng.choose(["bag", "bag", "chain"]), rng.choose([0.0, 0.0, 22.0])
    large = JobPlan(at_s=BEGIN_S, host=rng.below(3), shape=shape, width=600, task_s=0.004, size_bytes=10)
    kill_s = rng.choose([30.0, 45.0])
    other = JobPlan(at_s=kill_s + 1.0, host=rng.below(3), shape="bag", width=1, task_s=0.01, size_bytes=10)
    return Case(
        seed=seed,
        profile="boards",
        hosts=hosts,
        network=NetworkConfig(),
        events=(Event(at_s=kill_s, kind="kill-leader"), Event(at_s=kill_s + 5.0, kind="revive")),
        jobs=(replace(large, parts=16, pause_s=1.0, cancel_s=cancel_s), other),
        faults_s=kill_s + 15.0,
        core=(0, 1, 2),
        scale=12,
    )


def _laptops(seed: int, rng: Rng) -> Case:
    """A client that lends its inputs, with one loss that P1 covers, or with every fault and its return."""
    count, story = 3 + rng.below(3), rng.choose(["laptop", "drain", "board", "board later", "all"])
    case = _mixed(seed, "laptops", rng, count, 40.0)
    shape = rng.choose(["map", "map", "map", "chain", "layers"])
    plan = JobPlan(
        at_s=BEGIN_S,
        host=rng.below(count),
        shape=shape,
        width=2 + rng.below(7),
        task_s=rng.choose([0.3, 1.0, 4.0]),
        size_bytes=rng.choose([10, 10, LARGE_BYTES]),
        fails=rng.unit() < 0.15,
        parts=rng.choose([1, 2, 4]),
        pause_s=0.25,
        brought_bytes=LARGE_BYTES,
        lends=True,
        is_on_host=story == "laptop" or rng.unit() < 0.3,
    )
    if story == "all":
        is_session = shape == "map" and not plan.fails and rng.unit() < 0.4
        plan = replace(plan, is_session=is_session, is_on_host=plan.is_on_host and not is_session)
        return replace(case, jobs=(plan,), core=tuple(range(count)))
    drawn, victim = Draw(rng, count, 60.0, False), plan.host if story == "laptop" else rng.below(count)
    machines = [host.machine or host.name for host in case.hosts]
    lost = [index for index in range(count) if machines[index] == machines[victim]]
    at_s = BEGIN_S + rng.uniform(1.2, rng.choose([2.0, 8.0])) + (10.0 if story == "board later" else 0.0)
    if story in ("drain", "board later"):
        # Inputs have to be waiting then; a node that drains first ends the tasks that it runs.
        case = replace(case, hosts=tuple([replace(host, cores=1.0, speed=1.0) for host in case.hosts]))
        plan = replace(plan, width=8, task_s=1.0 if story == "drain" else 3.0)
        drawn.add(at_s, rng.choose(["move-files", "sleep-clients"]), value=1.0)
    elif story == "board" and rng.unit() < 0.5:
        drawn.add(at_s, "sleep-clients", value=1.0)
        drawn.add(at_s + rng.uniform(1.0, 40.0), "sleep-clients")
    kind = "drain" if story == "drain" else rng.choose(["power", "destroy", "suspend"])
    drawn.add(at_s, kind, lost, value=rng.uniform(5.0, 35.0))
    core = tuple([index for index in range(count) if index not in lost or kind == "suspend"])
    events = tuple(sorted(drawn.events, key=_time_of))
    return replace(case, network=NetworkConfig(), events=events, jobs=(plan,), faults_s=60.0, core=core)


def _calls(seed: int, rng: Rng) -> Case:
    """A session that lends its calls, and loses its node, the leader, both or all; or with every fault."""
    count = 1 + rng.below(5)
    case = _mixed(seed, "calls", rng, count, 40.0)
    parts = rng.choose([4, 8, 16])
    plan = JobPlan(
        at_s=BEGIN_S,
        host=rng.below(count),
        shape=rng.choose(["bag", "tree", "tree", "map", "layers"]),
        width=4 + rng.below(3),
        task_s=rng.choose([0.005, 0.3, 2.0]),
        size_bytes=rng.choose([12_000, 1100, 40_000, LARGE_BYTES]),
        is_random=rng.unit() < 0.7,
        parts=parts,
        pause_s=rng.choose([4.0, 30.0]) / parts,
        is_session=True,
        argument_bytes=rng.choose([5000, 40_000]),
        checkpoints=rng.unit() < 0.3,
        is_speculative=rng.unit() < 0.2,
    )
    if rng.unit() < 0.35:
        return replace(case, jobs=(plan,))
    drawn, at_s = Draw(rng, count, 60.0, False), BEGIN_S
    for _ in range(3):
        at_s += rng.uniform(1.0, 8.0)
        lost = rng.choose([[], [plan.host], [plan.host], list(range(count))])
        if not lost or rng.unit() < 0.6:
            drawn.add(at_s, "kill-leader")
        drawn.add(at_s, rng.choose(["kill", "power"]), lost)
        at_s += rng.uniform(0.5, 8.0)
        drawn.add(at_s, "start", list(range(count)))
    events, core = tuple(drawn.events), tuple(range(count))
    return replace(case, network=NetworkConfig(), events=events, jobs=(plan,), faults_s=60.0, core=core)


PROFILES: Final[dict[str, Callable[[int, Rng], Case]]] = {
    "soak": _soak,
    "small": _small,
    "pair": _pair,
    "calm": _calm,
    "handover": _handover,
    "lossy": _lossy,
    "large": _large,
    "apart": _apart,
    "relays": _relays,
    "keepers": _keepers,
    "ended": _ended,
    "versions": _versions,
    "crowd": _crowd,
    "star": _star,
    "strict": _strict,
    "lapse": _lapse,
    "owners": _owners,
    "sessions": _sessions,
    "stragglers": _stragglers,
    "liars": _liars,
    "boards": _boards,
    "files": _files,
    "cards": _cards,
    "laptops": _laptops,
    "calls": _calls,
    "scripts": _scripts,
    "reuse": _reuse,
    "fan-outs": _fan_outs,
    "pieces": _pieces,
    "queues": _queues,
}
"""soak: 5 to 8 nodes, a minute of every fault; small: 1 to 4 nodes; pair: 2 or 3 without loss; calm: only
single crashes; handover: only crashes of leaders; lossy: no fault but loss; large: 12 to 24 nodes; apart:
long cuts, and nobody restarts; ended: cancelled and forgotten jobs; versions: tasks that never give the
same twice; crowd: many rumours and loss; star: in the end everybody is reached through one host only;
strict: a mesh of voters, with drift and sleep; lapse: one whose leaders outlive their leases; owners: nodes
that are held back; sessions: clients that drop futures and submit checkpoints; stragglers: slow nodes, second
copies and crashes of leaders; boards: slow nodes with a large job; files: clients that write files;
cards: the same on slow, full and damaged disks, with cold starts and long absences; laptops: clients
that lend their inputs, sleep, and share a machine with a node; calls: sessions that lend their calls; relays:
a relay loses its link to the target; keepers: copies of ended jobs move there and back; scripts: submitted
scripts that restart, and run on both sides of long cuts; reuse: jobs that are offered the results of
edited ones; fan-outs: jobs that grow; pieces: jobs of tiny tasks that are under way when a fault comes;
queues: the same with short tasks whose values are forwarded."""
RELAYED: Final = ("soak", "large")
"""Profiles of which some cases end like those of star."""
SUSPENDING: Final = ("small", "large", "owners", "star")
"""Profiles of which some jobs are suspended for a while."""
