"""A folder that is added whole: its secrets are named, and are not sent on a guess."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm.trees.secrets import files_naming_secrets
from swarm.workspace.errors import CHANGED
from swarm.workspace.manifest import HIDDEN, ON_DEMAND
from swarm.workspace.project import Workspace
from tests.unit.workspace.test_project import KEY, folder, served, write  # noqa: F401 - a fixture

SECRETS = {f"data/{name}" for name in (".env", ".git/config", "closed", "key", "link")}


@pytest.fixture(autouse=True)
def data(folder):  # noqa: F811 - a fixture
    write(dict.fromkeys(["data/.env", "data/.git/config", "data/closed", "../token"], "secret"))
    write({"data/a": "plain", "data/key": f"{KEY} secret", ".gitignore": "data/\n"})
    Path("data/closed").chmod(0o600)
    Path("data/link").symlink_to("../../token")
    Path("data/alias").symlink_to(".env")


@pytest.mark.parametrize("path", ["data", "."])
@pytest.mark.parametrize("options", [{}, {"live": True}, {"detached": True}])
def test_secrets_are_named_and_go_ahead_only_with_detached_work(options, path):
    (workspace := Workspace(**options)).add(path)
    workspace.scan(["du", "data"])
    (line,) = [one for one in workspace.report() if "data" in one]
    assert all([name.removesuffix("/config") in line for name in SECRETS])
    assert {*workspace.listing()[0]} - {".gitignore"} == {
        "data/a",
        *(SECRETS if "detached" in options else ()),
    }
    assert workspace.source.has_text("secret") == ("detached" in options)
    assert served(workspace) > SECRETS
    assert ("data/alias" in line, workspace.entries()["data/alias"].data) == (True, b".env")  # still a link


@pytest.mark.parametrize("step", [1, -1])
def test_a_secret_that_is_added_itself_goes_ahead(step):
    workspace = Workspace()
    for path in ["data", "data/.env", "data/.git"][::step]:
        workspace.add(path)
    assert {*workspace.listing()[0]} == {"data/a", "data/.env", "data/.git/config"}


def test_the_secrets_of_a_module_are_named():
    lines = []
    sent = {one.name for one in files_naming_secrets(Path("data").absolute(), (), (), lines.append)}
    assert (sent >= {".env", "key"}, [name for name in sent if name not in "".join(lines)]) == (True, [])


@pytest.mark.parametrize("name", ["data", "data/deep", ".stage", ".cache"])
def test_files_that_appear_in_an_added_folder_are_not_ignored(name):
    write({".swarmignore": "*.bin"})
    Path(name).mkdir(exist_ok=True)
    (workspace := Workspace(live=True)).add(name)
    workspace.entries()
    new = {f"{name}/b.bin": ON_DEMAND, f"{name}/more/c": ON_DEMAND, f"{name}/.token": HIDDEN}
    write(dict.fromkeys(new, "1"))
    assert {one: workspace.refresh()[one].state for one in new} == new


def test_a_file_that_has_vanished_has_changed():
    write({"input": "1"})
    entry = (workspace := Workspace()).entries()["input"]
    Path("input").unlink()
    assert workspace.recipe("input", *entry[1:4]) == CHANGED
