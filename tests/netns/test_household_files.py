"""Files follow the command, from a laptop to boards that see nothing of its disk."""

from __future__ import annotations

import contextlib
import gzip
import json
import os
import re
import shutil
import sqlite3
from pathlib import Path

import cronsim

from tests.mesh_processes import wait_for
from tests.netns.household import needs_household
from tests.netns.household_cache import REPOSITORY

pytestmark = needs_household()


def test_the_pandas_script_of_the_quickstart_gives_the_laptops_answer(house):
    page = (REPOSITORY / "docs/quickstart.md").read_text()
    script = re.search(r"# revenue.py\n(.*?)```", page, re.DOTALL)[1]
    house.write("revenue.py", script)
    for month in range(12):
        house.write(f"sales/März {month}.csv", f"shop,amount\nnorth,{month}\nsouth,1\n")
    with house.boards_work():
        output, errors = house.sh("swarm submit revenue.py", seconds=600)
    assert output == house.sh("python revenue.py")[0] == "{'north': 66, 'south': 12}\n"
    assert "sending sales/*.csv" in errors


def test_a_script_and_its_tasks_find_the_files_as_they_are_on_the_laptop(house):
    for name in ("sales/1.csv", "sales/2.csv", "jobs/rate", "log", "out/old", ".key"):
        house.write(name, "3")
    script = """
        import glob, os, pathlib, shutil, swarm
        def read(path):
            os.mkdir("scratch")
            with open("log", "a") as log:
                log.write("task")
            return int(open(path).read()) + len(open("log").read())
        with swarm.connect() as mesh:
            total = sum(mesh.get(mesh.map(read, glob.glob("sales/*.csv") * 5)))
        os.mkdir("out")
        shutil.move("sales", "out")
        with open("log", "a") as log:
            log.write("script")
        print(total, (pathlib.Path(__file__).parent / "rate").read_text(), os.path.exists(".key"))
    """
    house.write("jobs/sum.py", script)
    output, errors = house.sh("swarm submit --save got --tree jobs/sum.py")
    assert output == "80 3 True\n"
    assert all(part in errors for part in ("sending jobs/rate, log, sales", "--with .key"))
    assert house.sh("cat log got/log got/out/sales/1.csv")[0] == f"33{'task' * 10}script3"
    assert house.sh("swarm submit --no-stdin --command -- sh -c 'cat sales/*.csv'")[0] == "33"


def test_files_keep_their_times_and_one_that_stayed_here_is_not_replaced(house):
    for name in ("in", "total", ".history"):
        os.utime(house.write(name, "old"), ns=(0, 10**18 + 1))
    script = """
        import os
        open("total", "r+").write(str(os.stat("in").st_mtime_ns))
        open(".history", "a").write("new")
    """
    house.write("job.py", script)
    house.sh("swarm submit --save . --tree job.py")
    assert house.sh("cat total .history*")[0] == f"{10**18 + 1}oldnew"
    house.sh("swarm submit --with .history --save . --tree job.py")
    assert house.sh("cat .history*")[0] == "oldnewnew"


def test_as_file_sends_a_path(house):
    house.write("data/a", "").with_name("b.csv.gz").write_bytes(gzip.compress(b"rows"))
    script = """
        import gzip, os, pathlib, swarm
        def look(file, folder):
            return file.suffixes, gzip.open(file).read(), len(os.listdir(folder)), type(open) is type(len)
        with swarm.connect(workspace=False) as mesh:
            files = [swarm.as_file(pathlib.Path(name)) for name in ("data/b.csv.gz", "data")]
            print(*mesh.submit(look, *files).result())
            print(mesh.submit(open, "data/a").exception())
        swarm.as_file("data/a")
    """
    house.write("a.py", script)
    output, errors = house.sh("python a.py")
    assert output.startswith("['.csv', '.gz'] b'rows' 2 True\n")
    assert "as_file(Path('data/a'))" in output
    assert "Path('data/a')" in errors


def test_a_spark_program_uses_the_files_beside_it(house):
    house.write("words.txt", "the\noak\n")
    house.write("stop.txt", "the")
    house.write("x", "X")
    house.write("large.bin", "0" * 1_500_000)
    house.write("endings.py", "PLURAL = 's'")
    house.write("loud.sh", "tr a-z A-Z")
    script = """
        import sys
        from pyspark import SparkContext, SparkFiles
        def plural(word):
            import endings
            return word + endings.PLURAL
        def note(word):
            with open("noted.txt", "a") as file:
                file.write(word)
        sc = SparkContext("local[2]")
        sc.addFile("loud.sh")
        large = "large.bin"
        assert sc.textFile("words.txt").map(lambda word: (word, 1)).reduceByKey(max).count() == 2
        assert sc.parallelize([large], 1).map(lambda name: len(open(name).read())).sum() == 1_500_000
        words = sc.textFile("words.txt").filter(lambda word: word not in open("stop.txt").read()).map(plural)
        words.foreach(note)
        words.pipe("sh " + SparkFiles.get("loud.sh")).foreach(note)
        print(open("noted.txt").read())
        print(words.map(lambda _: open(chr(120)).read()).collect())
    """
    house.write("job.py", script)
    with house.boards_work():
        output, errors = house.sh("swarm spark-submit job.py")
    assert output == "oaksOAKS\n['X']\n", errors
    assert "large.bin" not in errors


def test_hadoop_programs_read_and_write_beside_their_scripts(house):
    house.write("words", "the\noak\n")
    house.write("lists/stop", "the\n")
    house.write("state", "elm\n")
    house.write(
        "map.py", "import sys\nsys.stdout.writelines(set(sys.stdin) - set(open('LISTS/STOP'.lower())))"
    )
    programs = """-mapper 'python3 map.py' -reducer "tee -a $PWD/state" """
    house.sh(f"swarm hadoop mapred streaming -input words -output out {programs}")
    assert house.sh("cat out/part-00000 state")[0].split() == ["oak", "elm", "oak"]


def test_services_and_schedules_run_the_laptops_script(house):
    shutil.copytree(Path(cronsim.__file__).parent, house.work / "lib/cronsim")  # quicker than pip
    house.write("greeting", "hello")
    house.write("app.py", "import shutil, sys, time\nshutil.copy('greeting', sys.argv[1])\ntime.sleep(600)")

    def copies(name):
        return [path.read_text() for board in house for path in board.node.home.root.glob(f"*/*/{name}")]

    house.sh("PYTHONPATH=$PYTHONPATH:lib swarm cron add timed '* * * * * *' -- python3 app.py by-cron")
    try:
        house.sh("swarm service run app --each -- python3 app.py by-service")
        wait_for(lambda: copies("by-service") + copies("by-cron") == ["hello"] * 3, 60.0, "three runs")
        house.write("greeting", "later")
        house.sh("cd /; swarm service refresh app")
        house.sh("PYTHONPATH=$PYTHONPATH:$PWD/lib swarm cron refresh timed")
        wait_for(lambda: copies("by-service") + copies("by-cron") == ["later"] * 3, 60.0, "new snapshots")
        house.write("app.py", "")
        assert "'app.py'" in house.sh("swarm service run other -- python3 app.py", code=2)[1]
    finally:
        house.sh("swarm cron remove timed; swarm service stop app")


def test_tasks_find_the_laptops_files_however_they_look(house):
    for name in ("a", "b", "c", "d", "e", "f", "g"):
        house.write(f"{name}/1.csv", "1")
    script = """
        import glob, os, pathlib, sys, swarm
        HERE = pathlib.Path(__file__).resolve().parent
        def read(name):
            try:
                return len(open(name).read())
            except Exception:
                return 0
        def own():
            open("part.tmp", "w").close()
            return len(glob.glob("*.tmp") + glob.glob("*.none") + list(pathlib.Path().glob("none/*")))
        def call(function):
            return function()
        with swarm.connect(environment={"working_dir": "."} if sys.argv[1:] else None) as mesh:
            found = [
                mesh.submit(lambda name: int(os.path.exists(name)), "a/1.csv"),
                mesh.submit(call, lambda: len(glob.glob(f"{chr(98)}/*.csv"))),
                mesh.submit(lambda: len(list(pathlib.Path("c").rglob("*.csv")))),
                mesh.submit(lambda: sum(len(files) for _, _, files in os.walk("d"))),
                *mesh.map(read, ["e/1.csv"] + [f"e/no{n}" for n in range(50)]),
                mesh.submit(lambda: len(glob.glob("*.csv", root_dir="f"))),
                mesh.submit(own),
            ]
            print(sum(mesh.get(found)))
            mesh.submit(lambda: list((HERE / "g").glob("*"))).result()
    """
    house.write("a.py", script)
    assert [house.sh(line)[0] for line in ("python a.py sent", "python a.py")] == ["7\n", "7\n"]


def test_files_that_a_list_names_are_sent(house):
    house.write("list.csv", "path,label\nshots/a b.jpg,cat\nshots/gone.jpg,dog\n")
    house.write("shots/a b.jpg", "")
    house.write(
        "a.py", "import csv, os\nprint([os.path.exists(r['path']) for r in csv.DictReader(open('list.csv'))])"
    )
    assert house.sh("swarm submit a.py")[0] == "[True, False]\n"


def test_make_and_a_database_find_files_that_no_command_names(house):
    house.write("Makefile", "all.txt: $(wildcard parts/*)\n\tcat $^ > $@\n")
    for name in "ab":
        house.write(f"parts/{name}", name)
    with contextlib.closing(sqlite3.connect(house.work / "index.db")) as database:
        database.executescript("CREATE TABLE files (name); INSERT INTO files VALUES ('parts/b')")
    script = """
        import sqlite3
        for (name,) in sqlite3.connect("index.db").execute("SELECT name FROM files"):
            print(open(name).read())
    """
    house.write("read.py", script)
    with house.boards_work():
        assert house.sh("swarm submit read.py")[0] == "b\n"
        house.sh("swarm submit --command -- make")
    assert house.sh("cat all.txt")[0] == "ab"


def test_a_flask_service_has_its_templates(house):
    house.add_packages("flask")
    house.write("pyproject.toml", "")
    house.write("templates/index.html", "<p>{{ 6 * 7 }}</p>")
    script = """
        import os, flask
        app = flask.Flask(__name__)
        app.get("/")(lambda: flask.render_template("index.html"))
        app.run("0.0.0.0", int(os.environ["PORT"]))
    """
    house.write("site_app.py", script)
    house.write(
        "get.py", "import sys, urllib.request\nprint(urllib.request.urlopen(sys.argv[1]).read().decode())"
    )
    assert "refresh web" in house.sh("swarm service run web --port 0 -- python3 site_app.py")[1]

    def page():
        (row,) = json.loads(house.sh("swarm service ps --json")[0])
        return row["address"] and house.sh(f"no_proxy='*' python get.py http://{row['address']}/ || true")[0]

    try:
        assert wait_for(page, 90.0, "an answer") == "<p>42</p>\n"
    finally:
        house.sh("swarm service stop web")
