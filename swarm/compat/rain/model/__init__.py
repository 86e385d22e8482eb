"""``rain.common``: what clients and tasks share."""

from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException, RainWarning, SessionException, TaskException
from swarm.compat.rain.model.ids import ID
from swarm.compat.rain.model.labeled_list import LabeledList

__all__ = [
    "ID",
    "DataInstance",
    "DataType",
    "LabeledList",
    "RainException",
    "RainWarning",
    "SessionException",
    "TaskException",
]
