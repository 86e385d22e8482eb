"""What `{}` becomes in the command of `swarm results --exec`."""

from __future__ import annotations

import os
import subprocess

import pytest

from swarm.cli.jobs.saving.result_handler import with_folder


@pytest.mark.parametrize(
    ("words", "printed"),
    [
        ("{}", "<@>"),
        ('"{}"', "<@>"),
        ("'{}'", "<@>"),
        ("\"it's {}/a\" '\"{}' {}", "<it's @/a><\"@><@>"),
        ("\\\" {} '\\' {}", '<"><@><\\><@>'),
        ('"$(printf %s {}) $(printf %s "{}") $((1 + 1)) {}"', "<@ @ 2 @>"),
    ],
)
def test_the_folder_stays_in_one_word_however_it_is_quoted(words, printed):
    folder = "/results/two  words * $HOME 'x"
    command = with_folder(f"printf '<%s>' {words}")
    said = subprocess.check_output(["sh", "-c", command], env=os.environ | {"SWARM_RESULT_DIR": folder})
    assert said.decode() == printed.replace("@", folder)
