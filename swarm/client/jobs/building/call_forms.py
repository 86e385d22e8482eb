"""Checks each kind of call in a graph once.

Most nodes of a large graph differ from an earlier one only in their names, their predecessors, and in numbers
or short texts among their arguments. Such a node has the earlier one's *form*: its function, options and
environment are pickled and checked already. A form is used only if it gives that earlier task again.
"""

from __future__ import annotations

import marshal
from collections.abc import Hashable
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.jobs.building.edge_arguments import Parameters, parameters_of
from swarm.client.jobs.building.models import Model
from swarm.client.jobs.futures import Future
from swarm.client.specs.parts import Arguments
from swarm.client.specs.tasks import Call, ResultOf
from swarm.serialization.serialize import dump_call, dump_plain_call

if TYPE_CHECKING:
    from swarm.client.jobs.building.builder import JobBuilder
    from swarm.client.jobs.graph_import import GraphTask

KINDS_MAX: Final = 1000
PAYLOADS_MAX: Final = 10_000
TEXT_MAX: Final = 200
_NUMBERS: Final = frozenset([int, float, bool, type(None)])
_CONSTANTS_BYTES_MAX: Final = 4096
_LEARNED_FROM: Final = range(3, 12)
"""Which nodes of a kind may become its model: a form costs as much as two nodes."""


class _Form(NamedTuple):
    """A model, and how the results of a node's predecessors follow its constant arguments.

    Attributes:
        order: for each of those results, the position of its edge.
        positional, named: what stands for them while the arguments are pickled.
        reserved: a predecessor with such a name would go to the parameter of that name.
        payloads: by the constant arguments.
    """

    model: Model
    order: list[int]
    positional: tuple[ResultOf, ...]
    named: dict[str, ResultOf]
    reserved: frozenset[str]
    payloads: dict[bytes, bytes]

    def payload_of(self, args: tuple[Any, ...], kwargs: dict[str, Any], packed: bytes) -> bytes:
        """Return the pickled arguments of a call; `packed` tells its constants from all others."""
        if not self.order:
            return dump_plain_call(args, kwargs) or b""
        if packed not in self.payloads:
            if len(self.payloads) >= PAYLOADS_MAX:
                self.payloads.clear()
            self.payloads[packed] = dump_call((*args, *self.positional), kwargs | self.named, self._place_of)[
                0
            ]
        return self.payloads[packed]

    def _place_of(self, result: object) -> int:
        results = [*self.positional, *self.named.values()]
        return next(place for place, known in enumerate(results) if known is result)


@final
class CallForms:
    """The forms of one graph."""

    def __init__(self, builder: JobBuilder) -> None:
        self._builder: Final = builder
        self._forms: Final[dict[Hashable, _Form]] = {}
        self._counts: Final[dict[Hashable, int]] = {}  # of the nodes of each kind that had no form
        self._environment = b""

    def add(self, task: GraphTask) -> Future[Any] | None:
        """Add a node if its form is known, and return its future; else None."""
        form = self._forms.get(_kind_of(task)) if self._forms else None
        arguments = None if form is None else self._arguments_of(form, task)
        if form is None or arguments is None:
            return None
        return self._builder.add_like(form.model, task.name(), arguments)

    def _arguments_of(self, form: _Form, task: GraphTask) -> Arguments | None:
        work = task.attributes["task"]
        args, kwargs = (work.args, work.kwargs) if isinstance(work, Call) else ((), {})
        constants = (*args, *kwargs.values())
        if not (_NUMBERS.issuperset(map(type, constants)) or all(map(_is_constant, constants))):
            return None
        if len(packed := marshal.dumps(constants, 2)) > _CONSTANTS_BYTES_MAX:
            return None
        graph, with_outputs = self._builder.graph, self._builder.names.outputs
        sources: list[int] = []
        for position in form.order:
            node = task.edges[position].source
            source = graph.nodes.get(node)
            if source is None or source in with_outputs or node in graph.fan_outs or node in form.reserved:
                return None
            sources.append(source)
        return Arguments(form.payload_of(args, kwargs, packed), args, kwargs, sources)

    def learn(self, task: GraphTask, built: object, future: Future[Any]) -> None:
        """Take a node that has just been added without a form, and the call that was made of it."""
        environment = self._builder.last_environment
        if environment != self._environment:  # it has found packages that the results of tasks may need
            self._environment = environment
            self._forms.clear()
        kind = _kind_of(task)
        if kind is None or not isinstance(built, Call):
            return
        if kind in self._forms or (kind not in self._counts and len(self._counts) >= KINDS_MAX):
            return
        self._counts[kind] = self._counts.get(kind, 0) + 1
        if self._counts[kind] in _LEARNED_FROM and (form := self._form_of(task, built, future)):
            self._forms[kind] = form

    def _form_of(self, task: GraphTask, built: Call, future: Future[Any]) -> _Form | None:
        positional = tuple([one for one in built.args if type(one) is ResultOf])
        named = {name: one for name, one in built.kwargs.items() if type(one) is ResultOf}
        results = [*positional, *named.values()]
        nodes = [edge.source for edge in task.edges]
        if len(results) != len(nodes) or not all([one.node in nodes and not one.output for one in results]):
            return None
        model = self._builder.model_of(future.index, len(results), tuple(named))
        if model is None:
            return None
        order = [nodes.index(result.node) for result in results]
        form = _Form(model, order, positional, named, _reserved(parameters_of(built.function)), {})
        arguments = self._arguments_of(form, task)
        return form if arguments is not None and model.gives_itself(arguments) else None


def _kind_of(task: GraphTask) -> Hashable:
    """Return what is equal for the nodes of one form; None for a node that can have none."""
    work = task.attributes.get("task")
    if len(task.attributes) != 1 or work is None:
        return None
    edges = tuple([edge[1:] for edge in task.edges])
    if not isinstance(work, Call):
        return id(work), edges
    if work.outputs or work.future is not None:
        return None
    return (
        id(work.function),
        id(work.options) if work.chosen else 0,
        len(work.args),
        tuple(work.kwargs),
        edges,
    )


def _is_constant(value: object) -> bool:
    return type(value) in _NUMBERS or (type(value) is str and len(value) <= TEXT_MAX and value.isascii())


def _reserved(parameters: Parameters) -> frozenset[str]:
    return frozenset([*parameters.positional, *parameters.keywords])
