"""An imitated Windows client uses a mesh whose node is an imitated phone that cannot read its battery."""

import json
import re
from pathlib import Path

import pytest

from tests.leaks import without_leaks
from tests.mesh_processes import Host

pytestmark = pytest.mark.slow

SESSION = """
import swarm
with swarm.connect(environment={"env_vars": {"A": "1"}}) as mesh:
    large = bytes(range(256)) * 36_000
    assert mesh.submit(lambda data: data[::-1], large).result() == large[::-1]
    assert [one.result() for one in mesh.map(bytes, [1, 200_000])] == [bytes(1), bytes(200_000)]
    unread = mesh.submit(bytes, 300_000)
    unread.exception()
assert unread.result() == bytes(300_000)
"""
NODE_ONLY = r"""swarm\.(daemon|exec|marcopolo|registry|tools|net\.server|home\.guests|fleet\.restart
    |workspace\.(cache|confinement|gate|observer|opens|surroundings|tracer|tracer_process|tree|writes)
    |workspace\.folders\.(node_home|several|single|view)|cli\.node\.lending
    |workspace\.(moved_files|recorder)
    |fleet\.(unsent_files|watched_run)
    |cli\.rain\.nodes|compat\.rain\.executor\.external|.*__main__)\b"""
"""Windows needs these only as far as other modules import them; the commands of `tools` point to WSL."""
IMPORTS = f"""
import importlib, pkgutil, re, swarm
for module in pkgutil.walk_packages(swarm.__path__, "swarm."):
    if not re.match({NODE_ONLY!r}, module.name, re.VERBOSE):
        print(importlib.import_module(module.name).__name__)
"""


@pytest.fixture(scope="module")
def host():
    with without_leaks(Host()) as made:
        yield made


@pytest.fixture(scope="module")
def phone(host):
    node = host.node("phone", "--no-multicast", "--listen", "127.0.0.1")
    words = ("join", "--new", "--name", node.name, "--home", str(node.home.root), *node.options)
    process = host.swarm(*words, environment={"ANDROID_ROOT": "/system"})
    _, warnings = process.communicate(timeout=240)
    assert process.returncode == 0, warnings
    node.ask("resume", {"seconds": 0, "always": True, "network": False})
    return node, warnings


def windows(host, *words, code=0):
    words = (host.python, str(Path(__file__).with_name("as_windows.py")), *words)
    process = host.spawn(*words, environment={"SWARM_HOME": str(host.folder / "windows")})
    out, err = process.communicate(timeout=240)
    assert process.returncode == code, err
    return out, err


@pytest.mark.skipif(any(Path("/sys/class/power_supply").glob("*")), reason="this machine has a battery")
def test_a_phone_that_cannot_read_its_battery_says_so(phone):
    assert "battery cannot be read" in phone[1]
    assert "battery, charge_min, battery_temperature_max" in phone[1]


@pytest.mark.parametrize("command", ["up", "rain server"])
def test_a_node_on_windows_points_to_wsl(host, command):
    _, err = windows(host, "swarm", *command.split(), code=2)
    assert "wsl --install" in err
    assert len(err.splitlines()) == 1


def test_every_module_of_a_client_is_imported_without_posix(host):
    (host.folder / "imports.py").write_text(IMPORTS)
    assert {"swarm.shuffle", "swarm.fleet.schedules"} < set(windows(host, "imports.py")[0].split())


def test_windows_is_a_client(host, phone):
    windows(host, "swarm", "login", phone[0].ask("invite", {"client": True})["invitation"])
    assert "phone" in windows(host, "swarm", "nodes")[0]
    (host.folder / "a b.txt").write_text("one\n")
    out, err = windows(host, "swarm", "map", "a*.txt", "--", "sh", "-c", 'cat "$0" | tee copy', "{}")
    assert out == "one\n"
    job = re.findall(r"swarm: job (\w+) ", err)[-1]
    windows(host, "swarm", "results", job, "--save", "saved")
    assert (host.folder / "saved/copy").read_text() == "one\n"
    (host.folder / "hello.py").write_text("print('hello')")
    out, err = windows(host, "swarm", "submit", "hello.py")
    assert "hello" in windows(host, "swarm", "logs", re.findall(r"swarm: job (\w+) ", err)[-1])[0]
    assert len(json.loads(windows(host, "swarm", "jobs", "--json")[0])) == 2
    (host.folder / "session.py").write_text(SESSION)
    windows(host, "session.py")
    out, _ = windows(host, "swarm", "run", "--all", "--", "echo", "*.txt", "~/x", "$PATH")
    assert out == "phone | *.txt ~/x $PATH\n"
