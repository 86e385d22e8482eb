"""The dashboard of boards with separate disks, in the browser of another machine, over TLS."""

import json
import re
import time

import pytest

from tests.dashboards import chromium, opened, start_dashboard
from tests.mesh_processes import wait_for
from tests.netns import boards, lab

expect = pytest.importorskip("playwright.sync_api", reason="the browser tests need playwright").expect

pytestmark = [lab.skipped_for(boards.why_not()), pytest.mark.timeout(600)]

CLOCKS_APART_S = 30


@pytest.fixture(scope="module")
def site():
    """Give three boards, and a page of the dashboard that the laptop serves to a fourth host."""
    with boards.Boards(3, "--cores=1", cpu=None, mbit=None) as house:
        house.start()
        _, url = start_dashboard(house.client, "--listen", house.client.address)
        assert url.startswith(f"https://{house.client.address}:")
        with chromium(house.lab.host()) as browser, opened(browser, url, ignore_https_errors=True) as page:
            yield house, page


def drop(page, folder):
    """Drag a folder from the desktop onto the page's drop zone."""
    box = page.locator("label.drop").bounding_box()
    devtools = page.context.new_cdp_session(page)
    data = {"items": [], "files": [str(folder)], "dragOperationsMask": 1}
    for kind in ("dragEnter", "dragOver", "drop"):
        devtools.send(
            "Input.dispatchDragEvent", {"type": kind, "x": box["x"] + 9, "y": box["y"] + 9, "data": data}
        )


def test_a_dragged_folder_reaches_each_disk(site, tmp_path):
    house, page = site
    (tmp_path / "app/data").mkdir(parents=True)
    for number in range(120):  # a browser lists a hundred at a time
        (tmp_path / f"app/data/{number}.txt").write_text(f"{number}\n")
    page.get_by_role("link", name="Deploy", exact=True).click()
    page.get_by_role("button", name="All", exact=True).click()
    drop(page, tmp_path / "app")
    page.get_by_label("Directory on the nodes").fill("deployed")
    page.get_by_label("Command").fill("cat app/data/* | wc -l; pwd")
    page.get_by_role("button", name="Deploy", exact=True).click()
    folders = set()
    for board in house:
        output = page.get_by_role("region", name=f"Output of {board.name}")
        expect(output).to_contain_text(re.compile(r"120\s+/.*deployed"))
        folders.add(output.inner_text().split()[-1])
    assert len(folders) == 3


def test_a_node_behind_a_partition_is_lost_at_its_true_time_and_comes_back(site):
    house, page = site
    page.get_by_role("link", name="Nodes", exact=True).click()
    attached = page.get_by_title("Attached to").get_attribute("title").split()[-1]
    apart = next(board for board in house if board.name != attached)
    badge = page.get_by_role("article", name=apart.name).locator(".badge")
    cut_at = time.time()
    house.lab.separate([apart.host])
    expect(badge).to_have_text("lost")
    expect(page.get_by_role("article", name=apart.name)).to_contain_text(re.compile(r"last seen .*\d"))

    def row():
        return next(row for row in json.loads(house.command("nodes", "--json")) if row["name"] == apart.name)

    wait_for(lambda: row()["state"] == "dead", what="the loss in `swarm nodes`")
    assert cut_at - CLOCKS_APART_S < row()["last_seen"] <= time.time()
    house.lab.reunite()
    expect(page.locator("article .badge", has_text="lost")).to_have_count(0)
    page.get_by_role("link", name="Events", exact=True).click()
    expect(page.locator("tbody")).to_contain_text(f"{apart.name} was lost")
    expect(page.locator("tbody")).to_contain_text(f"{apart.name} is back")
    for board in house:  # the node that was cut off has lost the others, but they were not gone
        if board is not apart:
            expect(page.locator("tbody")).not_to_contain_text(f"{board.name} was lost")
