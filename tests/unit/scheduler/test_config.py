"""Settings of the scheduler: nonsense is refused by name."""

from __future__ import annotations

import pytest

from sims.mesh.config_checks import check_config
from swarm.core.errors import ConfigError
from swarm.scheduler.config import SchedulerConfig


@pytest.mark.parametrize(
    ("field", "value", "complaint"),
    [
        ("replicas", 0, "at least 1, not 0"),
        ("window_s", float("nan"), "more than 0, not nan"),
        ("results_ttl_s", -1.0, "at least 0.1, not -1.0"),
        ("session_ttl_s", 0.0, "at least 0.1, not 0.0"),
        ("retry_backoff_s", -0.1, "at least 0, not -0.1"),
    ],
)
def test_nonsense_is_refused(field: str, value: float, complaint: str) -> None:
    with pytest.raises(ConfigError, match=f"{field} must be {complaint}"):
        check_config(SchedulerConfig(**{field: value}))  # type: ignore[arg-type]  # nonsense
