"""The search for variables follows the imports of a script."""

import pytest

from swarm.trees.scripts import script_texts


@pytest.mark.parametrize(
    ("line", "module"),
    [
        ("import os, shop as own", "tools/shop.py"),
        ("\ufefffrom shop import KEY\r\n", "shop/__init__.py"),
        ("def main():\n    from shop import settings", "shop/settings.py"),
    ],
)
def test_an_imported_module_is_searched(tmp_path, monkeypatch, line, module):
    monkeypatch.chdir(tmp_path)
    for name, text in {"tools/job.py": line, module: "API_KEY", "other.py": "OTHER"}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    assert script_texts(["tools/job.py"])[2:] == [b"API_KEY"]
