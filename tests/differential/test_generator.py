"""The generator writes valid programs, and its oracle notices each kind of difference."""

from __future__ import annotations

import os
import subprocess

import pytest

from tests.differential.drivers import DRIVERS, shell_script
from tests.differential.oracle import AT_HOME, OUTSIDE, REFUSED, WITH_NODES, WRONG, Run, judge
from tests.differential.parts import PARTS
from tests.differential.pipelines import SHAPES, SOURCES, stages_of
from tests.differential.programs import draw, parse
from tests.differential.source import is_shell, source_of

BEFORE = {"job/data/convert/1.txt": ("-rw-r--r--", b"original")}
RESULT = "job/results/convert/1.out"
LOCAL = Run(0, b"call 1\ncall 2\nfirst\nsecond\n", "", {RESULT: ("-rw-r--r--", b"converted")})


def test_seeds_give_valid_programs_that_their_lines_repeat():
    programs = list(map(draw, range(2000)))
    assert {step.part for one in programs for step in one.steps} == set(PARTS)
    for program in programs[:300]:
        assert parse(str(program)) == program
        if not is_shell(program):
            compile(source_of(program, [("in", "out")] * len(program.steps)), str(program), "exec")


def test_simplifying_ends_at_the_step_that_matters():
    program = parse("python/imap/spawn read:added convert:ignored:rare print +leader")
    while simpler := [one for one in program.simpler() if "convert" in str(one)]:
        program = simpler[0]
    assert str(program) == "python/map/fork convert"


@pytest.mark.parametrize(
    ("line", "changed", "outcome"),
    [
        ("python convert", {}, AT_HOME),
        ("python convert", {"errors": "2 nodes did 40% of the work"}, WITH_NODES),
        ("python convert", {"output": b"call 2\ncall 1\nfirst\nsecond\n"}, AT_HOME),
        ("map convert", {"output": b"call 2\ncall 1\nfirst\nsecond\n"}, WRONG),
        ("python convert", {"output": b"call 1\ncall 2\nsecond\nfirst\n"}, WRONG),
        ("python convert", {"output": b"call 1\n" + LOCAL.output}, WRONG),
        ("python convert", {"files": {RESULT: ("-rw-------", b"converted")}}, WRONG),
        ("python convert", {"files": LOCAL.files | BEFORE}, WRONG),
        ("python missing", {"code": 1, "errors": "caption", "files": BEFORE}, WRONG),
        ("submit missing", {"code": 1, "errors": "caption", "files": BEFORE}, REFUSED),
        ("submit missing", {"code": 1, "errors": "another cause", "files": BEFORE}, WRONG),
        ("submit missing", {"errors": "caption", "files": BEFORE}, WRONG),
        ("submit convert", {"files": BEFORE}, OUTSIDE),
        ("submit convert", {"files": {}}, WRONG),
        ("submit convert", {"code": None}, WRONG),
    ],
)
def test_the_oracle(line, changed, outcome):
    assert judge(parse(line), BEFORE, LOCAL, LOCAL._replace(**changed), [])[0] == outcome


@pytest.mark.parametrize(
    ("code", "errors", "outcome"),
    [(0, "", WRONG), (1, "other failed: no notes", WRONG), (1, "other read notes of writer", REFUSED)],
)
def test_a_missing_edge_must_be_named_even_if_the_files_are_right(code, errors, outcome):
    ran = LOCAL._replace(code=code, errors=errors)
    assert judge(parse("flow/stale-read convert"), BEFORE, LOCAL, ran, [])[0] == outcome


@pytest.mark.parametrize("shape", SHAPES)
def test_the_makefile_and_the_script_of_a_pipeline_agree(shape, tmp_path):
    stages, made = stages_of(parse(f"make/{shape}"), "echo", [("src", "src")]), []
    texts = SOURCES | {"local.sh": shell_script(stages), "Makefile": DRIVERS["Makefile"](stages)}
    for folder, line in ((tmp_path / "a", "sh local.sh"), (tmp_path / "b", "make -sj3 && make -q")):
        for name, text in texts.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        subprocess.run(line, shell=True, cwd=folder, check=True, env={"PATH": os.defpath})
        made.append({path.name: text for path in folder.glob("made/*") if (text := path.read_text())})
    assert made[0] == made[1]
    assert len(made[0]) > 10
