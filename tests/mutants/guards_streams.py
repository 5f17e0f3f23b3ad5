"""Guards of streams."""

from mutant import Mutant, unit


def stream(name, harm, file, text, replacement):
    edits = ((f"fence/streams/{file}.c", text, replacement),)
    return Mutant(f"stream_{name}", "streams", harm, edits, unit("fence_streams_test"))


STREAMS = (
    stream("epoch", "a stale pod's chunks follow the reset", "script", "if s and epoch == s.epoch and", "if s and"),
    stream("reader_epoch", "a stale pod's chunks follow the reset once Redis has lost its data", "reader",
           "    if (stale)\n        return;\n", ""),
    stream("uncommitted", "the text of a step whose commit failed appears twice", "script",
           " or tonumber(ordinal) > finished", ""),
    stream("index", "a dropped chunk goes unnoticed", "script", "if index > sent then", "if false then"),
    stream("link", "trimmed chunks go unnoticed", "reader", "lost = skipped || ", "lost = (skipped && stale) || "),
)  # fmt: skip
