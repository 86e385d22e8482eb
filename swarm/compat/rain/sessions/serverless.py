"""A session without a server, as ``Session(None, 1)`` makes it: graphs can be built in it, and not run."""

from __future__ import annotations

from typing import Any, NoReturn, cast, final

from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.sessions.run import DataObject, Run, Task


@final
class ServerlessRun(Run):
    """Has failed from the start, so everything that needs a cluster raises."""

    def __init__(self, session_id: int) -> None:
        super().__init__(cast(Any, None), "", session_id, EventLog(None))
        self._error = RainException, "this session has no server; make one with Client.new_session()"

    def submit(self, tasks: list[Task], dataobjs: list[DataObject]) -> None:
        self.check()

    def read(self, dataobj: DataObject) -> NoReturn:
        raise AssertionError("nothing was submitted")

    def release(self, dataobj: DataObject) -> None:
        pass

    def end(self, cancel: bool) -> None:
        pass

    def refresh(self) -> str:
        return ""
