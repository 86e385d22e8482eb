"""Imitated boards as a user has them: only the laptop has the packages, the data and a package index.

with Household() as house:
    house.start()
    house.write("rows.py", "...")
    with house.boards_work():
        output, errors = house.sh("swarm submit rows.py")
"""

from __future__ import annotations

import contextlib
import html
import importlib.metadata
import os
import pwd
import shlex
import shutil
import signal
import subprocess
import textwrap
from pathlib import Path

import pytest
from packaging.version import Version

from swarm.provision.installer import make_environment
from swarm.provision.wheel_choice import PROJECT, choose, describe, normalized, this_platform
from swarm.provision.wheelhouse import repack_installed
from tests.mesh_processes import agreed_leader, finished, finished_json, finished_well, wait_for
from tests.netns import boards, lab, mac, phone
from tests.netns.household_cache import (
    CACHE,
    LIBRARIES,
    NEWEST,
    VERSIONS,
    pins_of,
    python_of,
    runtime_requirements,
    unpacked,
    wheels_of,
)

COMMAND_TIMEOUT_S = 600.0  # a first import may send large packages while other lanes of tests run


def needs_household(has_phone: bool = False) -> list[pytest.MarkDecorator]:
    """Return the marks of tests that use the household."""
    missing = [version for version in VERSIONS if not python_of(version).exists()]
    reason = boards.why_not() or (f"`make household` installs Python {missing[0]}" if missing else "")
    reason = reason or (phone.why_not() if has_phone else "")
    return [pytest.mark.household, pytest.mark.timeout(900), lab.skipped_for(reason)]


def _log_in(host: lab.NamespaceHost, python: Path, home: Path, *variables: str) -> None:
    """Give a host's programs the environment of a user there, without this machine's settings for pip."""
    dropped = [f"--unset={name}" for name in os.environ if name.startswith(("PIP_", "UV_", "XDG_"))]
    dropped += ["--unset=PYTHONWARNINGS", "--unset=PYTHONDONTWRITEBYTECODE", "--unset=VIRTUAL_ENV"]
    host.prefix += ["env", *dropped, f"HOME={host.folder}", f"SWARM_HOME={home}", *variables]
    host.prefix += [f"PATH={host.folder}/.local/bin:{python.parent}:/usr/bin:/bin"]
    host.prefix += [f"PYTHONPATH={host.folder}/.host", f"PIP_CONFIG_FILE={os.devnull}"]


class Household(boards.Boards):
    """A laptop, and boards that have only Python until an ordinary user pastes the install line there.

    Args:
        options: more arguments of the install line.
        laptop: its version of Python.
        pythons: that of each board.
        packages: requirements that the laptop has installed, in the newest releases for its Python. Its index
            has the same releases for every Python that they support, so a board may be left out.
        memory_mib: as for `Boards`.
        cpu: as for `Boards`.
        mbit: as for `Boards`.
        lags_s: as for `Boards`.
        has_phone: whether a `Phone` follows the boards.
        has_mac: whether a `Mac` comes last.

    Attributes:
        work: the laptop's project folder, where :meth:`sh` runs.
        index: the folder of the laptop's package index, which `PIP_INDEX_URL` names.
        offered: a folder with the wheels that the install line needs.
    """

    def __init__(
        self,
        *options: str,
        laptop: str = NEWEST,
        pythons=("3.11", "3.13"),
        packages=LIBRARIES,
        memory_mib: int = 1024,
        cpu: float | None = None,
        mbit: int | None = None,
        lags_s=(),
        has_phone: bool = False,
        has_mac: bool = False,
    ) -> None:
        others = [kind for kind, is_there in ((phone.Phone, has_phone), (mac.Mac, has_mac)) if is_there]
        self._versions = list(dict.fromkeys([laptop, *pythons, *[kind.python for kind in others]]))
        self._laptop = laptop
        self._pythons = pythons
        self._runtime = self._wheels_for_all(runtime_requirements())
        super().__init__(
            len(pythons),
            *options,
            memory_mib=memory_mib,
            cpu=cpu,
            mbit=mbit,
            hidden=[CACHE],
            lags_s=lags_s,
            others=others,
        )
        self.work = self.client.folder / "work"
        self.index = self.client.folder / "index"
        self.offered = self.client.folder / "wheels"
        try:
            self._set_up_laptop(laptop, packages)
            user = pwd.getpwnam("nobody")
            bare = list(zip(self[: len(pythons)], pythons, strict=True))
            if has_mac:
                bare.append((self[-1], mac.Mac.python))
            for board, version in bare:
                host = board.host
                for folder in (host.folder, host.folder / ".host/tmp"):
                    os.chown(folder, user.pw_uid, user.pw_gid)
                host.prefix += [
                    "setpriv",
                    f"--reuid={user.pw_uid}",
                    f"--regid={user.pw_gid}",
                    "--clear-groups",
                ]
                _log_in(host, python_of(version), board.node.home.root)
                host.etc.set_account(user.pw_uid, user.pw_gid, host.folder, user.pw_shell)
                host.prefix += ["GPIOZERO_PIN_FACTORY=mock", f"SHELL={user.pw_shell}"]
                host.python = str(host.folder / ".local/share/swarm/current/bin/python")
        except BaseException:
            self.close()
            raise

    def _wheels_for_all(self, requirements, is_pinned: bool = True) -> list[Path]:
        """Return wheels for each Python here: the laptop's releases, or the last ones that support it."""
        wheels = []
        for version in self._versions:
            older = min(version, self._laptop, key=Version)
            wheels += wheels_of(requirements, version, pins_of(older) if is_pinned else Path(os.devnull))
        return wheels

    def _repack(self, skip: set[str]) -> list[Path]:
        return repack_installed(self.offered, skip)

    def _set_up_laptop(self, version: str, packages) -> None:
        self.work.mkdir()
        self.offered.mkdir()
        others = {normalized(found.name) for found in importlib.metadata.distributions()} - {PROJECT}
        builds = {describe(path): path for path in self._repack(others)}
        (build,) = choose(builds, this_platform()._replace(python=version))
        venv = self.client.folder / "venv"
        make_environment([builds[build]], venv, python_of(version), version)
        (venv / "pyvenv.cfg").write_text(
            f"home = {python_of(version).parent}\ninclude-system-site-packages = false\n"
        )
        wheels = wheels_of(runtime_requirements(), version) + wheels_of(packages, version)
        layers = {path.name.split("-")[0]: f"{unpacked(path, version)}/." for path in wheels}
        how = "-al" if CACHE.stat().st_dev == venv.stat().st_dev else "-a"
        subprocess.run(["cp", how, "--remove-destination", *layers.values(), venv], check=True)
        for path in set(self._runtime):
            (self.offered / path.name).symlink_to(path)
        self.publish(*self._runtime, *self._wheels_for_all(packages))
        self.client.python = str(venv / "bin/python")
        self.client.etc.set_account(0, 0, self.client.folder, "/bin/bash")
        home = self.client.folder / "laptop"
        _log_in(self.client, venv / "bin/python", home, f"PIP_INDEX_URL={self.index.as_uri()}")

    def start(self, *invite_options: str, laptop_node: bool = False, laptop_options=()) -> None:
        """Create the mesh on the laptop, and paste its install line on every board.

        Args:
            invite_options: more arguments of `swarm invite --install`.
            laptop_node: keep the laptop's node, "laptop". By default it leaves and the laptop logs in as a
                client, so that only boards can do the work.
            laptop_options: of its `swarm join`.
        """
        founder = self.client.node("laptop" if laptop_node else "founder", *laptop_options)
        founder.join("--new")
        home = f"--home={founder.home.root}"
        invite = ("invite", "--install", "--json", "--offline", f"--wheels={self.offered}", home)
        offer = finished_json(self.client.swarm(*invite, *invite_options))
        pasted = []
        for board in self:
            options = shlex.join(
                [*board.service_options, "--json", "--name", board.name, *board.node.options]
            )
            pasted.append(board.host.spawn("sh", "-c", f"{offer['command']} {options}"))
        for board, process in zip(self, pasted, strict=True):
            finished_well(process)
            board.wait_ready()
        os.kill(offer["pid"], signal.SIGTERM)
        wait_for(lambda: agreed_leader([founder, *(board.node for board in self)]), 20.0, "one mesh")
        if not laptop_node:
            self.command("leave", home)
            self.leader()
            self.command("login", self[0].node.ask("invite")["invitation"])
        self.throttle(self._cpu)

    def publish(self, *wheels: Path) -> None:
        """Put wheels on the laptop's index, such as those of `tests.wheels.make_wheel`."""
        for wheel in wheels:
            project = self.index / normalized(wheel.name.split("-")[0]).replace("_", "-")
            project.mkdir(parents=True, exist_ok=True)
            if not (project / wheel.name).exists():
                (project / wheel.name).symlink_to(wheel)
                (found,) = importlib.metadata.distributions(path=[str(wheel)])
                needs = html.escape(found.metadata.get("Requires-Python", ""))
                with (project / "index.html").open("a") as page:
                    page.write(f'<a href="{wheel.name}" data-requires-python="{needs}">{wheel.name}</a>\n')

    def add_packages(self, *requirements: str, is_pinned: bool = True) -> None:
        """Publish real packages for every Python here, and let the laptop's pip install or upgrade them.

        Without the pins of tools/constraints.txt, each Python gets the newest release that supports it.
        """
        self.publish(*self._wheels_for_all(requirements, is_pinned))
        self.sh(shlex.join(["pip", "install", "--upgrade", "--no-compile", *requirements]))

    def clear_work(self) -> None:
        """Empty the laptop's project folder."""
        shutil.rmtree(self.work)
        self.work.mkdir()

    def write(self, name: str, text: str) -> Path:
        """Write dedented text to a file below the laptop's project folder."""
        path = self.work / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(text))
        return path

    def sh(self, line: str, code: int = 0, seconds: float = COMMAND_TIMEOUT_S) -> tuple[str, str]:
        """Type a line in the laptop's project folder, check its exit code, and return (stdout, stderr)."""
        ended, output, errors = finished(self.client.spawn("sh", "-ec", f"cd work\n{line}"), seconds)
        assert ended == code, f"`{line}` ended with {ended}:\n{output}\n{errors}"
        return output, errors

    @contextlib.contextmanager
    def on_boards(self, *names: str):
        """Give the boards some of the default packages during the block, as their owners would with apt."""
        with contextlib.ExitStack() as undo:
            for board, version in zip(self[: len(self._pythons)], self._pythons, strict=True):
                wheels = [path for path in wheels_of(LIBRARIES, version) if path.name.split("-")[0] in names]
                for wheel in wheels:
                    for folder in unpacked(wheel, version).glob("lib/*/site-packages/*/"):
                        copy = shutil.copytree(folder, board.host.folder / ".host" / folder.name)
                        undo.callback(shutil.rmtree, copy)
            yield

    @contextlib.contextmanager
    def boards_work(self, every: bool = False):
        """Assert that a board, or every board, finishes a task during the block."""
        before = [board.tasks_done() for board in self]
        yield
        check = all if every else any
        wait_for(
            lambda: check(board.tasks_done() > count for board, count in zip(self, before, strict=True)),
            5.0,
            "work on the boards",
        )
