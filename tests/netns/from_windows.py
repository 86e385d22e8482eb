"""The household's programs, and what is special on Windows, under Wine. Only `make windows` collects this."""

from __future__ import annotations

import inspect
import json
import os

import pytest

from tests.netns import test_household
from tests.netns.test_household_pools import compare
from tests.netns.wine import WindowsHousehold

pytestmark = pytest.mark.timeout(900)

globals().update(
    (name, test)
    for name, test in vars(test_household).items()
    if name.startswith("test_")
    and name != "test_mpi"
    and {"either", "direction"} & {*inspect.signature(test).parameters}
)
test_requirements = test_household.test_a_package_of_the_laptops_index_reaches_every_board

NAMES = ["IMG.jpg", "img.jpg", "D/x", "d/x", "a:b", "a_b", "dot.", "dot", "nul.txt", "..\\up"]
WRITE_NAMES = 'sh -c \'mkdir -p D d; for n; do printf %s "$n" > "$n"; done\' sh \'' + "' '".join(NAMES) + "'"


@pytest.fixture(scope="module")
def running_household():
    with WindowsHousehold() as made:
        made.start()
        assert made.run("import sys; print(sys.platform)") == "win32"
        yield made


@pytest.fixture
def direction(house):
    return house


@pytest.fixture
def either(house):
    with house.boards_work():
        yield house


def test_mpi_points_to_wsl(house):
    assert "WSL" in house.sh("swarm mpirun true", code=2)[1]


POOL = """
import concurrent.futures, multiprocessing, os, pathlib, time, joblib
def step(n):
    time.sleep(0.2)
    pathlib.Path("out", f"{n}.bin").write_bytes(pathlib.Path("data").read_bytes() * n)
    return n * n
if __name__ == "__main__":
    os.mkdir("out")
    """


@pytest.mark.parametrize(
    "line",
    [
        "with multiprocessing.Pool() as pool: print(pool.map(step, range(20)))",
        "with concurrent.futures.ProcessPoolExecutor() as pool: print(list(pool.map(step, range(20))))",
        "print(joblib.Parallel(-1)(map(joblib.delayed(step), range(20))))",
    ],
    ids=["Pool", "executor", "joblib"],
)
def test_a_pool(house, line):
    house.write("data", "x")
    house.write("job.py", POOL + line)
    compare(house, "job.py")


MAPPING = """
import csv, glob, multiprocessing, os, time
from pathlib import Path
def work(x):
    time.sleep(0.2)
    {}
if __name__ == "__main__":
    os.makedirs("out", exist_ok=True)
    with multiprocessing.Pool() as pool:
        print(pool.map(work, {}, 1))
"""
OF_WINDOWS = {
    "glob": (
        "Path('out', Path(x).stem).write_bytes(open(x, 'rb').read()); return x, os.path.basename(x)",
        "sorted(glob.glob('data/*.txt'))",
    ),
    "line ends": ("with open(f'out/{x}.txt', 'w') as file: print(x * x, file=file)", "range(10)"),
    "late accents": (
        "with open(f'out/{x}.csv', 'w', newline='') as file: csv.writer(file).writerow([x, 'ü' * (x > 3)])",
        "range(10)",
    ),
    "printing": ("print('Müller\\n', end='', flush=True)", "range(10)"),
    "backslashes": (
        (
            "new = x.replace('data', 'out'); Path(new + '~').write_text(open(x).read()); "
            "os.rename(new + '~', new); return new"
        ),
        r"sorted(glob.glob(r'data\*.txt'))",
    ),
}


@pytest.mark.parametrize(
    ("name", "command"),
    [*[(name, "python --remote") for name in OF_WINDOWS], ("backslashes", "submit --spread --save . --tree")],
)
def test_a_program_gives_its_windows_answer(house, name, command):
    for number in range(10):
        text = f"{'Meyer' if number < 4 else 'Müller'} {number}\r\n"
        house.write(f"data/{number}.txt", "").write_bytes(text.encode("cp1252"))
    house.write("job.py", MAPPING.format(*OF_WINDOWS[name]))
    runs = []
    for start in ("python", f"swarm {command}"):
        output, errors = house.sh(f"rm -rf out; {start} job.py")
        runs.append((output, {path.name: path.read_bytes() for path in house.work.glob("out/*")}))
    assert runs[1] == runs[0], errors
    assert "submit" in command or "% of the work" in errors, errors
    assert "runs on" not in errors


def contents(folder):
    return sorted(path.read_text() for path in folder.rglob("*") if path.is_file())


def test_only_paths_of_the_laptop_are_expanded(house):
    for name in ("a.txt", "b.txt"):
        house.write(name, name)
    assert house.sh("swarm run --on n0 -- echo '~/x' '*.txt' '$$' %PATH%")[0] == "n0 | ~/x *.txt $$ %PATH%\n"
    assert house.sh("swarm map '*.txt' -- echo {} '*.txt'")[0] == "a.txt *.txt\nb.txt *.txt\n"
    assert house.sh("swarm fs put '*.txt' /words > /dev/null; swarm fs cat '/words/*'")[0] == "a.txtb.txt"


def test_a_large_binary_file_goes_and_returns_unchanged(house):
    data = b"\r\n\x1a\n" + os.urandom(5_000_000)
    (house.work / "data").write_bytes(data)
    house.sh("swarm map data --save out --tree -- cp {} copy")
    assert (house.work / "out/copy").read_bytes() == data


def test_scripts_and_paths_with_backslashes(house):
    house.write("go.sh", '#!/bin/sh\ncp "$1" "$2"; echo done')
    house.write("in/a.txt", "a")
    house.sh(r"mkdir logs; swarm map 'in\a.txt' -- '.\go.sh' {} 'logs\{/.}.bak'")
    assert (house.work / "logs/a.bak").read_text() == "a"
    assert (
        house.sh("swarm submit --working-dir . --command -- sh -c './go.sh go.sh /dev/null'")[0] == "done\n"
    )
    house.sh("swarm cp go.sh n0:bin; swarm run --on n0 --cwd bin -- ./go.sh go.sh copy")
    house.sh("swarm cp n0:bin/go.sh back; swarm cp n0:bin/go.sh back")


@pytest.mark.parametrize("layout", ["", "--no-workspace"])
def test_results_of_every_name_come_back(house, layout):
    house.sh(f"swarm submit --save out {layout} --command -- {WRITE_NAMES}")
    assert contents(house.work / "out") == sorted(NAMES)


def test_stored_files_of_every_name_come_back(house):
    house.run(f"""
from pathlib import Path
from swarm.fs import FileSystem
with swarm.connect():
    for name in {NAMES}:
        FileSystem().write_bytes("/names/" + name, name.encode())
    assert FileSystem().read_bytes(Path("/names/d/x")) == b"d/x"
""")
    house.sh("swarm fs get /names out; swarm fs get '/names/*' out")
    assert contents(house.work / "out") == sorted(NAMES)


def test_cp_and_shares_refuse_a_name_in_other_case(house):
    house.sh("swarm run --on n0 --cwd . -- sh -c 'mkdir two; echo 1 > two/A; echo 2 > two/a'")
    assert "'A'" in house.sh("swarm cp -r --force n0:two .", code=1)[1]
    house.run("""
from swarm.localfiles import share
with swarm.connect() as mesh, share("work/out", "w") as out:
    write = lambda name: (out / name).write_bytes(name.encode())
    errors = [mesh.submit(write, name).exception() for name in ("A", "A", "a", "A:b")]
    assert [isinstance(error, OSError) for error in errors] == [False, False, True, True], errors
""")
    assert contents(house.work) == ["A"]


def test_paths_in_code_are_those_of_where_it_runs(house):
    house.run(r"""
import ntpath
from os import getcwd, path
from os.path import exists, join
from pathlib import Path
def look(given):
    return join("o", "r"), path.join("o", "r"), ntpath.join("o", "r"), exists(getcwd()), str(given)
with swarm.connect() as mesh:
    for tags in (["node=n0"], ["node=n1"]):
        assert mesh.submit(look, Path("a/b"), tags=tags).result() == ("o/r", "o/r", "o\\r", True, "a/b")
        assert mesh.submit(lambda: [Path("a/b")], tags=tags).result() == [Path("a/b")]
        assert mesh.submit(join, "o", "r", tags=tags).result() == "o/r"
        assert mesh.submit(exists, "/", tags=tags).result()
""")


def test_spark_reads_and_names_local_files_by_url(house):
    file = house.write("in/a.txt", "one\n")
    program = """
        import os, pathlib, pyspark
        sc = pyspark.SparkContext()
        files = sc.wholeTextFiles(pathlib.Path("in").absolute().as_uri()).keys()
        print(files.first(), files.map(os.path.basename).first(), sc.textFile(files.first()).first())
    """
    house.write("names.py", program)
    assert house.sh("swarm spark-submit names.py")[0] == f"file:/Z:{file} a.txt one\n"


def test_cron_knows_time_zones(house):
    house.sh("swarm cron add yearly '0 0 1 6 *' --time-zone Asia/Tokyo -- true")
    assert [row["name"] for row in json.loads(house.sh("swarm cron list --json")[0])] == ["yearly"]
