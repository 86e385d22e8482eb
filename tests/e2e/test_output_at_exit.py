"""A program sees what its actors printed even if it never closes its mesh."""

import subprocess
import sys

from tests.mesh_processes import clean_environment

PROGRAM = """
import swarm

class Talker:
    def talk(self):
        print("line")
        print("no newline", end="")

mesh = swarm.local(nodes=1, cores=1, output=True)
mesh.actor(Talker).talk().result()
"""


def test_the_unfinished_line_of_an_actor_is_shown():
    words = [sys.executable, "-c", PROGRAM]
    ran = subprocess.run(words, env=clean_environment(), capture_output=True, text=True, check=True)
    assert "no newline" in ran.stdout + ran.stderr
