"""Requests that the client's own servers take: the dashboard, shared folders and distcc."""

import contextlib
import io
import json
import os

import h11
import trio
import trio.testing

from swarm.cli.dashboard import access, http
from swarm.localfiles.access import Access
from swarm.localfiles.messages import unpacked
from swarm.tools.distccd import read_request
from tests.fuzz.mutation import JSON
from tests.fuzz.target import empty_folder, reader

TOKEN = b"0123456789abcdef"
PAGES = [
    b"GET /t/%s/job?job=%%41&ticket=1 HTTP/1.1\r\nHost: [::1]:80\r\nOrigin: http://[::1]:80\r\n\r\n" % TOKEN,
    b"POST /cancel HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n" % TOKEN
    + b'Transfer-Encoding: chunked\r\n\r\nc\r\n{"job": "ab"\r\n1\r\n}\r\n0\r\n\r\n',
]
SHARE_REQUESTS = [
    ["read", "shared/a", {"start": 0, "size": 9, "version": ""}],
    ["write", "shared/b/c", {"key": "k", "offset": 0, "commit": "a", "once": "o", "mode": 493}],
    ["rename", "shared/a", {"target": "shared/../shared/b"}],
    ["remove", "shared/link", {"recursive": True}],
    ["ls", "shared", {"recursive": True}],
]
COMPILATIONS = [
    b"DIST00000001ARGC00000002ARGV00000002ccARGV00000002-cDOTI00000006int a;",
    b"DIST00000003CDIR00000001/ARGC00000001ARGV00000002ccNFIL00000001NAME00000001aFILE00000001;",
]


async def _page(data):
    browser, server = trio.testing.memory_stream_pair()
    await browser.send_all(data)
    await browser.send_eof()
    exchange, guard = http.Exchange(server), access.Access(TOKEN.decode())
    guard.new_ticket()
    request = await exchange.read()
    try:
        guard.check_place(request)
        assert not guard.redeem(request)
        if guard.admit(request).method != "GET":
            http.field(await exchange.read_json(), "job", "")
        await exchange.send_json(request.query)
    except http.HttpError as error:
        await exchange.refuse(error)


def _share(data):
    (operation, path, options), given = unpacked([len(data).to_bytes(4), data, b"new"])
    root, share = empty_folder(), Access()
    for named in (path, dict(options).get("target", path)):
        if not os.path.normpath(root / named).startswith(f"{root}/"):
            return  # even a faulty share must touch nothing but this folder
    (root / "shared").mkdir()
    (root / "shared/a").write_text("a")
    (root / "share").write_text("private")
    (root / "shared/link").symlink_to("../share")
    share.allow(str(root / "shared"), True)
    try:
        with contextlib.chdir(root):
            assert share.perform(operation, path, options, [given] * (operation == "write"))[1] in (b"", b"a")
    finally:
        assert {one.name for one in root.iterdir()} - {"shared"} == {"share"}
        assert (root / "share").read_text() == "private"


REQUEST_TARGETS = [
    reader(
        "dashboard-http",
        lambda data: trio.run(_page, data),
        PAGES,
        (h11.RemoteProtocolError, trio.BrokenResourceError),
    ),
    reader(
        "share",
        _share,
        [json.dumps(request).encode() for request in SHARE_REQUESTS],
        (OSError, ValueError, TypeError, OverflowError, RecursionError),
        JSON,
    ),
    reader("distcc", lambda data: read_request(io.BytesIO(data)), COMPILATIONS, (EOFError, ValueError)),
]
