"""Which edits change the key of a graph's task, what the user is told, and which data frames are equal."""

import ast
import json
import subprocess
import sys

import pytest

from swarm.serialization.caching.tables import is_of_tables
from swarm.serialization.serialize import dump_value, load_value

SCRIPT = '''
"""About the script."""
import dataclasses, functools
RATE = 2
@dataclasses.dataclass(frozen=True)
class Row:
    """A row."""
    size: int = 3
    def doubled(self):
        """Twice."""
        return self.size * 2
def called(n):
    """Only called."""
    return called(n - 1) if n else RATE
def passed(n):
    """Passed on."""
    return n
def task():
    """The task."""
    return called(1), list(map(passed, [1])), Row().doubled(), 'text', __doc__
'''
DRIVER = """
import json, os, pathlib, sys, types
from swarm.client.jobs.building.task_keys import TaskKeys
from swarm.client.reuse.graph_pickling import GraphPickling
from swarm.client.reuse.module_sources import read_sources
from swarm.client.specs.parts import Data
for number, text in enumerate(json.load(sys.stdin)):
    if os.fork():  # a class that is defined again is another one
        os.wait()
        continue
    (file := pathlib.Path(f"script{number}.py").resolve()).write_text(text)
    script = sys.modules["__main__"] = types.ModuleType("__main__")
    exec(compile(text, str(file), "exec"), vars(script))
    keys = TaskKeys(None, True)
    with GraphPickling(read_sources(file).readable).active():
        print((keys.of_call(script.task, Data(b".", 1), (), {}), keys.parts), flush=True)
    os._exit(0)
"""
NO_CHANGE = [
    ("    return n\n", "    # a comment\n\n    return (\n        n  # another\n    )\n"),
    ("size: int = 3", "size: int=3  # a comment"),
    ("self.size * 2", "self.size*2  # a comment"),
    ("'text'", '"te" "xt"'),
    ("The task.", "Reworded."),
    ('    """Only called."""\n', ""),
]
DOCSTRINGS = {
    ("A row.", "Other."): "the class 'Row'",
    ("Twice.", "Other."): "the docstring of 'Row.doubled'",
    ("Passed on.", "Other."): "the docstring of 'passed'",
}
CHANGES = {
    ("RATE = 2", "RATE = 2.0"): "the variable 'RATE'",
    ("n - 1", "n - 2"): "the function 'called'",
    ("passed(n)", "passed(n=1)"): "the function 'passed'",
    ("'text'", "'text '"): "the function 'task'",
    ("size * 2", "size * 3"): "the function 'Row.doubled'",
    ("int = 3", "int = 4"): "the class 'Row'",
    ("frozen=True", "frozen=False"): "the class 'Row'",
    ("About the", "Of the"): "the variable '__doc__'",
}


@pytest.mark.parametrize("reader", ["", "import attr", "lambda function: function.__doc__"])
def test_only_edits_that_a_task_can_notice_change_its_key(tmp_path, reader):
    edits = [*NO_CHANGE, *DOCSTRINGS, *CHANGES]
    texts = [SCRIPT + reader, *[SCRIPT.replace(*edit) + reader for edit in edits]]
    assert len(set(texts)) == len(texts)
    command = [sys.executable, "-c", DRIVER]
    printed = subprocess.check_output(command, input=json.dumps(texts), text=True, cwd=tmp_path)
    (key, parts), *others = map(ast.literal_eval, printed.splitlines())
    found = {
        edit: " and ".join([name for name in parts if parts[name] != other_parts[name]])
        for edit, (other_key, other_parts) in zip(edits, others, strict=True)
        if other_key != key
    }
    assert found == CHANGES | (DOCSTRINGS if reader else {})


def test_comments_count_for_a_program_that_reads_its_source(tmp_path):
    texts = [f"{text}\nfrom inspect import getsource" for text in (SCRIPT, SCRIPT.replace(*NO_CHANGE[0]))]
    command = [sys.executable, "-c", DRIVER]
    printed = subprocess.check_output(command, input=json.dumps(texts), text=True, cwd=tmp_path)
    first, second = map(ast.literal_eval, printed.splitlines())
    assert first[0] != second[0]


def test_equal_frames_have_equal_bytes_whatever_they_share():
    pandas = pytest.importorskip("pandas")

    def frame(words):
        columns = {"word": pandas.Series(words, dtype=object), "day": pandas.date_range("2020", periods=2)}
        return pandas.DataFrame({**columns, "text": words, "kind": pandas.Categorical(words)})

    shared, apart = frame(["ab", "ab"]), frame(["ab", "AB".lower()])
    assert dump_value(shared) == dump_value(apart) != dump_value(frame(["ab", "ac"]))
    assert dump_value({"rows": shared, "count": 2}) == dump_value({"rows": apart, "count": 2})
    pandas.testing.assert_frame_equal(load_value(*dump_value(shared)[:2]), shared)
    assert not is_of_tables([shared, shared], pandas)
    first, second = load_value(*dump_value(pandas.Series([[]] * 2))[:2])
    assert first is second
