"""A node's Python with the paths and text of Windows. tests/netns/from_windows.py has the real one."""

import os
import subprocess
import sys

import pytest

from swarm.exec.runtime.workspace import windows_defaults
from tests.netns.household_cache import VERSIONS, python_of

PROGRAM = r"""
import sys
kept = {"__name__": "windows_defaults"}
exec(open(sys.argv[1]).read(), kept)
kept["install"]()
import glob, gzip, io, logging, os, pickle, subprocess, tempfile
from pathlib import Path
os.mkdir("data")
Path(r"data\a.txt").write_text("\xfc\n")
assert open("data/a.txt", "rb").read() == b"\xfc\r\n"
assert open("data/a.txt").read() == "\xfc\n"
[name] = glob.glob(r"data\*.txt")
assert (name, Path(name).stem, os.path.split(name)) == (r"data\a.txt", "a", ("data", "a.txt"))
assert [Path() / name] == list(Path().glob(r"data\*")) == [Path("data", "a.txt")]
assert (os.path.relpath(name, "data"), os.path.join("a", "b")) == ("a.txt", "a/b")
with tempfile.TemporaryFile("w+") as file:
    file.writelines(["a\n"]), file.seek(0)
    assert (file.read(), file.tell(), file.mode) == ("a\n", 3, "w+")
with gzip.open("z", "wt") as file, open("given", "w", encoding="utf-8", newline="") as given:
    print("\xfc", file=file), print("\xfc", file=given)
logging.basicConfig(filename="log", format="%(message)s")
logging.error("\xfc")
assert gzip.open("z").read() == Path("log").read_bytes() == b"\xfc\r\n"
assert Path("given").read_bytes() == b"\xc3\xbc\n"
assert int(subprocess.check_output(["wc", "-c"], input="a\n", text=True)) == 2
class Mixed(io.TextIOWrapper, io.TextIOBase): pass
assert isinstance(sys.stdout, io.TextIOWrapper) and not isinstance(sys.stdout, Mixed)
assert pickle.loads(pickle.dumps(some := [open, os.path.join, Path(name)])) == some
"""


@pytest.mark.parametrize("version", ["own", *VERSIONS])
def test_paths_and_text(tmp_path, version):
    if version != "own" and not python_of(version).exists():
        pytest.skip(f"`make household` installs Python {version}")
    python = sys.executable if version == "own" else python_of(version)
    variables = os.environ | {windows_defaults.ENCODING_VARIABLE: "cp1252"}
    subprocess.run(
        [python, "-Ic", PROGRAM, windows_defaults.__file__], cwd=tmp_path, env=variables, check=True
    )
