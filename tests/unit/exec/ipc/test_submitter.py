"""Which settings of the submitter's shell a node takes."""

import os

import pytest

from swarm.exec.ipc import submitter
from swarm.exec.ipc.variables import NODE_ID_VARIABLE


@pytest.mark.parametrize(
    ("node", "wanted", "path", "expected"),
    [
        ("own", {"LANG": "xx_XX"}, "/conda:/bin:/node", "LANG=xx_XX"),
        ("board", {"LANG": "xx_XX"}, "/node:/bin", "LC_ALL=POSIX"),
        ("board", {"LANG": "C", "LC_TIME": "xx_XX"}, "/node:/bin", "LANG=C"),
        ("board", {}, "/node:/bin", ""),
        ("board", None, "/node:/bin", "LC_ALL=POSIX"),
    ],
)
def test_home_takes_all_and_others_the_locales_that_they_have(monkeypatch, node, wanted, path, expected):
    with monkeypatch.context() as patch:
        patch.setattr(os, "environ", {"PATH": "/node:/bin", "LC_ALL": "POSIX", NODE_ID_VARIABLE: node})
        patch.setattr(submitter, "_entered", [None])
        submitter.enter_submitter(submitter.Submitter(["own"], {"PATH": "/conda:/bin"}, wanted).variables())
        assert (os.environ["PATH"], submitter.locale_text()) == (path, expected)
