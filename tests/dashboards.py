"""For tests of the dashboard: a browser, the command as a process, and a server on a generated mesh."""

from __future__ import annotations

import contextlib
import http.client
import math
import shutil
import socket
import ssl
import tempfile
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trio

from swarm.cli.dashboard.access import Access
from swarm.cli.dashboard.feed import Feed, point_of
from swarm.cli.dashboard.server import Server
from swarm.client.monitor import MeshView, why_idle, with_sample
from swarm.client.node_rows import why_unavailable

BROWSERS = ("chromium", "chromium-browser", "google-chrome")
QUIET = (
    *("--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"),
    *("--disable-component-update", "--disable-sync", "--no-proxy-server"),
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
PATIENCE_MS = 60_000


@contextlib.contextmanager
def chromium(host=None):
    """Give a headless browser; skip the test if there is none.

    It reaches only this machine, or runs on a host of a `Lab` and reaches only that network.
    """
    playwright = pytest.importorskip("playwright.sync_api", reason="the browser tests need playwright")
    path = next(filter(None, map(shutil.which, BROWSERS)), None)
    if path is None:
        pytest.skip("the browser tests need Chromium on PATH")
    playwright.expect.set_options(timeout=PATIENCE_MS)
    words = list(QUIET)
    if host is not None:
        launcher = host.folder / "browser"
        launcher.write_text(f'#!/bin/sh\nexec ip netns exec {host.namespace} {path} "$@"\n')
        launcher.chmod(0o755)
        path = launcher
        words[-1] += ", EXCLUDE 10.93.0.*"
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=path, args=words)
        try:
            yield browser
        finally:
            browser.close()


@contextlib.contextmanager
def opened(browser, url, **options):
    """Give a page at a URL. It must end without errors of scripts or violations of the security policy."""
    with contextlib.closing(browser.new_context(**options)) as context:
        context.set_default_timeout(PATIENCE_MS)
        page, errors = context.new_page(), []
        page.on("pageerror", lambda error: errors.append(error.stack))
        page.on("console", lambda line: line.type == "error" and errors.append(line.text))
        page.goto(url)
        yield page
        assert [error for error in errors if "status of 4" not in error and "WebSocket" not in error] == []


def start_dashboard(host, *words, environment=None):
    """Start `swarm dashboard` and return the process and its URL."""
    process = host.swarm("dashboard", "--no-open", "--port", "0", *words, environment=environment)
    url = process.stdout.readline().strip()
    assert url.startswith("http"), process.communicate()
    return process, url


def fetch(url, path, method="GET", headers=None, body=None, tls=None):
    """Return (status, headers, body) of a request to the server of a URL; nothing adds a token."""
    place = urlsplit(url)
    if place.scheme == "https":
        connection = http.client.HTTPSConnection(
            place.netloc, timeout=60, context=tls or ssl.create_default_context()
        )
    else:
        connection = http.client.HTTPConnection(place.netloc, timeout=60)
    with contextlib.closing(connection):
        connection.request(method, path, body, headers or {})
        with connection.getresponse() as response:
            return response.status, response.headers, response.read()


def token_of(url):
    return urlsplit(url).query.removeprefix("token=")


MACHINES = (  # name, cores, GB of memory, architecture, network
    ("desktop", 16, 32, "x86_64", "wired"),
    ("laptop", 8, 16, "aarch64", "wifi"),
    ("pi", 4, 4, "aarch64", "wired"),
    ("phone", 8, 6, "aarch64", "wifi"),
    ("zero", 1, 0.5, "armv6l", "wifi"),
)


def generated_node(number, now):
    """Return a row of `swarm nodes` with a sample. Phones hide most sensors, and every tenth node is lost."""
    kind, cores, size, arch, network = MACHINES[number % len(MACHINES)]

    def wave(period_s, phase=0):
        return (
            1
            + math.sin(now / period_s + number + phase) * 0.8
            + math.sin(now / period_s * 5.3 + 2 * phase) * 0.2
        ) / 2

    reason = {3: "on battery", 7: "idle"}.get(number % 10, "")
    loads = [round(wave(40, core / 3) * (0.1 if reason else 1), 2) for core in range(cores)]
    row = {
        "id": f"{number:02d}".ljust(26, "a"),
        "name": f"{kind}-{number + 1}",
        "address": f"192.0.2.{number + 10}:7117",
        "state": "dead" if number % 10 == 9 else "alive",
        "leader": number == 0,
        "slots": float(cores),
        "speed": 1.0,
        "slots_free": cores if reason else cores - math.ceil(sum(loads)),
        "python": "3.12",
        "arch": arch,
        "network": network,
        "memory": size * 1e9,
        "memory_free": size * 4e8,
        "reason": reason,
        "charging": None,
        "tags": [f"kind={kind}", *([] if kind in ("phone", "laptop") else ["power=mains"])],
        "services": ["ana:web", "distcc"] if kind == "desktop" else [],
        "services_more": 0,
        "resources": {},
        **dict.fromkeys(("disk_full", "undervoltage", "throttled"), number == 2),
    }
    sample = {"uptime_s": 9000 * (number + 1) ** 2, "host": row["name"], "kernel": "Linux 6.12", "time": now}
    if kind in ("phone", "laptop"):
        sample |= {"battery": round(40 + 50 * wave(900)), "charging": kind == "laptop"}
    if kind != "phone":
        rates = {
            "received_bytes_s": round(4e6 * wave(25) ** 4),
            "sent_bytes_s": round(1e6 * wave(33, 1) ** 3),
        }
        sample |= {
            "rates": {"cores": loads, "cpu": sum(loads) / cores, **rates},
            "memory_total": size * 1e9,
            "memory_used": size * 1e9 * (0.3 + 0.5 * wave(200)),
            "load": sum(loads),
            "swap_total": 0 if kind == "desktop" else 2e9,
            "swap_used": 0 if kind == "desktop" else 1.5e8,
            "temperature": 45 + 38 * wave(90),
        }
    node = with_sample(row, sample if row["state"] == "alive" else {})
    return {**node, "why_idle": why_idle(node, [], True), "takes_tasks": not why_unavailable(node)}


class GeneratedMesh:
    """Stands for a mesh and its monitor, with any number of nodes; it counts looks and notes questions."""

    name = "generated"

    def __init__(self, count, job_name="render"):
        self.count, self.job_name, self.looks, self.calls = count, job_name, 0, []
        self._began = time.time() - 900

    def view_at(self, now):
        tasks = {"total": 50_000, "done": int(30 * (now - self._began)), "failed": 0, "running": 9}
        job = {"job": "a" * 26, "name": self.job_name, "state": "running", "tasks": tasks, "reason": ""}
        nodes = [generated_node(number, now) for number in range(self.count)]
        jobs = [{**job, "submitter": "ana", "wall_s": now - self._began}] if nodes else []
        return MeshView("desktop-1", "desktop-1", nodes, jobs, "")

    def look(self):
        self.looks += 1
        return self.view_at(time.time())

    def ask_node(self, node, subject):
        return []

    def call(self, op, args, timeout):
        self.calls.append((op, args))
        return []


@contextlib.contextmanager
def served(mesh, history_s=0, **access):
    """Give the URL of a dashboard on a `GeneratedMesh`, which runs in a thread."""
    feed = Feed(mesh, lambda: mesh)
    feed.monitor = mesh
    times = [time.time() - ago for ago in range(history_s, 0, -2)]
    feed.history.extend([point_of(mesh.view_at(moment), moment) for moment in times])
    checker, stop = Access(**access), threading.Event()

    async def serve():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.run, [trio.SocketListener(trio.socket.from_stdlib_socket(listener))])
            await trio.to_thread.run_sync(stop.wait)
            nursery.cancel_scope.cancel()

    with tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", 0)) as listener:
        server = Server(feed, checker, Path(folder))
        thread = threading.Thread(target=trio.run, args=(serve,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}/?token={checker.token}"
        finally:
            stop.set()
            thread.join()
