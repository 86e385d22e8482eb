"""The source text of functions, cut out so that another version of Python can compile it.

Bytecode suits one minor version. So a function that travels by value brings its text as well: a *piece*, the
lines of its ``def`` or the expression of its ``lambda``, with what the compiler must know of the place it
stood in. Whether a piece is the right one is not guessed. It is compiled here, and only what gives the same
bytecode as the function has is taken; so a file that changed since it was loaded, or two functions on one
line, cannot be mistaken.

Executors remember the pieces that came to them: what they send on, such as a class of the submitting script
in a result, has no file there.
"""

from __future__ import annotations
import __future__

import ast
import linecache
import os
import threading
from collections.abc import Iterator, Sequence
from functools import lru_cache
from types import CodeType
from typing import Any, Final, NamedTuple, TypeAlias

from swarm.serialization.source.source_texts import candidate_texts, lines_of
from swarm.serialization.source.syntax import python_for_syntax

CODES_REMEMBERED_MAX: Final = 10_000

_CO_OPTIMIZED: Final = 0x1
_CO_OF_SCOPE: Final = 0x10 | 0x8000000
"""``CO_NESTED`` and ``CO_METHOD`` say where a function was defined, not what it does."""
_FUTURE_FLAGS: Final = sum({getattr(__future__, name).compiler_flag for name in __future__.all_feature_names})
_SCOPE: Final = "_scope_of_a_piece"
_FUNCTION: Final = "_function_of_a_piece"

FunctionNode: TypeAlias = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


class Piece(NamedTuple):
    """The text of one function.

    Attributes:
        text: whole lines from ``def`` on, or a lambda in parentheses.
        line: number of its first line in the file.
        name: of the function, ``<lambda>`` for lambdas.
        class_name: innermost class around it, "" for none: private names depend on it.
        free: names that it has from functions around it.
        flags: features of ``__future__`` that held in the file.
        imported: names it uses that were imported in the text compiled with it; their methods are called by
            other bytecode.
    """

    text: str
    line: int
    name: str
    class_name: str
    free: tuple[str, ...]
    flags: int
    imported: tuple[str, ...]


class _Place(NamedTuple):
    """Where a function stands in a text; lines from 1, columns in bytes of UTF-8."""

    name: str
    class_name: str
    line: int
    column: int
    end_line: int
    end_column: int


class _Text:
    """A file, or a piece that came from elsewhere, and where its functions are by their first line."""

    def __init__(self, lines: Sequence[str], origin: Piece | None = None) -> None:
        """Look at a file, or at the text of a piece that came from elsewhere."""
        self.lines: Final = lines
        self._first_line = first_line = 1 if origin is None else origin.line
        self._imported = set(() if origin is None else origin.imported)
        self._importing: list[tuple[range, set[str]]] = []
        self._places: dict[int, list[_Place]] = {}
        try:
            tree = ast.parse("".join(lines)) if origin is None else _parsed(origin.text)
        except (SyntaxError, ValueError):  # no Python, or not the text that was loaded
            return
        for statement in tree.body:
            if names := set(_imports_of(statement)):
                self._imported |= names
                self._importing.append((range(statement.lineno, (statement.end_lineno or 0) + 1), names))
        for first, place in _places_of(tree, "" if origin is None else origin.class_name):
            self._places.setdefault(first + first_line - 1, []).append(place)

    def pieces(self, code: CodeType) -> Iterator[Piece]:
        """Yield what may be the source of a function."""
        for place in self._places.get(code.co_firstlineno, ()):
            for imported in self._imports_at(place) if place.name == code.co_name else ():
                yield Piece(
                    self._cut(place),
                    place.line + self._first_line - 1,
                    place.name,
                    place.class_name,
                    code.co_freevars,
                    code.co_flags & _FUTURE_FLAGS,
                    tuple(sorted(imported.intersection(_names_in(code)))),
                )

    def _imports_at(self, place: _Place) -> Iterator[set[str]]:
        """Yield the imports that the compiler may have seen: IPython gives it one statement at a time."""
        yield self._imported
        yield from [names for lines, names in self._importing if place.line in lines]
        yield set()
        yield self._imported | {"super"}  # its calls are not optimized if the module's top level names it

    def _cut(self, place: _Place) -> str:
        lines = list(self.lines[place.line - 1 : place.end_line])
        if place.name != "<lambda>":
            return "".join(lines)
        lines[-1] = lines[-1].encode()[: place.end_column].decode()
        lines[0] = lines[0].encode()[place.column :].decode()
        return f"({''.join(lines)})"


_found: Final[dict[CodeType, Piece | None]] = {}
_texts: Final[dict[str, _Text]] = {}
_received: Final[dict[str, dict[Piece, None]]] = {}
_shown: Final[dict[str, list[str]]] = {}
_finding: Final = threading.Lock()
"""`ast.parse` is not thread-safe in some releases of CPython, such as 3.11.7."""
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_finding.acquire, after_in_parent=_finding.release, after_in_child=_finding.release
    )


def piece_of(code: CodeType) -> Piece | None:
    """Return the source of a function's code, None when it has none that surely is its own."""
    try:
        return _found[code]
    except KeyError:
        with _finding:
            piece = _find(code)
        _remember(code, piece)
        return piece


@lru_cache(maxsize=4096)
def python_for(piece: Piece) -> str:
    """Return which Pythons can compile a piece; see `swarm.serialization.source.python_needs`."""
    with _finding:
        return python_for_syntax(_as_module(piece.text))


def tree_of(piece: Piece) -> FunctionNode:
    """Return a new syntax tree of a piece."""
    with _finding:
        return _function_node(ast.parse(_as_module(piece.text)))


def note_piece(code: CodeType, piece: Piece, path: str = "") -> None:
    """Remember the source of a function from elsewhere: for when it is sent on, and for tracebacks.

    `path` is that of its file on this node, if that differs from the name in its bytecode.
    """
    if code not in _found:
        _remember(code, piece)
        _received.setdefault(code.co_filename, {})[piece] = None
        _show_in_tracebacks(code.co_filename, piece, path or code.co_filename)


def show_received() -> None:
    """Have tracebacks and debuggers show the pieces that came here, where their files have changed since."""
    for file, pieces in _received.items():
        lines = linecache.getlines(file)
        if not all(
            "".join(lines[piece.line - 1 :]).startswith(piece.text)
            for piece in pieces
            if piece.name != "<lambda>"
        ):
            _shown[file] = []
            for piece in pieces:
                _show_in_tracebacks(file, piece, file)


def _show_in_tracebacks(file: str, piece: Piece, path: str) -> None:
    """Have tracebacks print the lines of a piece, unless its file is here; the newest text counts."""
    if file not in _shown:
        # A look at the other name would count as the use of a file outside the workspace,
        # and reading the file would make every call depend on all of its text.
        if path == file and (file in linecache.cache or os.access(file, os.R_OK)):
            return
        _shown[file] = []
    lines = _shown[file]
    text = piece.text if piece.name != "<lambda>" else piece.text[1:-1]
    own = lines_of(text.removesuffix("\n") + "\n")
    lines.extend(["\n"] * (piece.line - 1 + len(own) - len(lines)))
    lines[piece.line - 1 : piece.line - 1 + len(own)] = own
    linecache.cache[file] = (0, None, lines, file)  # without a time it is never looked for on disk


def _remember(code: CodeType, piece: Piece | None) -> None:
    if len(_found) >= CODES_REMEMBERED_MAX:
        _found.clear()
        _received.clear()
        _shown.clear()
    _found[code] = piece


def _find(code: CodeType) -> Piece | None:
    for text in _texts_with(code):
        for piece in text.pieces(code):
            if _is_source_of(piece, code):
                return piece
    return _generated(code)


def _texts_with(code: CodeType) -> Iterator[_Text]:
    name = code.co_filename
    for lines in candidate_texts(code):
        if lines and lines is not _shown.get(name):
            text = _texts.get(name)
            if text is None or text.lines is not lines:
                text = _texts[name] = _Text(lines)
            yield text
    for piece in list(_received.get(name, ())):
        if piece.line <= code.co_firstlineno <= piece.line + piece.text.count("\n"):
            yield _Text(lines_of(piece.text), piece)


def _generated(code: CodeType) -> Piece | None:
    """Return the source of the one function without a file that named tuples have."""
    names = code.co_varnames
    if code.co_name not in ("<lambda>", "__new__") or names[:1] != ("_cls",):
        return None
    fields = "".join([f"{name}, " for name in names[1:]])
    text = f"(lambda {', '.join(names)}: _tuple_new(_cls, ({fields})))"
    piece = Piece(text, code.co_firstlineno, "<lambda>", "", code.co_freevars, 0, ())
    return piece if _is_source_of(piece, code) else None


def _imports_of(tree: ast.stmt) -> Iterator[str]:
    """Yield the names that a statement imports outside of its functions and classes."""
    stack: list[ast.AST] = [tree]
    while stack:
        node = stack.pop()
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            yield from [(alias.asname or alias.name).partition(".")[0] for alias in node.names]
        elif not isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.expr)):
            stack.extend(ast.iter_child_nodes(node))


def _names_in(code: CodeType) -> list[str]:
    names = [*code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars]
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            names += _names_in(constant)
    return names


def _places_of(tree: ast.AST, class_name: str) -> Iterator[tuple[int, _Place]]:
    """Yield the functions of a text with the first line that their code has: that of their decorators."""
    stack: list[tuple[ast.AST, str]] = [(tree, class_name)]
    while stack:
        node, inside = stack.pop()
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
            name = "<lambda>" if isinstance(node, ast.Lambda) else node.name
            first = node.lineno
            if not isinstance(node, ast.Lambda) and node.decorator_list:
                first = node.decorator_list[0].lineno
            end_line, end_column = node.end_lineno or node.lineno, node.end_col_offset or 0
            yield first, _Place(name, inside, node.lineno, node.col_offset, end_line, end_column)
        elif isinstance(node, ast.ClassDef):
            inside = node.name
        stack.extend([(child, inside) for child in ast.iter_child_nodes(node)])


# Compiling


@lru_cache(maxsize=4096)
def compiled(piece: Piece, file: str, qualname: str = "") -> CodeType:
    """Return the code of a function for this version of Python.

    Args:
        piece: its source.
        file: the name of the file that tracebacks shall show.
        qualname: its qualified name, from which the functions and classes in it take theirs.

    Raises:
        SyntaxError: this version does not know something in it.
    """
    node = _function_node(ast.parse(_as_module(piece.text)))
    ast.increment_lineno(node, piece.line - node.lineno)
    _strip(node)
    code = _compiled_in_scope(node, piece, file)
    if code.co_freevars != piece.free:
        _mention(node, piece.free)
        code = _compiled_in_scope(node, piece, file)
    if code.co_freevars != piece.free:
        raise SyntaxError(f"the source of {piece.name!r} gives another function here")
    return _renamed(code, code.co_qualname, qualname or piece.name).replace(co_name=piece.name)


def _compiled_in_scope(node: FunctionNode, piece: Piece, file: str) -> CodeType:
    tree, body = _scope_for(piece)
    body[:] = [ast.copy_location(ast.Expr(node), node) if isinstance(node, ast.Lambda) else node]
    code: CodeType = compile(tree, file, "exec", piece.flags, dont_inherit=True)
    while code.co_name not in (_FUNCTION, "<lambda>"):
        code = next(one for one in code.co_consts if isinstance(one, CodeType))
    return code


def _mention(node: FunctionNode, names: tuple[str, ...]) -> None:
    """Make names free variables: versions differ in whether an annotation that is not evaluated does so."""
    if not isinstance(node, ast.Lambda):
        unreachable = ast.parse(f"if 0: [{', '.join(names)}]")
        node.body += ast.increment_lineno(unreachable, node.body[-1].lineno - 1).body


def _renamed(code: CodeType, old: str, new: str) -> CodeType:
    """Return code in whose qualified names one prefix is replaced by another."""
    own = code.co_qualname
    if not f"{own}.".startswith(f"{old}."):  # it is declared global
        return code
    name = new + own.removeprefix(old)
    constants = [_renamed(one, old, new) if isinstance(one, CodeType) else one for one in code.co_consts]
    if not code.co_flags & _CO_OPTIMIZED:  # the body of a class assigns `__qualname__`
        constants[constants.index(own)] = name
    return code.replace(co_qualname=name, co_consts=tuple(constants))


def _as_module(text: str) -> str:
    return f"if 1:\n{text}" if text.startswith((" ", "\t")) else text


def _parsed(text: str) -> ast.Module:
    """Return the tree of a text that may be indented; lines keep their numbers."""
    module = _as_module(text)
    return ast.parse(text) if module == text else ast.increment_lineno(ast.parse(module), -1)


def _function_node(tree: ast.Module) -> FunctionNode:
    for node in ast.walk(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
            return node
    raise SyntaxError("there is no function in this piece of source")


def _strip(node: FunctionNode) -> None:
    """Take away what is evaluated where the function is defined: its values travel with the function."""
    arguments = node.args
    arguments.defaults = [ast.copy_location(ast.Constant(None), node) for _ in arguments.defaults]
    arguments.kw_defaults = [
        None if default is None else ast.copy_location(ast.Constant(None), node)
        for default in arguments.kw_defaults
    ]
    for argument in ast.iter_child_nodes(arguments):
        if isinstance(argument, ast.arg):
            argument.annotation = None
    if not isinstance(node, ast.Lambda):
        node.name = _FUNCTION  # its own name could hide a global variable
        node.returns = None
        node.decorator_list = []
        if hasattr(node, "type_params"):
            node.type_params = []


def _scope_for(piece: Piece) -> tuple[ast.Module, list[ast.stmt]]:
    """Return a module with the scopes that the function needs around it, and the innermost body."""
    free = [name for name in piece.free if name.isidentifier()]
    tree = ast.parse(f"def {_SCOPE}({', '.join(free)}):\n pass" if free else "if 1:\n pass")
    outer: Any = tree.body[0]
    if piece.imported:
        tree.body[:0] = ast.parse(f"import {', '.join(piece.imported)}").body
    body: list[ast.stmt] = outer.body
    if piece.class_name:
        # Private names ignore leading underscores of the class. With these, it hides no variable.
        inner: Any = ast.parse(f"class _____{piece.class_name}:\n pass").body[0]
        body[:] = [inner]
        body = inner.body
    return tree, body


def _is_source_of(piece: Piece, code: CodeType) -> bool:
    """Return whether the piece gives exactly this code."""
    try:
        return _is_same(compiled(piece, code.co_filename, code.co_qualname), code)
    except (SyntaxError, ValueError, RecursionError):
        return False


def _is_same(one: object, other: object) -> bool:
    """Return whether two constants are the same; of code, whether it does the same."""
    if isinstance(one, tuple) and isinstance(other, tuple):
        return len(one) == len(other) and all(map(_is_same, one, other))
    if type(one) is not type(other):
        return False
    if isinstance(one, (float, complex)):
        return repr(one) == repr(other)  # 0.0 is not -0.0, and nan is nan
    if not isinstance(one, CodeType) or not isinstance(other, CodeType):
        return one == other
    return (
        one.co_code == other.co_code
        and one.co_exceptiontable == other.co_exceptiontable
        and one.co_names == other.co_names
        and one.co_varnames == other.co_varnames
        and one.co_freevars == other.co_freevars
        and one.co_cellvars == other.co_cellvars
        and (one.co_flags ^ other.co_flags) & ~_CO_OF_SCOPE == 0
        and _argument_counts(one) == _argument_counts(other)
        and _is_same(one.co_consts, other.co_consts)
    )


def _argument_counts(code: CodeType) -> tuple[int, int, int]:
    return code.co_argcount, code.co_posonlyargcount, code.co_kwonlyargcount
