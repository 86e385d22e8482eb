"""Rules for inheritance between compiled and interpreted modules, which the pure build does not enforce."""

import ast

from tests.tidy_rules import statements

_OPEN = ("allow_interpreted_subclasses=True", "native_class=False")


def check_inheritance(modules, compiled):
    """Complain about classes that would fail, or silently differ, in the compiled build.

    Args:
        modules: the text of each module, by its dotted name.
        compiled: the names of those that are compiled.
    """
    classes, aliases = _definitions(modules)

    def resolve(module, base):
        first, dot, rest = ast.unparse(base).partition("[")[0].partition(".")
        name = aliases.get(f"{module}.{first}", f"{module}.{first}") + dot + rest
        while name not in known and aliases.get(name, name) != name:
            name = aliases[name]
        return name

    known = {f"{module}.{node.name}": node for module, node in classes}
    complaints = []
    for module, node in classes:
        for base in [name for one in node.bases if (name := resolve(module, one)) in known]:
            place, home = f"{module}.{node.name}", base.rpartition(".")[0]
            if module in compiled and home not in compiled and not base.endswith("Error"):
                complaints.append(f"{place} is compiled, and its base {base} is not: compile both or neither")
            elif module not in compiled and home in compiled:
                if not any(mark in ast.unparse(one) for one in known[base].decorator_list for mark in _OPEN):
                    cure = f"compile both, or give the base @mypyc_attr({_OPEN[0]})"
                    complaints.append(f"{place} is interpreted, and its base {base} is compiled: {cure}")
                elif hidden := _defaults(node) & _defaults(known[base]):
                    complaints.append(f"{place} overrides {min(hidden)}, which must be a ClassVar in {base}")
    return complaints


def _definitions(modules):
    """Return all classes as (module, node), and what each imported name stands for."""
    classes, aliases = [], {}
    for module, text in modules.items():
        for node in statements(ast.parse(text)):
            if isinstance(node, ast.ClassDef):
                classes.append((module, node))
            elif isinstance(node, ast.ImportFrom):
                aliases |= {
                    f"{module}.{one.asname or one.name}": f"{node.module}.{one.name}" for one in node.names
                }
            elif isinstance(node, ast.Import):
                for one in node.names:
                    top = one.name.partition(".")[0]
                    aliases[f"{module}.{one.asname or top}"] = one.name if one.asname else top
    return classes, aliases


def _defaults(owner):
    """Return the attributes in a class's body that compiled code reads from the instance."""
    names = [node.targets[0] for node in owner.body if isinstance(node, ast.Assign)]
    annotated = [node for node in owner.body if isinstance(node, ast.AnnAssign)]
    names += [node.target for node in annotated if "ClassVar" not in ast.unparse(node.annotation)]
    return {name for name in map(ast.unparse, names) if not name.startswith("__")}
