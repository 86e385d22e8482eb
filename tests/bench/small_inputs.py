"""Time and memory of `swarm map` over many small files, on three boards of 512 MiB.

``python -m tests.bench.small_inputs --files 10000 100000`` prints one JSON object for each number.
With ``--command cat``, the results are as large as the inputs.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import time
from pathlib import Path

from tests.netns import boards as rig
from tests.netns.boards import MIB, Boards

CLIENT = """
import hashlib, json, os, subprocess, sys
words = [sys.executable, "-m", "swarm", "map", "--files", "--lines", "list", "--", sys.argv[1]]
process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
digest = hashlib.file_digest(process.stdout, "md5").hexdigest()
_, process.returncode, used = os.wait4(process.pid, 0)
print(json.dumps([digest, used.ru_maxrss // 1024, round(used.ru_utime + used.ru_stime, 1)]))
sys.exit(process.returncode != 0)
"""


def cpu_s(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def write_inputs(folder, count, size, command):
    """Write the files and their list, and return the digest of the right output."""
    expected = hashlib.md5()
    (folder / "in").mkdir()
    for number in range(count):
        data = os.urandom(size)
        (folder / f"in/{number}").write_bytes(data)
        expected.update(data if command == "cat" else f"{hashlib.md5(data).hexdigest()}  {number}\n".encode())
    (folder / "list").write_text("".join(f"in/{number}\n" for number in range(count)))
    return expected.hexdigest()


def measure(count, size, command):
    with Boards(3, "--cores", "1", memory_mib=512, cpu=None, mbit=None) as boards:
        expected = write_inputs(boards.client.folder, count, size, command)
        boards.start()
        began = time.monotonic()
        digest, client_mib, client_s = json.loads(boards.run(CLIENT, command, seconds=300 + count / 10))
        return {
            "files": count,
            "is_right": digest == expected,
            "wall_s": round(time.monotonic() - began, 1),
            "oom_kills": sum(board.group.oom_kills() for board in boards),
            "daemons_mib": [board.daemon_peak_bytes() // MIB for board in boards],
            "daemons_cpu_s": [cpu_s(board.node.pid) for board in boards],
            "received_mib": [board.received_bytes() // MIB for board in boards],
            "client_mib": client_mib,
            "client_cpu_s": client_s,
        }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, nargs="+", default=[10_000, 100_000])
    parser.add_argument("--bytes", type=int, default=50_000)
    parser.add_argument("--command", choices=["md5sum", "cat"], default="md5sum")
    given = parser.parse_args()
    rig.REFRESH_S = 1.0
    for count in given.files:
        print(json.dumps(measure(count, given.bytes, given.command)), flush=True)


if __name__ == "__main__":
    main()
