// outbox/dispatch/dispatch_int.h: one claimed operation on its way, and the tools it may go to.
// Private to outbox.
#ifndef HOLDFAST_OUTBOX_DISPATCH_DISPATCH_INT_H
#define HOLDFAST_OUTBOX_DISPATCH_DISPATCH_INT_H

#include <sys/queue.h>

#include <stdatomic.h>

#include "base/arena.h"
#include "config/config.h"
#include "fence/calls/ledger.h"
#include "net/http_client.h"
#include "net/spool.h"
#include "outbox/outbox_int.h"
#include "schemas/codec/json.h"
#include "worker/resume.h"

// A tool that this pod can call.
struct tool {
    const struct config_tool *config;
    const struct workers *workers;
    const struct worker_build *build; // NULL unless a connected worker declares it
    struct tool *next;
    atomic_int_fast64_t in_flight;
    struct tool *first; // of this name, whose `in_flight` and `reserved` count for all builds
    atomic_int_fast64_t reserved; // see claim_reserve()
    atomic_size_t request_bytes;  // of the calls in flight
    int64_t questions; // in flight. Thread: reconcile
    int64_t questions_due_us; // since when more are due than it has room for, or 0. Likewise
    atomic_bool more[2]; // by enum ledger_kind: the ledger may have more than there was room for
    atomic_bool has_other_pod; // while it fails on every worker of this pod
    struct oauth *oauth;

    // The latest hold after a 401 or 429, on the monotonic clock. Thread: settle
    int64_t held_us, held_until_us;
    bool key_warned;
    int32_t holds; // since the tool last accepted a call
};

void tools_open(struct outbox *outbox);
void tools_close(struct outbox *outbox);
void tools_add(struct outbox *outbox, const struct config *config,
               const struct worker_build *build);
// Prefers a build that accepts calls. NULL: not declared here.
struct tool *tools_find(struct outbox *outbox, struct span name);
// The tool of that build, which may be NULL, or of the configuration; otherwise NULL.
struct tool *tools_of_build(struct outbox *outbox, const struct worker_build *build,
                            struct span name);
// False while its connected build accepts no calls.
bool tool_is_served(const struct tool *tool);
// The served tools. Those of one build are adjacent.
struct tool **tools_served(const struct outbox *outbox, struct arena *arena, size_t *ret_n);
// Their names, each once.
struct db_texts tools_names(struct outbox *outbox, struct arena *arena);
int64_t tool_room(const struct tool *tool);

// failing_tools.c. *ret_trial: the pod may try one call all the same.
bool tool_is_left_to_others(const struct tool *tool, bool *ret_trial);
// Thread: reconcile.
void failing_tools_report(struct outbox *outbox, struct fence *lane, struct arena *arena);

// What is recorded; the order is the order of the calls in a batch.
enum verdict { VERDICT_SUCCEEDED, VERDICT_FAILED_FINAL, VERDICT_NOT_SENT, VERDICT_UNKNOWN };
const char *verdict_word(enum verdict verdict);

// One claim. Belongs to one thread at a time; everything in it lives in its arena.
struct dispatch {
    LIST_ENTRY(dispatch) held; // see renewal.c
    struct arena *arena;
    struct outbox *outbox;
    struct tool *tool;
    struct span owner;
    struct ledger_claimed claim;
    const struct config_tool *declared; // the tool as it was registered; NULL without a tool
    int64_t claimed_us;   // clock_mono_us() before the claim was first asked: its term is reckoned
                          // from there
    bool key_is_shared;   // an earlier run of its submission may have been sent under its key
    struct span shown_id; // what the remote is told as the operation's name
    struct span body;     // canonical bytes of the request
    struct span undone;   // see undone_load()
    const char *url;      // of the request, for kind = http

    enum verdict verdict;
    bool for_key; // failed_final: said of every attempt under its key
    bool taken;   // unknown: the remote has the request, so "not found" is no word about it
    bool accepted; // taken, and running
    struct span remote_id;
    struct span poll_url; // accepted: from the tool's poll_header
    struct span result;    // JSON text
    struct span evidence;  // JSON text
    struct span incompatible; // not sent: the failure of a build that refused the arguments
    bool result_is_body;   // so the evidence need not repeat it
    struct span kept;      // what evidence holds of the result; null: all of it
    int64_t retry_ms;      // not again before
    int64_t retry_after_ms; // not sent: the wait that the remote asked for, or 0
    unsigned record_tries; // by settle
    bool was_aside;        // see struct settler
    bool is_late;          // recorded after its claim: a fact that the ledger still has to judge
    bool is_copy;          // of one that has ended: it is not in flight
    bool oversized; // see judge_oversized()
    struct worker_receipt receipt; // acknowledged once the reply is recorded
    size_t transit; // see transit_set()
    struct spool spool; // a large result until settle loads it; see judge_end()
};

// Copies the row and the claim's owner into an arena of its own and counts it as in flight.
struct dispatch *dispatch_new(struct outbox *outbox, struct tool *tool, struct span owner,
                              const struct ledger_claimed *row, int64_t claimed_us);
// Who asked, without what was asked: for an answer that comes after the end.
struct dispatch *dispatch_copy(const struct dispatch *d);
// The end of it: recorded, or given up to the sweep. Counts it out and frees it.
void dispatch_free(struct dispatch *d);

// Its claim's deadline on the monotonic clock.
int64_t dispatch_until_us(const struct dispatch *d);
// Until when it may still be sent: a request begun so late that its answer could only come after
// the claim would be an unknown made by ourselves.
int64_t dispatch_send_before_us(const struct dispatch *d);

// Ends without having been sent: `fault` and `detail` become evidence. Gives it to settle. Thread:
// claim, dispatch.
void dispatch_not_sent(struct dispatch *d, const char *fault, const char *detail);

// Back-off before the next attempt: doubles with each, with jitter, within the configuration's
// bounds.
int64_t dispatch_back_off_ms(const struct config_dispatch *config, int32_t attempts);

// It can never be sent as it was registered; nothing was. Gives it to settle. Thread: dispatch.
void dispatch_refuse(struct dispatch *d, const char *fault, const char *detail);

// declared.c: the bytes that are sent: the canonical form of what the ledger holds, whose digest
// must be the ledger's, with the key at the tool's key_field. False: NULL or a sentence in
// ret_refused: the digest differs, or the request can never be sent.
MUST_CHECK bool declared_body(struct dispatch *d, const struct config_tool *tool,
                              const char **ret_refused);

// http_judge.c: verdict, remote_id, result, evidence and retry_ms out of an answer. Pure but for
// the arena.
void http_judge(struct dispatch *d, const struct http_answer *answer);
// judge.c: the pieces that every adapter's judge is made of.
void judge_not_sent(struct dispatch *d, int64_t at_least_ms);
void judge_unknown(struct dispatch *d, int64_t at_least_ms);
// The service has accepted the call. asked_ms: when it wants to be polled; 0: it does not say.
void judge_accepted(struct dispatch *d, int64_t asked_ms);
// Whether a comma-separated list contains the word. An item with a space is in double quotes.
bool judge_is_listed(const char *list, struct span word);
// Whether a status is a rejected credential or an exceeded quota: the call was not executed.
bool judge_is_turned_away(const struct config_tool *tool, int status, int64_t retry_after_ms);
// result.c. plain_text: with RESPONSE_AUTO, output that is not JSON is a string.
struct reading {
    struct span result;
    const struct json_value *json; // the output, if it was read as JSON
    const char *problem;           // not NULL: why there is no result; it quotes no output
};
struct reading judge_read(enum config_response format, struct span output, bool plain_text,
                          struct arena *arena);
// The call reported success. Succeeds, or is unknown with the problem in the evidence.
void judge_output(struct dispatch *d, struct reading reading);
// Many results can wait for the database, so nothing else of a response may stay in memory. Between
// these calls, d->arena is a temporary one. judge_end() takes what judge_begin() has returned.
struct arena *judge_begin(struct dispatch *d);
void judge_end(struct dispatch *d, struct arena *own);
// The call succeeded, but its result is too large. policy_apply() decides what is recorded.
void judge_oversized(struct dispatch *d);
// The value's text, in `arena`. `otherwise`, with a warning, if it exceeds the limits of JSON values.
struct span judge_storable(const struct json_value *value, struct span otherwise,
                           struct arena *arena);
// How many bytes to read of a response that shows its outcome only when it is complete.
size_t judge_envelope_bytes(const struct config_tool *tool);
// Asks for a person's eyes: counted and logged under that word.
void judge_alarm(struct dispatch *d, const char *what);
// The remote's own name for it, at the declared place. One that is longer than the ledger takes is
// none, and evidence says so.
struct span judge_remote_id(const struct json_value *body, struct span declaration,
                            struct span *evidence, struct arena *arena);
struct span judge_bounded_id(struct span id, struct span *evidence, struct arena *arena);
bool judge_is_repeated(const struct dispatch *d); // an earlier attempt may have been sent

enum { OVERSIZED_AGAIN_MS = 86400000 }; // the ledger's longest back-off
// policy.c. False: its tenant may not call the tool, or max_attempts is used up, and the operation
// went to settle. Thread: dispatch.
MUST_CHECK bool policy_admit(struct dispatch *d);
// Adjusts verdict, back-off and evidence before they are recorded; may hold the tool. Thread: settle.
void policy_apply(struct dispatch *d, struct fence *lane);

// give_back.c: asks the database what becomes of an incompatible call. Thread: settle.
void give_back_call(struct dispatch *d, struct fence *lane);

// converged.c: counts and logs what the ledger made of a fact; tells the runs that it woke.
void converged_note(const char *tool, const struct ledger_fact *fact,
                    const struct ledger_recorded *row);
void converged_wake(struct outbox *outbox, const struct ledger_recorded *rows, size_t n,
                    struct arena *arena);

// evidence.c: JSON texts for operation_evidence.
struct span evidence_of_answer(const struct http_answer *answer, struct arena *arena);
struct span evidence_of_fault(const char *fault, const char *detail, struct arena *arena);
// The same object with one more text member.
struct span evidence_with(struct span evidence, const char *name, struct span value,
                          struct arena *arena);
// The same object without the excerpt of the response. Its size and digest stay.
struct span evidence_without_body(struct span evidence, struct arena *arena);
// With a member that says what is left out, because the ledger does not take it: size and digest.
struct span evidence_not_storable(struct span evidence, const char *name, struct span value,
                                  struct arena *arena);
// Of a program or a stream: what came back, cut, with its digest.
struct evidence_output {
    const char *fault; // "none": it was read whole
    bool may_have_been_sent;
    int64_t took_us;
    int64_t exit_code; // -1: none
    const char *detail;
    struct span output;
    int64_t bytes_sent; // 0: not counted
    bool sent_late;
};
struct span evidence_of_output(const struct evidence_output *seen, struct arena *arena);

// The claims that this pod holds. Threads: any.
void renewal_add(struct dispatch *d);
void renewal_remove(struct dispatch *d);
// Renews those that are about to end. Returns when to call it again, as clock_mono_us().
int64_t renewal_run(const struct outbox *outbox, struct fence *lane);

// Tool functions that execute past their timeout. Call lingering_add() before settling the timeout,
// and lingering_end() once; it takes ownership and accepts NULL. Threads: any.
// `keeps_claim`: the claim lasts as long as these reports, because any pod may get the result.
struct lingering *lingering_add(const struct dispatch *d, bool keeps_claim);
enum { LINGERING_TTL_MS = 30000 }; // longer than a stopping pod takes to end its workers
// The function counts as executing for another `ttl_ms`, up to ten minutes.
void lingering_end(struct lingering *call, int64_t ttl_ms);
// Whether the ledger wants the function stopped. Accepts NULL.
bool lingering_overdue(const struct lingering *call);
// Reports those that have changed or are due for renewal. A failure is retried by a later call.
// Thread: settle.
void lingering_report(struct fence *lane);

// Hands a claimed operation to thread dispatch. Thread: any.
void dispatch_enqueue(struct dispatch *d);

#endif
