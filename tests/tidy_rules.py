"""The rules of docs/internals/style.md that a machine can check, as functions from text to complaints.

Each returns complaints as text, an empty list when all is well. `test_tidy.py` applies them to the
repository and shows that each of them fires.
"""

from __future__ import annotations

import ast
import builtins
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

ROOT_NAMES_MAX = 27

BANNED_NAMES = frozenset(["util", "utils", "helper", "helpers", "common", "manager", "managers", "misc"])
UNFINISHED = re.compile(r"\b(" + "|".join(["TO" + "DO", "FIX" + "ME", "X" + "XX", "HA" + "CK"]) + r")\b")
# The slash comes before the look behind it, so that the search can skip to slashes.
MACHINE_PATH = re.compile(r"/(?<![\w.~-]/)(?:work/|root/|home/\w+/|Users/|tmp/lab)")
REGISTRY = re.compile(
    "|".join(["py" + r"pi\.org", "python" + "hosted", "registry." + "npm", "deb." + "debian"])
)

CALL_BY_NAME = re.compile(r"""([\w.]*[._])?call\w*(\[0\])?\(['"]|getattr\(self[^()]*\)\(""")
OWN_IMPORT = re.compile(
    r"""(\w+\.)?(import_module|__import__)\(f?['"]((swarm|sims)\b|\{__(name|package)__)"""
)
IMPORTS_BY_CALL = frozenset(
    [
        # An entry point: it runs in the user's script, before the script itself.
        "swarm/exec/runtime/startup/sitecustomize.py",
        # The API for users, which every layer above the client imports and whose names load on first use.
        "swarm/__init__.py",
        # These offer modules of their own layer or of a lower one under another system's names.
        "swarm/compat/bigflow/__init__.py",
        "swarm/compat/multiprocessing/__init__.py",
        "swarm/compat/rain/toplevel/rain/__init__.py",
        # A function that is sent by value looks for this module on the node.
        "swarm/compat/joblib/memmaps.py",
    ]
)

SILENT_BASES = frozenset([*dir(builtins), "ABC", "Enum", "Generic", "IntEnum", "NamedTuple", "Protocol"])

Definition = ast.FunctionDef | ast.AsyncFunctionDef


def statements(tree: ast.Module) -> list[ast.AST]:
    """Return the statements at every depth, outermost first. `ast.walk` spends its time on expressions."""
    found: list[ast.AST] = list(tree.body)
    for node in found:
        for field in ("body", "handlers", "cases", "orelse", "finalbody"):
            found.extend(getattr(node, field, ()))
    return found


def check_root_names(path: str, text: str) -> list[str]:
    """Complain about a package that offers too many names at its root."""
    if "__all__" not in text:
        return []
    for node in ast.parse(text).body:
        targets = node.targets if isinstance(node, ast.Assign) else []
        if any(isinstance(target, ast.Name) and target.id == "__all__" for target in targets):
            assert isinstance(node, ast.Assign)
            names = ast.literal_eval(node.value)
            if len(names) > ROOT_NAMES_MAX:
                return [f"{path}: {len(names)} names in __all__, a package offers at most {ROOT_NAMES_MAX}"]
    return []


def check_docstrings(modules: Mapping[str, str]) -> list[str]:
    """Complain about public modules, classes, functions and methods that say nothing.

    A method inherits the docstring of the method of that name in a base class of the repository, or may do so
    from a base class of a library; protocols and overloads need none.

    Args:
        modules: text of each module by its path.
    """
    trees = {path: ast.parse(text) for path, text in modules.items()}
    classes: dict[str, ast.ClassDef] = {}
    by_folder: dict[str, dict[str, ast.ClassDef]] = {}  # of several bases with one name, the nearest is meant
    for path, tree in trees.items():
        for node in statements(tree):
            if isinstance(node, ast.ClassDef):
                classes.setdefault(node.name, node)
                by_folder.setdefault(path.rpartition("/")[0], {}).setdefault(node.name, node)
    complaints: list[str] = []
    for path, tree in trees.items():
        if ast.get_docstring(tree) is None:
            complaints.append(f"{path}: the module has no docstring")
        for definition in _public_definitions(tree):
            if ast.get_docstring(definition) is None and not _is_excused(definition):
                complaints.append(f"{path}:{definition.lineno}: {definition.name} has no docstring")
            if isinstance(definition, ast.ClassDef):
                complaints += [
                    f"{path}:{method.lineno}: {definition.name}.{method.name} has no docstring"
                    for method in _silent_methods(definition, classes | by_folder[path.rpartition("/")[0]])
                ]
    return complaints


def check_hidden_imports(path: str, text: str) -> list[str]:
    """Complain about a module of the project that is imported by a call, which the contracts cannot see."""
    if path in IMPORTS_BY_CALL or not ("import_module(" in text or "__import__(" in text):
        return []
    return [
        f"{path}:{node.lineno}: use an import statement, which `make contracts` can see"
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and OWN_IMPORT.match(ast.unparse(node))
    ]


def check_executor_style(path: str, text: str) -> list[str]:
    """Complain about a frame that is read by position, a list as a global, and a method named by a string."""
    tree = ast.parse(text)
    complaints = [
        f"{path}:{node.lineno}: a list as a global; pass an object, or use a tuple"
        for node in tree.body
        if isinstance(node, (ast.Assign, ast.AnnAssign)) and node.value is not None
        if re.match(r"\[|list[\[(]", ast.unparse(node.value)) and not ast.unparse(node).startswith("__all__")
    ]
    for node in ast.walk(tree):
        if isinstance(node, ast.Subscript) and ast.unparse(node.value).endswith("frame"):
            complaints.append(f"{path}:{node.lineno}: a frame is read by position; name its fields")
        elif isinstance(node, ast.Call) and CALL_BY_NAME.match(ast.unparse(node)):
            complaints.append(f"{path}:{node.lineno}: a method is called by its name; use a typed `Proxy`")
    return complaints


def check_text(path: str, text: str) -> list[str]:
    """Complain about unfinished business, paths of one machine and host names of registries."""
    complaints: list[str] = []
    for number, line in enumerate(text.splitlines(), 1):
        for what, pattern in (
            ("unfinished", UNFINISHED),
            ("a path of one machine", MACHINE_PATH),
            ("the host name of a registry", REGISTRY),
        ):
            found = pattern.search(line)
            if found is not None:
                complaints.append(f"{path}:{number}: {what}: {found.group(0)!r}")
    return complaints


def check_module_name(path: str) -> list[str]:
    """Complain about module names that say nothing."""
    # Programs import `ray.util`, so the adapter cannot choose that name; the files in it are checked.
    for part in Path(path.replace("swarm/compat/ray/util/", "")).with_suffix("").parts:
        banned = BANNED_NAMES.intersection(part.lower().split("_"))
        if banned:
            return [f"{path}: {min(banned)!r} names nothing; name what is inside"]
    return []


def int_constants(text: str) -> dict[str, int]:
    """Return the module's constants of the form ``NAME: Final = 7``."""
    found: dict[str, int] = {}
    for node in ast.parse(text).body:
        if not isinstance(node, ast.AnnAssign) or not isinstance(node.target, ast.Name):
            continue
        value = node.value
        if isinstance(value, ast.Constant) and type(value.value) is int:
            found[node.target.id] = value.value
    return found


def is_public(name: str) -> bool:
    """Return whether a name is meant for others."""
    return not name.startswith("_")


def _public_definitions(tree: ast.Module) -> Iterator[Definition | ast.ClassDef]:
    for node in tree.body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)) and is_public(node.name):
            yield node


def _silent_methods(owner: ast.ClassDef, classes: Mapping[str, ast.ClassDef]) -> Iterator[Definition]:
    if "Protocol" in _base_names(owner):
        return
    for method in owner.body:
        if not isinstance(method, Definition) or not is_public(method.name) or _is_excused(method):
            continue
        if ast.get_docstring(method) is None and not _inherits(owner, method.name, classes):
            yield method


def _inherits(owner: ast.ClassDef, name: str, classes: Mapping[str, ast.ClassDef]) -> bool:
    waiting = _base_names(owner)
    seen: list[str] = []
    while waiting:
        base = waiting.pop()
        if base in seen or base in SILENT_BASES:
            continue
        if base not in classes:
            return True
        seen.append(base)
        for method in classes[base].body:
            if (
                isinstance(method, Definition)
                and method.name == name
                and ast.get_docstring(method) is not None
            ):
                return True
        waiting += _base_names(classes[base])
    return False


def _base_names(owner: ast.ClassDef) -> list[str]:
    names: list[str] = []
    for base in owner.bases:
        plain = base.value if isinstance(base, ast.Subscript) else base
        if isinstance(plain, ast.Name):
            names.append(plain.id)
        elif isinstance(plain, ast.Attribute):
            names.append(plain.attr)
    return names


def _is_excused(definition: Definition | ast.ClassDef) -> bool:
    return any(
        (isinstance(item, ast.Name) and item.id in ("overload", "override"))
        or (isinstance(item, ast.Attribute) and item.attr in ("overload", "setter"))
        for item in definition.decorator_list
    )
