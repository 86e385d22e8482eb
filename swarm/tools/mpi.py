"""Running the real `mpirun` of Open MPI or MPICH on reserved cores.

`mpirun` runs on the head. In place of ssh it calls a script that only records the host and the command; the
client reads that and starts the command, MPI's daemon, in the agent of that host. So the nodes need no
credentials for each other.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import re
import shlex
import tempfile
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.client.mesh import Mesh
from swarm.core.errors import ConfigError, SwarmError
from swarm.core.machines import architecture
from swarm.reservations import unreserved
from swarm.tools.agents import DATA, VALUE, NodeLost, Stream, in_thread
from swarm.tools.allocation import Allocation, Input, Member, Untraceable, allocate
from swarm.tools.commands import run_command
from swarm.tools.mpi_hosts import deal, find_nodes, merged, pattern
from swarm.tools.mpi_layout import Layout, lay_out
from swarm.tools.mpi_programs import Examined, Needs, examine, exports, own_search_paths
from swarm.tools.mpi_request import MPICH, OPEN_MPI, Request
from swarm.tools.mpich_finalize import build_library
from swarm.tools.programs import find_program, install_line, output_of, search_path, write_script
from swarm.tools.survey import Site, Unfit, cores_of, describe, survey

_VERSIONS: Final = {
    OPEN_MPI: r"\((?:Open MPI|OpenRTE)\) (\S+)",
    MPICH: r"HYDRA build details:\s+Version:\s+(\S+)",
}
_PACKAGES: Final = {OPEN_MPI: "openmpi-bin", MPICH: "mpich"}
_LAUNCHERS: Final = ("mpirun", "mpirun.openmpi", "mpirun.mpich", "mpiexec.hydra")
_RANK: Final = "SWARM_MPI_RANK"
"""The variable with the line of shell that starts a rank; paths and interfaces differ from node to node."""
_START: Final = f'eval "${_RANK}" \'"$@"\''
"""Takes the number of a program, or "-" and any command, and runs that as a rank."""
_OWN_FOLDER: Final = "/proc/self/cwd"
_STARTER: Final = "swarm-mpi-start"
"""A script through which Open MPI starts every process, also those that a program spawns."""
_OF_LAUNCH: Final = re.compile(r"(OMPI|PRTE)_MCA_(plm|oob|(orte|prte)_(rsh|ssh|if|default_host)).*")
"""Settings that would undo how swarm starts and connects the daemons."""

_NAMED_BY_HOST: Final = '--prtemca ess "env"'
_SCRIPT: Final = "./launch"
"""Relative, because Open MPI would split a path at its spaces."""
_RECORDER: Final = """\
while [ "${1#-}" != "$1" ]; do shift; done
printf %s "$*" > "$0.$$"
mkfifo "$0.$$.end"
echo "$0.$$" > "$0.requests"
exec >/dev/null 2>&1
: < "$0.$$.end"
"""
"""It lives as long as the daemon, like ssh: MPICH 5 takes an earlier exit for a failure."""
_MPI4PY_VENDOR: Final = (
    "import mpi4py; mpi4py.rc.initialize = False; from mpi4py import MPI; print(MPI.get_vendor())"
)


class Run(NamedTuple):
    """What :func:`_run` gets. Clients and nodes of 0.3.0 know these fields.

    Attributes:
        words: the command of a rank.
        variables: of each rank.
    """

    words: Sequence[str]
    ranks: int = 0
    vendor: str = ""
    variables: Mapping[str, str] = {}
    strategy: str = ""
    retries: int = 0


def mpirun(
    mesh: Mesh, nodes: Sequence[Mapping[str, Any]], request: Request, say: Callable[[str], object]
) -> int:
    """Run programs on some of the nodes, bring their files back, and return the exit code of `mpirun`.

    Raises:
        ConfigError: a program or host is unknown.
        SwarmError: too few nodes can run it, or one was lost.
    """
    programs = [examine(program, request.vendor) for program in request.programs]
    named = find_nodes(mesh, nodes, request.hosts)
    nodes = [row for row in nodes if not named or any([row in rows for rows in named.values()])]
    sites, unfit = _survey(mesh, nodes, programs)
    if unfit and (named or not sites):
        who = "not all of the hosts" if sites else "no node"
        raise SwarmError(f"{who} can run this program: {describe(unfit)}")
    notes = [f"left out {describe(unfit)}"] if unfit else []
    vendor = sites[0].facts["vendor"]
    notes += [f"{vendor} has no option {option}, so it is left out" for option in request.foreign[vendor]]
    notes += request.notes
    request.variables = {key: text for key, text in request.variables.items() if not _OF_LAUNCH.match(key)}
    mesh.following.node_modules.add("mpi4py")  # each node's is built for its MPI
    given, retries = Input(is_kept=request.retries > 0), request.retries
    is_traced = True
    while True:
        free = {node: amounts["cpus"] for node, amounts in unreserved(mesh).items()}
        layout = lay_out(request, programs, named, sites, unfit, free, notes.append)
        while notes:
            say(notes.pop(0))
        request.programs[0].ranks = request.programs[0].ranks or layout.ranks
        bundles, words = layout.bundles(sites, request.cores), request.programs[0].words
        is_traced = is_traced and len(sites) > 1 and layout.ranks > 1
        try:
            with allocate(mesh, sites, bundles, request.strategy, say, words, is_traced) as allocation:
                runs = _runs_by_node(allocation, request, programs, say)
                command = partial(_command, allocation, request, layout)
                return _attempt(allocation, command, runs, given, not retries)
        except Untraceable as obstacle:
            if not is_traced:
                raise SwarmError(
                    f"{obstacle}, so files cannot arrive on demand; list large ones in .swarmignore"
                ) from None
            if not given.keep():
                raise SwarmError(
                    f"{obstacle}, so the run must start again; --retries 1 keeps its input for that"
                ) from None
            say(f"starting again without merging appends, as {obstacle}")
            is_traced = False
        except NodeLost as error:
            sites = [site for site in sites if site.node["name"] != error.node]
            if not retries:
                raise SwarmError(f"{error}; --retries N starts again on the nodes that are left") from None
            if not sites:
                raise SwarmError(f"{error}; no other node can run this program") from None
            say(f"{error}; starting again")
            retries -= 1
            unfit[error.node] = "it was lost"


def versions(mesh: Mesh, nodes: Sequence[Mapping[str, Any]], vendor: str) -> str:
    """Return lines that say which MPI the nodes have; `vendor` is "" for that of their `mpirun`."""
    sites, unfit = survey(mesh, nodes, _probe, *Needs(vendor, "", "", False))
    return "\n".join(
        [describe(kinds) for kinds in ({site.node["name"]: site.kind for site in sites}, unfit) if kinds]
    )


def _survey(
    mesh: Mesh, nodes: Sequence[Mapping[str, Any]], programs: list[Examined]
) -> tuple[list[Site], dict[str, str]]:
    """Return the nodes that can run all programs together, and by name why the others cannot."""
    vendors = sorted({program.needs.vendor for program in programs} - {""})
    if len(vendors) > 1:
        raise ConfigError(
            f"the programs are linked with {' and '.join(vendors)}; compile them with one mpicc"
        )
    sites, unfit = list[Site](), dict[str, str]()
    for needs, spawns in dict.fromkeys([(program.needs, program.spawns) for program in programs]):
        sites, more = survey(mesh, nodes, _probe, *needs._replace(vendor="".join(vendors)))
        more |= {site.node["name"]: "it offers no whole core" for site in sites if not cores_of([site])}
        # A program spawns itself by the path that it has on the first node.
        paths = Counter([site.facts["path"] for site in sites if spawns and site.facts.get("path")])
        for usual, _ in paths.most_common(1):
            more |= {
                site.node["name"]: f"spawning needs {needs.program} in {usual}, as on the others"
                for site in sites
                if site.facts.get("path", usual) != usual
            }
        sites, unfit = [site for site in sites if site.node["name"] not in more], unfit | more
        nodes = [site.node for site in sites]
        if not sites:
            break
    return sites, unfit


def _probe(vendor: str, machine: str, program: str, needs_mpi4py: bool) -> tuple[str, dict[str, Any]]:
    own = architecture(os.uname().machine)
    # Many systems run programs of 32 bits beside their own.
    runs = {"aarch64": "arm", "x86_64": "i686"}.get(own, own[:3])
    if machine not in ("", own, runs):
        raise Unfit(f"it is {own}, and the program is for {machine}; compile it for {own}")
    path = find_program(program) if program else None
    if program and not path:
        raise Unfit(f"{program} is not installed; install it there")
    if needs_mpi4py:
        answer = output_of(path or program, "-c", _MPI4PY_VENDOR)
        if answer is None:
            raise Unfit(f"{program} cannot import mpi4py.MPI; install python3-mpi4py, or mpi4py and an MPI")
        vendor = vendor or (OPEN_MPI if OPEN_MPI in answer else MPICH)
    host = os.uname().nodename.partition(".")[0]
    for launcher in filter(None, map(find_program, _LAUNCHERS)):
        text = output_of(launcher, "--version") or ""
        for name in [vendor] if vendor else _VERSIONS:
            if found := re.search(_VERSIONS[name], text):
                facts = {"vendor": name, "version": found[1], "launcher": launcher, "host": host}
                return f"{name} {found[1]} on {own}", {**facts, "has_ucx": "ch4:ucx" in text, "path": path}
    raise Unfit(
        f"{vendor or 'MPI'} is not installed; run `{install_line(_PACKAGES[vendor or OPEN_MPI])}` there"
    )


def _runs_by_node(
    allocation: Allocation, request: Request, programs: list[Examined], say: Callable[[str], object]
) -> dict[str, Run]:
    """Return the run for each node's ID, with the variables that its MPI needs."""
    preload = {
        key: value for key, value in request.variables.items() if key in ("LD_PRELOAD", "ASAN_OPTIONS")
    }
    run = Run(["sh", "-c", _rank_script(allocation, request, programs, preload), "rank"], variables=preload)
    runs = {member.site.node["id"]: run for member in allocation.members}
    members = [member for member in allocation.members if member.site.facts["has_ucx"] and len(runs) > 1]
    lacking = []
    for member, stream in [(member, member.agent.open(build_library, run.variables)) for member in members]:
        preloading = stream.result()
        runs[member.site.node["id"]] = run._replace(variables={**run.variables, **preloading})
        lacking += [] if preloading else [member.site.node["name"]]
    if lacking:
        say(
            f"this MPICH may hang in MPI_Finalize, because no C compiler works on {', '.join(lacking)}; "
            "run `apt install gcc libc6-dev` there"
        )
    return runs


def _rank_script(
    allocation: Allocation, request: Request, programs: list[Examined], done: Collection[str]
) -> str:
    """Return what `_START` runs in a node's copy of the folder; the variables in `done` are set by then."""
    defaults = {"OMP_NUM_THREADS": str(request.cores), **own_search_paths()}
    if len({member.site.address for member in allocation.members}) > 1:
        # If only some ranks find a file, Open MPI's own MPI-IO hangs. In ROMIO all of them get the error.
        defaults["OMPI_MCA_io_ompio_priority"] = "1"
    variables = {key: value for key, value in (defaults | request.variables).items() if key not in done}
    lines = [
        "root=$PWD HOME=${SWARM_MPI_HOME:-$HOME}",
        *[line for program in programs[::-1] for line in exports(program.search)],
        *exports(variables),
    ]
    if "OMPI_MCA_btl_tcp_if_exclude" in variables:  # Open MPI refuses both
        lines.append("unset OMPI_MCA_btl_tcp_if_include")
    lines += [f'[ "$1" != {number} ] || {{ {one.line}; exit 126; }}' for number, one in enumerate(programs)]
    # A spawned command may name files by the paths that they have on the head.
    asking = allocation.members[0].agent.open(run_command, ["sh", "-c", "pwd -P"])
    theirs = shlex.quote(os.fsdecode(b"".join([data for kind, data in asking if kind == DATA])).rstrip("\n"))
    asking.result()
    adapt = f'case $word in {theirs}/*) word=$root/${{word#{theirs}/}};; esac; set -- "$@" "$word"'
    return "\n".join([*lines, "shift", f"for word; do shift; {adapt}; done", 'exec "$@"'])


def _attempt(
    allocation: Allocation,
    command: Callable[[str], str],
    runs: Mapping[str, Run],
    given: Input,
    is_last: bool,
) -> int:
    head = allocation.members[0]
    requests = head.agent.open(_record_requests)
    messages = (pickle.loads(data) for _, data in requests)
    folder = next(messages, None) or requests.result()
    by_address = {member.site.address: member for member in allocation.members[::-1]}

    def start(member: Member, line: str) -> Stream:
        words = _prepared(line, member.site)
        return member.agent.open(_run, words, member.site, runs[member.site.node["id"]], None)

    def end_with(daemon: Stream, pipe: str) -> None:
        daemon.closed.wait()
        head.agent.open(_end_recorder, pipe)

    def start_daemons() -> None:
        for request, pipe in messages:
            address, _, line = request.partition(" ")
            member = by_address[address]
            line = _daemon_line(line, member.site, [peer.site for peer in allocation.members])
            daemon = start(member, line)
            allocation.start_daemon(member, "MPI's daemon", daemon)
            in_thread(end_with, daemon, pipe)

    in_thread(start_daemons)
    try:
        code = allocation.run(start(head, command(folder)), given)
    except (SwarmError, KeyboardInterrupt) as error:
        with contextlib.suppress(NodeLost):
            allocation.fetch() if is_last or not isinstance(error, NodeLost) else allocation.stop()
        raise
    allocation.fetch()
    return code


def _daemon_line(line: str, site: Site, sites: list[Site]) -> str:
    """Adapt the line of shell that the head has made for a daemon to the node on which it runs."""
    theirs, own = [str(Path(other.facts["launcher"]).parents[1]) for other in (sites[0], site)]
    if theirs != own:
        line = re.sub(rf"(?<![\w/.-]){re.escape(theirs)}(?![\w.-])", lambda _: own, line)
    if [other.facts["host"] for other in sites].count(site.facts["host"]) == 1:
        return line
    if _NAMED_BY_HOST in line:
        # Open MPI 5 takes hosts of one name for one, and hangs. Only its support for Slurm renames them.
        line = line.replace(_NAMED_BY_HOST, '--prtemca ess "slurm"')
        line = f"export SLURM_JOBID=0 SLURM_NODEID=0 SLURMD_NODENAME={site.address}; {line}"
    elif site.facts["vendor"] == OPEN_MPI:
        # Its ranks would take the first host of their name for their own, and fail if that has fewer.
        line = f"export PMIX_HOSTNAME={site.address}; {line}"
    return line


def _prepared(line: str, site: Site) -> list[str]:
    """Return the command for a launcher's or daemon's line of shell; what is spawned starts as ranks do."""
    if site.facts["vendor"] == MPICH:
        # They inherit the variables, and start in the launcher's $PWD, which has to exist on every node.
        return ["sh", "-c", _START, "rank", "-", "sh", "-c", f"root=$PWD; export PWD={_OWN_FOLDER}; {line}"]
    # Open MPI looks in the home folder for a command whose parent's folder does not exist on a node.
    script = shlex.quote(f'set -- - "$@"; {_START}')
    setup = (
        f"""own=$(mktemp -d) && printf '#!%s\\n%s' "$(command -v sh)" {script} >"$own/{_STARTER}" && """
        'chmod +x "$own"/* && export PATH="$PATH:$own" SWARM_MPI_HOME="$HOME" HOME="$PWD"'
    )
    return ["sh", "-c", f"root=$PWD; {setup}\n{line}"]


def _command(allocation: Allocation, request: Request, layout: Layout, folder: str) -> str:
    """Return the line of shell that runs `mpirun`; `folder` has the script that stands in for ssh."""
    head = allocation.members[0].site
    vendor = head.facts["vendor"]
    dealt = layout.addresses([(member.site.address, member.cores) for member in allocation.members])
    slots = pattern(dealt) if vendor == MPICH else merged([(address, 1) for address in dealt])
    hosts = ",".join([f"{address}:{count}" for address, count in slots])
    passed = request.passed[vendor]
    words, steps, each = [head.facts["launcher"]], [], ["-wdir", "/"]
    if vendor == MPICH:
        # MPICH 5 cannot spawn after -genvnone, and its daemon stays in the folder of the last process.
        each = ["-envnone", "-wdir", "/" if head.node.get("platform") == "darwin" else _OWN_FOLDER]
        steps.append(f'PATH={shlex.quote(folder)}:"$PATH"')
        steps.append("unset FI_TCP_IFACE UCX_NET_DEVICES")  # spawned processes on all nodes would get these
        words += ["-launcher", "ssh", "-launcher-exec", Path(_SCRIPT).name, "-localhost", head.address]
        words += ["-hosts", hosts, "-usize", str(layout.universe)]
    else:
        steps.append(f"cd {shlex.quote(folder)}")
        networks = ",".join(dict.fromkeys([member.site.network for member in allocation.members]))
        is_old = int(head.facts["version"].partition(".")[0]) < 5
        flag, plm = ("--mca", "plm_rsh") if is_old else ("--prtemca", "plm_ssh")
        settings = {
            f"{plm}_agent": f"sh {_SCRIPT}",  # each daemon needs the first word on its node
            "orte_fork_agent" if is_old else "odls_base_exec_agent": _STARTER,
            f"{plm}_no_tree_spawn": "1",
            f"{plm}_num_concurrent": str(len(slots) + 1),
            "oob_tcp_if_include" if is_old else "prte_if_include": networks,
        }
        words += [word for name, value in settings.items() for word in (flag, name, value)]
        # A daemon that detaches would be killed as a leftover. Other jobs may use the same cores.
        words += ["--leave-session-attached", "--allow-run-as-root"]
        words += [] if any([word.startswith("--bind-to") for word in passed]) else ["--bind-to", "none"]
        # Without it a program that spawns too much may hang. With it Open MPI 5 spawns all on the head.
        may_crowd = is_old or layout.universe == layout.ranks or request.may_oversubscribe
        is_cyclic = len(list(itertools.groupby(dealt))) > len(slots)
        policy, listing = "node" if is_cyclic else "slot", ["--host", hosts]
        if dealt != deal(slots, len(dealt), is_cyclic, wraps=False):  # an order that only MPICH deals
            names = [
                head.facts["host"] if is_old and address == head.address else address for address in dealt
            ]
            steps.append(f"printf '%s\\n' {shlex.join(names)} >ranks")  # it knows the head only by name
            policy, listing = "seq", ["--default-hostfile", "ranks"]
        words += [*listing, "--map-by", policy + ":OVERSUBSCRIBE" * may_crowd]
    line = shlex.join([*words, *passed])
    parts = [
        shlex.join([*each, "-n", str(program.ranks), "sh", "-c", _START, "rank", str(number)])
        for number, program in enumerate(request.programs)
    ]
    settings = {key: value for key, value in request.variables.items() if re.match(r"\w+_MCA_|MPIEXEC_", key)}
    return " && ".join([*exports(settings), *steps, f"exec {line} {' : '.join(parts)}"])


def _run(stream: Stream, words: list[str], site: Site, run: Run, folder: str | None) -> int:
    """In an agent: run `mpirun` or a daemon, whose ranks inherit the line that starts them."""
    defaults = {
        "OMPI_MCA_btl_tcp_if_include": site.interface,
        "OMPI_MCA_mpi_yield_when_idle": "1",
        "FI_TCP_IFACE": site.interface,
        "UCX_NET_DEVICES": site.interface,
    }
    variables = {key: value for key, value in defaults.items() if key not in os.environ}
    # A rank has one core. Open MPI puts its own folder first in PATH, which may hide a python3.
    variables |= {"OMP_NUM_THREADS": "1", "PATH": search_path(), "PYTHONUNBUFFERED": "1", **run.variables}
    exports = shlex.join([f"{key}={value}" for key, value in variables.items()])
    line = f"cd {shlex.quote(str(Path.cwd()))} && export {exports} && exec {shlex.join(run.words)}"
    line = f"unset SLURM_JOBID SLURM_NODEID SLURMD_NODENAME; {line}"
    return run_command(stream, words, {_RANK: line, "PATH": search_path()}, folder)


def _record_requests(stream: Stream) -> None:
    """In the head's agent: send the folder of the script that stands in for ssh, and then its calls."""
    recorder = write_script(Path(tempfile.mkdtemp(), _SCRIPT), _RECORDER)
    os.mkfifo(f"{recorder}.requests")
    with os.fdopen(os.open(f"{recorder}.requests", os.O_RDWR)) as requests:
        stream.send(VALUE, pickle.dumps(str(recorder.parent)))
        for name in requests:
            request = recorder.parent / name.rstrip("\n")
            stream.send(VALUE, pickle.dumps((request.read_text(), f"{request}.end")))


def _end_recorder(_stream: Stream, pipe: str) -> None:
    os.close(os.open(pipe, os.O_WRONLY))
