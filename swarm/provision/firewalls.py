"""What keeps other machines from connecting to this one: its firewall, or the NAT of WSL."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

BEHIND_NAT: Final = "WSL is behind NAT, so other machines cannot connect to it"
AROUND_NAT: Final = (
    "install swarm in Windows itself and run `swarm join --new` in PowerShell, or switch WSL to mirrored "
    "networking (docs/operations/lending.md#windows)"
)

_UFW_SETTINGS: Final = Path("/etc/ufw/ufw.conf")
"""`ufw status` needs root, and this file does not."""
_WSL_CREATOR: Final = "{40E0AC32-46A5-438A-A0B2-2B479E8F2E90}"
_ANSWER_S: Final = 5.0


def is_behind_wsl_nat() -> bool:
    """Return whether this is WSL 2 with its default network, which accepts no connection from the LAN."""
    return _wsl_network() == "nat"


def how_to_open(port: int, protocol: str = "tcp") -> str:
    """Return how to open a port in the firewall that is active here, as an order; "" if none is found."""
    if sys.platform == "win32":
        return (
            "run this as administrator: netsh advfirewall firewall add rule name=swarm dir=in action=allow "
            f"protocol={protocol} localport={port}; if you once cancelled Windows' prompt for Python, also "
            "delete Python's block rules under Inbound Rules in wf.msc, since they outrank it"
        )
    elif sys.platform == "darwin":  # noqa: RET505 - mypy checks only the branch of its platform
        return "allow Python under System Settings > Network > Firewall > Options"
    else:
        return _how_to_open_on_linux(port, protocol)


def _how_to_open_on_linux(port: int, protocol: str) -> str:
    if os.access(_UFW_SETTINGS, os.R_OK) and re.search(rb"(?m)^ENABLED=\W?yes", _UFW_SETTINGS.read_bytes()):
        return f"run: sudo ufw allow {port}/{protocol}"
    if _answer_of("firewall-cmd", "--state"):
        rule = f"--add-port={port}/{protocol}"
        return f"run: sudo firewall-cmd --permanent {rule} && sudo firewall-cmd --reload"
    if _wsl_network() == "mirrored":
        return (
            "run this in PowerShell as administrator: New-NetFirewallHyperVRule -DisplayName swarm "
            f"-Direction Inbound -VMCreatorId '{_WSL_CREATOR}' -Protocol {protocol} -LocalPorts {port}"
        )
    return ""


def _wsl_network() -> str:
    """Return the networking mode of WSL, "" elsewhere. Releases of WSL 2 without wslinfo have only NAT."""
    return _answer_of("wslinfo", "--networking-mode") or ("nat" if "WSL_INTEROP" in os.environ else "")


def _answer_of(*command: str) -> str:
    """Return the output of a command, "" if it is missing or fails."""
    try:
        output = subprocess.check_output(command, stderr=subprocess.DEVNULL, timeout=_ANSWER_S)
    except (OSError, subprocess.SubprocessError):
        return ""
    return output.decode(errors="replace").strip()
