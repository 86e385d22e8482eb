"""Completing the options of each task with its environment: packages, modules, variables and workspace."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.client.jobs.building.task_files import TaskFiles
from swarm.client.specs.options import at_level, changed, make_options
from swarm.client.specs.parts import Data, Inputs
from swarm.serialization.sent_modules import SentModules
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import OLDEST_LEVEL

if TYPE_CHECKING:
    from swarm.client.specs.environments import JobEnvironments
    from swarm.client.specs.sent_code import Follower, SettingsFollower

GLOBAL_OPCODE: Final = 0x93
"""With which a pickle names something of a module."""
_FRESH_S: Final = 0.01


class Surroundings(NamedTuple):
    """What the program that submits a job passes on to its tasks.

    Attributes:
        environment: of tasks that name none; see `TaskOptions`.
        following: adds packages and modules to environments; None where there is no mesh.
        settings: likewise for the time zone and variables.
        sent_modules: returns the modules that tasks import from an environment.
    """

    environment: bytes
    following: Follower | None
    settings: SettingsFollower | None
    sent_modules: Callable[[bytes], SentModules | None]


class PlainCall:
    """A call whose arguments name no code. For a moment, the next such calls need what it has needed."""

    def __init__(self, function: Data | None, given: TaskOptions, followed: TaskOptions) -> None:
        self.function = function
        self.given = given
        self.followed = followed
        self.fresh_until_s = time.monotonic() + _FRESH_S


@final
class TaskSetup:
    """Completes options, and remembers the last result: most tasks are like the one before.

    Args:
        surroundings: what tasks start from; its fields become attributes.
        files: how tasks get the job's folder.
        make_environments: returns new `environments`.
        lock: that of the job's builder.

    Attributes:
        is_named: whether the job's id follows from its content, which then must not depend on this computer.
        environments: what the job has brought for them; None until a task needs some.
        last_call: the last one, if it was plain.
    """

    def __init__(
        self,
        surroundings: Surroundings,
        files: TaskFiles,
        make_environments: Callable[[], JobEnvironments],
        lock: threading.Lock,
    ) -> None:
        self.environment = surroundings.environment
        self.following: Final = surroundings.following
        self.settings: Final = surroundings.settings
        self.sent_modules: Final = surroundings.sent_modules
        self.is_named = False
        self.environments: JobEnvironments | None = None
        self.last_call: PlainCall | None = None
        self._files: Final = files
        self._make_environments: Final = make_environments
        self._lock: Final = lock
        self._is_exclusive = False
        self._offered = ""
        self._variables: dict[str, str] = {}
        self._searched: Data | None = None
        self._last_completed: tuple[TaskOptions | None, TaskOptions] = (None, make_options())
        self._last_inside: tuple[TaskOptions, TaskOptions] | None = None

    def use_environment(self, environment: bytes) -> None:
        """Give the next tasks that name none another environment."""
        self.environment = environment
        self._last_completed = (None, make_options())
        self.last_call = None
        self._last_inside = None

    def make_exclusive(self) -> None:
        """Keep the next tasks from the executors of other programs."""
        if not self._is_exclusive:
            self._is_exclusive = True
            self.use_environment(self.environment)

    def job_environments(self) -> JobEnvironments:
        """Return `environments`, which are made at the first call; that one is outside the lock."""
        if self.environments is None:
            made = self._make_environments()
            with self._lock:
                self.environments = self.environments or made  # type: ignore[redundant-expr]  # other threads
        return self.environments

    def followed(
        self, options: TaskOptions, function: Data, payload: bytes, inputs: Inputs | None
    ) -> TaskOptions:
        """Return the options of a call, with the packages and modules that it needs."""
        environment = options.environment or self.environment
        if self.following:
            sources = inputs.sources if inputs else ()
            environment = self.following.for_call(environment, function, payload, sources)
        return self.inside(options, environment)

    def inside(self, options: TaskOptions, environment: bytes) -> TaskOptions:
        """Return options with which a task runs in an environment."""
        if environment == (options.environment or self.environment):
            return options
        last = self._last_inside
        if last is None or last[0] is not options or last[1].environment != environment:
            last = self._last_inside = (options, changed(options, environment=environment))
        return last[1]

    def complete(
        self,
        options: TaskOptions,
        function: Data | None,
        payload: bytes,
        inputs: Inputs | None,
        is_repeated: bool,
    ) -> TaskOptions:
        """Return the options of a task as the mesh gets them; `is_repeated` if it is like `last_call`."""
        offered = self._offered if is_repeated else self._inspect(options, function, payload, inputs)
        variables = self._variables if self.settings is None else self.settings.current()
        given, completed = self._last_completed
        if options is not given or offered != self._offered or variables is not self._variables:
            self._variables = variables
            self._offered = offered
            completed = self._completed(options)  # its caches hash all options
            self._last_completed = (options, completed)
        return completed

    def _inspect(
        self, options: TaskOptions, function: Data | None, payload: bytes, inputs: Inputs | None
    ) -> str:
        """Search a task for the names of variables, and return what `Following.offered` does."""
        self.last_call = None
        is_code = function is None or function is not self._searched or GLOBAL_OPCODE in payload
        if self.settings is not None and not options.pin and (is_code or inputs is not None):
            values = [function, *(inputs.sources if inputs else ())]
            self.settings.note(options.environment or self.environment, [payload] * is_code, values)
            self._searched = function
        return "" if self.following is None else self.following.offered()

    def _completed(self, options: TaskOptions) -> TaskOptions:
        files = self._files
        if self.environment and not options.environment:
            options = changed(options, environment=self.environment)
        elif files.shares_folder and not options.pin:
            environment = self.job_environments().in_folder_of(self.environment, options.environment)
            options = changed(options, environment=environment)
        if files.returned is not None and options.validation is None:  # a quorum's runs have other records
            options = changed(options, environment=files.returned.as_step(options.environment))
        # The steps of a graph have executors of their own in any case.
        if self._is_exclusive and self.settings and not (self.is_named or options.pin or files.as_step):
            environment = self.job_environments().of_this_program(options.environment)
            options = changed(options, environment=environment)
        return self._placed(self._with_catalog(self._with_settings(options)))

    def _with_settings(self, options: TaskOptions) -> TaskOptions:
        if self.settings is None or options.pin:  # a call on one node is about that node
            return options
        environment = self.settings.applied(options.environment, self.is_named)
        return options if environment is options.environment else changed(options, environment=environment)

    def _with_catalog(self, options: TaskOptions) -> TaskOptions:
        if self.following is None or not self._offered or options.pin or self.is_named:
            return options
        return changed(options, environment=self.following.with_catalog(options.environment))

    def _placed(self, options: TaskOptions) -> TaskOptions:
        """Return options with their environment as the mesh gets it."""
        if options.environment:
            options = changed(options, environment=self.job_environments().placed(options.environment))
        return at_level(options, OLDEST_LEVEL)  # for a leader of that level, which an older node may join
