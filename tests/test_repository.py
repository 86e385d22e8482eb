"""The repository around the code: what is installed, the build's decisions, lists that must agree."""

from __future__ import annotations

import ast
import importlib.util
import os
import random
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from types import ModuleType
from typing import Any

import networkx
import pytest

import swarm
from swarm.version import __version__, is_compiled
from tests.compiled_boundary import check_inheritance
from tests.tidy_rules import statements

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[1]))
PYPROJECT: dict[str, Any] = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
IS_INSTALLED_RUN = "SWARM_EXPECT_COMPILED" in os.environ
installed_run_only = pytest.mark.skipif(not IS_INSTALLED_RUN, reason="only `make` tests an installed package")


def load(path: str) -> ModuleType:
    """Return a module of the repository that is not installed."""
    spec = importlib.util.spec_from_file_location(Path(path).stem + "_of_repository", ROOT / path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(scope="module")
def setup_script() -> ModuleType:
    return load("setup.py")


@installed_run_only
def test_the_installed_package_is_tested() -> None:
    assert swarm.__file__ is not None
    installed = Path(swarm.__file__).resolve()
    environment = Path(sys.prefix).resolve()
    assert installed.is_relative_to(environment), f"tests import {installed}, not what is in {environment}"
    assert not installed.is_relative_to(ROOT / "swarm")


@installed_run_only
def test_the_expected_build_is_tested() -> None:
    expected = os.environ["SWARM_EXPECT_COMPILED"]
    if expected:
        assert is_compiled() == (expected == "1"), (
            "SWARM_EXPECT_COMPILED names another build than the installed one"
        )


@installed_run_only
def test_every_module_of_the_group_is_compiled_or_none(setup_script: ModuleType) -> None:
    for file in setup_script.compiled_files(PYPROJECT["tool"]["swarm-build"], ROOT):
        name = file.removesuffix(".py").replace("/", ".").removesuffix(".__init__")
        spec = importlib.util.find_spec(name)
        assert spec is not None, name
        assert spec.origin is not None, name
        assert (not spec.origin.endswith(".py")) == is_compiled(), f"{name} comes from {spec.origin}"


def test_version_of_the_distribution() -> None:
    assert re.fullmatch(r"\d+\.\d+\.\d+", __version__)
    if IS_INSTALLED_RUN:
        from importlib.metadata import version

        assert version(PYPROJECT["project"]["name"]) == __version__


@pytest.mark.parametrize(
    ("setting", "missing", "expected"),
    [
        (None, "", False),
        ("", "", False),
        ("1", "", True),
        ("0", "", False),
        (None, "cc", False),
        ("0", "cc", False),
    ],
)
def test_decision_to_compile(
    setup_script: ModuleType, setting: str | None, missing: str, expected: bool
) -> None:
    assert setup_script.wants_compilation(setting, missing) is expected


def test_unknown_setting_names_the_value(setup_script: ModuleType) -> None:
    with pytest.raises(SystemExit, match="SWARM_MYPYC=yes"):
        setup_script.wants_compilation("yes", "")


def test_demand_that_cannot_be_met_names_what_is_missing(setup_script: ModuleType) -> None:
    with pytest.raises(SystemExit, match=r"Python\.h"):
        setup_script.wants_compilation("1", "Python.h")


def test_missing_compiler_is_named(setup_script: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CC", "no-such-compiler -O2")
    assert setup_script.compiler_missing() == "the C compiler 'no-such-compiler'"


def test_lists_of_the_build_name_existing_modules(setup_script: ModuleType, tmp_path: Path) -> None:
    files = setup_script.compiled_files(PYPROJECT["tool"]["swarm-build"], ROOT)
    assert "swarm/core/timers.py" in files
    assert "swarm/core/errors.py" not in files
    with pytest.raises(SystemExit, match="names swarm/core/gone"):
        setup_script.compiled_files({"compiled": {"swarm.core": ["gone"]}}, tmp_path)


def module_of(path: Path) -> str:
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


def test_inheritance_between_compiled_and_interpreted_modules(setup_script: ModuleType) -> None:
    files = setup_script.compiled_files(PYPROJECT["tool"]["swarm-build"], ROOT)
    paths = [path for top in ("swarm", "sims", "tests", "examples") for path in (ROOT / top).rglob("*.py")]
    texts = {module_of(path): path.read_text(encoding="utf-8") for path in paths}
    texts = {name: text for name, text in texts.items() if re.search(r"(?m)^ *class |^__all__", text)}
    assert check_inheritance(texts, {module_of(ROOT / file) for file in files}) == []


def test_faulty_inheritance_is_found() -> None:
    modules = {
        "p": "from p.hot import Closed",
        "p.hot": "import p.cold\nclass Closed: ...\nclass Up(p.cold.Plain): ...\n"
        "@mypyc_attr(allow_interpreted_subclasses=True)\nclass Open: size = 1; kind: ClassVar = 1",
        "p.cold": "from p import Closed as C, hot\nclass Plain: ...\nclass Down(C[int]): ...\n"
        "class Good(hot.Open): kind = 2\nclass Hiding(hot.Open): size = 2",
    }
    found = [line.split()[0] for line in check_inheritance(modules, {"p.hot"})]
    assert found == ["p.hot.Up", "p.cold.Down", "p.cold.Hiding"]


def test_only_changed_files_are_compiled_again(setup_script: ModuleType, tmp_path: Path) -> None:
    source, product = tmp_path / "a.c", tmp_path / "a.o"
    source.touch()
    assert not setup_script.is_current(product, [source])
    product.touch()
    os.utime(source, ns=(1, 1))
    assert setup_script.is_current(product, [source])
    os.utime(product, ns=(1, 1))
    assert not setup_script.is_current(product, [source])


def test_pure_packages_are_the_ones_under_contract() -> None:
    settings = tomllib.loads((ROOT / "tools/import_contracts.toml").read_text(encoding="utf-8"))
    contracts = settings["tool"]["importlinter"]["contracts"]
    forbidden = next(contract for contract in contracts if contract["id"] == "pure")
    assert forbidden["source_modules"] == PYPROJECT["tool"]["swarm-build"]["pure"]


@pytest.mark.parametrize("page", ["task-path", "protocol", "testing", "simulation-testing"])
def test_internals_name_files_that_exist(page: str) -> None:
    text = (ROOT / f"docs/internals/{page}.md").read_text(encoding="utf-8")
    named = re.findall(r"`((?:swarm|sims|tests)/[\w./]*)`", text)
    assert named
    assert [name for name in named if not (ROOT / name).exists()] == []


@pytest.mark.parametrize(
    "page", ["README.md", "CONTRIBUTING.md", "SECURITY.md", "CHANGELOG.md", "examples/README.md"]
)
def test_links_outside_the_manual_lead_somewhere(page: str) -> None:
    """Sphinx checks the links inside docs/."""
    targets = re.findall(r"\]\(([^):#]+)[)#]", (ROOT / page).read_text(encoding="utf-8"))
    assert [target for target in targets if not ((ROOT / page).parent / target).exists()] == []


def test_make_lists_the_main_targets_and_more_lists_the_rest() -> None:
    main, more = (
        re.findall(r"(?m)^  make (\S+)", subprocess.check_output(["make", goal], cwd=ROOT, text=True))
        for goal in ("help", "more")
    )
    text = "".join(path.read_text(encoding="utf-8") for path in [ROOT / "Makefile", *ROOT.glob("tools/*.mk")])
    assert {"help", *main, *more} == set(re.findall(r"(?m)^([a-z0-9-]+):", text))
    assert len(main) <= 8


def test_continuous_integration_runs_the_command_of_the_readme() -> None:
    assert "stage make test" in (ROOT / ".ci/run").read_text(encoding="utf-8").splitlines()
    assert "make test" in (ROOT / "README.md").read_text(encoding="utf-8")


def test_the_workflow_has_no_action_for_a_retired_node() -> None:
    first_for_node_24 = {"checkout": 5, "setup-python": 6, "upload-artifact": 6, "setup-micromamba": 3}
    used = re.findall(r"uses: [\w-]+/(\S+)@v(\d+)", (ROOT / ".github/workflows/ci.yml").read_text("utf-8"))
    assert {name for name, _ in used} == first_for_node_24.keys()
    assert [name for name, version in used if int(version) < first_for_node_24[name]] == []


def test_the_makefile_uses_nothing_that_came_after_apples_make() -> None:
    """The list follows the NEWS of GNU make 3.82 to 4.4."""
    later = (
        r"\.(SHELLFLAGS|ONESHELL|RECIPEPREFIX|SHELLSTATUS|EXTRA_PREREQS|NOTINTERMEDIATE|WAIT)\b|&:"
        r"|\$\((file|guile|let|intcmp) |^[\w.-]+ *(!=|:::?=)|^define \S+ *[:+?]?=|^undefine |: *private "
    )
    for path in [ROOT / "Makefile", *ROOT.glob("tools/*.mk")]:
        lines = [line for line in path.read_text("utf-8").splitlines() if not line.startswith("#")]
        assert [line for line in lines if re.search(later, line)] == []


def test_pure_modules_import_only_pure_modules() -> None:
    settings = PYPROJECT["tool"]["swarm-build"]
    places = [ROOT / name.replace(".", "/") for name in settings["pure"] + settings["simulator"]]
    pure = [file for one in places for file in list(one.rglob("*.py")) or [one.with_suffix(".py")]]
    names = set(map(module_of, pure))
    strangers: list[str] = []
    for file in pure:
        for node in statements(ast.parse(file.read_text(encoding="utf-8"))):
            if (
                not isinstance(node, ast.ImportFrom)
                or node.module is None
                or not node.module.startswith("swarm.")
            ):
                continue
            for alias in node.names:
                if node.module not in names and f"{node.module}.{alias.name}" not in names:
                    strangers.append(
                        f"{file} imports {node.module}, which pyproject.toml does not list as pure"
                    )
    assert strangers == []


def test_no_import_cycle_between_files() -> None:
    """Imports for the type checker and inside functions count too, unlike in the contracts."""
    paths = [*(ROOT / "swarm").rglob("*.py"), *(ROOT / "sims").rglob("*.py")]
    files = {".".join(path.relative_to(ROOT).with_suffix("").parts): path for path in paths}
    files = {name.removesuffix(".__init__"): path for name, path in files.items()}
    imports = networkx.DiGraph()
    for module, path in files.items():
        for node in statements(ast.parse(path.read_text(encoding="utf-8"))):
            targets = []
            if isinstance(node, ast.Import):
                targets = [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                names = [f"{node.module}.{alias.name}" for alias in node.names]
                targets = [name if name in files else node.module for name in names]
            imports.add_edges_from((module, target) for target in targets if target in files)
    assert imports.has_edge("swarm.client.remote", "swarm.client.mesh"), "late imports are seen"
    assert [group for group in networkx.strongly_connected_components(imports) if len(group) > 1] == []


def test_swarm_never_draws_from_the_global_generator() -> None:
    """It belongs to the program or task in whose process swarm runs."""
    names = "|".join(
        name for name in random.__all__ if name.islower() and name != "getstate"
    )  # it only reads
    draw = re.compile(rf"(?<![\w.])random\.({names})\(|from random import .*\b({names})\b")
    assert [
        path for path in ROOT.glob("swarm/**/*.py") if draw.search(path.read_text(encoding="utf-8"))
    ] == []


def test_requirements_of_a_group() -> None:
    requirements = load("tools/requirements.py").requirements
    project = {
        "name": "x",
        "dependencies": ["a>=1"],
        "optional-dependencies": {"f": ["b"], "dev": ["c", "x[f]", "b"]},
    }
    assert requirements(["runtime", "dev"], project) == ["a>=1", "c", "b"]
    with pytest.raises(ValueError, match="no group 'other'; it has runtime, f, dev"):
        requirements(["other"], project)


def test_lowest_version_of_a_requirement() -> None:
    lowest = load("tools/requirements.py").lowest
    assert lowest("a>=1.2,<3; python_version >= '3.11'") == "a==1.2,<3; python_version >= '3.11'"


@pytest.mark.parametrize("blocked", ["ujson", "psutil", "segno"])
def test_optional_packages_are_optional(blocked: str) -> None:
    script = f"import sys; sys.modules[{blocked!r}] = None\nimport swarm.daemon.daemon, swarm.cli.main"
    subprocess.run([sys.executable, "-P", "-c", script], check=True, timeout=60)


def test_msgpack_without_its_extension() -> None:
    script = (
        "import sys; sys.modules['msgpack._cmsgpack'] = None\n"
        "from swarm.wire.codec import pack, unpack_untrusted\n"
        "import msgpack; assert 'fallback' in msgpack.Unpacker.__module__\n"
        "assert unpack_untrusted(pack([1, b'2', {'3': 4.0}])) == [1, b'2', {'3': 4.0}]\n"
    )
    subprocess.run([sys.executable, "-P", "-c", script], check=True, timeout=60)


def test_core_packages_do_not_load_the_network() -> None:
    script = (
        "import sys, swarm.gossip, swarm.election\n"
        "assert not {'trio', 'networkx', 'click', 'rich'} & set(sys.modules), sorted(sys.modules)\n"
    )
    subprocess.run([sys.executable, "-P", "-c", script], check=True, timeout=60)
