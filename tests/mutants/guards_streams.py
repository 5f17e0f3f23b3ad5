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
           " or tonumber(ordinal) > tonumber(finished)", ""),
    stream("index", "a dropped chunk goes unnoticed", "script", "if tonumber(index) > sent then", "if false then"),
    stream("tail", "the last chunks of a stopped step are dropped unnoticed", "script", "if s.chunks < chunks then", "if false then"),
    stream("erased", "a late record brings back an erased stream", "script", "'erased:' .. run) == 1", "'erased:' .. run) == 2"),
    stream("link", "trimmed chunks go unnoticed", "reader", "lost = skipped || ", "lost = (skipped && stale) || "),
)  # fmt: skip
