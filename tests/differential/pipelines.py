"""Generated pipelines: graphs of commands around a program's calls, and the edits between two runs."""

from __future__ import annotations

import random
from typing import NamedTuple


class Stage(NamedTuple):
    """A line of shell. Its standard output becomes the file `made/NAME`, which make takes for its target.

    Attributes:
        needs: names of stages, separated by spaces.
        over: a pattern or values. It then runs for each, as `{}`, and writes `made/NAME.ITEM`.
    """

    name: str
    line: str
    needs: str = ""
    over: str | tuple[int, ...] = ""


SOURCES = {
    **{f"src/{i}.in": f"seed {i}\nof the pipeline\n" for i in range(4)},
    "src/settings": "level 1\n",
    "src/filter.sh": "tr a-m A-M\n",
    "made/README": "Results are here.\n",
    "notes": "from an earlier run\n",
}
_FILTER = "sh src/filter.sh"
_EXTRA = "if [ -e src/extra ]; then cat src/extra; fi"
_SEEDS = Stage("seeds", f"{_FILTER} < {{}}", over="src/*.in")


def _random(dice):
    stages, ancestors = [], {}
    for at in range(dice.randint(4, 9)):
        needs = dice.sample(list(ancestors), min(at, dice.randint(0, 2)))
        seen = ancestors[f"s{at}"] = sorted({*needs, *[one for name in needs for one in ancestors[name]]})
        reads = [f"made/{name}" for name in seen if dice.random() < 0.6]
        reads.append(dice.choice(["src/1.in", "src/0.in", "src/*.in", "src/settings"]))
        end = dice.choice(["", f"| {_FILTER}", "| wc -l", "| cksum", f"; {_EXTRA}", "; echo draft"])
        stages.append(Stage(f"s{at}", f"cat {' '.join(reads)} {end}", " ".join(needs)))
    return stages


SHAPES = {
    "chain": [
        Stage("first", f"cat src/*.in; {_EXTRA}"),
        Stage("second", f"{_FILTER} < made/first", "first"),
        Stage("third", "cat made/first made/second src/settings; echo draft", "second"),
    ],
    "gather": [_SEEDS, Stage("join", f"cat made/seeds.* src/settings; {_EXTRA}; echo draft", "seeds")],
    "split": [
        Stage("split", "rm -rf pieces coded; mkdir pieces coded; cat src/*.in | split -l 2 - pieces/"),
        Stage("code", f"cat {{}} src/settings | {_FILTER} > coded/{{/}}", "split", "pieces/*"),
        Stage("join", "cat coded/*; echo draft", "code"),
    ],
    "two-fans": [
        _SEEDS,
        Stage("again", "cat {} src/settings", "seeds", "made/seeds.*"),
        Stage("join", "cat made/again.*; echo draft", "again"),
    ],
    "rewritten": [
        Stage("begin", "cat src/*.in > notes"),
        Stage("extend", "cat src/settings >> notes", "begin"),
        Stage("apart", f"{_FILTER} < src/0.in", "begin"),
        Stage("revise", "sed -i s/seed/draft/ notes; chmod 755 notes", "extend"),
        Stage("join", "cat notes made/apart; stat -c %a notes", "apart revise"),
    ],
    "cleaned": [
        Stage("unpack", "mkdir -p work/deep; cp src/*.in work/deep; ln -sf deep/1.in work/link"),
        Stage("use", f"cat work/link work/deep/* src/settings | {_FILTER}", "unpack"),
        Stage("clean", "mv work/deep/0.in kept; rm -rf work notes", "use"),
        Stage("look", "cat kept; [ -e work ] || [ -e notes ] || echo draft", "clean"),
    ],
    "ignored": [
        Stage("build", "mkdir -p build/tmp .state; cat src/*.in | tee .state/last > build/tmp/all"),
        Stage("use", f"cat build/tmp/all .state/last src/settings | {_FILTER}; echo draft", "build"),
    ],
    "harmless": [
        Stage("begin", "echo draft > log.rows"),
        Stage("all", "mkdir -p both; cat src/settings > both/same; cat {} >> log.rows", "begin", "src/*.in"),
        Stage("left", "true", "all"),
        Stage("right", "echo right >> log.rows", "all"),
        Stage("join", f"LC_ALL=C sort log.rows both/same | {_FILTER}", "left right"),
    ],
    "tool": [
        Stage("build", "(echo '#!/bin/sh'; cat src/filter.sh; echo echo draft) > tool; chmod +x tool"),
        Stage("use", "cat {} src/settings | ./tool", "build", "src/*.in"),
    ],
    "dated": [
        Stage("first", "cat src/*.in > early"),
        Stage("second", f"sleep 0.02; cat early src/settings | {_FILTER} > late", "first"),
        Stage("join", "ls -t early late src/0.in; find early late -newer src/0.in; echo draft", "second"),
    ],
    "random": _random,
}

FANS = {
    "values": Stage("call", "CALL {} $NAP", over=(0, 1, 2, 3)),
    "inputs": Stage("call", f"CALL 1 $NAP; cat {{}} src/settings | {_FILTER}; echo draft", over="src/*.in"),
}
"""Pipelines that are one fan-out. CALL stands for the line of the program's calls."""

CONFLICT = ("writer", "other", "notes")
"""What the error about a missing edge must name."""
UNORDERED = {
    name: [Stage("writer", writes), Stage("other", uses)]
    for name, (writes, uses) in {
        "stale-read": ("echo new > notes", "sleep $NAP; cat notes"),
        "early-read": ("sleep $NAP; echo new >> notes", "cat notes"),
        "missed": ("sleep $NAP; echo new > notes2", "cat notes2"),
        "probed": ("mkdir notes2; echo new > notes2/a", "if [ -e notes2/a ]; then echo found; fi"),
        "removed": ("rm notes", "if [ -e notes ]; then cat notes; fi"),
    }.items()
}
UNORDERED["replaced-and-read"] = [
    Stage("writer", "echo one > notes"),
    Stage("other", "echo two > notes"),
    Stage("join", "cat notes", "writer other"),
]
UNORDERED["locked"] = [Stage(name, "(set -C; : > notes2) || echo taken") for name in ("writer", "other")]
UNORDERED["database"] = [Stage(name, f"echo {name} 1<> notes2") for name in ("writer", "other")]

SCRATCH = {
    "replaced": [Stage("writer", "sleep $NAP; echo one > notes"), Stage("other", "echo two > notes")],
    "scratch": [
        Stage("writer", "sleep $NAP; rm -f tmp; cp src/1.in tmp; cat tmp"),
        Stage("other", f"{_FILTER} < src/settings > tmp; cat tmp; echo draft"),
    ],
    "linked": [
        Stage("writer", "ln -s src/1.in tmp; cat tmp; rm tmp"),
        Stage("other", f"ln -s src tmp; {_FILTER} < tmp/settings; rm tmp; echo draft"),
    ],
}
"""Unordered stages leave a file that no other reads. That of the later one stays, whichever ends last."""


class Edit(NamedTuple):
    """A line of shell between the two runs, and one before the first."""

    line: str
    before: str = ""


EDITS = {
    "nothing": Edit(""),
    "input": Edit("echo more >> src/1.in"),
    "same-size": Edit("sed -i s/seed/SEED/ src/1.in"),
    "setting": Edit("echo level 2 > src/settings"),
    "script": Edit("echo tr n-z N-Z > src/filter.sh"),
    "command": Edit("sed -i s/draft/final/ $(ls [lm]*.sh Makefile [fgm]*.py *.toml 2>/dev/null)"),
    "new-input": Edit("echo seed 9 > src/9.in"),
    "lost-input": Edit("rm src/3.in"),
    "appeared": Edit("echo extra > src/extra"),
    "lost-results": Edit("rm -f made/[a-z]*"),
    "typo": Edit("echo tr a-m A-M > src/filter.sh", "echo exit 3 > src/filter.sh"),
}

_SURVEY = (
    "export LC_ALL=C; for folder in {}; do (cd $folder; find . -printf '%M %p %l\\n' | sort; "
    "find . -type f -print0 | xargs -0 sort | cksum); done"
)


def stages_of(program, call, folders):
    """Return a program's stages in a valid order, given the line of its calls and their folders.

    Its shape runs beside the calls. A last stage lists all that they have left.
    """
    if fan := FANS.get(program.runner):
        return [fan._replace(line=fan.line.replace("CALL", call))]
    shape = (SHAPES | SCRATCH | UNORDERED)[program.runner]
    places = " ".join(folder for pair in folders for folder in pair)
    return [
        Stage("call", f"{call} {{}} $NAP", over=tuple(range(program.count))),
        *(shape(random.Random(str(program.steps))) if callable(shape) else shape),
        Stage("survey", _SURVEY.format(places), "call"),
    ]
