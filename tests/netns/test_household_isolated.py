"""Boards without Landlock, as with Raspberry Pi OS, isolate a client's tasks, and its programs still run."""

import sys
from pathlib import Path

import pytest

from tests.netns import test_household_files as files
from tests.netns import test_household_libraries as libraries
from tests.netns import test_household_workspace as workspace
from tests.netns.household import Household, needs_household

pytestmark = needs_household()
NO_LANDLOCK = Path(__file__).parents[1] / "no_landlock/sitecustomize.py"


@pytest.fixture(scope="module")
def isolated():
    with Household(pythons=("3.13",), packages=("cronsim",)) as house:
        house[0].host.prefix[:0] = [sys.executable, "-I", str(NO_LANDLOCK)]
        house.start("--sandbox", "isolated")
        house.command("login", house[0].node.ask("invite", {"client": True})["invitation"])
        yield house


def test_a_task_cannot_read_the_home_of_its_node(isolated):
    node = isolated[0].node
    script = """
        import errno, sys
        for path in sys.argv[1:]:
            try:
                open(path).close()
            except OSError as error:
                print(errno.errorcode[error.errno])
    """
    isolated.write("look.py", script)
    paths = [node.home.mesh, node.home.journal, Path(f"/proc/{node.pid}/root{node.home.mesh}")]
    assert all(path.exists() for path in paths)
    output, _ = isolated.sh(f"swarm submit look.py {' '.join(map(str, paths))}")
    assert output.split() == ["ENOENT", "ENOENT", "EACCES"]
    assert "swarm1:" not in isolated.sh("swarm run --all -- sh -c 'swarm invite || true'")[0]


def test_files_and_packages_arrive_on_demand_and_results_return(isolated):
    isolated.write("shelf/first", "3\n")
    isolated.write("shelf/second", "4\n")
    script = """
        import importlib, subprocess, swarm
        def times(name):
            return importlib.import_module("misnorc"[::-1]).__name__, int(open(name[::-1]).read())
        with swarm.connect(workspace=True) as mesh:
            print(mesh.submit(times, "tsrif/flehs").result())
        print(subprocess.check_output(["cat", "dnoces/flehs"[::-1]]))
        open("large", "wb").write(bytes(300_000))
    """
    isolated.write("job.py", script)
    output, _ = isolated.sh("swarm submit --save got --tree job.py")
    assert output == isolated.sh("python job.py")[0] == "('cronsim', 3)\nb'4\\n'\n"
    assert (isolated.work / "got/large").read_bytes() == bytes(300_000)


def test_a_model_that_has_come_from_the_laptop_is_no_file_of_the_node(isolated):
    weights = "~/.cache/huggingface/hub/models--tiny/weights"
    isolated.sh(f"mkdir -p $(dirname {weights}); echo 7 > {weights}")
    script = f"import os; print(open(os.path.expanduser({weights!r})).read(), end='')"
    isolated.write("model.py", script)
    assert isolated.sh("swarm map --range 1-1 -- python model.py")[0] == "7\n"
    assert isolated.sh("swarm submit model.py")[0] == "7\n"


@pytest.mark.soak
@pytest.mark.parametrize(
    "program",
    [
        workspace.test_a_database_names_the_ten_photos_that_travel,
        workspace.test_a_pool_uses_absolute_paths_of_its_script_and_modules,
        files.test_make_and_a_database_find_files_that_no_command_names,
        files.test_a_flask_service_has_its_templates,
    ],
)
def test_a_project(isolated, program):
    isolated.clear_work()
    program(isolated)


@pytest.mark.soak
def test_real_libraries(isolated):
    isolated.clear_work()
    isolated.add_packages(*libraries.PACKAGES)
    isolated.add_packages("scipy")
    for program in libraries.PROGRAMS.values():
        assert libraries.answer_everywhere(isolated, program)


@pytest.mark.soak
def test_a_plugin(isolated):
    isolated.clear_work()
    isolated.add_packages("pytest-mock")
    libraries.test_pytest_on_an_installed_project_with_a_plugin(isolated)
