"""A generated program: how a seed draws it, how it is spelled in one line, and what is promised for it."""

from __future__ import annotations

import random
from typing import NamedTuple

from tests.differential.faults import AFTERWARDS, AT_SCRIPTS, CTRL_C, FAULTS, LOSES_LAPTOP
from tests.differential.parts import DOUBTFUL, PARTS, PURE, UNTRACED
from tests.differential.pipelines import EDITS, FANS, SCRATCH, SHAPES, UNORDERED
from tests.differential.places import NOT_ADDED, PLACES
from tests.differential.runners import COMMANDS, FORMS, MENDED, RUNNERS, START_METHODS
from tests.differential.scripts import DRAFTS, EDITED, LACKS_EDGE, draft_of

GROUP = 5
"""So many consecutive seeds meet the same fault, and can run together."""
SCRIPTS_SHARE = 0.15
"""Of the seeds, give scripts with tasks of their own."""
FORMS_SHARE = 0.05
"""Of the seeds, give one pipeline in all its forms."""
DOUBTFUL_SHARE = 0.4
"""Of the programs that the laptop checks, begin with a part of `DOUBTFUL`."""
OUTSIDE_SHARE = 0.15
"""Of the others, end with a step in a place of `NOT_ADDED`."""


class Step(NamedTuple):
    """A part in a place, in "every" call or only in a "rare" one."""

    part: str
    place: str = "project"
    calls: str = "every"


class Program(NamedTuple):
    """Names from the tables, spelled as in `python/imap/fork append move:added:rare +leader`.

    The `variant` is a pool's start method, or the edit between the two runs of a pipeline or a script.
    Faults in a row have commas between them.
    """

    command: str
    runner: str
    variant: str
    steps: tuple[Step, ...]
    fault: str = ""

    def __str__(self):
        steps = [":".join(step).removesuffix(":every").removesuffix(":project") for step in self.steps]
        return " ".join(["/".join(self[:3]), *steps, *[f"+{self.fault}"] * bool(self.fault)])

    @property
    def count(self):
        """Return the number of its calls."""
        command = COMMANDS[self.command]
        return 8 if command.driver else {"python": 36, "map": 14, "submit": 24}[command.name]

    @property
    def edit(self):
        """Return what changes before its second run, None if it runs once."""
        return EDITS.get(self.variant)

    @property
    def draft(self):
        """Return the first version of its script, None if it has no other."""
        return draft_of(self)

    @property
    def faults(self):
        """Return the faults that strike the household, in their order."""
        return [name for name in self.fault.split(",") if name in FAULTS]

    @property
    def needs_numpy(self):
        """Return whether it needs a household with NumPy, where each script with networkx sends that too."""
        return any(step.part.startswith("numpy-") for step in self.steps)

    @property
    def rare_calls(self):
        """Return the numbers of the rare calls, whose inputs are "exotic". None is among the first."""
        return tuple(range(self.count // 2, self.count, 3))

    def allows(self, step):
        """Return whether the program would have one right outcome with that step."""
        part, command = PARTS[step.part], COMMANDS[self.command]
        if command.builds_tasks:
            place = PLACES[step.place]
            return step.part in PURE and place.is_served and not place.is_for_pools
        is_repeated = self.runner == "resumed" or (self.fault == CTRL_C and not command.is_detached)
        return (
            part.needs in RUNNERS[self.runner].offers
            and (part.needs != "workers" or command.words == "python")  # others start workers on demand
            and (part.is_idempotent or not (is_repeated or self.edit))
            and (command.is_pool or not PLACES[step.place].is_for_pools)
            and (command.words or not PLACES[step.place].added)
        )

    @property
    def is_checked(self):
        """Return whether the laptop can check and repeat the nodes' work throughout."""
        command = COMMANDS[self.command]
        return command.is_checked and (command.is_pool or set(self.faults).isdisjoint(LOSES_LAPTOP))

    def is_outside_promise(self):
        """Return whether a board can differ in unchecked work, or without a sign in an unsampled call."""
        return any(
            (unlike and not self.is_checked and step.part not in _NEVER_SILENT)
            or (unlike in UNTRACED and step.calls == "rare")
            for step in self.steps
            for unlike in [PARTS[step.part].unlike]
        )

    @property
    def may_lack_links(self):
        """Return whether it makes hard links in unchecked work, which a phone cannot."""
        calls = [PARTS[step.part].call for step in self.steps]
        return not self.is_checked and any(call.startswith(("os.link(", "ln ")) for call in calls)

    def lacks(self):
        """Return the names of what only the laptop has, if it needs that and cannot move there."""
        command = COMMANDS[self.command]
        if command.is_detached or command.is_for_boards or not set(self.faults).isdisjoint(LOSES_LAPTOP):
            return [name for step in self.steps if (name := PARTS[step.part].lacks)]
        return []

    def refusals(self):
        """Return the names of which one must be in the error, if swarm refuses the program."""
        names = [RUNNERS[self.runner].refusal, *[PARTS[step.part].refusal for step in self.steps]]
        names += self.lacks()
        if not self.is_checked:
            unlikes = [PARTS[step.part].unlike for step in self.steps]
            names += [unlike for unlike in unlikes if unlike not in UNTRACED]
            names += ["no attribute 'link'", "start ln"] * self.may_lack_links
            names += ["No space left"] * ("full-disk" in self.faults)
        if not COMMANDS[self.command].is_pool:
            # A pipeline redirects both into one file, which then has the path and is not UTF-8.
            names += ["made/call."] * ({"resolve", "print-bytes"} <= {step.part for step in self.steps})
            places = [PLACES[step.place] for step in self.steps if not PLACES[step.place].is_served]
            names += [place.refusal or place.inputs for place in places]
        return [name for name in names if name]

    def simpler(self):
        """Yield the programs that differ from it by one simplification."""
        found = [self._replace(fault=fault) for fault in ("", *self.faults)]
        for at, step in enumerate(self.steps):
            for steps in ([], [step._replace(place="project")], [step._replace(calls="every")]):
                found.append(self._replace(steps=(*self.steps[:at], *steps, *self.steps[at + 1 :])))
        found.sort(key=lambda one: (len(one.fault), len(one.steps)))
        found += [
            self._replace(runner=COMMANDS[self.command].runners[0]),
            self._replace(variant=_plain_variant(self.command)),
        ]
        return [one for one in found if one != self and all(map(one.allows, one.steps))]


_READS = ("read", "digest", "glob", "walk", "exists", "mmap")
_NEVER_SILENT = ("missing", "handled-missing", "broken", "activated")
"""Parts that fail or cannot start their program on a board, so unchecked work too is right or refused."""


def _plain_variant(command):
    return "once" if COMMANDS[command].driver or COMMANDS[command].builds_tasks else "fork"


def parse(text):
    """Return the program that a line spells. Raise ValueError with the choices if a name is unknown."""
    head, *words = text.split()
    fault = words.pop()[1:] if words and words[-1][0] == "+" else ""
    command, runner, method = (*head.split("/"), "", "")[:3]
    steps = tuple(Step(*word.split(":")[:3]) for word in words)
    known = [
        (command, COMMANDS),
        (runner, ["", *RUNNERS]),
        (method, ["", *START_METHODS, "once", *EDITS, *DRAFTS, EDITED]),
    ]
    known += [(name, ["", CTRL_C, *FAULTS]) for name in fault.split(",")]
    known += [pair for step in steps for pair in zip(step, (PARTS, PLACES, ("every", "rare")), strict=True)]
    for name, choices in known:
        if name not in choices:
            raise ValueError(f"{name!r} is none of {', '.join(filter(None, choices))}")
    return Program(
        command, runner or COMMANDS[command].runners[0], method or _plain_variant(command), steps, fault
    )


def _choose(dice, table):
    return dice.choices(list(table), [one.weight for one in table.values()])[0]


def draw(seed, scripts_share=SCRIPTS_SHARE):
    """Return the program of a seed."""
    if random.Random(f"kind {seed // GROUP}").random() < scripts_share:
        return _draw_script(seed)
    program, dice = _draw_other(seed), random.Random(f"doubt {seed}")
    if seed % GROUP == 0 and not program.fault:
        # Another part may keep a pool at home, which would hide a lost doubt.
        step = Step(dice.choice(["convert", "exit-status"]))
        return Program("python", dice.choice(COMMANDS["remote"].runners), "fork", (step,))
    if program.is_checked and program.runner != "timed" and dice.random() < DOUBTFUL_SHARE:
        part, calls = dice.choice(DOUBTFUL)
        step = Step(part, program.steps[0].place, calls)
        if program.allows(step):
            others = [other for other in program.steps if other.part != part]
            return program._replace(steps=(step, *others))
    return _with_outside_step(program, random.Random(f"outside {seed}"))


def draw_forms(seed):
    """Return the pipeline of a seed in each form that can express it. All have the same local run."""
    dice = random.Random(f"forms {seed}")
    shape = dice.choice([*SHAPES, *SCRATCH, *FANS, *FANS, *UNORDERED])
    variant = dice.choice(list(EDITS)) if shape not in UNORDERED and dice.random() < 0.6 else "once"
    steps = tuple(map(Step, dice.sample(PURE, dice.randint(1, 2))))
    commands = (*FORMS, "fan") if shape in FANS else FORMS
    return [Program(command, shape, variant, steps) for command in commands]


def programs_of(seed, scripts_share=SCRIPTS_SHARE, forms_share=FORMS_SHARE):
    """Return the program of a seed, or the forms of its pipeline."""
    has_forms = random.Random(f"has forms {seed}").random() < forms_share
    return draw_forms(seed) if has_forms else [draw(seed, scripts_share)]


def _with_outside_step(program, dice):
    if dice.random() >= OUTSIDE_SHARE:
        return program
    place = dice.choice(list(NOT_ADDED))
    step = Step(
        "write" if place == "download" else dice.choice(_READS), place, dice.choice(["every", "rare"])
    )
    others = [other for other in program.steps if other.part != step.part]
    return program._replace(steps=(*others, step)) if program.allows(step) else program


def _draw_script(seed):
    dice, shared = random.Random(seed), random.Random(f"fault {seed // GROUP}")
    choices = [*AT_SCRIPTS * 3, *[name for name in FAULTS if name not in (AFTERWARDS, "full-disk")]]
    faults = shared.choices(choices, k=shared.choices([0, 1, 2], [3, 5, 2])[0])
    kind = dice.choice(["script", "script-files"])
    command = dice.choice([kind, kind, f"{kind}-detached"])
    runner = dice.choice(COMMANDS[command].runners)
    variant = dice.choice(list(DRAFTS)) if kind == "script" else EDITED
    if runner == LACKS_EDGE or RUNNERS[runner].refusal or dice.random() >= (0.2 if faults else 0.7):
        variant = "once"
    program = Program(command, runner, variant, (), ",".join(faults))
    steps = [Step(part, _choose(dice, PLACES)) for part in dice.sample(PURE, dice.randint(1, 3))]
    return program._replace(steps=tuple(filter(program.allows, steps)))


def _draw_other(seed):
    dice, shared = random.Random(seed), random.Random(f"fault {seed // GROUP}")
    choices = [name for name in FAULTS if name not in AT_SCRIPTS]
    fault = shared.choice(choices) if shared.random() < 0.16 else CTRL_C * (dice.random() < 0.05)
    command = _choose(dice, COMMANDS)
    if fault in FAULTS and dice.random() < 0.4:  # work that outlives its client has the most to lose
        command = _choose(dice, {name: one for name, one in COMMANDS.items() if one.is_detached})
    runner = dice.choice(COMMANDS[command].runners)
    method = dice.choices(START_METHODS, [4, 2, 1])[0] if RUNNERS[runner].make else _plain_variant(command)
    is_editable = COMMANDS[command].driver and runner not in UNORDERED and fault != CTRL_C
    if is_editable and dice.random() < 0.6:
        method = dice.choice(list(EDITS))
    program = Program(command, runner, method, (Step("slow"),) * (runner == "timed"), fault)
    count, place = dice.choice([1, 2, 2, 3, 4]), _choose(dice, PLACES)
    while len(program.steps) < count:
        step = Step(
            _choose(dice, PARTS),
            dice.choice([place, place, "project"]),
            dice.choice(["every"] * 3 + ["rare"]),
        )
        if program.allows(step) and step.part not in [one.part for one in program.steps]:
            program = program._replace(steps=(*program.steps, step))
    is_mended = "--spread" in COMMANDS[command].words and not fault and dice.random() < 0.5
    return program._replace(command=MENDED) if is_mended else program
