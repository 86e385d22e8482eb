"""Code of users, loaded from files: ``"file.py:Name"``."""

from __future__ import annotations

import importlib.util
import math
import sys
import traceback
from hashlib import blake2b
from pathlib import Path
from typing import SupportsFloat

from swarm.core.errors import ConfigError, SwarmError


class UserCodeError(SwarmError):
    """A user's protocol or metric failed. The message has the seed, and the traceback if there is one."""


def traceback_text(error: BaseException) -> str:
    """Return the traceback of a user's exception, without the frame that caught it."""
    below = error.__traceback__ and error.__traceback__.tb_next
    return "".join(traceback.format_exception(type(error), error, below)).rstrip()


def checked_number(value: object, what: str) -> float:
    """Return a number of Python or NumPy as a float; raises UserCodeError for anything else."""
    if isinstance(value, SupportsFloat) and not hasattr(value, "__len__") and math.isfinite(value):
        return float(value)
    raise UserCodeError(f"{what} is {value!r:.60}, it must be a finite number, or None for no value")


def told(error: BaseException) -> str:
    """Return what an exception of a user's code says, with the deepest line of the file that was called."""
    words = " ".join(str(error).split())
    text = f"{type(error).__name__}: {words}" if words else type(error).__name__
    frames = traceback.extract_tb(error.__traceback__)[1:]
    own = [frame for frame in frames if frame.filename == frames[0].filename]
    return f"{text} ({own[-1].filename}, line {own[-1].lineno})" if own else text


def load_name(text: str, folder: str | Path = ".") -> object:
    """Return what a file defines under a name; the file is executed anew.

    Args:
        text: ``"file.py:Name"``.
        folder: that a relative file is looked for in.

    Raises:
        ConfigError: the text is not of that form, the file does not exist or fails, or has no such name.
    """
    path_text, colon, name = text.rpartition(":")
    if not colon or not path_text.endswith(".py"):
        raise ConfigError(f"{text!r} is not of the form 'file.py:Name'")
    path = Path(folder) / path_text
    if not path.is_file():
        raise ConfigError(f"{text!r}: the file {path} does not exist")
    module_name = f"swarm_user_{blake2b(str(path.resolve()).encode(), digest_size=8).hexdigest()}"
    specification = importlib.util.spec_from_file_location(module_name, path)
    assert specification is not None, "a file that ends with .py has a loader"
    module = importlib.util.module_from_spec(specification)
    # Dataclasses and pickles look their module up by its name.
    sys.modules[module_name] = module
    try:
        # Cached bytecode would miss an edit of equal length within the same second.
        exec(compile(path.read_bytes(), path, "exec", dont_inherit=True), vars(module))  # noqa: S102
    except (Exception, SystemExit) as error:
        del sys.modules[module_name]
        raise ConfigError(f"{path} cannot be loaded: {told(error)}") from error
    if not hasattr(module, name):
        raise ConfigError(f"{path} has no class or function {name!r}")
    found: object = getattr(module, name)
    return found
