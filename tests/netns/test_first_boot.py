"""A card's installer in a throwaway root. Scripts stand in for systemctl and apt; the test runs the units."""

from __future__ import annotations

import platform
import re
import subprocess
import sys
import sysconfig

import pytest

from swarm.cli.main import run
from tests import cards
from tests.netns.lab import needs_lab

pytestmark = [needs_lab("useradd"), pytest.mark.slow]

FILES = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\n",
    "etc/group": "root:x:0:\ngpio:x:900:\nspi:x:901:\n",
    "etc/login.defs": "",
    "dev/null": "",
    "opt/swarm": "in the way of the installation",
    "tools/systemctl": '#!/bin/sh\necho "$@" >>/systemctl.log\n',
    "tools/dpkg": "#!/bin/sh\n",
    "tools/apt-get": '#!/bin/sh\ncase "$*" in update*) test -e /online;; *unknown) exit 100;;\n'
    '*simulate*) ;; *flaky) test -e /tried || ! touch /tried;; *) echo "$@" >>/apt.log;; esac\n',
}
ENTER = """
for folder in /usr "$0"; do mkdir -p ".$folder"; mount -o bind,ro "$folder" ".$folder"; done
mount -t tmpfs commands usr/local/bin
exec chroot . sh -c "$1"
"""


def test_failed_steps_are_repeated_and_the_account_is_ready_for_use(tmp_path):
    yaml = pytest.importorskip("yaml")
    root = tmp_path / "root"
    for name in ("boot", "etc/systemd/system", "var/lib", "tmp", "dev", "tools", "usr", "opt"):
        (root / name).mkdir(parents=True)
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    for name, text in FILES.items():
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    (root / "tools/python3").symlink_to(f"{sys.base_prefix}/bin/python{sysconfig.get_python_version()}")
    card = cards.make_folder(root / "boot/firmware", {**cards.CLOUD_INIT, "user-data": "#cloud-config\n"})
    own = f"--platform={sysconfig.get_python_version()}-linux-{platform.machine()}"
    options = [
        "--pair",
        "--offline",
        "--allow-upgrades",
        "--sandbox=limits",
        "--package=unknown,flaky,openmpi-bin",
        f"--home={tmp_path}",
    ]
    assert run(["image", str(card), own, *options]) == 0

    def on_board(line):
        words = ["unshare", "-mn", "sh", "-ec", ENTER, sys.base_prefix, line]
        variables = {"PATH": "/tools:/usr/sbin:/usr/bin", "LD_LIBRARY_PATH": f"{sys.base_prefix}/lib"}
        return subprocess.run(words, cwd=root, env=variables, check=False).returncode

    def succeeds(step):
        unit = root / f"etc/systemd/system/swarm-{step}.service"
        assert f"start --no-block {unit.name}" in (root / "systemctl.log").read_text()
        has_failed = bool(on_board(re.search(r"ExecStart=(.*)", unit.read_text())[1]))
        assert unit.exists() == has_failed
        return not has_failed

    assert on_board(*yaml.safe_load((card / "user-data").read_text())["bootcmd"]) == 0
    assert (succeeds("install"), succeeds("packages")) == (False, False)
    (root / "opt/swarm").rename(root / "online")
    log = card / "swarm/install.log"
    assert (succeeds("install"), succeeds("packages")) == (True, False), log.read_text()
    assert (root / "apt.log").read_text().split()[-1] == "openmpi-bin", "one failure stops no other package"
    assert succeeds("packages")
    assert [log.read_text().count(word) for word in ("mirrors", "unknown", "flaky")] == [1, 1, 1]
    assert list(log.parent.iterdir()) == [log]
    assert on_board("id -Gn swarm >/groups") == 0
    assert (root / "groups").read_text().split() == ["swarm", "gpio", "spi"]
    assert (root / "etc/passwd").read_text().endswith("sh\n")
    assert '"sandbox": "limits"' in (root / "etc/swarm/enrollment.json").read_text()
    assert '"allow_upgrades": true' in (root / "etc/swarm/enrollment.json").read_text()
