"""The scenario: everything that decides a run, as one value.

A :class:`Scenario` is read from a TOML file (`sims.scenario.reading`) or made in Python. Both are checked in
the same way; what is wrong is a :class:`BadValue` that knows which value it is about.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, fields, is_dataclass, replace
from difflib import get_close_matches
from math import isfinite
from numbers import Integral, Real
from os import PathLike, fspath
from pathlib import Path as FilePath
from typing import TYPE_CHECKING, Any, Final

from sims.lab.scheduling.policies import make_policy
from sims.lab.swim.gossip import gossip_settings
from sims.lab.user_code import load_name
from sims.mesh.config_checks import check_config
from sims.mesh.settings import HostSpec, NodeSettings
from sims.network import NetworkConfig
from sims.network.presets import preset
from sims.network.topology import Topology
from sims.protocol.settings import SWARM, ProtocolSettings
from sims.recording.metrics import METRICS, PROTOCOL
from sims.scenario.binding import shown, with_floats
from sims.scenario.churn import DOWN, read_churn
from sims.scenario.claims import Claim, Expectation
from sims.scenario.faults import LEADER_ELECTED, Fault
from sims.scenario.graphs import load_graph
from sims.scenario.mesh import FOLLOWERS, HOSTS_MAX, LEADER, HostGroup, HostNames
from sims.scenario.parts import MESH, DriverSettings, OutputSettings, SiteLink, Workload
from sims.scenario.places import graph_groups, has_graph, topology_of
from sims.scenario.policy import IDEAL, IDEAL_FAULTS, POLICY_SETTINGS, PolicySettings
from sims.scenario.source import BadValue
from sims.scenario.toml_lines import Path
from sims.workload.generators import generate
from sims.workload.graph import TaskGraph
from swarm.core.errors import ConfigError, GraphError, SwarmError
from swarm.election.config import ElectionConfig
from swarm.exec.worker.config import ExecConfig
from swarm.gossip.config import GossipConfig
from swarm.scheduler.config import SchedulerConfig

if TYPE_CHECKING:
    import networkx

ENDS: Final = ("time", "jobs")
SAMPLES_MAX: Final = 1_000_000
UNIX_TIME_MIN_S: Final = 1e8
"""A trace that begins later holds dates. A short run may end before any other one begins."""
STORE_CORES: Final = 0.001
"""What a host of inputs without cores offers: a node with none would refuse the task that makes them."""
NODES_DEFAULT: Final = 5
NODES_CURE: Final = "leave nodes out, or make them equal"


PLAIN: Final[dict[str, tuple[type, Callable[[Any], object], str]]] = {
    "int": (Integral, int, "a whole number"),
    "float": (Real, float, "a number"),
    "str": (str, str, "a text"),
}
"""Fields that hold one value, by their types; whole numbers of numpy are some too."""

ROWS: Final[dict[str, type]] = {
    "hosts": HostGroup,
    "contacts": str,
    "metrics": str,
    "links": SiteLink,
    "faults": Fault,
    "workloads": Workload,
    "expectations": Expectation,
}
"""Fields that hold several values, and of which kind."""


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """Everything that decides a run. Equal scenarios give equal runs.

    It can be pickled, and changed with `dataclasses.replace` or `sims.scenario.writing.with_settings`. For
    `replace`, another number of `hosts` is stated by `nodes` as well.

    Attributes:
        name: for people: titles of plots, names of files.
        description: what it shows.
        nodes: equal hosts called n0, n1 and so on, 1 to 100,000; with `hosts` their number.
        hosts: groups of hosts, in place of `nodes`.
        contacts: hosts whose addresses every node is given at its start; without any, nodes find each
            other by multicast only.
        formed: whether the hosts with a `start_s` of 0 know each other from the start, instead of joining.
            They elect a leader in the first seconds. Large meshes run much faster with it.
        seconds: of virtual time, > 0.
        seed: decides everything that is random, >= 0.
        end: "time", or "jobs" to stop when every job has ended, at the latest after `seconds`.
        sample_s: seconds between two looks at the whole mesh, > 0.
        network: how the network behaves.
        links: what lies between the sites of `hosts`.
        network_graph: hosts, switches and ways between them, in place of sites: the file of a networkx
            graph (GraphML or node-link JSON), in Python also the graph; see
            `sims.network.topology.from_graph`. Without `hosts` the hosts are called as in the graph, as far
            as hosts may be called so; see `sims.scenario.places.host_names`.
        faults: what goes wrong.
        workloads: what clients submit.
        gossip, election, scheduler, exec: settings of the nodes' cores.
        driver: what hosts cost beside them.
        policy: who places tasks.
        output: what is written.
        protocol: what the hosts run.
        metrics: functions that each add a number to the summary, as ``file.py:function``.
        claim, expectations: what runs must show; they do not change a run.
    """

    name: str = "scenario"
    description: str = ""
    nodes: int = NODES_DEFAULT
    hosts: tuple[HostGroup, ...] = ()
    contacts: tuple[str, ...] = ()
    formed: bool = False
    seconds: float = 60.0
    seed: int = 1
    end: str = "time"
    sample_s: float = 0.5
    network: NetworkConfig = field(default_factory=NetworkConfig)
    links: tuple[SiteLink, ...] = ()
    network_graph: str | networkx.Graph[Any] = ""
    faults: tuple[Fault, ...] = ()
    workloads: tuple[Workload, ...] = ()
    gossip: GossipConfig = field(default_factory=GossipConfig)
    election: ElectionConfig = field(default_factory=ElectionConfig)
    scheduler: SchedulerConfig = field(default_factory=SchedulerConfig)
    exec: ExecConfig = field(default_factory=ExecConfig)
    driver: DriverSettings = field(default_factory=DriverSettings)
    policy: PolicySettings = field(default_factory=PolicySettings)
    output: OutputSettings = field(default_factory=OutputSettings)
    protocol: ProtocolSettings = field(default_factory=ProtocolSettings)
    metrics: tuple[str, ...] = ()
    claim: Claim = field(default_factory=Claim)
    expectations: tuple[Expectation, ...] = ()

    def __post_init__(self) -> None:
        for config in (self.gossip, self.election, self.scheduler, self.exec):
            check_config(config)
        self._settle_numbers()
        self._check_mesh()
        self._check_time()
        self._check_places()
        self._check_protocol()
        self._check_metrics()
        self._check_expectations()
        if self.formed:
            self._check_formed()
        names = HostNames(self.groups())
        for number, word in enumerate(self.contacts):
            if not names.named(word):
                raise BadValue(
                    ("mesh", "contacts", number),
                    names.problem_of(word) or f"{word!r} names no hosts at the start",
                )
        for number, fault in enumerate(self.faults):
            self._check_fault(("faults", number), fault, names)
        for number, workload in enumerate(self.workloads):
            path: Path = ("workload", number) if len(self.workloads) > 1 else ("workload",)
            self._check_workload(path, workload, names)
        if self.policy.model == IDEAL and (lacking := self.beyond_ideal_model()):
            cure = f"write {MESH!r}" + (", or place by 'swarm'" if self.policy.placement == MESH else "")
            raise BadValue(("policy", "model"), f"model is {IDEAL!r}, which has no {lacking}; {cure}")
        if self.policy.model != IDEAL and self.policy.detection_s != PolicySettings().detection_s:
            raise BadValue(
                ("policy", "detection_s"),
                f"detection_s is {self.policy.detection_s:g}, but a mesh detects failures by gossip; "
                f"remove it, or set model to {IDEAL!r}",
            )
        if self.policy.placement == MESH:
            self._refuse_policy_settings()
        else:
            self._check_policy()

    def __reduce__(self) -> tuple[Any, ...]:
        # Compiled dataclasses cannot be pickled; their fields can.
        return (_restore, (_fields_of(self),))

    # Views

    def groups(self) -> tuple[HostGroup, ...]:
        """Return the groups of hosts: as given, as in the graph, or one of equal ones."""
        if self.hosts:
            return self.hosts
        if has_graph(self.network_graph):
            return graph_groups(self.network_graph)
        return (HostGroup(name="n", count=self.nodes),)

    def stores(self) -> list[str]:
        """Return the names of the hosts that hold input files and have no cores."""
        holders = {workload.inputs_at for workload in self.workloads}
        return [
            name for one in self.groups() if not one.cores for name in one.host_names() if name in holders
        ]

    def specs(self) -> list[HostSpec]:
        """Return all hosts, as drawn from the seed."""
        stores = self.stores()
        specs = [spec for group in self.groups() for spec in group.specs(str(self.seed))]
        return [replace(spec, cores=STORE_CORES) if spec.name in stores else spec for spec in specs]

    def topology(self) -> Topology | None:
        """Return where the hosts are, None when that is left to the network's settings."""
        return topology_of(self.groups(), self.links, self.network_graph)

    def node_settings(self) -> NodeSettings:
        """Return the settings of every node."""
        name = self.protocol.name
        gossip = self.gossip if name == SWARM or self.protocol.is_custom() else gossip_settings(name)
        return self.driver.node_settings(
            gossip=gossip, election=self.election, scheduler=self.scheduler, exec=self.exec
        )

    def beyond_ideal_model(self) -> str:
        """Return what this scenario has and the ideal model lacks, "" for nothing that shows before a run."""
        if self.policy.placement == MESH:
            return f"placement {MESH!r}"
        if self.faults and self.policy.model != IDEAL:
            return "faults"  # it takes them only when asked to
        for fault in self.faults:
            if fault.kind not in IDEAL_FAULTS:
                return f"faults of the kind {fault.kind!r}, only {', '.join(IDEAL_FAULTS)}"
            if {LEADER, FOLLOWERS} & set(fault.targets):
                return "faults of a leader or its followers"
            if fault.when:
                return "faults that follow events"
        if self.faults:
            return ""
        first_s = min([workload.arrivals.start_s for workload in self.workloads], default=0.0)
        starts_s = [group.start_s + group.start_spread_s for group in self.groups() if group.start_s >= 0]
        return "hosts that start after a job" if max(starts_s, default=0.0) > first_s else ""

    # Checks

    def _settle_numbers(self) -> None:
        for item in fields(self):
            value = getattr(self, item.name)
            kind: object = item.default_factory
            if item.name in ROWS and isinstance(value, (list, tuple)):
                value = tuple([with_floats(self._row(item.name, part)) for part in value])
            elif item.name in ROWS:
                raise BadValue((item.name,), f"{item.name} is {shown(value)}, it must be a tuple")
            elif isinstance(kind, type):
                if not isinstance(value, kind):
                    raise BadValue(
                        (item.name,), f"{item.name} is {shown(value)}, it must be a {kind.__name__}"
                    )
                value = with_floats(value)
            elif item.type in PLAIN:
                wanted, make, called = PLAIN[str(item.type)]
                if isinstance(value, bool) or not isinstance(value, wanted):
                    raise BadValue((item.name,), f"{item.name} is {shown(value)}, it must be {called}")
                value = make(value)
            elif isinstance(value, PathLike):
                value = fspath(value)
            object.__setattr__(self, item.name, value)  # frozen, but not finished yet

    def _row(self, name: str, part: object) -> Any:
        kind = ROWS[name]
        if not isinstance(part, kind):
            raise BadValue((name,), f"{name} has {shown(part)}, it may have {kind.__name__} only")
        return part

    def _check_mesh(self) -> None:
        groups: tuple[HostGroup, ...] = ()
        if self.hosts or has_graph(self.network_graph):
            try:
                groups = self.groups()
            except (ConfigError, GraphError) as error:
                raise BadValue(("network", "graph"), f"graph: {error}") from None
        total = sum([len(group.host_names()) for group in groups])
        if groups and self.nodes not in (NODES_DEFAULT, total):
            what = "hosts has" if self.hosts else "the graph of the network has"
            raise BadValue(("mesh", "nodes"), f"nodes is {self.nodes}, but {what} {total}; {NODES_CURE}")
        count = total or self.nodes
        if not 1 <= count <= HOSTS_MAX:
            raise BadValue(("mesh", "nodes"), f"nodes is {count}, it must be in 1 to {HOSTS_MAX}")
        object.__setattr__(self, "nodes", count)
        known: dict[str, bool] = {}
        for number, group in enumerate(groups):
            for name in dict.fromkeys([group.name, *group.host_names()]):
                if name in known:
                    raise BadValue(
                        ("mesh", "hosts", number, "name"),
                        f"name is {group.name!r}, but there is {name!r} already; choose another",
                    )
                known[name] = True

    def _check_time(self) -> None:
        if not (isfinite(self.seconds) and self.seconds > 0):
            raise BadValue(("time", "seconds"), f"seconds is {self.seconds:g}, it must be above 0")
        if self.seed < 0:
            raise BadValue(("time", "seed"), f"seed is {self.seed}, it must be at least 0")
        if self.end not in ENDS:
            raise BadValue(("time", "end"), f"end is {self.end!r}, it must be one of {', '.join(ENDS)}")
        if not self.sample_s > 0 or (
            self.seconds / self.sample_s > SAMPLES_MAX and self.policy.model != IDEAL
        ):
            raise BadValue(
                ("time", "sample_s"),
                f"sample_s is {self.sample_s:g}, it must be above 0 and at least seconds / {SAMPLES_MAX}"
                + (f"; for long traces, set policy.model to {IDEAL!r}" if self.faults else ""),
            )
        if self.end == "jobs" and not self.workloads:
            raise BadValue(
                ("time", "end"), "end is 'jobs', but there is no workload; add one, or end by 'time'"
            )

    def _check_places(self) -> None:
        placed = bool(self.links) or any([group.is_placed() for group in self.hosts])
        said = [
            ("topology", bool(self.network.topology)),
            ("graph", has_graph(self.network_graph)),
            ("sites of hosts", placed),
        ]
        ways = [name for name, is_said in said if is_said]
        if len(ways) > 1:
            raise BadValue(
                ("network", ways[0]), f"{' and '.join(ways)} both say where hosts are; keep one of them"
            )
        try:
            self.topology()
        except BadValue:
            raise
        except (ConfigError, GraphError) as error:
            raise BadValue(("network", "graph"), f"graph: {error}") from None

    def _check_protocol(self) -> None:
        path, name = ("protocol", "name"), self.protocol.name
        if not self.protocol.is_custom():
            if name != SWARM and self.gossip != GossipConfig():
                raise BadValue(
                    path, f"name is {name!r}, which would replace [gossip]; set gossip.preset to it instead"
                )
            return
        if self.workloads:
            raise BadValue(path, f"name is {name!r}, but only swarm's nodes run jobs; remove the workload")
        if any(fault.kind == "clone" for fault in self.faults):
            raise BadValue(
                path, f"name is {name!r}, whose hosts have no identity to clone; remove that fault"
            )
        try:
            self.protocol.load()
        except ConfigError as error:
            raise BadValue(path, str(error)) from None

    def _check_metrics(self) -> None:
        for metric in self.metrics:
            try:
                function = load_name(metric)
            except ConfigError as error:
                raise BadValue(("metrics",), f"metric {error}") from None
            if not callable(function):
                raise BadValue(
                    ("metrics",), f"metric {metric!r} is no function; define one that takes an outcome"
                )

    def _check_expectations(self) -> None:
        known = [*METRICS, *[metric.rpartition(":")[2] for metric in self.metrics]]
        for number, expectation in enumerate(self.expectations):
            name = expectation.metric
            if name in known or (name.startswith(PROTOCOL) and self.protocol.is_custom()):
                continue
            close = get_close_matches(name, known, 1)
            cure = f"did you mean {close[0]!r}?" if close else "`swarm sim keys metrics` lists them"
            raise BadValue(("expect", number, "metric"), f"there is no numeric metric {shown(name)}; {cure}")

    def _check_hosts_of(self, path: Path, holder: str, graph: TaskGraph, names: HostNames) -> None:
        """Check the hosts that a workload and its graph name."""
        known = {*names.names, *[group.name for group in self.groups()]}
        for task, times_s in graph.host_durations_s.items():
            for name in sorted(times_s.keys() - known):
                problem = names.problem_of(name) or f"{name!r} is no host or group"
                raise BadValue((*path, "graph"), f"host_durations_s of task {task}: {problem}")
        if (stores := self.stores()) and min(graph.cpus) <= STORE_CORES:
            raise BadValue(
                path,
                f"a task of {graph.name} needs {min(graph.cpus):g} cpus, so it could run on {stores[0]!r}, "
                f"which has no cores; give it more than {STORE_CORES:g}",
            )
        if not holder:
            return
        if holder not in names.names:
            problem = f"it must name one host, such as {names.names[0]!r}"
        elif not graph.input_files:
            problem = f"but no task of {graph.name} has input_files; remove it"
        else:
            return
        raise BadValue((*path, "inputs_at"), f"inputs_at is {holder!r}, {problem}")

    def _check_formed(self) -> None:
        if self.nodes > self.gossip.members_max:
            raise BadValue(
                ("mesh", "formed"),
                f"formed is true for {self.nodes} hosts, but a node lists {self.gossip.members_max} at most; "
                "raise gossip.members_max",
            )
        if any((self.topology() or preset(self.network.topology, self.nodes)).is_nat):
            raise BadValue(
                ("mesh", "formed"),
                "formed is true, but hosts behind NAT have to join to be reached; remove it",
            )

    def _check_fault(self, path: Path, fault: Fault, names: HostNames) -> None:
        if fault.at_s > self.seconds:
            raise BadValue(
                (*path, "at"),
                f"at is {fault.at_s:g}, after the end of the run at {self.seconds:g}; move it or run longer",
            )
        if fault.when not in ("", LEADER_ELECTED) and not self.workloads:
            raise BadValue((*path, "when"), f"when is {fault.when!r}, but there is no workload; add one")
        for key in ("targets", "others"):
            for place, word in enumerate(getattr(fault, key)):
                problem = names.problem_of(word)
                if problem:
                    raise BadValue((*path, key, place), problem)
        if fault.file:
            try:
                events = read_churn(fault.file, names)
            except ConfigError as error:
                raise BadValue((*path, "file"), str(error)) from None
            first_s = next((time_s for time_s, _, event in events if time_s or event != DOWN), 0.0)
            if first_s > max(self.seconds, UNIX_TIME_MIN_S):
                raise BadValue(
                    (*path, "file"),
                    f"{fault.file} begins at {first_s:.0f} s, after the end of the run at {self.seconds:g}; "
                    "if this is Unix time, subtract it from all times",
                )

    def _check_workload(self, path: Path, workload: Workload, names: HostNames) -> None:
        problem = names.problem_of(workload.at)
        if problem:
            raise BadValue((*path, "at"), f"at: {problem}")
        if workload.arrivals.start_s > self.seconds:
            raise BadValue(
                (*path, "arrivals", "start_s"),
                f"start_s is {workload.arrivals.start_s:g}, after the end of the run at {self.seconds:g}",
            )
        graph = graph_of(workload, path)
        self._check_hosts_of(path, workload.inputs_at, graph, names)
        # Hosts that start late or never count: nobody can say more before the run.
        widest = max([group.cores for group in self.groups()])
        for task, cpus in enumerate(graph.cpus):
            if cpus > widest:
                key = "graph" if workload.graph else "generator"
                raise BadValue(
                    (*path, *(["parameters", "cpus"] if "cpus" in workload.parameters else [key])),
                    f"task {task} of {graph.name} needs {cpus:g} cpus, and the largest host has {widest:g} "
                    f"cores; give a host more `cores`, or the task less",
                )

    def _refuse_policy_settings(self) -> None:
        """Refuse settings that nodes would ignore."""
        usual = PolicySettings()
        for name in POLICY_SETTINGS:
            value = getattr(self.policy, name)
            if value != getattr(usual, name):
                cure = "set network.sharing" if name == "network" else "remove it"
                raise BadValue(
                    ("policy", name),
                    f"{name} is {shown(value)}, but only policies heed it, and tasks are placed by "
                    f"{MESH!r}; {cure}, or choose another placement, as 'heft'",
                )

    def _check_policy(self) -> None:
        if not self.workloads:
            raise BadValue(
                ("policy", "placement"),
                f"placement is {self.policy.placement!r}, but there is no workload to place; add one",
            )
        try:
            make_policy(self.policy.placement)
        except SwarmError as error:
            raise BadValue(("policy", "placement"), f"placement: {error}") from None


def graph_of(workload: Workload, path: Path = ("workload",)) -> TaskGraph:
    """Return the task graph of a workload.

    Raises:
        BadValue: the file cannot be read or is no task graph, or the generator refuses a parameter.
    """
    if not isinstance(workload.graph, str):
        assert isinstance(workload.graph, TaskGraph), "a workload converts graphs of networkx"
        return workload.graph
    try:
        if workload.graph:
            return load_graph(FilePath(workload.graph))
        return generate(workload.generator, workload.parameters, workload.graph_seed)
    except (GraphError, ConfigError) as error:
        key = "graph" if workload.graph else "generator"
        for name in workload.parameters:
            if name in str(error):
                raise BadValue((*path, "parameters", name), str(error)) from None
        raise BadValue((*path, key), str(error)) from None


def _fields_of(value: Any) -> Any:
    """Return a dataclass as (class, fields), with what is inside it; other values as they are."""
    if is_dataclass(value) and not isinstance(value, type):
        return (type(value), {item.name: _fields_of(getattr(value, item.name)) for item in fields(value)})
    if isinstance(value, tuple) and value and is_dataclass(value[0]):
        return _Many(_fields_of(item) for item in value)
    return value


class _Many(tuple[Any, ...]):
    """Dataclasses in a row, as (class, fields)."""

    __slots__ = ()


def _restore(packed: Any) -> Any:
    if isinstance(packed, _Many):
        return tuple([_restore(item) for item in packed])
    if isinstance(packed, tuple) and len(packed) == 2 and isinstance(packed[0], type):
        return packed[0](**{name: _restore(item) for name, item in packed[1].items()})
    return packed
