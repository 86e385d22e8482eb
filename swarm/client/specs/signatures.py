"""Whether the arguments of a call fit its function: found out here, before anything is sent."""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable, Mapping, Sequence
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from swarm.formats.secrets import is_password


def check_call(
    function: Callable[..., Any],
    args: Sequence[object],
    kwargs: Mapping[str, object],
    is_whole: bool = True,
) -> None:
    """Raise the error that calling a Python function with these arguments would raise.

    Classes and functions written in C are left to the node that runs them: not all tell what they take.

    Args:
        function, args, kwargs: the call.
        is_whole: False when other arguments may still come, so that none is missing yet.

    Raises:
        TypeError: an argument is missing or too many; the message names the function and the argument.
    """
    called, given = function, len(args)
    if isinstance(called, MethodType):
        called, given = called.__func__, given + 1
    if not isinstance(called, FunctionType) or _takes(called, given, kwargs):
        return
    if not (is_whole or kwargs or called.__dict__) and given <= called.__code__.co_argcount:
        return
    check_signature(function, inspect.signature(function, follow_wrapped=False), args, kwargs, is_whole)


def open_parameters(function: Callable[..., Any], given: int) -> set[str]:
    """Return the keywords that a function declares by name and that `given` positional arguments leave open.

    A decorated function declares what its wrapper does, and what the function inside does.
    """
    if type(function) is FunctionType and not function.__dict__:  # the usual case, at a hundredth of the cost
        code = function.__code__
        first = min(max(given, code.co_posonlyargcount), code.co_argcount)
        return set(code.co_varnames[first : code.co_argcount + code.co_kwonlyargcount])
    if type(function) is BuiltinFunctionType and isinstance(function.__self__, ModuleType):
        return _builtin_parameters(function, given)
    return _open_parameters(function, given)


@functools.lru_cache(maxsize=256)
def _builtin_parameters(function: Callable[..., Any], given: int) -> set[str]:
    return _open_parameters(function, given)  # which parses a text, for a millisecond


def _open_parameters(function: Callable[..., Any], given: int) -> set[str]:
    names: set[str] = set()
    for is_inside in (False, True):
        try:
            parameters = inspect.signature(function, follow_wrapped=is_inside).parameters.values()
        except (ValueError, TypeError):  # some functions of C do not tell theirs
            continue
        for position, parameter in enumerate(parameters):
            is_open = parameter.kind is parameter.POSITIONAL_OR_KEYWORD and position >= given
            if is_open or parameter.kind is parameter.KEYWORD_ONLY:
                names.add(parameter.name)
        if not any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters):
            break  # it passes on no others
    return names


def takes_any_keyword(function: Callable[..., Any]) -> bool:
    """Return whether a function has ``**kwargs``, or does not tell."""
    try:
        return inspect.getfullargspec(inspect.unwrap(function)).varkw is not None
    except TypeError:
        return True


def with_named_passwords(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return the arguments of a checked call, with a password as a keyword, so that listings can hide it."""
    first = password_position(function)
    if first >= len(args):
        return args, kwargs
    return args[:first], dict(zip(function.__code__.co_varnames[first:], args[first:], strict=False)) | kwargs


def password_position(function: object) -> int:
    """Return the place of a function's first parameter that is named like a password, else a huge number."""
    return _password_position(function.__code__) if type(function) is FunctionType else sys.maxsize


@functools.lru_cache(maxsize=256)
def _password_position(code: CodeType) -> int:
    places = range(code.co_posonlyargcount, 0 if code.co_flags & inspect.CO_VARARGS else code.co_argcount)
    return next((place for place in places if is_password(code.co_varnames[place])), sys.maxsize)


def check_signature(
    function: object,
    signature: inspect.Signature,
    args: Sequence[object],
    kwargs: Mapping[str, object],
    is_whole: bool = True,
) -> None:
    """Do what :func:`check_call` does, with a signature that is known."""
    try:
        (signature.bind if is_whole else signature.bind_partial)(*args, **kwargs)
    except TypeError as error:
        name = getattr(function, "__name__", type(function).__name__)
        raise TypeError(f"{name}(): {error}") from None


def _takes(function: FunctionType, given: int, kwargs: Mapping[str, object]) -> bool:
    """Return whether a function surely takes so many arguments by position, and these; that costs little."""
    code = function.__code__
    if kwargs:
        if function.__dict__ or not code.co_posonlyargcount <= given <= code.co_argcount:
            return False
        first_default = code.co_argcount - len(function.__defaults__ or ())
        names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
        keyword_only = set(names[code.co_argcount :]).difference(function.__kwdefaults__ or ())
        return keyword_only.union(names[given:first_default]) <= kwargs.keys() <= set(names[given:])
    if code.co_kwonlyargcount > len(function.__kwdefaults__ or ()):
        return False
    if given > code.co_argcount:
        return bool(code.co_flags & inspect.CO_VARARGS)
    return given >= code.co_argcount - len(function.__defaults__ or ())
