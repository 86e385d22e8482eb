"""What is left of a container's memory limit."""

from __future__ import annotations

from swarm.exec.isolation.usage import container_rest_bytes


def test_idle_page_cache_counts_as_free(tmp_path):
    assert container_rest_bytes(tmp_path) == -1
    (tmp_path / "memory.current").write_text("900\n")
    (tmp_path / "memory.stat").write_text("anon 600\ninactive_file 200\nactive_file 100\n")
    (tmp_path / "memory.max").write_text("max\n")
    assert container_rest_bytes(tmp_path) == -1
    (tmp_path / "memory.max").write_text("1000\n")
    assert container_rest_bytes(tmp_path) == 300
