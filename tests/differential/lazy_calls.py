"""How a script of `scripts` gives its tasks to the mesh as an expression of `swarm.remote` calls.

Each text defines `on_mesh`. All are graphs, so they meet the same edits and faults as the others.
"""

_EXPRESSION = """def expression():
    calls = {}
    for i, needs in NEEDS.items():
        function, *arguments = task_of(i)
        calls[i] = swarm.remote(function)(*arguments, *[calls[need] for need in needs])
    return calls, swarm.remote(total)(*[calls[i] for i in LAST])

def on_mesh(mesh):
    calls, root = expression()
    """

AS_GRAPH = _EXPRESSION + "return mesh.run_graph(root).result()"
AS_TARGETS = (
    _EXPRESSION
    + """run = mesh.run_graph(root, targets=[calls[i] for i in LAST])
    return total(*[run.result(calls[i]) for i in LAST])"""
)
AS_FUTURE = _EXPRESSION + "return mesh.options(reuse=True).submit(root).result()"

PLAIN = {"lazy": AS_GRAPH, "lazy-targets": AS_TARGETS, "lazy-future": AS_FUTURE}
WITH_FILES = {"lazy-files": AS_GRAPH, "lazy-future-files": AS_FUTURE}
