"""What is asked of a package index, what a wheel of installed files has, and what the user sees meanwhile."""

from __future__ import annotations

import functools
import http.server
import json
import os
import threading
import zipfile
from pathlib import Path

import pytest

from swarm.client.inference.planning import Planning
from swarm.client.packages import status
from swarm.client.packages.requirements import Requirements
from swarm.core.errors import ConfigError
from swarm.packages import resolver, sources, wheel_cache
from tests.unit.client.packages import test_planning
from tests.unit.client.packages.test_declared import write
from tests.unit.client.packages.test_planning import ARM, INTEL, node, releases
from tests.wheels import make_wheel

laptop = test_planning.laptop
BALLAST = f"# {os.urandom(50_000).hex()}"


@pytest.fixture
def index(laptop, monkeypatch):
    """Serve the folder ``served``. The content of wheels is held back while `flows` is clear."""

    class Handler(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_):
            server.asked.append(self.path)

        def copyfile(self, source, target):
            if not self.path.endswith(".whl") or server.flows.wait(60):
                super().copyfile(source, target)

    handler = functools.partial(Handler, directory=laptop.root / "served")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.asked, server.flows = [], threading.Event()
        server.flows.set()
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        monkeypatch.delenv("PIP_NO_INDEX")
        monkeypatch.setenv("PIP_INDEX_URL", f"http://127.0.0.1:{server.server_port}")
        yield server
        server.flows.set()
        server.shutdown()
        thread.join()


def names_sent(laptop):
    (path,) = laptop.store.iterdir()
    with zipfile.ZipFile(path) as wheel:
        return {name for name in wheel.namelist() if ".dist-info/" not in name}


@pytest.mark.slow
def test_sizes_are_judged_before_downloads_and_the_cpu_build_is_named_then_used(laptop, index, monkeypatch):
    monkeypatch.setattr(sources, "LARGE_SIZE", 50_000)
    monkeypatch.setattr(resolver, "INFERRED_SIZE_MAX", 150_000)
    laptop.install("torch", tag=INTEL, source=BALLAST)
    path = make_wheel(
        Path("served/torch"), "torch", "1.0", ARM, BALLAST, ["cuda; platform_system == 'Linux'"]
    )
    write(f"{path}.metadata", wheel_cache.metadata_of(path))
    write("served/torch/index.html", f'<a href="{path.name}" data-dist-info-metadata="true"></a>')
    make_wheel(Path("served/cuda"), "cuda", source=BALLAST)
    index.flows.clear()
    with pytest.raises(ConfigError, match="/whl/cpu"):
        laptop.lock([node()], {"torch": ""})
    index.flows.set()
    make_wheel(Path("served/cpu/torch"), "torch", "1.0+cpu", ARM, BALLAST)
    make_wheel(Path("served/cpu/torch"), "torch", tag=INTEL, source=BALLAST)
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", f"{os.environ['PIP_INDEX_URL']}/cpu")
    assert releases(laptop.lock([node()], {"torch": ""})) == [["torch-1.0+cpu"]]


@pytest.mark.slow
def test_a_refusal_is_remembered_until_something_changes(laptop, index, monkeypatch):
    laptop.install("fast", tag=INTEL)
    make_wheel(Path("served/fast"), "fast", tag=INTEL)
    nodes = [node(), node("other", fast="1.0")]
    first = laptop.lock(nodes, {"fast": ""})
    index.asked.clear()
    assert (laptop.lock(nodes, {"fast": ""}), list(first.left_out), index.asked) == (first, ["pi"], [])
    with monkeypatch.context() as later:
        later.setattr(wheel_cache, "REMEMBERED_S", 0)
        laptop.lock(nodes, {"fast": ""})
    assert index.asked
    make_wheel(Path("index"), "fast", tag=ARM)
    assert not laptop.lock(nodes, {"fast": ""}).left_out


def test_a_download_is_shown_while_it_lasts(laptop, index, monkeypatch):
    make_wheel(Path("served/slow"), "slow", source=BALLAST)
    index.flows.clear()
    monkeypatch.delenv("SWARM_PROGRESS", raising=False)
    monkeypatch.setattr(status, "REPEAT_S", 0.1)
    monkeypatch.setattr(status, "say", lambda line: "slow (0.0 of 0.1 MB)" in line and index.flows.set())
    assert releases(laptop.lock([node()], lines=["slow"])) == [["slow-1.0"]]


def test_who_is_left_out_is_said_before_the_upload(laptop, capsys):
    laptop.install("units")
    said = []
    planning = Planning(
        [node(), node("tiny")._replace(room=1)], laptop.installed, Requirements(), {"units": ""}
    )
    planning.lock(lambda *_: said.append(capsys.readouterr().err))
    assert "tiny is left out" in said[0]
    assert said[0].count("tiny") == 1


@pytest.mark.parametrize("tag", ["py3-none-any", INTEL])
def test_data_that_a_package_has_downloaded_goes_along(laptop, tag):
    laptop.install("lab", tag=tag, files={"lab/__init__.py": "", "../share/lab/page.html": ""})
    laptop.install("plugin", files={"lab/plugin.py": ""})
    make_wheel(Path("index"), "lab", tag=ARM)
    for name in ("models/small.bin", ".token", "__pycache__/a.pyc"):
        write(f"site-packages/lab/{name}", "")
    laptop.lock([node()], {"lab": ""})
    listed = set() if tag == INTEL else {"lab/__init__.py", "lab-1.0.data/data/share/lab/page.html"}
    assert names_sent(laptop) == {"lab.py", "lab/models/small.bin", *listed}


@pytest.mark.parametrize(("needs", "tag"), [("libboost >=1", ARM), ("python", "py3-none-any")])
def test_a_conda_package_whose_library_is_elsewhere_is_downloaded(laptop, needs, tag):
    laptop.install("boost", files={"INFO/INSTALLER": "conda"})
    make_wheel(Path("index"), "boost", tag=ARM)
    for name, about in {
        "py-boost": {"depends": [needs], "files": ["site-packages/boost-1.0.dist-info/RECORD"]},
        "libboost": {"files": ["lib/libboost.so"]},
        "python": {"files": ["lib/libpython3.so", "site-packages/README.txt"]},
    }.items():
        write(f"conda-meta/{name}-1.0-0.json", json.dumps(about))
    assert laptop.lock([node()], {"boost": ""}).plans[0].wheels[0].file == f"boost-1.0-{tag}.whl"


@pytest.mark.parametrize("line", ["lab @ URL/lab-1.0-py3-none-any.whl", "lab lab @ URL", "-r 'URL"])
def test_errors_do_not_show_passwords(laptop, index, line):
    url = os.environ["PIP_INDEX_URL"].replace("//", "//token:se@cret@")
    with pytest.raises(ConfigError) as caught:
        laptop.lock([node()], lines=[line.replace("URL", url)])
    assert "//****@127.0.0.1" in str(caught.value)
    assert "cret" not in str(caught.value)
