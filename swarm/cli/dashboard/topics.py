"""The live connection of one page.

The server sends ``hello`` once, and ``view`` about every second. The page sends a *wish*, such as ``{"topic":
"job", "job": ID, "panel": "logs", "serial": 7}``, and gets ``topic`` messages with that serial number
whenever the answer changes, until its next wish. So only what somebody looks at is asked of the mesh.
"""

from __future__ import annotations

import functools
import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, final

import trio
from trio_websocket import WebSocketConnection

from swarm.cli.dashboard.deployer import Deployer
from swarm.cli.dashboard.events import read_events
from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.files import read_files
from swarm.cli.dashboard.http import STALL_S, HttpError, field, json_object, to_json
from swarm.cli.dashboard.job_page import JobPage
from swarm.cli.status.node_tasks import work_of
from swarm.client.monitor import MeshView, Row
from swarm.client.views.scripts import ACTIVE, as_one, folded, script_with_work
from swarm.core.errors import SwarmError

JOBS_KEPT: Final = 6
PARTS_LISTED_MAX: Final = 100
JOBS_LISTED_MAX: Final = 200
CPU_SHARE_MAX: Final = 0.05
"""Of a core, for reading one topic: a large job is refreshed less often."""
PAUSE_MAX_S: Final = 10.0

Reader = Callable[[], tuple[Row, float]]
"""Blocks; returns a topic's present value, and the seconds until it is worth reading again."""


@final
class Topics:
    """Serves the WebSockets of all pages."""

    def __init__(self, feed: Feed, deployer: Deployer, is_read_only: bool) -> None:
        self._feed = feed
        self._deployer = deployer
        self._is_read_only = is_read_only
        self._job_page = functools.lru_cache(JOBS_KEPT)(functools.partial(JobPage, feed))

    async def serve(self, socket: WebSocketConnection) -> None:
        """Keep a page up to date.

        Raises:
            trio_websocket.ConnectionClosed, trio.TooSlowError: the page has gone.
            HttpError: it sends what no page does.
        """
        feed = self._feed
        with feed.watching():
            hello = {"mesh": feed.mesh.name, "read_only": self._is_read_only, "history": list(feed.history)}
            await _send(socket, to_json({"type": "hello", **hello}))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_views, socket)
                replaced = trio.Event()
                while True:
                    wish = json_object(await socket.get_message())
                    replaced.set()  # a cancellation could cut a message in half
                    replaced = trio.Event()
                    nursery.start_soon(self._send_topic, socket, wish, replaced)

    async def _send_views(self, socket: WebSocketConnection) -> None:
        while True:
            view = await self._feed.next_view()
            await _send(
                socket, to_json({"type": "view", "point": self._feed.history[-1], **view_fields(view)})
            )

    async def _send_topic(self, socket: WebSocketConnection, wish: Row, replaced: trio.Event) -> None:
        read, before = self._reader(wish), ""
        await self._feed.fresh_view(with_rates=False)
        while read is not None and not replaced.is_set():
            text, pause_s = await trio.to_thread.run_sync(_message, read, wish, abandon_on_cancel=True)
            if text != before:
                await _send(socket, before := text)
            with trio.move_on_after(pause_s):
                await replaced.wait()

    def _reader(self, wish: Row) -> Reader | None:
        feed = self._feed
        readers: dict[str, Reader] = {
            "jobs": lambda: (listed_jobs(feed.view, field(wish, "search", ""), field(wish, "state", "")), 1),
            "job": functools.partial(self._job, wish, itertools.count()),
            "actors": lambda: ({"actors": feed.call("processes", {})}, 2),
            "files": lambda: (read_files(feed.mesh, field(wish, "path", "/")), 2),
            "events": lambda: (read_events(feed.monitor, feed.view), 3),
            "node": lambda: (self._node(field(wish, "node", "")), 5),
            "runs": functools.partial(self._runs, {}),
        }
        return readers.get(field(wish, "topic", ""))

    def _job(self, wish: Row, reads: Iterator[int]) -> tuple[Row, float]:
        is_awaited = next(reads) == 0
        shown = self._job_page(field(wish, "job", "")).read(wish, is_awaited)
        if "script" in shown["job"]:
            shown = self._with_work(shown, wish, is_awaited)
        return shown, 1 if shown["job"]["state"] in ACTIVE else PAUSE_MAX_S

    def _with_work(self, shown: Row, wish: Row, is_awaited: bool) -> Row:
        """Return the page of a script with the tasks of a job that it started: the ``part`` wished for."""
        rows = self._feed.view.jobs
        script = script_with_work(shown["job"], rows)
        kept = set(script.get("work", {}).get("jobs", []))
        parts = [row for row in rows if row["job"] in kept and row["tasks"]["total"]][-PARTS_LISTED_MAX:]
        shown = {**shown, "job": {**as_one(script), "own_tasks": script["tasks"]}, "parts": parts}
        if not parts or "task" in wish:
            return shown
        wished = [row for row in parts if row["job"] == wish.get("part")]
        part = (wished or sorted(parts, key=lambda row: (row["state"] in ACTIVE, row["tasks"]["total"])))[-1]
        is_own = shown["panel"] in ("logs", "results")
        inner = self._job_page(part["job"]).read({} if is_own else wish, is_awaited)
        job = {**shown["job"], "groups": inner["job"]["groups"]}
        more = {"job": job, "part": part["job"], "failures": shown["failures"] + inner["failures"]}
        return {**(shown if is_own else {**shown, **inner}), **more}

    def _node(self, node: str) -> Row:
        (work,) = work_of(self._feed.mesh, [{"id": node, "name": ""}])
        return {"processes": self._feed.monitor.ask_node(node, "processes"), "work": work}

    def _runs(self, cursors: dict[int, int]) -> tuple[Row, float]:
        """Return the runs with the output that this page has not had yet."""
        rows = []
        for number, run in self._deployer.runs.items():
            row, cursors[number] = run.describe(cursors.get(number, 0))
            rows.append({**row, "cursor": cursors[number]})
        return {"runs": rows}, 0.2


def _message(read: Reader, wish: Row) -> tuple[str, float]:
    began = time.thread_time()
    try:
        value, pause_s = read()
    except (SwarmError, TimeoutError, HttpError) as error:
        value, pause_s = {"error": str(error)}, 2
    text = to_json({"type": "topic", "serial": wish.get("serial"), **value})
    return text, max(pause_s, min((time.thread_time() - began) / CPU_SHARE_MAX, PAUSE_MAX_S))


async def _send(socket: WebSocketConnection, text: str) -> None:
    with trio.fail_after(STALL_S):
        await socket.send_message(text)


def view_fields(view: MeshView) -> Row:
    """Return what every tab gets of a view: all nodes, and the jobs that have not ended."""
    jobs = folded(view.jobs)
    active = [job for job in jobs if job["state"] in ACTIVE]
    return {
        "attached": view.attached,
        "leader": view.leader,
        "problem": view.problem,
        "incomplete": view.incomplete,
        "nodes": view.nodes,
        "jobs": active[:JOBS_LISTED_MAX],
        "job_counts": Counter([job["state"] for job in jobs]),
    }


def listed_jobs(view: MeshView, search: str, state: str) -> Row:
    """Return the jobs that match a filter, unfinished ones first and then the newest, and their number."""
    found = [
        job
        for job in reversed(folded(view.jobs))
        if state in ("", job["state"])
        and search.casefold() in f"{job['name']} {job['job']} {job['submitter']}".casefold()
    ]
    found.sort(key=lambda job: job["state"] not in ACTIVE)
    return {"jobs": found[:JOBS_LISTED_MAX], "found": len(found)}
