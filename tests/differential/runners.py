"""How a generated program runs its calls, and how it is started with and without swarm."""

from __future__ import annotations

from typing import NamedTuple

from tests.differential.pipelines import FANS, SCRATCH, SHAPES, UNORDERED
from tests.differential.scripts import FILE_STYLES, PLAIN_STYLES, STYLES


class Runner(NamedTuple):
    """Code that makes `pool`, calls `function` for each of `items`, and ends the pool.

    Attributes:
        offers: the needs of parts that it meets.
        refusal: a name in the error with which swarm may refuse it.
    """

    run: str
    make: str = ""
    end: str = ""
    offers: tuple[str, ...] = ("", "process")
    refusal: str = ""


def _pool(run, options="", offers=("", "process", "pool", "workers"), end="pool.close()\npool.join()"):
    return Runner(run, f"pool = CONTEXT.Pool({options}initializer=start)", end, offers)


def _executor(run):
    make = "pool = concurrent.futures.ProcessPoolExecutor(mp_context=CONTEXT, initializer=start)"
    return Runner(run, make, "pool.shutdown()", ("", "process", "pool"))


POOLS = {
    "map": _pool("return pool.map(function, items)"),
    "sized": _pool("return pool.map(function, items, 1)", "WORKERS, "),
    "recycled": _pool("return pool.map(function, items, 2)", "maxtasksperchild=3, ", ("", "process", "pool")),
    "map_async": _pool("return pool.map_async(function, items, 3).get()"),
    "starmap": _pool("return pool.starmap(function, zip(items))"),
    "starmap_async": _pool("return pool.starmap_async(function, zip(items)).get()"),
    "imap": _pool("return list(pool.imap(function, iter(items)))"),
    "imap_unordered": _pool("return sorted(pool.imap_unordered(function, items, 2), key=repr)"),
    # After Ctrl-C, plain Python too would wait for ever for the threads of an executor. These are daemons.
    "apply": _pool(
        "with multiprocessing.pool.ThreadPool(12) as threads:\n"
        "    return list(threads.map(lambda item: pool.apply(function, [item]), items))"
    ),
    "apply_async": _pool(
        "found = []\nfor one in [pool.apply_async(function, [item], "
        "callback=found.append) for item in items]:\n"
        "    one.get()\nreturn sorted(found, key=repr)"
    ),
    "timed": _pool(
        "waiting = [pool.apply_async(function, [item]) for item in items]\n"
        "return [one.get(None if at < 12 else 4) for at, one in enumerate(waiting)]"
    ),
    "terminated": _pool(
        "return list(itertools.islice(pool.imap(function, items), len(items)))",
        "",
        ("", "process"),
        "pool.terminate()",
    ),
    "executor": _executor("return list(pool.map(function, items, chunksize=2))"),
    "as_completed": _executor(
        "futures = [pool.submit(function, item) for item in items]\n"
        "return sorted([one.result() for one in concurrent.futures.as_completed(futures)], key=repr)"
    ),
    "joblib": Runner("return joblib.Parallel(-1)(map(joblib.delayed(function), items))"),
    "joblib_generator": Runner(
        "return list(joblib.Parallel(-1, return_as='generator')(map(joblib.delayed(function), items)))"
    ),
}
RUNNERS = POOLS | {
    "dask": Runner(
        "shared = []\ndask.compute([dask.delayed(lambda at: shared.append(at))(at) for at in range(4)])\n"
        "return [len(shared), *map(function, items)]",
        refusal="shared",
    ),
    "loop": Runner("return list(map(function, items))"),
    "resumed": Runner(
        "state = Path('state.txt')\nfor item in items[int(state.read_text()) if state.exists() else 0 :]:\n"
        "    print(function(item), flush=True)\n    Path('state.new').write_text(str(item + 1))\n"
        "    os.replace('state.new', state)\nreturn []",
        offers=("",),
    ),
    **dict.fromkeys(["each", *SHAPES, *SCRATCH, *FANS, *UNORDERED], Runner("", offers=("",))),
    **{name: Runner("", offers=("",)) for name in STYLES},
}
START_METHODS = ("fork", "forkserver", "spawn")


class Command(NamedTuple):
    """A way to start a program.

    Attributes:
        words: what follows `swarm`; with none, Python or the shell runs the driver.
        runners: those that it can have.
        is_checked: whether the laptop checks and repeats the nodes' work.
        flags: of the interpreter.
        driver: the file that describes its pipeline, if it runs one.
    """

    words: str
    runners: tuple[str, ...]
    weight: float
    is_checked: bool = False
    flags: str = ""
    driver: str = ""

    @property
    def name(self):
        return self.words.partition(" ")[0]

    @property
    def is_pool(self):
        return self.name in ("python", "make")

    @property
    def builds_tasks(self):
        """Return whether it submits a script that has tasks of its own."""
        return self.runners[0] in STYLES

    @property
    def is_detached(self):
        return "--detach" in self.words

    @property
    def is_for_boards(self):
        """Return whether a tag keeps its work off the laptop."""
        return "--tag board" in self.words or self.driver == "boards.toml"


MENDED = "mended"
"""The script first fails at its end, with other data. Then both are edited, and the job is retried."""
OVER_FILES = "map-files"
"""Its items are the input files of the first step, and not numbers."""
_SUBMIT = "submit --tag board"
_UNTIMED = tuple(name for name in POOLS if name != "timed")
_GRAPHS = (*SHAPES, *SHAPES, *SCRATCH, *UNORDERED)
COMMANDS = {
    "python": Command("python", (*POOLS, "dask"), 44, True),
    "remote": Command("python --remote", _UNTIMED, 4, True),
    "optimized": Command("python", _UNTIMED, 1, True, "-O -u"),
    "isolated": Command("python", ("executor",), 1, True, "-I"),
    "map": Command("map", ("each",), 10, True),
    OVER_FILES: Command("map", ("each",), 6, True),
    "map-boards": Command("map --tag board", ("each",), 5),
    "map-detached": Command("map --detach --tag board", ("each",), 3),
    "submit": Command(_SUBMIT, ("loop", "loop", "executor"), 8),
    "detached": Command(f"{_SUBMIT} --detach", ("loop",), 9),
    "checkpoint": Command(f"{_SUBMIT} --detach --checkpoint state.txt", ("resumed",), 3),
    "spread": Command(f"{_SUBMIT} --spread", _UNTIMED, 3),
    "overnight": Command(f"{_SUBMIT} --spread --detach", _UNTIMED, 3),
    MENDED: Command(f"{_SUBMIT} --spread", _UNTIMED, 0),
    "script": Command("submit", PLAIN_STYLES, 0),
    "script-detached": Command("submit --detach", PLAIN_STYLES, 0),
    "script-files": Command("submit", tuple(FILE_STYLES), 0),
    "script-files-detached": Command("submit --detach", tuple(FILE_STYLES), 0),
    "flow": Command("submit", _GRAPHS, 16, True, driver="flow.toml"),
    "flow-boards": Command("submit", _GRAPHS, 6, driver="boards.toml"),
    "flow-detached": Command("submit --detach", _GRAPHS, 5, driver="boards.toml"),
    "networkx": Command("", _GRAPHS, 7, True, driver="graph.py"),
    "make": Command("make", tuple(SHAPES), 20, True, driver="Makefile"),
    "functions": Command("", _GRAPHS, 0, driver="functions.py"),
    "functions-submitted": Command("submit", _GRAPHS, 0, driver="functions.py"),
    "mixed": Command("", _GRAPHS, 0, driver="mixed.py"),
    "mixed-submitted": Command("submit", _GRAPHS, 0, driver="mixed.py"),
    "fan": Command("", tuple(FANS), 0, True, driver="map.sh"),
}
FORMS = ("functions", "functions-submitted", "mixed", "mixed-submitted", "flow")
"""The commands that can express any pipeline. One of `FANS` is also a map, "fan"."""
