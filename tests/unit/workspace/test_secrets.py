"""What may be private is not sent on a guess, whichever way a folder is sent."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from swarm.trees.secrets import package_files
from swarm.workspace.errors import CHANGED
from swarm.workspace.manifest import HIDDEN, ON_DEMAND, ON_OPEN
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
def test_secrets_are_named_and_never_go_ahead(options, path):
    (workspace := Workspace(**options)).add(path)
    workspace.scan(["du", "data"])
    (line,) = [one for one in workspace.report() if "data" in one]
    assert all([name.removesuffix("/config") in line for name in SECRETS])
    assert {*workspace.listing()[0]} - {".gitignore"} == {"data/a"}
    assert {*workspace.snapshot().files}.isdisjoint(SECRETS)
    assert served(workspace) > SECRETS
    assert workspace.entries()["data/alias"].data == b".env"  # still a link


@pytest.mark.parametrize("step", [1, -1])
def test_a_secret_that_is_added_itself_goes_ahead(step):
    workspace = Workspace()
    for path in ["data", "data/.env", "data/.git"][::step]:
        workspace.add(path)
    assert {*workspace.listing()[0]} == {"data/a", "data/.env", "data/.git/config"}


SUSPECT = {
    "credentials.json": "[]",
    "client_secret_123.json": "[]",
    "prod.env": "A=1",
    "secrets/db": "1",
    "token.json": "[]",
    "db.yaml": "\ufeffuser: ana\r\npassword: hunter22\r\n",
    "wanted.txt": "-i https://ana:hunter22@index.invalid/simple\n",
}
PLAIN = {
    "tokens.txt": "the\n",
    "tokenizer.json": '{"token": "hello", "pad_token": "<pad>", "key": "value", "secret": false}',
    "compose.yaml": "password: ${PASSWORD}\n",
    "secretary.csv": "1",
    "store.zarr/.zarray": "{}",
}


@pytest.mark.parametrize("options", [{"detached": True}, {"whole": True}, {"live": True}])
def test_what_looks_like_credentials_leaves_only_when_it_is_opened(options):
    script = "".join(f"open({name!r})\n" for name in SUSPECT)
    write(SUSPECT | PLAIN | {"job.py": script, "pyproject.toml": ""})
    (workspace := Workspace(**options)).scan(["job.py"])
    workspace.take_along([*SUSPECT, *PLAIN])
    assert {workspace.entries()[name].state for name in SUSPECT} == {ON_OPEN}
    assert {*workspace.listing()[0]} >= {*PLAIN}
    assert served(workspace) >= {*SUSPECT}


def test_the_command_line_and_imports_name_private_files_and_other_mentions_do_not():
    write(
        {"job.py": "import credentials\nopen('b.pem')", "credentials.py": "A = 1", "a.pem": KEY, "b.pem": KEY}
    )
    (workspace := Workspace(detached=True)).scan(["job.py", "--key=a.pem"])
    assert {*workspace.listing()[0]} == {"job.py", "credentials.py"}
    assert served(workspace) >= {"job.py", "credentials.py", "a.pem"}
    assert "b.pem" not in served(workspace)
    assert "--with b.pem" in "".join(workspace.report())


def test_a_whole_folder_keeps_ignored_files_until_swarmignore_asks_for_them():
    assert Workspace(whole=True).listing()[0] == [".gitignore"]
    write({".swarmignore": "\ufeff!data/\r\n!data/.env\r\n"})
    assert {*Workspace(whole=True).listing()[0]} == {".gitignore", ".swarmignore", "data/a", "data/.env"}


@pytest.mark.parametrize("is_named", [False, True])
def test_a_package_goes_with_its_code_and_without_its_secrets(is_named):
    shutil.rmtree("data/.git")
    write({".git/HEAD": "1", ".gitignore": "_version.py\n*.so\nlocal*\n"})
    code = ["__init__.py", "_version.py", "fast.so", "credentials.py", "table.csv"]
    write({f"data/{name}": "1" for name in [*code, "local.cfg", "local_secrets.py", "credentials.json"]})
    lines = []
    sent = {path.name for path in package_files(Path("data").absolute(), lines.append, is_named=is_named)}
    assert sent == {*code, "a", *(["local.cfg", "local_secrets.py"] if is_named else [])}
    assert all(name in "".join(lines) for name in (".env", "key", "closed", "link", "credentials.json"))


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
