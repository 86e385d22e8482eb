"""Rain's module paths, as aliases of `swarm.compat.rain`.

Pickles name the modules of swarm, so a node does not have to import ``rain``.
"""

import importlib
import sys

_PACKAGES = {
    "common": ("model", "attributes content_type data_instance data_type errors ids labeled_list"),
    "client": ("client", "client data graph input output program pycode rpc session task tasks"),
    "executor": ("executor", "context"),
}

for _alias, (_package, _modules) in _PACKAGES.items():
    for _suffix in ["", *[f".{module}" for module in _modules.split()]]:
        sys.modules[f"rain.{_alias}{_suffix}"] = importlib.import_module(
            f"swarm.compat.rain.{_package}{_suffix}"
        )
    globals()[_alias] = sys.modules[f"rain.{_alias}"]
