"""Removing a node with its service, its home and its program: uninstall."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.shared import Duration, complain, home_option, json_option, print_outcome

if TYPE_CHECKING:
    from swarm.home.directory import Home


@click.command("uninstall")
@click.option("--yes", is_flag=True, help="Do not ask before deleting a node that was not set up by --lend.")
@click.option(
    "--timeout",
    type=Duration(1e9),
    default=30.0,
    show_default=True,
    help="How long to wait for running tasks and for results to be replicated.",
)
@home_option
@json_option
def uninstall_command(yes: bool, timeout: float, home: Path | None, as_json: bool) -> None:
    """Leave the mesh, and delete this node's service, its home and what the install line installed.

    A copy of swarm that pip installed, or that another node uses, is kept. So is a home that you chose
    yourself, unless `swarm join --lend` created it.
    """
    from swarm.home.launch import check_can_run_nodes

    check_can_run_nodes()
    from swarm.cli.node.lending import DISPOSABLE, agrees
    from swarm.core.errors import ConfigError, StorageError
    from swarm.home.directory import Home, default_home, read_json_file

    place = Home((home or default_home()).absolute())
    is_marked = os.path.lexists(place.root / DISPOSABLE)
    if not is_marked and not os.path.lexists(place.journal):
        raise ConfigError(f"{place.root} is not the home of a node; name that with --home")
    is_only_lent = is_marked and (read_json_file(place.options) or {}).get("lend")
    if not (yes or is_only_lent or agrees(f"Delete the node in {place.root} with its results and files?")):
        raise ConfigError("nothing was removed; --yes removes it without asking")
    try:
        removed, kept = _remove(place, is_marked, timeout)
    except OSError as error:
        raise StorageError(f"cannot delete {error.filename}: {error.strerror}") from None
    lines = [f"removed {path}" for path in removed]
    lines += [f"kept {path}: {why}" for path, why in kept.items()]
    print_outcome(as_json, {"removed": list(map(str, removed)), "kept": kept}, "\n".join(lines))


def _remove(home: Home, is_marked: bool, timeout_s: float) -> tuple[list[Path], dict[Path, str]]:
    """Return what was deleted, and what was kept with the reason."""
    from swarm.exec.isolation.scratch_removal import remove_folder
    from swarm.home.directory import Home, default_home
    from swarm.home.supervisors import installed_supervisors
    from swarm.provision.installer import own_prefix
    from swarm.provision.removal import remove_program

    removed: list[Path] = []
    kept: dict[Path, str] = {}
    _leave(home, timeout_s)
    services = installed_supervisors(home, os.environ)
    for service in [one for one in services if one.serves_home()]:
        removed += service.files()
        service.remove()
        services.remove(service)
    usual = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state") / "swarm"
    if is_marked or (home.root == usual and not usual.is_symlink()):
        remove_folder(folder := home.root.resolve())
        if folder.exists():
            folder.rmdir()  # raises with the reason
        removed.append(folder)
    else:
        kept[home.root] = (
            "it may hold files of yours; delete it yourself, since it also has the mesh's secret"
        )
    others = [Home(root) for root in (usual, default_home()) if root != home.root]
    if (prefix := own_prefix()) is None:
        kept[Path(sys.prefix)] = "pip installed swarm there; `pip uninstall swarm-mesh` removes it"
    elif services or any(other.mesh.exists() for other in others):
        kept[prefix] = "another node on this computer may need it"
    else:
        removed += remove_program(prefix)
    return removed, kept


def _leave(home: Home, timeout_s: float) -> None:
    """Stop the node if it runs, and say if it takes data along."""
    from swarm.cli.node.leave import only_there
    from swarm.core.errors import SwarmError
    from swarm.home.api_client import call_local
    from swarm.home.directory import running_pid
    from swarm.home.launch import stop_daemon

    if running_pid(home) is None:
        return
    with contextlib.suppress(SwarmError):  # its tasks move at once, which leaves the time for its results
        call_local(home, "policy_set", {"rules": {"frozen_s": "0"}})
        call_local(home, "pause")
    left = only_there(home, stop_daemon(home, True, timeout_s))
    if counts := [f"{left[key]} {key}" for key in ("results", "records", "blocks") if left.get(key)]:
        complain(f"no other node has taken over {', '.join(counts)}")
