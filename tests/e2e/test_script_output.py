"""The standard output of a script or command is a result: every byte of the attempt that counted, once."""

from __future__ import annotations

import io
import json
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import swarm
from swarm.client.errors import Refused
from swarm.client.jobs.graphs import new_job
from swarm.client.specs.options import make_options
from swarm.core.ids import short
from tests.e2e.test_files import job_in
from tests.e2e.test_laptop_apart import write
from tests.e2e.test_unfinished_files import PRELUDE, steps  # noqa: F401 - a fixture
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures
from tests.mesh_processes import wait_for

pytestmark = pytest.mark.slow

TWICE = """
is_first = not (mark := Path(os.environ["STEPS"], "ran")).exists()
mark.touch()
"""


@pytest.mark.parametrize("code", [0, 1])
def test_a_long_table_with_paths_arrives_whole(steps, code):  # noqa: F811
    source = f"""
here = os.getcwd()
print("".join(f"{{n:0999}} {{here}}\\n" for n in range(18_000)), end="no newline")
print("e" * 2_000_000, "the last error", file=sys.stderr)
sys.exit({code})
"""
    write({"job.py": PRELUDE + source})
    local = subprocess.run([sys.executable, "job.py"], capture_output=True, text=True, check=False).stdout
    out, err = steps.run(*steps.submit, "job.py", code=code)
    job = job_in(err[-2000:])
    steps.run("results", job, "--save", "saved")
    found = [out, steps.run("attach", job, code=code)[0], Path("saved/job.py/stdout").read_text()]
    assert [one == local for one in found] == [True] * 3
    assert "the last error" in err[-2000:]


def test_attach_prints_what_a_running_command_has_printed_beyond_the_log(steps):  # noqa: F811
    line = 'seq 400000; touch "$STEPS/ready"; while [ -e "$STEPS/ready" ]; do sleep 0.1; done; echo end'
    job = steps.run(*steps.submit, "--detach", "--command", "--", "sh", "-c", line)[0].strip()
    step, numbers = steps.reach("ready"), "".join(f"{n + 1}\n" for n in range(400_000))
    with steps.start("attach", job) as process:
        first = process.stdout.read(len(numbers))
        step.unlink()
        assert (first == numbers, process.stdout.read(), process.wait()) == (True, "end\n", 0)
    with swarm.connect() as mesh:
        assert len(mesh.get_job(job).results()[0].stdout) == len(numbers) + 4
        for age in ({}, {"level": 7}):  # as releases 0.6 and 0.9 ask
            with pytest.raises(Refused, match="too old"):
                mesh.call("results", {"job": job, "first": 0, **age})


def test_a_restart_repeats_no_line(steps):  # noqa: F811
    write({"job.py": PRELUDE + TWICE + "print('a'); is_first and sys.exit(3); print('b')"})
    assert steps.run(*steps.submit, "--retries", "1", "job.py")[0] == "a\nb\n"
    assert not list(Path().glob("swarm-*"))


def test_output_that_differs_after_a_restart_is_saved_and_a_file_is_rewritten(steps, tmp_path):  # noqa: F811
    write({"job.py": PRELUDE + TWICE + "print('a'); print('is first:', is_first); sys.exit(is_first)"})
    words, accepted = [*steps.submit, "--no-stdin", "--retries", "1", "job.py"], "a\nis first: False\n"
    out, err = steps.run(*words, code=1)  # a pipe has both versions
    saved = Path(f"swarm-{job_in(err)}-stdout")
    assert (out, saved.read_text()) == ("a\nis first: True\nis first: False\n", accepted)
    assert saved.name in err
    (tmp_path / "ran").unlink()
    with (tmp_path / "table").open("a") as table:
        print("earlier", file=table, flush=True)
        subprocess.run([sys.executable, "-m", "swarm", *words], stdout=table, check=True)
    assert (tmp_path / "table").read_text() == "earlier\n" + accepted


@pytest.mark.parametrize("header", ["a,b\n", ""])
def test_a_resumed_script_prints_its_header_once_and_all_equal_rows(steps, header):  # noqa: F811
    source = f"""
print(end={header!r})
done = Path("state").read_text() if Path("state").exists() else ""
print("row")
Path("state").write_text(done + "x")
sys.exit(not done)
"""
    job = steps.detach(source, "--checkpoint", "state", "--retries", "1")
    assert steps.run("attach", job)[0] == header + "row\nrow\n"
    unedited = [path.read_text() for path in sorted(Path(f"swarm-{job}/attempts").iterdir())]
    assert unedited == [header + "row\n"] * 2


def test_a_command_resumes_with_its_output_and_files(steps):  # noqa: F811
    line = "if [ -e s/state ]; then cat made; else echo one; echo two > made; echo > s/state; exit 3; fi"
    words = ("--detach", "--checkpoint", "s/state", "--retries", "1", "--command", "--", "sh", "-c", line)
    assert steps.run("attach", steps.run("submit", *words)[0].strip())[0] == "one\ntwo\n"


@pytest.mark.parametrize("words", [("--no-workspace", "--save=.", "--tree"), ()])
def test_the_task_of_a_map_resumes_only_if_that_loses_nothing(steps, tmp_path, words):  # noqa: F811
    write({"quiet": ":", "prints": "echo one", "writes": "echo two > made"})
    line = f"""if [ -e s/n ]; then echo resumed; else . ./$0; echo > s/n; fi
        if mkdir {tmp_path}/ran-$0; then exit 3; fi; rm s/n"""
    options = (*words, "--checkpoint", "s/n", "--retries", "1", "quiet", "prints", "writes")
    out, err = steps.run("map", *options, "--", "sh", "-c", line, "{}")
    assert (out, Path("made").read_text(), "'made'" in err) == ("resumed\none\n", "two\n", True)


LOOP = """
print("header")
for step in range(int(Path("state").read_text()) if Path("state").exists() else 0, 5):
    print("begin", step)
    is_first and step == 3 and os._exit(3)
    Path("state").write_text(str(step + 1))
"""


def test_a_line_after_the_state_is_not_repeated_and_a_skipped_one_is_an_error(steps, tmp_path):  # noqa: F811
    options, right = ("--checkpoint", "state", "--retries", "1"), [f"begin {n}" for n in range(5)]
    assert steps.run("attach", steps.detach(TWICE + LOOP, *options))[0].splitlines() == ["header", *right]
    (tmp_path / "ran").unlink()
    job = steps.detach(
        TWICE + LOOP + "    is_first and step == 1 and os._exit(3)\n    print('late')", *options
    )
    out, err = steps.run("attach", job, code=1)
    assert (out.count("late"), "'late'" in err) == (4, True)
    steps.run("results", job, "--follow", code=1)


@pytest.mark.parametrize(("flags", "code", "out"), [((), 0, "one\ntwo\n"), (("-E",), 1, "two\n")])
def test_a_command_keeps_its_unflushed_lines_or_fails(steps, laptop, flags, code, out):  # noqa: F811
    source = """
if Path("state").exists():
    sys.exit(print("two"))
print("one")
Path("state").write_bytes(os.urandom(100_000))
pause("saved")
os.kill(os.getpid(), signal.SIGKILL)
"""
    words = ("--detach", "--checkpoint", "state", "--retries", "1", "--command", "--", sys.executable, *flags)
    job = steps.run(*steps.submit, *words, "-c", PRELUDE + source)[0].strip()
    step, (home,) = steps.reach("saved"), laptop.host.homes()
    wait_for(lambda: any(home.store.glob(f"{job}.1?????????.*")), 120.0, "a segment of the checkpoint")
    step.unlink()
    assert steps.run("attach", job, code=code)[0] == out


def test_a_script_with_the_payload_and_checkpoint_of_0_6_0_finishes(steps):  # noqa: F811
    with zipfile.ZipFile(saved := io.BytesIO(), "w") as archive:
        archive.writestr("0", "7")
        archive.writestr("index", json.dumps([{}, [["state", 0o100644, False, 0]]]))
    source = "n = int(open('state').read()); print(n); open('state', 'w').write(str(n + 1)); exit(n == 7)"
    payload = {
        "name": "old.py",
        "source": source,
        "created": 0,
        "checkpoint": "state",
        "resume": saved.getvalue(),
    }
    with swarm.connect() as mesh:
        job = new_job(mesh, "old", is_session=False)
        future = job.builder.add_script("old.py", payload, make_options(retries=1))
        job.is_complete = True
        mesh.start_job(job)
        assert future.result() == {"state": b"9"}
    assert steps.run("attach", short(job.job))[0] == "7\n8\n"
