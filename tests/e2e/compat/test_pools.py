"""Unchanged programs with process pools, on nodes that cannot see the client's folder."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest

import swarm
from tests.apart import mesh_apart
from tests.e2e.compat.pool_programs import FILES, HEAD, HELPED, LOCAL, LOCAL_COUNT, SPREAD, UNTIL_HELPED
from tests.mesh_processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

SWARM = [sys.executable, "-m", "swarm"]
STAYS, RAN = " runs on this computer: ", "% of the work"
ON_MESH = ["--remote", "--unchecked"]
"""Without checks, even a single call runs on a node, and no local run can hide a wrong one."""


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pools")
    (folder / "outside").write_text("outside")
    with mesh_apart(folder) as mesh:
        yield Rig(mesh, folder / "project")


class Rig:
    def __init__(self, mesh, folder):
        self.mesh, self.folder = mesh, folder
        self.variables = os.environ | {"GAIN": "7", "API_TOKEN": "x", "PYTHONWARNINGS": ""}

    def start(self, command, source="", **variables):
        shutil.rmtree(self.folder, ignore_errors=True)
        (self.folder / "texts").mkdir(parents=True)
        for name, text in {**FILES, "job.py": HEAD + textwrap.dedent(source)}.items():
            (self.folder / name).write_text(text)
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        return subprocess.Popen(
            command,
            cwd=self.folder,
            env=self.variables | variables,
            text=True,
            start_new_session=True,
            **pipes,
        )

    def run(self, command, source="", **variables):
        with self.start(command, source, **variables) as process:
            try:
                output, errors = process.communicate("3\n", 350)
            except BaseException:
                os.killpg(process.pid, signal.SIGKILL)
                raise
        return process.returncode, output, errors

    def files(self):
        paths = [path for path in self.folder.rglob("*") if path.is_file() and path.suffix != ".pyc"]
        return {path: sorted(path.read_bytes().splitlines()) for path in paths}

    def compare(self, source, *modes):
        """Assert the outcome of a local run with each list of options, and return the last standard error."""
        (*right, errors), files = self.run([sys.executable, "job.py", "--workers"], source), self.files()
        assert "Traceback" not in errors, errors
        for mode in modes or [ON_MESH]:
            *seen, errors = self.run([*SWARM, "python", *mode, "job.py", "--workers"], source)
            assert (seen, self.files()) == (right, files), f"{mode}: {errors}"
            assert "Traceback" not in errors, errors
        return errors


def test_the_records_of_a_calls_child_reach_the_handlers(rig):
    source = """
        import logging
        logging.basicConfig(stream=sys.stdout, format="%(levelname)s, %(message)s")
        def call(n):
            if not (pid := os.fork()):
                logging.error("child %d", n)
                os._exit(0)
            return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        with fork.Pool() as pool:
            print([pool.apply(call, [n]) for n in (1, 2)])
    """
    errors = rig.compare(source)
    assert RAN in errors, errors
    assert STAYS not in errors, errors


@pytest.mark.parametrize("name", SPREAD)
def test_a_program_gives_the_local_answer_from_the_nodes(rig, name):
    one_worker = ["--workers=1"] * (name == "globals")  # else a lone worker with state stays here
    errors = rig.compare(SPREAD[name], [], ["--remote"], ON_MESH + one_worker)
    assert RAN in errors, errors
    assert STAYS not in errors, errors


def test_pools_that_need_this_computer_stay_right_and_say_why(rig):
    errors = rig.compare(LOCAL)
    assert errors.count(STAYS) == LOCAL_COUNT, errors


def test_a_short_program_loads_no_client_and_only_a_pool_gets_a_last_line(rig):
    source = """
        with fork.Pool() as pool: print(pool.map(abs, range(3)), {"trio", "swarm.client"} & set(sys.modules))
    """
    (line,) = rig.compare(source, []).splitlines()
    assert "all on this computer" in line
    assert rig.compare("print(1)", []) == ""


@pytest.mark.parametrize("name", HELPED)
def test_nodes_join_the_local_workers_of_a_long_program(rig, name):
    code, output, errors = rig.run([*SWARM, "python", "job.py"], UNTIL_HELPED + HELPED[name])
    assert (code, output, "1 node did" in errors) == (0, "True\n", True), errors  # the other is our own


def is_any_running(*command):
    for path in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if (path / "cmdline").read_bytes().split(b"\0")[:-1] == list(map(str.encode, command)):
                return True
    return False


@pytest.mark.parametrize("has_helped", [False, True], ids=["in its check", "after it has helped"])
def test_nothing_waits_for_a_node_that_hangs(rig, tmp_path, has_helped):
    hang, seen = ("sleep", f"600.{time.time_ns()}"), tmp_path / "seen"
    source = f"""
        import subprocess
        from swarm.pools.summary import account
        def work(n, hangs):
            if hangs and mp.current_process().name.startswith("Mesh"): subprocess.run({hang})
            time.sleep(0.1)
            with open("log", "a") as log: print(n, file=log)
        count, step = 0, 30 * os.cpu_count()
        with fork.Pool() as pool:
            while not os.path.exists({str(seen)!r}):
                pool.starmap(work, [(count + n, bool(account.nodes) == {has_helped}) for n in range(step)])
                count, step = count + step, step + step // 4
        print(sorted(map(int, Path("log").read_text().split())) == list(range(count)))
    """
    with rig.start([*SWARM, "python", "job.py"], source) as process:
        try:
            wait_for(lambda: is_any_running(*hang) or process.poll() is not None, 80.0, "a call that hangs")
            seen.touch()
            output, errors = process.communicate(timeout=120)
        except BaseException:
            os.killpg(process.pid, signal.SIGKILL)
            raise
    assert (process.returncode, output, RAN in errors) == (0, "True\n", has_helped), errors
    wait_for(lambda: all(job["state"] != "running" for job in rig.mesh.jobs() if "job.py" in job["name"]))
    wait_for(lambda: not is_any_running(*hang), what="the end of the call")


def test_a_kind_of_node_that_differs_loses_only_that_function(rig):
    source = """
        def is_node(): return mp.current_process().name.startswith("Mesh")
        def value(n): return time.time() * 1e9 % 1e9, n + is_node()
        def text(n): Path(f"{n}.txt").write_text(f"row {n + is_node()}")
        def row(n):
            with open("rows", "a") as rows: print(n, is_node(), file=rows)
        def error(n): return n / (1 - is_node())
        def varying(n): return os.getpid(), time.ctime(), os.urandom(8), n + 1 + 1e-13 * is_node()
        with fork.Pool() as pool:
            print([pool.map(one, range(8)) for one in (text, row, error)])
            print([[round(row[-1]) for row in pool.map(one, range(8))] for one in (value, varying)])
    """
    errors = rig.compare(source, ["--remote"])
    assert re.findall(r"swarm: '(\w+)' does not run on", errors) == ["text", "row", "error", "value"], errors
    assert RAN in errors


def test_a_worker_keeps_nothing_of_a_batch_that_did_not_count(rig):
    source = """
        seen = []
        def work(n):
            seen.append(n)
            if n == 5: raise ValueError
            return n if n < 11 else list(seen)
        with fork.Pool() as pool:
            for n in range(11): pool.apply_async(work, [n]).wait()
            print(pool.apply(work, [11]))
    """
    assert rig.run([*SWARM, "python", "--remote", "job.py"], source)[1] == "[6, 7, 8, 9, 10, 11]\n"


def test_a_lone_worker_keeps_the_state_that_a_local_call_has_left(rig):
    source = """
        factor = 1
        def scale(n): return factor * n
        def configure():
            global factor
            factor = 2
            raise ValueError
        with fork.Pool(1) as pool:
            print(pool.map(scale, range(5)), pool.apply_async(configure).wait(), pool.map(scale, range(5)))
    """
    assert RAN in rig.compare(source, ["--remote"], ON_MESH)


def test_nodes_get_one_try_at_what_this_computer_lacks(rig):
    source = """
        import subprocess
        def work(name): return subprocess.check_output([name, "hello"])
        def setup(): work("echo")
        with fork.Pool() as pool:
            print(pool.map(work, ["echo"] * 2))
            try: pool.apply(work, ["nowhere"])
            except FileNotFoundError as error: print(error.filename)
        with ProcessPoolExecutor(None, fork, setup) as pool: print(pool.submit(abs, -1).result())
    """
    _, output, errors = rig.run([*SWARM, "python", "job.py"], source, PATH="/none")
    assert (output, "one try" in errors) == ("[b'hello\\n', b'hello\\n']\nnowhere\n1\n", True), errors


def test_a_lone_call_that_every_machine_lacks_a_package_for_raises(rig):
    source = """
        import concurrent.futures, multiprocessing, random
        TABLE, DICE = {"a": [1]}, random.Random(1)
        def work():
            import installed_nowhere
            return TABLE, DICE
        if __name__ == "__main__":
            with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:
                print(repr(pool.submit(work).exception(200)))
    """
    rig.compare(source, [])


def test_iterables_are_read_one_at_a_time_and_later_calls_wait(rig):
    source = """
        import itertools, multiprocessing, time
        seen = []
        def note(n):
            seen.append(n)
            return seen
        def rows():
            for n in range(5):
                time.sleep(0.02)
                yield n
        with multiprocessing.get_context("fork").Pool(1) as pool:
            pool.imap(note, rows())
            pool.map_async(note, "ab")
            print(pool.apply(note, ["end"]))
            left, right = itertools.tee(rows())
            print(list(zip(pool.imap(abs, left), pool.imap(str, pool.imap(abs, right)))))
    """
    rig.compare(source, [])


def test_calls_get_their_arguments_as_they_were_submitted(rig):
    source = """
        import concurrent.futures, multiprocessing
        def total(numbers): return sum(numbers)
        fork, state, results = multiprocessing.get_context("fork"), [0], []
        with fork.Pool(2) as pool, concurrent.futures.ProcessPoolExecutor(2, fork) as executor:
            for state[0] in range(3):
                results += [executor.submit(total, state).result, pool.map_async(total, [state] * 2, 2).get]
            print([result() for result in results])
    """
    _, output, errors = rig.run([*SWARM, "python", "--remote", "job.py"], source)
    assert output == "[0, [0, 0], 1, [1, 1], 2, [2, 2]]\n", errors


def test_cancelled_calls_never_run_and_their_waiters_are_told(rig):
    source = """
        import concurrent.futures, multiprocessing, os, time
        def work(n):
            time.sleep(0.2)
            open(f"{n}.out", "w").close()
        with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
            futures = [pool.submit(work, n) for n in range(3000)]
            futures[2].result()
            for future in futures: future.cancel()
        print(concurrent.futures.wait(futures, 0).not_done)
        print(all(os.path.exists(f"{n}.out") != one.cancelled() for n, one in enumerate(futures)))
    """
    for mode in ([], ["--remote"]):
        _, output, errors = rig.run([*SWARM, "python", *mode, "job.py"], source)
        assert output == "set()\nTrue\n", errors


def test_calls_that_kill_their_workers_hold_up_no_others(rig):
    source = """
        with fork.Pool(2) as pool:
            for code in (0, 1, 1): pool.apply_async(os._exit, [code])
            print(pool.map(abs, range(9)))
    """
    rig.compare(source, [])


def test_a_value_that_each_spawned_worker_makes_keeps_the_pool_here(rig):
    source = """
        OWNER = os.getpid()
        def is_own(): return OWNER == os.getpid()
        if __name__ == "__main__":
            with mp.get_context("spawn").Pool(2) as pool: print(pool.apply(is_own))
    """
    assert "'OWNER'" in rig.compare(source)


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
def test_a_patch_of_the_standard_library_is_never_dropped(rig, method):
    source = f"""
        import datetime
        class Fixed(datetime.date):
            @classmethod
            def today(cls): return cls(2001, 2, 3)
        datetime.date = Fixed
        def day(_): return datetime.date.today().isoformat()
        if __name__ == "__main__":
            with mp.get_context({method!r}).Pool() as pool: print(pool.map(day, range(3)))
    """
    errors = rig.compare(source)
    assert RAN in errors or STAYS in errors, errors


def test_options_send_hidden_files_and_secrets_and_limit_the_workers(rig):
    source = """
        def work(_): return Path(".env").read_text(), os.environ["API_TOKEN"], os.getpid()
        with fork.Pool() as pool: print([row[:2] for row in set(pool.map(work, range(30)))])
    """
    options = [*ON_MESH, "--same-python", "--with", ".env", "--env=API_TOKEN", "--workers", "1"]
    _, output, errors = rig.run([*SWARM, "python", *options, "-c", HEAD + textwrap.dedent(source)])
    assert (output, STAYS in errors) == ("[('hidden\\n', 'x')]\n", False), errors


def test_without_a_mesh_the_program_runs_here(rig, tmp_path):
    source = "with fork.Pool() as pool: print(pool.map(abs, [-1]))"
    code, output, errors = rig.run(
        [*SWARM, "python", "--remote", "-m", "job"], source, SWARM_HOME=str(tmp_path)
    )
    assert (code, output, errors.count("on this computer only")) == (0, "[1]\n", 1), errors


@pytest.mark.parametrize(
    ("pool", "number"),
    [
        ("fork.Pool()", signal.SIGINT),
        ("fork.Pool()", signal.SIGTERM),
        ("ProcessPoolExecutor(mp_context=fork)", signal.SIGINT),
    ],
)
def test_an_interrupt_ends_the_calls(rig, pool, number):
    source = f"""
        def work(n):
            print("ended")
            time.sleep(600 * n)
        with {pool} as pool: list(pool.map(work, range(9), chunksize=1))
    """
    with rig.start([*SWARM, "python", *ON_MESH, "job.py"], source) as process:
        try:
            assert process.stdout.readline() == "ended\n"
            os.killpg(process.pid, number)
            assert not process.communicate(timeout=60)[0]
        finally:
            process.kill()
    assert process.returncode == -number
    wait_for(lambda: all(job["state"] != "running" for job in rig.mesh.jobs() if "job.py" in job["name"]))


def test_a_submitted_script_is_spread_or_told_of_the_flag(rig):
    source = """
        def work(n):
            Path(f"{n}.out").write_text(Path("texts/a.txt").read_text())
            return mp.current_process().name[:4]
        with fork.Pool() as pool: print(set(pool.map(work, range(4))), Path("3.out").read_text())
    """
    _, output, errors = rig.run([*SWARM, "submit", "--no-stdin", "job.py"], source)
    assert (output.strip(), errors.count("--spread")) == ("{'Fork'} alpha", 1), errors
    _, output, errors = rig.run([*SWARM, "submit", "--no-stdin", "--spread", "job.py"], source)
    assert (output.strip(), errors.count("--spread")) == ("{'Mesh'} alpha", 0), errors
    assert len(list(rig.folder.glob("*.out"))) == 4


def test_a_detached_script_is_spread_with_the_settings_of_its_libraries(rig):
    source = """
        import calendar
        def work(n):
            Path(f"{n}").mkdir()
            return mp.current_process().name[:4], calendar.firstweekday(), Path("texts/a.txt").read_text()
        calendar.setfirstweekday(4)
        with fork.Pool() as pool: print(set(pool.map(work, range(4))))
    """
    _, output, errors = rig.run([*SWARM, "submit", "--spread", "--detach", "--json", "job.py"], source)
    job = json.loads(output)["job"]
    code, output, errors = rig.run([*SWARM, "attach", job])
    assert (code, output.strip()) == (0, r"{('Mesh', 4, 'alpha\n')}"), errors


def test_dask_and_ray_get_the_adapters(rig):
    source = """
        import dask, ray, swarm
        def where(): return swarm.this_task().node[:2]
        print(dask.delayed(where)().compute(), ray.get(ray.remote(where).remote()))
    """
    code, output, errors = rig.run([*SWARM, "python", "job.py"], source)
    assert (code, output) == (0, "pi pi\n"), errors


def test_the_classes_work_under_plain_python(rig):
    source = """
        import swarm
        from swarm.compat.multiprocessing import Pool
        base = None
        def setup(n):
            global base
            base = n
        def work(n): return base + n, swarm.this_task().node[:2]
        with Pool(None, setup, [1], context=fork) as pool: print(pool.map(work, [1]))
        with swarm.MeshExecutor(initializer=setup, initargs=[2]) as pool: print(list(pool.map(work, [1])))
    """
    _, output, errors = rig.run([sys.executable, "job.py"], source)
    assert output == "[(2, 'pi')]\n[(3, 'pi')]\n", errors


def test_an_initializer_that_fails_breaks_the_calls_of_a_mesh_executor(rig):
    with swarm.MeshExecutor(initializer=int, initargs=["x"]) as executor, pytest.raises(BrokenProcessPool):
        executor.submit(abs, 1).result()


@pytest.mark.cpython
@pytest.mark.parametrize("suite", ["pool", "executor"])
@pytest.mark.parametrize("mode", [[], ["--remote"]], ids=["default", "remote"])
def test_cpythons_own_tests_pass(tmp_path, suite, mode):
    with mesh_apart(tmp_path, cores=6) as mesh:  # they count on five calls at once
        rig = Rig(mesh, tmp_path / "project")
        code, output, errors = rig.run(
            [*SWARM, "python", *mode, Path(__file__).with_name("cpython_pools.py"), suite, *mode]
        )
    if code == 77:
        pytest.skip("this Python was installed without these tests")
    print(output, errors)
    assert code == 0
    assert RAN in errors or not mode
