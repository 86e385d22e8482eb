"""A mesh whose nodes cannot see the client's folder: for them it exists and is empty, as /home/pi is."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import swarm
from tests.mesh_processes import Host, agreed_leader, wait_for


@contextlib.contextmanager
def mesh_apart(*hidden: Path, cores: int = 1) -> Iterator[swarm.Mesh]:
    """Give a session with two nodes, each in a mount namespace that covers the folders."""
    cover = 'while [ "$1" != -- ]; do mount -t tmpfs none "$1"; shift; done; shift; exec "$@"'
    prefix = ["unshare", "-rm", "sh", "-ec", cover, "cover", *map(str, hidden), "--"]
    try:
        subprocess.run([*prefix, "true"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip("this host has no mount namespaces for ordinary users")
    with contextlib.closing(Host(prefix)) as host:
        invitation = "--new"
        for name in ("pi0", "pi1"):
            node = host.node(
                name, f"--cores={cores}", "--listen", "127.0.0.1", "--no-multicast", "--tag", f"name={name}"
            )
            invitation = node.join(invitation).get("invitation", "")
        wait_for(lambda: agreed_leader(host.nodes))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("SWARM_HOME", str(host.nodes[0].home.root))
            with swarm.connect() as mesh:
                yield mesh
