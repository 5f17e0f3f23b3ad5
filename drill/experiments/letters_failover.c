// H: the primary is gone and its standby is promoted: in async mode without what was acknowledged
// last, in strict mode with all of it. Then the old primary comes back, as it was.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

enum { AUDIT_US = 60 * 1000 * 1000, AUDIT_LINES = 20 };

struct effect {
    char run[DRILL_ID];
    const char *task, *operation;
};

// One tool can be asked again under its key, of the other nobody can know.
struct failover {
    struct letter *l;
    bool strict;
    struct effect key, bare;
    char old_host[256], old_port[16];
    char held[DRILL_ID]; // by hand; strict only
};

static const char operation_of[] =
    "select status || ' ' || attempts from tool_operations where operation_id = '%s'";
static const char run_of_task[] =
    "select status || ' ' || epoch from agent_runs join worker_leases using (run_id) where "
    "task_id = '%s'";

static bool plan(struct letter *l, struct effect *e, const char *name, const char *tool)
{
    e->task = task_of(l, name);
    if (!plan_of_one(l, e->task, tool) || !run_of(l, e->task, e->run))
        return false;
    e->operation = arena_printf(l->drill->arena, "default/%s/pay/1", e->run);
    return reach(l, "an operation not yet dispatched", "prepared 0", 30, operation_of,
                 e->operation);
}

static bool execute(struct failover *f)
{
    struct letter *l = f->l;
    struct drill_pod *pod;
    if (!pod_up(l, &pod,
                (const char *const[]){"pool.enabled=false", "ingest.enabled=false",
                                      "relay.enabled=false", NULL}) ||
        !reach(l, "the tool call is executed and recorded", "succeeded 1", 30, operation_of,
               f->key.operation) ||
        !reach(l, "likewise for the other tool", "succeeded 1", 30, operation_of, f->bare.operation))
        return false;
    pod_kill(l, pod);
    return true;
}

// In strict mode nothing is acknowledged any more: a commit waits, and may have happened or not.
static bool write_without_answer(struct failover *f, struct sql_session *by_hand)
{
    struct letter *l = f->l;
    return sql_session_send(by_hand, act_commit(l, ACT_SAVE, f->held, "hand/1", 1, 1, 7)) &&
           reach(l, "a commit waits for the standby", "SyncRep", 30,
                 "select wait_event from pg_stat_activity where pid = %d",
                 sql_session_pid(by_hand));
}

static bool lose_the_primary(struct failover *f)
{
    struct letter *l = f->l;
    struct drill_pod *pod;
    struct sql_session *by_hand = NULL;
    const char *task = task_of(l, "held");
    bool cut = false;
    if (!pod_up(l, &pod, (const char *const[]){"dispatch.enabled=false", NULL}) ||
        !plan(l, &f->key, "key", "drill_key") || !plan(l, &f->bare, "bare", "drill_bare") ||
        !reach(l, "pending events", "0", 30, "select count(*) from outbox_events"))
        return false;
    pod_kill(l, pod);
    if (!f->strict)
        return letter_command(l, COMMAND_cut_standby, 0) && execute(f);
    if (execute(f) && pod_up(l, &pod, (const char *const[]){"pool.enabled=false", NULL}) &&
        submit(l, task, "drill", "", "{}") && run_of(l, task, f->held)) {
        pod_kill(l, pod);
        by_hand = act_session(l);
        cut = by_hand != NULL &&
              act(l, by_hand, "a worker acquires", act_acquire(l, f->held, "hand/1", 600000),
                  "acquired epoch 1") &&
              letter_command(l, COMMAND_cut_standby, 0) && write_without_answer(f, by_hand);
    }
    sql_session_close(by_hand);
    return cut;
}

static bool promote(struct failover *f)
{
    struct letter *l = f->l;
    struct drill *d = l->drill;
    int64_t timeline = ask_number(d, "select server_timeline()");
    snprintf(f->old_host, sizeof f->old_host, "%s", sql_session_host(d->admin));
    snprintf(f->old_port, sizeof f->old_port, "%s", sql_session_port(d->admin));
    l->only_once = true; // the second time there would be other servers
    if (!letter_command(l, COMMAND_fence_primary, 0) ||
        !letter_command(l, COMMAND_promote_standby, 0) || !place_meets_server(l))
        return false;
    if (ask_number(d, "select server_timeline()") <= timeline)
        return letter_unreached(l, "postgres.dsn does not reach a promoted server");
    if (f->strict) // as anybody must who looks at such a server before it has a standby again
        (void)ask(d, "set synchronous_commit = 'local'");
    return true;
}

static void remote_acted_once(struct failover *f, const char *when)
{
    struct letter *l = f->l;
    const struct effect *both[] = {&f->key, &f->bare};
    for (size_t i = 0; i < COUNT_OF(both); i++)
        letter_number(l, arena_printf(l->drill->arena, "executions of %s %s", both[i]->task, when),
                      1, remote_executed(l->drill->remote, both[i]->operation));
}

static void audit(struct failover *f);

// What goes on behind a closed gate, and what does not.
static bool closed(struct failover *f, struct drill_pod **ret_pod)
{
    struct letter *l = f->l;
    const char *fresh = task_of(l, "fresh");
    char run[DRILL_ID];
    if (f->strict) {
        must(l, "acknowledged write kept", "succeeded 1", 1, operation_of, f->key.operation);
        must(l, "likewise for the other tool", "succeeded 1", 1, operation_of, f->bare.operation);
        must(l, "the unacknowledged write is atomic", "t", 1,
             "select revision in (1, 2) from agent_runs where run_id = '%s'", f->held);
    } else if (!reach(l, "acknowledged write lost", "prepared 0", 1, operation_of,
                      f->key.operation) ||
               !reach(l, "likewise for the other tool", "prepared 0", 1, operation_of,
                      f->bare.operation)) {
        return false;
    }
    must(l, "the gate has closed itself", "false other_timeline", 1,
         "select open || ' ' || reason from gate_status()");
    struct sql_session *s = act_session(l);
    if (s == NULL)
        return false;
    act(l, s, "acquire while the gate is closed",
        act_acquire(l, f->bare.run, "eager/1", 60000), "gate_closed epoch 1");
    sql_session_close(s);
    if (!f->strict) // no record is read before it
        audit(f);
    *ret_pod = pod_start(l, (const char *const[]){NULL});
    if (*ret_pod == NULL || !submit_plain(l, "fresh", 1) ||
        !run_of(l, arena_printf(l->drill->arena, "%s0", fresh), run))
        return false;
    must(l, "a submission is stored and waits", "pending 0", 1, run_of_task,
         arena_printf(l->drill->arena, "%s0", fresh));
    remote_acted_once(f, "with the gate closed");
    return true;
}

// Nobody kept it away. The pod has seen the promoted server and does not speak to an older history.
static bool old_primary_returns(struct failover *f, struct drill_pod *pod)
{
    struct letter *l = f->l;
    struct drill *d = l->drill;
    const char *host = arena_printf(d->arena, "%s", sql_session_host(d->admin)),
               *port = arena_printf(d->arena, "%s", sql_session_port(d->admin));
    int64_t before = pod_logged(pod, "ingest.paused", NULL, NULL);
    if (!letter_command(l, COMMAND_return_primary, 0))
        return false;
    if (!place_aim(d, f->old_host, f->old_port))
        return letter_unreached(l, "cannot resolve host %s", f->old_host);
    bool sent = submit_plain(l, "astray", 1);
    pod_must_log(l, pod, "a pod refuses the old primary",
                 "ingest.paused", NULL, NULL, before);
    struct text dsn CLEANUP(text_free) = TEXT_EMPTY, error CLEANUP(text_free) = TEXT_EMPTY;
    struct sql_session *old = NULL;
    const struct sql_dsn_changes there = {.host = f->old_host, .port = f->old_port};
    if (!sql_dsn_change(d->dsn_admin, &there, &dsn, &error) ||
        !sql_session_open(dsn.p, "holdfast drill", &old, &error))
        return letter_unreached(l, "the old primary: %s", text_span(&error).p);
    act(l, old, "runs submitted since the failover, in the old primary",
        arena_printf(d->arena,
                     "select count(*) from %s.agent_runs where task_id like '%s-astray%%'",
                     d->schema, l->id),
        "0");
    sql_session_close(old);
    return place_aim(d, host, port) && sent &&
           must(l, "the same, in the promoted server", "1", 60,
                "select count(*) from agent_runs where task_id like '%s-astray%%'", l->id);
}

// What the audit found, for the report. Returns how many lines name this operation.
static int64_t found(struct letter *l, const char *log, const char *operation)
{
    char *line = NULL;
    size_t size = 0;
    int64_t naming = 0;
    ssize_t n;
    FILE *in = fopen(log, "r");
    for (int i = 0; in != NULL && (n = getline(&line, &size, in)) > 0; i++) {
        naming += strstr(line, operation) != NULL;
        if (i < AUDIT_LINES)
            letter_step(l, "audit: %.*s", (int)(n - (line[n - 1] == '\n')), line);
    }
    free(line);
    if (in != NULL)
        (void)fclose(in);
    return naming;
}

// holdfast failover audit, as an operator runs it.
static void audit(struct failover *f)
{
    struct letter *l = f->l;
    struct drill *d = l->drill;
    char login[80], how[64];
    struct text dsn CLEANUP(text_free) = TEXT_EMPTY, error CLEANUP(text_free) = TEXT_EMPTY;
    snprintf(login, sizeof login, "%soperator_login", d->role_prefix);
    const struct sql_dsn_changes as = {.user = login, .password = d->password};
    const char *log = arena_printf(d->arena, "%s/audit-%s.log", d->dir, l->id);
    if (!sql_dsn_change(d->dsn_admin, &as, &dsn, &error)) {
        (void)letter_unreached(l, "the audit's login: %s", text_span(&error).p);
        return;
    }
    const char *argv[2 * DRILL_MAX_SETS + 16] = {d->exe, "failover", "audit", "--json"};
    size_t n = 4;
    if (d->options->config_file != NULL) {
        argv[n++] = "--config";
        argv[n++] = d->options->config_file;
    }
    for (size_t i = 0; i < d->n_sets; i++) {
        argv[n++] = "--set";
        argv[n++] = d->sets[i];
    }
    argv[n++] = "--set";
    argv[n++] = arena_printf(d->arena, "postgres.dsn=%s", dsn.p);
    struct process p = {.name = "audit"};
    int64_t deadline = clock_deadline_us(AUDIT_US);
    if (!process_start(&p, argv, NULL, log)) {
        (void)letter_unreached(l, "the audit could not be started");
        return;
    }
    while (!process_ended(&p) && clock_mono_us() < deadline && drill_nap(d, 50 * CLOCK_MS)) {
    }
    process_stop(&p, SIGKILL, CLOCK_SECOND);
    letter_asserts(
        l, strcmp(process_how(&p, how, sizeof how), f->strict ? "exit code 0" : "exit code 1") == 0,
        "holdfast failover audit", f->strict ? "exit code 0: no fork" : "exit code 1: forks", how);
    // Of a tool without a key Kafka holds the claim.
    letter_number(l, "audit lines that name the payment with the lost claim", f->strict ? 0 : 1,
                  found(l, log, f->bare.operation));
}

static bool open_again(struct failover *f)
{
    struct letter *l = f->l;
    if (!letter_command(l, COMMAND_rejoin_standby, 0) || !place_meets_server(l))
        return false;
    if (f->strict)
        audit(f);
    must(l, "an operator opens the gate", "ok", 30,
         "select outcome from gate_open('holdfast drill', 'audited', p_pods_ended => true)");
    must(l, "delayed runs", "2", 60,
         "select count(*) from agent_runs where (task_id like '%s-fresh%%' or task_id like "
         "'%s-astray%%') and status = 'succeeded'",
         l->id, l->id);
    return letter_holds(l);
}

static void nothing_lost(struct failover *f)
{
    struct letter *l = f->l;
    must(l, "no epoch has jumped", "0", 1,
         "select count(*) from worker_leases join agent_runs using (run_id) where task_id like "
         "'%s-%%' and epoch > 1000000",
         l->id);
    struct sql_session *s = act_session(l);
    int64_t revision =
        ask_number(l->drill, "select revision from agent_runs where run_id = '%s'", f->held);
    if (s != NULL)
        act(l, s, "the worker that held a run finishes it",
            act_commit(l, ACT_SUCCEED, f->held, "hand/1", 1, revision, 0), "ok");
    sql_session_close(s);
}

// Asked again where a key makes that safe; else it stays unknown, whatever becomes of its run.
static void settled_by_rule(struct failover *f)
{
    struct letter *l = f->l;
    must(l, "the call with a key was resent", "succeeded 2", 60, operation_of,
         f->key.operation);
    must(l, "its run ends in an epoch after the failover", "t", 60,
         "select status = 'succeeded' and epoch > 1000000 from agent_runs join worker_leases using "
         "(run_id) where run_id = '%s'",
         f->key.run);
    int64_t epoch = remote_epoch(l->drill->remote, f->key.operation);
    letter_asserts(l, epoch > 1000000, "the last epoch that the tool saw is after the failover",
                   "above 1000000", arena_printf(l->drill->arena, "%lld", (long long)epoch));
    must(l, "the other call is unknown", "unknown 1", 30, operation_of, f->bare.operation);
    must(l, "both have lost_history evidence", "2", 5,
         "select count(distinct operation_id) from operation_evidence where kind = 'lost_history' "
         "and operation_id in ('%s', '%s')",
         f->key.operation, f->bare.operation);
    if (cancel_by_record(l, f->bare.task))
        must(l, "after a cancel the operation stays unknown", "cancelled unknown", 30,
             "select r.status || ' ' || o.status from agent_runs r join tool_operations o using "
             "(run_id) where run_id = '%s'",
             f->bare.run);
}

void letter_h(struct drill *d, struct letter *l)
{
    struct failover f = {.l = l, .strict = d->cfg->failover.mode == FAILOVER_STRICT};
    struct drill_pod *pod;
    if (!letter_may(l) || !lose_the_primary(&f) || !promote(&f) || !closed(&f, &pod) ||
        !old_primary_returns(&f, pod) || !open_again(&f))
        return;
    if (f.strict)
        nothing_lost(&f);
    else
        settled_by_rule(&f);
    remote_acted_once(&f, "at the end");
    settles(l);
}
