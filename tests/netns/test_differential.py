"""Generated programs give their local output and files on an unlike household."""

from __future__ import annotations

import pytest

from tests.differential import oracle
from tests.differential.programs import parse
from tests.differential.runners import FORMS
from tests.differential.trials import run_all
from tests.netns.household import needs_household
from tests.netns.unlike_household import UnlikeHousehold

pytestmark = needs_household()

SEEDED = (
    "python/starmap_async newer-python:parent:rare finalizer:parent which:parent:rare",
    "detached/loop missing",
    "submit/executor/forkserver append-new",
    "python/apply exit-status:ignored second-stage:ignored:rare",
    "make/ignored which:project:rare asyncio",
    "flow-detached/chain broken",
    "networkx/chain/lost-input missing:unnamed:rare path-zip:unnamed read:unnamed:rare",
    "python/starmap_async which:added:rare rename-folder:added newer-than-main:added",
)
"""Several of these go wrong if no trace raises a doubt."""
PIPELINES = {"split/same-size variable": FORMS, "inputs/setting walk": (*FORMS, "fan")}
"""One of several stages that is edited, and one that is also a map."""
SHRUNK = (
    "python/imap convert",
    "python/imap older-prints log-on-demand",
    "python/sized initializer-clears",
    "python/executor/forkserver worker-name move:ignored",
    "python/starmap finalizer",
    "python/imap_unordered/forkserver collected",
    "python/map remove-old:cache",
    "python/executor older-skips:cache",
    "python/map write:download read:model",
    "map/each read:namesake:rare exists:settings",
    "submit/loop read:namesake",
    "map-boards/each glob:namesake",
    "map/each missing older convert:project:rare",
    "map/each convert pipeline write-path named-stdout",
    "map-files/each activated sort stat:ignored overwrite:ignored",
    "map-files/each sort older-succeeds",
    "map-boards/each hard-link:beside cp:beside",
    "submit/loop same-time keep-time clear-first chmod-folder write-path",
    "mended/imap write append",
    "mended/recycled/fork exit-status:beside-absolute:rare",
    "detached/loop print-table write:ignored +offline",
    "flow/split/new-input write chmod-folder",
    "flow/scratch/setting read",
    "flow/linked/input read",
)
"""Programs that swarm once got wrong."""
SCRIPTS = (
    "script/heavy-futures read variable",
    "script/nested descriptor:ignored",
    "script/graph/last-mended read",
    "script/graph read +script-leader",
    "script-files/files read",
    "script-files/unordered-files read",
)


@pytest.fixture(scope="module")
def unlike():
    with UnlikeHousehold() as house:
        house.start(laptop_node=True)
        yield house


@pytest.mark.gate
@pytest.mark.parametrize(
    "programs",
    [list(map(parse, lines)) for lines in (SEEDED, SHRUNK, SCRIPTS)],
    ids=["seeded", "shrunk", "scripts"],
)
def test_no_program_is_wrong(unlike, programs):
    trials = list(run_all(unlike, programs))
    wrong = [trial.report() for trial in trials if trial.outcome in (oracle.WRONG, oracle.INVALID)]
    assert not wrong, "\n\n".join(wrong)
    assert 3 * sum(trial.outcome == oracle.WITH_NODES for trial in trials) >= len(trials)


@pytest.mark.gate
@pytest.mark.parametrize("pipeline", PIPELINES, ids=["edited", "map"])
def test_all_forms_of_a_pipeline_give_the_local_run(unlike, pipeline):
    trials = list(run_all(unlike, [parse(f"{form}/{pipeline}") for form in PIPELINES[pipeline]]))
    wrong = [trial.report() for trial in trials if trial.outcome not in (oracle.WITH_NODES, oracle.AT_HOME)]
    assert not wrong, "\n\n".join(wrong)


def test_a_spread_script_does_not_trust_its_own_node_without_a_program(unlike):
    source = """
        import multiprocessing, subprocess
        def call(number):
            return subprocess.check_output("caption in.txt 2>/dev/null | cat", shell=True)
        if __name__ == "__main__":
            with multiprocessing.Pool() as pool:
                print(set(pool.map(call, range(24), 1)))
    """
    unlike.write("in.txt", "this\n"), unlike.write("captions.py", source)
    line = "swarm submit --tag node=n0 --spread captions.py || echo refused"
    output, errors = unlike.sh(line)
    is_refused = output.endswith("refused\n") and "caption'" in errors
    assert is_refused or output == unlike.sh("python captions.py")[0], errors


def test_a_spread_script_keeps_what_a_doubtful_call_on_its_own_node_deletes(unlike):
    source = """
        import glob, multiprocessing, subprocess, sys
        def call(name):
            program = "/bin/false" if sys.version_info < (3, 12) else "cat"
            subprocess.run(f"{program} {name} > {name}.small; rm {name}", shell=True)
        if __name__ == "__main__":
            with multiprocessing.Pool() as pool:
                pool.map(call, glob.glob("photos/*"), 1)
    """
    unlike.clear_work()
    names = [unlike.write(f"photos/{number}", "a large photo\n").name for number in range(24)]
    unlike.write("shrink.py", source)
    _, errors = unlike.sh("swarm submit --tag node=n0 --spread shrink.py || true")
    whole = {path.stem for path in unlike.work.rglob("*") if path.is_file() and path.stat().st_size}
    assert whole >= set(names), errors
