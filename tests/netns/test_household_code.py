"""Code travels between the Pythons of a household, and the user hears of nodes that cannot run it."""

from __future__ import annotations

import json

from tests.bench.source_corpus import measure
from tests.netns.household import needs_household
from tests.netns.household_cache import VERSIONS, python_of

pytestmark = needs_household()


def notices(errors):
    return [line for line in errors.splitlines() if " left out: " in line]


def test_a_sample_of_real_code_travels_and_edited_code_does_not():
    for report in measure([python_of(version) for version in VERSIONS], every=97).values():
        assert report["functions"] > 100
        assert report["edited"] > 0
        assert (report["refused"], report["edited_but_accepted"]) == ({}, [])


LAZY = """
import dataclasses, functools, typing, swarm
if typing.TYPE_CHECKING:
    from pandas import DataFrame

@dataclasses.dataclass
class Link:
    after: Link | None = None
    table: list[DataFrame] | None = None
    count: typing.ClassVar[DataFrame] = 3

class Row(typing.NamedTuple):
    table: DataFrame

class Keys(typing.TypedDict):
    table: DataFrame

class Box[T]:
    def hold(self, held: typing.ContextManager[T], count: typing.List[int]): return count
    def get(self, value: T) -> T: return value

type Number = int | float

@functools.cache
def cached(table: DataFrame | None, other: "Link" | None = None): return 1

def work(table: DataFrame, n: Number = 1) -> Later:
    fields = [field.name for field in dataclasses.fields(Link)]
    return Link(Link()), fields, Row(1), Keys(table=cached(None)), Box().get(2), list(work.__annotations__)

with swarm.connect() as mesh:
    for node in ("n0", "n1"):
        found = mesh.submit(work, 1, tags=[f"node={node}"]).result(60)
        assert found == (Link(Link()), ["after", "table"], (1,), {"table": 1}, 2, ["table", "n", "return"])
"""


def test_annotations_that_cannot_be_evaluated_do_not_hold_code_back(house):
    house.write("lazy.py", LAZY)
    assert house.sh("SWARM_PROGRESS=0 python lazy.py")[1] == ""


def test_newer_syntax_runs_on_the_nodes_that_know_it_and_the_others_are_named_once(house):
    program = """
    import json, sys, swarm
    def label(row): return f"{row["name"]}{sys.version_info[1]}"
    with swarm.connect() as mesh:
        print(json.dumps([mesh.submit(label, {"name": "v"}).result(60) for _ in range(4)]))
    """
    house.write("newer.py", program)
    output, errors = house.sh("python newer.py")
    assert json.loads(output) == ["v13"] * 4
    (notice,) = notices(errors)
    assert all(word in notice for word in ("n0", "3.11", "'label'", "3.12"))
    assert "n1" not in notice


def test_a_function_that_no_node_can_run_is_named(house):
    program = """
    import concurrent.futures, io, sys, swarm
    exec("def typed(): pass")
    sys.stderr = said = io.StringIO()
    mesh = swarm.connect()
    future = mesh.submit(typed)
    while not said.getvalue() and not future.done():
        concurrent.futures.wait([future], 0.1)
    print(said.getvalue())
    mesh.close(cancel=True)
    """
    house.write("typed.py", program)
    (notice,) = notices(house.sh("python typed.py")[0])
    assert all(word in notice for word in ("n0", "n1", "'typed'", "3.15"))


def test_a_script_goes_to_a_python_that_knows_its_syntax(house):
    house.write("main.py", "import sys, helper\nprint(sys.version_info[1])")
    house.write("helper.py", "def first[T](items): pass")
    output, errors = house.sh("swarm submit main.py")
    assert output == "13\n"
    assert "helper.py" in notices(errors)[0]
    house.write("helper.py", "try: pass\nexcept KeyError, OSError: pass")
    errors = house.sh("swarm submit main.py", code=2)[1]
    assert all(word in errors for word in ("helper.py", "3.11", "3.13", "3.14"))


def test_a_script_with_a_forward_reference_is_refused_until_that_is_quoted(house):
    house.write("main.py", "class Node:\n    after: Node | None\nprint(1)")
    errors = house.sh("swarm submit main.py", code=2)[1]
    assert all(word in errors for word in ("main.py", "line 2", "Node", "3.14"))
    house.write("main.py", "class Node:\n    after: 'Node | None'\nprint(1)")
    assert house.sh("swarm submit main.py")[0] == "1\n"


def test_an_error_of_an_older_library_names_both_pythons(house):
    house.write("script.py", "import itertools\nitertools.batched")
    assert "3.11 on n0 and 3.15 here" in house.sh("swarm submit --tag node=n0 script.py", code=1)[1]
    call = "swarm.connect().submit(lambda: itertools.batched, tags=['node=n0']).result(60)"
    assert "3.11 on n0 and 3.15 here" in house.sh(f'python -c "import itertools, swarm; {call}"', code=1)[1]


def test_functions_typed_at_the_prompt_travel(house):
    typed = "import swarm\ndef f(): return 6 * 7\n\nprint(swarm.connect().submit(f).result(30))\n"
    house.write("typed.txt", typed)
    assert house.sh("python -i < typed.txt")[0] == "42\n"


def test_a_command_moves_on_to_the_node_that_has_its_program(house):
    program = house[1].host.folder / ".local/bin/shrink"
    program.write_text("#!/bin/sh\necho $1\n")
    program.chmod(0o755)
    for command in ("shrink {}", "sh -c 'shrink {}'", "sh -c 'shrink {} | cat'"):
        output, errors = house.sh(f"swarm map --range 1-20 -- {command}")
        assert sorted(map(int, output.split())) == list(range(1, 21))
        (notice,) = notices(errors)
        assert "n0" in notice
        assert "'shrink'" in notice
    program.unlink()
    errors = house.sh("swarm map --range 1-2 -- shrink {}", code=1)[1]
    print(errors)
    assert all(name in "".join(notices(errors)) for name in ("n0", "n1"))
