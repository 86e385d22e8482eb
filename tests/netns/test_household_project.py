"""A project with an environment of its own, which has another Python than swarm's."""

from __future__ import annotations

import json
import shutil
import zipfile
from pathlib import Path

import cronsim
import pytest

from tests.mesh_processes import wait_for
from tests.netns.household import needs_household
from tests.netns.household_cache import python_of
from tests.wheels import make_wheel

pytestmark = needs_household()

ACTIVATE = ". .venv/bin/activate; export DEGREES=C; "
REPORT = """
    import glob, os, sys, time, kelvin
    def main():
        print(kelvin.VERSION, open("readings.txt").read(), os.environ.get("DEGREES"))
        print(glob.glob("*.txt", root_dir=os.path.dirname(__file__) + "/../.."))
        print(sorted(glob.glob("*")), sys.argv[1:], flush=True)
        time.sleep(600 * ("serve" in sys.argv))
"""


@pytest.fixture
def project(house):
    """Install `weather` as `pip install -e .` does, with an older `kelvin` than the index has."""
    house.sh(f"{python_of('3.13')} -m venv --without-pip .venv")
    site, made = ".venv/lib/python3.13/site-packages", house.index.parent / "made"
    zipfile.main(["-e", str(make_wheel(made, "kelvin")), str(house.work / site)])
    house.publish(make_wheel(made, "kelvin", "2.0"))
    about = f"{site}/weather-1.0.dist-info"
    for name, text in {
        "pyproject.toml": '[project]\nname = "weather"\ndependencies = ["kelvin"]',
        "readings.txt": "21",
        "src/weather/__init__.py": "",
        "src/weather/report.py": REPORT,
        "src/weather/__main__.py": "from .report import main\nmain()",
        f"{site}/weather.pth": f"{house.work}/src",
        f"{about}/METADATA": "Metadata-Version: 2.1\nName: weather\nVersion: 1.0\nRequires-Dist: kelvin\n",
        f"{about}/RECORD": "weather.pth,,\n",
        f"{about}/entry_points.txt": "[console_scripts]\nweather = weather.report:main\n",
        f"{about}/direct_url.json": json.dumps({"url": house.work.as_uri(), "dir_info": {"editable": True}}),
    }.items():
        house.write(name, text)
    return house


@pytest.mark.parametrize("way", ["-m weather --", "--command -- weather", "--command -- python -m weather"])
def test_a_module_or_console_script_gives_the_laptops_answer(project, way):
    expected = project.sh(f"{ACTIVATE}python -m weather --days 3")[0]
    assert project.sh(f"{ACTIVATE}swarm submit --no-stdin {way} --days 3")[0] == expected


@pytest.mark.parametrize("way", ["-m weather", "--command -- weather", "job.py"])
def test_detached_work_takes_the_project_along(project, way):
    project.write("job.py", "from weather.report import main\nmain()")
    expected = project.sh(f"{ACTIVATE}python job.py")[0]
    job = json.loads(project.sh(f"{ACTIVATE}swarm submit --no-stdin --detach --json {way}")[0])["job"]
    assert project.sh(f"swarm attach {job}")[0] == expected


@pytest.mark.parametrize("flag", ["", "--detach", "--env SWARM_WATCH_OPENS=0"])
def test_a_package_arrives_whole_when_the_workspace_lacks_a_part(project, flag):
    project.write(".gitignore", "" if "--env" in flag else "_version.py")
    project.write("src/weather/_version.py", "BUILT = 7")
    project.write("job.py", "from weather import _version, report\nprint(_version.BUILT)\nreport.main()")
    project.write("src/weather/.notes", "stays at home")
    expected = project.sh(f"{ACTIVATE}python job.py")[0]
    line = f"swarm submit --no-stdin {flag} job.py"
    assert project.sh(ACTIVATE + (f"swarm attach $({line})" if flag == "--detach" else line))[0] == expected


def test_a_package_on_pythonpath_is_found_when_its_files_are_sent(house):
    house.write("lib/units/__init__.py", "MILE = 1609")
    house.write("job.py", "import units\nprint(units.MILE)")
    assert house.sh("PYTHONPATH=$PYTHONPATH:$PWD/lib swarm submit --with lib job.py")[0] == "1609\n"


def test_a_console_script_as_a_service(project):
    """It starts only after the client has left, so it cannot ask for a module."""
    line = "until test -e $HOME/begin; do sleep 0.1; done; weather serve"
    project.sh(f"{ACTIVATE}swarm service run weather -- sh -c '{line}'")

    def first_run():
        log = project.sh("swarm logs weather 2>&1")[0]
        return log if "['serve']" in log or "exited" in log else ""

    try:
        for board in project:
            (board.host.folder / "begin").touch()
        assert "1.0 21 C\n['readings.txt']" in wait_for(first_run, 60.0, "the service's line")
    finally:
        project.sh("swarm service stop weather")


def test_a_schedule_imports_the_project_and_its_files_come_home(project):
    shutil.copytree(Path(cronsim.__file__).parent, project.work / "lib/cronsim")  # quicker than pip
    project.write("src/weather/units.py", "UNIT = 'C'")
    project.write("log.py", "from weather.units import UNIT\nprint(UNIT, file=open('units.csv', 'a'))")
    line = "test -e $HOME/client-has-left && python log.py"
    add = f"PYTHONPATH=$PYTHONPATH:lib swarm cron add units '*/2 * * * * *' --each -- sh -c '{line}'"
    out, err = project.sh(f"{ACTIVATE}TZ=Asia/Tokyo {add}")

    def have_run():
        log = project.sh("swarm logs units 2>&1")[0]
        assert "Traceback" not in log
        found = [path for board in project for path in board.node.home.root.glob("folders/*/units.csv")]
        return sum([path.stat().st_size > 0 for path in found]) == len(project)

    try:
        assert "+09:00" in out
        assert "--time-zone Asia/Tokyo" in err
        for board in project:
            (board.host.folder / "client-has-left").touch()
        wait_for(have_run, 90.0, "a run on each board")
        project.sh("swarm results units")
    finally:
        project.sh("swarm cron remove units")
    saved = sorted(project.work.glob("swarm-units/*/units.csv"))
    assert [(path.parent.name, path.read_text()[:2]) for path in saved] == [("n0", "C\n"), ("n1", "C\n")]
    assert not list(project.work.glob("swarm-units/*/log.py"))
