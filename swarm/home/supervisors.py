"""Having a node started with the machine, and again when it died: by systemd, launchd or termux-services.

All start the process of the node itself, in the home that `swarm join` has made, so that it comes back with
the options it had. All let it rest when it was stopped on purpose (exit code 0), when its options are wrong
(2), or when its mesh does not want it any more (4); after anything else they start it again.

Sources: systemd.service(5), systemd.syntax(7), launchd.plist(5), launchctl(1), runsv(8), and termux-services
for where its folders are.
"""

from __future__ import annotations

import contextlib
import html
import os
import plistlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, Protocol, final

from swarm.core.errors import ConfigError, StorageError, SwarmError
from swarm.home.directory import Home, read_or_empty, running_pid
from swarm.home.launch import STOP_TIMEOUT_S, source_folder, stop_daemon
from swarm.home.options import LAUNCHD_VARIABLE, RESTING_CODES

SERVICE: Final = "swarm"
COMMAND_TIMEOUT_S: Final = 60.0
NOTICE_TIMEOUT_S: Final = 12.0
"""For termux-services to see a new folder; it looks every five seconds."""
SYSTEM_UNITS: Final = Path("/etc/systemd/system")
SYSTEMD_RUNNING: Final = Path("/run/systemd/system")
"""Exists if the machine was booted with systemd; see sd_booted(3)."""

_LAUNCHD_DOMAIN: Final = "local."
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,40}")
_POLL_S: Final = 0.1


class Supervisor(Protocol):
    """Something that keeps one node running."""

    def files(self) -> dict[Path, str]:
        """Return what is written for it, by path."""
        ...

    def is_installed(self) -> bool:
        """Return whether it keeps the node already."""
        ...

    def serves_home(self) -> bool:
        """Return whether what is installed under its name starts the node of its home, and not another."""
        ...

    def neighbours(self) -> list[str]:
        """Return the names of all services that are installed in the same folder."""
        ...

    def write(self) -> None:
        """Write the files and have them noticed; nothing is started, and nothing stays when it fails."""
        ...

    def start(self) -> None:
        """Start the node, now and from now on."""
        ...

    def stop(self) -> None:
        """Let the node stay down when it ends, until :meth:`start` or the next boot."""
        ...

    def remove(self) -> None:
        """Stop the node and take away what was written."""
        ...

    def advice(self) -> str:
        """Return what is left to do for people, in a few lines."""
        ...


def find_supervisor(name: str, home: Home, environment: Mapping[str, str], user: str = "") -> Supervisor:
    """Return what can keep a node running on this machine.

    Args:
        name: tells several nodes of one user apart, "" for the only one.
        home: of the node.
        environment: the variables of this process.
        user: the account that runs the node in a system unit; "" for a service of the caller's own.

    Raises:
        ConfigError: the name cannot be, or nothing here can do it; says what helps.
    """
    if name and not _NAME.fullmatch(name):
        raise ConfigError(f"--name is {name!r}; write letters, digits, '-' and '_', at most 41")
    service = f"{SERVICE}-{name}" if name else SERVICE
    prefix = environment.get("PREFIX", "")
    if "TERMUX_VERSION" in environment or "com.termux" in prefix:
        if user:
            raise ConfigError("Termux has no system units; leave out --system")
        if shutil.which("sv") is None:
            raise ConfigError(
                "termux-services is missing: `pkg install termux-services`, close Termux and open it again"
            )
        return TermuxService(service, home, Path(prefix))
    path = environment.get("PATH", "")
    if shutil.which("launchctl"):
        if user:
            raise ConfigError("on a Mac the node starts when you log in; leave out --system and sudo")
        return LaunchAgent(service, home, Path.home() / "Library/LaunchAgents", path)
    if shutil.which("systemctl") is None:
        raise ConfigError(f"neither systemd nor termux-services is here: {_by_other_means(home)}")
    if user:
        return SystemdUnit(service, home, SYSTEM_UNITS, path, user)
    own = environment.get("XDG_CONFIG_HOME")
    return SystemdUnit(service, home, Path(own) if own else Path.home() / ".config", path)


def installed_supervisors(home: Home, environment: Mapping[str, str]) -> list[Supervisor]:
    """Return swarm's services of this user, for any home, and the system's units for this home."""
    found: list[Supervisor] = []
    for is_system in (False, True):
        with contextlib.suppress(ConfigError):  # this machine has no services of that kind
            user = account_for(home, "") if is_system else ""
            for service in find_supervisor("", home, environment, user).neighbours():
                if named := re.fullmatch(f"{SERVICE}(?:-({_NAME.pattern}))?", service):
                    one = find_supervisor(named[1] or "", home, environment, user)
                    found += [one] if not is_system or one.serves_home() else []
    return found


def supervisor_of(home: Home) -> Supervisor | None:
    """Return the installed service that runs the node of a home, None if there is none."""
    return next(
        (service for service in installed_supervisors(home, os.environ) if service.serves_home()), None
    )


def _by_other_means(home: Home) -> str:
    return f"let what starts programs on this machine run `{shlex.join(node_command(home))}`"


def account_for(home: Home, user: str) -> str:
    """Return the account that runs the node of a home in a system unit: `user`, by default the home's owner.

    Raises:
        ConfigError: there is no such account, or the home belongs to another.
    """
    import pwd  # not on Windows, where clients load the commands too

    try:
        owner = home.root.stat().st_uid
    except OSError:
        return user or pwd.getpwuid(os.geteuid()).pw_name  # the unit can only be printed
    try:
        account = pwd.getpwnam(user) if user else pwd.getpwuid(owner)
    except KeyError:
        raise ConfigError(f"there is no user {user or owner!r}; name the owner of {home.root}") from None
    if account.pw_uid != owner:
        raise ConfigError(f"{home.root} does not belong to {user}; leave out --user, or name another --home")
    return account.pw_name


def node_command(home: Home) -> list[str]:
    """Return the command that is the node of a home, in the mesh and with the options that the home knows."""
    # The install line's launcher outlives the system's Python; see `swarm.provision.installer`.
    launcher = Path(sys.prefix).parent / "launch"
    python = str(launcher) if Path(sys.prefix).name == "current" and launcher.is_file() else sys.executable
    return [python, "-P", "-m", "swarm.daemon", "--home", str(home.root.absolute())]


@final
class SystemdUnit(Supervisor):
    """A unit of the user's own systemd, which needs no root, or of the system's, which needs no login.

    Args:
        service: name of the unit.
        home: of the node.
        configuration: folder of the user's configuration, or that of the system's units.
        search_path: the PATH of the node and its tasks, "" for that of systemd.
        user: the account that runs the node in a system unit; "" for a user unit.
    """

    def __init__(
        self, service: str, home: Home, configuration: Path, search_path: str = "", user: str = ""
    ) -> None:
        self._unit: Final = f"{service}.service"
        self._home: Final = home
        self._user: Final = user
        self._path: Final = configuration.absolute() / ("" if user else "systemd/user") / self._unit
        self._variables: Final = _variables(search_path)
        self._as_root: Final = ["sudo"] if user and os.geteuid() else []

    def files(self) -> dict[Path, str]:
        program, *words = node_command(self._home)
        command = " ".join(
            [_systemd_word(program), *[_systemd_word(word).replace("$", "$$") for word in words]]
        )
        settings = [_systemd_word(f"{name}={value}") for name, value in self._variables.items()]
        lines = [
            "[Unit]",
            f"Description=swarm node in {_systemd_word(str(self._home.root))}",
            "StartLimitIntervalSec=0",
            *(["After=network.target"] if self._user else []),  # so that it can say goodbye at a shutdown
            "",
            "[Service]",
            f"ExecStart={command}",
            *([f"User={self._user}"] if self._user else []),
            *[f"Environment={setting}" for setting in settings],
            "WorkingDirectory=/",
            "Restart=on-failure",
            "RestartSec=5",
            f"RestartPreventExitStatus={' '.join([str(code) for code in RESTING_CODES[1:]])}",
            "Delegate=yes",  # so that the node can bound its tasks by control groups
            "KillMode=mixed",
            f"TimeoutStopSec={STOP_TIMEOUT_S:.0f}",
            "",
            "[Install]",
            f"WantedBy={'multi-user' if self._user else 'default'}.target",
        ]
        return {self._path: "\n".join(lines) + "\n"}

    def is_installed(self) -> bool:
        return self._path.exists()

    def serves_home(self) -> bool:
        word = _systemd_word(str(self._home.root.absolute())).replace("$", "$$")
        return f'"--home" {word}' in read_or_empty(self._path)

    def neighbours(self) -> list[str]:
        return sorted([path.stem for path in self._path.parent.glob("*.service")])

    def write(self) -> None:
        before = self._path.read_text(encoding="utf-8") if self.is_installed() else None
        self._put(self.files()[self._path])
        try:
            self._control("daemon-reload")
        except SwarmError as error:
            self._put(before)
            cure = "" if self._user else "; log in as this user, not by su or sudo, or add --system"
            if not SYSTEMD_RUNNING.is_dir():
                cure = f"; systemd does not run here: {_by_other_means(self._home)}"
            raise StorageError(f"{error}{cure}") from None

    def start(self) -> None:
        self._control("enable", self._unit)
        self._control("restart", self._unit)

    def stop(self) -> None:
        self._control("stop", "--no-block", self._unit)

    def remove(self) -> None:
        self._control("disable", "--now", self._unit)
        self._put(None)
        self._control("daemon-reload")

    def _control(self, *words: str) -> None:
        _run(*self._as_root, "systemctl", *([] if self._user else ["--user"]), *words)

    def _put(self, text: str | None) -> None:
        """Write the unit file; delete it for None."""
        if not self._as_root:
            if text is not None:
                _write_all({self._path: text}, 0o644 if self._user else 0o600)
                return
            with _explained(self._path):
                self._path.unlink(missing_ok=True)
        elif text is None:
            _run(*self._as_root, "rm", "-f", str(self._path))
        else:
            with tempfile.NamedTemporaryFile("w", encoding="utf-8") as draft:
                draft.write(text)
                draft.flush()
                _run(*self._as_root, "install", "-m", "644", draft.name, str(self._path))

    def advice(self) -> str:
        if self._user:
            return f"systemd starts it at boot, as {self._user} (`systemctl status {self._unit}`)"
        return (
            f"systemd starts it when you log in (`systemctl --user status {self._unit}`).\n"
            "To have it run with nobody logged in, from the start of the machine on: `loginctl enable-linger`"
            "\n(where that is denied: `sudo loginctl enable-linger $USER`)"
        )


@final
class LaunchAgent(Supervisor):
    """A property list by which the launchd of a Mac starts the node when its user logs in.

    Args:
        service: the last part of its label.
        home: of the node.
        folder: of the user's agents.
        search_path: the PATH of the node and its tasks, "" for that of launchd.
    """

    def __init__(self, service: str, home: Home, folder: Path, search_path: str = "") -> None:
        self._label: Final = _LAUNCHD_DOMAIN + service
        self._home: Final = home
        self._path: Final = folder / f"{self._label}.plist"
        self._variables: Final = {**_variables(search_path), LAUNCHD_VARIABLE: "1"}
        self._session: Final = f"gui/{os.getuid()}"
        self._target: Final = f"{self._session}/{self._label}"

    def files(self) -> dict[Path, str]:
        job = {
            "Label": self._label,
            "ProgramArguments": node_command(self._home),
            "EnvironmentVariables": self._variables,
            "WorkingDirectory": "/",
            "RunAtLoad": True,
            "KeepAlive": {"SuccessfulExit": False},
            "ExitTimeOut": int(STOP_TIMEOUT_S),
            "ProcessType": "Interactive",  # or launchd throttles heartbeats too; tasks yield by themselves
            "StandardErrorPath": str(self._home.log.absolute()),
        }
        try:
            return {self._path: plistlib.dumps(job).decode()}
        except ValueError:
            raise ConfigError(
                f"launchd cannot store a character of {str(self._home.root)!a} or PATH; rename that folder"
            ) from None

    def is_installed(self) -> bool:
        return self._path.exists()

    def serves_home(self) -> bool:
        word = html.escape(str(self._home.root.absolute()), quote=False)
        return f"<string>{word}</string>" in read_or_empty(self._path)

    def neighbours(self) -> list[str]:
        found = self._path.parent.glob(f"{_LAUNCHD_DOMAIN}*.plist")
        return sorted([path.stem.removeprefix(_LAUNCHD_DOMAIN) for path in found])

    def write(self) -> None:
        try:
            _run("launchctl", "enable", self._target)  # launchd remembers a `disable`, even without the file
        except StorageError as error:
            raise StorageError(f"{error}; log in at the Mac itself, and repeat this in Terminal") from None
        _write_all(self.files(), 0o644)

    def start(self) -> None:
        self._unload()  # launchd reads the file only when it loads it
        _run("launchctl", "bootstrap", self._session, str(self._path))

    def stop(self) -> None:
        _run("launchctl", "bootout", self._target)

    def remove(self) -> None:
        self._unload()
        with _explained(self._path):
            self._path.unlink(missing_ok=True)

    def _unload(self) -> None:
        if self.serves_home() and running_pid(self._home) is not None:
            stop_daemon(self._home)  # bootout does not wait for that
        with contextlib.suppress(StorageError):  # it is not loaded
            self.stop()

    def advice(self) -> str:
        return (
            f"launchd starts it when you log in (`launchctl print {self._target}`).\n"
            "If macOS asks, allow Python to use the local network and to run in the background"
        )


@final
class TermuxService(Supervisor):
    """A folder of termux-services, which are runit's, and the wake lock that keeps the phone computing.

    Args:
        service: name of the folder.
        home: of the node.
        prefix: of Termux.
    """

    def __init__(self, service: str, home: Home, prefix: Path) -> None:
        self._home: Final = home
        self._prefix: Final = prefix
        self._folder: Final = prefix / "var/service" / service
        self._down: Final = self._folder / "down"

    def files(self) -> dict[Path, str]:
        shell = f"#!{self._prefix}/bin/sh"
        source = source_folder()
        # termux-exec makes `#!/usr/bin/env` work. Termux's login preloads it, but Termux:Boot does not.
        preloads = [shlex.quote(f"{self._prefix}/lib/libtermux-exec{end}.so") for end in ("-ld-preload", "")]
        run = [
            shell,
            "exec 2>&1",
            *[f'[ -z "$LD_PRELOAD" ] && [ -f {path} ] && export LD_PRELOAD={path}' for path in preloads],
            "command -v termux-wake-lock >/dev/null && termux-wake-lock",
            *([f"export PYTHONPATH={shlex.quote(source)}"] if source else []),
            "cd /",
            f"exec {shlex.join(node_command(self._home))}",
        ]
        finish = [
            shell,
            "command -v termux-wake-unlock >/dev/null && termux-wake-unlock",
            f'case "$1" in {"|".join([str(code) for code in RESTING_CODES])}) sv down "$PWD" ;; esac',
        ]
        logger = self._prefix / "share/termux-services/svlogger"
        log = [shell, f'exec {shlex.quote(str(logger))} "$@"']
        texts = {"run": run, "finish": finish, "log/run": log}
        return {self._folder / name: "\n".join(lines) + "\n" for name, lines in texts.items()}

    def is_installed(self) -> bool:
        return (self._folder / "run").exists()

    def serves_home(self) -> bool:
        return f"--home {shlex.quote(str(self._home.root.absolute()))}\n" in read_or_empty(
            self._folder / "run"
        )

    def neighbours(self) -> list[str]:
        return sorted([path.parent.name for path in self._folder.parent.glob("*/run")])

    def write(self) -> None:
        was_installed = self.is_installed()
        with _explained(self._folder):
            self._folder.mkdir(parents=True, exist_ok=True)
            if not was_installed:
                self._down.touch()
        _write_all(self.files(), mode=0o700)
        give_up = time.monotonic() + NOTICE_TIMEOUT_S
        while not (self._folder / "supervise/ok").exists():
            if time.monotonic() > give_up:
                if not was_installed:
                    shutil.rmtree(self._folder)
                raise ConfigError(
                    "termux-services does not run: close Termux, open it again, and repeat this"
                )
            time.sleep(_POLL_S)  # another program makes the file; nothing tells when

    def start(self) -> None:
        self._down.unlink(missing_ok=True)
        _run("sv", "up", str(self._folder))

    def stop(self) -> None:
        _run("sv", "down", str(self._folder))

    def remove(self) -> None:
        _run("sv", "-w", f"{STOP_TIMEOUT_S:.0f}", "stop", str(self._folder))
        with _explained(self._folder):
            shutil.rmtree(self._folder)

    def advice(self) -> str:
        return (
            f"termux-services starts it with Termux; it has a wake lock (`sv status {self._folder.name}`).\n"
            "To have it run from the start of the phone: the app Termux:Boot (docs/operations/phones.md)"
        )


def _variables(search_path: str) -> dict[str, str]:
    """Return the variables of a service. A relative folder on PATH would mean another one in each task."""
    folders = dict.fromkeys([folder for folder in search_path.split(os.pathsep) if folder.startswith("/")])
    variables = {"PATH": os.pathsep.join(folders), "PYTHONPATH": source_folder()}
    return {name: value for name, value in variables.items() if value}


def _systemd_word(text: str) -> str:
    """Return a word as a unit file has it: in quotes, without any meaning of its own."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    escaped = re.sub(r"[\x00-\x1f\x7f]", lambda found: found[0].encode("unicode_escape").decode(), escaped)
    return f'"{escaped}"'


def _write_all(files: Mapping[Path, str], mode: int = 0o600) -> None:
    for path, text in files.items():
        with _explained(path):
            path.parent.mkdir(parents=True, exist_ok=True)
            draft = path.with_name(f".{path.name}.{os.getpid()}")
            draft.write_text(text, encoding="utf-8")
            draft.chmod(mode)
            draft.replace(path)


@contextlib.contextmanager
def _explained(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StorageError(f"cannot write {path}: {error.strerror}") from None


def _run(*words: str) -> None:
    """Run a command of the supervisor.

    Raises:
        StorageError: it failed; its own first line says why.
    """
    try:
        done = subprocess.run(
            words,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise StorageError(f"`{shlex.join(words)}` failed: {error}") from None
    if done.returncode:
        said = (done.stderr or done.stdout).strip().splitlines() or [f"exit code {done.returncode}"]
        raise StorageError(f"`{shlex.join(words)}` failed: {said[0]}")
