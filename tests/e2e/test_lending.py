"""Lending a Mac, as far as Linux can imitate it: it cannot isolate, and a stand-in plays launchd."""

import os
import plistlib
import shlex
import signal
import sys

import pytest

from swarm.home.directory import running_pid
from tests.e2e.test_provisioning import LOCAL, bare_machine
from tests.mesh_processes import finished, finished_json

pytestmark = pytest.mark.slow

LAUNCHCTL = """
import os, pathlib, plistlib, subprocess, sys
verb, target, *file = sys.argv[1:]
assert target.split("/")[:2] == ["gui", str(os.getuid())]
loaded = pathlib.Path(sys.argv[0]).parent
if verb == "bootstrap":
    job = plistlib.loads(pathlib.Path(*file).read_bytes())
    (loaded / job["Label"]).touch(exist_ok=False)
    log = open(job["StandardErrorPath"], "a")
    variables = {"HOME": os.environ["HOME"], **job["EnvironmentVariables"]}
    subprocess.Popen(job["ProgramArguments"], env=variables, cwd="/", stdout=log, stderr=log)
elif verb == "bootout":
    (loaded / target.split("/")[2]).unlink()
else:
    assert verb == "enable"
"""


@pytest.fixture
def mac(host):
    variables = bare_machine(host)
    (host.folder / "bin/launchctl").write_text(f"#!{sys.executable}{LAUNCHCTL}")
    (host.folder / "bin/launchctl").chmod(0o755)
    (host.folder / "bin/sitecustomize.py").write_text("import platform\nplatform.machine = lambda: 'arm64'")
    return {**variables, "PYTHONPATH": str(host.folder / "bin")}


def files_of_user(host):
    return [path for path in (host.folder / "user").rglob("*") if not path.is_dir()]


def test_the_line_asks_starts_at_login_and_leaves_nothing_behind(host, mac):
    member, board = host.node("member", *LOCAL), host.node("board")
    member.join("--new")
    words = ["--install", "--lend", "--offline", "--json", f"--home={member.home.root}"]
    offer = finished_json(host.swarm("invite", *words))
    line = f"{offer['command']} {shlex.join(LOCAL)}"

    code, _, errors = finished(host.spawn("/bin/sh", "-c", line, environment=mac))
    assert (code, "[y/N]" in errors, files_of_user(host), board.home.root.exists()) == (2, True, [], False)

    code, output, errors = finished(host.spawn("/bin/sh", "-c", f"echo y | {line}", environment=mac))
    os.kill(offer["pid"], signal.SIGTERM)
    assert code == 0, errors
    board.ready = board.ask("status")
    allows, habits, commands = output.splitlines()[-3:]
    assert ("NOT isolated" in allows, "at login" in habits) == (True, True), errors
    assert "battery" in [rule["rule"] for rule in board.ask("policy")["rules"]]
    job = plistlib.loads((host.folder / "user/Library/LaunchAgents/local.swarm.plist").read_bytes())
    assert (job["RunAtLoad"], job["KeepAlive"]) == (True, {"SuccessfulExit": False})

    code, _, errors = finished(
        host.spawn("/bin/sh", "-ec", ";".join(commands.split("`")[1::2]), environment=mac)
    )
    assert (code, files_of_user(host), board.home.root.exists()) == (0, [], False), errors
    assert not (host.folder / "bin/local.swarm").exists()


def test_another_service_and_a_home_with_the_owners_files_are_kept(host, mac):
    node, other = host.node("R&D <ü>"), host.folder / "user/Library/LaunchAgents/local.swarm.plist"
    for path in (other, node.home.root / "thesis.txt"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("the owner's")
    home = f"--home={node.home.root}"
    assert finished(host.swarm("uninstall", "--yes", home, environment=mac))[0] == 2, "it is no node yet"
    words = ["--new", "--lend", "--sandbox", "limits", "--json", *LOCAL, home]
    node.ready = finished_json(host.swarm("join", *words, environment=mac))
    (agent,) = set(files_of_user(host)) - {other}
    job = plistlib.loads(agent.read_bytes())
    assert finished(host.swarm("uninstall", home, environment=mac))[0] == 2, "nobody has agreed"
    assert running_pid(node.home) == node.ready["pid"]

    told = finished_json(host.swarm("uninstall", "--yes", "--json", home, environment=mac))
    assert (told["removed"], list(told["kept"])) == ([str(agent)], [str(node.home.root), sys.prefix])
    assert other.read_text() == (node.home.root / "thesis.txt").read_text() == "the owner's"
    assert running_pid(node.home) is None

    node.home.config.write_text('cores = "many"')
    code, _, errors = finished(host.spawn(*job["ProgramArguments"], environment=job["EnvironmentVariables"]))
    assert (code, "many" in errors) == (0, True), "launchd would start it again and again"
