"""Finds all mutants of a module, and builds a source that has some of them behind a switch. Knows no tests."""

import ast
import copy
import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final

_BOTH_WAYS: Final = (
    (ast.Lt, ast.LtE),
    (ast.Gt, ast.GtE),
    (ast.Eq, ast.NotEq),
    (ast.Is, ast.IsNot),
    (ast.In, ast.NotIn),
    (ast.And, ast.Or),
    (ast.Add, ast.Sub),
    (ast.Mult, ast.Div),
    (ast.LShift, ast.RShift),
    (ast.BitAnd, ast.BitOr),
    ("min", "max"),
    ("any", "all"),
)
_OTHER: Final[dict[Any, Any]] = {
    **dict(_BOTH_WAYS),
    **{second: first for first, second in _BOTH_WAYS},
    ast.FloorDiv: ast.Mult,
    ast.Mod: ast.FloorDiv,
    ast.Pow: ast.Mult,
}
_NOT_BEHAVIOUR: Final = frozenset({"annotation", "returns", "decorator_list", "bases", "pattern", "format_spec"})
_Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Mutant:
    """One small change.

    Attributes:
        name: its module and a digest, which stays the same while other code is edited.
        defines: the constant, field or function that it is part of, if it is evaluated by the import.
    """

    name: str
    operator: str
    original: ast.AST
    changed: ast.AST
    defines: str | None

    def __str__(self) -> str:
        return f"{ast.unparse(self.original)}  ->  {ast.unparse(self.changed)}"


def mutants_of(module: str, tree: ast.Module) -> list[Mutant]:
    """Returns every mutant of a module such as ``core.routing.gate``."""
    found, seen = [], Counter[str]()
    for node, parent, function, defines in _places(tree, None, None):
        for operator, changed in _changes(node, parent, function):
            key = f"{function and function.name} {defines} {ast.dump(node)} {operator}"
            seen[key] += 1
            digest = hashlib.sha256(f"{key} {seen[key]}".encode()).hexdigest()[:8]
            found.append(Mutant(f"{module}:{digest}", operator, node, changed, defines))
    return found


def drawn(mutants: Iterable[Mutant], seed: int, size: int) -> list[Mutant]:
    """Returns a uniform sample in random order, so that each beginning of it is a sample too."""
    return sorted(mutants, key=lambda mutant: hashlib.sha256(f"{seed} {mutant.name}".encode()).digest())[:size]


def with_switches(tree: ast.Module, mutants: Iterable[Mutant]) -> str:
    """Returns the source in which `switch` chooses between each mutant and the original. Uses up the tree.

    A constant is evaluated once, before any test. So the places that read it note its mutants as reached, also if
    those are of another module.
    """
    _Switches(mutants).visit(tree)
    first = next((at for at, node in enumerate(tree.body) if not _must_lead(node)), len(tree.body))
    tree.body.insert(first, ast.parse("from tests.mutants import switch as _switch").body[0])
    return ast.unparse(ast.fix_missing_locations(tree))


def _places(node: ast.AST, function: _Function | None, defines: str | None) -> Iterator[tuple[Any, ...]]:
    """Yields each node below this one with its parent, its function, and what it defines outside of functions."""
    if function is None:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                defines = name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                defines = name
    for field, value in ast.iter_fields(node):
        if field in _NOT_BEHAVIOUR:
            continue
        inner = (node, None) if field == "body" and isinstance(node, _Function) else (function, defines)
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and not _only_checks_us(child):
                yield child, node, *inner
                yield from _places(child, *inner)


def _only_checks_us(node: ast.AST) -> bool:
    match node:
        case ast.Assert() | ast.If(test=ast.Name("TYPE_CHECKING")) | ast.Expr(ast.Call(ast.Name("assert_never"))):
            return True
    return False


def _changes(node: ast.AST, parent: ast.AST, function: _Function | None) -> Iterator[tuple[str, ast.AST]]:
    match node:
        case ast.Compare(ops=ops):
            for at, op in enumerate(ops):
                operator = "boundary" if isinstance(op, ast.Lt | ast.LtE | ast.Gt | ast.GtE) else "comparison"
                yield operator, _with(node, ops=[*ops[:at], _OTHER[type(op)](), *ops[at + 1 :]])
        case ast.BoolOp(op=op):
            yield "and/or", _with(node, op=_OTHER[type(op)]())
        case ast.Call(func=ast.Name("any" | "all" as name)):
            yield "and/or", _with(node, func=ast.Name(_OTHER[name]))
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            yield "not", ast.Call(ast.Name("bool"), [operand], [])
        case ast.Constant(value=bool(value)):
            yield "constant", ast.Constant(not value)
        case ast.Constant(value=int(value) | float(value)):
            yield "constant", ast.Constant(value + 1)
        case ast.BinOp(op=ast.BitOr()) if function is None or _calls(parent, "isinstance"):
            pass  # Mostly a union of types, for which no other operator is defined.
        case ast.BinOp(op=op) | ast.AugAssign(op=op) if type(op) in _OTHER:
            yield "arithmetic", _with(node, op=_OTHER[type(op)]())
        case ast.Call(func=ast.Name("min" | "max" as name)):
            yield "arithmetic", _with(node, func=ast.Name(_OTHER[name]))
        case ast.Return(value=value) if value is not None and not isinstance(value, ast.Constant):
            is_bool = function.returns is not None and ast.unparse(function.returns) == "bool"
            yield "return", ast.Return(ast.UnaryOp(ast.Not(), value) if is_bool else ast.Constant(None))
    if _is_condition(node, parent) and not _is_negated_above(node):
        yield "not", ast.UnaryOp(ast.Not(), node)
    if function is not None and _can_be_left_out(node, function):
        yield "statement", ast.Pass()


def _is_condition(node: ast.AST, parent: ast.AST) -> bool:
    return (
        node is getattr(parent, "test", None)
        or node is getattr(parent, "guard", None)
        or node in getattr(parent, "ifs", ())
    )


def _is_negated_above(node: ast.AST) -> bool:
    match node:
        case ast.Compare(ops=[ast.Eq() | ast.NotEq() | ast.Is() | ast.IsNot() | ast.In() | ast.NotIn()]):
            return True
        case ast.UnaryOp(op=ast.Not()) | ast.Constant():
            return True
    return False


def _can_be_left_out(node: ast.AST, function: _Function) -> bool:
    """Not what may give a variable or an attribute its first value: any test that came by would fail."""
    match node:
        case ast.Expr(value=value):
            return not isinstance(value, ast.Constant)
        case ast.Assign(targets=targets):
            parts = (part for target in targets for part in getattr(target, "elts", [target]))
            return function.name != "__init__" and all(isinstance(p, ast.Attribute | ast.Subscript) for p in parts)
        case ast.Return(value=value):
            is_none = value is None or (isinstance(value, ast.Constant) and value.value is None)
            # At its end, a function returns None anyway.
            return is_none and node is not function.body[-1]
    return isinstance(node, ast.AugAssign | ast.Delete | ast.Raise | ast.Break | ast.Continue)


def _calls(node: ast.AST, name: str) -> bool:
    return isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == name


def _with(node: ast.AST, **fields: Any) -> ast.AST:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def _must_lead(node: ast.stmt) -> bool:
    return isinstance(node, ast.Expr) or (isinstance(node, ast.ImportFrom) and node.module == "__future__")


class _Switches(ast.NodeTransformer):
    def __init__(self, mutants: Iterable[Mutant]) -> None:
        self._at: dict[ast.AST, list[Mutant]] = {}
        self._in: dict[str | None, list[Mutant]] = {}
        for mutant in mutants:
            self._at.setdefault(mutant.original, []).append(mutant)
            self._in.setdefault(mutant.defines, []).append(mutant)
        self._in.pop(None, None)

    def visit(self, node: ast.AST) -> ast.AST:
        # Copied before the nodes below get their switches.
        changes = [(mutant.name, copy.deepcopy(mutant.changed)) for mutant in self._at.get(node, ())]
        kept = {field: vars(node).pop(field) for field in _NOT_BEHAVIOUR & vars(node).keys()}
        vars(self.generic_visit(node)).update(kept)
        if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
            for mutant in self._in.get(node.id if isinstance(node, ast.Name) else node.attr, ()):
                node = ast.BoolOp(ast.Or(), [_asking("note", mutant.name), node])
        for name, changed in changes:
            is_on = _asking("is_on", name)
            node = ast.If(is_on, [changed], [node]) if isinstance(node, ast.stmt) else ast.IfExp(is_on, changed, node)
        return node


def _asking(function: str, name: str) -> ast.expr:
    return ast.parse(f"_switch.{function}({name!r})", mode="eval").body
