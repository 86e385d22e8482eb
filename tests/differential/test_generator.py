"""The generator writes valid programs, and its oracle notices each kind of difference."""

from __future__ import annotations

import operator
import os
import subprocess
import sys

import networkx
import pytest

from tests.differential.drivers import DRIVERS, shell_script
from tests.differential.faults import Strike
from tests.differential.oracle import AT_HOME, OUTSIDE, REFUSED, WITH_NODES, WRONG, Run, judge
from tests.differential.parts import PARTS, PURE
from tests.differential.pipelines import FANS, SCRATCH, SHAPES, SOURCES, UNORDERED, stages_of
from tests.differential.programs import Step, draw, draw_forms, parse
from tests.differential.runners import FORMS
from tests.differential.scripts import TaskRun, blocks_of, files_of, needs_of, repeated_without_cause, runs_in
from tests.differential.source import is_shell, source_of

BEFORE = {"job/data/convert/1.txt": ("-rw-r--r--", b"original")}
RESULT = "job/results/convert/1.out"
LOCAL = Run(0, b"call 1\ncall 2\nfirst\nsecond\n", "", {RESULT: ("-rw-r--r--", b"converted")})
KEPT = {
    "errors": "your files are kept in swarm-a/originals",
    "files": LOCAL.files | {"job/swarm-a/originals/1.txt": ("-rw-r--r--", b"original")},
}
JOINED = {
    "errors": "swarm-a/attempts has each one unedited",
    "files": LOCAL.files | {"job/swarm-a/attempts/1.stdout": ("-rw-r--r--", b"")},
}


def test_seeds_give_valid_programs_that_their_lines_repeat():
    programs = list(map(draw, range(2000)))
    assert {step.part for one in programs for step in one.steps} == set(PARTS)
    for program in programs[:300]:
        assert parse(str(program)) == program
        if not is_shell(program):
            compile(source_of(program, [("in", "out")] * len(program.steps)), str(program), "exec")


def test_the_share_of_scripts_can_be_chosen():
    scripts = {"script", "script-detached", "script-files", "script-files-detached"}
    for share, commands in ((0.0, set()), (1.0, scripts)):
        drawn = {draw(seed, share).command for seed in range(200)}
        assert {name for name in drawn if name.startswith("script")} == commands
    assert drawn == commands


def test_a_pipeline_is_drawn_in_all_forms_with_one_local_run():
    families = list(map(draw_forms, range(300)))
    assert {family[0].runner for family in families} == {*SHAPES, *SCRATCH, *FANS, *UNORDERED}
    for family in families:
        assert len({shell_script(stages_of(program, "echo", [("in", "out")])) for program in family}) == 1
        assert len(family) == len(FORMS) + (family[0].runner in FANS)
        assert [parse(str(program)) for program in family] == family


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
        ("submit truncate", KEPT, WITH_NODES),
        ("submit truncate", KEPT | {"errors": ""}, WRONG),
        ("submit truncate", KEPT | {"files": LOCAL.files | {"job/swarm-a/originals/1": ("-", b"")}}, WRONG),
        ("submit read", JOINED, WITH_NODES),
        ("submit read", JOINED | {"errors": ""}, WRONG),
        ("submit read", JOINED | {"files": LOCAL.files | {"job/swarm-a/1.txt": ("-", b"")}}, WRONG),
        ("python truncate", KEPT, WRONG),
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


@pytest.mark.parametrize("seed", range(8))
def test_a_script_with_files_gives_the_same_in_any_order_and_in_a_second_run(seed, tmp_path):
    program = parse("script-files/files/edited")._replace(steps=(Step(PURE[seed]),))
    source = "import os, random, sys, time, zlib\nfrom pathlib import Path\nNAP = 0\ncall = int\n"
    source += "\n".join(blocks_of(program))
    graph = networkx.DiGraph(needs_of(program)).reverse()
    backwards = list(networkx.lexicographical_topological_sort(graph, key=operator.neg))
    reordered = source.replace("in NEEDS.items()", f"in [(i, NEEDS[i]) for i in {backwards}]")
    outcomes = []
    for folder, texts in ((tmp_path / "a", [source]), (tmp_path / "b", [reordered, reordered])):
        for name, text in files_of(program).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        for text in texts:
            done = subprocess.run([sys.executable, "-c", text], cwd=folder, check=True, capture_output=True)
        made = {
            path.name: sorted(path.read_text().split()) for path in folder.glob("made/*") if path.is_file()
        }
        outcomes.append((done.stdout, made))
    assert outcomes[0] == outcomes[1]
    assert all(final in source for final, _ in program.draft.others)


def test_the_runs_of_a_task_are_read_by_one_clock():
    errors = "step3 | task 3 ran at n0 from 1.0 to 2.0;\n" * 2 + "task 3 ran at laptop from 7.0 to 8.0;\n"
    assert runs_in(errors, {"n0": 60}) == {3: [TaskRun(7, 8, "laptop"), TaskRun(61, 62, "n0")]}


@pytest.mark.parametrize(
    ("line", "strike", "edited_at", "is_wrong"),
    [
        ("script/graph", None, 0, True),
        ("script/graph", Strike(20, 30, ["n0"]), 0, True),
        ("script/graph", Strike(3, 30, ["n0"]), 0, False),
        ("script/heavy-graph", Strike(20, 30, ["n0"]), 0, False),
        ("script/heavy-graph", Strike(20, 30, ["n1"]), 0, True),
        ("script/heavy-graph", Strike(60, 70, ["n0"]), 0, True),
        ("script/graph/last-mended", None, 20, True),
        ("script/graph/argument", None, 20, False),
        ("script/futures/untouched", None, 20, False),
    ],
)
def test_a_finished_task_needs_a_cause_to_run_again(line, strike, edited_at, is_wrong):
    program, runs = parse(line), {2: [TaskRun(1, 2, "n0"), TaskRun(50, 51, "n1")]}
    repeated = repeated_without_cause(program, runs, [strike] if strike else [], edited_at)
    assert repeated == ([2] if is_wrong else [])
