"""A real model follows work to boards without internet, once for each. The first run downloads it."""

import os
import subprocess

import pytest

from tests.netns.household import Household, needs_household
from tests.netns.household_cache import cached, python_of, wheels_of

pytestmark = [*needs_household(), pytest.mark.soak]

PACKAGES = ("huggingface_hub", "numpy", "onnxruntime")
MODEL = """
from huggingface_hub import hf_hub_download
def model_files():
    names = ("tokenizer.json", "onnx/model.onnx")
    return [hf_hub_download("Xenova/all-MiniLM-L6-v2", name) for name in names]
"""
EMBED = """
import functools, json, pathlib, re, numpy, onnxruntime
from search.model import model_files
@functools.cache
def load():
    words, weights = model_files()
    vocabulary = json.loads(pathlib.Path(words).read_bytes())["model"]["vocab"]
    return vocabulary, onnxruntime.InferenceSession(weights)
def embed(text):
    vocabulary, session = load()
    ids = numpy.array([[vocabulary[word] for word in ["[CLS]", *re.findall("[a-z]+", text), "[SEP]"]]])
    given = {"input_ids": ids, "attention_mask": ids * 0 + 1, "token_type_ids": ids * 0}
    mean = session.run(None, given)[0][0].mean(0)
    return mean / numpy.linalg.norm(mean)
def embed_file(path):
    return path.name, embed(path.read_text())
def nearest(*documents):
    question = embed("which animal can bark")
    best = max(documents, key=lambda document: document[1] @ question)[0]
    pathlib.Path("best.txt").write_text(best)
    return best
"""
MAIN = """
import functools, pathlib, sys, networkx, swarm
from search.embed import embed_file, nearest
graph = networkx.DiGraph()
graph.add_node("nearest", task=nearest)
for number, path in enumerate(sorted(pathlib.Path("docs").glob("*.txt"))):
    tags = [f"node=n{number % 2}"] if sys.argv[1:] else []
    graph.add_node(path.stem, task=functools.partial(embed_file, path), tags=tags)
    graph.add_edge(path.stem, "nearest")
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""
DOCUMENTS = {
    "bread": "mix the dough and let it rise",
    "dog": "the puppy growled at the driver",
    "taxes": "returns are due in april",
    "train": "the express leaves at noon",
}


def download(home):
    """Fill the cache of a home folder as a first local run does."""
    libraries = home / "libraries"
    python = python_of("3.13")
    wheels = wheels_of(["huggingface_hub"], "3.13")
    subprocess.run([python, "-m", "pip", "install", "-q", "--no-index", "-t", libraries, *wheels], check=True)
    variables = os.environ | {"PYTHONPATH": str(libraries), "HF_HOME": str(home / ".cache/huggingface")}
    subprocess.run([python, "-c", f"{MODEL}\nmodel_files()"], env=variables, check=True)


def test_the_model_crosses_the_link_once_for_each_board():
    downloads = cached("home-with-minilm", download) / ".cache"
    size = max(path.stat().st_size for path in downloads.rglob("*"))
    # onnxruntime has no build for 3.15, and the laptop's NumPy has none for 3.11.
    with Household("--cores", "1", laptop="3.14", pythons=("3.13", "3.13"), packages=PACKAGES) as house:
        house.start(laptop_node=True, laptop_options=("--cores", "1"))
        subprocess.run(["cp", "-a", downloads, house.client.folder], check=True)
        (house.client.folder / ".cache/huggingface/token").write_text("PRIVATE-TOKEN")
        files = {"pyproject.toml": "", "search/__init__.py": "", "search/model.py": MODEL, "main.py": MAIN}
        files["search/embed.py"] = EMBED
        for name, text in (files | {f"docs/{name}.txt": text for name, text in DOCUMENTS.items()}).items():
            house.write(name, text)

        def crossings(line):
            before = [board.received_bytes() for board in house]
            output, _ = house.sh(line, seconds=600)
            assert output == "dog.txt\n"
            assert (house.work / "best.txt").read_text() == "dog.txt"
            return [
                (board.received_bytes() - count) / size for board, count in zip(house, before, strict=True)
            ]

        for board in house:  # so that their packages do not count
            imports = "import huggingface_hub, numpy, onnxruntime"
            house.write("imports.py", imports)
            house.sh(f"swarm submit --tag node={board.name} imports.py", seconds=600)
        with house.boards_work(every=True):
            first = crossings("swarm submit main.py -- on-boards")
        with house.boards_work(every=True):
            second = crossings("python main.py on-boards")
        third = crossings("swarm submit main.py")
        print("received, in sizes of the model:", first, second, third)
        assert [round(sum(runs)) for runs in zip(first, second, third, strict=True)] == [1, 1]
        search = ["grep", "-rl", "-D", "skip", "PRIVATE-TOKEN", *[board.host.folder for board in house]]
        assert subprocess.run(search, capture_output=True, check=False).stdout == b""
