"""Decides whether a value keeps its types when its receiver is known only by name."""

from ..hooks import executing

process_preserves: bool | None = None
"""Whether an App with preserve_types has a task in this process. None if no App has one."""


def preserves() -> bool | None:
    found = executing.get(None)
    return found[0].preserve_types if found else process_preserves


def has_tool(name: str) -> bool:
    """Return whether the executing App declares the tool. Any other may be a remote service, which cannot read tags."""
    found = executing.get(None)
    return found is not None and name in found[0].tools
