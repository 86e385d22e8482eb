"""A mesh with a Mac looks at a graph's functions, which must not change how they travel."""

from __future__ import annotations

import dataclasses
import os
import subprocess
import sys
import types

import pytest

from swarm.client.reuse.graph_pickling import GraphPickling
from swarm.client.steps.foresight import may_need_trace
from swarm.serialization.bare_classes import key_of_class


def test_a_class_keeps_the_key_that_follows_from_its_definition():
    @dataclasses.dataclass
    class Point:
        x: int

    pickling = GraphPickling()
    with pickling.active():
        may_need_trace([types.SimpleNamespace(is_command=bool, attributes={"task": lambda: Point(1)})])
        digest = pickling.digest_of_class(Point)
    assert digest
    assert key_of_class(Point).startswith(digest)


@pytest.mark.parametrize(("text", "needs_trace"), [("from subprocess import Popen", True), ("", False)])
def test_a_library_that_starts_programs_needs_a_trace(tmp_path, text, needs_trace):
    package = tmp_path / "site-packages" / "drawing"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text("from drawing.backend import render")
    (package / "backend.py").write_text(f"{text}\ndef render(): pass")
    script = """
import types
from drawing import render
from swarm.client.steps.foresight import may_need_trace
print(may_need_trace([types.SimpleNamespace(is_command=bool, attributes={"task": lambda: render()})]))
"""
    variables = {**os.environ, "PYTHONPATH": str(package.parent)}
    output = subprocess.check_output([sys.executable, "-c", script], env=variables, cwd=tmp_path, text=True)
    assert output == f"{needs_trace}\n"


def test_the_sitecustomize_of_a_node_is_no_module_of_the_project(tmp_path):
    (tmp_path / "sitecustomize.py").write_text("import subprocess")
    script = "from swarm.serialization.modules.local_modules import *; print(loaded_modules())"
    variables = {**os.environ, "PYTHONPATH": str(tmp_path)}
    assert subprocess.check_output([sys.executable, "-c", script], env=variables, cwd=tmp_path) == b"{}\n"


@pytest.mark.parametrize(
    ("module", "is_hidden"), [("PIL.Image", False), ("PIL.ImageCms", True), ("cffi", True)]
)
def test_a_library_that_opens_files_by_itself_is_hidden_code(module, is_hidden):
    script = f"import {module}\nfrom swarm.workspace.tracing.libraries import *\nprint(has_hidden_code())"
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == f"{is_hidden}\n"
