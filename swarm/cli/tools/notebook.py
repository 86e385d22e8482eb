"""`%load_ext swarm`: what `swarm python` does for a program, for the cells of IPython and Jupyter."""

from __future__ import annotations

import copy
import importlib
import os
import shlex
import sys
import time
from collections.abc import Callable
from typing import Any, Final, final

from swarm.cli.tools.launcher import is_remote_by_default
from swarm.client.project.quick_look import may_have_options_here
from swarm.exec.runtime.startup import sitecustomize as startup
from swarm.pools import spread, summary
from swarm.pools.driver import drivers
from swarm.pools.options import options
from swarm.pools.recording import timeline

_loaded: Final[dict[object, _Extension]] = {}


def load(shell: Any) -> None:
    """Spread the pools that a shell makes from now on."""
    if shell not in _loaded:
        _loaded[shell] = _Extension(shell)
        if may_have_options_here():
            _set_options("")


def unload(shell: Any) -> None:
    """Give a shell the standard pools again. Those that exist stay as they are."""
    if shell in _loaded:
        _loaded.pop(shell).close()


@final
class _Extension:
    """The hooks in one shell."""

    def __init__(self, shell: Any) -> None:
        self._shell, self._undo = shell, list[Callable[[], object]]()
        options.root, options.environ, options.is_extension = os.getcwd(), dict(os.environ), True
        options.remote |= is_remote_by_default(os.environ)
        sys.path.insert(0, startup.RAY_FOLDER)
        self._finder = startup.AfterImport(startup.ADAPTED, self._adapt)
        self._events = {"pre_run_cell": self._begin_cell, "post_run_cell": self._end_cell}
        for event in self._events.items():
            shell.events.register(*event)
        shell.register_magic_function(_set_options, magic_name="swarm")
        self._reasons: dict[int, str] = {}
        self._begin_cell()

    def close(self) -> None:
        for event in self._events.items():
            self._shell.events.unregister(*event)
        self._shell.magics_manager.magics["line"].pop("swarm", None)
        sys.meta_path.remove(self._finder)
        sys.path[:] = [one for one in sys.path if one != startup.RAY_FOLDER]
        options.is_extension = False
        for undo in self._undo:
            undo()

    def _adapt(self, module: Any) -> None:
        self._undo.append(spread.adapt(module, {}))

    def _begin_cell(self, _info: object = None) -> None:
        account = summary.account
        if all([one.is_stopped for one in list(drivers)]):  # a name may stand for another function by now
            account.costs.clear()
        account.nodes, account.is_estimated = set(), True
        self._account, self._began_s = copy.copy(account), time.monotonic()
        summary.reasons.clear()
        timeline.clear()
        summary.say.cache_clear()
        self._finder.starter = None

    def _end_cell(self, _result: object = None) -> None:
        seconds, account = time.monotonic() - self._began_s, summary.account.since(self._account)
        if options.remote:  # what the user has asked for is not taken from the budget of later cells
            summary.account.spent_s, summary.account.packages_s = (
                self._account.spent_s,
                self._account.packages_s,
            )
        has_work = account.local_s + account.remote_s > 0
        if has_work and summary.TOO_SHORT not in summary.reasons:  # the pool is from an earlier cell
            summary.reasons.update(self._reasons | summary.reasons)
        if summary.TOO_SHORT in summary.reasons:
            self._reasons = dict(summary.reasons)
            verdict = summary.verdict(seconds, account) if has_work else ""
        else:
            verdict = startup.about_processes(self._finder.starter)
        if verdict:
            sys.stdout.flush()
            timeline.show(self._began_s)
            summary.say(f"{seconds:.{int(seconds < 10)}f} s{verdict}")


def _set_options(line: str) -> None:
    """Give new pools the options of `swarm python`, in place of earlier ones: `%swarm --remote`."""
    import click

    from swarm.cli.tools.python import python_command, settings_of
    from swarm.core.errors import SwarmError

    try:
        words = shlex.split(line.replace("\\", "/") if os.name == "nt" else line)
        given = python_command.make_context("%swarm", list(map(os.path.expanduser, words))).params
        if rest := given.pop("words"):
            raise click.UsageError(f"{rest[0]!r} is not an option; see `%swarm --help`")
        settings, variables = settings_of(**given)
    except click.exceptions.Exit:
        return
    except (click.ClickException, SwarmError, ValueError) as error:
        raise importlib.import_module("IPython.core.error").UsageError(str(error)) from None
    os.environ.update(variables)
    vars(options).update(settings, root=os.getcwd())
    options.remote |= is_remote_by_default(os.environ)
    if session := sys.modules.get("swarm.pools.session"):
        session.follow_options()
