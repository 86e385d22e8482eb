"""A script that Python runs here runs from its payload too."""

import subprocess
import sys

import pytest

from swarm.client.specs.scripts import script_payload
from swarm.client.specs.source.script_syntax import python_for_script
from swarm.client.specs.source.source_needs import needs_of_source
from swarm.core.errors import ConfigError
from swarm.packages.active import following_shell
from tests.netns.household_cache import python_of


def write(folder, files):
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)


def test_coding_lines_and_folders_without_init(tmp_path):
    main = (
        b"#!/bin/python\r\n# -*- coding: cp1252 -*-\r\nfrom tools.a import x\r\nprint(ascii('\x80' + x))\r\n"
    )
    modules = {
        "tools/a.py": b"\xef\xbb\xbffrom . import b\nimport json.tool\nx = b.x",
        "tools/b.py": b"# coding=latin-1\nfrom .deep.c import y\nx = '\xf6' + y",
        "tools/deep/c.py": b"# coding: utf-8-unix\ny = '\xc3\xbc'",
    }
    write(tmp_path / "here", {"job.py": main, **modules, "tools/unused.py": b"(", "json/tool.py": b"("})
    payload = script_payload(tmp_path / "here/job.py", [])
    assert set(payload["files"]) == set(modules)
    write(tmp_path / "there", {"job.py": payload["source"].encode(), **payload["files"]})
    assert subprocess.check_output([sys.executable, tmp_path / "there/job.py"]) == b"'\\u20ac\\xf6\\xfc'\n"


@pytest.mark.parametrize(
    ("source", "message"),
    [(b"x=" + b"-" * 100_000 + b"1", "nested too deeply"), (b"# coding: klingon\n", "not 'klingon' text")],
    ids=["deep", "coding"],
)
def test_what_python_refuses_is_one_line(tmp_path, source, message):
    write(tmp_path, {"job.py": source})
    with pytest.raises(ConfigError, match=message):
        script_payload(tmp_path / "job.py", [])


def test_a_script_may_have_the_syntax_of_a_newer_active_python(tmp_path, monkeypatch):
    if sys.version_info >= (3, 12) or not python_of("3.15").exists():
        pytest.skip("it needs Python 3.11, and the household's 3.15")
    (tmp_path / "beside.py").touch()
    (script := tmp_path / "job.py").write_text("import beside\ndef first[T](items):\n    import late")
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)
    monkeypatch.setenv("CONDA_PREFIX", str(python_of("3.15").parents[1]))
    with following_shell():
        payload = script_payload(script, [])
        assert (list(payload["files"]), python_for_script(payload, list)) == (["beside.py"], "3.12+")
        assert needs_of_source(payload["source"]) == {"beside", "?late"}
        script.write_text("def first[")
        with pytest.raises(ConfigError, match="not valid Python"):
            script_payload(script, [])
