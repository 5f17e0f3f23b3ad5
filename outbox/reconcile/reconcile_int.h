// outbox/reconcile/reconcile_int.h: questions to remotes about operations in doubt. Private to
// outbox.
#ifndef HOLDFAST_OUTBOX_RECONCILE_RECONCILE_INT_H
#define HOLDFAST_OUTBOX_RECONCILE_RECONCILE_INT_H

#include "outbox/dispatch/dispatch_int.h"

// What an answer is worth.
enum finding {
    FOUND_SUCCEEDED, // a fact
    FOUND_FAILED,    // a fact
    FOUND_ABSENT,    // a fact only when the tool declared when, and this question was late enough
    FOUND_FOREIGN,   // something of that name, but not ours: a person's business
    FOUND_PENDING,   // the remote works on it
    FOUND_NOTHING,   // no answer, or none that the tool promised
};
const char *finding_word(enum finding finding);

// One question. Thread: reconcile.
struct question {
    struct question *next;
    struct arena *arena;
    struct outbox *outbox;
    struct tool *tool;
    const struct config_tool *declared;
    struct span owner;
    struct ledger_question row;
    int64_t until_us; // of its claim
    struct span undone; // see undone_load()

    enum finding finding;
    struct span remote_id;
    struct span poll_url; // pending: the address for the next query, if the response names one
    struct span result;   // JSON text
    struct span evidence; // JSON text
    struct db_int retry_ms;
    bool bare; // the ledger did not take its result: it is left out
    struct spool spool; // a large result until it is recorded
};

// query_judge.c: like judge_begin() and judge_end(). The second also applies max_response_bytes.
struct arena *query_begin(struct question *q);
void query_end(struct question *q, struct arena *own);
void question_free(struct question *q);

// query_judge.c: finding, remote_id, result, evidence and retry_ms out of an answer. Pure but for
// the arena.
void query_judge(struct question *q, const struct http_answer *answer);
// The same from a value that was found, even an empty one, by other means. evidence is set already.
void query_judge_found(struct question *q, const struct json_value *found);
// The operation's poll_url, or else query_url with its identities. NULL: there is neither, or
// query_url asks for a remote_id and none is known.
const char *query_url(const struct config_tool *tool, const struct ledger_question *row,
                      struct arena *arena);

// worker_lookup.c: asks the lookup function of an SDK tool. The question ends in the outbox's queue
// mcp_answered. Thread: reconcile, which abandons the open ones before it closes that queue.
void worker_lookup(struct question *q);
void worker_lookups_abandon(struct outbox *outbox);

// Its thread's body; the argument is the outbox.
void *reconcile_thread(void *outbox);
void reconcile_wake(struct outbox *outbox);

#endif
