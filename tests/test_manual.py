"""The manual names only commands and options that exist, and its indexes are complete."""

from __future__ import annotations

import json
import os
import re
import runpy
import subprocess
import tomllib
from pathlib import Path

import click
import pytest

from swarm.cli.main import cli
from tests.shells import SHELLS

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[1]))
DOCS = ROOT / "docs"
COMMAND = re.compile(r"(?:^|`|\$ |\| )swarm ((?:[a-z]|9p)[^`#|&;\n]*)", re.MULTILINE)
CODE = re.compile(r"^```(?:sh|console)\n.*?^```|`swarm [^`]+`", re.MULTILINE | re.DOTALL)
BLOCK = re.compile(r"^ *```(\S*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
WORD = re.compile(r"""(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\\.|[^\s|&;<>])+""")
needs_zsh = pytest.mark.skipif("zsh" not in SHELLS, reason="zsh is not installed")


def unknown_words(line: str) -> list[str]:
    """Return what does not exist among the subcommands and long options of a command line."""
    command, words = cli, line.partition(" -- ")[0].split()
    while isinstance(command, click.Group) and words and re.fullmatch(r"[a-z0-9][a-z-]*", words[0]):
        command = command.get_command(click.Context(command), words[0])
        if command is None:
            return words[:1]
        del words[0]
    if command.context_settings.get("ignore_unknown_options"):
        return []  # it reads another system's command line
    known = {"--help"} | {name for one in command.params for name in (*one.opts, *one.secondary_opts)}
    return [word for word in words if re.fullmatch(r"--[a-z-]+", word) and word not in known]


def test_unknown_words_are_found() -> None:
    assert unknown_words("service run web --prot 0 -- sh --login") == ["--prot"]
    assert unknown_words("fs copy a b") == ["copy"]


def test_commands_and_options_exist() -> None:
    unknown = [
        f"{page.name}: swarm {line}: {word}"
        for page in [ROOT / "README.md", ROOT / "CHANGELOG.md", *DOCS.rglob("*.md")]
        for code in CODE.findall(page.read_text(encoding="utf-8"))
        for line in COMMAND.findall(code)
        for word in unknown_words(line)
    ]
    assert unknown == []


def shell_lines(page: str) -> list[str]:
    """Return the commands in the shell blocks of a page."""
    lines = []
    for language, text in BLOCK.findall(page.replace("\\\n", "")):
        assert language not in ("", "bash", "shell", "zsh"), f"mark it as sh, console or text: {text}"
        if language == "sh":
            lines += text.splitlines()
        elif language == "console":
            lines += re.findall(r"^\w*\$ (.*)", text, re.MULTILINE)
    return lines


def unpastable(lines: list[str], folder: Path) -> list[str]:
    """Return the lines that an interactive shell refuses, or that bash and zsh read differently.

    The shells only print the words. A `*` in a local path is taken to match a file.
    """
    script = ""
    for number, line in enumerate(lines):
        words = [word if re.search("[:=]", word) else word.replace("*", "x") for word in WORD.findall(line)]
        script += f"echo\nprintf '<%s>' {number} {' '.join(words)}\n"
    variables = {"PATH": str(folder), "HOME": str(folder), "USER": "user"}
    options = {"env": variables, "cwd": folder, "capture_output": True, "start_new_session": True}
    outputs = [
        subprocess.run(one, input=script, text=True, check=False, **options) for one in SHELLS.values()
    ]
    bash, zsh = [dict(re.findall(r"^<(\d+)>(.*)", one.stdout, re.MULTILINE)) for one in outputs]
    return [line for at, line in enumerate(lines) if bash.get(str(at), "refused") != zsh.get(str(at))]


@needs_zsh
def test_lines_that_cannot_be_pasted_are_found(tmp_path: Path) -> None:
    bad = ["ls old  # results", "# or", "pip install .[qr]", "swarm cp pi:*.log .", 'echo "a!b"', "a =b"]
    assert unpastable(["ls *.log | wc", *bad, "pip install '.[qr]'"], tmp_path) == bad


@needs_zsh
def test_commands_can_be_pasted_into_bash_and_zsh(tmp_path: Path) -> None:
    pages = [*ROOT.glob("*.md"), *DOCS.rglob("*.md"), *ROOT.glob("examples/**/*.md")]
    lines = [line for page in pages for line in shell_lines(page.read_text(encoding="utf-8"))]
    assert "swarm leave" in lines
    assert unpastable(lines, tmp_path) == []


def test_the_index_of_examples_has_them_all() -> None:
    index = (ROOT / "examples/README.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (`.*?) \|", index, re.MULTILINE)
    listed = {name.strip("`/") for row in rows for name in row.split(", ")}
    assert listed == {path.name for path in (ROOT / "examples").glob("[a-z]*")}


def test_the_index_lists_every_page_for_users() -> None:
    listed = (DOCS / "index.md").read_text(encoding="utf-8").splitlines()
    pages = [page for folder in (".", "guide", "operations") for page in (DOCS / folder).glob("*.md")]
    names = [page.relative_to(DOCS).with_suffix("").as_posix() for page in pages]
    assert [name for name in names if name not in listed] == ["index"]


def test_the_readme_leads_to_every_part_of_the_manual() -> None:
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    parts = {page.relative_to(DOCS).parts[0] for page in DOCS.rglob("*.md")}
    assert [part for part in parts if f"(docs/{part}" not in readme] == []


def test_pages_that_the_source_names_exist() -> None:
    sources = [path for top in ("swarm", "sims", "tools", "examples") for path in (ROOT / top).rglob("*.py")]
    named = {name for path in sources for name in re.findall(r"docs/[\w/-]+\.md", path.read_text("utf-8"))}
    assert named
    assert [name for name in named if not (ROOT / name).exists()] == []


def drawing(heading: str) -> str:
    """Return the first block below a heading of the page on architecture."""
    page = (DOCS / "internals/architecture.md").read_text(encoding="utf-8")
    return BLOCK.findall(page.partition(f"## {heading}\n")[2])[0][1]


def test_the_layers_of_the_architecture_are_those_of_the_contract() -> None:
    settings = tomllib.loads((ROOT / "tools/import_contracts.toml").read_text(encoding="utf-8"))
    (layers,) = [one["layers"] for one in settings["tool"]["importlinter"]["contracts"] if "layers" in one]
    names = re.findall(r"swarm\.(compat|[\w.]+)", " ".join(layers))
    drawn = [name for row in drawing("Layers").splitlines() for name in row[20:].split()]
    assert drawn == list(dict.fromkeys(names))


def test_the_tree_of_the_architecture_has_the_packages_of_the_source() -> None:
    drawn: dict[str, set[str]] = {}
    for indent, names in re.findall(r"(?m)^( +)((?:\w+/ ?)+)", drawing("Source tree")):
        if indent == "  ":
            children = drawn[names.strip("/ ")] = set()
        else:
            children.update(names.replace("/", " ").split())

    def packages(folder: Path) -> set[str]:
        return {path.parent.name for path in folder.glob("*/__init__.py")}

    assert set(drawn) == packages(ROOT / "swarm")
    for name, children in drawn.items():
        assert not children or children == packages(ROOT / "swarm" / name), name


def test_the_quickstart_shows_the_example_graph() -> None:
    _, _, code = (ROOT / "examples/dag.py").read_text(encoding="utf-8").partition('"""\n\n')
    shown = BLOCK.findall((DOCS / "quickstart.md").read_text(encoding="utf-8"))
    assert ("python", "# dag.py\n" + code.replace("swarm.connect", "swarm.local")) in shown


def test_the_plot_of_the_readme_has_every_run_of_its_data() -> None:
    pytest.importorskip("matplotlib")
    script = runpy.run_path(str(ROOT / "tools/plot_gain.py"))
    results = json.loads(script["DATA"].read_text())["results"]
    runs = [
        run for name, row in results.items() if not name.startswith("away") for run in row["medians"].values()
    ]
    panels = script["draw"](results).axes
    assert sorted([bar.get_width() for one in panels for bar in one.patches]) == sorted(
        map(script["gain_of"], runs)
    )
    shown = re.findall(r"<!-- (.*?) -->", (DOCS / "figures/gain.svg").read_text(encoding="utf-8"))
    texts = [text.get_text() for one in panels for text in (*one.texts, *one.get_yticklabels())]
    assert set("\n".join(texts).splitlines()) <= set(shown), "run tools/plot_gain.py"
