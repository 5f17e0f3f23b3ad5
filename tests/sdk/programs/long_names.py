"""Rewrites ledger cases with step and call names that the ledger has to shorten and hash."""

import hashlib
import re
from dataclasses import replace

from tests.sdk.programs.recovery import nodes, seq

SUFFIX = ":é" + "x" * 60


def stored(name):
    return f"{re.sub(r'[^A-Za-z0-9_.:-]', '_', name)[:39]}-{hashlib.sha256(name.encode()).hexdigest()[:24]}"


def renamed_code(node):
    if isinstance(node, list):
        return [renamed_code(item) for item in node]
    if not isinstance(node, dict):
        return node
    name = {"name": node["name"] + SUFFIX} if node.get("op") in ("step", "call") else {}
    return {key: renamed_code(value) for key, value in node.items()} | name


def kinds_in(turns):
    code = [node.get("hook", node) for turn in turns for node in turn.code or ()]
    return {node["name"]: node["op"] for node in nodes(seq(*code)) if node["op"] in ("step", "call")}


def renamed_turn(turn, kinds):
    def translate(match):
        name, dot, rest = match[0].partition(".")
        if name not in kinds:
            return match[0]
        if kinds[name] == "call":
            return stored(name + SUFFIX) + dot + rest
        return stored(f"{name}{SUFFIX}.undo") + rest.removeprefix("undo") if dot else name + SUFFIX

    def words(text):
        return re.sub(r"[\w.:-]+", translate, text)

    verb, space, argument = turn.command.partition(" ")
    command = turn.command if verb in ("start", "signal") else verb + space + words(argument)
    faults = turn.faults and {words(name): fault for name, fault in turn.faults.items()}
    return replace(turn, command=command, executed=words(turn.executed), code=renamed_code(turn.code), faults=faults)


def with_long_names(table):
    return {
        f"long {name}": [renamed_turn(turn, kinds_in(turns) | kinds_in(turns[: n + 1])) for n, turn in enumerate(turns)]
        for name, turns in table.items()
    }
