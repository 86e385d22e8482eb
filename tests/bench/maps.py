"""Times whole `swarm map` commands in the houses, beside GNU parallel. It needs root and two idle cores.

python -m tests.bench.maps --house drawer hobby --work gzip few
python -m tests.bench.maps --house hobby family rack --work xz ffmpeg
"""

from __future__ import annotations

import argparse
import statistics
import time

from tests.bench.files import start_sshd
from tests.bench.houses import HOUSES, WORKERS, House, Run
from tests.mesh_processes import finished_well

LOGS = """import os, random, sys
os.makedirs("in")
pick = random.randrange
lines = [f"host{pick(999)} GET /page/{pick(9999)} {pick(10**6)}\\n" for _ in range(36000)]
for number in range(int(sys.argv[1])):
    random.shuffle(lines)
    open(f"in/{number:04}", "w").writelines(lines)
"""
FFMPEG = "ffmpeg -nostdin -y -v error"
CLIPS = f"""[ -e ../clip ] || {FFMPEG} -f lavfi -i testsrc2=d=3:s=640x360 -c:v mpeg4 -q:v 4 -f avi ../clip
mkdir in; for n in $(seq -f %04g 0 $(($1 - 1))); do (cat ../clip; echo $n) > in/$n; done
"""
WORKS = {  # the command, and how many files; 0 for as many as fill the given time
    "gzip": ('gzip -nc "$1"', 60),
    "few": ("awk 'BEGIN { for (i = 0; i < 6e7; i++) s += i; print s }'", 3),
    "xz": ('xz -T1 -c "$1"', 0),
    "ffmpeg": (f'{FFMPEG} -threads 1 -i "$1" -c:v libx264 -threads 1 -f h264 -', 0),
}
SWARM = "swarm map --workspace in/* -- sh job.sh {}"
PARALLEL = f"parallel --will-cite -j{WORKERS}"
ALONE = f"ls in/* | xargs -n1 -P{WORKERS} sh job.sh"
SAMPLE = """import subprocess, sys, time
from concurrent.futures import ThreadPoolExecutor
began, workers = time.monotonic(), int(sys.argv[3])
def repeat(_):
    count = 0
    while time.monotonic() < began + float(sys.argv[1]):
        subprocess.run(sys.argv[2], shell=True, check=True, cwd="work", stdout=subprocess.DEVNULL)
        count += 1
    return count
print(sum(ThreadPoolExecutor(workers).map(repeat, range(workers))) / (time.monotonic() - began))
"""


def make_inputs(house: House, work: str, count: int) -> None:
    with house.full_speed():
        house.sh(f"rm -rf in; {'sh clips.sh' if work == 'ffmpeg' else 'python logs.py'} {count}")


def limit_per_s(house: House, work: str, command: str, seconds: float, workers: int = WORKERS) -> float:
    """Return how many files all machines get through in a second, each with so many commands at once.

    Each has a copy of its own. Commands that share a core also share its caches, which slows them down.
    """
    make_inputs(house, work, 1)
    house.sh(f"cp in/0000 {work}.sample")
    house.lend_python(f"{work}.sample")
    command = command.replace("$1", f"{work}.sample")
    hosts = [house.client, *[board.host for board in house]]
    samples = [host.spawn(host.python, "-c", SAMPLE, str(seconds), command, str(workers)) for host in hosts]
    return sum([float(finished_well(one)) for one in samples])


def over_ssh(house: House) -> str:
    """Start sshd on the boards; return the line by which GNU parallel uses them, over shared connections."""
    prefixes = [board.host.prefix for board in house]
    for board, prefix in zip(house, prefixes, strict=True):  # as root, within the board's quota
        board.host.prefix = prefix[: prefix.index("setpriv")]
    kept = f"-o ControlMaster=auto -o ControlPath={house.client.folder}/%h -o ControlPersist=120"
    ssh = " ".join(["ssh", *start_sshd(house), kept])
    for board, prefix in zip(house, prefixes, strict=True):
        board.host.prefix = prefix
    logins = ",".join([":", *[board.host.address for board in house]])
    files = "--basefile job.sh --transferfile {} --return out/{/} --cleanup"
    return f"{PARALLEL} --ssh '{ssh}' -S {logins} {files} sh job.sh {{}} ::: in/*"


def timed(house: House, line: str) -> tuple[Run, str]:
    """Return a run and the checksum of its files."""
    house.sh("rm -rf out; mkdir out")
    run = house.timed(line)
    assert run.code == 0, run.errors
    checksum, sent = house.sh("cat out/* | md5sum")[0], -1e9
    while house.lab.shared_bytes() - sent > 200_000:  # replicas of results would slow the next run
        sent = house.lab.shared_bytes()
        time.sleep(2.5)
    return run, checksum


def measure(house: House, work: str, peer: str, given: argparse.Namespace) -> None:
    command, count = WORKS[work]
    house.write("job.sh", f'mkdir -p out; {command} > "out/${{1##*/}}"\n')
    limit_s = 0.0
    if count:
        peer = f"{PARALLEL} sh job.sh ::: in/*"
    else:
        rate = limit_per_s(house, work, command, given.seconds / 6)
        count = round(rate * given.seconds)
        limit_s = count / rate
    make_inputs(house, work, count)
    ours, theirs = [], []
    alone_s = timed(house, ALONE)[0].seconds if given.claims else 0.0
    for _ in range(given.pairs):
        run, checksum = timed(house, SWARM)
        ours.append(run.seconds)
        print(f"  {run.seconds:.2f} s, {run.megabytes:.0f} MB; {run.errors.splitlines()[-1]}", flush=True)
        if alone_s:
            print(f"  {run.gain_error(alone_s)}", flush=True)
        if peer:
            other, expected = timed(house, peer)
            assert checksum == expected, "the files differ"
            theirs.append(other.seconds)
    took_s = statistics.median(ours)
    line = f"{house.name} {work}, {count} files: {took_s:.2f} s"
    if limit_s:
        line += f", {limit_s / took_s:.2f} of the limit"
    if theirs:
        peer_s = statistics.median(theirs)
        line += (
            f"; GNU parallel {'over ssh' if limit_s else 'alone'} {peer_s:.2f} s, ratio {took_s / peer_s:.2f}"
        )
    print(line, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--house", nargs="+", choices=HOUSES, default=["hobby"])
    parser.add_argument("--work", nargs="+", choices=WORKS, default=["gzip", "few"])
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=60, help="of xz and ffmpeg at the house's limit")
    parser.add_argument("--ssh", action="store_true", help="compare those with GNU parallel --sshlogin")
    parser.add_argument("--claims", action="store_true", help="hold the last line's gain against xargs")
    parser.add_argument("--release", default="", help="a Python whose installed swarm is measured")
    given = parser.parse_args()
    for name in given.house:
        with House(name, release=given.release) as house:
            house.start()
            house.write("logs.py", LOGS)
            house.write("clips.sh", CLIPS)
            peer = over_ssh(house) if given.ssh else ""
            for work in given.work:
                measure(house, work, peer, given)


if __name__ == "__main__":
    main()
