"""What a restart says about its calls, and which edits of a program change its digests."""

import dataclasses
import re
import subprocess
import sys

from swarm.adapter.fingerprints import WITH_GLOBALS, Fingerprints
from swarm.pools.replay.tally import VARYING, Tally


def counts_in(line):
    return list(map(int, re.findall(r"\d+", line)))


def test_each_call_counts_once_whatever_its_older_records_say():
    tally = Tally()
    tally.on_loaded("f", [(0, 10), (0, 4), (50, 9)])
    tally.on_reused("f", [(0, 4)])
    tally.on_rejected("f", [(0, 10)], "STALE")
    tally.on_computed("f", [(4, 16)])
    line = tally.line({"f": 30}, "")
    assert (counts_in(line), "STALE" in line) == ([4, 30, 6, 20], True)


def test_calls_with_other_keys_or_without_records_have_their_reasons():
    tally = Tally()
    tally.on_loaded("random", [(0, 5)])
    tally.on_computed("random", [(0, 5)])
    tally.on_computed("online", [(0, 5)], "NETWORK")
    for series, reason in {"random": VARYING, "online": "NETWORK", "local": "COUNTER"}.items():
        line = tally.line({series: 5}, "COUNTER")
        assert (counts_in(line), reason in line) == ([0, 5, 5], True)


def test_a_worker_reports_the_modules_of_the_user_and_none_of_its_python(tmp_path):
    (tmp_path / "helper.py").write_text("try: import absent\nexcept ImportError: pass")
    program = "from swarm.pools.worker.imports import Imports; seen = Imports(); import helper, sysconfig; "
    program += "sysconfig.get_config_vars(); print(*seen.names())"
    names = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True).split()
    assert {"helper", "absent"} <= {*names}
    assert not [one for one in names if "sysconfig" in one]


def test_what_a_class_only_declares_is_part_of_its_digest():
    def made(kind=int, is_shown=True, text=None, **options):
        members = {"__annotations__": {"x": kind}, "x": dataclasses.field(repr=is_shown), "__doc__": text}
        return dataclasses.dataclass(**options)(type("Point", (), members))

    digest = Fingerprints("/project", WITH_GLOBALS, across_edits=True).of
    kinds = [made(), made(), made(float), made(is_shown=False), made(text="A point."), made(order=True)]
    digests = list(map(digest, kinds))
    assert digests[0] == digests[1]
    assert len(set(digests)) == len(kinds) - 1
