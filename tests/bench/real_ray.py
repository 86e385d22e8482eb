"""The environment in which every benchmark starts real Ray.

Even without usage statistics, Ray asks the metadata servers of three clouds unless its home has a cluster
file, and Google's for each TPU setting that no variable gives.
"""

import contextlib
import os
import tempfile
from pathlib import Path
from unittest import mock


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
