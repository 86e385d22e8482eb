"""The time zone and the variables that work names follow it."""

from __future__ import annotations

import os
import pickle
import time

import pytest

from swarm.client.inference.settings import Settings
from swarm.client.inference.variables import is_plain_setting
from swarm.client.specs.environments import packed_environment
from swarm.client.specs.parts import Data
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.time_zones import RULE_VARIABLE, enter_zone, zone_variables
from swarm.wire.messages import ENCODING_PICKLE


@pytest.fixture(autouse=True)
def setenv():
    with pytest.MonkeyPatch.context() as patch:

        def change(**variables):
            for name, value in variables.items():
                patch.setenv(name, value)
            time.tzset()

        change(TZ="UTC0")
        yield change
    time.tzset()


def test_named_variables_are_sent_except_secrets_and_those_of_the_computer(setenv, capsys):
    setenv(RATE="7", RAT="1", MAX_TOKENS="9", HF_TOKEN="t", DB="pg://me:made-up@nas", OMP_NUM_THREADS="16")
    settings = Settings(lambda: True)
    for _ in range(2):
        settings.note(b"", [b"$((RATE)) $MAX_TOKENS $HF_TOKEN ${DB} $PATH $OMP_NUM_THREADS"])
    assert settings.current() == {"MAX_TOKENS": "9", "RATE": "7"}
    said = capsys.readouterr().err
    assert (len(said.splitlines()), "made-up" in said) == (2, False)
    setenv(RATE="8")
    assert settings.current()["RATE"] == "8"


@pytest.mark.parametrize(
    ("zone", "is_mesh_utc", "sent"), [("UTC0", True, None), ("UTC0", False, "UTC0"), ("JST-9", True, "JST-9")]
)
def test_the_zone_is_sent_unless_everybody_has_utc_or_the_user_gives_one(setenv, zone, is_mesh_utc, sent):
    setenv(TZ=zone)
    settings = Settings(lambda: is_mesh_utc)
    settings.note(b"", [])
    assert settings.current().get("TZ") == sent
    assert described(settings.applied(packed_environment({"env_vars": {"TZ": "X-1"}}))).variables == {
        "TZ": "X-1"
    }


@pytest.mark.parametrize(
    "zone", ["CET-1CEST,M3.5.0,M10.5.0/3", "AEST-10AEDT,M10.1.0,M4.1.0/3", "<-0330>3:30"]
)
def test_a_node_without_the_zone_has_the_same_local_time_this_year(setenv, zone):
    start = int(time.mktime((time.gmtime().tm_year, 1, 2, 0, 0, 0, 0, 0, 0)))
    moments = range(start, start + 360 * 86_400, 1800)
    setenv(TZ=zone)
    right = list(map(time.localtime, moments))
    setenv(**{**zone_variables(), "TZ": "Nowhere/Town"})
    enter_zone()
    assert os.environ["TZ"] == os.environ[RULE_VARIABLE]
    assert list(map(time.localtime, moments)) == right


@pytest.mark.parametrize(
    "value",
    [
        *("", "4", "0.000000000000000001", "release", "en_US.UTF-8", "a,b,c"),
        *("-O2 -fno-omit-frame-pointer -I/usr/include/x86_64-linux-gnu", "--mode=fast"),
        "/usr/share/some-data-of-a-library:~/notes/of/the/last/year",
    ],
)
def test_plain_settings(value):
    assert is_plain_setting(value)


@pytest.mark.parametrize(
    "value",
    [
        *(
            "http://nas/a",
            "sk_live_madeup" + "0" * 18,
            "--key=madeup" + "0" * 18,
            "/MadeUp+AbCd/EfGh0123",
        ),
        *("00000000-0000-4000-8000-000000000000", "chat.invalid/services/T0/B0/madeup"),
    ],
)
def test_values_that_may_be_keys(value):
    assert not is_plain_setting(value)


@pytest.mark.parametrize(
    ("value", "sent"), [(b"-" * ord("I"), {}), ("echo $CI", {"CI": "1"}), ("CI", {"CI": "1"})]
)
def test_the_opcodes_of_a_pickle_name_no_variable(setenv, value, sent):
    setenv(CI="1")
    for data in (pickle.dumps(["a", value]), pickle.dumps(pickle.dumps(["a", value]))):
        settings = Settings(lambda: True)
        settings.note(b"", [], [Data(data, ENCODING_PICKLE, "function")])
        assert settings.current() == sent


def test_the_scripts_that_code_starts_name_variables_too(setenv, tmp_path, monkeypatch):
    setenv(RATE="7", SHADE="green", OTHER="1")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "step.sh").write_text("echo $RATE; python inner.py\n")
    (tmp_path / "inner.py").write_text("import os\nprint(os.getenv('SHADE'))\n")
    (tmp_path / "table.csv").write_text("OTHER\n")
    settings = Settings(lambda: True)
    settings.note(b"", [pickle.dumps(["sh step.sh", "table.csv"])])
    assert settings.current() == {"RATE": "7", "SHADE": "green"}
