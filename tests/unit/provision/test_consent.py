"""The owner's consent to upgrades: an option that is remembered, and that swarm.toml can withdraw."""

from __future__ import annotations

import pytest

from swarm.daemon.config.config_file import keep_options, load_settings
from swarm.home.options import DaemonOptions, parse_arguments


@pytest.mark.parametrize(
    ("was_given", "config", "allowed"),
    [
        (False, "", []),
        (False, "[maintenance]\nupgrade = true", ["upgrade"]),
        (True, "", ["upgrade"]),
        (True, "[maintenance]\nreboot = true", ["reboot", "upgrade"]),
        (True, "[maintenance]\nupgrade = false", []),
        (True, "allow-upgrades = false", []),
    ],
)
def test_consent_at_the_next_start(tmp_path, was_given, config, allowed):
    kept, file = tmp_path / "options.json", tmp_path / "swarm.toml"
    keep_options(kept, parse_arguments(DaemonOptions(allow_upgrades=was_given).to_arguments())[0])
    file.write_text(config)
    assert sorted(load_settings(DaemonOptions(), {}, file, tmp_path, kept).maintenance) == allowed
