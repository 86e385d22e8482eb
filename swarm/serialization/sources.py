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
import io
import linecache
import os
import sys
import threading
import tokenize
from collections.abc import Iterator, Sequence
from functools import lru_cache
from types import CodeType
from typing import Any, Final, NamedTuple, TypeAlias

CODES_REMEMBERED_MAX: Final = 10_000
OLDEST_PYTHON: Final = (3, 11)
"""The oldest minor version that a piece must suit, or the function is held to its own version."""

_CO_OPTIMIZED: Final = 0x1
_CO_OF_SCOPE: Final = 0x10 | 0x8000000
"""``CO_NESTED`` and ``CO_METHOD`` say where a function was defined, not what it does."""
_FUTURE_FLAGS: Final = sum({getattr(__future__, name).compiler_flag for name in __future__.all_feature_names})
_SCOPE: Final = "_scope_of_a_piece"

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
        imported: names it uses that the file imports; their methods are called by other bytecode.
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
        self._places: dict[int, list[_Place]] = {}
        try:
            tree = _parsed("".join(lines))
        except (SyntaxError, ValueError):  # no Python, or not the text that was loaded
            return
        self._imported.update(_imports_of(tree))
        for first, place in _places_of(tree, "" if origin is None else origin.class_name):
            self._places.setdefault(first + first_line - 1, []).append(place)

    def pieces(self, code: CodeType) -> Iterator[Piece]:
        """Yield what may be the source of a function."""
        for place in self._places.get(code.co_firstlineno, ()):
            if place.name == code.co_name:
                yield Piece(
                    self._cut(place),
                    place.line + self._first_line - 1,
                    place.name,
                    place.class_name,
                    code.co_freevars,
                    code.co_flags & _FUTURE_FLAGS,
                    tuple(sorted(self._imported.intersection(_names_in(code)))),
                )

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


def note_piece(code: CodeType, piece: Piece) -> None:
    """Remember the source of a function from elsewhere: for when it is sent on, and for tracebacks."""
    if code not in _found:
        _remember(code, piece)
        _received.setdefault(code.co_filename, {})[piece] = None
        _show_in_tracebacks(code.co_filename, piece)


def _show_in_tracebacks(file: str, piece: Piece) -> None:
    """Have tracebacks print the lines of a piece, unless its file is here; the newest text counts."""
    if file not in _shown:
        if linecache.getlines(file):
            return
        _shown[file] = []
    lines = _shown[file]
    text = piece.text if piece.name != "<lambda>" else piece.text[1:-1]
    own = [f"{line}\n" for line in text.splitlines()]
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
            # IPython compiles each statement alone, without the imports of its cell.
            if piece.imported and _is_source_of(alone := piece._replace(imported=()), code):
                return alone
    return _generated(code)


def _texts_with(code: CodeType) -> Iterator[_Text]:
    name = code.co_filename
    yield from _file_text(name)
    linecache.checkcache(name)  # the module may have been edited and reloaded
    yield from _file_text(name)
    for piece in list(_received.get(name, ())):
        if piece.line <= code.co_firstlineno <= piece.line + piece.text.count("\n"):
            yield _Text(piece.text.splitlines(keepends=True), piece)


def _file_text(name: str) -> Iterator[_Text]:
    lines = linecache.getlines(name)
    if lines and lines is not _shown.get(name):
        text = _texts.get(name)
        if text is None or text.lines is not lines:
            text = _texts[name] = _Text(lines)
        yield text


def _generated(code: CodeType) -> Piece | None:
    """Return the source of the one function without a file that named tuples have."""
    names = code.co_varnames
    if code.co_name not in ("<lambda>", "__new__") or names[:1] != ("_cls",):
        return None
    fields = "".join([f"{name}, " for name in names[1:]])
    text = f"(lambda {', '.join(names)}: _tuple_new(_cls, ({fields})))"
    piece = Piece(text, code.co_firstlineno, "<lambda>", "", code.co_freevars, 0, ())
    return piece if _is_source_of(piece, code) else None


def _imports_of(tree: ast.Module) -> Iterator[str]:
    """Yield the names that a module imports outside of its functions and classes."""
    stack: list[ast.AST] = [tree]
    while stack:
        node = stack.pop()
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            yield from [(alias.asname or alias.name).partition(".")[0] for alias in node.names]
        elif not isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.expr)):
            stack.extend(ast.iter_child_nodes(node))


def _names_in(code: CodeType) -> list[str]:
    names = list(code.co_names)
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
    node = _function_node(_parsed(piece.text))
    ast.increment_lineno(node, piece.line - node.lineno)
    _strip(node)
    tree, body = _scope_for(piece)
    body[:] = [ast.copy_location(ast.Expr(node), node) if isinstance(node, ast.Lambda) else node]
    code = compile(tree, file, "exec", piece.flags, dont_inherit=True)
    found = _code_named(code, piece.name)
    if found is None or found.co_freevars != piece.free:
        raise SyntaxError(f"the source of {piece.name!r} gives another function here")
    return _renamed(found, found.co_qualname, qualname or piece.name)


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


def _parsed(text: str, version: tuple[int, int] | None = None) -> ast.Module:
    """Return the tree of a text that may be indented; lines keep their numbers."""
    if not text.lstrip("\n\r").startswith((" ", "\t")):
        return ast.parse(text, feature_version=version)
    tree = ast.parse(f"if 1:\n{text}", feature_version=version)
    ast.increment_lineno(tree, -1)
    return tree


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
    for argument in (*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs):
        argument.annotation = None
    for rest in (arguments.vararg, arguments.kwarg):
        if rest is not None:
            rest.annotation = None
    if not isinstance(node, ast.Lambda):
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
        inner: Any = ast.parse(f"class {piece.class_name}:\n pass").body[0]
        # Else the statement would make the name of the class a variable of the scope around it.
        body[:] = (
            [inner] if piece.class_name in free else [*ast.parse(f"global {piece.class_name}").body, inner]
        )
        body = inner.body
    return tree, body


def _code_named(code: CodeType, name: str) -> CodeType | None:
    for constant in code.co_consts:
        if not isinstance(constant, CodeType):
            continue
        if constant.co_name == name and constant.co_flags & _CO_OPTIMIZED:
            return constant
        found = _code_named(constant, name)
        if found is not None:
            return found
    return None


def _is_source_of(piece: Piece, code: CodeType) -> bool:
    """Return whether the piece gives exactly this code, and is no news to the oldest Python."""
    try:
        _parsed(piece.text, OLDEST_PYTHON)
        if sys.version_info >= (3, 12) and _has_new_formats(piece.text):
            return False
        return _is_same(compiled(piece, code.co_filename, code.co_qualname), code)
    except (SyntaxError, ValueError, tokenize.TokenError):
        return False


def _has_new_formats(text: str) -> bool:
    """Return whether an f-string has in its braces what Python 3.11 forbids, which `ast` does not say."""
    quotes: list[str] = []
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        sort = tokenize.tok_name[token.type]
        around = quotes[:-1] if sort in ("FSTRING_MIDDLE", "FSTRING_END") else quotes
        forbidden = ["\\", *around, *["\n" for quote in around if len(quote) == 1]]
        if around and (sort == "COMMENT" or any([part in token.string for part in forbidden])):
            return True
        if sort == "FSTRING_START":
            quotes.append(token.string.lstrip("fFrR"))
        elif sort == "FSTRING_END":
            quotes.pop()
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
