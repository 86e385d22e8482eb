# How cloudpickle knows a class again that it sent: by a number, which is equal wherever the class is.
from collections.abc import MutableMapping
from types import ModuleType
from typing import Any

_DYNAMIC_CLASS_TRACKER_BY_CLASS: MutableMapping[type, str]

def _class_setstate(obj: type, state: tuple[dict[str, Any], Any]) -> type: ...
def _lookup_class_or_track(class_tracker_id: str | None, class_def: type) -> type: ...
def _lookup_module_and_qualname(obj: object) -> tuple[ModuleType, str] | None: ...
