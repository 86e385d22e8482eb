"""Work gives the local answer although a node's system differs."""

import os
import sys

from tests.mesh_processes import finished_well

CHILD = """
import multiprocessing, os
with multiprocessing.get_context("fork").Pool() as pool:
    print(pool.map(os.system, ["python3 -c 'import msgpack'"] * 2))
"""


def test_python3_in_a_script_or_pool_is_not_that_of_the_nodes_system(host, tmp_path):
    (tmp_path / "python3").write_text("#!/bin/sh\nexit 9\n")
    (tmp_path / "python3").chmod(0o755)
    node = host.node("board", "--new", "--cores", "1", "--listen", "127.0.0.1", "--no-multicast")
    node.begin(environment={"PATH": f"{tmp_path}:{os.defpath}"})
    node.wait_ready()
    (project := tmp_path / "project").mkdir()
    (project / "job.py").write_text(CHILD)
    for command in ("python", "submit"):
        line = f"cd {project} && exec {sys.executable} -m swarm {command} job.py"
        variables = {"SWARM_HOME": str(node.home.root), "PATH": f"{tmp_path}:{os.defpath}"}
        assert finished_well(host.spawn("sh", "-c", line, environment=variables)) == "[0, 0]\n"
