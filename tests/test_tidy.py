"""The style that a machine can check (docs/internals/style.md), and proof that each rule fires."""

from __future__ import annotations

import ast
import os
import pkgutil
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import tidy_rules

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[1]))
TEXT_SUFFIXES = (".py", ".pyi", ".md", ".toml", ".txt", ".sh", ".svg", "")
UNREAD = ("LICENSE", ".git")
"""Files beside the sources that nobody reads: a text of others, and where a worktree keeps its repository."""
TEXT_FOLDERS = (".ci", "docs", "examples", "sims", "swarm", "tests", "tools", "typings")


def python_files(*folders: str) -> dict[str, str]:
    """Return the text of the Python files below the folders, by their path in the repository."""
    found: dict[str, str] = {}
    for folder in folders:
        for path in sorted((ROOT / folder).rglob("*.py")):
            found[path.relative_to(ROOT).as_posix()] = path.read_text(encoding="utf-8")
    return found


def text_files() -> Iterator[tuple[str, str]]:
    """Yield path and text of everything in the repository that people read."""
    candidates = [path for path in ROOT.iterdir() if path.is_file() and path.name not in UNREAD]
    for folder in TEXT_FOLDERS:
        candidates += [path for path in (ROOT / folder).rglob("*") if path.is_file()]
    for path in sorted(candidates):
        if path.suffix in TEXT_SUFFIXES and "__pycache__" not in path.parts:
            try:
                yield path.relative_to(ROOT).as_posix(), path.read_text(encoding="utf-8")
            except UnicodeDecodeError:
                continue


def complain(complaints: list[str]) -> None:
    """Fail with one complaint a line."""
    assert not complaints, "\n" + "\n".join(complaints)


def test_package_roots_offer_few_names() -> None:
    files = python_files("swarm", "sims")
    complain([line for path, text in files.items() for line in tidy_rules.check_root_names(path, text)])


def test_docstrings() -> None:
    complain(tidy_rules.check_docstrings(python_files("swarm", "sims")))


def test_texts() -> None:
    complain([line for path, text in text_files() for line in tidy_rules.check_text(path, text)])


def test_module_names() -> None:
    files = python_files("swarm", "sims", "tools", "tests", "examples")
    complain([line for path in files for line in tidy_rules.check_module_name(path)])


def test_the_layers_name_every_package() -> None:
    contracts = tomllib.loads((ROOT / "tools/import_contracts.toml").read_text(encoding="utf-8"))
    [layers] = [row["layers"] for row in contracts["tool"]["importlinter"]["contracts"] if "layers" in row]
    named = {name for layer in layers for name in layer.split(" | ")}
    divided = ("swarm", "swarm.exec", "swarm.compat")
    present = {
        f"{package}.{child.name}"
        for package in divided
        for child in pkgutil.iter_modules([str(ROOT.joinpath(*package.split(".")))])
    }
    assert present - set(divided) == named


def test_only_one_module_makes_hard_links() -> None:
    files = python_files("swarm")
    linking = [path for path, text in files.items() if "os.link(" in text or ".hardlink_to(" in text]
    assert linking == ["swarm/trees/hard_links.py"]


def test_the_executor_has_named_fields_and_typed_calls() -> None:
    files = python_files("swarm/exec/runtime")
    complain([line for path, text in files.items() for line in tidy_rules.check_executor_style(path, text)])


def test_imports_are_visible_to_the_contracts() -> None:
    files = python_files("swarm", "sims")
    complain([line for path, text in files.items() for line in tidy_rules.check_hidden_imports(path, text)])


def test_kinds_of_messages_are_unique() -> None:
    text = (ROOT / "swarm/wire/messages.py").read_text(encoding="utf-8")
    kinds = text[: text.index("# Job intents")]
    numbers = [number for name, number in tidy_rules.int_constants(kinds).items() if "PROTOCOL" not in name]
    assert len(numbers) == len(set(numbers))


def test_errors_are_documented() -> None:
    from swarm.core import errors

    document = (ROOT / "docs/internals/wire.md").read_text(encoding="utf-8")
    names = [name for name, value in vars(errors).items() if isinstance(value, type)]
    assert "SwarmError" in names
    complain(
        [
            f"docs/internals/wire.md does not name the error {name}"
            for name in names
            if f"`{name}`" not in document
        ]
    )


# Each rule fires


def test_every_statement_is_found() -> None:
    tree = ast.parse(
        "class C:\n def f():\n  try: a\n  except E: b\n  else: c\n  finally: d\n"
        "match x:\n case 1:\n  with y:\n   for z in w: import e\n   else: f = lambda: g if h else i"
    )
    expected = {node for node in ast.walk(tree) if isinstance(node, ast.stmt)}
    assert {node for node in tidy_rules.statements(tree) if isinstance(node, ast.stmt)} == expected


def test_hidden_import_rule_fires() -> None:
    assert len(tidy_rules.check_hidden_imports("a.py", 'importlib.import_module("swarm.cli").x')) == 1
    assert len(tidy_rules.check_hidden_imports("a.py", 'import_module(f"{__package__}.{name}")')) == 1
    assert tidy_rules.check_hidden_imports("a.py", 'importlib.import_module("json")') == []


@pytest.mark.parametrize(
    "text",
    [
        "frame[9] or 0",
        "self._frame[2:8]",
        "_tree: Final[list[Tree]] = []",
        "is_last = [False]",
        "self._call('reset', False)",
        "call_watcher[0]('confine')",
        "getattr(self, method)(1)",
    ],
)
def test_executor_rule_fires(text: str) -> None:
    assert len(tidy_rules.check_executor_style("a.py", text)) == 1


def test_root_names_rule_fires() -> None:
    names = [f"n{number}" for number in range(28)]
    assert tidy_rules.check_root_names("a.py", f"__all__ = {names}") == [
        "a.py: 28 names in __all__, a package offers at most 27"
    ]
    assert tidy_rules.check_root_names("a.py", f"__all__ = {names[:27]}") == []


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "a.py: the module has no docstring"),
        ('"""M."""\ndef f(): ...', "a.py:2: f has no docstring"),
        ('"""M."""\nclass C: ...', "a.py:2: C has no docstring"),
        ('"""M."""\nclass C:\n    """C."""\n    def m(self): ...', "a.py:4: C.m has no docstring"),
    ],
)
def test_docstring_rule_fires(text: str, complaint: str) -> None:
    assert tidy_rules.check_docstrings({"a.py": text}) == [complaint]


def test_docstrings_are_inherited() -> None:
    base = '"""M."""\nclass B:\n    """B."""\n    def m(self):\n        """Do."""\n'
    derived = '"""M."""\nclass C(B):\n    """C."""\n    def m(self): ...\n    def _n(self): ...\n'
    protocol = '"""M."""\nclass P(Protocol):\n    """P."""\n    def m(self): ...\n'
    assert tidy_rules.check_docstrings({"a.py": base, "b.py": derived, "c.py": protocol}) == []
    assert tidy_rules.check_docstrings({"b.py": derived}) == []  # B is a library's
    assert len(tidy_rules.check_docstrings({"b.py": derived.replace("C(B)", "C(Exception)")})) == 1


@pytest.mark.parametrize(
    "text",
    [
        "x = 1  # TO" + "DO: more",
        "# FIX" + "ME",
        "open('/ro" + "ot/x')",
        "see /wo" + "rk/main/x",
        "/ho" + "me/pi/x",
        "py" + "pi.org",
    ],
)
def test_text_rule_fires(text: str) -> None:
    assert len(tidy_rules.check_text("a.py", text)) == 1


@pytest.mark.parametrize(
    "text", ["a todo list", "~/wo" + "rk/x", "network/ro" + "ot/x", "/dev/null", "hacking"]
)
def test_text_rule_is_silent(text: str) -> None:
    assert tidy_rules.check_text("a.py", text) == []


def test_module_name_rule_fires() -> None:
    assert len(tidy_rules.check_module_name("swarm/net/socket_utils.py")) == 1
    assert len(tidy_rules.check_module_name("swarm/common/x.py")) == 1
    assert tidy_rules.check_module_name("swarm/net/sockets.py") == []


def test_integer_constants_are_found() -> None:
    constants = tidy_rules.int_constants('A: Final = 1\nB: Final = 2\nC: Final = "text"\n_D: Final = 4\n')
    assert constants == {"A": 1, "B": 2, "_D": 4}
