"""Source that swarm's own Python cannot parse, but the newer one of the user's environment can."""

from __future__ import annotations

import ast
import contextlib
import sys
from typing import Final

from swarm.packages.active import active

_OUTLINE: Final = """
import ast, contextlib, sys
source = sys.stdin.buffer.read()
tree, minor = ast.parse(source), sys.version_info[1]
with contextlib.suppress(SyntaxError):
    while minor - 1 > int(sys.argv[1]) and ast.parse(source, feature_version=(3, minor - 1)):
        minor -= 1
print(f"# 3.{minor}+")
for node in ast.walk(tree):
    if isinstance(node, (ast.Import, ast.ImportFrom)):
        print("if ...: " * (node not in tree.body) + ast.unparse(node))
"""


def _outline(source: str | bytes) -> str | None:
    """Return a comment with the Pythons that can run a source, and its imports; None if it is invalid."""
    import subprocess  # few sources get here

    if active().minor > sys.version_info.minor:
        with contextlib.suppress(OSError, subprocess.SubprocessError, ValueError):
            return subprocess.check_output(
                [active().python, "-I", "-X", "utf8", "-c", _OUTLINE, str(sys.version_info.minor)],
                input=source.encode() if isinstance(source, str) else source,
                stderr=subprocess.DEVNULL,
            ).decode()
    return None


def parsed_for_imports(source: str | bytes, name: str = "<unknown>") -> ast.Module:
    """Return the tree of a source, or only of its imports if it is too new; raises as `ast.parse`."""
    try:
        return ast.parse(source, name)
    except SyntaxError:
        if (imports := _outline(source)) is None:
            raise
        return ast.parse(imports)


def python_for_newer(source: str) -> str:
    """Return the option `python` for a source that is too new, such as "3.12+", else ""."""
    try:
        ast.parse(source)
    except SyntaxError:
        return "".join((_outline(source) or "").split()[1:2])
    return ""
