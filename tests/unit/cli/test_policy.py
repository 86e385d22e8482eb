"""The commands of an owner reach the node that he names."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from swarm.cli import policy


@pytest.mark.parametrize("words", [["set", "cpu=50"], ["reload"]])
def test_options_may_stand_before_the_word_behind_policy(
    monkeypatch: pytest.MonkeyPatch, words: list[str]
) -> None:
    def call(_op: str, _args: dict[str, Any], home: Path | None) -> dict[str, Any]:
        return {"home": str(home)}

    monkeypatch.setattr(policy, "ask_own", call)
    runner = CliRunner(env={"SWARM_HOME": "usual"})
    for line, home in (
        (["--home", "named", "--json", *words], "named"),
        ([*words, "--home", "named", "--json"], "named"),
        ([*words, "--json"], "usual"),
    ):
        assert f'"{home}"' in runner.invoke(policy.policy_command, line).output
