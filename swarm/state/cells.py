"""The cells of an interactive session, which take the place of a script's source."""

from __future__ import annotations

import ast
import contextlib
import linecache
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any, NamedTuple


class Source(NamedTuple):
    """A module or a cell, the frames that are running it, and whether it is known to have run to its end."""

    tree: ast.Module
    frames: list[FrameType]
    has_ended: bool


def current_shell() -> Any:
    """Return the running `InteractiveShell`, or None."""
    return getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()


def shell_packages() -> set[str]:
    """Return the packages that the shell and its kernel consist of."""
    shell = current_shell()
    kinds = [*type(shell).__mro__, *type(getattr(shell, "kernel", None)).__mro__]
    return {kind.__module__.partition(".")[0] for kind in kinds} - sys.stdlib_module_names


def cells_of(shell: Any, frames: list[FrameType]) -> list[Source]:
    """Return the cells in the order in which they ran, given the frames that use their variables."""
    history, cells, repeated = shell.history_manager, list[Source](), set[str]()
    texts = [(one, "".join(linecache.getlines(one.f_code.co_filename)).strip()) for one in frames]
    for number, cell in reversed(list(enumerate(history.input_hist_parsed))):
        running = [frame for frame, text in texts if text == cell.strip()]
        texts = [one for one in texts if one[0] not in running]
        has_ended = bool(cells) and number not in getattr(history, "exceptions", ())
        with contextlib.suppress(SyntaxError, ValueError):
            tree = ast.parse(cell)
            cells += [Source(body, [], has_ended) for body in _bodies_of_magics(tree, shell)]
            if number in history.output_hist and tree.body and isinstance(tree.body[-1], ast.Expr):
                tree.body[-1] = ast.copy_location(
                    ast.Return(tree.body[-1].value), tree.body[-1]
                )  # it was shown
            if not running:  # a statement that ran again counts only there
                tree.body = [one for one in tree.body if has_ended or ast.dump(one) not in repeated]
            repeated.update(map(ast.dump, tree.body))
            cells.append(Source(tree, running, has_ended))
    return cells[::-1]


def _bodies_of_magics(tree: ast.Module, shell: Any) -> Iterator[ast.Module]:
    """Yield the code that ``%%time`` and the like run in the cell's own scope."""
    for node in ast.walk(tree):
        match node:
            case ast.Call(
                ast.Attribute(attr="run_cell_magic" | "run_line_magic"),
                [ast.Constant(name), *_, ast.Constant(body)],
            ):
                if getattr(shell.magics_manager.magics["cell"].get(name), "needs_local_scope", False):
                    with contextlib.suppress(SyntaxError, ValueError):
                        yield ast.parse(shell.transform_cell(body))
            case _:
                pass
