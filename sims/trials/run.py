"""Running a case: faults under the eyes of the checkers, then the demand that everything promised happens."""

from __future__ import annotations

from dataclasses import dataclass

from sims.checkers.base import Violation
from sims.trials.case import Case
from sims.trials.ending import judge_ending
from sims.trials.trial import Trial


@dataclass(frozen=True, kw_only=True)
class Verdict:
    """What came of a case.

    Attributes:
        seed, profile: which.
        checker: number of the invariant that broke, "" for none; "core" for an assertion of the cores,
            "crash" for any other exception.
        text: what happened.
        digest: of the trace.
        inputs: that nodes took.
        virtual_s: how long it ran in virtual time.
    """

    seed: int
    profile: str
    checker: str
    text: str
    digest: str
    inputs: int
    virtual_s: float


def run_trial(trial: Trial) -> None:
    """Run both phases.

    Raises:
        Violation: an invariant broke.
    """
    for index in range(len(trial.case.hosts)):
        trial.cluster.start(index)
    trial.run_faults()
    judge_ending(trial)


def run_case(case: Case) -> Verdict:
    """Run a case and say what came of it."""
    trial = Trial(case)
    checker, text = "", ""
    try:
        run_trial(trial)
    except Violation as violation:
        checker, text = violation.checker, violation.text
    except AssertionError as error:
        checker, text = "core", str(error)
    except Exception as error:  # noqa: BLE001  # whatever comes out of a node is a finding, and ends only its trial
        checker, text = "crash", f"{type(error).__name__}: {error}"
    return Verdict(
        seed=case.seed,
        profile=case.profile,
        checker=checker,
        text=text,
        digest=trial.cluster.trace.digest(),
        inputs=trial.cluster.inputs,
        virtual_s=trial.cluster.engine.now,
    )
