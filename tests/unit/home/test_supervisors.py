"""`swarm service install` and `remove`: what is written, what is run, and what is said where it cannot be."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.cli.main import run
from swarm.core.errors import ConfigError, StorageError
from swarm.daemon.daemon import main
from swarm.home import supervisors
from swarm.home.directory import Home
from swarm.home.supervisors import SystemdUnit, TermuxService, find_supervisor, node_command


@pytest.fixture
def home(tmp_path: Path) -> Home:
    """Give a home whose path has all that shells and unit files love to misread."""
    made = Home(tmp_path / 'my 100% $HOME\'s "swarm"')
    made.create()
    return made


@pytest.fixture
def called(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Put commands on the path that only write down how they were called; give the file."""
    tools, calls = tmp_path / "tools", tmp_path / "calls"
    tools.mkdir()
    for name in ("systemctl", "sv", "termux-wake-lock", "termux-wake-unlock"):
        tool = tools / name
        tool.write_text(f'#!/bin/sh\necho "{name} $*" >> {shlex.quote(str(calls))}\n')
        tool.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:/usr/bin:/bin")
    for variable in ("TERMUX_VERSION", "PREFIX"):
        monkeypatch.delenv(variable, raising=False)
    return calls


def test_a_unit_starts_the_node_of_its_home(home: Home, tmp_path: Path) -> None:
    """Systemd's own reading is tried where it is installed."""
    unit = SystemdUnit("swarm", home, tmp_path / "config")
    ((path, text),) = unit.files().items()
    assert path == tmp_path / "config/systemd/user/swarm.service"
    command = re.search(r"^ExecStart=(.*)$", text, re.MULTILINE)
    assert command is not None
    words = re.findall(r'"((?:[^"\\]|\\.)*)"', command.group(1))
    read = [re.sub(r"\\(.)", r"\1", word).replace("%%", "%").replace("$$", "$") for word in words]
    assert read == node_command(home)
    if shutil.which("systemd-analyze"):
        path.parent.mkdir(parents=True)
        path.write_text(text)
        analysed = subprocess.run(
            ["systemd-analyze", "verify", "--user", str(path)],
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
            env={**os.environ, "XDG_RUNTIME_DIR": str(tmp_path)},
        )
        assert "swarm.service" not in analysed.stderr, analysed.stderr


def test_the_path_of_a_home_adds_no_line_to_the_unit(tmp_path: Path) -> None:
    (plain,) = SystemdUnit("swarm", Home(tmp_path / "a"), tmp_path).files().values()
    (odd,) = SystemdUnit("swarm", Home(tmp_path / "a\nb=c\rd\\"), tmp_path).files().values()
    keys = [[line.partition("=")[0] for line in text.splitlines()] for text in (plain, odd)]
    assert keys[0] == keys[1]
    assert "\\\n" not in odd, "a backslash at the end joins two lines"


def test_the_units_of_a_home_are_told_from_others(home: Home, tmp_path: Path, called: Path) -> None:
    units = {"swarm": Home(home.root / "more"), "swarm-two": home, "swarming": home}
    for name, served in units.items():
        SystemdUnit(name, served, tmp_path).write()
    found = supervisors.installed_supervisors(home, {"XDG_CONFIG_HOME": str(tmp_path)})
    assert [one.serves_home() for one in found] == [False, True]
    assert "enable" not in called.read_text()


def test_a_unit_is_written_enabled_and_removed(home: Home, tmp_path: Path, called: Path) -> None:
    unit = SystemdUnit("swarm-two", home, tmp_path / "config")
    assert not unit.is_installed()
    unit.write()
    unit.start()
    assert unit.is_installed()
    unit.remove()
    assert not unit.is_installed()
    assert called.read_text().splitlines() == [
        "systemctl --user daemon-reload",
        "systemctl --user enable swarm-two.service",
        "systemctl --user restart swarm-two.service",
        "systemctl --user disable --now swarm-two.service",
        "systemctl --user daemon-reload",
    ]


def test_a_node_that_has_to_be_killed_is_first_stopped_in_its_service(home, tmp_path, called, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("swarm.home.launch.STOP_TIMEOUT_S", 0.5)
    assert supervisors.supervisor_of(home) is None
    SystemdUnit("swarm", home, tmp_path).write()
    stuck = (
        "import pathlib, signal, sys; from swarm.home.directory import Home, HomeLock;"
        "signal.signal(signal.SIGTERM, signal.SIG_IGN); HomeLock(Home(pathlib.Path(sys.argv[1]))).acquire();"
        "print(flush=True); signal.pause()"
    )
    with subprocess.Popen([sys.executable, "-c", stuck, home.root], stdout=subprocess.PIPE) as node:
        node.stdout.readline()
        assert run(["stop", "--home", str(home.root)]) == 0
    assert called.read_text().splitlines()[-1] == "systemctl --user stop --no-block swarm.service"


def test_people_without_polkit_are_told_how_to_linger(home: Home, tmp_path: Path) -> None:
    """A plain Debian denies `loginctl enable-linger` to its users."""
    assert "`sudo loginctl enable-linger $USER`" in SystemdUnit("swarm", home, tmp_path).advice()


@pytest.mark.parametrize(("folder", "cure"), [(".", "log in as this user"), ("none", ".* -m swarm.daemon")])
def test_nothing_stays_where_systemd_does_not_answer(home, tmp_path, called, monkeypatch, folder, cure):
    monkeypatch.setattr(supervisors, "SYSTEMD_RUNNING", tmp_path / folder)
    (called.parent / "tools/systemctl").write_text("#!/bin/sh\necho 'no bus here' >&2\nexit 1\n")
    unit = SystemdUnit("swarm", home, tmp_path / "config")
    with pytest.raises(StorageError, match=f"no bus here; {cure}"):
        unit.write()
    assert not unit.is_installed()


def test_termux_runs_the_node_with_a_wake_lock(home: Home, tmp_path: Path, called: Path) -> None:
    """The scripts are run as runsv does, with a program in the place of the node that tells its arguments."""
    prefix = tmp_path / "usr"
    (prefix / "bin").mkdir(parents=True)
    (prefix / "bin/sh").symlink_to("/bin/sh")
    service = TermuxService("swarm", home, prefix)
    folder = prefix / "var/service/swarm"
    (folder / "supervise").mkdir(parents=True)
    (folder / "supervise/ok").touch()  # as runsv does when it has seen the folder
    service.write()
    assert (folder / "down").exists(), "runsv starts nothing before the running node has stopped"
    service.start()
    assert not (folder / "down").exists()
    script = (folder / "run").read_text()
    last = script.splitlines()[-1]
    assert shlex.split(last) == ["exec", *node_command(home)]
    teller = shlex.join([sys.executable, "-c", "import sys; print(sys.argv[-1])"])
    (folder / "run").write_text(script.replace(shlex.quote(sys.executable), teller, 1))
    told = subprocess.run(
        [folder / "run"], cwd=folder, capture_output=True, text=True, timeout=30, check=True
    )
    assert told.stdout == f"{home.root}\n"
    for code in ("0", "1"):  # stopped on purpose, died
        subprocess.run([folder / "finish", code, "0"], cwd=folder, timeout=30, check=True)
    service.remove()
    assert not folder.exists()
    assert called.read_text().splitlines() == [
        f"sv up {folder}",
        "termux-wake-lock ",
        "termux-wake-unlock ",
        f"sv down {folder}",
        "termux-wake-unlock ",
        f"sv -w 40 stop {folder}",
    ]


@pytest.mark.parametrize("name", ["libtermux-exec.so", "libtermux-exec-ld-preload.so"])
def test_termux_exec_is_preloaded_without_a_login(
    home: Home, tmp_path: Path, called: Path, name: str
) -> None:
    library = tmp_path / "usr/lib" / name
    library.parent.mkdir(parents=True)
    library.touch()
    script = TermuxService("swarm", home, tmp_path / "usr").files()[tmp_path / "usr/var/service/swarm/run"]
    script = "unset LD_PRELOAD\n" + script.rpartition("\nexec ")[0] + "\nprintenv LD_PRELOAD"
    told = subprocess.run(["/bin/sh", "-c", script], capture_output=True, text=True, check=True)
    assert told.stdout.splitlines()[-1] == str(library)


def test_termux_services_that_do_not_run_are_said(
    home: Home, tmp_path: Path, called: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisors, "NOTICE_TIMEOUT_S", 0.0)
    service = TermuxService("swarm", home, tmp_path / "usr")
    with pytest.raises(ConfigError, match="does not run"):
        service.write()
    assert not service.is_installed()
    assert not called.exists()


@pytest.mark.parametrize(
    ("place", "code"), [(["--listen=192.0.2.99"], 1), (["--port=TAKEN"], 1), (["--port=70000"], 2)]
)
def test_a_node_whose_address_is_not_there_yet_is_started_again(
    home: Home, place: list[str], code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    with socket.create_server(("", 0)) as taken:
        words = [word.replace("TAKEN", str(taken.getsockname()[1])) for word in place]
        assert main(["--home", str(home.root), "--new", "--no-multicast", *words]) == code
    assert "swarm: " in capsys.readouterr().err
    unit = next(iter(SystemdUnit("swarm", home, home.root).files().values()))
    assert (str(code) in unit.partition("RestartPreventExitStatus=")[2].splitlines()[0]) == (code == 2)


def test_what_is_here_decides(home: Home, called: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert isinstance(find_supervisor("", home, {}), SystemdUnit)
    assert isinstance(find_supervisor("", home, {"PREFIX": "/data/data/com.termux/files/usr"}), TermuxService)
    with pytest.raises(ConfigError, match="--name is 'a b'"):
        find_supervisor("a b", home, {})
    monkeypatch.setenv("PATH", str(called.parent))
    with pytest.raises(ConfigError, match="neither systemd nor termux-services"):
        find_supervisor("", home, {})
    with pytest.raises(ConfigError, match="pkg install termux-services"):
        find_supervisor("", home, {"TERMUX_VERSION": "0.118"})


def test_the_commands_say_what_is_missing(
    home: Home,
    tmp_path: Path,
    called: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    where = ["--home", str(home.root)]
    assert run(["service", "install", "--print", *where]) == 0
    assert "[Service]" in capsys.readouterr().out
    assert run(["service", "install", *where]) == 2
    assert "start it once with `swarm join`" in capsys.readouterr().err
    assert run(["service", "remove", *where]) == 2
    assert "no such service is installed" in capsys.readouterr().err
    assert not called.exists()
    assert not (tmp_path / "config").exists()


def test_a_unit_keeps_the_path_without_relative_folders(home: Home, called: Path) -> None:
    (text,) = find_supervisor("", home, {"PATH": "/opt/my 5% mpi/bin:.::/usr/bin:/usr/bin"}).files().values()
    assert 'Environment="PATH=/opt/my 5%% mpi/bin:/usr/bin"' in text.splitlines()


@pytest.mark.parametrize("uid", [0, 1000])
def test_a_system_unit_is_installed_by_root_or_through_sudo(
    home: Home, tmp_path: Path, called: Path, monkeypatch: pytest.MonkeyPatch, uid: int
) -> None:
    sudo = tmp_path / "tools/sudo"
    sudo.write_text(f'#!/bin/sh\necho "sudo $1" >> {shlex.quote(str(called))}\nexec "$@"\n')
    sudo.chmod(0o755)
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    unit, path = SystemdUnit("swarm", home, tmp_path, "/usr/bin", "pi"), tmp_path / "swarm.service"
    unit.write()
    unit.start()
    assert {"User=pi", "WantedBy=multi-user.target"} <= set(path.read_text().splitlines())
    assert path.stat().st_mode & 0o777 == 0o644
    unit.remove()
    assert not path.exists()
    calls = called.read_text().splitlines()
    assert [call.removeprefix("systemctl ") for call in calls if not call.startswith("sudo")] == [
        "daemon-reload",
        "enable swarm.service",
        "restart swarm.service",
        "disable --now swarm.service",
        "daemon-reload",
    ]
    assert len([call for call in calls if call.startswith("sudo")]) == (7 if uid else 0)


def test_a_system_unit_runs_as_the_owner_of_the_home(
    home: Home, called: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    printing = ["service", "install", "--print", "--home", str(home.root)]
    assert run([*printing, "--system"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "# /etc/systemd/system/swarm.service"
    assert f"User={home.root.owner()}" in lines
    for words, complaint in [
        (["--system", "--user", "no-such-user"], "there is no user 'no-such-user'"),
        (["--system", "--user", "daemon"], "does not belong to daemon"),
        (["--user", "daemon"], "needs --system"),
    ]:
        assert run([*printing, *words]) == 2
        assert complaint in capsys.readouterr().err
    assert not called.exists()
