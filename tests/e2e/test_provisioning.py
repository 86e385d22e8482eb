"""A machine with nothing but Python becomes a member by a pasted line; cards hold what they should."""

from __future__ import annotations

import http.client
import json
import os
import re
import shlex
import signal
import sys
from pathlib import Path

import pytest

from swarm.version import is_compiled
from tests import cards
from tests.mesh_processes import Host, finished, finished_json, finished_well, free_port, is_running, wait_for

LOCAL = ("--no-multicast", "--listen", "127.0.0.1")


def fetch(port: int, path: str) -> tuple[int, bytes]:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def bare_machine(host: Host) -> dict[str, str]:
    """Return the variables of a user whose only programs are a Python without packages, and a shell."""
    (host.folder / "bin").mkdir()
    (host.folder / "bin/python3").symlink_to(Path(sys.executable).resolve())
    (host.folder / "bin/sh").symlink_to("/bin/sh")
    (host.folder / "user").mkdir()
    places = {"HOME": "user", "XDG_DATA_HOME": "user/data", "PATH": "bin", "SWARM_HOME": "board"}
    return {"PYTHONPATH": "", **{name: str(host.folder / place) for name, place in places.items()}}


@pytest.mark.gate
@pytest.mark.slow
def test_a_pasted_line_adds_a_member_until_it_expires(host: Host) -> None:
    member, board = host.node("member", *LOCAL), host.node("board")
    invitation = member.join("--new")["invitation"]
    home, variables = ["--home", str(member.home.root)], bare_machine(host)
    words = ["--install", "--offline", "--json", "--listen", "0.0.0.0", *home]
    offer = finished_json(host.swarm("invite", *words, environment={"TMPDIR": str(host.folder)}))
    line, port = offer["command"], offer["port"]
    assert '"127.0.0.1"' in line

    def refused(command: str) -> str:
        code, _, error = finished(host.spawn("/bin/sh", "-c", command, environment=variables))
        assert (code, error.count("\n"), list((host.folder / "user").iterdir())) == (1, 1, []), error
        return error

    token = re.search(r'"/(\w+)/install.py"', line)[1]
    status, script = fetch(port, f"/{token}/install.py")
    assert status == 200
    assert not [secret for secret in (invitation[:40], shlex.split(line)[-1]) if secret.encode() in script]
    for path in ("/", "/install.py", f"/{token[:-1]}/install.py", f"/{token}/", f"/{token}/../member/mesh"):
        assert fetch(port, path)[0] == 403
    assert "cut off" in refused(line[:-1])
    (served,) = host.folder.glob("swarm-offer-*")
    for path, words in ((served / "install.py", "did not send"), (next(served.glob("attrs-*")), "digest")):
        whole = path.read_bytes()
        path.write_bytes(b"#" + whole[1:])
        assert words in refused(line)
        path.write_bytes(whole)

    variables["HOME"], variables["XDG_DATA_HOME"] = str(host.folder / "other"), ""
    pasted = host.spawn("/bin/sh", "-c", f"{line} --name board {shlex.join(LOCAL)}", environment=variables)
    code, out, error = finished(pasted)
    assert code == 0, error
    board.ready = board.ask("status")
    assert "node board is ready" in out
    assert "will not start at boot: neither systemd nor termux-services" in error
    assert board.ready["compiled"] == is_compiled()
    command = str(host.folder / "other/.local/bin/swarm")
    said = finished_well(
        host.spawn(command, "run", "--on", "member", "--", "echo", "hi", environment=variables)
    )
    assert said.split()[-1] == "hi"

    os.kill(offer["pid"], signal.SIGTERM)
    wait_for(lambda: not is_running(offer["pid"]) and not served.exists(), what="the end of the server")
    assert "expired" in refused(line)


def test_the_server_ends_when_the_offer_expires(tmp_path: Path) -> None:
    from swarm.provision import offer

    folder = tmp_path / "offer"
    folder.mkdir()
    with offer.listen("127.0.0.1", 0) as listener:
        offer.start_offer(listener, folder, {}, {"127.0.0.1": "invitation"}, 0.1, tmp_path)
    wait_for(lambda: not folder.exists(), what="the end of the server")


@pytest.mark.slow
def test_a_card_for_pairing_has_a_code_and_no_secret(host: Host) -> None:
    pytest.importorskip("yaml")
    member, board = host.node("member", *LOCAL), host.node("board", *LOCAL)
    invitation = member.join("--new")["invitation"]
    boot, home = cards.make_folder(host.folder / "boot", cards.CLOUD_INIT), ["--home", str(member.home.root)]
    told = finished_json(host.swarm("image", str(boot), "--pair", "--offline", "--json", *home))
    assert told["changed"] == ["user-data"]
    assert sorted(path.name for path in (boot / "swarm").iterdir()) == [
        "enrollment.json",
        "install.py",
        "wheels",
    ]
    assert invitation[:40] not in (boot / "swarm/install.py").read_text()
    settings = json.loads((boot / "swarm/enrollment.json").read_text())
    assert settings == {"code": told["code"], "name": "", "is_shared": False, "config": ""}
    port = str(free_port())
    waiting = host.swarm(
        "join",
        "--pair",
        "--code",
        told["code"],
        "--port",
        port,
        "--json",
        *LOCAL,
        "--home",
        str(board.home.root),
    )
    assert json.loads(waiting.stdout.readline())["code"] == told["code"]
    finished_well(host.swarm("admit", told["code"], "--peer", f"127.0.0.1:{port}", *home))
    board.ready = finished_json(waiting)
    assert board.ready["mesh"] == member.ready["mesh"]
