"""Packages follow the code to boards that have another Python, none of them, and no index."""

from __future__ import annotations

import json
import os

import pytest

from tests.netns.household import Household, needs_household
from tests.wheels import make_wheel

pytestmark = needs_household()

SEARCH = """
    import sys, joblib, swarm.compat.joblib
    from sklearn.datasets import load_iris
    from sklearn.model_selection import GridSearchCV
    from sklearn.tree import DecisionTreeClassifier
    swarm.compat.joblib.register()
    for backend in ("sequential", "swarm"):
        search = GridSearchCV(DecisionTreeClassifier(random_state=0), {"max_depth": [1, 3]}, cv=2, n_jobs=2)
        with joblib.parallel_config(backend=backend):
            print(search.fit(*load_iris(return_X_y=True)).cv_results_["mean_test_score"].tolist())
"""
NOTEBOOK = """
    import sys
    from IPython.core.interactiveshell import InteractiveShell
    for cell in open(sys.argv[1]).read().split("# cell"):
        InteractiveShell.instance().run_cell(cell).raise_error()
"""
ON_BOARDS = """
import swarm, {0}
with swarm.connect() as mesh:
    print(*[mesh.submit(lambda: {0}.VERSION, tags=[f"node={{node}}"]).result() for node in {1!r}])
"""
NATIVE = "cp3{0}-cp3{0}-manylinux_2_17_" + os.uname().machine


def install(house, name, minors=(), **more):
    """Give the laptop a package from its index: a pure one, or one compiled for some Pythons."""
    tags = [NATIVE.format(minor) for minor in minors] or ["py3-none-any"]
    house.publish(*(make_wheel(house.index.parent / "made", name, tag=tag, **more) for tag in tags))
    house.sh(f"pip install -q {name}")


def test_a_grid_search_through_joblib(house):
    house.write("search.py", SEARCH)
    with house.boards_work():
        here, there = house.sh("python search.py", seconds=600)[0].splitlines()
    assert here == there


def test_a_notebook_gets_what_its_tasks_use_and_nothing_of_the_kernel(house):
    install(house, "inches")
    house.write("kernel.py", NOTEBOOK)
    house.write("later.py", "import inches\nLONG = inches.VERSION * 2")
    cells = """
        import swarm
        mesh = swarm.connect()
        print(mesh.submit(sorted, ["jedi", "IPython"]).result())
        # cell
        def long():
            import later
            return later.LONG
        print(mesh.submit(long).result())
        # cell
        import numpy
        print(mesh.submit(sum, mesh.put(numpy.arange(5))).result())
        mesh.close()
    """
    house.write("cells", cells)
    with house.boards_work():
        output, errors = house.sh("python kernel.py cells", seconds=600)
    assert output.splitlines() == ["['IPython', 'jedi']", "1.01.0", "10"]
    assert "inches 1.0" in errors
    assert "jedi" not in errors


@pytest.mark.gate
def test_a_board_gets_only_its_own_wheel_and_only_once(house):
    size = 3_000_000
    install(house, "table", (11, 13, 15), source=f"# {os.urandom(size // 2).hex()}")
    received = []
    for edit in ("", "# edited"):
        house.write("job.py", ON_BOARDS.format("table", ["n0", "n1"]) + edit)
        before = [board.received_bytes() for board in house]
        assert house.sh("swarm submit job.py")[0] == "1.0 1.0\n"
        received.append(max(board.received_bytes() - then for board, then in zip(house, before, strict=True)))
    assert received[1] < size / 3 < size < received[0] < 1.5 * size


def test_the_template_of_a_script_gets_the_packages_that_its_imports_ask_for(house):
    install(house, "inner", (11, 13, 15))
    install(house, "outer", (11, 13, 15), source="inner = __import__('inn' + 'er')")
    house.write("job.py", "import swarm\nif not swarm:\n    import outer")
    house.sh("swarm submit job.py")  # whose template imports only the client
    house.write("job.py", "import sys, swarm, outer\nprint('trio' in sys.modules, outer.inner.__name__)")
    assert house.sh("swarm submit job.py")[0] == "True inner\n"


def test_a_board_without_a_wheel_is_named_with_the_cure(house):
    install(house, "modern", (13, 15))
    house.write("job.py", ON_BOARDS.format("modern", ["n1"]))
    output, errors = house.sh("swarm submit job.py")
    (line,) = [line for line in errors.splitlines() if "left out" in line]
    assert output == "1.0\n"
    assert "`swarm upgrade --python 3.15 --on n0`" in line


def test_what_cannot_work_is_one_line_before_any_job(house):
    install(house, "newest", (15,))
    house.write("job.py", "import newest")
    house.write("faulty.txt", "newest=1.0")
    house.write("unknown.txt", "nowhere")
    jobs = {row["job"] for row in json.loads(house.sh("swarm jobs --json")[0])}
    for command, part in {
        "swarm submit job.py": "--on n0,n1",
        "PIP_RETRIES=0 PIP_INDEX_URL=http://127.0.0.1:9 swarm submit job.py": "package index",
        "swarm submit --requirements faulty.txt job.py": "'newest=1.0'",
        "swarm submit --requirements unknown.txt job.py": "nowhere",
    }.items():
        (line,) = house.sh(f"SWARM_PROGRESS=0 {command}", code=2)[1].splitlines()
        assert part in line
    assert {row["job"] for row in json.loads(house.sh("swarm jobs --json")[0])} <= jobs
    assert "ModuleNotFoundError" in house.sh("SWARM_SEND_PACKAGES=0 swarm submit job.py", code=1)[1]


def test_declared_dependencies_that_the_laptop_lacks(house):
    house.publish(make_wheel(house.index.parent / "made", "declared"))
    code = "import declared; print(declared.VERSION)"
    house.write("header/job.py", f'# /// script\n# dependencies = ["declared", "swarm-mesh"]\n# ///\n{code}')
    house.write("project/pyproject.toml", '[project]\ndependencies = ["declared"]')
    house.write("project/tools/job.py", code)
    assert house.sh("swarm submit header/job.py; swarm submit project/tools/job.py")[0] == "1.0\n1.0\n"


def test_requires_python_chooses_among_the_boards_and_refuses_nothing(house):
    code = "import sys; print(sys.version_info[1])"
    house.write("new.py", f'# /// script\n# requires-python = ">=3.12"\n# ///\n{code}')
    house.write("old.py", f'# /// script\n# requires-python = "~=3.11.2"\n# ///\n{code}')
    house.write("project/pyproject.toml", '[project]\nrequires-python = ">=3.15"')
    house.write("project/job.py", code)
    assert house.sh("swarm submit new.py; swarm submit old.py")[0] == "13\n11\n"
    assert "`swarm upgrade --python 3.15`" in house.sh("swarm submit project/job.py")[1]


def test_packages_follow_commands_and_pickles_and_hidden_imports(house):
    install(house, "scales", source="class Model: pass")
    house.write("map.py", "import scales\nprint(scales.VERSION)")
    house.write("load.py", "import pickle\nprint(type(pickle.load(open('model.pkl', 'rb'))).__name__)")
    house.write("hidden.py", "exec('import scales; print(scales.VERSION)')")
    house.sh("""python -c 'import pickle, scales; pickle.dump(scales.Model(), open("model.pkl", "wb"))'""")
    assert house.sh("swarm submit load.py")[0] == "Model\n"
    assert house.sh("swarm submit --no-stdin --command -- sh -c 'python3 map.py'")[0] == "1.0\n"
    house.sh("swarm hadoop mapred streaming -input load.py -output out -mapper 'python3 map.py'")
    assert house.sh("cat out/part-*")[0].split() == ["1.0"]
    assert house.sh("swarm submit hidden.py")[0] == "1.0\n"


def test_an_editable_install_finds_its_version(house):
    about = {"url": house.work.as_uri(), "dir_info": {"editable": True}}
    house.write("site/lab-2.5.dist-info/direct_url.json", json.dumps(about))
    house.write("site/lab-2.5.dist-info/METADATA", "Metadata-Version: 2.1\nName: lab\nVersion: 2.5\n")
    house.write("site/lab-2.5.dist-info/RECORD", "lab.pth,,\n")
    house.write("src/lab/__init__.py", "from importlib import metadata\nVERSION = metadata.version('lab')")
    house.write("job.py", "import lab\nprint(lab.VERSION)")
    assert house.sh("PYTHONPATH=$PYTHONPATH:$PWD/site:$PWD/src swarm submit job.py")[0] == "2.5\n"


def test_dask_gets_what_it_needs_only_on_an_older_python(house):
    house.write("job.py", "import dask\nprint(dask.delayed(sum)([1.0] * 6).compute())")  # NumPy needs 3.12
    assert house.sh("swarm submit --tag node=n0 job.py", seconds=600)[0] == "6.0\n"


def test_own_modules_work_as_at_home(house):
    house.write("src/tariff/rates.txt", "19")
    house.write(
        "src/tariff/__init__.py",
        "import pathlib\nHERE = pathlib.Path(__file__).parent\n"
        "def rates():\n    return [path.read_text() for path in HERE.glob('*.txt')]",
    )
    house.write(
        "shapes.py",
        "import dataclasses\n@dataclasses.dataclass\nclass Box:\n    side: int\n"
        "def area(box):\n    return box.side ** 2",
    )
    job = """
        import pickle, tempfile, joblib, swarm, tariff
        from shapes import Box, area
        class Mine:
            pass
        def copied(box):
            function, again, mine = pickle.loads(pickle.dumps((area, box, Mine())))
            return function(again), again, type(mine) is Mine
        def cached():
            with tempfile.TemporaryDirectory() as folder:
                function = joblib.Memory(folder, verbose=0).cache(area)
                return function(Box(2)), function.check_call_in_cache(Box(2))
        def nested():
            with swarm.connect() as mesh:
                return mesh.submit(tariff.rates).result(), mesh.submit(cached).result()
        with swarm.connect() as mesh:
            for call in [(copied, Box(3)), (cached,), (tariff.rates,), (nested,)]:
                print(mesh.submit(*call).result())
    """
    house.write("job.py", job)
    expected = ["(9, Box(side=3), True)", "(4, True)", "['19']", "(['19'], (4, True))"]
    assert house.sh("PYTHONPATH=$PYTHONPATH:src python job.py")[0].splitlines() == expected


@pytest.mark.soak
def test_onnx_inference_with_a_model_file():
    copy = (
        "import shutil, onnxruntime.datasets as d; shutil.copy(d.get_example('sigmoid.onnx'), 'model.onnx')"
    )
    job = """
        import numpy, onnxruntime
        model = onnxruntime.InferenceSession("model.onnx")
        values = numpy.arange(60, dtype="float32").reshape(3, 4, 5) / 30
        print(model.run(None, {"x": values})[0].round(4).tolist())
    """
    with Household(laptop="3.14", packages=["onnxruntime"]) as house:  # it has no build for 3.15
        house.start()
        house.write("infer.py", job)
        expected = house.sh(f'python -c "{copy}"; python infer.py')[0]
        with house.boards_work():
            assert house.sh("swarm submit infer.py", seconds=600)[0] == expected
