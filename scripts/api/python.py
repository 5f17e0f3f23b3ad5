"""Prints the Python SDK's public declarations as Markdown, without importing it or its optional dependencies."""

import ast
import functools
import importlib.util
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MODULES = ("", ".events", ".testing", ".django", ".django.testing", ".chat", ".pydantic_ai", ".openai_agents")
Function = ast.FunctionDef | ast.AsyncFunctionDef
Symbol = tuple[str, str]  # module, name


def source(module: str) -> Path:
    path = ROOT / "sdk/python/src" / module.replace(".", "/")
    return path / "__init__.py" if path.is_dir() else path.with_suffix(".py")


@functools.cache
def parse(module: str) -> ast.Module:
    return ast.parse(source(module).read_text("utf-8"))


def name_of(node: ast.AST) -> str:
    match node:
        case ast.ClassDef(name=name) | ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
            return name
        case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
            return name
        case ast.TypeAlias(name=ast.Name(id=name)):
            return name
    return ""


def is_public(name: str) -> bool:
    return name[:1].isalpha() or name in ("__init__", "__call__", "__await__", "__enter__", "__aenter__")


def definitions(module: str, name: str) -> list[ast.stmt]:
    return [node for node in parse(module).body if name_of(node) == name]


@functools.cache
def resolve(module: str, name: str) -> Symbol | None:
    """Follows imports to the definition of a name such as Retry or options.Retry. None if it is not the SDK's."""
    if not source(module).exists():
        return None
    if definitions(module, name):
        return module, name
    first, _, rest = name.partition(".")
    package = module if source(module).stem == "__init__" else module.rpartition(".")[0]
    for node in ast.walk(parse(module)):
        if isinstance(node, ast.ImportFrom):
            origin = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                if (alias.asname or alias.name) == first and (rest or origin != module):
                    return resolve(f"{origin}.{alias.name}", rest) if rest else resolve(origin, alias.name)
    return None


def exports(module: str) -> list[Symbol]:
    names = [name for node in parse(module).body if is_public(name := name_of(node)) and not name.isupper()]
    for node in definitions(module, "__all__"):
        assert isinstance(node, ast.Assign)
        names = ast.literal_eval(node.value)
    return [symbol for name in sorted(set(names)) if (symbol := resolve(module, name))]


def attributes(constructor: Function) -> list[ast.stmt]:
    """The public attributes that a constructor assigns."""
    types = {
        argument.arg: argument.annotation for argument in ast.walk(constructor.args) if isinstance(argument, ast.arg)
    }
    found: dict[str, ast.stmt] = {}
    for node in ast.walk(constructor):
        match node:
            case ast.AnnAssign(target=ast.Attribute(attr=name)):
                types[name] = node.annotation
            case ast.Attribute(value=ast.Name(id="self"), attr=name, ctx=ast.Store()) if is_public(name):
                found[name] = ast.AnnAssign(ast.Name(name), types.get(name) or ast.Constant(...), simple=1)
    return list(found.values())


def stubs(body: list[ast.stmt]) -> list[ast.stmt]:
    """Removes function bodies and private members, in place. A docstring stays with the member before it."""
    kept: list[ast.stmt] = []
    public = True
    for node in body:
        if not isinstance(node, ast.Expr):
            public = is_public(name_of(node)) or isinstance(node, ast.ClassDef) and len(body) == 1
        if not public:
            continue
        if isinstance(node, Function):
            if node.name == "__init__":
                kept += [field for field in attributes(node) if name_of(field) not in map(name_of, kept)]
            node.body = node.body[:1] if ast.get_docstring(node) else [ast.Expr(ast.Constant(...))]
        elif isinstance(node, ast.ClassDef):
            node.body = stubs(node.body) or [ast.Expr(ast.Constant(...))]
        kept.append(node)
    return kept


def references(module: str, node: ast.AST) -> list[Symbol]:
    """The SDK's types that a declaration names. Constructors are left out, because many take internal objects."""
    if isinstance(node, ast.Name | ast.Attribute):
        symbol = resolve(module, ast.unparse(node))
        return [symbol] if symbol and (is_public(symbol[1]) or is_interface(symbol)) else []
    children = (child for child in ast.iter_child_nodes(node) if name_of(child) != "__init__" or takes_options(child))
    return [symbol for child in children for symbol in references(module, child)]


def is_interface(symbol: Symbol) -> bool:
    """A private protocol or base class still describes public behaviour."""
    classes = [node for node in parse(symbol[0]).body if isinstance(node, ast.ClassDef)]
    bases = {(node.name, ast.unparse(base).partition("[")[0]) for node in classes for base in node.bases}
    return (symbol[1], "Protocol") in bases or any(base == symbol[1] for _, base in bases)


def takes_options(node: ast.AST) -> bool:
    return isinstance(node, Function) and node.args.kwarg is not None


def formatted(code: str) -> str:
    command = [str(ROOT / ".venv/bin/ruff"), "format", "--stdin-filename=api.pyi"]
    return subprocess.check_output(command, input=code, encoding="utf-8")


def main() -> None:
    sections = {f"holdfast{name}": exports(f"holdfast{name}") for name in MODULES}
    others = sections["Other types in these signatures"] = []
    printed: set[Symbol] = set()
    for title, symbols in sections.items():
        print(f"\n## {title}")
        for module, name in symbols:  # `others` grows meanwhile
            if (module, name) in printed:
                continue
            printed.add((module, name))
            tree = ast.Module(stubs(definitions(module, name)), [])
            if (code := ast.unparse(tree)) and not any(f"= {kind}(" in code for kind in ("TypeVar", "ParamSpec")):
                print(f"\n### `{name}`\n\n```python\n{formatted(code)}```")
                others += references(module, tree)


if __name__ == "__main__":
    main()
