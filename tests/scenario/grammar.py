"""The grammar of the verbs, read from their own first lines, and what of a scene can be checked before it is played.

    pod POD start [SETTING …] || pod POD ended OP CODE [within TIME]

Forms are divided by ||. A word in capitals is a place of that kind, any other is itself (a|b: one of them), {…} is a block,
[…] may be absent, … repeats what stands before it, ( ) holds words together. A statement must match one form whole: what
is misspelt, missing or too much is an error with its place.
"""
import glob
import json
import os
import re

import language
from language import SceneError

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
TOPICS = ("tasks", "intents", "wakeups", "completions", "results", "dead-letters", "relay")
ROLES = ("pod", "operator", "viewer")
GIVEN = {"HANDLERS", "SCHEMA", "PREFIX", "DIR", "OUTPUT"}   # variables that every scene has
C_SOURCES = [f"{os.path.dirname(path)}/**/*.c" for path in glob.glob("*/CMakeLists.txt", root_dir=ROOT)
             if not path.startswith(("tests/", "examples/"))]


def source(*patterns):
    """The text of the product's own files."""
    for pattern in patterns:
        for path in glob.glob(os.path.join(ROOT, pattern), recursive=True):
            with open(path, encoding="utf-8") as text:
                yield text.read()


def named(pattern, *files):
    return {name for text in source(*files) for name in re.findall(pattern, text)}


# ---- forms ---------------------------------------------------------------------------------------------------------

def forms(line):
    return [_sequence(iter(re.findall(r"\{[^}]*\}|[^\s\[\]()]+|[\[\]()]", form)), None) for form in line.split(" || ")]


def _sequence(tokens, closing):
    items = []
    for token in tokens:
        if token == closing:
            return items
        if token in "[(":
            items.append(("maybe" if token == "[" else "group", _sequence(tokens, "]" if token == "[" else ")")))
        elif token == "…":
            items[-1] = ("many", [items[-1]])
        else:
            items.append(("word", token))
    return items


def match(items, words, at=0):
    """Every (place, bound) after which `items` can end; bound: ((kind, word), …)."""
    if not items:
        yield at, ()
        return
    (kind, what), rest = items[0], items[1:]
    for end, bound in _one(kind, what, words, at):
        for last, more in match(rest, words, end):
            yield last, bound + more


def _one(kind, what, words, at):
    if kind == "word":
        if at < len(words) and _fits(what, words[at]):
            yield at + 1, ((what, words[at]),)
        return
    if kind == "many":   # greedy: once, then again as long as it goes
        for end, bound in match(what, words, at):
            for last, more in _one(kind, what, words, end):
                yield last, bound + more
            yield end, bound
        return
    yield from match(what, words, at)
    if kind == "maybe":
        yield at, ()


def _fits(what, word):
    if what.startswith("{"):
        return word.block
    if what == "VALUE":
        return True
    if word.block:
        return False
    if what == "OP":
        return word.text in language.COMPARE
    if what in ("N", "CODE"):
        return re.fullmatch(r"-?\d+|\$[A-Z][A-Z0-9_]*", word.text) is not None
    if what == "TIME":
        return re.fullmatch(r"\d+(\.\d+)?(ms|s)", word.text) is not None
    return what.isupper() or word.text in what.split("|")


# ---- a whole scene -------------------------------------------------------------------------------------------------

class Checker:
    def __init__(self, verbs):
        self.forms = {name: forms(grammar_line(function)) for name, function in verbs.items()}
        self.lines = {name: grammar_line(function) for name, function in verbs.items()}
        events = {os.path.basename(path).split(".", 1)[1].removesuffix(".schema.json")
                  for path in glob.glob(os.path.join(ROOT, "schemas", "json", "result.*.schema.json"))}
        self.choices = {"POINT": named(r'STOP_POINT\("([^"]+)"\)', *C_SOURCES), "TOPIC": TOPICS, "ROLE": ROLES}
        self.said = {"SERIES": dict(named(r'METRIC\(\w+, \w+,\s+"(\w+)",\s+"([\w,]*)"', "base/metric.tbl.h")), 
                     "event": named(r'"([a-z_]+\.[a-z_.]+)"', *C_SOURCES), "type": events}

    def check(self, statements):
        """Raises SceneError at the first line that is not understood in full."""
        known = {"POD": set(), "REMOTE": set(), "SESSION": set(), "variables": set(GIVEN)}
        for statement in statements:   # a stop point may be named before its pod is started
            words = [w.text for w in statement.words]
            if words[0] == "pod" and "start" in words[2:3]:
                known["POD"].add(words[1])
        for n, statement in enumerate(statements):
            self.one(statement, known)
            if n and statement.words[0] == "limit":
                fail(statement, "the limit of a scene stands in its first line")

    def one(self, statement, known):
        name = statement.words[0].text
        if name not in self.forms:
            fail(statement, f"there is no verb \"{name}\"; the verbs are {' '.join(sorted(self.forms))}")
        bound = next((b for form in self.forms[name] for end, b in match(form, statement.words)
                      if end == len(statement.words)), None)
        if bound is None:
            fail(statement, f"\"{statement}\" is not understood. The grammar is:\n    "
                 + "\n    ".join(self.lines[name].split(" || "))
                 + f"\n  The verbs are {' '.join(sorted(self.forms))}")
        for kind, word in bound:
            self.place(statement, kind, word, known)
        note_new(statement, known)

    def place(self, statement, kind, word, known):
        for variable in re.findall(r"\$([A-Z][A-Z0-9_]*)", word.text):
            if variable not in known["variables"]:
                fail(statement, f"nothing has set ${variable} before")
        if kind in ("POD", "REMOTE", "SESSION") and word.text not in known[kind] and not makes(statement, kind):
            fail(statement, f"there is no {kind.lower()} called {word.text}; there is {' '.join(sorted(known[kind])) or 'none'}")
        choices = self.choices.get(kind)
        if choices is not None and word.text not in choices:
            fail(statement, f"\"{word.text}\" is no {kind.lower()}; there are {' '.join(sorted(choices))}")
        if kind == "VARIABLE" and not re.fullmatch(r"[A-Z][A-Z0-9_]*", word.text):
            fail(statement, f"\"{word.text}\" is no name of a variable: capitals only")
        if kind == "SERIES":
            self.is_series(statement, *word.text.partition("{")[::2])
        if kind == "{JSON}":
            value = is_json(statement, word)
            if statement.words[0] == "expect":
                self.may_be_said(statement, value)

    def is_series(self, statement, name, labels):
        if name not in self.said["SERIES"]:
            fail(statement, f"no metric is called {name}")
        for label in re.findall(r'(\w+)="', labels):
            if label not in self.said["SERIES"][name].split(","):
                fail(statement, f"{name} has no label {label}")

    def may_be_said(self, statement, pattern):
        """A line or an event whose name the product never says would be "count == 0" for ever."""
        for key in ("event", "type"):
            if isinstance(pattern.get(key), str) and pattern[key] not in self.said[key]:
                fail(statement, f"the product has no \"{pattern[key]}\"")


def makes(statement, kind):
    return statement.words[0] == {"REMOTE": "remote", "SESSION": "session", "POD": "pod"}[kind] and (
        kind == "SESSION" or statement.words[2].text == "start")


def note_new(statement, known):
    words = [w.text for w in statement.words]
    if words[0] in ("let", "run"):
        known["variables"].add(words[1])
    elif words[0] in ("remote", "session"):
        known[words[0].upper()].add(words[1])


def is_json(statement, word):
    """Its value; variables stand for 0."""
    try:
        return json.loads("{" + re.sub(r"\$[A-Z][A-Z0-9_]*", "0", word.text) + "}")
    except ValueError as error:
        fail(statement, f"the block is no JSON: {error}")


def fail(statement, why):
    raise SceneError(f"{statement.path}:{statement.line}: {why}")


def grammar_line(function):
    """Its first line, without the words for a person behind it."""
    return re.split(r"   +", function.__doc__.strip().splitlines()[0])[0].strip()

