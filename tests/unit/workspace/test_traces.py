"""Real commands leave the traces, and get the verdicts, that the judge's table describes."""

from __future__ import annotations

import ctypes
import os
import pickle
import re
import shutil
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from swarm.workspace import opens
from swarm.workspace.tracing.builds import absent_here, build_of
from swarm.workspace.tracing.judge import judge, unstarted
from swarm.workspace.tracing.system_calls import COLUMNS, harmless
from tests.chaos.shim import compiler
from tests.netns.phone import compile_source

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux traces")

TRACER = """
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from swarm.exec.runtime.workspace.trace_server import TraceServer
from swarm.workspace import opens
from swarm.workspace.tracer_process import TracerProcess

def start_tracer():
    process = TracerProcess(lambda calls: TraceServer(Path("node")).serve(calls))
    thread = ThreadPoolExecutor(1)
    thread.submit(lambda: (process.trace_this_thread(), opens.install_filter(is_strict=False))).result()
    return process.server, lambda work: thread.submit(work).result()
"""
EXECUTOR = """
import os, pickle, subprocess, sys, tempfile
from pathlib import Path
from swarm.exec.isolation.priority import adopt_orphans
from swarm.exec.runtime import import_probes
from swarm.workspace.opens import obey_modes

adopt_orphans(), obey_modes()
os.environ["PYTHONPATH"] = f"{os.path.abspath('../site-packages')}:{import_probes.__path__[0]}"
watcher, traced = start_tracer()
while argv := pickle.load(sys.stdin.buffer):
    Path(folder := tempfile.mkdtemp(dir=os.getcwd()), "in").write_text("a\\n")
    watcher.begin_command(os.getcwd(), folder, os.get_exec_path(), [])
    with tempfile.TemporaryFile() as out:
        traced(lambda: subprocess.call(argv, cwd=folder, stdin=subprocess.DEVNULL, stdout=out))
    os.write(1, pickle.dumps(watcher.end_command()[0]))
"""
PROBES = """
import os, shutil, sys
shutil.which("unheard"), os.system("absent; /bin/false")
"""


@pytest.fixture(scope="module", params=["linux", "termux"])
def system(request):
    if request.param == "termux" and not compiler():
        pytest.skip("Termux's exec needs a C compiler")
    return request.param


@pytest.fixture(scope="module")
def traced(system, tmp_path_factory):
    top, variables = tmp_path_factory.mktemp("traces"), dict(os.environ)
    if system == "termux":
        preload = compile_source("termux_exec.c", top / "exec.so", prefix="/usr")
        variables |= {"ANDROID_ROOT": "/system", "TERMUX__PREFIX": "/usr", "LD_PRELOAD": str(preload)}
    for name in ("home", "site-packages"):
        (top / name).mkdir()
    (top / "site-packages/prober.py").write_text(PROBES)
    (top / "site-packages/keeper.py").write_text(f"{PROBES}frame = sys._getframe()")
    (top / "secret").touch(0)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "env": variables}
    with subprocess.Popen([sys.executable, "-c", TRACER + EXECUTOR], cwd=top / "home", **pipes) as executor:

        def run(code, program="sh"):
            executor.stdin.write(pickle.dumps([program, "-c", code]))
            executor.stdin.flush()
            return pickle.load(executor.stdout)

        yield run
        executor.stdin.write(pickle.dumps(None))


def doubts(trace, **known):
    return [f"{one.kind} {one.subject.rpartition('/')[2]}" for one in judge(trace, **known)]


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize(
    ("line", "is_unstarted"),
    [
        ("sleep 0; absent in 2>/dev/null | tr a b > out", True),
        ("cat in | absent; echo", True),
        ("absent in > half; tr a b < half > out", True),
        ("absent in out; rm in", True),
        ("x=$(absent); cat in", True),
        ("env absent || true", True),
        ("find in -exec absent {} ';'", True),
        ("echo in | xargs absent; :", True),
        ("timeout 9 absent; :", True),
        ("(exec absent); :", True),
        ("absent in || cat none; :", True),
        ("for a in 1 2; do absent; done; cat in", True),
        ("absent in out; cat in", True),
        ("absent in; cat in", True),
        ("absent in || true; cat in", True),
        ("(absent in; cat in) | sort", True),
        ("absent in || { echo no absent >&2; cat in; }", True),
        ("if ! absent in; then cat in; fi", True),
        ("if command -v absent; then absent; else echo no absent >&2; fi", False),
    ],
)
def test_a_missing_program_is_a_doubt_and_a_miss_if_it_was_tried(traced, shell, line, is_unstarted):
    trace = traced(line, shell)
    assert doubts(trace)[0] == "missing absent"
    assert "missing absent" not in doubts(trace, absent_at_home=absent_here(["absent", "sh"]))
    assert unstarted(trace) == ["absent"] * is_unstarted


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("yes | head -1; sort in | gzip > in.gz; tar cf t in; cp -p in b; ls -l; find . -name a", []),
        ("mkdir b; cp /bin/cat b/own; PATH=$PATH:$PWD/b; own in; env own in", []),
        ("echo 'cat in' > plain; chmod +x plain; ./plain", []),
        ("grep b in | cat", ["failed grep"]),
        ("bash -c 'kill -9 $$'; :", ["failed bash"]),
        ("read a < ../../secret; :", ["denied secret"]),
        ("/no/such/tool; :", ["missing tool"]),
        ("env ./tool; :", ["missing tool", "failed env"]),
        ("echo '#!/no/such/perl' > tool; chmod +x tool; ./tool; :", ["missing perl", "failed sh"]),
        ("printf '#!/bin/sh\\nexit 3' > tool; chmod +x tool; ./tool; :", ["failed tool"]),
        ("[ -x /no/such/tool ] || /usr/bin/test -x /bin/cat", []),
        ("mkfifo f; cat f f & : > f", ["left_alive cat"]),
    ],
)
def test_what_a_shell_hides_is_judged(traced, line, expected):
    trace = traced(line)
    assert (trace.is_complete, doubts(trace)) == (True, expected)


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("import prober", []),
        ("import prober, shutil; shutil.which('absent')", ["missing absent"]),
        ("import keeper, subprocess; subprocess.call('false')", ["failed false"]),
        ("import subprocess\ntry: subprocess.call('absent')\nexcept OSError: pass", ["missing absent"]),
        ("import multiprocessing as m\nwith m.get_context('spawn').Pool(1) as p: p.map(abs, [1])", []),
        ("import subprocess\ntry: subprocess.call(['sh', 'x' * 200000])\nexcept OSError: pass", []),
        ("import os\ntry: os.execvpe('sleep', ['sleep'], {'PATH': '/a:/b'})\nexcept OSError: pass", []),
        ("import ctypes; ctypes.CDLL(None).unshare(0)", ["unknown_call unshare"]),
    ],
)
def test_what_python_handles_is_judged_unless_a_package_probes(traced, system, code, expected):
    if system == "termux" and "multiprocessing" in code:
        expected = ["denied hard links"]  # glibc links its semaphores; the household's phone has Termux's own
    trace = traced(code, sys.executable)
    assert doubts(trace) == expected
    assert ({"unheard", "absent", "false"} <= {*trace.probes}) == ("prober" in code or "keeper" in code)


@pytest.mark.parametrize(
    ("then", "replaces"),
    [
        *[("echo >> in; echo > new; mv new other; rm other", False), ("rm in", True), ("mv in out", True)],
        *[("echo > in", True), ("sed -i s/a/b/ in", True), ("rm in; echo > in", True)],
    ],
)
def test_a_confirmed_status_stays_doubtful_in_work_that_replaces_files(traced, then, replaces):
    trace = traced(f"grep b in; {then}")
    assert (trace.replaced, "in" in trace.read & trace.written) == ({*["in"] * replaces}, True)
    assert doubts(trace, confirmed=judge(traced("grep c in; :"))) == ["failed grep"] * replaces


@pytest.mark.parametrize("shell", [False, True])
def test_a_program_that_python_tries_is_a_miss_even_if_another_does_its_work(traced, shell):
    first, second = [one if shell else one.split() for one in ("absent -9 in", "gzip in")]
    code = f"from subprocess import run\ntry: run({first!r}, shell={shell})\nexcept OSError: pass\n"
    trace = traced(f"{code}run({second!r}, shell={shell})", sys.executable)
    assert unstarted(trace) == ["absent"]


def test_a_shell_that_androids_loader_starts_is_known_as_one(traced, system, tmp_path):
    loader = re.search(r"/\S*/ld-linux\S*", Path("/proc/self/maps").read_text())
    if system != "termux" or not loader:
        pytest.skip("glibc's loader stands in for Android's")
    shutil.copy(loader[0], tmp_path / "linker64")
    trace = traced(f"{tmp_path}/linker64 /bin/sh -c 'absent; :'")
    assert unstarted(trace) == ["absent"]


def test_a_hard_link_on_a_phone_sends_a_task_elsewhere(traced, system):
    assert doubts(traced("ln in out")) == ["denied hard links"] * (system == "termux")
    assert unstarted(traced("ln absent out 2>/dev/null; :")) == ["ln"] * (system == "termux")


def test_only_work_that_stays_in_its_folders_is_repeatable(traced):
    assert traced("mkdir -p $PWD/a/b; cat <(cat in) > /dev/stdout", "bash").is_repeatable
    assert traced("import multiprocessing as m; m.get_context('fork').Lock()", sys.executable).is_repeatable
    assert not traced("echo >> ../../log").is_repeatable
    assert not traced("import socket as s; s.socket(s.AF_UNIX).bind('../../s')", sys.executable).is_repeatable


@pytest.mark.parametrize(
    ("line", "is_repeatable"),
    [
        ("rm -f $T/a; cat in > $T/a; sed -i s/a/b/ $T/a; rm $T/a", True),
        ("mkdir -p $T/d/e/; cp in $T/d/e; mv $T/d/e/in out; rm -r $T/d", True),
        ("cat in > $T/a; mv $T/a $T/b", False),
        ("echo >> $T/old; rm $T/old", False),
        ("mv $T/old $T/a; rm $T/a", False),
        ("ln -s old $T/a; echo > $T/a; rm $T/a", False),
        ("ln $T/old $T/a; echo > $T/a; rm $T/a", False),
    ],
)
def test_a_temporary_file_that_was_made_and_removed_is_no_effect(traced, line, is_repeatable):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder, "old").touch()
        assert traced(f"T={folder}; {line}").is_repeatable == is_repeatable


def test_a_build_follows_the_content_and_not_the_place(traced, tmp_path):
    for name, text in {"a": "#!/bin/sh\n:", "b": "#!/usr/bin/sh\n:", "c": "#!/bin/sh\n: 2", "d": ":"}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    builds = traced(f"cp {tmp_path}/a own; ./own; cd {tmp_path}; ./a; ./c; ./d").builds
    assert builds["a"] == build_of(f"{tmp_path}/b") != builds["c"]
    assert builds["d"] == build_of(f"{tmp_path}/d")
    assert "own" not in builds


def run_filter(code, machine, number, argument=1):
    data, at, value = struct.pack("<IIQ6Q", number, machine, 0, *[argument] * 6), 0, 0
    while True:
        operation, if_true, if_false, operand = struct.unpack_from("<HBBI", code, 8 * at)
        at += 1 + operand * (operation == 0x05)
        if operation == 0x06:
            return {0x7FFF: "pass", 0x7FF0: "stop", 5: "refuse"}[operand >> 16]
        if operation == 0x20:
            value = struct.unpack_from("<I", data, operand)[0]
        holds = {0x15: value == operand, 0x35: value >= operand, 0x45: value & operand}.get(operation)
        at += if_true if holds else if_false


@pytest.mark.parametrize("machine", COLUMNS)
def test_the_filter_passes_only_harmless_calls_on_every_machine(machine):
    code = opens.filter_code(range(opens.UNKNOWN + 1))
    for number in [*range(425), *range(426, 600), *range(0xF0000, 0xF0008)]:
        call = opens.call_of(machine, number)
        argument = {"fcntl": 6, "clone": 0x800000}.get(call and call.name, 1)
        assert run_filter(code, machine, number, argument) == ("stop" if call else "pass"), number
    assert {run_filter(code, *one) for one in [(machine, 425), (machine, 0x40000001), (8, 0)]} == {"refuse"}


@pytest.mark.parametrize("machine", COLUMNS)
def test_the_numbers_are_those_of_libseccomp(machine):
    try:
        name_of = ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_num_arch
    except OSError:
        pytest.skip("libseccomp is not installed")
    name_of.restype = ctypes.c_char_p
    names = {number: name_of(ctypes.c_uint32(machine), number) for number in harmless(machine)}
    known = {number: name.decode() for number, name in names.items() if name}
    assert len(known) > 150
    assert known.items() <= harmless(machine).items()
