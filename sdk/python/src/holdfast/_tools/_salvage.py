"""Keeps what JSON can hold of a tool's result, such as the object that a provider's library returns."""

import contextlib
import importlib
import json
import re
from collections.abc import Mapping
from typing import Any

from .._values import _forms, _json

# Such objects often refer to their client or request, and through it to a credential.
_PRIVATE = re.compile(
    r"^_|^(client|config|connection|session|request|headers|cookies|auth|authorization|gateway)$"
    r"|secret|password|credential|token$|(api|private|access)_?key",
    re.IGNORECASE,
)


def _content(value: Any) -> Any:
    if isinstance(value, list | tuple | set | frozenset):
        return list(value)
    if (parts := _forms.parts(value)) is not None:
        return parts
    if hasattr(type(value), "ListFields"):
        protobuf = importlib.import_module("google.protobuf.json_format")
        return protobuf.MessageToDict(value, preserving_proto_field_name=True)
    for method in ("to_dict", "as_dict", "_asdict"):
        with contextlib.suppress(Exception):
            return dict(getattr(value, method)())
    names = [*getattr(value, "__dict__", ()), *getattr(value, "__slots__", ())]
    fields = {name: getattr(value, name, None) for name in names if not _PRIVATE.search(name)}
    return {name: item for name, item in fields.items() if not callable(item)} or None


def _items(content: Any) -> dict[str, Any] | list[Any]:
    return {str(key): item for key, item in content.items()} if isinstance(content, Mapping) else list(content)


def salvage(root: object, form: _forms.Form, max_bytes: int) -> Any:
    """Return a JSON value in which None stands for each part that has no form. Raises only OverflowError."""
    size = 0  # a lower bound, which ends the walk of a huge graph

    def count(text: str) -> str:
        nonlocal size
        size += len(text) + 1
        if size > max_bytes:
            raise OverflowError(f"exceeds {max_bytes} bytes")
        return text

    def copy(value: Any, outer: tuple[int, ...]) -> Any:
        encoded = content = None
        if id(value) not in outer:
            try:
                _json.check_storable(whole := form(value), outer, any_text=True)
                encoded = whole
            except Exception:
                with contextlib.suppress(Exception):
                    content = _items(_content(value))
        if content is None:
            count(json.dumps(encoded, ensure_ascii=False, separators=(",", ":")))
            return encoded
        if len(outer) >= _json.MAX_DEPTH:
            raise OverflowError(f"is nested more than {_json.MAX_DEPTH} deep")
        count("")
        inner = (*outer, id(value))
        if isinstance(content, dict):
            return {count(key): copy(item, inner) for key, item in content.items()}
        return [copy(item, inner) for item in content]

    return copy(root, ())
