"""`swarm dashboard` in a real browser, against one real mesh. The last test kills its leader."""

from __future__ import annotations

import contextlib
import io
import re
import signal
import ssl
import sys
import zipfile
from types import SimpleNamespace
from urllib.parse import quote, urlsplit

import networkx as nx
import pytest

import swarm
from swarm.fs import FileSystem
from tests.dashboards import GeneratedMesh, chromium, fetch, opened, served, start_dashboard, token_of
from tests.mesh_processes import (
    Host,
    agreed_leader,
    finished,
    finished_json,
    is_running,
    new_invitation,
    wait_for,
)

expect = pytest.importorskip("playwright.sync_api", reason="the browser tests need playwright").expect

SCRIPT = "<img src=x onerror=alert(1)>"
PHONE = {"width": 360, "height": 740}
CUT_TEXTS = "all => all.filter(one => one.scrollWidth > one.clientWidth).map(one => one.textContent)"
GATED = 'echo "at $0"; until [ -e "$1/$0" ]; do sleep 0.1; done; echo "$0" > out.txt'


@pytest.fixture(scope="module")
def browser():
    with chromium() as made:
        yield made


@pytest.fixture(scope="module")
def site(browser):
    """Three nodes with a home directory each, a client, and a dashboard in the home of the leader."""
    with contextlib.closing(Host()) as host:
        options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
        nodes = {
            name: host.node(name, *options, "--tag", f"kind={name[:2]}") for name in ("pi1", "pi2", "pc")
        }
        invitation, peer = new_invitation(), ()
        for name, node in nodes.items():
            (host.folder / f"user-{name}").mkdir()
            node.begin(invitation, *peer, environment={"HOME": str(host.folder / f"user-{name}")})
            peer = ("--peer", "{host}:{port}".format(**node.wait_ready()))
        leader = nodes[wait_for(lambda: agreed_leader(list(nodes.values())))]
        process, url = start_dashboard(host, "--home", str(leader.home.root))
        with swarm.connect(home=leader.home.root) as mesh:
            yield SimpleNamespace(host=host, nodes=nodes, leader=leader, url=url, mesh=mesh, jobs=[])
        process.send_signal(signal.SIGINT)
        code, _, errors = finished(process)
        assert (code, errors.splitlines()[1:]) == (0, [])


def gated_job(site, gates, names, name="gated"):
    """Start a job whose tasks each wait for a file of their name; return its id."""
    graph = nx.DiGraph()
    for one in names:
        graph.add_node(
            one,
            task=swarm.program(
                ["sh", "-c", GATED, one, str(gates)], stream=True, outputs=["out.txt"], name=one
            ),
        )
    site.jobs.append(site.mesh.run_graph(graph, name=name))  # dropping it would free its results
    return wait_for(lambda: [job["job"] for job in site.mesh.jobs() if job["name"] == name])[0]


def press(page, label):
    page.get_by_role("button", name=label, exact=True).click()


def follow(page, label):
    """Click a link and wait for the next frame: until then, locators still find the previous page."""
    page.get_by_role("link", name=label, exact=True).click()
    page.evaluate("new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(drawn)))")


def job_state(page):
    return page.locator("h1 + .badge")


def command(site, name, *words):
    return site.host.swarm(name, "--home", str(site.leader.home.root), *words)


def shown_job(page):
    return page.locator(".toolbar code").first.get_attribute("title")


def expect_one_truth(page, site, state, done, failed, reused=0):
    """Check the state and the counts in the page, `swarm job`, and `swarm jobs --json`."""
    expect(job_state(page)).to_have_text(state)
    reuse = rf" \({reused} reused\)" if reused else ""
    expect(page.locator(".totals dl")).to_have_text(
        re.compile(rf"^Done{done}{reuse}Running0.*Failed{failed}$")
    )
    job = shown_job(page)
    head, counts = finished(command(site, "job", job))[1].splitlines()[:2]
    assert f"  {state}  " in head
    assert re.match(rf"{done} of \d+ tasks done{reuse}, {failed} failed", counts), counts
    (row,) = [row for row in finished_json(command(site, "jobs", "--json")) if row["job"] == job]
    work = row.get("work", row)
    assert (row["state"], work["tasks"]["done"], work["tasks"]["failed"], work.get("reused", 0)) == (
        state,
        done,
        failed,
        reused,
    )


@pytest.mark.gate
def test_a_job_is_followed_from_its_progress_to_its_results(browser, site, tmp_path):
    gated_job(site, tmp_path, ["step-1", "step-2", "sum"])
    with opened(browser, f"{site.url}#/jobs") as page:
        follow(page, "gated")
        bar = page.get_by_role("progressbar", name="Progress")
        expect(bar).to_have_attribute("aria-valuenow", "0")
        (tmp_path / "step-1").touch()
        expect(bar).to_have_attribute("aria-valuenow", "1")
        expect(page.get_by_role("group", name="Tasks by name")).to_contain_text("step1 / 2")
        expect(page.locator(".plot svg")).to_contain_text("step-1")
        follow(page, "Logs")
        expect(page.get_by_role("region", name="Output")).to_contain_text("at step-2")
        follow(page, "Graph")
        expect(page.locator(".plot .is-running").first).to_be_visible()
        press(page, "Suspend")
        expect(job_state(page)).to_have_text("suspended")
        press(page, "Continue")
        (tmp_path / "step-2").touch()
        (tmp_path / "sum").touch()
        expect(job_state(page)).to_have_text("done")
        expect(page.locator(".usage")).to_contain_text("ran on")
        follow(page, "Results")
        with page.expect_download() as one:
            follow(page, "Download sum")
        assert (one.value.suggested_filename, one.value.path().read_text()) == ("out.txt", "sum\n")
        with page.expect_download() as everything:
            page.get_by_role("link", name="Download all").click()
        with zipfile.ZipFile(io.BytesIO(everything.value.path().read_bytes())) as archive:
            assert {name: archive.read(name) for name in archive.namelist()} == {"out.txt": b"sum\n"}


SLOW = """
import os, sys, time, swarm

def wait_for_gate(gate):
    while not os.path.exists(gate):
        time.sleep(0.1)

def load(number, gate):
    print("loading", number)
    if number == 1:
        raise ValueError("\\x1b[31mno such photo\\x1b[0m")
    if number == 2:
        wait_for_gate(gate)

with swarm.connect() as mesh:
    for future in [mesh.submit(load, number, sys.argv[1]) for number in range(3)]:
        future.exception()
print("the answer")
"""


@pytest.mark.slow
def test_a_script_is_one_job_and_its_slow_task_is_found(browser, site, tmp_path):
    (tmp_path / "photos.py").write_text(SLOW)
    words = ("--home", str(site.leader.home.root), str(tmp_path / "photos.py"), "--", str(tmp_path / "gate"))
    assert finished(site.host.swarm("submit", "--detach", *words))[0] == 0
    with opened(browser, f"{site.url}#/jobs") as page:
        row = page.get_by_role("row", name="photos.py")
        expect(row).to_contain_text(re.compile(r"1 / 3 · 1 failed.*\d\d:\d\d"))
        expect(row).to_have_count(1)
        follow(page, "photos.py")
        expect(page.locator(".failure summary")).to_contain_text(re.compile("load#1 .*: no such photo$"))
        follow(page, "Logs")
        page.get_by_label("Search the log").fill("LOADING 2")
        expect(page.get_by_role("region", name="Output")).to_have_text("load | loading 2")
        follow(page, "Tasks")
        task = page.get_by_role("row", name="load#2")
        expect(task).to_contain_text("2, '/")
        node = task.get_by_role("cell").nth(3).inner_text()
        follow(page, "Nodes")
        expect(page.get_by_role("article", name=node)).to_contain_text(re.compile(r"Stored[\d.]+ .?B"))
        follow(page, node)
        page.get_by_role("region", name="Tasks").get_by_role("link", name="load#2").wait_for()
        page.get_by_role("region", name="Tasks").get_by_role("link", name="load#2").click()
        press(page, "Show stack")
        expect(page.get_by_role("region", name="Stack")).to_contain_text("in wait_for_gate")
        (tmp_path / "gate").touch()
        expect(page.get_by_role("heading", level=1)).to_have_text("photos.py")
        expect(job_state(page)).to_have_text("done")
        follow(page, "Results")
        expect(page.get_by_role("region", name="Results")).to_contain_text("the answer")


TWO_GRAPHS = """
import networkx, swarm

def train(number):
    return number * 11

def look_up():
    return {"a": 1}["b"]

def report(*parts):
    with open("report.txt", "w") as file:
        file.write(str([part for part in parts if isinstance(part, int)]))

first, second = networkx.DiGraph(), networkx.DiGraph()
for number in range(3):
    first.add_node(f"train {number}", task=swarm.task(train, number))
first.add_node("retrain 1", task=swarm.task(train, 7))
second.add_node("look up", task=look_up)
second.add_node("report", task=report)
second.add_edge("look up", "report", allow_failure=True)
with swarm.connect() as mesh:
    mesh.run_graph(first).results()
    mesh.run_graph(second).results()
"""


@pytest.mark.slow
def test_a_script_fails_is_fixed_and_reuses_its_tasks(browser, site, tmp_path):
    script = tmp_path / "two.py"
    script.write_text(TWO_GRAPHS)
    words = ["-m", "swarm", "submit", "--home", str(site.leader.home.root), "two.py"]
    submit = site.host.spawn("sh", "-c", 'cd "$0" && exec "$@"', str(tmp_path), site.host.python, *words)
    assert finished(submit)[0] == 1
    with opened(browser, f"{site.url}#/jobs") as page:
        expect(page.get_by_role("row", name="two.py")).to_contain_text(re.compile("look up failed.*failed"))
        follow(page, "two.py")
        expect_one_truth(page, site, "failed", done=5, failed=1)
        failed_job = shown_job(page)
        expect(page.locator(".failure[open] summary")).to_contain_text("KeyError: 'b'")
        expect(page.locator(".next")).to_contain_text("swarm retry --update")
        follow(page, "Results")
        with page.expect_download() as download:
            follow(page, "Download report.txt")
        assert download.value.path().read_text() == "[]"
        follow(page, "Graph")
        expect(page.locator(".plot")).to_have_count(2)
        page.locator('[data-stage="train"]').first.click()
        expect(page.locator("tbody tr")).to_have_count(3)
        follow(page, "train 2#2")
        expect(page.get_by_role("region", name="Result")).to_have_text("22")
        press(page, "Retry")  # on the page of a task, and with the old code
        expect(page.locator(".toolbar code").first).not_to_have_attribute("title", failed_job)
        expect(page.get_by_role("heading", level=1)).to_have_text("two.py")
        expect(job_state(page)).to_have_text("failed")
        script.write_text(TWO_GRAPHS.replace('["b"]', '["a"]').replace("(train, 7)", "(train, 8)"))
        press(page, "Retry with changes")
        expect_one_truth(page, site, "done", done=6, failed=0, reused=3)
        expect(page.locator(".totals")).to_contain_text("not reused, because")
        wait_for(lambda: (tmp_path / "report.txt").read_text() == "[1]", what="the new file in the folder")
        follow(page, "Graph")
        expect(page.locator(".plot .is-reused.box")).to_have_count(3)
        follow(page, "Tasks")
        press(page, "reused")
        expect(page.locator("tbody .badge")).to_have_text(["reused"] * 3)
        press(page, "not reused")
        expect(page.get_by_role("row", name="retrain 1")).to_be_visible()
        expect(page.locator("tbody .is-reused")).to_have_count(0)


FITS = """
import networkx, swarm
graph = networkx.DiGraph()
graph.add_node("cities", task=lambda: list(range(100)))
graph.add_node("fit", task=lambda city: 1 / (city - 7), retries=0)
graph.add_node("report", task=len)
graph.add_edge("cities", "fit", each=True)
graph.add_edge("fit", "report", allow_failure=True)
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result("report"))
"""


def test_a_fan_out_is_one_box_that_opens(browser, site, tmp_path):
    (tmp_path / "fits.py").write_text(FITS)
    words = ["-m", "swarm", "submit", "--home", str(site.leader.home.root), "fits.py"]
    submit = site.host.spawn("sh", "-c", 'cd "$0" && exec "$@"', str(tmp_path), site.host.python, *words)
    assert finished(submit)[0] == 1
    with opened(browser, f"{site.url}#/jobs") as page:
        page.get_by_role("link", name="fits").click()
        expect_one_truth(page, site, "failed", done=103, failed=1)
        follow(page, "Graph")
        boxes = ["cities", "cities (split)", "fit (100)", "fit (with errors)", "report"]
        expect(page.locator(".plot [data-stage] text")).to_have_text(boxes)
        expect(page.locator(".plot .is-failed.box")).to_have_count(1)
        page.locator('[data-stage="fit"]').first.click()
        press(page, "failed")
        expect(page.locator("tbody tr")).to_have_text([re.compile(r"^fit\[7\]")])
        page.locator("td a").click()
        expect(page.get_by_role("heading", level=2)).to_have_text("fit[7]")
        page.go_back()
        expect(page.locator("tbody tr")).to_have_text([re.compile(r"^fit\[7\]")])


GIVES_UP = """
import networkx, sys, swarm
graph = networkx.DiGraph()
graph.add_node("seven", task=lambda: 7)
graph.add_node("eight", task=lambda: 8)
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
print("what it printed")
with open("made.txt", "w") as file:
    file.write("made")
sys.exit(int(sys.argv[1]))
"""


@pytest.mark.parametrize("code", [0, 1])
def test_a_script_shows_its_own_end_beside_its_graph(browser, site, tmp_path, code):
    (tmp_path / f"ends{code}.py").write_text(GIVES_UP)
    words = ["-m", "swarm", "submit", "--home", str(site.leader.home.root), f"ends{code}.py", "--", str(code)]
    submit = site.host.spawn("sh", "-c", 'cd "$0" && exec "$@"', str(tmp_path), site.host.python, *words)
    assert finished(submit)[0] == code
    with opened(browser, f"{site.url}#/jobs") as page:
        follow(page, f"ends{code}.py")
        expect(page.locator(".totals .large")).to_have_text("Failed" if code else "100%")
        expect(page.locator(".totals dl")).to_contain_text("Failedthe script" if code else "Failed0")
        follow(page, "Results")
        results = page.get_by_role("region", name="Results")
        expect(results).to_contain_text("what it printed")
        if not code:
            page.get_by_label("Filter results").fill("ends0.py#0")
            expect(results.locator("tbody tr")).to_have_text([re.compile("^ends0.py#0")])


def test_a_pause_shows_on_the_node_its_task_and_in_the_events(browser, site, tmp_path):
    job = gated_job(site, tmp_path, ["held"], "paused")
    wait_for(lambda: any(entry.data for entry in site.mesh.get_job(job).logs()))
    name = site.mesh.get_job(job).tasks()[0].node
    with opened(browser, site.url) as page:
        follow(page, name)
        requests = []

        def hold(route):
            requests.append(route)

        page.route("**/api/pause", hold)
        press(page, "Pause")
        expect(page.locator(".toasts")).to_have_text("Waiting for the mesh…")
        expect(page.get_by_role("button", name="Pause", exact=True)).to_be_disabled()
        requests[0].continue_()
        expect(page.locator("h1 .is-paused.badge")).to_be_visible()
        expect(page.get_by_role("button", name="Pause", exact=True)).to_be_disabled()
        expect(page.locator(".toasts")).to_contain_text(f"{name} is not computing: paused by its owner")
        expect(page.get_by_role("region", name="Tasks").locator(".badge")).to_have_text("frozen")
        wait_for(lambda: site.mesh.get_job(job).tasks()[0].state == "frozen")
        assert " frozen " in finished(command(site, "ps"))[1]
        press(page, "Resume")
        expect(page.locator(".toasts")).to_contain_text(f"{name} is computing")
        (tmp_path / "held").touch()
        follow(page, "Events")
        press(page, "changes")
        changes = [re.compile(rf"{name} was {what} by .+@") for what in ("resumed", "paused")]
        expect(page.locator("tbody tr")).to_contain_text(changes)


def test_paused_transfers_are_marked_and_resumed(browser, site):
    site.nodes["pc"].ask("pause", {"network": True})
    with opened(browser, site.url) as page:
        follow(page, "pc")
        expect(page.get_by_role("heading", level=1)).to_contain_text("transfers paused")
        expect(page.get_by_role("button", name="Resume", exact=True)).to_be_disabled()
        press(page, "Resume transfers")
        expect(page.get_by_role("heading", level=1)).not_to_contain_text("transfers paused")
    assert site.nodes["pc"].ask("policy")["transfers_mode"] == "auto"


def test_a_job_is_cancelled_and_retried(browser, site, tmp_path):
    job = gated_job(site, tmp_path, ["only"], "twice")
    with opened(browser, f"{site.url}#/jobs/{job}") as page:
        press(page, "Cancel")
        press(page, "Cancel job")
        expect(job_state(page)).to_have_text("cancelled")
        site.jobs[-1].results(return_exceptions=True)  # else closing the mesh would raise it
        follow(page, "Tasks")
        press(page, "not run")
        expect(page.locator("tbody .badge")).to_have_text(["cancelled"])
        (tmp_path / "only").touch()
        press(page, "Retry")
        expect(page.locator(".toasts")).to_contain_text(re.compile("runs 1 of 1 task again.*swarm results"))
        expect(job_state(page)).to_have_text("done")
        assert job not in page.url


def test_a_task_that_was_stopped_is_not_offered_for_debugging(browser, site, tmp_path):
    job = gated_job(site, tmp_path, ["stopped"], "stopped by hand")
    site.mesh.get_job(job).cancel("stopped")
    site.jobs[-1].results(return_exceptions=True)
    with opened(browser, f"{site.url}#/jobs/{job}") as page:
        expect(page.locator(".failure summary")).to_contain_text("cancelled")
        expect(page.locator(".next")).to_have_text(re.compile("^Retry runs"))


def test_names_logs_and_tracebacks_stay_text(browser, site):
    def fail(text):
        print(text)
        raise ValueError(text)

    graph = nx.DiGraph()
    graph.add_node(SCRIPT, task=swarm.task(fail, SCRIPT))
    site.mesh.run_graph(graph, name=SCRIPT, detach=True)
    with opened(browser, f"{site.url}#/jobs") as page:
        dialogs = []
        page.on("dialog", dialogs.append)
        follow(page, SCRIPT)
        expect(page.get_by_role("heading", level=1)).to_have_text(SCRIPT)
        expect(page.locator(".traceback")).to_contain_text(f"ValueError: {SCRIPT}")
        for panel, place in (
            ("Timeline", ".plot"),
            ("Graph", ".plot"),
            ("Logs", ".terminal"),
            ("Tasks", "td a"),
        ):
            follow(page, panel)
            expect(page.locator(place)).to_contain_text("<img src=x")
            assert page.locator("main img, main [onerror]").count() == 0
        page.locator("td a").click()
        expect(page.locator(".terminal")).to_have_text(SCRIPT)
        assert dialogs == []


def test_a_deployment_streams_from_two_nodes_and_stop_ends_both(browser, site):
    def add_file(data):
        page.set_input_files(
            "input[type=file]", [{"name": "go.sh", "mimeType": "text/plain", "buffer": data}]
        )

    script = b'#!/bin/sh\nsleep 600 &\necho "$SWARM_NODE started $!"\nwait\n'
    with opened(browser, f"{site.url}#/deploy") as page:
        expect(page.get_by_role("button", name="Run", exact=True)).to_be_disabled()
        expect(page.locator("#why-not")).to_have_text("Choose at least one node.")
        page.get_by_label("Choose by tag").select_option("kind=pi")
        add_file(script)
        page.get_by_label("Directory on the nodes").fill("my app")
        page.get_by_label("Publish as service").fill("web")
        page.get_by_label("Command").fill("./go.sh")
        press(page, "Deploy")
        children = []
        for name in ("pi1", "pi2"):
            output = page.get_by_role("region", name=f"Output of {name}")
            expect(output).to_contain_text(re.compile(rf"{name} started \d+"))
            children.append(int(output.inner_text().split()[-1]))
        expect(page.locator(".target .badge")).to_have_text(["running", "running"])
        assert all(map(is_running, children))
        press(page, "Stop")
        expect(page.locator(".target .badge")).to_have_text(["stopped", "stopped"])
        wait_for(lambda: not any(map(is_running, children)), what="the end of both process trees")
        wait_for(lambda: "cancelled" in [job["state"] for job in site.mesh.jobs() if "go.sh" in job["name"]])
        press(page, "Close")
        copies = sorted(site.host.folder.glob("user-*/my app/go.sh"))
        assert [path.parts[-3] for path in copies] == ["user-pi1", "user-pi2"]

        add_file(b"#!/bin/sh\nexit 3\n")
        press(page, "Deploy")
        expect(page.locator(".target .bad")).to_contain_text(["exists and differs"] * 2)
        assert [path.read_bytes() for path in copies] == [script] * 2
        press(page, "Close")
        wait_for(lambda: sum([len(node["services"]) for node in site.mesh.nodes()]) == 2)
        expect(page.get_by_role("button", name="Run", exact=True)).to_be_visible()  # files are sent once
        press(page, "Add the last files again")
        page.get_by_label("Overwrite existing files").check()
        press(page, "Deploy")
        expect(page.locator(".target .bad")).to_have_text(["exited with 3"] * 2)
        press(page, "Close")
        follow(page, "Nodes")
        expect(page.get_by_role("article", name="pi1").get_by_label("Services")).to_contain_text("web")


def test_long_output_and_a_long_folder_have_a_way_to_the_rest_on_a_phone(browser, site):
    files = FileSystem(site.mesh)
    names = [f"holiday-in-the-mountains-with-the-whole-family-{number:03}.jpg" for number in range(201)]
    for name in names:
        files.write_bytes(f"/photos/{name}", b"", copies=1)
    with opened(browser, f"{site.url}#/files/%2Fphotos", viewport=PHONE) as page:
        press(page, "Next")
        cell = page.get_by_role("cell", name=names[-1])
        assert cell.evaluate("cell => cell.scrollWidth <= cell.clientWidth")
        follow(page, "Deploy")
        page.locator(".pick", has_text="pi1").click()
        page.get_by_label("Command").fill("seq 30000")
        press(page, "Run")
        expect(page.locator(".target .badge")).to_have_text("done")
        expect(page.locator(".target")).to_contain_text("exited with 0")
        link = urlsplit(page.get_by_role("link", name="Open the log").get_attribute("href"))
        assert fetch(site.url, f"{link.path}?{link.query}")[2].split() == [b"%d" % n for n in range(1, 30001)]
        press(page, "Close")
    files.remove("/photos", recursive=True)


def test_an_actor_is_listed_and_stopped(browser, site):
    class Counter:
        calls = 0

        def count(self):
            self.calls += 1
            return self.calls

    handle = site.mesh.options(name="visits").actor(Counter)
    assert handle.count().result() == 1
    with opened(browser, f"{site.url}#/actors") as page:
        expect(page.get_by_role("row", name="visits")).to_contain_text("running")
        follow(page, "visits")
        expect(page.get_by_role("button", name="Cancel")).to_be_visible()
        expect(page.get_by_role("button", name="Suspend")).to_have_count(0)
        code, _, errors = finished(command(site, "suspend", shown_job(page)))
        assert (code, "would lose its state" in errors) == (1, True)
        assert handle.count().result() == 2
        follow(page, "Actors")
        press(page, "Stop visits")
        press(page, "Stop actor")
        expect(page.get_by_role("row", name="visits")).to_contain_text("killed")
        follow(page, "visits")
        expect(job_state(page)).to_have_text("cancelled")
        expect(page.get_by_role("button", name="Retry")).to_have_count(0)
        code, _, errors = finished(command(site, "retry", shown_job(page)))
        assert (code, "is an actor" in errors) == (1, True)


def test_files_are_shown_with_their_copies(browser, site):
    files = FileSystem(site.mesh)
    files.write_bytes(f"/a b/{SCRIPT}", bytes(2000), copies=5)
    with opened(browser, f"{site.url}#/files") as page:
        expect(page.get_by_label("All files")).to_contain_text("in 1 file")
        expect(page.get_by_label("All files")).to_contain_text("Missing copies of blocks2")
        page.get_by_role("link", name="a b/").click()
        expect(page.get_by_role("row", name=SCRIPT)).to_contain_text("3 of 5")
        files.remove("/a b", recursive=True)
        expect(page.get_by_role("row", name=SCRIPT)).to_have_count(0)


def test_totals_and_a_deep_folder_are_readable_on_a_phone(browser, site):
    files, folder = FileSystem(site.mesh), "/deep" + "/measurements_of_the_year" * 5
    files.write_bytes(f"{folder}/one", bytes(2000), copies=5)
    with opened(browser, f"{site.url}#/files/{quote(folder, safe='')}", viewport=PHONE) as page:
        expect(page.get_by_label("All files")).to_contain_text("names their files")
        assert page.locator("html, h1, .tile p").evaluate_all(CUT_TEXTS) == []
    files.remove("/deep", recursive=True)


def test_a_node_shows_its_sensors_and_processes(browser, site):
    with opened(browser, site.url) as page:
        card = page.get_by_role("article", name="pc")
        expect(card).to_contain_text("Idle: no tasks are waiting")
        expect(card).to_contain_text("points")
        card.click()
        expect(page.locator(".sheet")).to_contain_text("Credit")
        expect(page.get_by_role("img", name="Load of each core")).to_be_visible()
        expect(page.locator(".sheet")).to_contain_text("KernelLinux" if sys.platform == "linux" else "Kernel")
        expect(page.locator("tbody tr").first).to_be_visible()
    assert b'swarm_node_cpu_ratio{node="pc"' in fetch(site.url, f"/metrics?token={token_of(site.url)}")[2]


def test_the_browser_gets_nothing_without_the_token_or_from_another_origin(browser, site):
    base = site.url.partition("?")[0]
    for url in (base, f"{base}?token=wrong"):
        with opened(browser, url) as page:
            expect(page.locator("body")).to_contain_text("the token is missing or wrong")
    with contextlib.closing(browser.new_context()) as context, served(GeneratedMesh(0)) as other:
        page = context.new_page()
        page.route(other, lambda route: route.fulfill(body="another site", content_type="text/html"))
        page.goto(other)
        live = f"ws://{urlsplit(base).netloc}/t/{token_of(site.url)}/live"
        listen = """url => new Promise(say => Object.assign(new WebSocket(url), {
            onmessage: () => say("heard"), onclose: () => say("refused")}))"""
        assert page.evaluate(listen, live) == "refused"


def test_a_client_serves_the_network_read_only_over_tls(browser, site):
    invitation = site.leader.ask("invite", {"client": True})["invitation"]
    home = site.host.folder / "client"
    words = ("--mesh", invitation, "--home", str(home), "--listen", "127.0.0.1", "--read-only")
    process, url = start_dashboard(site.host, *words)
    trusting = ssl.create_default_context(cafile=home / "dashboard.pem")
    assert fetch(url, f"/t/{token_of(url)}/api/run", "POST", body="{}", tls=trusting)[0] == 403
    with opened(browser, f"{url}#/deploy", ignore_https_errors=True) as page:
        expect(page.get_by_role("article")).to_have_count(3)
        expect(page.get_by_role("img", name="Load of each core")).to_have_count(3)
        assert "Deploy" not in page.get_by_role("navigation").inner_text()
        page.get_by_role("article", name="pc").click()
        expect(page.locator("tbody tr").first).to_be_visible()
        assert page.locator("main button").count() == 0
    process.terminate()
    assert finished(process)[0] == 0


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (("--port", "TAKEN"), 2, "choose another with --port"),
        (("--listen", "127.0.0.1:80"), 2, "without a port"),
        (("--port", "0"), 3, "swarm join"),
    ],
)
def test_a_bad_start_is_one_line(site, words, code, message):
    words = [str(urlsplit(site.url).port) if word == "TAKEN" else word for word in words]
    ended, output, errors = finished(site.host.swarm("dashboard", "--no-open", *words))
    assert (ended, output, errors.count("\n")) == (code, "", 1)
    assert message in errors


@pytest.mark.parametrize("count", [0, 1, 50])
def test_any_mesh_fits_a_phone_and_works_by_keyboard(browser, count):
    with served(GeneratedMesh(count, "x" * 300), 600) as url, opened(browser, url, viewport=PHONE) as page:
        expect(page.locator("article.node, tbody tr")).to_have_count(count)
        for key, title in (("2", "Jobs"), ("5", "Deploy and shell"), ("1", "Nodes")):
            page.keyboard.press(key)
            expect(page.get_by_role("heading", level=1)).to_have_text(title)
            assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
        if count == 50:
            expect(page.locator(".fault")).to_have_text(["full disk", "undervoltage", "throttled"])
            page.keyboard.press("/")
            page.keyboard.type("phone-4")
            expect(page.locator("tbody tr")).to_have_count(3)
            expect(page.locator("tbody tr").first).to_contain_text("unknown")
        if count == 1:
            page.get_by_role("link", name="desktop-1").press("Enter")
            expect(page.locator(".times").first).to_contain_text("10 min")


def test_a_long_name_of_a_node_is_whole_on_a_phone(browser, monkeypatch):
    name = "raspberry_pi_behind_the_washing_machine_in_the_cellar"
    monkeypatch.setattr("tests.dashboards.MACHINES", [(name, 4, 4, "aarch64", "wired")])
    with served(GeneratedMesh(1)) as url, opened(browser, url, viewport=PHONE) as page:
        follow(page, f"{name}-1")
        expect(page.get_by_role("heading", level=1)).to_contain_text(name)
        assert page.locator("html, h1, h1 .name").evaluate_all(CUT_TEXTS) == []


def test_thirteen_real_nodes_are_a_table_that_agrees_with_the_command(browser):
    with contextlib.closing(Host()) as host:
        options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        nodes = [host.node(f"pi{number:02}", *options) for number in range(13)]
        invitation, peer = new_invitation(), ()
        for node in nodes:
            node.begin(invitation, *peer)
            peer = ("--peer", "{host}:{port}".format(**node.wait_ready()))
        wait_for(lambda: agreed_leader(nodes), 120)
        home = ("--home", str(nodes[0].home.root))
        with opened(browser, start_dashboard(host, *home)[1]) as page:
            names = sorted(row["name"] for row in finished_json(host.swarm("nodes", "--json", *home)))
            expect(page.locator("tbody tr")).to_have_count(13)
            for name in names:
                expect(page.get_by_role("row", name=name)).to_be_visible()
            nodes[7].kill()
            expect(page.get_by_role("row", name="pi07")).to_contain_text(re.compile(r"last seen .*\d"))


def test_nodes_are_chosen_by_load_and_by_their_rows(browser):
    with served(GeneratedMesh(10)) as url, opened(browser, f"{url}#/deploy", color_scheme="dark") as page:
        chosen = page.locator(".pick:has(:checked) strong")
        press(page, "All")
        expect(chosen).to_have_count(9)
        press(page, "Least loaded")
        expect(chosen).to_have_text(["pi-8"])  # the phones have free slots too, but one is on battery
        press(page, "None")
        page.get_by_text("192.0.2.10:7117").click()
        expect(chosen).to_have_text(["desktop-1"])


def test_a_killed_leader_appears_as_lost_and_the_page_carries_on(browser, site, tmp_path):
    job = gated_job(site, tmp_path, ["last"], "survivor")
    with opened(browser, site.url) as page:
        # The first leader has been replaced if it stalled for a second during the other tests.
        name = wait_for(lambda: agreed_leader(list(site.nodes.values())))
        expect(page.get_by_role("article", name=name).locator(".badge")).to_have_text("leader")
        # A client dials its own node first, but on a busy machine another one may answer sooner.
        attached = page.get_by_title("Attached to").get_attribute("title").split()[-1]
        for victim in {name, attached}:
            site.nodes[victim].kill()
        expect(page.get_by_role("article", name=name).locator(".badge")).to_have_text("lost")
        expect(page.locator("article .is-leader")).to_have_count(1)
        follow(page, "Events")
        expect(page.locator("tbody")).to_contain_text(f"{name} was lost")
        expect(page.locator("tbody")).to_contain_text(re.compile(rf"(?<!{name}) was elected leader"))
        (tmp_path / "last").touch()
        for victim in {name, attached}:
            site.nodes[victim].begin()
            site.nodes[victim].wait_ready()
        expect(page.locator("tbody")).to_contain_text(f"{name} started again")
        expect(page.locator("tbody")).to_contain_text(f"{name} was lost")
        expect(page.locator("tbody")).not_to_contain_text("joined")
        page.goto(f"{site.url}#/jobs/{job}")
        expect(job_state(page)).to_have_text("done")
