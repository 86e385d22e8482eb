"""The cache of this computer's catalog."""

import threading
from concurrent.futures import ThreadPoolExecutor

from swarm.client.inference import entries
from swarm.client.inference.catalogs import Catalog
from swarm.packages.catalog import packed_catalog


def test_commands_that_start_together_agree_with_later_ones(tmp_path, monkeypatch):
    together = threading.Barrier(3)

    def catalog_of(_installed):
        together.wait(60)
        return packed_catalog({})

    monkeypatch.setenv("SWARM_HOME", str(tmp_path))
    monkeypatch.setattr(entries, "catalog_of", catalog_of)
    with ThreadPoolExecutor(3) as threads:
        digests = {one.digest for one in threads.map(Catalog, ["stamp"] * 3)}
    assert digests == {Catalog("stamp").digest}
    assert [one.name for one in (tmp_path / "catalogs").iterdir()] == ["stamp"]
