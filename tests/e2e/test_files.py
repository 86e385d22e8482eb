"""`swarm map`, `--save`, logs by task and retry, from a computer that is not a member."""

from __future__ import annotations

import gzip
import json
import re
import sqlite3
from contextlib import closing

import pytest

from swarm.daemon.sensors.host import own_architecture
from swarm.daemon.storage.kept_objects import STORE_TABLE
from swarm.wire.messages import INLINE_SIZE_MAX
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, finished, free_port, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1")


class Laptop:
    """Runs commands with a client's invitation."""

    def __init__(self, host, node):
        self.host, self.folder = host, host.folder
        self.invitation = node.ask("invite", {"client": True})["invitation"]

    def run(self, *words, code=0, stdin=None):
        words = (self.host.python, "-m", "swarm", *words)
        process = self.host.spawn(*words, environment={"SWARM_MESH": self.invitation}, takes_input=True)
        out, err = process.communicate(stdin, timeout=240)
        assert process.returncode == code, err
        return out, err

    def workflow(self, name, *tasks, **more):
        (self.folder / name).write_text(json.dumps({"tasks": tasks, **more}))
        return name

    def files(self, name):
        root = self.folder / name
        return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.fixture(scope="module")
def laptop():
    with without_leaks(Host()) as host:
        node = host.node("attic", *ALONE, "--cores", "2", "--resource", "gpu=1")
        node.join("--new")
        yield Laptop(host, node)


def job_in(err):
    return re.findall(r"swarm: job (\w+) ", err)[-1]


def test_map_prints_in_input_order_and_goes_on_past_a_failure(laptop):
    script = laptop.folder / "step.sh"
    script.write_text('#!/bin/sh\n[ $2 = 1 ] && sleep 0.5\necho "$1"; echo note >&2; [ $2 != 2 ]\n')
    out, err = laptop.run("map", "--", "./step.sh", "{}", "{#}", stdin="a b\n$(id); x\n\nü\n", code=1)
    assert out == "a b\n$(id); x\nü\n"
    assert "ü | note\n" in err
    cause, next_step = err.splitlines()[-2:]
    assert cause.endswith("1 failed): task '$(id); x' failed on attic: program './step.sh' exited with 1")
    assert "failed (2 of 3 tasks succeeded, 1 failed)" in cause
    assert err.count("`swarm retry") == next_step.count("`swarm retry") == 1
    out, err = laptop.run("logs", job_in(err))
    assert out == "a b | a b\n$(id); x | $(id); x\nü | ü\n"
    assert err == "a b | note\n$(id); x | note\nü | note\n"


def test_an_error_of_every_task_is_printed_once_and_only_an_update_is_advised(laptop):
    script = 'echo "broken: $(pwd)/a, line 2: item $0" >&2; exit 3'
    _, err = laptop.run("map", "--range", "1-4", "--", "sh", "-c", script, "{}", code=1)
    assert (err.count("| broken"), err.count("exited with 3")) == (1, 1)
    assert "repeated 3 times" in err
    assert "'2', '3', '4'" in err
    assert err.count("swarm retry") == err.splitlines()[-1].count("swarm retry --update") == 1


def test_a_plain_script_is_submitted_without_loading_what_others_need(laptop):
    (laptop.folder / "plain.py").write_text("print(1)")
    variables = {"SWARM_MESH": laptop.invitation, "PYTHONPROFILEIMPORTTIME": "1"}
    code, _, err = finished(laptop.host.swarm("submit", "plain.py", environment=variables))
    loaded = {line.rpartition("|")[2].strip() for line in err.splitlines()}
    costly = {"click", "asyncio", "networkx", "rich", "sqlite3", "swarm.packages.resolver", "swarm.scheduler"}
    assert (code, loaded & costly) == (0, {"click"})


def test_results_are_handled_as_they_come_and_once_across_restarts(laptop):
    gate = laptop.folder / "gate"
    script = f'[ "$1" = late ] && until [ -e {gate} ]; do sleep 0.1; done; echo "$1" | tee f; [ "$1" != bad ]'
    items = "$(touch pwned) x\nbad\nstop\nlate\n"
    command = ("--", "sh", "-c", script, "sh", "{}")
    job = laptop.run("map", "--no-workspace", "--detach", *command, stdin=items)[0].strip()
    handler = (
        '[ "$SWARM_TASK_NAME" != stop ] || [ -e go ] || exit 3; [ "$SWARM_TASK_NAME" != stop ] || touch gate;'
        'echo "$SWARM_TASK_NAME|$SWARM_TASK_STATE|$(cat)|$(ls {} | xargs)|$SWARM_TASK_ERROR" >> handled.txt'
    )
    words = ("results", job, "--follow", "--home", "assimilator", "--exec", handler)
    assert "exited with 3 for task 'stop'" in laptop.run(*words, code=1)[1]
    (laptop.folder / "go").touch()
    assert f"job {job} has failed" in laptop.run(*words, code=1)[1]
    assert "skipping 4 tasks" in laptop.run(*words, code=1)[1]
    lines = sorted((laptop.folder / "handled.txt").read_text().splitlines())
    assert lines == [
        "$(touch pwned) x|done|$(touch pwned) x|f stdout|",
        "bad|failed|||program 'sh' exited with 1",
        "late|done|late|f stdout|",
        "stop|done|stop|f stdout|",
    ]
    assert not (laptop.folder / "pwned").exists()
    laptop.run(*words, "--restart", "--save", "followed", code=1)
    assert sorted((laptop.folder / "handled.txt").read_text().splitlines()) == sorted(lines * 2)
    assert laptop.files("followed")["late/f"] == b"late\n"
    rows = [json.loads(line) for line in laptop.run("results", job, "-f", "--json", code=1)[0].splitlines()]
    assert [(row["name"], row["state"]) for row in rows][1:3] == [("bad", "failed"), ("stop", "done")]
    assert laptop.run("results", job, "-f", code=1)[0] == "$(touch pwned) x\nstop\nlate\n"


def test_a_node_runs_the_first_variant_that_fits_it_or_says_that_none_does(laptop):
    (laptop.folder / "mine.sh").write_text("#!/bin/sh\necho mine $MODE $(cat shared)\n")
    variants = {
        "arch=s390x": {"command": ["false"]},
        f"arch={own_architecture()}, cores>=3": {"command": ["false"]},
        "node=attic gpu >= 1, memory>=1M": {"inputs": {"run": "file:mine.sh"}, "env": {"MODE": "gpu"}},
        "*": {"command": ["false"]},
    }
    task = {"id": "a", "command": ["./run"], "inputs": {"shared": "text:both"}, "variants": variants}
    assert laptop.run("submit", laptop.workflow("variants.json", task))[0] == "mine gpu both\n"
    task["variants"] = {"arch=s390x": {}, "arch=armv6": {}}
    job = laptop.run("submit", "--detach", laptop.workflow("none.json", task))[0].strip()
    said = f"no variant for it (arch={own_architecture()} os=linux), only for arch=s390x or arch=armv6l"
    wait_for(lambda: said in json.loads(laptop.run("job", job, "--json")[0])["reason"], 60.0, "the reason")
    laptop.run("cancel", job)


def test_map_can_stop_at_the_first_failure(laptop):
    words = ("--range", "1-50", "--fail-fast", "--json", "--", "cat", "forgotten.txt", "{}")
    out, err = laptop.run("map", *words, code=1)
    assert json.loads(out)["tasks"] == {"total": 50, "done": 0, "failed": 1}
    assert "forgotten.txt" in err


def test_files_have_the_same_names_from_every_command_and_flat_ones_keep_theirs(laptop):
    command = ["sh", "-c", "cat in | gzip -n > out.txt.gz"]
    task = {"id": "a", "command": command, "inputs": {"in": "text:hi"}, "outputs": ["out.txt.gz"]}
    file = laptop.workflow("one.json", task, {"id": "b", "command": ["echo", "two"]})
    out, err = laptop.run("submit", "--no-workspace", file)
    assert re.fullmatch(r"a: out.txt.gz \(\d+ B\)\nb: two\n", out)
    job = job_in(err)
    assert f"(2 of 2 tasks succeeded); `swarm results {job} --save DIR` saves its results\n" in err
    closing = err.splitlines()[-1]
    assert re.fullmatch(r"swarm: ran on attic: .+ of work in .+; no other node runs tasks; .+", closing)
    laptop.run("submit", "--no-workspace", file, "--save", "first", "-o", "flat")
    laptop.run("results", job, "--save", "second", "-o", "flat")
    laptop.run("attach", job, "--save", "third")
    saved = laptop.files("first")
    assert saved == laptop.files("second") == laptop.files("third")
    assert (gzip.decompress(saved.pop("a/out.txt.gz")), saved) == (b"hi", {"b/stdout": b"two\n"})
    assert set(laptop.files("flat")) == {"1-a-stdout", "1-a-out.txt.gz.1", "1-a", "1-a.1", "2-b"}


def test_results_that_cannot_be_saved_can_be_asked_for_again(laptop):
    (laptop.folder / "cat.jpg").write_text("cat")
    words = ("--no-workspace", "--with", "cat.jpg", "--save", ".", "--", "cp", "{}", "{.}.png")
    _, err = laptop.run("map", *words, stdin="cat.jpg\n", code=1)
    assert "cannot write into .: cat.jpg: File exists" in err
    laptop.run("results", job_in(err), "--save", "small")
    assert laptop.files("small") == {"cat.jpg/cat.png": b"cat"}


def test_files_of_a_script_come_back_in_place_or_without_the_workspace_in_a_new_folder(laptop):
    (laptop.folder / "beside.py").write_text("ANSWER = '42'\n")
    (laptop.folder / "write.py").write_text(
        "import beside, pathlib\npathlib.Path('a.txt').write_text(beside.ANSWER)\n"
    )
    _, err = laptop.run("submit", "--no-workspace", "write.py")
    assert laptop.files(re.search("its results are in (.*)", err)[1]) == {"write.py/a.txt": b"42"}
    _, err = laptop.run("submit", "write.py")
    assert ((laptop.folder / "a.txt").read_text(), "are in this folder" in err) == ("42", True)


def test_changes_to_a_working_directory_come_back(laptop):
    (laptop.folder / "project" / "out").mkdir(parents=True)
    for name in ("out/old.txt", "report.txt"):
        (laptop.folder / "project" / name).write_text("old")
    command = ("--command", "--", "sh", "-c", "echo new > out/new.txt; echo new > report.txt")
    laptop.run("submit", "--working-dir", "project", "--save", "changed", *command)
    assert laptop.files("changed") == {"sh/out/new.txt": b"new\n", "sh/report.txt": b"new\n"}


def test_a_command_gets_files_and_piped_input(laptop):
    (laptop.folder / "data").mkdir()
    (laptop.folder / "data" / "head.txt").write_text("head\n")
    out, _ = laptop.run(
        "submit", "--with", "data", "--command", "--", "cat", "data/head.txt", "-", stdin="piped\n"
    )
    assert out == "head\npiped\n"


def test_retry_keeps_the_files_of_finished_tasks_and_saves_all_results(laptop):
    ran, mended = laptop.folder / "ran", laptop.folder / "mended"
    make = ["sh", "-c", f"echo $0 >> {ran}; echo made > out"]
    file = laptop.workflow(
        "retry.json",
        {"id": "good", "command": [*make, "good"], "inputs": {"in": "text:1"}, "outputs": ["out"]},
        {"id": "maker", "command": [*make, "maker"], "outputs": ["out"]},
        {
            "id": "bad",
            "command": ["sh", "-c", f"cat in; test -e {mended}"],
            "inputs": {"in": "task:maker/out"},
        },
        on_error="continue",
    )
    job = job_in(laptop.run("submit", "--no-workspace", file, code=1)[1])
    assert laptop.run("logs", job, "bad")[0] == "made\n", "the standard output of a task that failed"
    rows = json.loads(laptop.run("job", job, "--json")[0])["tasks_detail"]
    assert [row["number"] for row in rows] == [0, 1, 2]
    _, err = laptop.run("retry", job, "-o", "partial", code=1)
    assert "runs 1 of 3 tasks again" in err
    assert b"made\n" in laptop.files("partial").values()
    mended.touch()
    laptop.run("retry", job_in(err), "--save", "whole")
    assert laptop.files("whole") == {"good/out": b"made\n", "bad/stdout": b"made\n"}
    assert sorted(ran.read_text().split()) == ["good", "maker"]


def test_logs_of_a_retry_show_the_named_task_whichever_job_ran_it(laptop):
    command = ("sh", "-c", "echo said $0; [ $0 != 3 ]")
    job = job_in(laptop.run("map", "--no-workspace", "--range", "1-3", "--", *command, code=1)[1])
    retry = job_in(laptop.run("retry", job, code=1)[1])
    assert laptop.run("logs", retry, "2") == ("said 2\n", ""), "2 is also the index of the task named 3"
    assert laptop.run("logs", retry, "3") == ("said 3\n", "")
    assert "no task is named '0'; using task '1'" in laptop.run("logs", job, "0")[1]


def test_a_task_is_suspended_and_cancelled_by_its_name(laptop):
    job = laptop.run("map", "--range", "600-601", "--detach", "--", "sleep")[0].strip()
    laptop.run("suspend", job, "600")
    assert "task '601'" in laptop.run("cancel", job, "601")[0]
    rows = json.loads(laptop.run("job", job, "--json")[0])["tasks_detail"]
    assert [row["state"] for row in rows] == ["suspended", "failed"]
    laptop.run("cancel", job)


def test_a_dry_run_names_the_nodes_and_submits_nothing(laptop):
    fits = {"id": "fits", "command": ["true"], "resources": {"gpu": 1}}
    file = laptop.workflow("dry.json", fits, {"id": "large", "command": ["true"], "cpus": 8})
    out, _ = laptop.run("submit", "--no-workspace", file, "--dry-run", code=1)
    assert out.splitlines()[1].split() == ["fits", "attic"]
    assert re.search(r"large +none \(attic: .*8", out)
    assert "dry.json" not in [row["name"] for row in laptop.host.nodes[0].ask("jobs")]
    code, out, err = finished(laptop.host.swarm("submit", file, "--dry-run"))
    assert (code, "is valid (2 tasks)" in out, "were not checked" in err) == (0, True, True)


def kept_by(nodes):
    """Return the names of the objects that these nodes will find again after a restart."""
    names = set()
    for node in nodes:
        with closing(sqlite3.connect(f"file:{node.home.journal}?mode=ro", uri=True)) as journal:
            rows = journal.execute("SELECT key FROM rows WHERE tab = ?", [STORE_TABLE]).fetchall()
        names |= {key.decode().removesuffix("/") for (key,) in rows}
    return names


@pytest.mark.slow
def test_two_hundred_files_are_there_in_the_morning(host):
    """Detached; every node restarts and the leader is lost for good; three tasks fail and run again."""
    nodes = [host.node(name, *ALONE, "--cores", "1", "--port", str(free_port())) for name in "abc"]
    invitation = nodes[0].join("--new")["invitation"]
    for node in nodes[1:]:
        node.join(invitation)
    leader = wait_for(lambda: agreed_leader(nodes), 60.0, "three nodes that agree")
    left = [node for node in nodes if node.name != leader]
    laptop = Laptop(host, left[0])
    (host.folder / "in").mkdir()
    texts = {
        f"größe {n:03} 日本.txt": f"text {n} " * (INLINE_SIZE_MAX // 4 if n % 25 == 7 else 1)
        for n in range(200)
    }
    for name, text in texts.items():
        (host.folder / "in" / name).write_text(text)
    ran, mended = host.folder / "ran", host.folder / "mended"
    line = f"echo $3 >> {ran}; echo note $3 >&2; case $3 in 8|100|200) test -e {mended} || exit 3; esac; "
    line += 'tr a-z A-Z < "$1" > "$2"; echo $3'
    command = ["sh", "-c", line, "sh", "{}", "{.}.up", "{#}"]
    inputs = [f"in/{name}" for name in texts]
    job = laptop.run("map", "--no-workspace", *inputs, "--detach", "--", *command)[0].strip()
    wait_for(lambda: left[0].ask("job", {"job": job})["state"] == "failed", 120.0, "the end of the job")
    # The end of a job waits only two seconds for the second copies of its large results.
    rows = wait_for(lambda: left[0].ask("results", {"job": job}))["results"]
    large = {f"{job}.{row['task']}.{row['output']}" for row in rows if row["size"] > INLINE_SIZE_MAX}
    assert large
    wait_for(lambda: large <= kept_by(left), 60.0, "copies of the large results")
    for node in nodes:
        node.kill()
    for node in left:
        node.begin()
    for node in left:
        node.wait_ready()
    wait_for(lambda: agreed_leader(left, 2), 60.0, "the two nodes that are left")
    wait_for(lambda: left[0].ask("job", {"job": job})["state"] == "failed", 60.0, "the job")

    laptop.run("results", job, "--save", "out")
    assert len(laptop.files("out")) == 2 * 197
    good = [(number, name) for number, name in enumerate(texts, 1) if number not in (8, 100, 200)]
    out, err = laptop.run("logs", job)
    assert out == "".join(f"in/{name} | {number}\n" for number, name in good)
    assert err.splitlines() == [f"in/{name} | note {number}" for number, name in enumerate(texts, 1)]
    ran.unlink()
    mended.touch()
    out, err = laptop.run("retry", job, "--save", "out")
    assert "runs 3 of 200 tasks again" in err
    assert sorted(ran.read_text().split()) == ["100", "200", "8"]
    assert out.split() == [str(number) for number in range(1, 201)]
    made = {path: data for path, data in laptop.files("out").items() if path.endswith(".up")}
    assert made == {f"in_{name}/in/{name[:-4]}.up": text.upper().encode() for name, text in texts.items()}
