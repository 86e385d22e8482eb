"""The dashboard's routes. No request reaches one before `swarm.cli.dashboard.access` has admitted it."""

from __future__ import annotations

import ssl
import tempfile
import traceback
from collections.abc import Callable
from importlib import resources
from pathlib import Path
from typing import Final, TypeVar, final

import h11
import trio
import trio_websocket

from swarm.cli.dashboard import metrics
from swarm.cli.dashboard.access import Access
from swarm.cli.dashboard.deployer import Deployer
from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.http import HTML, Exchange, HttpError, Request, field, json_object
from swarm.cli.dashboard.job_page import whole_log
from swarm.cli.dashboard.lite import lite_page
from swarm.cli.dashboard.results import Results, save_download
from swarm.cli.dashboard.retrying import MeshOptions, retry
from swarm.cli.dashboard.topics import Topics
from swarm.cli.policy import computing_text
from swarm.cli.status.node_tasks import stack_of
from swarm.client.connection.locate import find_reach
from swarm.client.control import ask_daemon
from swarm.client.management.control import change_job
from swarm.client.monitor import Row
from swarm.client.views.svg import PALETTE, STYLESHEET
from swarm.core.errors import SwarmError
from swarm.wire.live import NO_TASK

T = TypeVar("T")

CONNECTIONS_MAX: Final = 200
_CSS: Final = "text/css; charset=utf-8"
_KINDS: Final = {".js": "text/javascript; charset=utf-8", ".css": _CSS, ".svg": "image/svg+xml"}
_JOB_ACTIONS: Final = ("/api/cancel", "/api/suspend", "/api/continue")
_GONE: Final = (
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    trio.TooSlowError,
    h11.RemoteProtocolError,
    trio_websocket.ConnectionClosed,
    HttpError,
)
"""The ways in which a connection ends early by the other side's doing."""


@final
class Server:
    """Serves the page of one mesh.

    Args:
        feed: the mesh.
        access: who may ask.
        folder: temporary, for uploads and downloads.
        tls: None for plain HTTP.
        options: how the feed's mesh is reached.
    """

    def __init__(
        self,
        feed: Feed,
        access: Access,
        folder: Path,
        tls: ssl.SSLContext | None = None,
        options: MeshOptions | None = None,
    ) -> None:
        self.deployer: Final = Deployer(feed, folder)
        self._feed = feed
        self._access = access
        self._folder = folder
        self._tls = tls
        self._options = options or MeshOptions()
        self._results = Results(folder)
        self._topics = Topics(feed, self.deployer, access.is_read_only)
        self._connections = 0
        static = resources.files("swarm.cli.dashboard") / "static"
        self._files = {
            f"/{file.name}": (file.read_text(encoding="utf-8"), _KINDS[Path(file.name).suffix])
            for file in static.iterdir()
            if Path(file.name).suffix in _KINDS
        }
        colours = [f".progress.group-{number} {{ --colour: {one}; }}" for number, one in enumerate(PALETTE)]
        self._files["/plots.css"] = (STYLESHEET + "\n".join(colours), _CSS)
        page = (static / "index.html").read_text(encoding="utf-8")
        self._files["/"] = (page.replace("{token}", access.token), HTML)

    async def run(self, listeners: list[trio.SocketListener]) -> None:
        """Serve until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._feed.run)
            await trio.serve_listeners(self._serve, listeners)

    async def _serve(self, connection: trio.SocketStream) -> None:
        if self._connections >= CONNECTIONS_MAX:
            return
        stream: trio.abc.Stream = connection
        if self._tls is not None:
            stream = trio.SSLStream(connection, self._tls, server_side=True, https_compatible=True)
        self._connections += 1
        try:
            await self._answer(Exchange(stream))
        except* _GONE:
            pass
        except* Exception as bugs:  # noqa: BLE001 - one request must not end the dashboard and its runs
            traceback.print_exception(bugs)
        finally:
            self._connections -= 1

    async def _answer(self, exchange: Exchange) -> None:
        request = await exchange.read()
        try:
            self._access.check_place(request)
            if self._access.redeem(request):
                await exchange.send("", status=303, location=f"/?token={self._access.token}")
                return
            request = self._access.admit(request)
            await (self._get if request.method == "GET" else self._act)(exchange, request)
        except HttpError as error:
            await exchange.refuse(error)
        except (SwarmError, TimeoutError) as error:
            await exchange.refuse(HttpError(409, str(error)))

    async def _get(self, exchange: Exchange, request: Request) -> None:
        path, feed = request.path, self._feed
        job = request.query.get("job", "")
        task = request.query.get("task", "")
        if path in self._files:
            await exchange.send(*self._files[path])
        elif path == "/live" and request.headers.get("upgrade", "").lower() == "websocket":
            async with exchange.websocket() as socket:
                await self._topics.serve(socket)
        elif path == "/metrics":
            await exchange.send(metrics.metrics_text(await feed.fresh_view()), metrics.CONTENT_TYPE)
        elif path == "/lite":
            await exchange.send(lite_page(feed.mesh.name, await feed.fresh_view()), HTML)
        elif path == "/api/results":
            wish = json_object(request.query.get("wish", ""))
            await exchange.send_json(await _in_thread(self._results.listing, feed.mesh, wish))
        elif path == "/api/log":
            await exchange.send((await _in_thread(whole_log, feed, job)).decode(errors="replace"))
        elif path == "/api/stack":
            await exchange.send_json(await _in_thread(self._stack, job, task))
        elif path == "/api/download":
            with tempfile.TemporaryDirectory(dir=self._folder, ignore_cleanup_errors=True) as folder:
                name = request.query.get("file")
                save = save_download if name is None else self._results.copy_file
                await exchange.send_file(await _in_thread(save, feed.mesh, job, name or task, Path(folder)))
        else:
            raise HttpError(404, "there is no such page")

    async def _act(self, exchange: Exchange, request: Request) -> None:
        path, query = request.path, request.query
        answer: Row = {}
        if (request.method, path) == ("PUT", "/api/upload"):
            await self.deployer.receive(query.get("upload", ""), query.get("name", ""), exchange.next_piece)
        elif request.method != "POST":
            raise HttpError(405, f"{request.method:.20} is not supported here")
        elif path in _JOB_ACTIONS:
            fields = await exchange.read_json()
            task = field(fields, "task", NO_TASK)
            op, job = path.removeprefix("/api/"), field(fields, "job", "")
            await _in_thread(change_job, self._feed.call, op, job, None if task == NO_TASK else task)
        elif path in ("/api/pause", "/api/resume"):
            fields, op = await exchange.read_json(), path.removeprefix("/api/")
            node, network = field(fields, "node", ""), field(fields, "network", False)
            answer = {"notice": await _in_thread(self._pause_or_resume, node, op, network)}
        elif path == "/api/retry":
            fields = await exchange.read_json()
            job, is_update = field(fields, "job", ""), field(fields, "update", False)
            answer = await _in_thread(retry, self._feed, self._options, self._folder, job, is_update)
        elif path == "/api/run":
            fields = await exchange.read_json()
            await self._feed.fresh_view(with_rates=False)
            answer = {"run": self.deployer.start(fields).number}
        elif path == "/api/stop":
            self.deployer.stop(await exchange.read_json())
        elif path == "/api/dismiss":
            self.deployer.dismiss(await exchange.read_json())
        else:
            raise HttpError(404, "there is no such action")
        await exchange.send_json(answer)

    def _pause_or_resume(self, node: str, op: str, network: bool) -> str:
        for row in self._feed.call("nodes", {"absent": True}):
            if row["id"] == node:
                reach = find_reach("", self._options.mesh, self._options.home)
                view = ask_daemon(reach, row, op, {"network": True} if network else {})
                if network:
                    return computing_text(row["name"], view["transfers"], "transferring objects")
                return computing_text(row["name"], view["reason"])
        raise HttpError(404, "there is no such node")

    def _stack(self, job: str, task: str) -> Row:
        if not task.isdecimal() or len(task) > 10:
            raise HttpError(400, f"{task[:20]!r} is not the index of a task")
        told, mesh = self._feed.call("job", {"job": job, "task": int(task)}), self._feed.mesh
        for node in mesh.nodes():
            if node["name"] == told["tasks_detail"][0]["node"]:
                return {"stack": stack_of(mesh, node["id"], told["job"], int(task))}
        raise SwarmError("it is not running at this moment")


async def _in_thread(function: Callable[..., T], *args: object) -> T:
    return await trio.to_thread.run_sync(function, *args, abandon_on_cancel=True)
