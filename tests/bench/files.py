"""`swarm fs put` and `get` beside `scp`, over one 100 Mbit/s link between two network namespaces.

    python -m tests.bench.files [--megabytes 200] [--files 2000] [--rounds 3]

Both are run as commands, so starting and connecting count. The node keeps one copy, and has it on its disk
before `put` ends; `scp` does not sync. Times are medians of rounds in which the two take turns. Needs root,
and Debian's openssh-server.
"""

import argparse
import getpass
import os
import shutil
import statistics
import subprocess
import time
from pathlib import Path

from tests.mesh_processes import finished_well, wait_for
from tests.netns.boards import Boards

SSHD = shutil.which("sshd", path="/usr/sbin:/sbin")
SMALL_BYTES = 10_000
LIMIT_S = 600.0


def start_sshd(boards):
    """Start a server on each board, in its namespace; return the options with which the client logs in."""
    client = boards.client
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", client.folder / "key"], check=True)
    for host in [board.host for board in boards]:
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", host.folder / "key"], check=True)
        shutil.copy(client.folder / "key.pub", host.folder / "authorized")
        with (client.folder / "known").open("a") as known:
            known.write(f"{host.address} {(host.folder / 'key.pub').read_text()}")
        (host.folder / "sshd_config").write_text(
            f"ListenAddress {host.address}\nHostKey {host.folder}/key\nPidFile none\nStrictModes no\n"
            f"AuthorizedKeysFile {host.folder}/authorized\nPasswordAuthentication no\nUsePAM no\n"
            f"Subsystem sftp internal-sftp\nSetEnv HOME={host.folder}\n"
        )
        own_run = 'mount -t tmpfs none /run && mkdir /run/sshd && exec "$@"'  # in the host's mount namespace
        host.spawn("sh", "-c", own_run, "sh", SSHD, "-D", "-f", str(host.folder / "sshd_config"))
        wait_for(lambda host=host: ":22 " in host.run("ss", "-ltn"), what="sshd")
    known = f"UserKnownHostsFile={client.folder}/known"
    return [
        "-q",
        "-F",
        "none",
        "-oUser=root",
        "-i",
        f"{client.folder}/key",
        "-o",
        known,
        "-o",
        "BatchMode=yes",
    ]


def make_sources(folder, megabytes, files):
    with (folder / "large").open("wb") as large:
        for _ in range(megabytes):
            large.write(os.urandom(1_000_000))
    (folder / "small").mkdir()
    for number in range(files):
        (folder / "small" / f"{number}.bin").write_bytes(os.urandom(SMALL_BYTES))


def remove(path: Path):
    shutil.rmtree(path) if path.is_dir() else path.unlink()


def run(megabytes, files, rounds):
    """Return the seconds of each (source, direction, tool)."""
    times = {}
    with Boards(1, cpu=None, mbit=100, memory_mib=1024) as boards:
        boards.start()
        client, host = boards.client, boards[0].host
        scp = ["scp", "-r", *start_sshd(boards)]
        there = f"{getpass.getuser()}@{host.address}:{host.folder}/copy"
        fs = [client.python, "-m", "swarm", "fs"]
        make_sources(client.folder, megabytes, files)
        for source in ["large", "small"] * rounds:
            for direction, tool, words in [
                ("put", "swarm", [*fs, "put", "--copies=1", source, "/copy"]),
                ("put", "scp", [*scp, source, there]),
                ("get", "swarm", [*fs, "get", "/copy", "back"]),
                ("get", "scp", [*scp, there, "back"]),
            ]:
                began = time.monotonic()
                finished_well(client.spawn(*words), LIMIT_S)
                times.setdefault((source, direction, tool), []).append(time.monotonic() - began)
                if direction == "get":
                    subprocess.run(["diff", "-rq", source, "back"], cwd=client.folder, check=True)
                    remove(client.folder / "back")
            remove(host.folder / "copy")
            boards.command("fs", "rm", "-r", "/copy")
    return {key: statistics.median(values) for key, values in times.items()}


def table(seconds):
    lines = ["| Files | Command | swarm | scp | Rate of swarm over scp |", "|---|---|---|---|---|"]
    for source, direction in dict.fromkeys(key[:2] for key in seconds):
        ours, theirs = (seconds[source, direction, tool] for tool in ("swarm", "scp"))
        lines.append(f"| {source} | {direction} | {ours:.2f} s | {theirs:.2f} s | {theirs / ours:.2f} |")
    return "\n".join(lines)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--files", type=int, default=2000)
    parser.add_argument("--rounds", type=int, default=3)
    print(table(run(**vars(parser.parse_args()))))
