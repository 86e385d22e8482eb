"""The command line of `mpirun`, in the spellings of Open MPI and MPICH. Both take one or two dashes."""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.formats.text import read_text

OPEN_MPI: Final = "Open MPI"
MPICH: Final = "MPICH"
COUNT_MAX: Final = 100_000

_SPELLINGS: Final = {
    # What it means, and how many values follow. Options of one MPI alone mean that MPI.
    ("ranks", 1): "n np c",
    ("hostfile", 1): "hostfile machinefile default-hostfile f",
    ("host", 1): "host H hosts hostlist",
    ("per-node", 1): "N npernode ppn perhost",
    ("pernode", 0): "pernode",
    ("map-by", 1): "map-by",
    ("bynode", 0): "bynode",
    ("cores", 1): "cpus-per-proc cpus-per-rank",
    ("oversubscribe", 0): "oversubscribe",
    ("usize", 1): "usize",
    ("x", 1): "x",
    ("env", 2): "genv env",
    ("envlist", 1): "genvlist envlist",
    ("envall", 0): "genvall envall",
    ("mca", 2): "mca gmca omca gomca prtemca pmixmca",
    ("iface", 1): "iface",
    ("wdir", 1): "wdir wd",
    ("timeout", 1): "timeout",
    ("tag", 0): "tag-output prepend-rank l",
    ("bind-to", 1): "bind-to binding",
    ("version", 0): "version V info",
    (OPEN_MPI, 0): "report-bindings display-map display-allocation display-devel-map display-topo v q quiet "
    "timestamp-output merge-stderr-to-stdout xml bind-to-core bind-to-socket show-progress output-proctable "
    "get-stack-traces report-state-on-timeout debug-daemons index-argv-by-rank enable-recovery continuous",
    (OPEN_MPI, 1): "rank-by stdin cpu-set cpu-list display output report-uri",
    (MPICH, 0): "print-all-exitcodes disable-auto-cleanup enable-auto-cleanup profile pmi-port",
    (MPICH, 1): "prepend-pattern outfile-pattern errfile-pattern outfile errfile membind gpus-per-proc",
    ("verbose", 0): "verbose",
    # These ask for what swarm does anyway, or concern ssh.
    ("", 0): "allow-run-as-root use-hwthread-cpus nooversubscribe byslot bycore noprefix s preload-binary "
    "leave-session-attached nolocal skip-launch-node genvnone envnone disable-x enable-x "
    "disable-hostname-propagation enable-hostname-propagation enable-orterun-prefix-by-default",
    (
        "",
        1,
    ): "prefix launcher launcher-exec bootstrap bootstrap-exec rmk demux topolib localhost preload-files",
}
_OPTIONS: Final = {name: meaning for meaning, names in _SPELLINGS.items() for name in names.split()}
_OF_MPICH: Final = ("f", "hosts", "hostlist", "ppn", "perhost")
_ALWAYS_PASSED: Final = re.compile(r"(OMPI_MCA|MPIR_CVAR|MPICH|MPI4PY)_\w+|MPIEXEC_TIMEOUT", re.ASCII)
_OF_THIS_MACHINE: Final = re.compile(
    r"PATH|HOME|USER|LOGNAME|SHELL|(OLD)?PWD|TMPDIR|HOSTNAME|_|LD_PRELOAD|PYTHONHOME|VIRTUAL_ENV"
    r"|(SWARM|XDG|SSH|CONDA)_.*"
)
_HOST: Final = re.compile(
    r"(?:[^@\s]+@)?(?P<name>[0-9a-f]*:[0-9a-f]*:[0-9a-f:]+(?!\S)|[^\s:=]+)"
    r"(?::(?P<slots>\S+?))?(?P<rest>(?:\s+[\w-]+\s*=\s*\S+)*)"
)


class Host(NamedTuple):
    """An entry of a host list. `slots` is 0 if it gives none; `source` names the option, or file and line."""

    name: str
    slots: int
    source: str


@dataclass
class Program:
    """One of the programs that colons separate; `ranks` is 0 for one in every slot."""

    words: list[str] = field(default_factory=list)
    ranks: int = 0
    variables: dict[str, str] = field(default_factory=dict)
    folder: str = ""


@dataclass
class Request:
    """What a command line asks for.

    Attributes:
        hosts: empty for any nodes.
        dialect: `MPICH` or `OPEN_MPI` if the hosts are written as only that one reads them.
        per_node: ranks on each host, 0 for as many as it has slots.
        cores: of each rank.
        is_cyclic: consecutive ranks go to different hosts.
        universe: slots for the ranks and what they spawn; 0 if not given.
        variables: of all ranks and the launcher.
        passed: options for the launcher, by the MPI that knows them.
        foreign: by MPI, the options that only the other one knows.
        vendor: "" for the program's, else that of the nodes' `mpirun`.
        strategy: as for `swarm.reservations.reserve`.
        retries: how often it starts again after a node was lost.
        notes: lines for the user.
    """

    programs: list[Program] = field(default_factory=list)
    hosts: list[Host] = field(default_factory=list)
    dialect: str = ""
    per_node: int = 0
    cores: int = 1
    is_cyclic: bool = False
    may_oversubscribe: bool = False
    universe: int = 0
    variables: dict[str, str] = field(default_factory=dict)
    passed: dict[str, list[str]] = field(default_factory=lambda: {OPEN_MPI: [], MPICH: []})
    foreign: dict[str, list[str]] = field(default_factory=lambda: {OPEN_MPI: [], MPICH: []})
    wants_version: bool = False
    vendor: str = ""
    strategy: str = "PACK"
    retries: int = 0
    has_shared_disk: bool = False
    notes: list[str] = field(default_factory=list)


def parse(words: Sequence[str], own: Mapping[str, int]) -> tuple[Request, list[str]]:
    """Return what a command line asks for, and the words of swarm's own options in it.

    Args:
        words: all that follow `mpirun`.
        own: how many values each of swarm's own options takes.

    Raises:
        ConfigError: names the faulty option, or the line of a host file.
    """
    reader, kept, rest = _Reader(), [], list(words)
    while True:
        reader.request.programs.append(Program())
        while rest and rest[0].startswith("-") and (word := rest.pop(0)) != "--":
            if word.partition("=")[0] in own:
                count = 0 if "=" in word else own[word]
                kept += [word, *rest[:count]]
                del rest[:count]
            else:
                reader.take(word, rest)
        end = rest.index(":") if ":" in rest else len(rest)
        reader.request.programs[-1].words = rest[:end]
        if end == len(rest):
            return reader.finish(), kept
        del rest[: end + 1]


class _Reader:
    def __init__(self) -> None:
        passed = {name: value for name, value in os.environ.items() if _ALWAYS_PASSED.fullmatch(name)}
        self.request = Request(variables=passed)
        self._listed: list[Host] = []
        self._filed: list[Host] = []
        if size := os.environ.get("MPIEXEC_UNIVERSE_SIZE"):
            self._place("usize", "MPIEXEC_UNIVERSE_SIZE", size)

    def take(self, word: str, rest: list[str]) -> None:
        """Take an option, and remove its values from the words that follow it."""
        option, has_value, attached = word.partition("=")
        if option.lstrip("-") not in _OPTIONS and re.fullmatch(r"-n\d+|-x\w+", option):
            option, has_value, attached = word[:2], "=", word[2:]
        name = option.lstrip("-")
        if name not in _OPTIONS:
            close = difflib.get_close_matches(name, _OPTIONS, 1, 0.8)
            cure = (
                f"did you mean {option.removesuffix(name)}{close[0]}?"
                if close
                else "leave it out, or see its --help"
            )
            raise ConfigError(f"swarm mpirun does not support {option}; {cure}")
        meaning, count = _OPTIONS[name]
        rest[:0] = [attached] * len(has_value)
        if meaning == "env" and "=" in "".join(rest[:1]):
            rest[:1] = rest[0].split("=", 1)
        if len(rest) < count or (has_value and not count):
            raise ConfigError(f"{option} takes {('no value', 'a value', 'a name and a value')[count]}")
        values, rest[:count] = rest[:count], []
        if name in _OF_MPICH:
            self.request.dialect = MPICH
        if meaning in ("x", "env", "envlist", "envall", "mca", "iface", "timeout"):
            self._export(meaning, option, values)
        elif meaning in (OPEN_MPI, MPICH, "tag", "verbose", "bind-to"):
            self._pass_on(meaning, name, values)
        elif meaning in ("host", "hostfile"):
            self._take_hosts(meaning, option, values[0])
        else:
            self._place(meaning, option, "".join(values))

    def finish(self) -> Request:
        """Return the request."""
        request = self.request
        if len(request.programs) > 1 and not all(
            [program.words and program.ranks for program in request.programs]
        ):
            raise ConfigError("each part between colons needs -n and a program, as in -n 1 ./a : -n 3 ./b")
        for program in request.programs:
            program.folder = program.folder or request.programs[0].folder
        filed = {host.name: host for host in self._filed}  # with both, the list chooses from the file
        listed = [host if host.slots else filed.get(host.name, host) for host in self._listed]
        request.hosts = listed or self._filed
        return request

    def _place(self, meaning: str, option: str, value: str) -> None:
        request = self.request
        match meaning:
            case "ranks":
                request.programs[-1].ranks = _count(value, option)
            case "per-node" | "pernode":
                request.per_node = _count(value or "1", option)
            case "cores":
                request.cores = _count(value, option)
            case "usize" if value.upper() not in ("SYSTEM", "INFINITE"):
                request.universe = _count(value, option)
            case "map-by":
                self._map_by(value)
            case "wdir":
                request.programs[-1].folder = value
            case _:
                request.is_cyclic |= meaning == "bynode"
                request.may_oversubscribe |= meaning == "oversubscribe"
                request.wants_version |= meaning == "version"

    def _map_by(self, value: str) -> None:
        request = self.request
        policy, *details = re.split("[:,]", value.lower())
        if policy == "ppr" and details[1:2] in (["node"], ["socket"], ["package"], ["numa"]):
            request.per_node = _count(details[0], "--map-by ppr")  # a board has one of each
        elif not re.fullmatch(r"|node|slot|core|hwthread|socket|package|numa|board|l\dcache|ppr", policy) or (
            policy == "ppr" and details[:2] != ["1", "core"]
        ):
            raise ConfigError(f"--map-by {value} is not supported; use slot, node or ppr:N:node")
        request.is_cyclic = policy == "node"
        request.may_oversubscribe |= "oversubscribe" in details
        for detail in details:
            if detail.startswith("pe="):
                request.cores = _count(detail[3:], "PE in --map-by")

    def _take_hosts(self, meaning: str, option: str, value: str) -> None:
        if len(self.request.programs) > 1:
            raise ConfigError(
                f"{option} follows a colon; name all hosts first, and the ranks fill them in order"
            )
        if meaning == "host":
            entries = [(text, option) for text in value.split(",")]
        else:
            lines = enumerate(read_text(value, errors="replace").split("\n"), 1)
            entries = [(line.partition("#")[0], f"{value}, line {number}") for number, line in lines]
        hosts = [self._host(text.strip(), source, meaning) for text, source in entries if text.strip()]
        if not hosts:
            raise ConfigError(f"{option} {value} names no host; `swarm nodes --mpi` prints a host file")
        (self._listed if meaning == "host" else self._filed).extend(hosts)

    def _host(self, text: str, source: str, meaning: str) -> Host:
        found = _HOST.fullmatch(text)
        if not found:
            raise ConfigError(f"{source}: cannot read {text[:80]!r}; write NAME, NAME slots=N or NAME:N")
        settings = dict(re.findall(r"([\w-]+)\s*=\s*(\S+)", found["rest"].lower().replace("_", "-")))
        for key in set(settings) - {"slots", "max-slots", "cpu", "count", "user", "ifhn", "binding", "port"}:
            raise ConfigError(f"{source}: {key!r} is no setting of a host; write {found['name']} slots=N")
        given = [settings[key] for key in ("slots", "cpu", "count", "max-slots") if key in settings]
        if meaning == "hostfile" and (given or found["slots"]):
            self.request.dialect = self.request.dialect or (OPEN_MPI if given else MPICH)
        slots = found["slots"] or "".join(given[:1])
        return Host(found["name"], _count(slots, f"{source}: the number of slots") if slots else 0, source)

    def _export(self, meaning: str, option: str, values: list[str]) -> None:
        request, name = self.request, option.lstrip("-")
        is_local = name.startswith("env") or (name == "x" and len(request.programs) > 1)
        texts = values
        if meaning == "env":
            texts = ["=".join(values)]
        elif meaning == "envlist":
            texts = values[0].split(",")
        elif meaning == "envall":
            texts = [key for key in os.environ if _is_name(key) and not _OF_THIS_MACHINE.fullmatch(key)]
        elif meaning == "mca":
            prefix = {"prtemca": "PRTE", "pmixmca": "PMIX"}.get(name, "OMPI")
            texts = [f"{prefix}_MCA_{values[0]}={values[1]}"]
            request.may_oversubscribe |= values[0].endswith("_oversubscribe") and values[1] in ("1", "true")
        elif meaning == "iface":
            names = ("OMPI_MCA_btl_tcp_if_include", "FI_TCP_IFACE", "UCX_NET_DEVICES")
            texts = [f"{key}={values[0]}" for key in names]
        elif meaning == "timeout":
            texts = [f"MPIEXEC_TIMEOUT={_count(values[0], option)}"]
        for key, has_value, value in [text.partition("=") for text in texts]:
            if not _is_name(key):
                raise ConfigError(f"{option} takes the name of a variable, not {key!r}")
            if has_value or key in os.environ:
                target = request.programs[-1] if is_local else request
                target.variables[key] = value if has_value else os.environ[key]
            else:
                request.notes.append(f"{key} is not set here, so {option} does not pass it on")

    def _pass_on(self, meaning: str, name: str, values: list[str]) -> None:
        words = {meaning: [f"--{name}" if len(name) > 1 and meaning == OPEN_MPI else f"-{name}", *values]}
        if meaning == "tag":
            words = {OPEN_MPI: ["--tag-output"], MPICH: ["-prepend-rank"]}
        elif meaning == "verbose":
            words = {OPEN_MPI: ["--verbose"], MPICH: ["-verbose"]}
        elif meaning == "bind-to":
            plain = re.sub(r":(overload-allowed|if-supported).*", "", values[0])
            words = {OPEN_MPI: ["--bind-to", *values], MPICH: ["-bind-to", plain]}
        for vendor, passed in self.request.passed.items():
            passed.extend(words.get(vendor, []))
            self.request.foreign[vendor] += [] if vendor in words else words[meaning][:1]


def _is_name(text: str) -> bool:
    return text.isidentifier() and text.isascii()


def _count(text: str, what: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 10 and 0 < int(text) <= COUNT_MAX):
        raise ConfigError(f"{what} is {text!r}; write a whole number from 1 to {COUNT_MAX}")
    return int(text)
