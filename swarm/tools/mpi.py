"""Running the real `mpirun` of Open MPI or MPICH on reserved cores.

`mpirun` runs on the head. In place of ssh it calls a script that only records the host and the command; the
client reads that and starts the command, MPI's daemon, in the agent of that host. So the nodes need no
credentials for each other.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import re
import shlex
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.client.mesh import Mesh
from swarm.core.errors import ConfigError, SwarmError
from swarm.core.machines import architecture, program_architecture
from swarm.tools.agents import VALUE, NodeLost, Stream, in_thread
from swarm.tools.allocation import Allocation, Input, Member, allocate
from swarm.tools.commands import run_command
from swarm.tools.mpich_finalize import build_library
from swarm.tools.programs import find_program, output_of, search_path, write_script
from swarm.tools.survey import Site, Unfit, cores_of, describe, survey

OPEN_MPI: Final = "Open MPI"
MPICH: Final = "MPICH"
_VERSIONS: Final = {
    OPEN_MPI: r"\((?:Open MPI|OpenRTE)\) (\S+)",
    MPICH: r"HYDRA build details:\s+Version:\s+(\S+)",
}
_LIBRARIES: Final = {OPEN_MPI: (b"libmpi.so.40\0",), MPICH: (b"libmpich.so.12\0", b"libmpi.so.12\0")}
_PACKAGES: Final = {OPEN_MPI: "openmpi-bin", MPICH: "mpich"}
_LAUNCHERS: Final = ("mpirun", "mpirun.openmpi", "mpirun.mpich", "mpiexec.hydra")
_RANK: Final = "SWARM_MPI_RANK"
"""The variable with the line of shell that starts a rank; paths and interfaces differ from node to node."""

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
    """What to run.

    Attributes:
        words: the program and its arguments.
        ranks: how many; 0 for one on every core.
        vendor: `OPEN_MPI` or `MPICH`; "" for the program's, else that of the nodes' `mpirun`.
        variables: of each rank.
        strategy: as for `swarm.reservations.reserve`.
        retries: how often it starts again after a node was lost.
    """

    words: Sequence[str]
    ranks: int
    vendor: str
    variables: Mapping[str, str]
    strategy: str
    retries: int


def mpirun(mesh: Mesh, nodes: Sequence[Mapping[str, Any]], run: Run, say: Callable[[str], object]) -> int:
    """Run a program on some of the nodes, bring its files back, and return the exit code of `mpirun`.

    Raises:
        SwarmError: too few nodes can run it, or one was lost.
    """
    run, needs = _examine(run)
    sites, unfit = survey(mesh, nodes, _probe, *needs)
    if unfit and cores_of(sites) >= max(run.ranks, 1):
        say(f"left out {describe(unfit)}")
    run = run._replace(ranks=run.ranks or cores_of(sites))
    given, retries = Input(is_kept=run.retries > 0), run.retries
    while True:
        _check_room(run.ranks, sites, unfit)
        try:
            with allocate(mesh, sites, run.ranks, run.strategy, say, run.words) as allocation:
                return _attempt(allocation, _runs_by_node(allocation, run, say), given, is_last=not retries)
        except NodeLost as error:
            if not retries:
                raise SwarmError(f"{error}; --retries N starts again on the nodes that are left") from None
            say(f"{error}; starting again")
            retries -= 1
            unfit[error.node] = "it was lost"
            sites = [site for site in sites if site.node["name"] != error.node]


def _check_room(ranks: int, sites: list[Site], unfit: dict[str, str]) -> None:
    if not sites:
        raise SwarmError(f"no node can run this program: {describe(unfit)}")
    if ranks > cores_of(sites) or not ranks:
        others = f" (left out {describe(unfit)})" if unfit else ""
        raise SwarmError(
            f"{ranks} ranks need {ranks} cores, but the nodes with {sites[0].kind} have {cores_of(sites)}; "
            f"use -n {cores_of(sites)}, or add nodes{others}"
        )


def _examine(run: Run) -> tuple[Run, tuple[str, str, str, bool]]:
    """Return the run with the program as the nodes call it, and the arguments of `_probe`."""
    program, *arguments = run.words
    if ":" in arguments:
        raise ConfigError("several programs joined by ':' are not supported; start them from one script")
    path, root = Path(os.path.abspath(program)), Path.cwd()  # noqa: PTH100 - a link is sent as a file
    is_sent = path.is_relative_to(root) and path.is_file() and ("/" in program or not shutil.which(program))
    vendor, machine, script = run.vendor, "", b""
    if is_sent:
        if not os.access(path, os.X_OK):
            cure = f"run `python3 {program}`" if path.suffix == ".py" else "compile it, or use chmod +x"
            raise ConfigError(f"{program} is not executable; {cure}")
        program, content = f"./{path.relative_to(root)}", path.read_bytes()
        machine = program_architecture(content)
        linked = [
            name for name, files in _LIBRARIES.items() if machine and any(map(content.__contains__, files))
        ]
        if vendor and linked and vendor not in linked:
            raise ConfigError(f"{program} is linked with {linked[0]}, not with {vendor}; leave out --mpi")
        vendor = vendor or "".join(linked[:1])
    elif "/" in program and not program.startswith("/"):
        raise ConfigError(f"{program} is no file in the current folder, and only that is sent to the nodes")
    elif path.name.startswith("python"):
        scripts = [Path(word) for word in arguments if word.endswith(".py") and Path(word).is_file()]
        for one in scripts[:1]:
            whole = Path(os.path.abspath(one))  # noqa: PTH100
            if whole.is_relative_to(root):
                index = [Path(word) for word in arguments].index(one)
                arguments[index] = f"./{whole.relative_to(root)}" if one.is_absolute() else arguments[index]
            elif not one.is_absolute():
                raise ConfigError(
                    f"{one} is outside the current folder, and only that is sent; cd {one.parent}"
                )
        script = b"".join([one.read_bytes() for one in scripts[:1]]) + shlex.join(arguments).encode(
            errors="replace"
        )
    needs = (vendor, machine, "" if is_sent else program, b"mpi4py" in script)
    return run._replace(words=[program, *arguments]), needs


def _probe(vendor: str, machine: str, program: str, needs_mpi4py: bool) -> tuple[str, dict[str, Any]]:
    own = architecture(os.uname().machine)
    # Many systems run programs of 32 bits beside their own.
    runs = {"aarch64": "arm", "x86_64": "i686"}.get(own, own[:3])
    if machine not in ("", own, runs):
        raise Unfit(f"it is {own}, and the program is for {machine}; compile it for {own}")
    if program and not find_program(program):
        raise Unfit(f"{program} is not installed; install it there")
    if needs_mpi4py:
        answer = output_of(find_program(program) or program, "-c", _MPI4PY_VENDOR)
        if answer is None:
            raise Unfit(f"{program} cannot import mpi4py.MPI; install python3-mpi4py, or mpi4py and an MPI")
        vendor = vendor or (OPEN_MPI if OPEN_MPI in answer else MPICH)
    host = os.uname().nodename.partition(".")[0]
    for launcher in filter(None, map(find_program, _LAUNCHERS)):
        text = output_of(launcher, "--version") or ""
        for name in [vendor] if vendor else _VERSIONS:
            if found := re.search(_VERSIONS[name], text):
                facts = {"vendor": name, "version": found[1], "launcher": launcher, "host": host}
                return f"{name} {found[1]} on {own}", {**facts, "has_ucx": "ch4:ucx" in text}
    raise Unfit(
        f"{vendor or 'MPI'} is not installed; run `apt install {_PACKAGES[vendor or OPEN_MPI]}` there"
    )


def _runs_by_node(allocation: Allocation, run: Run, say: Callable[[str], object]) -> dict[str, Run]:
    """Return the run for each node's ID, with the variables that its MPI needs."""
    runs = {member.site.node["id"]: run for member in allocation.members}
    members = [one for one in allocation.members if one.site.facts["has_ucx"] and len(runs) > 1]
    lacking = []
    for member, stream in [(one, one.agent.open(build_library, run.variables)) for one in members]:
        preloading = stream.result()
        runs[member.site.node["id"]] = run._replace(variables={**run.variables, **preloading})
        lacking += [] if preloading else [member.site.node["name"]]
    if lacking:
        say(
            f"this MPICH may hang in MPI_Finalize, because no C compiler works on {', '.join(lacking)}; "
            "run `apt install gcc libc6-dev` there"
        )
    return runs


def _attempt(allocation: Allocation, runs: Mapping[str, Run], given: Input, is_last: bool) -> int:
    head = allocation.members[0]
    requests = head.agent.open(_record_requests)
    messages = (pickle.loads(data) for _, data in requests)
    folder = next(messages, None) or requests.result()
    by_address = {member.site.address: member for member in allocation.members[::-1]}

    def start(member: Member, words: list[str], where: str | None = None) -> Stream:
        return member.agent.open(_run, words, member.site, runs[member.site.node["id"]], where)

    def end_with(daemon: Stream, pipe: str) -> None:
        daemon.closed.wait()
        head.agent.open(_end_recorder, pipe)

    def start_daemons() -> None:
        for request, pipe in messages:
            address, _, line = request.partition(" ")
            member = by_address[address]
            line = _daemon_line(line, member.site, [one.site for one in allocation.members])
            daemon = start(member, ["sh", "-c", line])
            allocation.start_daemon(member, "MPI's daemon", daemon)
            in_thread(end_with, daemon, pipe)

    in_thread(start_daemons)
    try:
        code = allocation.run(start(head, _command(allocation), folder), given)
    except (SwarmError, KeyboardInterrupt) as error:
        with contextlib.suppress(NodeLost):
            allocation.fetch() if is_last or not isinstance(error, NodeLost) else allocation.stop()
        raise
    allocation.fetch()
    return code


def _daemon_line(line: str, site: Site, sites: list[Site]) -> str:
    """Adapt the line of shell that the head has made for a daemon to the node on which it runs."""
    theirs, own = [str(Path(one.facts["launcher"]).parents[1]) for one in (sites[0], site)]
    if theirs != own:
        line = re.sub(rf"(?<![\w/.-]){re.escape(theirs)}(?![\w.-])", lambda _: own, line)
    if [one.facts["host"] for one in sites].count(site.facts["host"]) > 1 and _NAMED_BY_HOST in line:
        # Open MPI 5 takes hosts of one name for one, and hangs. Only its support for Slurm renames them.
        line = line.replace(_NAMED_BY_HOST, '--prtemca ess "slurm"')
        line = f"export SLURM_JOBID=0 SLURM_NODEID=0 SLURMD_NODENAME={site.address}; {line}"
    return line


def _command(allocation: Allocation) -> list[str]:
    """Return the words of `mpirun`."""
    head, slots = allocation.members[0].site, Counter[str]()
    for member in allocation.members:
        slots[member.site.address] += member.cores  # several nodes may share a host
    hosts = ",".join([f"{address}:{count}" for address, count in slots.items()])
    words = [head.facts["launcher"]]
    if head.facts["vendor"] == MPICH:
        words += ["-launcher", "ssh", "-launcher-exec", _SCRIPT, "-localhost", head.address]
        words += ["-hosts", hosts, "-genvnone"]
    else:
        networks = ",".join(dict.fromkeys([member.site.network for member in allocation.members]))
        is_old = int(head.facts["version"].partition(".")[0]) < 5
        flag, plm = ("--mca", "plm_rsh") if is_old else ("--prtemca", "plm_ssh")
        settings = {
            f"{plm}_agent": f"sh {_SCRIPT}",  # each daemon needs the first word on its node
            f"{plm}_no_tree_spawn": "1",
            f"{plm}_num_concurrent": str(len(slots) + 1),
            "oob_tcp_if_include" if is_old else "prte_if_include": networks,
        }
        words += [word for name, value in settings.items() for word in (flag, name, value)]
        # A daemon that detaches would be killed as a leftover. Other jobs may use the same cores.
        words += ["--leave-session-attached", "--bind-to", "none", "--allow-run-as-root", "--host", hosts]
    return [*words, "-wdir", "/", "-n", str(slots.total()), "sh", "-c", f'eval "${_RANK}"']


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
