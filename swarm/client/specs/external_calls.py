"""Calls of own executors, written in any language: by name where nodes have them, or brought by the job."""

from __future__ import annotations

from typing import Any, Final, final

from swarm.client.specs.options import check_option_names, tags_of
from swarm.client.specs.sendable import checked_text
from swarm.client.specs.tasks import Program, refuse_slices, split_options
from swarm.core.errors import ConfigError
from swarm.serialization.serialize import Reference


@final
class OwnExecutor:
    """An executor in another language; made by :func:`executor`."""

    def __init__(self, which: str | Reference, options: dict[str, Any]) -> None:
        self._which: Final = which
        self._options: Final = options

    def call(self, method: str, /, *args: str | bytes | Reference, **options: Any) -> Program:
        """Return a call of one of its methods, to be submitted, or to be an argument of another task.

        Args:
            method: which.
            args: text, bytes, and futures or tasks whose result is one of both, a file or a directory.
            options: as for :func:`swarm.task`; with ``outputs=N`` it returns that many.

        Raises:
            ConfigError: names the faulty argument or option.
        """
        for value in args:
            _check_kind(
                value, (str, bytes, Reference), f"an argument of {method!r} is text, bytes or a future"
            )
        chosen = {**self._options, **options}
        if isinstance(self._which, str):
            chosen["tags"] = (*tags_of(chosen.get("tags", ())), f"executor={self._which}")
        refuse_slices(chosen)
        outputs, name, checked = split_options(chosen)
        names = {label: label for label in outputs or ("0",)}
        words = [checked_text(method, "the method"), *args]
        return Program(
            words, {}, names, None, {}, False, False, checked, name or method, (), self._which, (), chosen
        )


def executor(which: str | Reference, **options: Any) -> OwnExecutor:
    """Return an executor in another language, whose methods are then called as tasks.

    ::

        images = swarm.executor("images")
        small = mesh.submit(images.call("shrink", photo)).result()

    Args:
        which: the name under which nodes have it in their swarm.toml: tasks go to those. Or a reference to
            its program, which then travels with the job: a future of ``mesh.put(bytes)``, or of a compiler.
        options: of all its calls, as for :func:`swarm.task`.

    Raises:
        ConfigError: it is neither, or an option is unknown.
    """
    _check_kind(
        which or None, (str, Reference), "an executor is a name in swarm.toml, or a future of its program"
    )
    check_option_names(options)
    return OwnExecutor(which, options)


def _check_kind(value: object, kinds: tuple[type, ...], what: str) -> None:
    if not isinstance(value, kinds):
        raise ConfigError(f"{what}, not {value!r}")
