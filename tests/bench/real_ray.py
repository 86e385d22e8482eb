"""The environment in which every benchmark starts real Ray.

Ray has no build for Python 3.15, so it has an environment of its own with 3.14, which `make bench` creates.
That has no swarm, and neither may the modules that run there import it.

Even without usage statistics, Ray asks the metadata servers of three clouds unless its home has a cluster
file, and Google's for each TPU setting that no variable gives.
"""

import contextlib
import json
import os
import pkgutil
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

_ABOVE_TESTS = Path(__file__).parents[2]
_REPOSITORY = Path(os.environ.get("SWARM_REPOSITORY", _ABOVE_TESTS))
RAY_PYTHON = os.environ.get("SWARM_RAY_PYTHON", str(_REPOSITORY / ".venv-ray/bin/python"))
HAS_RAY = Path(RAY_PYTHON).with_name("ray").exists()
NO_RAY = "`make .venv-ray/.ray` installs Ray"
RAY_PATH = {"PYTHONPATH": str(_ABOVE_TESTS)}
"""Lets its Python import the tests, and no package of this one."""


def ray_environment(home, *, on_loopback=True):
    """Prepare a scratch folder as Ray's home, and return the variables that keep Ray offline."""
    Path(home, "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    return {
        "HOME": str(home),
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_USAGE_STATS_REPORT_URL": "none",  # else it reports that they are disabled
        "RAY_AUTH_MODE": "disabled",  # else every host needs the same token
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0" if on_loopback else "1",
        "TPU_ACCELERATOR_TYPE": "v2-8",
        "TPU_NAME": "none",
        "TPU_WORKER_ID": "0",
        "TPU_TOPOLOGY": "2x2",
    }


@contextlib.contextmanager
def ray_cluster(*nodes):
    """Start Ray nodes with these options on the loopback interface, and yield the connected module."""
    with tempfile.TemporaryDirectory() as home, mock.patch.dict(os.environ, ray_environment(home)):
        import ray
        from ray.cluster_utils import Cluster

        cluster = Cluster()
        common = {"num_cpus": 1, "object_store_memory": 500_000_000, "node_ip_address": "127.0.0.1"}
        try:
            for options in nodes:
                cluster.add_node(**common, **options, include_dashboard=False)
            ray.init(
                cluster.address, _node_ip_address="127.0.0.1", log_to_driver=False, logging_level="ERROR"
            )
            yield ray
        finally:
            ray.shutdown()
            cluster.shutdown()


@contextlib.contextmanager
def in_ray_python(manager, *arguments):
    """Enter a context manager in Ray's Python, and yield a proxy of the function that it yields there.

    The manager is named as ``module:function``. Arguments and results travel as JSON.
    """
    command = [RAY_PYTHON, "-m", __name__, manager, *arguments]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=os.environ | RAY_PATH, stdin=pipe, stdout=pipe, text=True) as process:

        def call(*values):
            print(json.dumps(values), file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        if not process.stdout.readline():
            raise ChildProcessError("Ray did not start")
        yield call


def _serve(manager, *arguments):
    with os.fdopen(os.dup(1), "w") as answers:
        os.dup2(2, 1)  # Ray prints too
        with pkgutil.resolve_name(manager)(*arguments) as function:
            print("ready", file=answers, flush=True)
            for line in sys.stdin:
                print(json.dumps(function(*json.loads(line))), file=answers, flush=True)


if __name__ == "__main__":
    _serve(*sys.argv[1:])
