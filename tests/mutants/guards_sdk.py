"""Guards of the four replay engines. The tests that must notice use the SDKs' test runners and start no server."""

from mutant import Mutant

FOLDERS = {
    "python": "sdk/python/src/holdfast/",
    "typescript": "sdk/typescript/src/",
    "go": "sdk/go/",
    "java": "sdk/java/src/main/java/holdfast/internal/",
}
TABLE = "tools/test_ledger_cases.py::test_the_runner_agrees[{}]"
PROGRAMS = "run/test_programs.py::test_the_runner_matches_the_model[{}-few]"


def each(name, harm, test, **edits):
    """One guard in several SDKs. An edit is a file, a text and its replacement."""
    return tuple(
        Mutant(f"{sdk}_{name}", "replay", harm, ((FOLDERS[sdk] + file, *change),), (("sdk", test.format(sdk)),))
        for sdk, (file, *change) in edits.items()
    )


SDK = (
    *each("changed_request", "a call whose request has changed is not a divergence", TABLE,
          python=("_run/_replay.py", "elif not may_change:", "elif False:"),
          typescript=("run/replay.ts", "if (!recorded && !mayChange)", "if (!recorded && !mayChange && !entry.inherited)"),
          go=("run.go", "if !recorded.Inherited || recorded.finished &&", "if !recorded.Inherited || false &&"),
          java=("Replay.java", "if (recorded == null && !mayChange) {", "if (false) {")),
    *each("ends_early", "a run succeeds although its code has skipped a recorded effect", TABLE,
          python=("_run/_replay.py", "                self.diverge(skipped)\n", "                pass\n"),
          typescript=("run/replay.ts", "      if (skipped) this.diverge(skipped);\n", "      void skipped;\n"),
          go=("decide.go", 'skipped != nil {\n\t\tr.diverge(&skipped.Entry, "was not reached", nil)', "false {\n\t\t_ = skipped"),
          java=("Replay.java", "} else if (skipped != null) {", "} else if (false) {")),
    *each("reset", "a retry builds on steps that were undone or were to be repeated", TABLE,
          python=("_run/_journal.py", ' and e["name"] not in reset]', "]"),
          typescript=("run/journal.ts", "!reset.has(entry.name)", "!reset.has(`-${entry.name}`)"),
          go=("journal.go", "reset[name] = true", "reset[name] = false"),
          java=("Journal.java", " || reset.contains(name(entry))", "")),
    *each("failed_call", "a retry sends a call whose failure the function has already handled", TABLE,
          python=("_run/_replay.py", "if action.name not in self.journal.failed:", "if True:"),
          typescript=("run/replay.ts", "else if (!this.journal.failed.has(action.name)) this", "else this"),
          go=("results.go", "if !r.journal.failed[call.name] {", "if true {"),
          java=("Replay.java", "if (!journal.failed.contains(call.name)) {", "if (true) {")),
    *each("added_undo", "an undo that a deploy adds to a finished call is never sent", TABLE,
          python=("_tools/_undo.py", " if is_late else", " if False else"),
          typescript=("tools/undo.ts", "isLate ?", "isLate && !call.name ?"),
          go=("undo.go", "planned && !registered", "planned && registered"),
          java=("Undos.java", "isLate ?", "false ?")),
    *each("consume", "one signal ends two waits", TABLE,
          python=("_run/_replay.py", ', {"consume": signal["signal_id"]}', ", {}"),
          typescript=("run/replay.ts", "{ consume: [signal.signal_id] }", "{}"),
          go=("journal.go", "batch.Consume = append(batch.Consume, w.consume)", "_ = w"),
          java=("Replay.java", ', entry, "consume", signalId);', ", entry);")),
    *each("loser", "a branch that lost a race goes on to make calls", TABLE,
          typescript=("run/branches.ts", "if (!strand.run.lostAt) return", "if (!Number.isNaN(strand.run.lostAt)) return"),
          go=("branch.go", "\tn.suspended = true\n", "\tif n.branch != nil {\n\t\treturn\n\t}\n"),
          java=("TaskContext.java", "run.branches.stop(losers);", "")),
    *each("loser", "a shielded branch that lost a race goes on to make calls", PROGRAMS,
          python=("_run/_replay.py", "loser.cut = True", "loser.cut = False")),
    *each("losing_handle", "a call that lost a race keeps its run open and can still be approved", TABLE,
          python=("_run/_actions.py", " or (leaving and self.abandoned)", ""),
          typescript=("run/replay.ts", 'this.ending.decision !== "fail" :', "false :"),
          go=("branch.go", " || leaving && n.suspended", ""),
          java=("Action.java", " || leaving && outraced", "")),
    *each("recorded_start", "every replay publishes an event again", PROGRAMS,
          python=("_run/_replay.py", '            return entry["value"]\n', '            value = entry["value"]\n'),
          go=("run.go", "jsonvalue.Must(recorded.Value))\n\t\treturn value\n", "jsonvalue.Must(recorded.Value))\n")),
)  # fmt: skip
