"""Carries the order of object keys through PostgreSQL, which sorts them. key-order.ts has the same format.

An order has a part for each object, depth first and separated by ";". A part lists the positions that the object's keys
have once they are sorted, and is empty if they are sorted already.
"""

from collections.abc import Iterator
from typing import Any

MARK = "$holdfast_order"


def _sorted(value: dict[str, Any]) -> list[str]:
    return sorted(value, key=lambda key: (len(raw := key.encode(errors="surrogatepass")), raw))


def _objects(value: Any) -> Iterator[dict[str, Any]]:
    if isinstance(value, dict):
        yield value
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _objects(item)


def order_of(value: Any) -> str:
    """Return the order of a JSON value, which is empty if storing it changes nothing."""
    parts = []
    for item in _objects(value):
        positions = {key: str(i) for i, key in enumerate(_sorted(item))}
        parts.append("" if list(positions) == list(item) else ",".join(positions[key] for key in item))
    return ";".join(parts).rstrip(";")


def in_order(value: Any, order: str) -> Any:
    """Return a copy in that order. An object that its part does not fit is sorted."""
    parts = iter(order.split(";"))

    def copy(item: Any) -> Any:
        if not isinstance(item, dict):
            return [copy(member) for member in item] if isinstance(item, list) else item
        keys = {str(i): key for i, key in enumerate(_sorted(item))}
        part = next(parts, "").split(",")
        return {keys[i]: copy(item[keys[i]]) for i in (part if sorted(part) == sorted(keys) else keys)}

    return copy(value)


def marked(value: Any) -> Any:
    """Return a copy whose first object holds the order, so that JSON pointers into the value still apply."""
    order, first = order_of(value), next(_objects(value), {})
    if not order and MARK not in first:
        return value
    value = in_order(value, order)
    first = next(_objects(value))
    first[MARK] = [order, first[MARK]] if MARK in first else order
    return value


def unmarked(value: Any) -> Any:
    """Reverse marked()."""
    if MARK not in next(_objects(value), {}):
        return value
    copy = in_order(value, "")
    first = next(_objects(copy))
    match first.pop(MARK):
        case [str() as order, own]:
            first[MARK] = own
            return in_order(copy, order)
        case str() as order:
            return in_order(copy, order)
    return value
