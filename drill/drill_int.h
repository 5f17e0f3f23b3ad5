// What the files of the drill share: the place it works in, its actors, and a letter being made.
//
// Threads: main, unless a function says otherwise. Everything of a drill lives until it ends.
#ifndef HOLDFAST_DRILL_DRILL_INT_H
#define HOLDFAST_DRILL_DRILL_INT_H

#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>

#include "base/arena.h"
#include "base/process.h"
#include "base/text.h"
#include "broker/broker.h"
#include "db/sql_session.h"
#include "drill/commands.h"
#include "drill/drill.h"
#include "drill/proxy.h"
#include "drill/remote.h"

enum {
    DRILL_MAX_PODS = 40,  // of one letter
    DRILL_MAX_SETS = 400, // --set of a pod
    DRILL_TTL_MS = 5000,  // of a lease
    DRILL_ID = 64,
    DRILL_MAX_BROKERS = 64,
};

struct drill_pod {
    struct process process;
    char name[32];
    const char *log;
    uint16_t admin_port; // 0: not known yet
};

struct drill {
    const struct drill_options *options;
    const struct config *cfg;
    struct arena *arena;
    sigset_t signals;
    bool interrupted;
    int64_t deadline_us, began_wall_us;
    char error[1024]; // why it could not run

    // Names, all made of the prefix.
    char prefix[48], schema[64], iface[72], role_prefix[64], topic_prefix[72];
    char dir[64]; // logs of the pods, and the files that handlers wait for
    char exe[PATH_MAX];
    bool made; // the place is ours to take away

    const char *dsn_admin;
    struct text dsn_pod, dsn_pod_direct; // through the proxy; straight to the server
    char password[40];
    struct sql_session *admin;
    struct broker *broker;
    struct broker_producer *producer;
    struct event_log *log; // what was read last from the results
    struct proxy *proxy;
    struct front *pg, *redis, *calls;       // redis NULL: none is configured
    struct front *kafka[DRILL_MAX_BROKERS]; // once a letter has asked for them (brokers.c)
    size_t n_kafka;
    const char *kafka_names, *kafka_map; // settings that lead a pod to them
    struct remote *remote;
    int32_t shards;
    char redis_version[64];

    const char *sets[DRILL_MAX_SETS]; // what every pod gets
    size_t n_sets, n_fixed_sets;      // behind the fixed ones: the groups of this letter
    struct drill_pod pods[DRILL_MAX_PODS];
    size_t n_pods, pods_made; // now; since the drill began
    struct commands commands;
    bool owed[DRILL_COMMAND_COUNT]; // to be run before the letter ends
};

// ---- a letter (letter.c) ----

struct assertion {
    const char *what, *wanted, *observed;
    bool holds;
};

enum letter_result { LETTER_PASSED, LETTER_FAILED, LETTER_NOT_APPLICABLE };

struct letter;
typedef void letter_fn(struct drill *d, struct letter *l);

struct letter_row {
    char name;
    const char *title, *injects;
    letter_fn *run;
};
extern const struct letter_row letter_rows[];
extern const size_t n_letter_rows;

struct letter {
    const struct letter_row *row;
    struct drill *drill;
    int tries;
    char id[16]; // letter and try, for names: "b1"
    struct assertion *asserted;
    size_t n_asserted;
    const char *steps[64]; // what was done and reached, with its time
    size_t n_steps;
    const char *missing[8];
    size_t n_missing;
    const char *unreached; // why the dangerous state was not reached; NULL: it was
    bool settled;          // it came to its end
    bool only_once;        // not tried again: a command of the user's failed, or cannot be repeated
    int64_t began_wall_us, began_us, took_us;
    enum letter_result result;
};

// Something was done or seen, for the report.
void letter_step(struct letter *l, const char *format, ...) PRINTF_LIKE(2, 3);
// Something that would be needed is missing: the letter cannot pass.
void letter_misses(struct letter *l, const char *what);
// The dangerous state was not reached; returns false.
bool letter_unreached(struct letter *l, const char *format, ...) PRINTF_LIKE(2, 3);
// Asserted; returns whether it holds. Values are kept for the report.
bool letter_asserts(struct letter *l, bool holds, const char *what, const char *wanted,
                    const char *observed);
// Everything that was asserted so far holds.
bool letter_holds(const struct letter *l);
bool letter_number(struct letter *l, const char *what, int64_t wanted, int64_t observed);

// One value of SQL, as the administrator; "" for none. Borrowed until the next question.
const char *ask(struct drill *d, const char *sql, ...) PRINTF_LIKE(2, 3);
int64_t ask_number(struct drill *d, const char *sql, ...) PRINTF_LIKE(2, 3);
// Waits until the statement answers `wanted`; asserts it.
bool must(struct letter *l, const char *what, const char *wanted, double limit_s, const char *sql,
          ...) PRINTF_LIKE(5, 6);
// The same on the way to the dangerous state.
MUST_CHECK bool reach(struct letter *l, const char *what, const char *wanted, double limit_s,
                      const char *sql, ...) PRINTF_LIKE(5, 6);
// Looks again a little later; false: the drill shall end.
MUST_CHECK bool drill_nap(struct drill *d, int64_t us);
void drill_say(const char *format, ...) PRINTF_LIKE(1, 2);

// The handler that waits with this name in this epoch goes on.
MUST_CHECK bool letter_lets(struct letter *l, const char *name, int64_t epoch);

// ---- what the user lets us do to the servers (power.c) ----

// Are all commands named that this letter needs? Else it misses those.
MUST_CHECK bool letter_may(struct letter *l);
// Runs the user's command; false: it failed or took longer than its limit (letter_unreached), and
// the letter is not tried again.
MUST_CHECK bool letter_command(struct letter *l, enum drill_command command, long seconds);
// What commands have taken away and the letter has not given back.
void letter_gives_back(struct letter *l);

// ---- pods (pod.c) ----

// Ends with NULL: "section.name=value", stronger than the drill's own. NULL: it did not start.
struct drill_pod *pod_start(struct letter *l, const char *const sets[]);
// The same, with a command line in front of the program (NULL: none).
struct drill_pod *pod_start_under(struct letter *l, const char *prefix, const char *const sets[]);
MUST_CHECK bool pod_ready(struct letter *l, struct drill_pod *pod);
MUST_CHECK bool pod_up(struct letter *l, struct drill_pod **ret, const char *const sets[]);
MUST_CHECK bool pod_stop(struct letter *l, struct drill_pod *pod); // SIGSTOP, and it stands still
void pod_continue(struct letter *l, struct drill_pod *pod);
void pod_kill(struct letter *l, struct drill_pod *pod);
MUST_CHECK bool pod_end(struct letter *l, struct drill_pod *pod); // SIGTERM, and it has ended
bool pod_ended(struct drill_pod *pod);
// Log lines with this event and, where not NULL, this text or number under `key`.
int64_t pod_logged(const struct drill_pod *pod, const char *event, const char *key,
                   const char *value);
// Asserts that there are more of them than `before`. A pod writes its log after the fact that a
// letter has seen elsewhere: waited for.
bool pod_must_log(struct letter *l, const struct drill_pod *pod, const char *what,
                  const char *event, const char *key, const char *value, int64_t before);
// Sum of the series that begin with `series`.
int64_t pod_metric(const struct drill_pod *pod, const char *series);
// SIGTERM to all, then SIGKILL to those that do not end.
void pods_end_all(struct drill *d);

// ---- Kafka out of the pods' sight (brokers.c) ----

// Pods that this letter starts from now on reach the brokers through the drill's ports.
MUST_CHECK bool brokers_front(struct letter *l);
void brokers_set(struct drill *d, enum front_mode mode);
void brokers_cut(struct drill *d);

// ---- records (records.c) ----

MUST_CHECK bool records_open(struct drill *d);
void records_close(struct drill *d);
// One record onto a topic of the drill; `topic` without prefix. False: letter_unreached says why.
MUST_CHECK bool record_put(struct letter *l, const char *topic, const char *key, struct span value);
MUST_CHECK bool submit(struct letter *l, const char *task, const char *handler, const char *more,
                       const char *input, ...) PRINTF_LIKE(5, 6);
// n tasks "b1-name0" … that have nothing to do but to end.
MUST_CHECK bool submit_plain(struct letter *l, const char *name, int n);
// The newest run of a task ("" and unreached when there is none in time).
MUST_CHECK bool run_of(struct letter *l, const char *task, char ret[DRILL_ID]);
// "b1-name", in the arena.
const char *task_of(struct letter *l, const char *name);

struct events {
    int64_t all, twice, out_of_order;
};
// Reads the results from the beginning as a read_committed consumer does.
MUST_CHECK bool events_read(struct letter *l, struct events *ret);
// How many of this type, where not NULL of this run or task.
int64_t events_count(struct letter *l, const char *type, const char *run, const char *task);
// The same of every task of this letter and try.
int64_t events_of_letter(struct letter *l, const char *type);
// Was it among those read last?
bool event_is_read(struct letter *l, const char *id);
// Records on a topic of the drill, where not NULL of this key, and with this header "reason".
int64_t records_count(struct letter *l, const char *topic, const char *key, const char *reason);

// ---- the end of a letter ----

// Every run of the letter has ended, every event is published, nothing is stranded, and no event
// was published twice.
void settles(struct letter *l);

// ---- by hand (acts.c): a worker's statements, as the pods' role ----

struct sql_session *act_session(struct letter *l);
const char *act_acquire(struct letter *l, const char *run, const char *owner, int64_t ttl_ms);
const char *act_renew(struct letter *l, const char *run, const char *owner, int64_t epoch);
const char *act_release(struct letter *l, const char *run, const char *owner, int64_t epoch);
enum act_kind { ACT_SAVE, ACT_SUCCEED, ACT_FAIL, ACT_PARK };
const char *act_commit(struct letter *l, enum act_kind kind, const char *run, const char *owner,
                       int64_t epoch, int64_t revision, int n);
const char *act_cancel(struct letter *l, const char *task, const char *key);
// Runs it and asserts the answer.
bool act(struct letter *l, struct sql_session *s, const char *what, const char *sql,
         const char *wanted);
// It waits for a lock of the database, and has not answered.
MUST_CHECK bool act_waits(struct letter *l, struct sql_session *s, const char *what);
bool act_answers(struct letter *l, struct sql_session *s, const char *what, const char *wanted);

// ---- the place (place.c) ----

// `empty`: only what an earlier drill of this prefix left is taken away.
MUST_CHECK bool place_make(struct drill *d, bool empty);
void place_take_away(struct drill *d);
// postgres.dsn leads to another server now: the drill and its pods go there.
MUST_CHECK bool place_meets_server(struct letter *l);
// The pods alone go to this server; what they had open is reset.
MUST_CHECK bool place_aim(struct drill *d, const char *host, const char *port);
bool drill_fail(struct drill *d, const char *format, ...) PRINTF_LIKE(2, 3); // returns false

// ---- the report (report.c) ----

struct report {
    struct letter *letters;
    size_t n;
    int passed, failed, not_applicable;
};
// Whether the files that were asked for can be written; before hours of work.
MUST_CHECK bool report_may(struct drill *d);
MUST_CHECK bool report_write(struct drill *d, const struct report *r);
// The line on standard output.
void report_summary(struct drill *d, const struct report *r);

// ---- letters ----

letter_fn letter_a, letter_b, letter_c, letter_d, letter_e, letter_f, letter_g, letter_h, letter_i,
    letter_j, letter_k, letter_l, letter_m, letter_n, letter_o;

// What several of them do on their way (letters_cancel.c).
MUST_CHECK bool cancel_by_record(struct letter *l, const char *task);
MUST_CHECK bool plan_of_one(struct letter *l, const char *task, const char *tool);
// The remote has executed this operation, and the ledger does not know.
MUST_CHECK bool reach_executed(struct letter *l, const char *operation);

#endif
