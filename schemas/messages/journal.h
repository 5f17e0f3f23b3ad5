/* Which entries of an SDK journal a retry keeps (sdk/worker-protocol.md, "Replay").
 *
 * `rows` is a decrypted array of {"run_id", "entries"}, oldest first. The database appends
 * {"type": "rewind", "steps": [...]} to the journal of an ended run: its retry forgets the earliest
 * of these steps and every action that began later. With "interrupted": true, it also forgets the
 * failures after which the function began nothing. With "unguard": NAME, it forgets that action if
 * it follows a patch that was rolled back. With "signal": NAME and "nth": N, it rewinds to the wait
 * that received that signal. With "undone": [...], it rewinds to the earliest of those actions, but
 * not past a rollback request that is in "followed" or precedes a step that was not undone.
 * With "notices": [...], it forgets the failures after which only those calls began.
 * With "all": true, it forgets everything.
 * A task with undos gets "standing". Its retry must not repeat a step whose undo is unsent or in
 * "standing_steps", unless a later rewind has "chosen": true.
 * Results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_JOURNAL_H
#define HOLDFAST_SCHEMAS_MESSAGES_JOURNAL_H

#include "schemas/codec/json.h"

struct journal_entry {
    const struct json_value *value;
    struct span name;
    bool kept;    /* by a retry of the last run */
    bool rewound; /* forgotten because the retry repeats earlier work */
    bool sent;    /* an undo that a rollback has sent */
    struct span
        earlier_undo; /* of a step: the undo of an earlier execution, if still unsent then */
};

/* Whether the entry is the result of a rollback request, and the retry keeps it. */
bool journal_keeps_rollback(const struct journal_entry *entry);

/* The name of the signal that an entry of flow.h has received, or the null span. An SDK has that in
 * the entry's own name. */
struct span journal_flow_signal(const struct json_value *entry);

/* Whether the text of `rows` has an entry of the type "$flow", which makes it a journal of flow.h.
 * Values in such a journal are JSON text, so they cannot be mistaken for one. */
bool journal_has_mark(struct span rows);

/* The named entries of the last run, after those that it inherited. `from` (may be null) is a
 * step to rewind to. */
struct journal_entry *journal_entries(const struct json_value *rows, struct span from,
                                      struct arena *arena, size_t *ret_n);

/* The text of `rows` for an SDK: each rewind becomes a reset that names all forgotten actions, and
 * a reset that would forget the response to a failure is followed by one that does not. */
struct span journal_for_sdk(struct span rows, struct arena *arena);

/* Like journal_entries(), for rows that journal_for_sdk() has returned. */
struct journal_entry *journal_sdk_entries(const struct json_value *rows, struct arena *arena,
                                          size_t *ret_n);

/* An array of the names of the undos that a retry has forgotten together with their work, for rows
 * that journal_for_sdk() has returned; NULL if there are none. */
struct json_node *journal_forgotten_undos(struct span rows, struct json_builder *b,
                                          struct arena *arena);

/* Why a plain retry must fail without executing. */
struct retry_stop {
    const char *reason; /* NULL if the retry may continue */
    struct span from;   /* a step that the operator may name, although it is forgotten */
    struct span detail;
};

struct retry_stop journal_retry_stop(const struct json_value *rows, struct arena *arena);

/* Its reason and detail, for rows that journal_for_sdk() has returned. */
struct retry_stop journal_refusal(struct span rows, struct arena *arena);

#endif
