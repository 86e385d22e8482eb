"""Workflows and graphs of commands in the workspace, on nodes that cannot see the project's folder."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import networkx
import pytest

import swarm
from swarm.errors import GraphError
from tests.apart import mesh_apart
from tests.mesh_processes import Host, agreed_leader, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

UNTRACED = "--env=SWARM_WATCH_OPENS=0"


@pytest.fixture(scope="module")
def top(tmp_path_factory):
    with mesh_apart(folder := tmp_path_factory.mktemp("projects")):
        yield folder


@pytest.fixture(autouse=True)
def _project(top, tmp_path, monkeypatch):
    (top / tmp_path.name / "data").mkdir(parents=True)
    monkeypatch.chdir(top / tmp_path.name)
    for name in ("a", "b c", "d"):
        Path(f"data/{name}.txt").write_text(f"{name}\n")


def run(*words, code=0):
    command = [sys.executable, "-m", "swarm", *words]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout) if "--json" in words else done


def step(name, line, *needs, **more):
    return {"id": name, "command": line, "needs": needs, **more}


def flow(*steps):
    Path("flow.json").write_text(json.dumps({"tasks": steps}))
    return "flow.json"


def text(name):
    return Path(name).read_text()


def files(folder):
    return {
        str(one.relative_to(folder)): (one.lstat().st_mode, one.is_file() and one.read_bytes())
        for one in Path(folder).rglob("*")
    }


@pytest.mark.gate
def test_a_chain_leaves_the_output_and_files_of_its_lines_in_a_shell(tmp_path):
    lines = [
        "mkdir -p work/deep empty; cp data/*.txt work/deep; ln -s deep/a.txt work/link; seq 40000 > large",
        "cat work/link; echo more >> data/a.txt; echo one > log; rm data/d.txt; chmod 755 large",
        *[f"echo {n} >> log" for n in range(36)],
        "chmod 700 data; chmod 750 empty",
        "stat -c %a data empty",
        "mv work/deep kept; rm -r work; ls data kept; cat data/a.txt; ln -s log last; sed -i 1d large",
        "echo file > work; test -e data/d.txt || cksum log large; rm data/b*; mkdir 'data/b c.txt'",
    ]
    run_as_chain(lines, tmp_path)


def run_as_chain(lines, copy):
    flow(*[step(at, line, *[at - 1] * (at > 0)) for at, line in enumerate(lines)])
    subprocess.run(["cp", "-a", ".", copy], check=True)
    local = subprocess.check_output(["sh", "-ec", "\n".join(lines)], cwd=copy, text=True)
    assert run("submit", "--workspace", "flow.json").stdout == local
    assert files(".") == files(copy)


def test_a_folder_keeps_its_date_until_a_name_comes_or_goes(tmp_path):
    os.utime("data", (10**9, 10**9))
    look = "find . -mindepth 1 -type d -mtime +9 -printf '%p %TF\\n' | sort; echo"
    lines = [
        "for to in kept edited grown shrunk anew; do cp -a data $to; done; mkdir late",
        look,
        "echo >> edited/a.txt; echo > grown/new; rm shrunk/a.txt; touch -d 2002-02-02 late; echo > data/new",
        "rm -r anew; chmod 700 kept",
        f"mkdir anew; {look}",
        look,
    ]
    run_as_chain(lines, tmp_path)


def test_a_saved_folder_has_the_date_that_was_set():
    os.utime("data", (10**9, 10**9))
    copy = "for to in kept grown gone; do cp -a data $to; done"
    run("submit", "--workspace", flow(step("a", copy), step("b", "echo > grown/new; rm -r gone", "a")))
    run("map", "--workspace", "--range=1", "--", "sh", "-c", "cp -a data mapped")
    dated = {one.name for one in Path().iterdir() if one.stat().st_mtime == 10**9}
    assert (dated, Path("gone").exists()) == ({"data", "kept", "mapped"}, False)


def test_hard_links_stay_one_file_between_steps(tmp_path):
    lines = [
        "echo 1 > a; ln a b; ln data/d.txt d",
        "echo 2 >> a; echo 3 >> data/d.txt",
        "cat b d; ln b c; mv d e",
        "sed -i s/1/4/ a; echo 5 > e",
        "echo 6 >> c; ln a f",
        "echo 7 >> f",
        "cat a b c e f data/d.txt",
    ]
    run_as_chain(lines, tmp_path)


def test_an_update_takes_a_new_time_for_a_change():
    os.utime("data/a.txt", (10**9, 10**9))
    flow(
        step("copy", "cp -p data/a.txt copy"),
        step("date", "date -r copy +%Y", "copy"),
        step("other", "cat data/d.txt > other"),
        step("stamp", "touch data/d.txt", "other"),
    )
    job = run("submit", "--workspace", "--json", "flow.json")["job"]
    os.utime("data/a.txt", (11 * 10**8, 11 * 10**8))
    second = run("retry", "--update", "--json", job)
    assert second["ran"] == ["copy", "date"]  # the time that the job itself has given d.txt does not count
    assert run("retry", "--update", second["job"]).stdout == "2004\n"


def test_a_detached_graph_fans_out_over_new_files_and_is_saved_once(tmp_path):
    flow(
        step("split", "mkdir parts; cat data/* | split -l 1 - parts/"),
        step("code", "tr a-z A-Z < {} > {}.up; echo {/} >> log; echo {#}", "split", for_files="parts/*"),
        step("join", "cat parts/*.up - > all", stdin="task:code"),
        step(
            "sweep", "echo {rate} > {name}", for_each=[{"name": "x y", "rate": 0.5}, {"name": "z", "rate": 2}]
        ),
    )
    job = run("submit", "--workspace", "--detach", "--json", "flow.json")["job"]
    run("attach", job)
    run("results", job, "--save", ".", "--tree")
    assert list(map(text, ["all", "log", "x y"])) == ["A\nB C\nD\n1\n2\n3\n", "aa\nab\nac\n", "0.5\n"]
    assert {*map(str, Path().iterdir())} == {"all", "data", "flow.json", "log", "parts", "x y", "z"}
    run("results", job, "split", "--save", tmp_path)
    assert text(tmp_path / "parts/ab") == "b c\n"


def test_an_update_runs_only_what_has_read_a_change():
    Path("tools.py").write_text(
        "def total():\n    print('adding')\n    open('size', 'w').write(str(len(open('all').read())))\n"
    )
    Path(".swarmignore").write_text("out/\n")
    steps = [
        step("clean", "rm -f fresh"),
        step("copy", "mkdir -p out; cp {} out; echo {#} >> log", for_files="data/*.txt"),
        step("up", "tr a-z A-Z < {} | tee -a fresh > {.}.up", "copy", "clean", for_files="out/*.txt"),
        {"id": "total", "call": "tools:total", "needs": ["join"]},
    ]
    first = run("submit", "--workspace", "--json", flow(*steps, step("join", "exit 3", "up")), code=1)
    assert (first["missing_edges"], text("out/a.up")) == ([], "A\n")
    flow(*steps, step("join", "cat out/*.up > all", "up"))
    second = run("retry", "--update", "--json", first["job"])
    assert second["ran"] == ["join", "total"]
    Path("data/d.txt").write_text("new\n")
    third = run("retry", "--update", "--json", second["job"])
    assert third["ran"] == ["copy[data/d.txt]", "up[out/d.txt]", "join", "total"]
    before = Path("size").stat().st_mtime_ns
    assert run("retry", "--update", third["job"]).stdout == "adding\n"
    assert Path("size").stat().st_mtime_ns == before
    assert list(map(text, ["all", "fresh", "log", "size"])) == [*["A\nB C\nNEW\n"] * 2, "1\n2\n3\n", "10"]


def test_an_edited_step_does_not_append_twice():
    job = run("submit", "--workspace", "--json", flow(step("row", "echo old >> rows")))["job"]
    flow(step("row", "echo new >> rows"))
    job = run("retry", "--update", "--json", job)["job"]
    assert text("rows") == "new\n"
    Path("rows").write_text("new\nmine\n")
    assert "'rows'" in run("retry", "--update", job, code=1).stderr
    assert text("rows") == "new\nmine\n"


def test_an_update_that_is_refused_leaves_the_appends_in_place():
    Path("rows").write_text("head\n")
    row = step("row", "echo 1 >> rows")
    job = run("submit", "--json", flow(row))["job"]
    flow(row, step("none", "echo {}", for_files="dta/*"))
    run("retry", "--update", job, code=2)
    assert text("rows") == "head\n1\n"


def test_an_update_reuses_a_step_that_has_replaced_its_input_or_stops():
    edit = step("edit", "sed -i s/^/x/ data/a.txt")
    job = run("submit", "--json", flow(edit, step("show", "exit 1", "edit")), code=1)["job"]
    flow(edit, step("show", "cat data/a.txt", "edit"))
    second = run("retry", "--update", "--json", job)
    assert (second["ran"], text("data/a.txt")) == (["show"], "xa\n")
    flow(step("edit", "sed -i s/^/y/ data/a.txt"))
    assert "'data/a.txt'" in run("retry", "--update", second["job"], code=1).stderr
    assert text("data/a.txt") == "xa\n"


def test_a_dry_run_of_a_workflow_names_what_would_run_and_changes_nothing():
    flow(
        step("count", "wc -c < {} > {/.}.n", for_files="data/*.txt"),
        step("join", "cat a.n d.n > all", "count"),
    )
    run("submit", "flow.json")
    Path("data/0.txt").write_text("first\n")
    Path("data/d.txt").write_text("longer\n")
    before = files(".")
    plan = run("submit", "--reuse", "--dry-run", "flow.json").stdout
    listed = {line.strip() for line in plan.splitlines() if line.startswith("  ")}
    assert (listed, files(".")) == ({"count[data/0.txt]", "count[data/d.txt]", "join"}, before)
    assert set(run("submit", "--reuse", "--json", "flow.json")["ran"]) == listed
    assert text("all") == "2\n7\n"
    assert run("submit", "--rerun=count", "--json", "flow.json")["reused"] == 1


def test_a_step_that_has_read_a_large_file_is_reused():
    Path("large").write_bytes(os.urandom(3_000_000))
    flow(step("copy", "gzip -1 < large > large.gz"), step("sum", "cksum large.gz", "copy"))
    first = run("submit", "flow.json").stdout
    assert run("submit", "--reuse", "--json", "flow.json")["ran"] == []
    Path("large").write_bytes(os.urandom(3_000_000))
    assert run("submit", "--reuse", "flow.json").stdout != first


def test_a_command_changes_no_default_of_its_graph(tmp_path, capsys):
    graph = networkx.DiGraph([("first", "last")])
    graph.add_node("first", task=lambda: Path("first").write_text("1"))
    graph.add_node("last", command=f"until [ -e {tmp_path}/go ]; do sleep 0.1; done; cp first last")
    with swarm.connect(workspace=True) as mesh:
        job = mesh.run_graph(graph, keep=["first"], reuse=True)
        job.futures["first"].result()
        assert (text("first"), Path("last").exists()) == ("1", False)
        (tmp_path / "go").touch()
        job.results()
        mesh.run_graph(graph, keep=["first"], dry_run=True)
        assert "first" not in capsys.readouterr().out
        graph.add_node("last", command="sleep 600")
        graph.add_node("broken", command="exit 3")
        with pytest.raises(swarm.TaskError, match="broken"):
            mesh.run_graph(graph).results()


def test_a_later_step_reads_a_file_whose_appends_are_all_saved():
    steps = flow(
        step("a", "cat {} >> all.log", for_files="data/*.txt"), step("b", "wc -c < all.log", needs=["a"])
    )
    job = run("submit", "--json", steps)["job"]
    flow(step("a", "cat {} >> all.log", for_files="data/*.txt"), step("b", "cat all.log", needs=["a"]))
    assert run("retry", "--update", job).stdout == text("all.log") == "a\nb c\nd\n"


def test_a_program_that_asks_for_reuse_appends_and_consumes_as_a_script_does():
    graph = networkx.DiGraph()
    with swarm.connect(workspace=True) as mesh:
        for line in ("echo 1 >> log", "echo 1 >> log", "sed -i s/^/2/ log", "sed -i s/^/2/ log", "true"):
            graph.add_node("a", command=line)
            mesh.run_graph(graph, reuse=True).results()
    assert text("log") == "221\n221\n"


def test_a_module_that_was_edited_and_not_reloaded_runs_as_it_is_loaded():
    Path("helper.py").write_text("def version(): return 'loaded'")
    script = """
import pathlib, swarm, helper
pathlib.Path("helper.py").write_text("def version(): return 'on the disk'")
with swarm.connect(workspace=True) as mesh:
    print(mesh.submit(lambda: helper.version()).result())
"""
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "loaded\n"


def test_a_plain_retry_goes_on_from_the_saved_files(tmp_path):
    flow(
        step("one", "seq 40000 > all; echo one >> log"),
        step("two", f"mkdir {tmp_path}/tried && exit 1; sed -i 3q all; echo two >> log", "one"),
    )
    run("retry", run("submit", "--workspace", "--json", "flow.json", code=1)["job"])
    assert (text("all"), text("log")) == ("1\n2\n3\n", "one\ntwo\n")


def test_each_kind_of_missing_edge_is_named_and_nothing_is_saved():
    pairs = {
        "late": ("cat late", "sleep 0.5; echo > late"),
        "data/a.txt": ("cat data/a.txt", "echo >> data/a.txt"),
        "data/d.txt": ("test -e data/d.txt", "rm data/d.txt"),
        "data/new.csv": ("for f in data/*.csv; do :; done", "echo > data/new.csv"),
        "py/a": ("mkdir -p py; python3 look.py os.listdir py", "mkdir -p py; echo > py/a"),
        "data/a.tsv": ("python3 look.py glob.glob 'data/*.tsv'", "echo > data/a.tsv"),
        "sh/a": ("mkdir -p sh; echo sh/*.x $(printf 'sh/\\52')", "mkdir -p sh; echo > sh/a"),
        "data/a.var": ("P='*.var' sh look.sh", "echo > data/a.var"),
        "both": ("echo 1 > both", "echo 2 > both"),
        "out/x": ("mkdir -p out; ls out", "mkdir -p out; echo > out/x"),
    }
    harmless = (
        "mkdir -p same .cache; echo > same/a; echo {} >> log; echo {} > .cache/a; cat data/b*.txt > data/{}.n"
    )
    steps = [step(f"{name} {at}", line) for name, pair in pairs.items() for at, line in enumerate(pair)]
    Path("look.sh").write_text("cd data  # it's here\necho *.x $P\n")
    Path("look.py").write_text(
        "import glob, os, pathlib, sys\n[*pathlib.Path().glob('*.x')]\neval(sys.argv[1])(sys.argv[2])"
    )
    flow(*steps, step("harmless", harmless, for_each=[1, 2]), step("user", "cat both", "both 0", "both 1"))
    before = files(".")
    report = run("submit", "--workspace", "--json", "flow.json", code=1)
    assert report["missing_edges"] == [{"steps": [f"{one} 0", f"{one} 1"], "file": one} for one in pairs]
    assert files(".") == before


def test_commands_that_each_write_and_read_a_scratch_file_work_also_a_second_time():
    flow(
        step("items", "echo {} > tmp.txt; cat tmp.txt", for_each=[1, 2]),
        step("other", "echo 3 > tmp.txt; cat tmp.txt > other.txt"),
        step("last", "echo 4 > tmp.txt; cat other.txt tmp.txt", "other"),
    )
    for _ in range(2):
        assert sorted(run("submit", "--workspace", "flow.json").stdout.split()) == ["1", "2", "3", "4"]


@pytest.mark.parametrize(
    "making",
    [
        "rm -f tmp; cp {} tmp",
        "rm -f tmp; cat {} >> tmp",
        "rm -f tmp; touch tmp; cat {} 1<> tmp",
        "install {} tmp",
        "tar -cf - --transform 's/.*/tmp/' {} | tar -xf -",
        "rm -f tmp; ln {} tmp",
        "rm -f tmp; ln -s {} tmp",
        "ln -sf {} tmp",
    ],
)
@pytest.mark.parametrize("is_map", [False, True], ids=["graph", "map"])
def test_a_scratch_file_that_is_removed_and_made_anew_is_the_task_s_own(making, is_map):
    line, inputs = f"{making}; cat tmp", ["data/a.txt", "data/d.txt"]
    words = ["submit", flow(step("items", line, for_each=inputs))]
    if is_map:
        words = ["map", *inputs, "--", "sh", "-c", line.replace("{}", "$1"), "sh", "{}"]
    for _ in range(2):
        assert sorted(run(*words).stdout.split()) == ["a", "d"]


def test_a_file_that_is_read_before_it_is_made_anew_is_no_scratch_file():
    Path("tmp").write_text("old")
    flow(step("items", "cat tmp; rm tmp; cp {} tmp; cat tmp", for_each=["data/a.txt", "data/d.txt"]))
    assert [edge["file"] for edge in run("submit", "--json", "flow.json", code=1)["missing_edges"]] == ["tmp"]


THROUGH_LINKS = {
    "removed": "ln -s data/a.txt tmp; cat tmp; rm tmp",
    "renamed": "ln -s data/a.txt new; mv new tmp; cat tmp",
    "replaced": "ln -s data/a.txt tmp; cat tmp; ln -sf data/d.txt tmp",
    "folder": "ln -s data tmp; cat tmp/a.txt; rm tmp",
    "temporary": 'at=$(mktemp -d); ln -s "$PWD/data/a.txt" "$at/in"; cat "$at/in"; rm -r "$at"',
    "inherited": "cat given; rm given",
    "hard": "ln data/a.txt tmp; cat tmp; rm tmp",
}


def flow_through_link(kind, *others):
    Path("reader").write_text(THROUGH_LINKS[kind])
    return flow(step("link", "ln -s data/a.txt given"), step("read", "sh reader > copy", "link"), *others)


@pytest.mark.parametrize("kind", THROUGH_LINKS)
def test_a_step_runs_again_if_a_file_has_changed_that_it_read_through_a_link(kind):
    run("submit", flow_through_link(kind))
    for name in ("tmp", "given"):
        Path(name).unlink(missing_ok=True)
    Path("data/a.txt").write_text("edited\n")
    run("submit", "--reuse", "flow.json")
    assert text("copy") == "edited\n"


@pytest.mark.parametrize("kind", ["removed", "folder", "temporary"])
def test_a_map_runs_again_if_a_file_has_changed_that_it_read_through_a_link(kind):
    Path("reader").write_text(THROUGH_LINKS[kind])
    for content in ("first\n", "edited\n"):
        Path("data/a.txt").write_text(content)
        assert run("map", "--reuse", "data/d.txt", "--", "sh", "reader", "{}").stdout == content


@pytest.mark.parametrize("kind", THROUGH_LINKS)
def test_a_link_hides_no_missing_edge(kind):
    flow_through_link(kind, step("write", "echo new > data/a.txt"))
    report = run("submit", "--json", "flow.json", code=1)
    assert report["missing_edges"] == [{"steps": ["read", "write"], "file": "data/a.txt"}]


@pytest.mark.gate
def test_files_that_steps_pass_outside_the_workspace_fail_the_job(tmp_path):
    flow(
        step("write", f"echo > {tmp_path}/passed; echo > {tmp_path}/scratch"),
        step("read", f"cat {tmp_path}/passed | wc -c", "write"),
        step("harmless", f"echo > {tmp_path}/scratch; cat {tmp_path}/scratch", "write"),
    )
    report = run("submit", "--workspace", "--json", "flow.json", code=1)
    assert report["missing_edges"] == [{"steps": ["read", "write"], "file": f"{tmp_path}/passed"}]
    assert run("attach", report["job"], code=1).stderr.count("--unchecked") == 1
    assert run("submit", "--workspace", "--unchecked", "flow.json").stdout == "1\n\n"
    flow(
        step("write", "mkdir ../beside; echo > ../beside/a"),
        {"id": "call", "call": "shutil:copy", "args": ["data/a.txt", "../copy"]},
    )
    assert run("submit", "--workspace", "--json", "flow.json", code=1)["tasks"]["done"] == 0


def test_a_function_that_writes_beside_the_workspace_fails():
    graph = networkx.DiGraph()
    graph.add_node("copy", task=swarm.task(shutil.copy, "data/a.txt", "../copy"))
    with swarm.connect() as mesh:
        with pytest.raises(swarm.TaskFailed, match=r"'\.\./copy' outside the workspace"):
            mesh.run_graph(graph).result()
        with pytest.raises(swarm.TaskFailed, match=r"'\.\./copy' outside the workspace"):
            mesh.submit(shutil.copy, "data/a.txt", "../copy").result()
        assert mesh.submit(shutil.copy, "data/a.txt", "copy").result() == "copy"


def test_a_networkx_graph_fails_for_a_misspelled_fan_out_or_an_ignored_missing_program(top, monkeypatch):
    (top / "only-here").symlink_to("/bin/true")
    monkeypatch.setenv("PATH", str(top), prepend=":")
    graph = networkx.DiGraph()
    graph.add_node("s", command="only-here 2>/dev/null | wc -c", for_file="data/*")
    with swarm.connect(workspace=True) as mesh:
        with pytest.raises(GraphError, match="for_files"):
            mesh.run_graph(graph)
        del graph.nodes["s"]["for_file"]
        for reuse in (False, True, True):
            with pytest.raises(swarm.TaskError, match="only-here"):
                mesh.run_graph(graph, reuse=reuse).results()


def test_a_fan_out_matches_what_a_shell_does():
    Path("data/sub").mkdir()
    Path("data/link").symlink_to("sub")
    patterns = ["data/*/", "data/[^ab]*.txt", "**/*.x"]
    for name in ("a.x", "B.x", "data/sub/c.x"):
        Path(name).touch()
    flow(
        step("here", "echo {/}", for_files=patterns),
        step("there", "echo {/}", "here", for_files=patterns),
    )
    assert run("submit", "--workspace", "flow.json").stdout == "link\nsub\nd.txt\nB.x\na.x\nc.x\n" * 2


def test_a_fan_out_takes_its_files_along_with_their_modes_times_and_links(tmp_path):
    sizes = {"large": 2_000_000, "medium": 200_000, "small": 20_000, "tiny": 5, "empty": 0}
    for name, size in sizes.items():
        Path(f"data/{name}.bin").write_bytes(os.urandom(size))
    os.link("data/large.bin", "data/twin.bin")
    Path("data/medium.bin").chmod(0o555)
    line = "stat -c '%a %h %Y' {}; cksum {}"
    names = sorted(Path().glob("data/*.bin"))
    expected = "".join([subprocess.getoutput(line.replace("{}", str(name))) + "\n" for name in names])
    wait = f"mkdir -p {tmp_path}/begun; until [ -d {tmp_path}/go ]; do sleep 0.1; done"
    flow(step("sum", f"{wait}; {line}", for_files="data/*.bin"))
    command = [sys.executable, "-m", "swarm", "submit", "--workspace", "--unchecked", "flow.json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        wait_for((tmp_path / "begun").exists, 120.0)
        [name.unlink() for name in names]
        (tmp_path / "go").mkdir()
        output, errors = process.communicate()
    assert (process.returncode, output) == (0, expected), errors


def test_a_fan_out_sends_no_private_key():
    Path("data/id.txt").write_text("-----BEGIN OPENSSH PRIVATE KEY-----\n" + "A" * 70 + "\n")
    done = run("submit", "--workspace", flow(step("s", "cat {}", for_files="data/i*")), code=1)
    assert "AAAA" not in done.stdout


def test_a_networkx_graph_passes_files_between_commands_and_functions():
    graph = networkx.DiGraph([("count", "add"), ("add", "show")])
    graph.add_node("count", command="wc -c < {} | tee {.}.n", for_files="data/*.txt")
    graph.add_node("add", task=lambda out: Path("sum").write_bytes(out + Path("data/a.n").read_bytes()))
    inner = swarm.program("echo in > inner; echo out", shell=True)
    graph.add_node("show", task=swarm.program(["sort", "-o", "all", "sum", "inner", inner], outputs=["all"]))
    with swarm.connect(workspace=True) as mesh:
        assert mesh.run_graph(graph).futures["show"]["all"].result() == b"2\n2\n2\n4\nin\nout\n"
        mesh.submit(swarm.program(["cp", "all", "copy"])).result()
        assert text("copy") == "2\n2\n2\n4\nin\nout\n"
        graph.add_node("early", command="echo > sum")
        with pytest.raises(swarm.TaskError) as raised:
            mesh.run_graph(graph).results()
        assert raised.value.failure_code == "missing_edge"


@pytest.mark.parametrize(
    ("more", "named"),
    [
        ({"needs": ["s"]}, "cycle"),
        ({"needs": ["typo"]}, "'typo'"),
        ({"for_files": "dta/*"}, "'dta/*'"),
        ({"for_each": "data/*"}, "for_files"),
        ({"for_each": [[1, 2], [3]]}, "[3]"),
        ({"for_each": [{"rate": 1}], "command": "echo {rat}"}, "'rat'"),
        ({"for_each": [1], "command": "date"}, "placeholder"),
    ],
)
def test_a_faulty_graph_is_refused_in_one_line(more, named):
    with swarm.connect(workspace=True) as mesh, pytest.raises(GraphError) as raised:
        mesh.run_graph({"tasks": [step("s", "echo {}") | more]})
    assert named in str(raised.value).partition("\n")[0]


def test_unordered_steps_that_are_not_traced_need_unchecked():
    flow(step("make", "echo {} > {}.n", for_each=[1, 2]), step("join", "cat *.n", "make"))
    words = ("submit", "--workspace", "--env=SWARM_WATCH_OPENS=0", "flow.json")
    assert "--unchecked" in run(*words, code=1).stderr
    assert run(*words, "--unchecked").stdout == "1\n2\n"


def test_run_graph_raises_for_unordered_steps_that_are_not_traced():
    graph = {"tasks": [step("make", "echo {} > {}.n", for_each=[1, 2]), step("join", "cat *.n", "make")]}
    with (
        swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh,
        pytest.raises(GraphError, match="--unchecked"),
    ):
        mesh.run_graph(graph).results()


def test_steps_that_are_not_traced_may_have_declared_outputs():
    steps = [step(name, f"echo {name} > out", outputs=["out"]) for name in "ab"]
    with swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh:
        assert mesh.run_graph({"tasks": steps}).results().keys() == {"a", "b"}


@pytest.mark.parametrize("trouble", ["none", "damage", "loss"])
def test_a_node_fetches_only_the_files_that_its_steps_open(tmp_path, trouble):
    wait = f"touch {tmp_path}/begun; until [ -e {tmp_path}/go ]; do sleep 0.1; done"
    make = "mkdir parts; seq 3000000 | split -l 400000 - parts/; cp $(which cksum) ."
    use = {"for_files": "parts/a[ab]", "tags": ["reader"]}
    flow(
        step("split", make, tags=["maker"]),
        step("sum", f"{wait}; cksum {{}} parts/ah", "split", **use),
        step("own", ["./cksum", "{}"], "split", **use),
    )
    line = f"{make}; cksum parts/aa parts/ah parts/ab parts/ah parts/a[ab]"
    local = subprocess.check_output(["sh", "-ec", line], cwd=tmp_path, text=True)
    with contextlib.closing(Host()) as host:
        options = ("--cores=2", "--listen", "127.0.0.1", "--no-multicast", "--tag")
        reader, maker = host.node("a", *options, "reader"), host.node("b", *options, "maker")
        maker.join(invitation := reader.join("--new")["invitation"])
        home = f"--home={reader.home.root}"
        job = run("submit", "--workspace", "--detach", "--json", home, "flow.json")["job"]
        wait_for((tmp_path / "begun").exists, 120.0)
        # The step can begin before any of its files has arrived.
        (copy,) = wait_for(lambda: list(reader.home.store.parent.glob("*/files-*/layer")), 120.0)
        if trouble == "damage":
            with copy.open("r+b") as file:
                file.write(b"\1" * copy.stat().st_size)
        elif trouble == "loss":
            host.node("c", *options, "maker").join(invitation)
            maker.kill()
        (tmp_path / "go").touch()
        assert run("attach", home, job).stdout == local
        if trouble == "none":
            assert 7e6 < copy.stat().st_blocks * 512 < 9e6 < copy.stat().st_size / 2


def test_a_node_that_sees_the_folder_takes_no_file_that_has_changed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("1.bin", "2.bin"):
        Path(name).write_bytes(bytes(1_000_000))
    signals = tmp_path.with_name(f"{tmp_path.name}-signals")
    wait = f"mkdir {signals}; until [ -d {signals}/go ]; do sleep 0.1; done"
    flow(step("a", f"cat $((1)).bin | wc -c; {wait}"), step("b", "cksum $((2)).bin", "a"))
    command = [sys.executable, "-m", "swarm", "submit", "--workspace", "flow.json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        wait_for(signals.exists, 120.0)
        Path("2.bin").write_bytes(b"x" * 1_000_000)
        (signals / "go").mkdir()
        output, errors = process.communicate()
    assert (process.returncode, output) == (1, "1000000\n"), errors
    assert "2.bin" in errors


def test_later_steps_see_the_order_in_which_files_were_written(tmp_path):
    newest = "import glob, os; print(sorted(glob.glob('*.model'), key=os.path.getmtime))"
    lines = [
        "for n in c a d b; do echo $n > $n.model; sleep 0.05; done; cp -p a.model a.copy; echo >> c.model",
        "sleep 0.05; mv d.model e.model; echo f > f.model",
        f'ls -t *.model data/a.txt; {sys.executable} -c "{newest}"',
        "find . -newer a.model -name 'a.*'; find . -newer a.copy -name 'a.*'; sleep 0.05; touch g.model",
        "ls -t *.model",
    ]
    run_as_chain(lines, tmp_path)


@pytest.mark.parametrize("is_visible", [False, True])
def test_steps_pass_absolute_paths_in_a_file(tmp_path, monkeypatch, is_visible):
    monkeypatch.chdir(tmp_path if is_visible else ".")
    Path("made").write_text("stale\n")
    Path("given").write_text("one\n")
    flow(
        step("list", 'echo new > made; printf "$(pwd -P)/%s\\n" made given > list'),
        step("use", "xargs cat < list > all", "list"),
    )
    job = run("submit", "--workspace", "--json", "flow.json")["job"]
    assert (text("list"), text("all")) == (f"{Path.cwd()}/made\n{Path.cwd()}/given\n", "new\none\n")
    Path("given").write_text("other\n")
    run("retry", "--update", job)
    assert text("all") == "new\nother\n"


def test_a_saved_file_with_the_path_of_a_node_that_cannot_trace_is_an_error():
    line = 'head -c 262120 /dev/zero > index; pwd -P >> index; pwd -P | tr / " " > words; pwd -P > plain'
    steps = [step("make", line), step("clean", "rm words", "make")]
    report = run("submit", "--workspace", UNTRACED, "--json", flow(*steps), code=1)
    assert (report["unrelocated"], text("plain")) == (["index"], f"{Path.cwd()}\n")
    assert run("retry", "--update", "--json", report["job"], code=1)["unrelocated"] == ["index"]
    with (
        swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh,
        pytest.raises(swarm.SwarmError, match="'index'"),
    ):
        mesh.run_graph({"tasks": steps}).results()
    report = run("map", "--workspace", UNTRACED, "--json", "data/a.txt", "--", "sh", "-c", line, code=1)
    assert report["unrelocated"] == ["index", "words"]
    run("results", report["job"], "--save=apart", code=1)
    run("results", report["job"], "--save=.", "--tree", "--allow-missing")
    named = flow(step("name", 'touch "$(pwd -P | tr / _).txt"'))
    assert len(run("submit", "--workspace", UNTRACED, "--json", named, code=1)["unrelocated"]) == 1


def test_the_folder_has_its_own_name_on_a_node_that_cannot_trace():
    name, line = Path.cwd().name, 'n=$(basename "$(pwd -P)"); echo $n; cp "../$n/data/a.txt" $n.txt'
    done = run("map", "--workspace", UNTRACED, "data/a.txt", "--", "sh", "-c", line)
    assert (done.stdout, text(f"{name}.txt")) == (f"{name}\n", "a\n")


@pytest.mark.parametrize("is_map", [True, False])
def test_work_whose_files_were_edited_keeps_the_originals(is_map):
    line = "pwd -P > data/d.txt"
    words = ["map", "data/a.txt", "--", "sh", "-c", line] if is_map else ["submit", flow(step("edit", line))]
    run(words[0], "--workspace", UNTRACED, *words[1:])
    (kept,) = Path().glob("swarm-*/originals/data/d.txt")
    assert (text(kept), text("data/d.txt")) == ("d\n", f"{Path.cwd()}\n")


@pytest.mark.parametrize("flags", [[], [UNTRACED]])
def test_a_map_gets_its_inputs_as_they_were_typed(flags):
    typed = [f"{Path.cwd()}/data/a.txt", f"../{Path.cwd().name}/data/d.txt"]
    done = run("map", "--workspace", *flags, *typed, "--", "sh", "-c", "echo {}; cp {} {.}.copy")
    assert (done.stdout.splitlines(), text("data/a.copy"), text("data/d.copy")) == (typed, "a\n", "d\n")
    for words in (["--files"], []):
        assert (
            run("map", "--workspace", *flags, *words, "--", "ls", ":::", typed[0]).stdout == f"{typed[0]}\n"
        )


@pytest.mark.parametrize(("end", "name"), [("", "/dev/stdout"), ("> list", "list")])
def test_the_temporary_folder_of_a_map_without_the_workspace_is_an_error_in_its_results(end, name):
    words = ["--no-workspace", "data/a.txt", "--", "sh", "-c", f"realpath {{}} {end}"]
    assert run("map", "--json", *words, code=1)["unrelocated"] == [name]
    assert "--workspace" in run("map", *words, code=1).stderr
    run("map", "--allow-missing", *words)


def test_files_above_the_folder_return():
    run("map", "--workspace", "--save=.", "--tree", "data/a.txt", "--", "sh", "-c", "touch ../a ../../b")
    assert (text("_parent/a"), text("_parent/_parent/b")) == ("", "")


@pytest.mark.parametrize("line", ["ln -s /dev/null odd", "mkfifo odd"])
def test_what_cannot_return_is_an_error(line):
    for words in (["submit", flow(step("make", line))], ["map", "data/a.txt", "--", "sh", "-c", line]):
        report = run(words[0], "--workspace", "--json", *words[1:], code=1)
        assert report["unrelocated"] == ["odd"]
        run("results", report["job"], "--save=.", "--tree", "--allow-missing")


def test_a_command_may_reopen_its_standard_output():
    line = "echo a; echo b > /dev/stdout; echo c >> /dev/fd/1; seq 99999; echo d"
    local = subprocess.check_output(["sh", "-c", line], text=True)
    assert run("map", "data/a.txt", "--", "sh", "-c", line).stdout == local
    assert run("submit", "--workspace", flow(step("print", line))).stdout == local
    call = {"id": "call", "call": "os:system", "args": [line]}
    assert "/dev/stdout" in run("submit", "--workspace", flow(call), code=1).stderr
    flow(call | {"args": [line.replace(" > ", " >> ")]})
    assert run("submit", "--workspace", "flow.json").stdout.startswith(local)


def test_long_output_of_a_node_that_cannot_trace_has_the_clients_paths():
    done = run("map", "--workspace", UNTRACED, "data/a.txt", "--", "sh", "-c", "seq 900000; pwd -P")
    assert done.stdout.splitlines()[899999:] == ["900000", str(Path.cwd())]


@pytest.mark.skipif(not shutil.which("gcc"), reason="gcc is not installed")
def test_debugging_information_and_caches_may_have_a_nodes_path():
    Path("a.c").write_text("char source[] = __FILE__;")
    build = 'gcc -g -c a.c; ar rc a.a a.o; gcc -g -c "$(pwd -P)/a.c" -o b.o'
    flow(step("build", f"{build}; mkdir .kept; touch .kept/CACHEDIR.TAG; cp b.o .kept"))
    assert run("submit", "--workspace", UNTRACED, "--json", "flow.json", code=1)["unrelocated"] == ["b.o"]


def test_a_workflow_keeps_its_undeclared_files_and_equal_outputs_do_not_conflict():
    run("submit", flow(*[step(name, f"echo {name} | tee out > {name}", outputs=["out"]) for name in "ab"]))
    assert list(map(text, ["a", "b", "out"])) == ["a\n", "b\n", "b\n"]


@pytest.mark.gate
def test_a_new_leader_finishes_a_detached_graph_and_finds_its_missing_edge(tmp_path):
    flow(
        step("split", "mkdir parts; seq 60000 | split -l 20000 - parts/"),
        step("early", "test ! -e all"),
        step("wait", f"touch {tmp_path}/begun; until [ -e {tmp_path}/go ]; do sleep 0.1; done", "split"),
        step("count", "cat {} data/a.txt | wc -l > {}.n", "wait", for_files="parts/*"),
        step("join", "cat parts/*.n | tee all", "count"),
    )
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in "abc":
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation") or invitation
        name = wait_for(lambda: agreed_leader(host.nodes))
        other, _, leader = sorted(host.nodes, key=lambda one: one.name == name)
        home = f"--home={other.home.root}"
        job = run("submit", "--workspace", "--detach", "--json", home, "flow.json")["job"]
        wait_for((tmp_path / "begun").exists, 120.0)
        leader.kill()
        (tmp_path / "go").touch()
        report = run("attach", "--json", home, job, code=1)
        assert report["state"] == "failed"
        assert report["missing_edges"] == [{"steps": ["early", "join"], "file": "all"}]
        assert run("results", home, job, "join").stdout == "20001\n" * 3


def test_a_step_that_allows_failure_sees_the_files_of_the_ancestors_that_succeeded():
    steps = [
        step("prepare", "echo ready > prepared.txt"),
        step("convert", "test {} != data/a.txt && cp {} {}.out", "prepare", for_files="data/*.txt"),
        step("merge", "cat data/*.out > all.txt", "convert"),
        step("report", "cat prepared.txt data/*.out > report.txt", allow_failure=["merge"]),
        step("publish", "cp report.txt public.txt", "report"),
    ]
    assert run("submit", "--workspace", "--json", flow(*steps), code=1)["missing_edges"] == []
    assert text("public.txt") == "ready\nb c\nd\n"


def test_a_script_that_ignores_a_tolerated_failure_exits_with_1():
    Path("dag.py").write_text(
        "import networkx, swarm\n"
        "graph = networkx.DiGraph()\n"
        "graph.add_node('parse', task=swarm.task(int, 'x'))\n"
        "graph.add_node('report', task=lambda error: error.task)\n"
        "graph.add_edge('parse', 'report', allow_failure=True)\n"
        "with swarm.connect() as mesh:\n"
        "    print(mesh.run_graph(graph).result())\n"
    )
    done = run("submit", "dag.py", code=1)
    assert done.stdout == "parse\n"
    assert "task parse failed" in done.stderr.splitlines()[-1]
    assert [job["state"] for job in run("jobs", "--json") if "script" in job][-1] == "failed"


def test_a_graph_that_a_submitted_script_has_detached_is_saved_in_the_folder():
    Path("dag.py").write_text(
        "import networkx, pathlib, swarm\n"
        "graph = networkx.DiGraph()\n"
        "graph.add_node('write', task=lambda: pathlib.Path('late.txt').write_text('late'))\n"
        "with swarm.connect() as mesh:\n"
        "    print(mesh.run_graph(graph, detach=True).id)\n"
    )
    job = run("submit", "dag.py").stdout.strip()
    wait_for(lambda: run("job", job, "--json")["state"] == "done")
    run("results", job)
    assert text("late.txt") == "late"


def test_what_the_tasks_of_a_task_print_reaches_the_terminal_and_the_log():
    Path("dag.py").write_text(
        "import networkx, swarm\n"
        "def run(task):\n"
        "    graph = networkx.DiGraph()\n"
        "    graph.add_node(task.__name__, task=task)\n"
        "    with swarm.connect() as mesh:\n"
        "        mesh.run_graph(graph).result()\n"
        "def inner(): print('did not converge')\n"
        "def outer(): run(inner)\n"
        "run(outer)\n"
    )
    done = run("submit", "dag.py")
    job = [job for job in run("jobs", "--json") if "script" in job][-1]["job"]
    for printed in (done.stderr, run("logs", job).stdout):
        assert printed.count("outer | inner | did not converge") == 1


def test_a_step_that_a_target_leaves_out_is_a_missing_edge_once_it_has_run():
    name = flow(step("maker", "echo new > made"), step("user", "cat made"))
    run("submit", "--workspace", "--target", "maker", name)
    failed = run("submit", "--workspace", "--target", "user", name, code=1)
    assert "'user' reads 'made', which step 'maker'" in failed.stderr
    listed = run("jobs", "--json")[-1]
    assert (listed["state"], "missing edge" in listed["reason"]) == ("failed", True)
