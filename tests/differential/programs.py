"""A generated program: how a seed draws it, how it is spelled in one line, and what is promised for it."""

from __future__ import annotations

import random
from typing import NamedTuple

from tests.differential.faults import CTRL_C, FAULTS, LOSES_LAPTOP
from tests.differential.parts import PARTS
from tests.differential.pipelines import EDITS, UNORDERED
from tests.differential.places import PLACES
from tests.differential.runners import COMMANDS, MENDED, RUNNERS, START_METHODS

GROUP = 5
"""So many consecutive seeds meet the same fault, and can run together."""


class Step(NamedTuple):
    """A part in a place, in "every" call or only in a "rare" one."""

    part: str
    place: str = "project"
    calls: str = "every"


class Program(NamedTuple):
    """Names from the tables, spelled as in `python/imap/fork append move:added:rare +leader`.

    The `variant` is a pool's start method, or the edit between the two runs of a pipeline.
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
    def rare_calls(self):
        """Return the numbers of the rare calls, whose inputs are "exotic". None is among the first."""
        return tuple(range(self.count // 2, self.count, 3))

    def allows(self, step):
        """Return whether the program would have one right outcome with that step."""
        part, command = PARTS[step.part], COMMANDS[self.command]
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
        return command.is_checked and (command.is_pool or self.fault not in LOSES_LAPTOP)

    def is_outside_promise(self):
        """Return whether a board can differ in unchecked work, or without a sign in an unsampled call."""
        return any(
            (unlike and not self.is_checked and step.part not in _NEVER_SILENT)
            or (unlike == "python" and step.calls == "rare")
            for step in self.steps
            for unlike in [PARTS[step.part].unlike]
        )

    def refusals(self):
        """Return the names of which one must be in the error, if swarm refuses the program."""
        names = [RUNNERS[self.runner].refusal, *[PARTS[step.part].refusal for step in self.steps]]
        if not self.is_checked:
            names += [PARTS[step.part].unlike for step in self.steps if PARTS[step.part].unlike != "python"]
            names += ["No space left"] * (self.fault == "full-disk")
        if not COMMANDS[self.command].is_pool:
            # A pipeline redirects both into one file, which then has the path and is not UTF-8.
            names += ["made/call."] * ({"resolve", "print-bytes"} <= {step.part for step in self.steps})
            places = [PLACES[step.place] for step in self.steps if not PLACES[step.place].is_served]
            names += ["Thumbs-" if place.added else place.inputs for place in places]
        return [name for name in names if name]

    def simpler(self):
        """Yield the programs that differ from it by one simplification."""
        found = [self._replace(fault="")]
        for at, step in enumerate(self.steps):
            for steps in ([], [step._replace(place="project")], [step._replace(calls="every")]):
                found.append(self._replace(steps=(*self.steps[:at], *steps, *self.steps[at + 1 :])))
        found.sort(key=lambda one: (bool(one.fault), len(one.steps)))
        found += [
            self._replace(runner=COMMANDS[self.command].runners[0]),
            self._replace(variant=_plain_variant(self.command)),
        ]
        return [one for one in found if one != self and all(map(one.allows, one.steps))]


_NEVER_SILENT = ("missing", "handled-missing", "broken", "activated")
"""Parts that fail or cannot start their program on a board, so unchecked work too is right or refused."""


def _plain_variant(command):
    return "once" if COMMANDS[command].driver else "fork"


def parse(text):
    """Return the program that a line spells. Raise ValueError with the choices if a name is unknown."""
    head, *words = text.split()
    fault = words.pop()[1:] if words and words[-1][0] == "+" else ""
    command, runner, method = (*head.split("/"), "", "")[:3]
    steps = tuple(Step(*word.split(":")[:3]) for word in words)
    known = [
        (command, COMMANDS),
        (runner, ["", *RUNNERS]),
        (method, ["", *START_METHODS, "once", *EDITS]),
        (fault, ["", CTRL_C, *FAULTS]),
    ]
    known += [pair for step in steps for pair in zip(step, (PARTS, PLACES, ("every", "rare")), strict=True)]
    for name, choices in known:
        if name not in choices:
            raise ValueError(f"{name!r} is none of {', '.join(filter(None, choices))}")
    return Program(
        command, runner or COMMANDS[command].runners[0], method or _plain_variant(command), steps, fault
    )


def _choose(dice, table):
    return dice.choices(list(table), [one.weight for one in table.values()])[0]


def draw(seed):
    """Return the program of a seed."""
    dice, shared = random.Random(seed), random.Random(f"fault {seed // GROUP}")
    fault = shared.choice(list(FAULTS)) if shared.random() < 0.16 else CTRL_C * (dice.random() < 0.05)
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
