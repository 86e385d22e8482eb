"""The dashboard's server on a real socket: who gets an answer, and what bad requests do."""

from __future__ import annotations

import json
import re
import socket
from importlib import resources
from urllib.parse import quote, urlsplit

import pytest
import trio
import trio_websocket

from swarm.cli.dashboard.access import Access
from swarm.cli.dashboard.http import HttpError, Request
from swarm.core.errors import ConfigError
from tests.dashboards import GeneratedMesh, fetch, served, token_of

SCRIPT = "<img src=x onerror=alert(1)>"
READS = ("/", "/app.js", "/style.css", "/metrics", "/lite", "/live", "/api/results", "/api/download", "/none")
ACTIONS = ("cancel", "suspend", "continue", "retry", "run", "stop", "dismiss")


@pytest.fixture(scope="module")
def mesh():
    return GeneratedMesh(5, job_name=SCRIPT)


@pytest.fixture(scope="module")
def url(mesh):
    with served(mesh, history_s=10) as made:
        yield made


def post(url, action, body, **headers):
    text = body if isinstance(body, str) else json.dumps(body)
    return fetch(url, f"/t/{token_of(url)}/api/{action}", "POST", headers, text)


def first_message(url, path):
    async def listen():
        async with trio_websocket.open_websocket_url(f"ws://{urlsplit(url).netloc}{path}") as live:
            return json.loads(await live.get_message())

    return trio.run(listen)


@pytest.mark.parametrize(
    "way", ["{path}", "{path}?token=", "{path}?token=wrong", "/t/wrong{path}", "/t/%ff{path}"]
)
def test_without_the_token_there_is_nothing(url, mesh, way):
    calls = list(mesh.calls)
    answers = [fetch(url, way.format(path=path)) for path in READS]
    answers += [fetch(url, way.format(path=f"/api/{name}"), "POST", body="{}") for name in ACTIONS]
    answers.append(fetch(url, way.format(path="/api/upload"), "PUT", body="data"))
    assert {(status, body[:29]) for status, _, body in answers} == {(401, b"the token is missing or wrong")}
    assert mesh.calls == calls


def test_the_token_comes_in_the_query_the_path_or_a_header(url):
    token = token_of(url)
    assert fetch(url, f"/app.js?token={token}")[0] == fetch(url, f"/t/{token}/app.js")[0] == 200
    assert fetch(url, "/metrics", headers={"Authorization": f"Bearer {token}"})[0] == 200
    assert fetch(url, "/metrics", headers={"Authorization": f"Bearer {token[:-1]}"})[0] == 401


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://elsewhere.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Host": "elsewhere.example"},
        {"Host": "localhost.elsewhere.example", "Origin": "http://localhost.elsewhere.example"},
        {"Host": "192.0.2.1"},
    ],
)
def test_a_foreign_origin_or_host_gets_nothing_even_with_the_token(url, mesh, headers):
    assert fetch(url, f"/?token={token_of(url)}", headers=headers)[0] == 403
    assert post(url, "cancel", {"job": "foreign"}, **headers)[0] == 403
    assert "foreign" not in str(mesh.calls)


def test_a_forwarded_port_is_no_foreign_host(url):
    headers = {"Host": "localhost:9", "Origin": "http://localhost:9"}
    assert fetch(url, f"/?token={token_of(url)}", headers=headers)[0] == 200


def test_the_websocket_is_guarded_like_the_rest(url):
    path = f"/t/{token_of(url)}/live"
    assert first_message(url, path)["mesh"] == "generated"
    upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
    upgrade["Sec-WebSocket-Key"] = "A" * 22 + "=="
    assert fetch(url, path, headers=upgrade)[0] == 101
    assert fetch(url, "/live", headers=upgrade)[0] == 401
    assert fetch(url, path, headers={**upgrade, "Origin": "http://elsewhere.example"})[0] == 403


def test_every_response_has_the_policy_and_no_cookie(url):
    for path in ("/", f"/?token={token_of(url)}", f"/lite?token={token_of(url)}"):
        headers = fetch(url, path)[1]
        assert headers["content-security-policy"].startswith("default-src 'none'")
        assert "unsafe" not in headers["content-security-policy"]
        assert "set-cookie" not in headers


def test_the_page_needs_only_files_of_the_package(url):
    files = list((resources.files("swarm.cli.dashboard") / "static").iterdir())
    texts = "".join([file.read_text(encoding="utf-8") for file in files])
    names = {*re.findall(r'from "\./(\w+\.js)"', texts), *re.findall(r"\{token\}/(\w+\.\w+)", texts)}
    assert len(names) > 10
    assert {fetch(url, f"/t/{token_of(url)}/{name}")[0] for name in names} == {200}
    assert set(re.findall(r"https?://[\w.]+", texts)) == {"http://www.w3.org"}  # the namespace of SVG


def test_the_plain_page_escapes_names(url):
    page = fetch(url, f"/lite?token={token_of(url)}")[2].decode()
    assert "&lt;img src=x" in page
    assert SCRIPT not in page
    assert "phone-4" in page


def test_a_head_request_gets_a_line_and_no_traceback(url, capfd):
    assert fetch(url, f"/?token={token_of(url)}", "HEAD")[0] == 405
    assert fetch(url, "/", "HEAD")[0] == 401
    assert fetch(url, f"/?token={token_of(url)}")[0] == 200
    assert capfd.readouterr().err == ""


def test_read_only_refuses_every_action():
    mesh = GeneratedMesh(1)
    with served(mesh, is_read_only=True) as url:
        assert {post(url, action, {"job": "a"})[0] for action in ACTIONS} == {403}
        assert fetch(url, f"/api/upload?token={token_of(url)}", "PUT", body="x")[0] == 403
        assert fetch(url, f"/?token={token_of(url)}")[0] == 200
    assert mesh.calls == []
    assert mesh.looks == 0, "nodes are sampled only for somebody who watches"


@pytest.mark.parametrize(
    ("action", "body", "status", "words"),
    [
        ("cancel", "[1]", 400, "JSON object"),
        ("cancel", "[" * 100_000, 400, "JSON object"),
        ("cancel", " " * 300_000, 413, "at most"),
        ("cancel", {"job": 5}, 400, "job must be of type str, not 5"),
        ("run", {"command": "true"}, 400, "choose at least one node"),
        ("run", {"command": "true", "nodes": ["gone"]}, 409, "no longer alive"),
        ("run", {"command": " ", "nodes": ["00" + "a" * 24]}, 400, "type a command"),
        ("run", {"upload": "../x", "nodes": ["00" + "a" * 24]}, 400, "hexadecimal"),
        ("remove", {}, 404, "no such action"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_bad_action_gets_one_line(url, action, body, status, words):
    answer = post(url, action, body)
    assert answer[0] == status
    assert words in answer[2].decode()


@pytest.mark.parametrize("name", ["", "../out", "/absolute", "a/../../out", "a//b", "a\0b"])
def test_an_upload_stays_in_its_folder(url, name):
    path = f"/t/{token_of(url)}/api/upload?upload=0123456789&name={quote(name)}"
    assert fetch(url, path, "PUT", body="data")[0] == 400


def test_garbage_ends_only_its_connection(url, capfd):
    place = urlsplit(url)
    upgrade = f"GET /t/{token_of(url)}/live HTTP/1.1\r\nHost: {place.netloc}\r\nUpgrade: websocket\r\n\r\n"
    for garbage in (b"\x16\x03\x01" * 99, b"GET / HTTP/1.0\r\n\r\n", b"GET /", upgrade.encode()):
        with socket.create_connection((place.hostname, place.port)) as connection:
            connection.sendall(garbage)
            connection.shutdown(socket.SHUT_WR)
            assert b" 200 " not in connection.recv(100)
    assert fetch(url, f"/?token={token_of(url)}")[0] == 200
    assert capfd.readouterr().err == ""


def test_the_ticket_for_the_browser_works_once():
    access = Access()
    assert not access.redeem(Request("GET", "/", {"ticket": ""}, {}))
    request = Request("GET", "/", {"ticket": access.new_ticket()}, {})
    with pytest.raises(HttpError):
        access.admit(Request("GET", "/", {"token": request.query["ticket"]}, {}))
    assert [access.redeem(request), access.redeem(request)] == [True, False]


@pytest.mark.parametrize("token", ["short", "with space in it, and long", '"><script>aaaaaaaaaaaa'])
def test_a_weak_token_is_refused(token):
    with pytest.raises(ConfigError, match="SWARM_DASHBOARD_TOKEN"):
        Access(token)
