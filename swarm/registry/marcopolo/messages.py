"""MarcoPolo's datagrams: one JSON object of at most 4096 bytes, questions and answers.

Questions::

    {"Command": "Marco"}                              also "Discover"
    {"Command": "Request-For", "Params": "service"}   also "Request-for"
    {"Command": "Services"}

Answers, unicast to where the question came from; to an unknown service there is none::

    {"Command": "Polo", "Params": {…}}
    {"Command": "OK", "Params": {…}}
    {"Command": "OK", "Params": ["a", "b"], "Services": ["a", "b"]}

The original's two sides disagreed on the key of the last one; so both are there, and either is read.

The original's programs read only 4096 bytes, so we send no more: an answer that had to be cut has the key
``Error``, which says what is missing. Their own answers may be longer, with any JSON value as parameters.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final, NamedTuple

from swarm.core.errors import DecodeError
from swarm.registry.records import BadService, Params, check_name

SIZE_MAX: Final = 4096
"""Bytes of a question, and of an answer of ours."""
ANSWER_SIZE_MAX: Final = 65_535
MARCO: Final = "Marco"
REQUEST_FOR: Final = "Request-For"
SERVICES: Final = "Services"
POLO: Final = "Polo"
OK: Final = "OK"
_SPELLINGS: Final = {
    "Marco": MARCO,
    "Discover": MARCO,
    "Request-For": REQUEST_FOR,
    "Request-for": REQUEST_FOR,
    "Services": SERVICES,
}


class Question(NamedTuple):
    """Something that was asked.

    Attributes:
        command: MARCO, REQUEST_FOR or SERVICES.
        service: the name asked for by REQUEST_FOR, else "".
    """

    command: str
    service: str = ""


class Answer(NamedTuple):
    """Something that was answered.

    Attributes:
        command: POLO or OK.
        params: of the node or the service, any JSON value.
        services: names, for an answer to SERVICES.
        error: what the sender had to leave out, "" for nothing.
    """

    command: str
    params: object
    services: tuple[str, ...] = ()
    error: str = ""


def object_untrusted(datagram: bytes, size_max: int = SIZE_MAX) -> dict[str, object]:
    """Return the JSON object in a datagram.

    Raises:
        DecodeError: there is none.
    """
    if len(datagram) > size_max:
        raise DecodeError(f"a datagram of {len(datagram)} bytes")
    try:
        value = json.loads(datagram.decode("utf-8"))
    except (ValueError, RecursionError) as error:
        raise DecodeError(f"no JSON: {error}") from None
    if not isinstance(value, dict):
        raise DecodeError("no JSON object")
    return value


def question_untrusted(datagram: bytes) -> Question | None:
    """Return the question in a datagram, None when it holds a message that is no question.

    Raises:
        DecodeError: it holds no message at all, or a question that cannot be.
    """
    value = object_untrusted(datagram)
    spelled = value.get("Command")
    command = _SPELLINGS.get(spelled) if isinstance(spelled, str) else None
    if command is None:
        return None
    if command != REQUEST_FOR:
        return Question(command)
    try:
        return Question(command, check_name(value.get("Params")))
    except BadService as error:
        raise DecodeError(str(error)) from None


def answer_untrusted(datagram: bytes) -> Answer | None:
    """Return the answer in a datagram, None when it holds a message that is no answer.

    Raises:
        DecodeError: it holds no message at all.
    """
    value = object_untrusted(datagram, ANSWER_SIZE_MAX)
    command = value.get("Command")
    if not isinstance(command, str) or command not in (POLO, OK):
        return None
    params, services = value.get("Params", {}), value.get("Services")
    listed = services if isinstance(services, list) else params if isinstance(params, list) else []
    names = [name for name in listed if isinstance(name, str) and name.isprintable()]
    return Answer(command, params, tuple(names), str(value.get("Error", "")))


def pack_question(question: Question) -> bytes:
    """Return the datagram of a question."""
    value: dict[str, object] = {"Command": question.command}
    if question.command == REQUEST_FOR:
        value["Params"] = question.service
    return _pack(value)


def pack_params(command: str, params: Params, on_cut: Callable[[str], object] = str) -> bytes:
    """Return an answer with parameters; if they are too long, one with an error, which `on_cut` gets too."""
    packed = _pack({"Command": command, "Params": params})
    if len(packed) <= SIZE_MAX:
        return packed
    error = f"the parameters are left out: they take {len(packed)} bytes, and an answer has {SIZE_MAX}"
    on_cut(error)
    return _pack({"Command": command, "Params": {}, "Error": error})


def pack_services(names: list[str], on_cut: Callable[[str], object] = str) -> bytes:
    """Return an answer with the names of services; if not all fit, with an error, which `on_cut` gets too."""
    count, error = len(names), ""
    packed = _pack({"Command": OK, "Params": names, "Services": names})
    while len(packed) > SIZE_MAX:
        count = min(count - 1, count * SIZE_MAX // len(packed))
        error = f"only {count} of {len(names)} services fit into an answer of {SIZE_MAX} bytes"
        packed = _pack({"Command": OK, "Params": names[:count], "Services": names[:count], "Error": error})
    if error:
        on_cut(error)
    return packed


def _pack(value: dict[str, object]) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "replace")
