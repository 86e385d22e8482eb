"""What watching costs: a node's processor time, a bag's speed, and the page's response during a large job.

The dashboard and the browser run on the same machine as the two nodes, so their work slows the bag too.
"""

from __future__ import annotations

import contextlib
import os
import statistics
import threading
import time
from types import SimpleNamespace

import pytest

import swarm
from swarm.client.local import LocalNodes
from tests.dashboards import chromium, opened, start_dashboard
from tests.mesh_processes import Host, cpu_seconds, descendants, wait_for

IDLE_S = 20.0
ROUNDS = 24
BAG = 10_000
LARGE_JOB = 100_000
PANELS = ("Graph", "Tasks", "Logs", "Timeline")
OBSERVE = """() => {
    window.seen = {blocked: [0], moved: []};
    new PerformanceObserver(list => seen.blocked.push(...list.getEntries().map(one => one.duration)))
        .observe({type: "longtask"});
    new MutationObserver(() => seen.moved.push(performance.now()))
        .observe(document.querySelector(".totals .progress"), {attributeFilter: ["aria-valuenow"]});
}"""

pytestmark = [pytest.mark.bench, pytest.mark.timeout(900)]


@contextlib.contextmanager
def watched_mesh():
    """Give two nodes of one core, a client, a dashboard and a page that shows nothing yet."""
    nodes = LocalNodes(2, 1)
    with chromium() as browser, contextlib.ExitStack() as stack:
        stack.callback(nodes.stop)
        nodes.start()
        host = stack.enter_context(contextlib.closing(Host()))
        process, url = start_dashboard(host, "--home", str(nodes.homes[0].root))
        mesh = stack.enter_context(swarm.connect(home=nodes.homes[0].root))
        page = stack.enter_context(opened(browser, "about:blank"))
        mesh.gather(mesh.map(abs, range(1000)))
        pids = [int(ready["pid"]) for ready in nodes.ready]
        yield SimpleNamespace(
            mesh=mesh, home=nodes.homes[0].root, page=page, url=url, pids=[*pids, process.pid]
        )


@pytest.fixture(scope="module")
def site():
    with watched_mesh() as made:
        yield made


def watch(site, is_on):
    site.page.goto(site.url if is_on else "about:blank")
    if is_on:
        site.page.get_by_role("article").first.wait_for()


def core_shares(site, is_watched, seconds):
    """Return the percent of a core that each node and the dashboard use."""
    watch(site, is_watched)
    time.sleep(2)
    before = [cpu_seconds(pid) for pid in site.pids]
    time.sleep(seconds)
    return [100 * (cpu_seconds(pid) - spent) / seconds for pid, spent in zip(site.pids, before, strict=True)]


def spent_by(pids):
    spent = {}
    for pid in pids:
        with contextlib.suppress(OSError):  # a browser's processes come and go
            spent[pid] = cpu_seconds(pid)
    return spent


def run_bag(site):
    """Return a bag's seconds, and the processor time of dashboard and browser relative to the work's."""
    working = {os.getpid(), *site.pids[:2], *descendants(site.pids[0]), *descendants(site.pids[1])}
    pids = working | set(descendants(os.getpid()))
    before, began = spent_by(pids), time.perf_counter()
    site.mesh.gather([site.mesh.submit(abs, index) for index in range(BAG)])
    seconds = time.perf_counter() - began
    used = {pid: spent - before[pid] for pid, spent in spent_by(before).items()}
    work = sum([used.pop(pid, 0) for pid in working])
    return seconds, sum(used.values()) / work


def bag_rounds(site, rounds):
    """Yield watched by unwatched time, and the watchers' share, for each round; the order alternates."""
    for number in range(rounds):
        runs = {}
        for is_watched in (True, False) if number % 2 else (False, True):
            if is_watched != site.page.url.startswith("http"):
                watch(site, is_watched)
                time.sleep(1.5)  # loading the page is not watching
            runs[is_watched] = run_bag(site)
        yield runs[True][0] / runs[False][0], runs[True][1]


def large_job_response(site):
    """Return seconds: of each change of the panel, of the longest block, and between two updates at most."""
    page, switches = site.page, []
    with swarm.connect(home=site.home, name="large") as mesh:
        work = threading.Thread(target=lambda: mesh.gather([mesh.submit(abs, n) for n in range(LARGE_JOB)]))
        work.start()
        [identity] = wait_for(lambda: [row["job"] for row in site.mesh.jobs() if row["name"] == "large"])
        page.goto(f"{site.url}#/jobs/{identity}")
        page.locator(".plot svg").wait_for()
        page.evaluate(OBSERVE)
        while work.is_alive():
            name = PANELS[len(switches) % len(PANELS)]
            began = time.perf_counter()
            page.get_by_role("link", name=name, exact=True).click()
            page.locator(f'section[aria-label="{name}"][aria-busy="false"]').wait_for(state="attached")
            switches.append(time.perf_counter() - began)
            work.join(2)
        seen = page.evaluate("seen")
    gaps = [later - earlier for earlier, later in zip(seen["moved"], seen["moved"][1:], strict=False)]
    return switches, max(seen["blocked"]) / 1000, max(gaps) / 1000


def test_watching_costs_a_node_under_one_percent_of_a_core(site, capsys):
    alone, watched = core_shares(site, False, IDLE_S), core_shares(site, True, IDLE_S)
    with capsys.disabled():
        for name, before, after in zip(
            ("attached node", "other node", "dashboard"), alone, watched, strict=True
        ):
            print(f"\n{name}: {before:.2f} % of a core unwatched, {after:.2f} % watched", end="")
    assert max(watched[0] - alone[0], watched[1] - alone[1]) < 1


def test_watching_slows_the_bag_by_under_five_percent(site, capsys):
    ratios, shares = zip(*bag_rounds(site, ROUNDS), strict=True)
    low, median, high = statistics.quantiles(ratios)
    with capsys.disabled():
        print(f"\nwatched / unwatched: median {median:.3f}, quartiles {low:.2f} to {high:.2f}")
        print(f"dashboard and browser add {statistics.median(shares):.1%} to the processor time")
    assert median < 1.05


def test_the_page_responds_during_a_large_job(site, capsys):
    switches, blocked_s, gap_s = large_job_response(site)
    with capsys.disabled():
        print(f"\n{len(switches)} changes of panel: median {statistics.median(switches):.2f} s,", end=" ")
        print(f"longest {max(switches):.2f} s; longest block {blocked_s:.3f} s; longest pause {gap_s:.1f} s")
    assert blocked_s < 0.5
    assert statistics.median(switches) < 2
    assert gap_s < 5
