"""`swarm cc`: a build whose files the nodes compile."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import click

from swarm.cli.selection import choose_nodes, only_on_option
from swarm.cli.shared import complain, mesh_options, own_home
from swarm.cli.tools.rsh import PASSING, session


@click.command("cc", context_settings=PASSING)
@only_on_option
@click.option("--pump", is_flag=True, help="Let the nodes preprocess too; needs equal system headers.")
@mesh_options
@click.argument("command", metavar="COMMAND...", nargs=-1, required=True, type=click.UNPROCESSED)
def cc_command(
    selected: tuple[str, ...], pump: bool, home: Path | None, mesh: str, command: tuple[str, ...]
) -> int:
    """Run COMMAND, such as `make -j16`, and have its C and C++ files compiled on the nodes by distcc.

    Only nodes with the same compiler target and version are used. Without any, files are compiled here,
    unless DISTCC_FALLBACK is 0. Exits with the code of COMMAND.
    """
    from swarm.client.mesh import Mesh
    from swarm.core.errors import ConnectFailed

    opened: Mesh | None
    with contextlib.ExitStack() as stack:
        try:
            opened = stack.enter_context(session(home, mesh, "swarm cc"))
            nodes = {row["id"] for row in choose_nodes(opened.nodes(), selected)} if selected else None
        except ConnectFailed as error:
            if os.environ.get("DISTCC_FALLBACK") == "0":
                raise
            complain(f"compiling locally: {error}")
            opened = nodes = None
        from swarm.tools.builds import Gateway, run_build

        gateway = Gateway(opened, nodes, complain)
        code, summary = run_build(gateway, command, own_home(home).root.absolute() / "compilers", pump)
        complain(summary)
        return code
