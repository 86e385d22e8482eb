"""`swarm mpirun` and `swarm mpiexec`: an MPI program on reserved cores."""

from __future__ import annotations

import copy
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from swarm.cli.selection import choose_nodes, only_on_option
from swarm.cli.shared import C, complain, mesh_options
from swarm.cli.tools.rsh import PASSING, session
from swarm.tools.mpi_request import MPICH, OPEN_MPI, parse

_REQUEST: Final = "swarm.mpirun"


def _of_mpi(*names: str, **settings: Any) -> Callable[[C], C]:
    """Return an option of the real `mpirun`, of which click only shows the help."""
    return click.option(*names, expose_value=False, **settings)


class _Mpirun(click.Command):
    """Leaves the options of MPI to `parse`: click would read an unknown `-fast` as `-f ast`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        options = [param for param in self.params if isinstance(param, click.Option) and param.expose_value]
        own = {name: int(not option.is_flag) for option in options for name in option.opts}
        words = ["--help"] if args == ["-h"] else args
        request, kept = parse(words, own | dict.fromkeys(self.get_help_option_names(ctx), 0))
        ctx.meta[_REQUEST] = request
        if request.wants_version:
            request.programs[0].words = ["true"]
        program = request.programs[0].words
        return super().parse_args(ctx, [*kept, "--", *program] if program else kept)


@click.command("mpirun", cls=_Mpirun, context_settings=PASSING)
@_of_mpi("-n", "-np", "--np", type=click.IntRange(1), help="Ranks (default: one for each slot or core).")
@_of_mpi("--hostfile", "-f", metavar="FILE", help="Hosts, one a line: NAME, NAME slots=N or NAME:N.")
@_of_mpi("--host", "-H", metavar="NAME[:N],...", help="Hosts with their slots.")
@_of_mpi("-N", "-ppn", "per_node", metavar="N", help="Ranks on each node.")
@_of_mpi("--map-by", metavar="POLICY", help="slot, node or ppr:N:node; add :PE=N for N cores a rank.")
@_of_mpi("--oversubscribe", is_flag=True, help="Allow more ranks than slots or cores.")
@_of_mpi("-usize", metavar="N", help="Reserve N slots for the ranks and the processes that they spawn.")
@_of_mpi("-x", multiple=True, metavar="NAME[=VALUE]", help="Set a variable for the ranks.")
@only_on_option
@click.option("--spread", is_flag=True, help="Use as many nodes as possible instead of as few.")
@click.option("--mpi", type=click.Choice(["openmpi", "mpich"]), help="Which MPI (default: the program's).")
@click.option("--shared-disk", is_flag=True, help="Let a program that writes with MPI-IO use several nodes.")
@click.option(
    "--retries", type=click.IntRange(0), default=0, help="Start again this often if a node is lost."
)
@mesh_options
@click.argument(
    "command",
    metavar="PROGRAM [ARGS]...",
    nargs=-1,
    required=True,
    type=click.UNPROCESSED,
    expose_value=False,
)
def mpirun_command(
    selected: tuple[str, ...],
    spread: bool,
    mpi: str | None,
    shared_disk: bool,
    retries: int,
    home: Path | None,
    mesh: str,
) -> int:
    """Run PROGRAM with the nodes' own mpirun, on one reserved core for each rank.

    The other usual options of Open MPI and MPICH work too, such as --mca, -genv, --bind-to, --tag-output and
    -wdir. The ranks start in a copy of the current folder, and the files that they write there come back.
    Exits with the code of mpirun.
    """
    request = click.get_current_context().meta[_REQUEST]
    request.vendor = {"openmpi": OPEN_MPI, "mpich": MPICH}.get(mpi or "", "")
    request.strategy = "SPREAD" if spread or request.is_cyclic else "PACK"
    request.retries, request.has_shared_disk = retries, shared_disk
    with session(home, mesh, "swarm mpirun") as opened:
        from swarm.tools.mpi import mpirun, versions

        nodes = choose_nodes(opened.nodes(), selected)
        if request.wants_version:
            click.echo(versions(opened, nodes, request.vendor))
            return 0
        return mpirun(opened, nodes, request, complain)


mpiexec_command = copy.copy(mpirun_command)
mpiexec_command.name = "mpiexec"
