"""The downloads of libraries follow work to a node with another home, and nothing else of the home does."""

from pathlib import Path

import pytest

from tests.e2e.test_laptop_apart import write
from tests.e2e.test_outside_files import both, command  # noqa: F401 - a fixture
from tests.e2e.test_owners_files import OTHER_PATH, apart  # noqa: F401 - a fixture

pytestmark = [pytest.mark.slow, OTHER_PATH]
# ruff: noqa: F811 - fixtures

HUB = "../.cache/huggingface/hub"
GRAPH = """
import networkx, pathlib, swarm, uuid
def embed():
    hub = pathlib.Path.home() / ".cache/huggingface/hub"
    assert hub.is_dir()
    weights = (hub / "models--a/snapshots/main/weights").resolve()
    return weights.name, weights.read_text()[-3:], uuid.uuid4().hex
graph = networkx.DiGraph()
graph.add_node("embed", task=embed)
with swarm.connect() as mesh:
    print(*mesh.run_graph(graph, reuse=True).result())
"""


def copies(laptop, name):
    return list(laptop.host.nodes[0].home.root.glob(f"environments/library-*/**/{name}"))


@pytest.mark.parametrize("words", [("python", "dag.py"), ("submit", "dag.py")])
def test_a_model_arrives_once_and_counts_for_reuse(both, words):
    laptop, _ = both
    blob = f"blob-{words[0]}"
    write({"dag.py": GRAPH, f"{HUB}/models--a/blobs/{blob}": "m" * 3_000_000 + "old"})
    write({f"{HUB}/models--b/blobs/unused": "b", f"{HUB}/../token": "secret"})
    (snapshot := Path(HUB, "models--a/snapshots/main")).mkdir(parents=True)
    (snapshot / "weights").symlink_to(f"../../blobs/{blob}")
    first = laptop.run(*words)[0].split()
    assert first[:2] == [blob, "old"]
    command(laptop, f"test -s ~/.cache/huggingface/hub/models--a/blobs/{blob}")
    assert (len(copies(laptop, blob)), copies(laptop, "unused"), copies(laptop, "token")) == (1, [], [])
    again, errors = laptop.run(*words)
    assert again.split() == first, errors
    write({f"{HUB}/models--a/blobs/{blob}": "new"})
    assert laptop.run(*words)[0].split()[:2] == [blob, "new"]


@pytest.mark.gate
def test_the_user_adds_places_and_private_files_stay(both):
    laptop, _ = both
    write(
        {"../.cache/mine/a/model": "weights", "../.cache/mine/b/.env": "KEY=1", "../.cache/mine/b/model": "b"}
    )
    command(laptop, "cat ~/.cache/mine/a/model", code=1)
    write({"../.config/swarm/library-files": "\ufeff# models\r\n~/.cache/mine/*\r\n"})
    assert command(laptop, "cat ~/.cache/mine/a/model")[0] == "weights"
    command(laptop, "cat ~/.cache/mine/b/model", code=1)
    assert copies(laptop, ".env") == []


@pytest.mark.parametrize("folder", [".cache/some/library", ".local/state/library"])
def test_a_librarys_state_file_fails_nothing(both, folder):
    laptop, _ = both
    for _ in range(2):
        command(laptop, f"mkdir -p ~/{folder}; cat ~/{folder}/id || echo 7 > ~/{folder}/id")
