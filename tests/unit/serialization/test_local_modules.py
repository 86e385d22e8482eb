"""What is installed travels by its name, however Python finds it; the user's own project travels by value."""

from __future__ import annotations

import shutil
import site
import subprocess
import sys
import venv
from pathlib import Path

import pytest

import swarm
from swarm.serialization.modules.local_modules import LocalModules

ASK = """
import sys
import thing
from swarm.serialization.serialize import dump_function
sys.stdout.buffer.write(dump_function(thing.answer)[0])
"""
BODY = "words that only the function has"


@pytest.mark.parametrize(
    ("folder", "beside", "reached_by", "is_installed"),
    [
        ("other/lib/site-packages", "", "file", True),
        ("other/lib/dist-packages", "", "file", True),
        ("store/lib/site-packages", "", "link", True),
        ("target", "thing-1.0.dist-info", "file", True),  # pip install --target
        ("project/src", "thing.egg-info", "file", False),  # pip install --editable
        ("project", "", "link", False),
    ],
)
def test_packages_elsewhere(
    tmp_path: Path, folder: str, beside: str, reached_by: str, is_installed: bool
) -> None:
    venv.create(tmp_path / "v", symlinks=True)
    (packages,) = (tmp_path / "v").glob("lib/python*/site-packages")
    place = tmp_path / folder
    (place / beside).mkdir(parents=True)
    (place / "thing.py").write_text(f"def answer():\n    return {BODY!r}\n")
    lines = ["# a comment", str(Path(swarm.__file__).parents[1]), *sys.path]
    if reached_by == "link":
        (packages / "thing.py").symlink_to(place / "thing.py")
    else:
        lines.append(str(place))
    (packages / "more.pth").write_text("\n".join(lines))
    command = [str(tmp_path / "v/bin/python"), "-P", "-c", ASK]
    dumped = subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout
    assert b"answer" in dumped
    assert (BODY.encode() not in dumped) == is_installed


def test_a_folder_of_packages_that_cannot_be_looked_at_is_passed_over(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Root may read everything; a name that is too long fails alike for all."""
    monkeypatch.setattr(site, "getusersitepackages", lambda: "/" + "x" * 300)
    LocalModules().take_as_installed(Path("anywhere"))  # looks at all folders, and must not raise


def test_swarm_itself_is_installed_wherever_it_lies(tmp_path):
    shutil.copytree(Path(swarm.__file__).parent, tmp_path / "swarm", ignore=shutil.ignore_patterns("*.so"))
    program = (
        "import swarm.serialization.modules.local_modules as local; local.LOCAL_MODULES.names(); "
        "print(local.__file__, local.LOCAL_MODULES.is_local('swarm.version'))"
    )
    file, is_local = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True).split()
    assert (Path(file).is_relative_to(tmp_path), is_local) == (True, "False")


IMPORTS_MEANWHILE = """
import gc, itertools, sys
from swarm.serialization.modules.local_modules import LocalModules
numbers = itertools.count()
def load(*_):
    sys.modules[f"late{next(numbers)}"] = sys
for _ in range(5000):
    load()
gc.callbacks.append(load)  # Python 3.11 switches threads in a collection, also inside `list`
gc.set_threshold(100)
assert b"__main__" in LocalModules().names()
"""


def test_another_thread_may_import_while_modules_are_listed():
    assert subprocess.call([sys.executable, "-c", IMPORTS_MEANWHILE]) == 0
