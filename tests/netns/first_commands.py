"""The README's commands, from a laptop that has only swarm to boards that have only Python."""

from __future__ import annotations

import os
import re
import shlex
import signal

from tests.mesh_processes import finished, wait_for
from tests.netns.household_cache import REPOSITORY

OLDER_NETWORKX = (
    r"package versions differ: networkx is [^;]*; for equal|warning: \w+ keeps its own networkx [\d.]+,"
)
"""The latest networkx needs Python 3.12, and swarm says that a board with 3.11 has another."""
FIREWALL = """
table inet manual {{
  chain input {{
    type filter hook input priority 0; policy drop;
    iifname "lo" accept
    meta l4proto {{ icmp, igmp, ipv6-icmp }} accept
    ct state established,related accept
    {rules}
  }}
}}
"""


def apply_the_manuals_firewall(host):
    """Let a host accept only what the rules for ufw in the manual allow."""
    allowed = re.findall(r"ufw allow ([\d:]+)/(\w+)", (REPOSITORY / "docs/install.md").read_text())
    rules = [f"{protocol} dport {ports.replace(':', '-')} accept" for ports, protocol in allowed]
    assert rules
    host.run("nft", "-f", "-", text=FIREWALL.format(rules="\n".join(rules)))


def paste(board, line):
    """Paste an install line on a board, and return what it has said on standard error."""
    options = shlex.join([*board.service_options, "--name", board.name, *board.node.options])
    code, output, errors = finished(board.host.spawn("sh", "-c", f"{line} {options}"), 300)
    assert code == 0, output + errors
    board.wait_ready()
    return errors


def run_first_commands(house, invite_options=""):
    """Create a mesh, add the boards and submit the example, with no warning but `OLDER_NETWORKX`."""
    warnings = house.sh("swarm join --new")[1]
    # Under Wine the line's server keeps standard error open, which cannot be a file.
    invite = f"swarm invite --install {invite_options} 2> >(exec cat >../errors 2>&1)"
    line = house.sh(f"bash -c '{invite}' || (cat ../errors; false)")[0]
    for board in house:
        warnings += paste(board, line.strip())
    errors = (house.client.folder / "errors").read_text()
    warnings += errors
    # With --offline, the line names the systems for which nothing was downloaded.
    assert not re.search(r"swarm: (?!the line lacks wheels)", warnings), warnings
    if server := re.search(r"`kill (\d+)`", errors):
        os.kill(int(server[1]), signal.SIGTERM)
    wait_for(lambda: all(board.node.ask("status")["members"]["alive"] >= len(house) for board in house))
    example = (REPOSITORY / "examples/dag.py").read_text()
    house.write("dag.py", example.replace("time.sleep(1)", "time.sleep(0.1)"))
    with house.boards_work(every=True):
        output, errors = house.sh("swarm submit dag.py")
    assert output == "63951 primes\n"
    assert not re.search(rf"swarm: (?!job |tasks |ran on |{OLDER_NETWORKX})", errors), errors
