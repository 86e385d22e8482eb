"""The function of the tasks of one computation: it runs dask's nodes under the caller's settings."""

from __future__ import annotations

import contextlib
import io
import pickle
from collections.abc import Callable, Mapping
from typing import Any, Final

import cloudpickle
import dask.config

_OF_THIS_PROCESS: Final = (
    "scheduler",
    "pool",
    "num_workers",
    "cache",
    "temporary-directory",
    "temporary_directory",
)
"""Settings that describe the caller's process or machine."""


def make_runner() -> Callable[[Callable[[Any], Any], Any], Any]:
    """Return a local function: it travels by value, so nodes of every release can run it."""
    own = {name: value for name, value in dask.config.config.items() if name not in _OF_THIS_PROCESS}
    settings = cloudpickle.dumps(_changes(own, dask.config.merge(*dask.config.defaults)))

    def run(steps: Callable[[Any], Any], inputs: Any) -> Any:
        import dask.config
        from cloudpickle.cloudpickle import _DYNAMIC_CLASS_TRACKER_BY_CLASS as class_keys  # noqa: N811
        from dask.tokenize import __dict__ as tokenizing

        def normalize(value: object) -> object:
            # Bags group by token. dask takes it from the pickle of the key and its class, which is not the
            # same in all tasks for a class that has travelled by value; the key under which it travels is.
            keys: list[str] = []

            class Pickler(cloudpickle.Pickler):
                def persistent_id(self, item: object) -> str | None:
                    if not isinstance(item, type) or item not in class_keys:
                        return None
                    keys.append(class_keys[item])
                    return keys[-1]

            with contextlib.suppress(Exception):  # dask decides what becomes of such a value
                Pickler(file := io.BytesIO()).dump(value)
                value = file.getvalue() if keys else value
            return original(value)

        changes, original = pickle.loads(settings), tokenizing["_normalize_pickle"]
        present = {name: dask.config.config[name] for name in changes if name in dask.config.config}
        tokenizing["_normalize_pickle"] = normalize
        try:
            with dask.config.set(dask.config.merge(present, changes)):
                return steps(inputs)
        finally:
            tokenizing["_normalize_pickle"] = original

    return run


def _changes(settings: Mapping[str, Any], defaults: Any) -> dict[str, Any]:
    """Return the settings that are not dask's defaults and can be pickled."""
    found: dict[str, Any] = {}
    for name, value in settings.items():
        default = defaults.get(name, found) if isinstance(defaults, dict) else found
        if isinstance(value, dict) and (value or default is not found):
            if inner := _changes(value, default):
                found[name] = inner
        elif value is not default:
            with contextlib.suppress(Exception):  # pickling runs the user's code
                cloudpickle.dumps(value)
                found[name] = value
    return found
