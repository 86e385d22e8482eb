"""A cached reference is the one that a new interpreter would give."""

from __future__ import annotations

import marshal
import os

from swarm.adapter.files import Workspace
from swarm.pools.early.references import reference_of
from swarm.pools.options import options

LIBRARY = """import os, pathlib
chance = os.urandom(8)
setting = pathlib.Path(__file__).with_name("setting").read_text() + os.environ.get("TONE", "")
setting += "!" * os.path.exists("deep/flag")
"""


def test_a_reference_lasts_until_something_changes_that_an_import_can_see(tmp_path, monkeypatch):
    def imported():
        graph = marshal.loads(reference_of(Workspace(project), ("tones",), ("tones",)))
        return graph[1][1][".setting"].strip("'"), graph[1][1][".chance"]

    project, library = tmp_path / "project", tmp_path / "library"
    for folder in (project / "deep", library):
        folder.mkdir(parents=True)
    (library / "tones.py").write_text(LIBRARY)
    (library / "setting").write_text("a")
    (project / "job.py").touch()
    monkeypatch.chdir(project)
    monkeypatch.syspath_prepend(library)
    monkeypatch.setattr(options, "environ", {"SWARM_HOME": str(tmp_path / "home")})
    first = imported()
    (project / "job.py").write_text("edited = True")
    assert imported() == first
    (cached,) = (tmp_path / "home/references").iterdir()
    for size in (cached.stat().st_size - 1, 0):
        os.truncate(cached, size)
        assert imported()[0] == "a"
    (library / "setting").write_text("bb")
    assert imported()[0] == "bb"
    monkeypatch.setenv("TONE", "c")
    assert imported()[0] == "bbc"
    (project / "deep/flag").touch()
    assert imported()[0] == "bbc!"
    (library / "tones.py").write_text(f"{LIBRARY}setting += '?'")
    assert imported()[0] == "bbc!?"
    monkeypatch.setattr(options, "environ", {"SWARM_HOME": os.devnull})
    assert imported()[0] == "bbc!?"
