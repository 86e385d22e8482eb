"""Joins `bridge0` and `bridge1` by a link that delays each frame by some seconds, for kernels without netem.

It prints a line when it is ready, and ends with its standard input.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque

TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TAP_WITH_VNET_HEADER = 0x5002
LARGE_TCP_SEGMENTS = 0x7


def tap_on(bridge: str) -> int:
    """Return the descriptor of a new port of a bridge."""
    tap, name = os.open("/dev/net/tun", os.O_RDWR), f"to-{bridge}"
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITH_VNET_HEADER))
    fcntl.ioctl(tap, TUNSETOFFLOAD, LARGE_TCP_SEGMENTS)
    subprocess.run(["ip", "link", "set", name, "master", bridge, "up"], check=True)
    return tap


def main(delay_s: float) -> None:
    """Relay frames in both directions."""
    one, other = tap_on("bridge0"), tap_on("bridge1")
    frames: deque[tuple[float, int, bytes]] = deque()
    print(flush=True)
    while True:
        wait_s = max(0, frames[0][0] - time.monotonic()) if frames else None
        for ready in select.select([0, one, other], [], [], wait_s)[0]:
            if ready == 0:
                return
            frames.append(
                (time.monotonic() + delay_s, other if ready == one else one, os.read(ready, 70_000))
            )
        while frames and frames[0][0] <= time.monotonic():
            os.write(*frames.popleft()[1:])


if __name__ == "__main__":
    main(float(sys.argv[1]))
