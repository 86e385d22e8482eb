"""Process pools in a real Jupyter kernel, with nodes that cannot see its folder."""

from __future__ import annotations

import os

import pytest

from tests.apart import mesh_apart
from tests.notebooks import kernel

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
pytest.importorskip("ipykernel")

RAN = "% of the work"
FIRST = """
    import multiprocessing as mp, decimal, getpass, logging, os, sys, threading, time, joblib
    from concurrent.futures import ProcessPoolExecutor
    fork = mp.get_context("fork")
    def is_remote(_=0): return mp.current_process().name.startswith("Mesh")
    def by_pool(f, items):
        with fork.Pool() as pool: return pool.map(f, items, 1)
    def by_executor(f, items):
        with ProcessPoolExecutor(mp_context=fork) as pool: return list(pool.map(f, items))
    def by_joblib(f, items): return joblib.Parallel(-1)(map(joblib.delayed(f), items))
"""
WAYS = ["by_pool", "by_executor", "by_joblib"]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    folder = tmp_path_factory.mktemp("notebook")
    (folder / ".rate").write_text("7")
    own = {
        "IPYTHONDIR": str(tmp_path_factory.mktemp("ipython")),
        "PYTHONWARNINGS": "",
        "PYTHONHASHSEED": "random",
    }
    with mesh_apart(folder), kernel(cwd=str(folder), env=os.environ | own | {"SWARM_PROGRESS": "1"}) as run:
        assert not run(FIRST)["error"]
        assert run("%load_ext swarm")["stderr"] == ""
        short = run("print(by_pool(abs, [-1]), 'trio' in sys.modules)")
        assert (short["stdout"], "all on this computer" in short["stderr"]) == ("[1] False\n", True), short
        yield run


@pytest.fixture
def run(running):
    """Give the kernel without checks, so that no local run hides a wrong one."""
    running("%load_ext swarm\n%swarm --remote --unchecked")
    return running


def from_nodes(seen):
    assert RAN in seen["stderr"], seen
    assert "on this computer" not in seen["stderr"], seen
    return seen["stdout"].strip()


@pytest.mark.parametrize("way", WAYS)
def test_new_definitions_and_globals_are_seen(run, way):
    for cell, right in {"K = 2\ndef f(n): return K * n": 6, "K = 5": 15, "def f(n): return K + n": 8}.items():
        assert run(cell)["stderr"] == ""
        assert from_nodes(run(f"print({way}(f, [3] * 4))")) == str([right] * 4)


@pytest.mark.gate
def test_a_pool_serves_later_cells_and_each_has_its_own_line(run):
    assert run("pool = fork.Pool()")["stderr"] == ""
    assert from_nodes(run("pool.apply(print, ['hello'])")) == "hello"
    assert run("pool.terminate()\n%swarm")["stderr"] == ""
    assert "all on this computer" in run("by_pool(abs, [1])")["stderr"]


def test_settings_of_cells_reach_the_nodes(run):
    run("%%time\nfrom decimal import getcontext\ngetcontext().prec = 3")
    run("def third(n): return str(decimal.Decimal(n) / 3)")
    assert from_nodes(run("%time print(by_pool(third, [1]))")).startswith("['0.333']")


@pytest.mark.parametrize("way", WAYS[:2])
def test_an_interrupt_leaves_the_kernel_usable(run, way):
    run("def slow(n): time.sleep(0.3); print('done', flush=True)")
    assert run(f"{way}(slow, range(5000))", until="done")["error"].startswith("KeyboardInterrupt")
    assert from_nodes(run(f"print({way}(is_remote, [1, 2]))")) == "[True, True]"


def test_progress_is_shown_in_the_cell_and_removed(run):
    for _ in range(2):
        shown = run("by_pool(time.sleep, [0.5] * 20); time.sleep(0.5)")["displays"]
        assert (" of 20 " in shown[0], shown[-1]) == (True, ""), shown


def test_advice_can_be_followed_and_faulty_options_are_one_line(run):
    cell = "def rate(_): return open('.rate').read()\nprint(by_pool(rate, [1]))"
    errors = run(cell)["stderr"]
    assert "--with .rate" in errors
    assert "%swarm" in errors
    run("%swarm --remote --unchecked --with .rate")
    assert from_nodes(run(cell)) == "['7']"
    for words in ("--workers many", "--with absent", "--fast"):
        (line,) = run(f"%swarm {words}")["stderr"].splitlines()
        assert words.split()[-1] in line


def test_calls_save_plots_beside_inline_ones(run):
    assert run("%matplotlib inline\nimport matplotlib.pyplot as plt\nplt.plot([1]); plt.show()")["displays"]
    run("def draw(name): plt.plot([2]); plt.savefig(name) if name else plt.show(); plt.close()")
    assert from_nodes(run("by_pool(draw, ['a.png']); print(os.path.exists('a.png'))")) == "True"
    assert "shows a figure" in run("by_pool(draw, [''])")["stderr"]


def test_hashes_are_those_of_the_kernel(run):
    seen = run("def bucket(word): return hash(word)\nprint(by_pool(bucket, ['a']) == [hash('a')])")
    assert (seen["stdout"], "PYTHONHASHSEED=0" in seen["stderr"]) == ("True\n", True)


def test_without_the_extension_only_our_own_classes_spread(run):
    run("%unload_ext swarm\nfrom swarm.compat.multiprocessing import Pool")
    cell = "with Pool() as p: print(p.apply(is_remote), by_pool(is_remote, [1]), by_joblib(is_remote, [1]))"
    assert run(cell)["stdout"] == "True [False] [False]\n"
