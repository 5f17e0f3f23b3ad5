"""Finds a missing `await`: a wait whose handle is discarded, or a handle that is used as a condition.

The syntax around the call decides whether the mistake is certain. It is read only if no `await` follows the call.
"""

import ast
import contextlib
import dis
import functools
import itertools
import linecache
import logging
from types import CodeType, FrameType

from ..errors import Fail
lazy from ._replay import Run

_OWN_PACKAGES = ("holdfast", "holdfast._run", "holdfast._tools", "holdfast._worker")
TESTED = "a condition tests this handle instead of its result; add `await`"
_DISCARDED = "this wait is discarded, so the task does not wait; add `await`"
_CACHE, _GET_AWAITABLE = dis.opmap["CACHE"], dis.opmap["GET_AWAITABLE"]
_WAITS = ("sleep", "signal", "event", "request")
_METHODS = (*_WAITS, "step", "call", "child")
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

Parents = dict[ast.AST, ast.AST]
Position = tuple[int | None, int | None, str]
"""The line and column at which a call ends, and the name of its method."""


def line_of(frame: FrameType) -> str:
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


@functools.lru_cache(maxsize=1000)
def warn_once(handler: str, problem: str) -> None:
    logging.getLogger("holdfast").warning("task %s: %s", handler, problem)


def _is_tested(node: ast.AST, parents: Parents) -> bool:
    match parent := parents[node]:
        case ast.If() | ast.While() | ast.IfExp() | ast.Assert():
            return parent.test is node
        case ast.UnaryOp(op=ast.Not()):
            return True
        case ast.BoolOp():
            return _is_tested(parent, parents)
        case ast.Compare(left=left, comparators=[ast.Constant()]):
            return left is node
    return False


def _other_mentions(variable: ast.Name, parents: Parents) -> list[ast.AST]:
    """Return every other node of the variable's function that may read, assign or declare it."""
    function = parents.get(variable)
    while function and not isinstance(function, _FUNCTIONS):
        function = parents.get(function)
    return [
        node
        for node in (ast.walk(function) if function else ())
        if node is not variable
        and variable.id
        in [*(getattr(node, field, None) for field in ("id", "arg", "name")), *getattr(node, "names", ())]
    ]


def _misuse(call: ast.Call, method: str, parents: Parents) -> str | None:
    discarded = _DISCARDED if method in _WAITS else None
    match parents[call]:
        case ast.Expr():
            return discarded
        case ast.Assign(targets=[ast.Name() as variable]) | ast.AnnAssign(target=ast.Name() as variable):
            if not (mentions := _other_mentions(variable, parents)):
                return discarded
            return TESTED if all(_is_tested(node, parents) for node in mentions) else None
    return TESTED if _is_tested(call, parents) else None


@functools.lru_cache(maxsize=1000)
def _misuses(file: str) -> dict[Position, str | None]:
    """Describe every call with the name of a method of ctx. Only those that execute are known to be such a method."""
    try:
        tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError, ValueError, RecursionError:  # the file has changed since it was imported
        return {}
    parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
    return {
        (node.end_lineno, node.end_col_offset, node.func.attr): _misuse(node, node.func.attr, parents)
        for node in parents
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in _METHODS
    }


@functools.lru_cache(maxsize=10_000)
def _misuse_at(file: str, code: CodeType, offset: int, method: str) -> str | None:
    _, line, _, column = next(itertools.islice(code.co_positions(), offset // 2, None))
    return _misuses(file).get((line, column, method))


def check(run: Run, caller: FrameType, method: str) -> None:
    """Report if `caller` misuses the handle that it is about to get from this method of ctx."""
    code, at = caller.f_code.co_code, caller.f_lasti + 2
    while at < len(code) and code[at] == _CACHE:
        at += 2
    if (at < len(code) and code[at] == _GET_AWAITABLE) or caller.f_globals.get("__package__") in _OWN_PACKAGES:
        return
    with run.activity.watch.paused() if run.activity.watch else contextlib.nullcontext():
        problem = _misuse_at(caller.f_code.co_filename, caller.f_code, caller.f_lasti, method)
    if problem:
        problem = f"{line_of(caller)}: {problem}"
        warn_once(run.context["handler"], problem)
        if not run.journal.replaying:  # an open run that has passed this point continues
            raise Fail(problem, reason="invalid_use")


def warn_if_only_tested(run: Run) -> None:
    """Call it when the task returns. It cannot fail the run, because `if optional_handle:` is correct."""
    for action, line in run.tested.items():
        if not (action.observed or action.waiters or action.abandoned or action.detached):
            warn_once(run.context["handler"], f"{line}: {TESTED}")
