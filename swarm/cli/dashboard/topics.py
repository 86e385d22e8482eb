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
from swarm.cli.dashboard.events import History
from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.files import read_files
from swarm.cli.dashboard.http import PAGE_SIZE, STALL_S, HttpError, field, json_object, page_of, to_json
from swarm.cli.dashboard.job_page import JobPage
from swarm.cli.status.node_tasks import work_of
from swarm.client.management.queries import whole_job
from swarm.client.monitor import MeshView, Row
from swarm.client.views.scripts import ACTIVE, folded
from swarm.core.errors import SwarmError

JOBS_KEPT: Final = 6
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
        self._history = History()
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
            text, pause_s = await trio.to_thread.run_sync(self._message, read, wish, abandon_on_cancel=True)
            if text != before:
                await _send(socket, before := text)
            with trio.move_on_after(pause_s):
                await replaced.wait()

    def _reader(self, wish: Row) -> Reader | None:
        feed = self._feed
        readers: dict[str, Reader] = {
            "jobs": lambda: (listed_jobs(feed.view, wish), 1),
            "job": functools.partial(self._job, wish, functools.cache(self._owner), itertools.count()),
            "actors": lambda: ({"actors": feed.call("processes", {})}, 2),
            "files": lambda: (read_files(feed.mesh, field(wish, "path", "/"), page_of(wish)), 2),
            "events": lambda: (self._history.read(feed.monitor, feed.view), 2),
            "node": lambda: (self._node(field(wish, "node", "")), 5),
            "runs": functools.partial(self._runs, {}),
        }
        return readers.get(field(wish, "topic", ""))

    def _owner(self, job: str) -> str:
        return str(whole_job(self._feed.call, job)["job"])

    def _job(self, wish: Row, owner_of: Callable[[str], str], reads: Iterator[int]) -> tuple[Row, float]:
        """Return the page of the job that the user has submitted, whichever part of it is wished for."""
        wished = field(wish, "job", "")
        shown = self._job_page(owner_of(wished)).read(wish, wished, is_awaited=next(reads) == 0)
        is_going = shown["job"]["state"] in ACTIVE or shown["job"]["tasks"]["running"]
        return shown, 1 if is_going else PAUSE_MAX_S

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

    def _message(self, read: Reader, wish: Row) -> tuple[str, float]:
        began = time.thread_time()
        try:
            value, pause_s = read()
        except (SwarmError, TimeoutError, HttpError) as error:
            # A session's own errors advise programs, not the reader of a page.
            why = str(error) if self._feed.view.attached else "no node answers at present"
            value, pause_s = {"error": why}, 2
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
        "jobs": active[:PAGE_SIZE],
        "job_counts": Counter([job["state"] for job in jobs]),
    }


def listed_jobs(view: MeshView, wish: Row) -> Row:
    """Return the jobs that match a filter, unfinished ones first and then the newest, and their number."""
    search = field(wish, "search", "")
    state = field(wish, "state", "")
    found = [
        job
        for job in reversed(folded(view.jobs))
        if state in ("", job["state"])
        and search.casefold() in f"{job['name']} {job['job']} {job['submitter']}".casefold()
    ]
    found.sort(key=lambda job: job["state"] not in ACTIVE)
    return {"jobs": found[page_of(wish)], "found": len(found)}
