"""The paths that a command line and its scripts mention, found without running them.

Python expressions that build a path are evaluated as far as their parts are known. A variable that is not
local stands for all that is assigned to its name anywhere, and an unknown part becomes a wildcard.
"""

from __future__ import annotations

import ast
import contextlib
import fnmatch
import functools
import itertools
import os
import posixpath
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final, final

from swarm.thread_warnings import suppress_warnings

_UNKNOWN: Final = "\0"
_LOCAL: Final = " in "
_VALUES_MAX: Final = 256
_STEPS_MAX: Final = 200_000
"""Values that a scan computes. Beyond them, only literal texts count."""
_LENGTH_MAX: Final = 4096
_TOKEN: Final = re.compile(r"""(>*)\s*(?:"([^"\n]*)"|'([^'\n]*)'|([^\s<>|;&()=,'"`]+))""")
_SHELL_VARIABLE: Final = re.compile(r"\$(?:\{[^}]*\}|\w+)")
_MKDIR: Final = re.compile(r"(?<!\|\| )(?<!then )\bmkdir\s+(?!-\w*p|--parents)([^;&|\n]+)")
_REMOVE: Final = re.compile(r"\b(?:rm|rmdir|mv)\s+([^;&|\n]+)")
_REMOVES: Final = re.compile(r"rmtree|rmdir|removedirs|remove|unlink|rename|move")
_FIELD: Final = re.compile(r"\{[^{}]*\}|%(?:\(\w+\))?[-\d.]*[sdifgr]")
_LIKE_PATH: Final = re.compile(r"\w.*/|/.*\w|\.[A-Za-z]\w*\*?$")
_JOINS: Final = re.compile(r"(Pure)?(Posix)?Path|join|joinpath")
_SAME: Final = re.compile(r"str|fspath|(abs|real|norm)path|expanduser|resolve|absolute|as_posix")
_LISTS: Final = re.compile(r"listdir|scandir|walk|iterdir")
_WRITES: Final = re.compile(
    r"to_(csv|parquet|json|pickle|excel)|save(fig|txt|z|As\w+File)|write_(text|bytes)"
)
_READ_BY_SPARK: Final = re.compile(
    r"(text|pickle|sequence)File|wholeTextFiles|binary(Files|Records)|add(Py)?File"
)
_NO_PATHS: Final = re.compile(r"print|add_argument|ArgumentParser|appName|setAppName")
_MODULES: Final = ("os", "osp", "glob", "pathlib", "shutil", "io", "gzip", "bz2", "lzma", "codecs", "tarfile")
_OF_OS_PATH: Final = ("join", "dirname", "expanduser")
_OF_OS: Final = {"sep": "/", "curdir": ".", "pardir": ".."}
_PATH_KEYWORDS: Final = ("path", "pathname", "top", "file")
_MAY_EXIST: Final = ("exist_ok", "dirs_exist_ok")


@final
class Mentions:
    """Collects paths and glob patterns, relative to the current folder unless they are absolute.

    Args:
        arguments: of the program, as in ``sys.argv[1:]``.

    Attributes:
        read: what may be read.
        named: the code that is run: the program, its script, and imported modules.
        words: the paths among the words of the command line, which the work may never open.
        adrift: the rest of what is read below a folder of unknown name; "*" if such a folder is listed.
        written: what is only written, so that just its folder is needed.
        made: what is created by a call that fails if it exists, and is removed nowhere.
        streamed: what Spark itself brings to the tasks.
        modules: the dotted names that are imported.
        scripts: the Python files that are run, not just imported.
        makes_unknown: something is created like `made`, but its name is computed.
    """

    def __init__(self, arguments: Sequence[str] = ()) -> None:
        self.read: Final[set[str]] = set()
        self.named: Final[set[str]] = set()
        self.words: Final[set[str]] = set()
        self.adrift: Final[set[str]] = set()
        self.written: Final[set[str]] = set()
        self.made: Final[set[str]] = set()
        self.streamed: Final[set[str]] = set()
        self.modules: Final[set[str]] = set()
        self.scripts: Final[set[str]] = set()
        self.makes_unknown = False
        self._arguments, self._script = arguments, ""
        self._bound: dict[str, list[ast.expr]] = {name: [ast.Constant(text)] for name, text in _OF_OS.items()}
        self._values: dict[str, list[str]] = {}
        self._trees: list[ast.Module] = []
        self._used: set[str] = set()
        self._noted: set[str] = set()
        self._removed: set[str] = set()
        self._steps = 0

    def add_words(self, words: Iterable[str]) -> None:
        """Add the words of a command line, after the scripts that say what they are for."""
        for word in words:
            values = {
                word,
                word.partition("=")[2],
                *word.split(","),
                word[2:] * bool(re.match(r"-\w.*/", word)),
            }
            self.read.update(_patterns(values) - self.written - self.streamed)
            self.read.update({"."} & {word.rstrip("/")})
            if re.search(r"[\s<>|;]", word) and not os.path.lexists(word):
                self.add_shell(word)

    def add_shell(self, text: str) -> None:
        """Add the words of a script in the shell's language or a similar one."""
        text = _SHELL_VARIABLE.sub(_UNKNOWN, re.sub(r"(?m)^\s*#.*", "", text))
        for arrow, *forms in _TOKEN.findall(text):
            (self.written if arrow == ">" else self.read).update(_patterns(["".join(forms)]))
        for names in _MKDIR.findall(text):
            self._make(_words_in(names))
        for names in _REMOVE.findall(text):
            self._remove(_words_in(names))

    def add_python(self, source: bytes | str, name: str) -> None:
        """Add the imports and variables of the module at path `name`; :meth:`evaluate` finds its paths."""
        try:
            with suppress_warnings():
                tree = ast.parse(source)
        except (SyntaxError, ValueError, RecursionError, MemoryError):  # whoever runs it will say so
            return
        self._trees.append(tree)
        self._script = self._script or name
        nodes = list(ast.walk(tree))
        for node in nodes:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                _rename_locals(node, f"{_LOCAL}{name}:{node.lineno}")
            if isinstance(node, ast.Name) and node.id == "__file__":
                node.id = f"__file__ of {name}"
                self._bound[node.id] = [ast.Constant(name)]
            if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
                self._used.add(_name_of(node))
            self._note_names(node)
        self._bind_calls(nodes)

    def evaluate(self) -> None:
        """Find the paths in the modules that were added."""
        self._values.clear()
        self._noted.clear()
        while self._trees:
            for statement in self._trees.pop().body:
                with contextlib.suppress(RecursionError):
                    self._visit(statement, False)

    def _note_names(self, node: ast.AST) -> None:
        match node:
            case ast.Import(names):
                self.modules.update([alias.name for alias in names])
            case ast.ImportFrom(module, names):
                self.modules.update([f"{module or ''}.{alias.name}".lstrip(".") for alias in names])
            case ast.Call(called, [ast.Constant(str(module)), *_]) if "import" in _name_of(called):
                self.modules.add(module)
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value):
                self._bind(target, value)
            case ast.For(target, items) | ast.comprehension(target, items):
                for item in getattr(items, "elts", [ast.Constant(None)]):
                    self._bind(target, item)
            case ast.AugAssign(target):
                self._bind(target, ast.Constant(None))
            case ast.arg(name):
                self._bind(ast.Name(name), ast.Constant(None))
            case ast.arguments(first, others, _, named, named_defaults, _, defaults):
                last = [*first, *others, *named][::-1]
                for parameter, default in zip(last, [*defaults, *named_defaults][::-1], strict=False):
                    self._bind(ast.Name(parameter.arg), default or ast.Constant(None))
            case _:
                pass

    def _bind(self, target: ast.expr, value: ast.expr) -> None:
        if isinstance(target, ast.Tuple):
            parts = getattr(value, "elts", [])
            if isinstance(value, ast.Subscript) and _name_of(value.value) == "argv":
                parts = [ast.Constant(word) for word in self._arguments]
            for one, part in zip(
                target.elts, [*parts, *[ast.Constant(None)] * len(target.elts)], strict=False
            ):
                self._bind(one, part)
        elif name := _name_of(target):
            for key in {name, name.partition(_LOCAL)[0]}:  # a local may be passed on under its name
                self._bound.setdefault(key, []).append(value)

    def _bind_calls(self, nodes: list[ast.AST]) -> None:
        """Give parameters the arguments of calls, and the options of argparse those of the command line."""
        functions = {node.name: node.args.args for node in nodes if isinstance(node, ast.FunctionDef)}
        for kind in [node for node in nodes if isinstance(node, ast.ClassDef)]:
            for method in [node for node in kind.body if isinstance(node, ast.FunctionDef)]:
                is_static = "staticmethod" in map(_name_of, method.decorator_list)
                name = kind.name if method.name == "__init__" else method.name
                functions[name] = method.args.args[not is_static :]
        words = [part for word in self._arguments for part in word.split("=", word.startswith("-"))]
        pairs = list(itertools.pairwise(["", *words]))
        positional = iter([word for flag, word in pairs if "-" not in (flag[:1], word[:1])])
        for call in [node for node in nodes if isinstance(node, ast.Call)]:
            for parameter, value in zip(functions.get(_name_of(call.func), ()), call.args, strict=False):
                self._bind(ast.Name(parameter.arg), value)
            keywords = {one.arg: one.value for one in call.keywords if one.arg}
            for name, value in keywords.items() if _name_of(call.func) in functions else ():
                self._bind(ast.Name(name), value)
            flags = [str(one.value) for one in call.args if isinstance(one, ast.Constant)]
            if _name_of(call.func) == "add_argument" and flags:
                given = [word for flag, word in pairs if flag in flags]
                given += [] if flags[0].startswith("-") else itertools.islice(positional, 1)
                name = max(flags, key=len).lstrip("-").replace("-", "_")
                name = str(getattr(keywords.get("dest"), "value", name))
                defaults = [keywords["default"]] if "default" in keywords else []
                for value in [*map(ast.Constant, given)] or defaults:
                    self._bind(ast.Name(name), value)
                    self._trees[-1].body.append(ast.Assign([ast.Name(name)], value))

    def _visit(self, node: ast.AST, is_guarded: bool) -> None:
        """Note the paths below a node; `is_guarded` if it runs in a `try`, or after a look at the disk."""
        children = list(ast.iter_child_nodes(node))
        match node:
            case ast.Expr(ast.Constant()):  # a docstring
                return
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value):
                # What happens to a path shows where its variable is used.
                children = self._unknown_parts(value) if _name_of(target) in self._used else [value]
            case ast.Subscript(value, ast.Constant()) if _name_of(value) != "argv":  # a key
                children = [value]
            case ast.Call() if (rest := self._visit_call(node, is_guarded)) is not None:
                children = rest
            case ast.Name(name) if name in self._noted:
                return
            case ast.expr() if (values := self._evaluate(node)) != [_UNKNOWN]:
                self._noted.add(_name_of(node))
                self._note_texts(values)
                children = self._unknown_parts(node)
            case ast.If(test):
                is_guarded |= any([_name_of(one) in ("exists", "isdir", "is_dir") for one in ast.walk(test)])
            case ast.List([ast.Constant("rm" | "rmdir" | "mv"), *words]):
                self._remove([text for word in words for text in self._evaluate(word)])
            case ast.With(items):
                is_guarded |= any([re.search("suppress.*(Exists|OSError)", ast.dump(one)) for one in items])
            case ast.Try(_, handlers):
                is_guarded |= any([re.search("Exists|OSError", ast.dump(one)) for one in handlers])
            case _:
                pass
        for child in children:
            self._visit(child, is_guarded)

    def _note_texts(self, values: list[str]) -> None:
        """Note texts that may be paths or command lines."""
        tokens = [word for text in values if " " in text for word in _words_in(text)]
        self._read(values)
        self.read.update(_patterns(filter(_LIKE_PATH.search, tokens)))
        for names in _MKDIR.findall("\n".join(values)):
            self._make(names.split())
        for names in _REMOVE.findall("\n".join(values)):
            self._remove(names.split())

    def _unknown_parts(self, node: ast.AST) -> list[ast.AST]:
        """Return the parts of an expression that are no pieces of a path, and may mention other paths."""
        if isinstance(node, ast.expr) and self._evaluate(node) == [_UNKNOWN]:
            return [node]
        parts = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.Call):
            parts[:1] = ast.iter_child_nodes(node.func)
        return [inner for part in parts for inner in self._unknown_parts(part)]

    def _visit_call(self, call: ast.Call, is_guarded: bool) -> list[ast.AST] | None:
        """Note the path of a call that is known to do something special, and return what is left to visit."""
        name, operands = _name_of(call.func), _operands(call)
        keywords = {one.arg: one.value for one in call.keywords}
        if _NO_PATHS.fullmatch(name):
            return [part for one in operands for part in self._unknown_parts(one)]
        operands = operands or [keywords[key] for key in _PATH_KEYWORDS if key in keywords]
        is_of_data = name.startswith(("to_", "save")) or _READ_BY_SPARK.fullmatch(name)
        first, *rest = (
            call.args[name == "copytree" :] if is_of_data or name == "copytree" else operands
        ) or [ast.Constant("." if _LISTS.fullmatch(name) else None)]
        paths = self._evaluate(first)
        if _REMOVES.fullmatch(name):
            self._remove(paths, may_be_any=name == "rmtree")
        given = keywords.get("mode", rest[0] if rest and name == "open" else None)
        mode = given.value if isinstance(given, ast.Constant) and isinstance(given.value, str) else ""
        if name in ("mkdir", "makedirs", "copytree") or (name == "open" and "x" in mode.partition(":")[0]):
            if not (is_guarded or _may_exist(call)):
                self._make(paths)
            self.written.update(_patterns(paths))
        elif (name == "open" and "w" in mode) or (_WRITES.fullmatch(name) and "a" not in mode):
            self.written.update(_patterns(paths))
        elif _READ_BY_SPARK.fullmatch(name):
            self.streamed.update(_patterns([part for path in paths for part in path.split(",")]))
        elif _LISTS.fullmatch(name):
            self._read(paths, name != "walk" or operands == call.args)  # trees and mails are walked too
        elif name in ("glob", "iglob", "rglob"):
            base = [keywords["root_dir"]] if "root_dir" in keywords else []
            parts = [*base, first, *[ast.Constant("**")] * (name == "rglob"), *rest]
            self._read(self._combine(posixpath.join, parts), True)
            return [inner for part in parts for inner in self._unknown_parts(part)]
        else:
            if call.args and (name in ("system", "popen", "getoutput") or "shell" in keywords):
                self.add_shell("\n".join(self._evaluate(call.args[0])))
            return None
        return [*self._unknown_parts(first), *[one for one in operands if one is not first], *call.keywords]

    def _read(self, paths: list[str], are_paths: bool = False) -> None:
        self.read.update(_patterns(paths, are_paths))
        if all([path == _UNKNOWN or path.startswith(f"{_UNKNOWN}/") for path in paths]):
            self.adrift.update(_patterns(paths) or ["*"] * are_paths)

    def _make(self, paths: list[str]) -> None:
        made = _patterns([path for path in paths if _UNKNOWN not in path])
        self.made.update(made - _within(made, self._removed))
        self.makes_unknown |= _UNKNOWN in paths

    def _remove(self, paths: list[str], may_be_any: bool = False) -> None:
        """Note what is removed: work that clears a folder before it makes it has to find the old one."""
        new = ({"*"} if may_be_any and paths == [_UNKNOWN] else _patterns(paths)) - self._removed
        self._removed |= new
        self.made.difference_update(_within(self.made, new))

    def _evaluate(self, node: ast.expr) -> list[str]:
        """Return the texts that an expression may have."""
        if self._steps > _STEPS_MAX and not isinstance(node, ast.Constant):
            return [_UNKNOWN]
        values = self._texts(node)
        self._steps += len(values) + sum(map(len, values)) // 64
        return list(
            dict.fromkeys([_UNKNOWN if _UNKNOWN in one and not one.strip("\0/") else one for one in values])
        )

    def _texts(self, node: ast.expr) -> list[str]:
        match node:
            case ast.Constant(str(text)) if len(text) < _LENGTH_MAX:
                values = [text]
            case ast.JoinedStr(parts):
                values = self._combine(lambda *texts: "".join(texts), parts)
            case ast.FormattedValue(value, -1, None):
                values = self._evaluate(value)
            case ast.BinOp(left, ast.Add() | ast.Div() as sign, right):
                values = self._combine(
                    str.__add__ if isinstance(sign, ast.Add) else posixpath.join, [left, right]
                )
            case ast.BinOp(left, ast.Mod(), right):
                values = self._combine(_formatted, [left, *getattr(right, "elts", [right])])
            case ast.IfExp(_, one, other) | ast.BoolOp(_, [one, other]):
                values = [*self._evaluate(one), *self._evaluate(other)]
            case ast.Subscript(value, ast.Constant(int(index))):
                values = self._item(value, index)
            case ast.Subscript(value, ast.UnaryOp(ast.USub(), ast.Constant(int(index)))):
                values = self._item(value, len(self._arguments) + 1 - index)
            case ast.Attribute(value, "parent"):
                values = self._combine(_parent, [value])
            case ast.Name(name) | ast.Attribute(_, name):
                values = self._variable(name)
            case ast.Call():
                values = self._result(node)
            case _:
                values = [_UNKNOWN]
        return values

    def _variable(self, name: str) -> list[str]:
        if name not in self._values:
            self._values[name] = [_UNKNOWN]  # it may be defined by itself
            values = [text for value in self._bound.get(name, ()) for text in self._evaluate(value)]
            self._values[name] = list(dict.fromkeys(values)) or [_UNKNOWN]
        return self._values[name]

    def _item(self, sequence: ast.expr, index: int) -> list[str]:
        if _name_of(sequence) == "argv" and 0 < index <= len(self._arguments):
            return [self._arguments[index - 1]]
        if index == 0 and self._script and (name := ast.unparse(sequence)) in ("sys.argv", "sys.path"):
            return [self._script if name == "sys.argv" else _parent(self._script)]
        if isinstance(sequence, ast.Attribute) and sequence.attr == "parents":
            return self._combine(lambda path: _parent(path + "/.." * min(index, 99)), [sequence.value])
        return [_UNKNOWN]

    def _result(self, call: ast.Call) -> list[str]:
        name, operands = _name_of(call.func), _operands(call)
        if name in ("cwd", "getcwd", "home"):
            return ["~" if name == "home" else "."]
        is_of_text = name == "join" and len(operands) > len(call.args)
        if (_JOINS.fullmatch(name) and not is_of_text) or (_SAME.fullmatch(name) and len(operands) == 1):
            return self._combine(posixpath.join, operands or [ast.Constant(".")])
        if name == "format" and operands:
            names = [f"{{{one.arg}}}" for one in call.keywords]
            values = [*operands, *[one.value for one in call.keywords]]
            return self._combine(functools.partial(_formatted, names=names), values)
        function = _PATH_FUNCTIONS.get((name, len(operands)))
        return self._combine(function, operands) if function else [_UNKNOWN]

    def _combine(self, function: Callable[..., str], parts: Sequence[ast.expr]) -> list[str]:
        choices, count = [], 1
        for values in map(self._evaluate, parts):
            choices.append(values if count * len(values) <= _VALUES_MAX else [_UNKNOWN])
            count *= len(choices[-1])
        return [function(*texts)[:_LENGTH_MAX] for texts in itertools.product(*choices)]


def _words_in(line: str) -> list[str]:
    """Return the words of a shell's line, without their quotes."""
    return ["".join(forms) for _, *forms in _TOKEN.findall(line)]


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""


def _within(paths: set[str], patterns: set[str]) -> set[str]:
    return {one for pattern in patterns for one in paths if fnmatch.fnmatch(f"{one}/", f"{pattern}/*")}


def _rename_locals(function: ast.AST, suffix: str) -> None:
    """Give the variables that only a function assigns names of their own."""
    nodes = list(ast.walk(function))
    names = [one for one in nodes if isinstance(one, ast.Name) and _LOCAL not in one.id]
    shared = {"argv", *[one.arg for one in nodes if isinstance(one, ast.arg)]}
    shared.update(*[one.names for one in nodes if isinstance(one, ast.Global)])
    own = {one.id for one in names if isinstance(one.ctx, ast.Store)} - shared
    for one in names:
        one.id += suffix * (one.id in own)


def _may_exist(call: ast.Call) -> bool:
    """Return whether a call that makes a folder may have been told to accept an existing one."""
    flags = [one.value for one in call.keywords if one.arg in (*_MAY_EXIST, None)]
    flags += call.args[2:3] if _name_of(call.func) in ("mkdir", "makedirs") else []
    return any([not isinstance(one, ast.Constant) or one.value for one in flags])


def _operands(call: ast.Call) -> list[ast.expr]:
    """Return the arguments of a call, after the object of a method."""
    match call.func:
        case ast.Attribute(owner, name) if _name_of(owner) not in _MODULES:
            is_os_path = _name_of(owner) == "path" and (name.endswith("path") or name in _OF_OS_PATH)
            return call.args if is_os_path and call.args and name != "joinpath" else [owner, *call.args]
    return call.args


def _parent(path: str) -> str:
    return _UNKNOWN if path.startswith(_UNKNOWN) else posixpath.normpath(posixpath.join(path, ".."))


def _formatted(template: str, *values: str, names: Sequence[str] = ()) -> str:
    """Fill in the fields; the last values belong to those with `names`."""
    rest, named = iter(values), dict(zip(reversed(names), reversed(values), strict=False))

    def fill(field: re.Match[str]) -> str:
        if field[0] in named:
            return named[field[0]]
        value = next(rest, _UNKNOWN)
        return value if field[0] in ("{}", "%s") else _UNKNOWN

    return _FIELD.sub(fill, template)


def _patterns(texts: Iterable[str], are_paths: bool = False) -> set[str]:
    """Return texts as normalized patterns. Most are no paths, so "." or "*s" counts only in `are_paths`."""
    found = set()
    for given in texts:
        # An unknown folder at the start is the current one, or is mentioned elsewhere.
        text = re.sub(r"^(\0+/|sqlite:///|file://)+", "", given.replace(os.sep, "/"))
        pattern = posixpath.normpath(re.sub(r"\**\0[\0*]*", "*", text))
        is_telling = _LIKE_PATH.search(pattern) if re.search(r"[*?[]", pattern) else re.search(r"\w", pattern)
        if "\n" not in text and (is_telling or (are_paths and text and not given.startswith(_UNKNOWN))):
            found.add(pattern)
    return found


_PATH_FUNCTIONS: Final[dict[tuple[str, int], Callable[..., str]]] = {
    ("dirname", 1): _parent,
    ("with_name", 2): lambda path, name: posixpath.join(_parent(path), name),
    ("with_suffix", 2): lambda path, suffix: posixpath.splitext(path)[0] + suffix,
}
