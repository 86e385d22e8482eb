"""A child that a task forks does what it does in a local run, though it has none of swarm's threads."""

import pytest

from tests.e2e.test_script_state import assert_as_local, invitation, run  # noqa: F401 - fixtures

# ruff: noqa: F811 - fixtures

FORMS = ["graph", "futures", "submit"]
FORKED = """
    import multiprocessing, os, signal
    warnings.simplefilter("ignore", DeprecationWarning)
    def forked(work):
        if not (pid := os.fork()):
            signal.alarm(20)  # a child that hangs fails the test, and does not outlive it
            work()
            sys.stdout.flush()
            os._exit(7)
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
"""
IMPORTS = """
    def child():
        signal.alarm(20)
        import numpy.random, outer
        numpy.random.seed(1)
        with open("table.py") as file:
            return numpy.random.randint(1000), outer.inner.VALUE, file.read()
    def parent():
        code = forked(child)
        with multiprocessing.get_context("fork").Pool(1) as pool:
            return code == 7 and pool.apply(child)
    print(chain(parent))
"""


@pytest.mark.parametrize("form", FORMS)
def test_a_child_imports_and_reads(run, form):
    assert_as_local(run, FORKED + IMPORTS, form, outer="import inner", inner="VALUE = 3", table="rows")


LOGS = """
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="%(levelname)s, %(message).20s")
    def child():
        logging.info("long %s", "x" * 9000)
        logging.debug("hidden")
        forked(lambda: logging.warning("grandchild"))
    def parent():
        logging.info("before")
        forked(child)
        logging.info("between")
        return forked(lambda: logging.error("last"))
    print(chain(parent, parent))
"""


@pytest.mark.parametrize("form", FORMS)
def test_the_records_of_a_child_reach_the_scripts_handlers(run, form):
    assert_as_local(run, FORKED + LOGS, form)


def test_the_records_of_a_child_arrive_while_the_task_runs(run):
    source = """
    import threading
    heard = threading.Event()
    class Hearing(logging.Handler):
        def emit(self, record): heard.set()
    logging.root.addHandler(Hearing())
    def parent():
        forked(lambda: logging.error("early"))
        signal.pause()
    future = mesh.submit(parent)
    print(heard.wait(20))
    future.cancel()
    """
    assert run(FORKED + source, "futures").stdout == "True\n"


def test_children_print_whole_lines(run):
    source = """
    def parent():
        (told, tell), (resumed, resume) = os.pipe(), os.pipe()
        class Late:
            def __str__(self):
                os.write(tell, b".")
                os.read(resumed, 1)
                return "line"
        if not (pid := os.fork()):
            print("first", Late())
            os._exit(0)
        os.read(told, 1)
        forked(lambda: print("second line"))
        os.write(resume, b".")
        os.waitpid(pid, 0)
    with swarm.connect(output=True) as shown:
        shown.submit(parent).result()
    """
    ran = run(FORKED + source, "futures")
    lines = [line.partition(" | ")[2] for line in (ran.stdout + ran.stderr).splitlines()]
    assert {"first line", "second line"} <= set(lines), ran


NESTED = """
    import concurrent.futures, threading
    def read():
        with open("table.py") as old, open("new.txt") as new:
            return old.read(), new.read()
    def nested():
        if sys.argv[1] == "local":
            return read()
        with swarm.connect() as own:
            return own.submit(read).result()
    def parent():
        with open("new.txt", "w") as file:
            file.write("new")
        from swarm.exec.runtime.folders.entered import entered
        # As when another thread is calling the watcher.
        lock = entered.tree.link.lock if entered.tree else threading.Lock()
        with concurrent.futures.ThreadPoolExecutor(1) as holder:
            holder.submit(lock.acquire).result()
            pool = multiprocessing.get_context("fork").Pool(1)
            holder.submit(lock.release)
        with pool:
            found = pool.apply_async(nested).get(30)
        os.remove("new.txt")
        return found
    print(chain(parent))
"""


@pytest.mark.parametrize("form", ["graph", "futures"])
def test_children_submit_tasks(run, form):
    assert_as_local(run, FORKED + NESTED, form, table="rows")


OF_SCRIPT = """
    import pathlib, tempfile
    from swarm.client.specs.local_inputs import read_input
    logging.basicConfig(stream=sys.stdout, format="%(message)s")
    tempfile.tempdir = tempfile.mkdtemp()
    empty = pathlib.Path(tempfile.mkdtemp())
    read_input(empty)
    before = sorted(pathlib.Path(tempfile.tempdir).rglob("*"))
    if not (pid := os.fork()):
        signal.alarm(20)
        import outer
        read_input(empty)
        logging.error("%s %s", outer.inner.VALUE, pathlib.Path("table.py").read_text())
        sys.exit(7)  # which runs the handlers of `atexit`
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    print(code, sorted(pathlib.Path(tempfile.tempdir).rglob("*")) == before, chain(int))
"""


@pytest.mark.parametrize("form", ["futures", "submit"])
def test_a_script_goes_on_after_its_child_has_ended(run, form, tmp_path_factory, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path_factory.mktemp("temporary")))
    ran = run(FORKED + OF_SCRIPT, form, outer="import inner", inner="VALUE = 3", table="rows")
    assert (ran.returncode, ran.stdout) == (0, "3 rows\n7 True [0]\n"), ran.stderr


def test_a_file_that_only_a_child_reads_counts_for_reuse(run):
    source = """
    import uuid
    logging.basicConfig()
    def child():
        import numpy.random
        with open("table.py") as file:
            os._exit(len(file.read()))
    def parent():
        return forked(child), uuid.uuid4().hex
    print(*chain(parent, reuse=True)[0])
    """
    writes = [{"table": "ab"}, {}, {"table": "abc"}]
    first, same, edited = [run(FORKED + source, "graph", **files) for files in writes]
    assert (first.stdout[:2], edited.stdout[:2]) == ("2 ", "3 "), first.stderr + edited.stderr
    assert same.stdout == first.stdout, same.stderr
