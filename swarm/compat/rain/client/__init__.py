"""``rain.client``: build a graph of tasks and data objects in a session, submit it, and fetch results."""

from swarm.compat.rain.client import tasks
from swarm.compat.rain.client.client import Client
from swarm.compat.rain.client.data import DataObject, blob, directory, pickled
from swarm.compat.rain.client.input import Input, InputBase, InputDir
from swarm.compat.rain.client.output import Output, OutputBase, OutputDir
from swarm.compat.rain.client.program import Program
from swarm.compat.rain.client.pycode import Remote, remote
from swarm.compat.rain.client.session import Session
from swarm.compat.rain.client.task import Task
from swarm.compat.rain.model.errors import RainException, RainWarning, SessionException, TaskException

__all__ = [
    "Client",
    "DataObject",
    "Input",
    "InputBase",
    "InputDir",
    "Output",
    "OutputBase",
    "OutputDir",
    "Program",
    "RainException",
    "RainWarning",
    "Remote",
    "Session",
    "SessionException",
    "Task",
    "TaskException",
    "blob",
    "directory",
    "pickled",
    "remote",
    "tasks",
]
