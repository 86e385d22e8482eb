"""Makes a graph of an expression: a task, or a list of tasks, with other tasks among their arguments.

A node is named after its call, as in ``fit(load('a.csv'))``. So the call keeps its name, and with that its
earlier results, in whatever expression it stands and however its function is edited.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.jobs.building.nested_tasks import arguments_of
from swarm.client.jobs.futures import Future
from swarm.client.specs.signatures import password_position
from swarm.client.specs.tasks import Call, OutputOf, Program
from swarm.formats.secrets import looks_secret
from swarm.serialization.serialize import Reference, function_name, stable_digest
from swarm.wire.facts import digest_of

if TYPE_CHECKING:
    import networkx

ALIASES: Final = "swarm_aliases"
"""The attribute of such a graph that has the nodes for each task, and for the name of each function."""
_NAME_SIZE_MAX: Final = 72
_DIGEST_BYTES: Final = 6
_SHOWN: Final = (int, float, bool, str, type(None))

Work = Call | Program


class _Argument(NamedTuple):
    """Its `text` stands for all of it but the references."""

    text: str
    references: list[Reference]


def roots_of(source: object) -> Sequence[Work]:
    """Return the outermost tasks of an expression, none for anything else."""
    items: Sequence[Any] = source if isinstance(source, list | tuple) else [source]
    return items if all([isinstance(item, Work) for item in items]) else []


def graph_of_calls(roots: Sequence[Work], takes_futures: bool) -> networkx.DiGraph[Any]:
    """Return the graph of some tasks. If it `takes_futures`, a submitted task stands for its future."""
    import networkx

    graph: networkx.DiGraph[Any] = networkx.DiGraph(name=roots[0].name)
    aliases = graph.graph[ALIASES] = defaultdict[Hashable, list[str]](list)
    arguments: dict[Work, list[_Argument]] = {}
    known: dict[int, _Argument] = {}  # by `id`: many calls may share a large value
    counts = Counter[str]()

    def source_of(reference: Reference) -> object:
        source = reference.work if isinstance(reference, OutputOf) else reference
        return source.future if takes_futures and isinstance(source, Work) and source.future else source

    def name_of(reference: Reference) -> str:
        if isinstance(source := source_of(reference), Future):
            source.exception()  # the graph has to see the files that its task writes
            return source.task_name()
        return "".join(aliases.get(source, ()))

    stack = list(reversed(roots))  # a chain may be too long for recursion
    while stack:
        work = stack[-1]
        is_new = work not in arguments
        if is_new:
            arguments[work] = _arguments(work, known)
        sources = [source_of(reference) for found in arguments[work] for reference in found.references]
        inner = [source for source in sources if isinstance(source, Work)]
        if is_new:
            stack += [source for source in reversed(inner) if source not in arguments]
        elif stack.pop() not in aliases:
            texts = [found.text + " ".join(map(name_of, found.references)) for found in arguments[work]]
            name = _shortened(f"{work.name}({', '.join(texts)})")
            counts[name] += 1  # equal calls may draw random numbers
            node = name if counts[name] == 1 else f"{name} #{counts[name]}"
            graph.add_node(node, task=work)
            needs = [need for source in inner for need in aliases.get(source, ())]
            graph.add_edges_from([(need, node) for need in needs], order_only=True)
            aliases[work].append(node)
            aliases[work.name].append(node)
    return graph


def _arguments(work: Work, known: dict[int, _Argument]) -> list[_Argument]:
    if isinstance(work, Program):
        return [_argument(arguments_of(work))]
    shown = work.args[: password_position(work.function)]
    known.update({id(value): _argument(value) for value in shown if id(value) not in known})
    found = [known[id(value)] for value in shown]
    if work.kwargs or len(shown) < len(work.args):
        found.append(_argument([work.args[len(shown) :], sorted(work.kwargs.items())]))
    return found


def _argument(value: object) -> _Argument:
    if isinstance(value, Work | Future):
        return _Argument("", [value])
    if type(value) in _SHOWN and len(text := repr(value)) < _NAME_SIZE_MAX and not looks_secret("", text):
        return _Argument(text, [])
    references: list[Reference] = []

    def note(reference: Reference) -> int:
        references.append(reference)
        return 0

    digest = stable_digest(value, note)[:_DIGEST_BYTES].hex()
    text = function_name(value) if callable(value) and hasattr(value, "__name__") else digest
    return _Argument(f"{text} " if references else text, references)


def _shortened(name: str) -> str:
    if len(name) <= _NAME_SIZE_MAX:
        return name
    return f"{name.partition('(')[0]}({digest_of(name.encode())[:_DIGEST_BYTES].hex()})"
