// holdfast doctor: looks at everything a pod will need and says for each what is wrong and what to
// do about it.
//
// A check is one line; it never stops the others. "warn" is what works and will hurt one day;
// "fail" must be fixed.
#include "admin/admin_int.h"
#include "admin/durability.h"
#include "admin/pod_config.h"
#include "admin/programs.h"
#include "admin/query_int.h"
#include "admin/retention.h"
#include "base/shell.h"
#include "fence/calls/admin.h"
#include "fence/calls/failover.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "broker/health.h"
#include "broker/trial.h"
#include "db/migrate.h"
#include "fence/calls/ledger.h"
#include "fence/prefilter.h"
#include "fence/streams/trial.h"
#include "pool/handlers/library.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/ownership.h"
#include "pool/ingest/registry.h"
#include "schemas/messages/intent.h"

enum { KAFKA_MS = 10000, ADMIN_MS = 30000, READABLE_MARGIN_MS = 5000, MIN_VERSION = 140000 };
enum { CLOCK_WARN_MS = 500, MIN_RETENTION_MS = 7 * 86400000 };

enum verdict { VERDICT_OK, VERDICT_WARN, VERDICT_FAIL };
static const char *const verdict_words[] = {"ok", "warn", "fail"};

struct doctor {
    const struct config *cfg;
    struct admin *admin;
    struct arena *arena;
    struct json_builder *b;
    struct json_node *checks;
    size_t failed, warned;
    const char *kafka_error; // why the kafka.* options were refused
    int32_t shards;          // 0: the database did not say
    int64_t request_keep_ms;
    bool undeclared_pooler;
    bool relay_has_started; // since PostgreSQL did, so the pods can use transactions
    bool cannot_test_writes;
    enum verdict outage; // a warning by default: a failure could block the deploy that ends it
};

// `fix` NULL: nothing to do.
PRINTF_LIKE(5, 6)
static void found(struct doctor *d, enum verdict verdict, const char *check, const char *fix,
                  const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const char *says = arena_vprintf(d->arena, format, args);
    va_end(args);
    d->failed += verdict == VERDICT_FAIL;
    d->warned += verdict == VERDICT_WARN;
    struct json_node *o = json_new_object(d->b);
    json_put_text(d->b, o, "check", span_of(check));
    json_put_text(d->b, o, "result", span_of(verdict_words[verdict]));
    json_put_text(d->b, o, "says", span_of(says));
    json_put_text(d->b, o, "fix", span_of(fix));
    json_push(d->b, d->checks, o);
    admin_emit(d->admin, d->b, o, SPAN_NULL);
}

// `holds` or else the finding.
static void must(struct doctor *d, bool holds, enum verdict otherwise, const char *check,
                 const char *says_ok, const char *says_wrong, const char *fix)
{
    found(d, holds ? VERDICT_OK : otherwise, check, fix, "%s", holds ? says_ok : says_wrong);
}

static const char pooler_fix[] =
    "set postgres.pooler = true, unless the pooler keeps one server connection for each session";

// A transaction pooler mixes up prepared statements, which looks like a wrong schema.
static const char *call_fix(const struct doctor *d, const char *otherwise)
{
    return d->undeclared_pooler ? pooler_fix : otherwise;
}

// What hurts only outside development.
static enum verdict in_production(const struct doctor *d)
{
    return d->cfg->pod.development ? VERDICT_WARN : VERDICT_FAIL;
}

static void found_durability(struct doctor *d, const struct durability *durable)
{
    enum verdict verdict = durable->holds ? VERDICT_OK : in_production(d);
    found(d, durable->unknown ? VERDICT_WARN : verdict, durable->check, durable->fix, "%s",
          durable->says);
}

// The most PostgreSQL connections that a pod with this configuration keeps open.
static int64_t pod_max_connections(const struct config *cfg)
{
    int64_t n = *cfg->admin.listen != '\0' ? 1 : 0; // metrics
    n += cfg->failover.auto_open;
    if (cfg->pool.enabled || cfg->ingest.enabled || cfg->sweep.enabled)
        n += 4 + cfg->pool.enabled + cfg->ingest.enabled; // 4: heartbeat, sweep, two for commits
    if (cfg->dispatch.enabled && cfg->n_tools + cfg->n_workers > 0)
        n += 3; // claim, settle, reconcile
    struct config_route routes[CONFIG_ROUTES_MAX];
    int64_t routes_n = (int64_t)config_routes(cfg, routes);
    if (cfg->relay.enabled) // 1: renewal of shard leases
        n += cfg->relay.lanes + 1 + (routes_n < cfg->relay.lanes ? routes_n : cfg->relay.lanes);
    if (cfg->dispatch.enabled || cfg->relay.enabled)
        n += 1 + cfg->dispatch.completions; // 1: HTTP callbacks
    return n;
}

static void check_connections(struct doctor *d, const struct server_row *s)
{
    enum { RESERVED = 3 }; // the default of superuser_reserved_connections
    long long per_pod = pod_max_connections(d->cfg), limit = s->max_connections - RESERVED;
    if (per_pod == 0)
        return;
    bool by_login =
        !s->login_superuser && s->login_connection_limit >= 0 && s->login_connection_limit < limit;
    if (by_login)
        limit = s->login_connection_limit;
    bool starves = limit < per_pod && s->login_worker && !d->cfg->postgres.pooler;
    enum verdict too_few = starves ? VERDICT_FAIL : VERDICT_WARN;
    // A rolling restart needs room for a second pod.
    found(d, limit >= 2 * per_pod ? VERDICT_OK : too_few, "postgres.connections",
          "raise the limit, or use a transaction pooler with postgres.pooler = true",
          "a pod uses up to %lld connections; %s = %d is enough for %lld pod(s)", per_pod,
          by_login ? "the login's CONNECTION LIMIT" : "max_connections",
          by_login ? s->login_connection_limit : s->max_connections, limit / per_pod);
}

// Whether work would resume by itself, and without a loss, after the next failover.
static void check_unattended(struct doctor *d, const struct server_row *s)
{
    const char *mode = session_failover_word(d->cfg), *check = "failover.mode";
    bool async = span_eq_text(s->failover_mode, "async");
    if (d->cfg->failover.mode != FAILOVER_ASYNC && !span_eq_text(s->failover_mode, mode))
        found(d, VERDICT_WARN, check, arena_printf(d->arena, "holdfast failover mode %s", mode),
              "the configuration has %s, but the installation has %.*s", mode,
              SPAN_ARG(s->failover_mode));
    else if (!span_eq_text(s->failover_mode, "storage") && !d->cfg->failover.auto_open)
        found(d, d->cfg->pod.development ? VERDICT_OK : VERDICT_WARN, check,
              async ? "choose a lossless mode with holdfast failover mode; see "
                      "docs/operations/failover.md"
                    : "set failover.auto_open = true",
              "%.*s: after the next promotion, all work stops until an operator opens the gate",
              SPAN_ARG(s->failover_mode));
    else
        must(d, session_claims_wait(d->cfg), VERDICT_WARN, check,
             "work resumes by itself after a failover",
             "work does not wait for the comparison with Kafka, so lost writes can go unnoticed",
             "migrate and run with relay.enabled and relay.mode = exactly_once");
}

static void check_failover(struct doctor *d, const struct server_row *s)
{
    bool strict = span_eq_text(s->failover_mode, "strict");
    bool storage = span_eq_text(s->failover_mode, "storage");
    must(d, !strict || s->synchronous_standby_names.n > 0, VERDICT_FAIL, "postgres.standby",
         strict    ? "a synchronous standby is configured"
         : storage ? "storage mode: the service is declared to replicate synchronously"
                   : "async mode: acknowledged writes may be lost at a failover",
         "strict mode requires a synchronous standby, but none is configured",
         "set synchronous_standby_names");
    must(d, storage || *d->cfg->failover.fencing != '\0',
         d->cfg->pod.development ? VERDICT_OK : VERDICT_WARN, "failover.fencing", "declared",
         "not declared: the old primary must be fenced before a standby is promoted",
         "set up fencing and describe it in failover.fencing; holdfast cannot fence a server");
    check_unattended(d, s);
}

static void check_server(struct doctor *d, const struct server_row *s)
{
    must(d, s->version_num >= MIN_VERSION, VERDICT_FAIL, "postgres.version", "14 or later",
         "older than 14", "upgrade PostgreSQL");
    must(d, !s->in_recovery && !s->read_only, VERDICT_FAIL, "postgres.primary",
         "the writable primary", "the server is a standby or read-only; holdfast needs the primary",
         "point postgres.dsn at the primary (target_session_attrs=read-write)");
    check_connections(d, s);
    struct durability durable[DURABILITY_SERVER];
    durability_of_server(s, durable);
    for (size_t i = 0; i < COUNT_OF(durable); i++)
        found_durability(d, &durable[i]);
    check_failover(d, s);
    bool waits_for_relay = span_eq_text(s->gate_reason, "relay_unchecked") && !s->gate_open;
    d->relay_has_started = s->gate_open && session_claims_wait(d->cfg);
    if (waits_for_relay && d->cfg->relay.enabled && !session_claims_wait(d->cfg))
        found(d, VERDICT_FAIL, "gate", "run holdfast migrate again, with this relay.mode",
              "no work starts until a relay with relay.mode = exactly_once has run");
    else if (waits_for_relay)
        found(d, VERDICT_WARN, "gate",
              "start a pod with relay.enabled, or migrate with relay.enabled=false if you use no "
              "relay",
              "no work starts after a PostgreSQL restart until a relay has compared every shard "
              "with Kafka");
    else
        must(d, s->gate_open, VERDICT_FAIL, "gate", "open",
             arena_printf(d->arena, "closed: %.*s", SPAN_ARG(s->gate_reason)),
             "run holdfast gate status and follow docs/operations/failover.md");
}

static void check_login(struct doctor *d, const struct server_row *s)
{
    const char *login = arena_printf(d->arena, "%.*s", SPAN_ARG(s->login));
    must(d, !s->login_superuser, in_production(d), "login.superuser",
         arena_printf(d->arena, "%s is not a superuser", login),
         arena_printf(d->arena, "%s is a superuser and can write to the tables directly", login),
         "create a login IN ROLE holdfast_worker; see docs/operations/deployment.md");
    must(d, s->login_worker, VERDICT_WARN, "login.worker", "has the worker role",
         arena_printf(d->arena,
                      "%s lacks the worker role, so this does not show that a pod can run tasks",
                      login),
         arena_printf(d->arena,
                      "run doctor with the pods' login too, which must be in the role %sworker",
                      d->cfg->postgres.role_prefix));
    found(d, VERDICT_OK, "login.temp", NULL, "%s",
          s->login_can_make_temp ? "can create temporary tables, which holdfast's functions ignore"
                                 : "cannot create temporary tables");
    bool limits = s->lock_timeout_ms > 0 && s->statement_timeout_ms > 0 &&
                  s->idle_in_transaction_timeout_ms > 0 &&
                  s->client_connection_check_interval_ms > 0;
    must(d, limits, VERDICT_WARN, "login.limits", "timeouts are set",
         "lock_timeout, statement_timeout, idle_in_transaction_session_timeout or "
         "client_connection_check_interval is not "
         "set",
         "set them with ALTER ROLE; see docs/operations/deployment.md");
    must(d,
         d->cfg->lease.ttl_ms <= s->max_lease_ttl_ms &&
             d->cfg->dispatch.claim_ttl_ms <= s->max_claim_ttl_ms,
         VERDICT_FAIL, "ceilings",
         "lease.ttl_ms and dispatch.claim_ttl_ms are within the installation's limits",
         "lease.ttl_ms or dispatch.claim_ttl_ms exceeds the installation's limit, so every lease "
         "or claim would be refused",
         "lower the option, or raise max_lease_ttl_ms or max_claim_ttl_ms in the control table");
}

static void check_direct_writers(struct doctor *d, struct db *db)
{
    const char *check = "roles.direct_writes";
    struct direct_writers_row *row;
    size_t n;
    if (db_call(db, &direct_writers, NULL, NULL, d->arena, &row, &n) != OUTCOME_OK || n != 1) {
        found(d, VERDICT_WARN, check, call_fix(d, "holdfast migrate"), "cannot list the roles: %s",
              db_error(db)->message);
        return;
    }
    if (row->others.n > 0)
        found(d, VERDICT_WARN, check,
              "revoke their table privileges or memberships; see docs/operations/upgrading.md",
              "these roles can write to the tables and bypass fencing: %.*s",
              SPAN_ARG(row->others));
    else
        found(d, VERDICT_OK, check, NULL, "only administrators can write to the tables");
    if (row->administrators.n > 0)
        found(d, VERDICT_OK, "roles.administrators", NULL,
              "can bypass fencing, so no application should use them: %.*s",
              SPAN_ARG(row->administrators));
}

// The round trip bounds what can be said: the database read its clock somewhere inside it.
static void check_clock(struct doctor *d, const struct server_row *s, int64_t before_us,
                        int64_t after_us)
{
    int64_t off_us = 0;
    if (s->clock.us < before_us)
        off_us = s->clock.us - before_us;
    else if (s->clock.us > after_us)
        off_us = s->clock.us - after_us;
    long long off_ms = (long long)(off_us / CLOCK_MS);
    found(d, llabs(off_ms) > CLOCK_WARN_MS ? VERDICT_WARN : VERDICT_OK, "clock",
          "check NTP on both hosts; leases are safe because they use only the database clock",
          "the database's clock differs by %lld ms", off_ms);
}

static void check_schema(struct doctor *d)
{
    struct migrate_options options = {.dsn = d->cfg->postgres.dsn,
                                      .schema = d->cfg->postgres.schema,
                                      .role_prefix = d->cfg->postgres.role_prefix,
                                      .mode = session_failover_word(d->cfg),
                                      .claims_wait_for_relay = session_claims_wait(d->cfg),
                                      .shards = d->shards};
    struct text report CLEANUP(text_free) = TEXT_EMPTY;
    enum outcome outcome = migrate_check(&options, &report);
    size_t n = report.n > 0 && report.p[report.n - 1] == '\n' ? report.n - 1 : report.n;
    found(d, outcome == OUTCOME_OK ? VERDICT_OK : VERDICT_FAIL, "postgres.schema",
          "holdfast migrate", "%.*s", (int)n, report.p != NULL ? report.p : "");
}

// What is sealed with a key that is not declared here cannot be read by pods with this
// configuration.
static void check_keys(struct doctor *d, const struct json_value *keys)
{
    for (struct json_iter it = json_iter(keys); json_next(&it);) {
        const char *name = json_text(it.value).p;
        if (config_key(d->cfg, name) == NULL) {
            found(d, VERDICT_FAIL, "encryption",
                  arena_printf(d->arena, "add the [key.%s] section to this configuration", name),
                  "rows are encrypted with a key that is not declared here (%s)", name);
            return;
        }
    }
    bool on = d->cfg->encryption.write_key[0] != '\0';
    if (on || json_count(keys) > 0)
        must(
            d, on, VERDICT_WARN, "encryption",
            "enabled; the keys of a sample of runs are declared (holdfast rekey --count reads all)",
            "rows are encrypted, but new values are not",
            on ? NULL : "set encryption.write_key to encrypt new values");
}

// Writes slow down long before the identifiers run out, because PostgreSQL searches for a free one.
static void check_toast(struct doctor *d, const struct json_value *use)
{
    double percent = 100 * json_number(json_get(use, "values")) / UINT32_MAX;
    if (percent >= 25)
        found(
            d, VERDICT_WARN, "postgres.toast",
            "shorten retention, or store large payloads elsewhere; see docs/operations/scaling.md",
            "table %.*s may have used %.0f%% of PostgreSQL's identifiers for large values",
            SPAN_ARG(value_text(use, "table")), percent);
}

static void check_statistics(struct doctor *d)
{
    const struct json_value *reply = admin_query(d->admin, &query_refused_statistics, NULL).value;
    for (struct json_iter it = json_iter(json_get(reply, "refused")); json_next(&it);)
        found(d, VERDICT_WARN, "postgres.statistics",
              arena_printf(d->arena, "let the owner of holdfast's schema read %s",
                           value_text(it.value, "view").p),
              "%s, so %s", value_text(it.value, "error").p, value_text(it.value, "effect").p);
}

static void check_health(struct doctor *d)
{
    struct admin_reply health =
        admin_query(d->admin, &query_health, value_with_true(d->arena, NULL, "keys"));
    if (health.error != NULL) {
        found(d, VERDICT_WARN, "postgres.health", call_fix(d, health.fix), "%s", health.error);
        return;
    }
    if (!json_bool(json_get(health.value, "has_roles")))
        found(d, VERDICT_WARN, "roles.separate",
              "give this login to no application; see docs/operations/deployment.md",
              "installed without roles: the pods' login can write to the tables and bypass "
              "fencing, act as an operator and edit the audit log, and no login is read-only");
    check_keys(d, json_get(health.value, "keys"));
    check_toast(d, json_get(health.value, "toast"));
    const struct json_value *vacuum = json_get(health.value, "vacuum");
    must(d, !json_bool(json_get(vacuum, "held_back")), VERDICT_WARN, "postgres.vacuum",
         "not held back",
         arena_printf(
             d->arena,
             "held back for %.0f transactions by %.*s, which slows every run: %.0f s, "
             "%.0f dead rows",
             json_number(json_get(vacuum, "transactions")), SPAN_ARG(value_text(vacuum, "holder")),
             json_number(json_get(vacuum, "seconds")), json_number(json_get(vacuum, "dead_rows"))),
         "end that transaction or the standby's query, or drop the slot if it is unused");
    for (struct json_iter it = json_iter(json_get(health.value, "key_backlog")); json_next(&it);)
        if (json_number(json_get(it.value, "stopped_keys")) > 0)
            found(d, VERDICT_WARN, arena_printf(d->arena, "keys of %s", it.key.p),
                  "retry or skip the runs of holdfast list --stopped",
                  "%.0f stopped by a failed run", json_number(json_get(it.value, "stopped_keys")));
    for (struct json_iter it = json_iter(json_get(health.value, "throttled")); json_next(&it);)
        found(d, VERDICT_WARN,
              arena_printf(d->arena, "kafka.quota %s", value_text(it.value, "direction").p),
              "raise the quota of the pods' user or client ID", "%s",
              value_text(it.value, "message").p);
    for (struct json_iter it = json_iter(json_get(health.value, "outages")); json_next(&it);) {
        struct span name = value_text(it.value, "dependency");
        found(d, span_eq_text(name, "Redis") ? VERDICT_WARN : d->outage,
              arena_printf(d->arena, "outage %s", name.p),
              "see Failing dependencies in docs/operations/monitoring.md", "%s Last error: %s",
              value_text(it.value, "message").p, value_text(it.value, "detail").p);
    }
}

static void check_retention(struct doctor *d)
{
    struct admin_reply policy = admin_retention(d->admin);
    const char *keep = json_text(json_get(policy.value, "keep")).p;
    if (policy.error != NULL)
        found(d, VERDICT_WARN, "retention", call_fix(d, policy.fix), "cannot read the policy: %s",
              policy.error);
    else if (keep == NULL)
        found(d, VERDICT_WARN, "retention",
              "holdfast retention set 30d; see docs/operations/stored-data.md",
              "off: the database grows unless you run holdfast purge");
    else
        found(d, VERDICT_OK, "retention", NULL, "finished runs are deleted after %s%s", keep,
              json_count(json_get(policy.value, "rules")) > 0 ? ", unless a rule applies" : "");
    double lag = json_number(json_get(policy.value, "lag_seconds"));
    if (policy.error == NULL)
        must(d, lag <= 3600, VERDICT_WARN, "retention.lag", "the purge is less than an hour behind",
             arena_printf(d->arena, "the purge is %.0f hour(s) behind", lag / 3600),
             "see If the purge falls behind in docs/operations/stored-data.md");
}

static bool is_reported(const struct json_value *pods, struct span handler)
{
    for (struct json_iter pod = json_iter(pods); json_next(&pod);)
        for (struct json_iter h = json_iter(json_get(pod.value, "handlers")); json_next(&h);)
            if (span_eq(json_text(json_get(h.value, "name")), handler))
                return true;
    return false;
}

static void check_slots(struct doctor *d)
{
    struct admin_reply status =
        admin_query(d->admin, &query_status, value_with_true(d->arena, NULL, "brief"));
    if (status.error != NULL)
        return; // the other checks report what is wrong with the database
    for (struct json_iter h = json_iter(json_get(status.value, "handlers")); json_next(&h);) {
        struct span name = json_text(json_get(h.value, "name"));
        const char *check = arena_printf(d->arena, "handler %.*s", SPAN_ARG(name));
        double ready = json_number(json_get(h.value, "ready"));
        if (json_number(json_get(h.value, "slots")) > 0)
            continue;
        if (is_reported(json_get(status.value, "pods"), name))
            found(d, VERDICT_FAIL, check,
                  "see worker.ended and handler.cannot_start in the pods' logs",
                  "its program is not running, or not reachable, on any pod");
        else if (ready > 0 && json_number(json_get(h.value, "pods")) == 0)
            found(d, VERDICT_WARN, check, "start a pod that has this handler",
                  "%.0f runs are ready, but no pod has the handler", ready);
    }
}

static void check_source(struct doctor *d, const struct json_value *counts)
{
    const char *name = arena_printf(d->arena, "source.%s", json_text(json_get(counts, "name")).p);
    double read = json_number(json_get(counts, "read"));
    double selected = json_number(json_get(counts, "selected"));
    if (json_bool(json_get(counts, "waits_for_schema")))
        found(d, VERDICT_WARN, name, "see schema_registry.failed in the pods' logs",
              "a partition is paused until the registry returns a schema");
    else if (read > 0 && selected == 0)
        found(d, VERDICT_WARN, name,
              "check filter and filter_value, and whether an earlier source takes the events",
              "has read %.0f events since the pods started, and selected none", read);
    else if (json_number(json_get(counts, "unordered")) > 0)
        found(d, VERDICT_WARN, name, "make the producer use the value of key_by as the record key",
              "its handler is ordered or debounced, but its events are spread over partitions");
    else if (json_number(json_get(counts, "unconverted")) > 0)
        found(d, VERDICT_WARN, name, "set connect_types = all, or none if the task decodes them",
              "decimals arrive as base64, or times as numbers");
    else
        found(d, VERDICT_OK, name, NULL, "has selected %.0f of %.0f events", selected, read);
}

static void check_workflows(struct doctor *d, struct db *db)
{
    struct problem_row *rows;
    size_t n;
    if (db_call(db, &call_problems, NULL, NULL, d->arena, &rows, &n) != OUTCOME_OK)
        return; // the other checks report what is wrong with the database
    for (const struct problem_row *row = rows; row < rows + n; row++) {
        if (!span_eq_text(row->kind, "schedule"))
            found(d, VERDICT_FAIL, arena_printf(d->arena, "follow-up %.*s", SPAN_ARG(row->kind)),
                  "remove the cause, or cancel the run; it is tried again every 5 seconds",
                  "%lld failing, such as %.*s: %.*s", (long long)row->count, SPAN_ARG(row->name),
                  SPAN_ARG(row->error));
        else if (!span_is_null(row->error))
            found(d, VERDICT_FAIL,
                  arena_printf(d->arena, "schedule %.*s/%.*s", SPAN_ARG(row->tenant_id),
                               SPAN_ARG(row->name)),
                  "correct its declaration or use holdfast schedule set, or give the pods a "
                  "missing key",
                  "cannot fire: %.*s", SPAN_ARG(row->error));
    }
}

static void check_program(struct doctor *d, const char *section, const char *name,
                          const char *command)
{
    const char *missing = program_missing(shell_command(command, d->arena), d->arena);
    if (missing != NULL)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "%s.%s.command", section, name),
              "install the program or correct the command; run doctor where the pods run",
              "%s does not exist or is not executable", missing);
}

static void check_library(struct doctor *d, const struct config_handler *h)
{
    const char *error = library_check(h->library);
    if (error != NULL)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "handler.%s.library", h->name),
              "install the library or correct its path; run doctor where the pods run",
              "no pod can start: %s", error);
}

static void check_programs(struct doctor *d)
{
    const struct config *cfg = d->cfg;
    for (size_t i = 0; i < cfg->n_workers; i++)
        check_program(d, "worker", cfg->workers[i].name, cfg->workers[i].command);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        check_program(d, "handler", cfg->handlers[i].name, cfg->handlers[i].command);
    for (size_t i = 0; i < cfg->n_handlers && cfg->pool.enabled; i++)
        if (cfg->handlers[i].kind == HANDLER_PLUGIN)
            check_library(d, &cfg->handlers[i]);
    for (size_t i = 0; i < cfg->n_tools; i++)
        check_program(d, "tool", cfg->tools[i].name, cfg->tools[i].command);
}

static void check_postgres(struct doctor *d)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (!config_has(d->cfg, CONFIG_NEEDS_POSTGRES, &errors)) {
        found(d, VERDICT_FAIL, "postgres", "set postgres.dsn", "not configured");
        return;
    }
    struct db *db CLEANUP(session_db_drop) = session_db_new(d->cfg, true);
    enum outcome outcome = db_connect(db);
    if (outcome != OUTCOME_OK) {
        const char *fix = db_error(db)->fix;
        found(d, VERDICT_FAIL, "postgres.connect",
              fix != NULL ? fix : "start PostgreSQL, or correct postgres.dsn", "%s: %s",
              outcome_sentence(outcome), db_error(db)->message);
        return;
    }
    found(d, VERDICT_OK, "postgres.connect", NULL, "connected, version %d",
          db_identity(db)->version / 10000);
    d->undeclared_pooler = db_identity(db)->pooled && !d->cfg->postgres.pooler;
    if (d->undeclared_pooler)
        found(d, VERDICT_WARN, "postgres.pooler", pooler_fix, "connected through a pooler");
    // Only a warning, because the owner role may have them. If it does not, the next call fails.
    const char *wal_fix = NULL;
    if (d->cfg->failover.mode != FAILOVER_STORAGE && !db_identity(db)->in_recovery &&
        db_check_wal_functions(db) != OUTCOME_OK) {
        wal_fix = db_error(db)->fix;
        found(d, VERDICT_WARN, "postgres.wal_functions", wal_fix, "%s", db_error(db)->message);
    }
    check_schema(d);
    struct server_row *row;
    size_t n;
    int64_t before_us = clock_wall_us();
    outcome = db_call(db, &read_server, NULL, NULL, d->arena, &row, &n);
    if (outcome != OUTCOME_OK || n != 1) {
        const char *fix = "holdfast migrate, and grant one of the roles to this login";
        found(d, VERDICT_FAIL, "postgres.functions", call_fix(d, wal_fix != NULL ? wal_fix : fix),
              "%s: %s", outcome_sentence(outcome), db_error(db)->message);
        return;
    }
    d->shards = row->shards;
    d->request_keep_ms = row->request_keep_ms;
    check_clock(d, row, before_us, clock_wall_us());
    check_server(d, row);
    check_login(d, row);
    check_direct_writers(d, db);
    check_statistics(d);
    check_health(d);
    const struct json_value *status = NULL;
    const char *differing = pod_config_problem(db, d->arena, &status);
    must(d, differing == NULL, VERDICT_WARN, "pods.config", "the live pods agree", differing,
         "finish the deploy, or give every pod the same settings (docs/operations/upgrading.md)");
    for (struct json_iter it = json_iter(json_get(status, "outdated_pods")); json_next(&it);)
        found(d, VERDICT_FAIL, "pods.release", "stop or upgrade it (docs/operations/upgrading.md)",
              "pod %.*s is too old for the schema", SPAN_ARG(json_text(it.value)));
    for (struct json_iter it = json_iter(json_get(status, "undeclared")); json_next(&it);)
        found(d, VERDICT_WARN, "workers.undeclared",
              "correct the name, deploy the worker that has it, or remove the setting", "%.*s",
              SPAN_ARG(json_text(it.value)));
    for (struct json_iter it = json_iter(json_get(status, "sources")); json_next(&it);)
        check_source(d, it.value);
    for (struct json_iter it = json_iter(json_get(status, "paused_sources")); json_next(&it);)
        found(d, VERDICT_WARN, "sources.paused", "holdfast status explains the choice",
              "source %s needs %s, so its events wait in Kafka",
              json_text(json_get(it.value, "source")).p, json_text(json_get(it.value, "needs")).p);
    check_workflows(d, db);
    check_retention(d);
    check_slots(d);
}

// One key nobody else uses: whether it was won says whether Redis answers.
static void check_redis(struct doctor *d)
{
    if (*d->cfg->redis.url == '\0') {
        found(d, VERDICT_OK, "redis", NULL, "not configured: no streams, and no pre-filter");
        return;
    }
    struct prefilter *p;
    if (prefilter_open(d->cfg, &p) != OUTCOME_OK) {
        found(d, VERDICT_FAIL, "redis", "correct redis.url", "redis.url cannot be used");
        return;
    }
    struct prefilter_key key = {.run_id = uuid_v4(), .epoch = 1, .token = SPAN_LIT("doctor")};
    bool go;
    prefilter_take(p, &key, 1, &go);
    bool won = metric_read(METRIC_PREFILTER, LABELS("won")) > 0;
    prefilter_drop(p, &key, 1);
    prefilter_close(p);
    if (!won) {
        found(d, VERDICT_WARN, "redis", "start Redis, or correct redis.url",
              "no response; pods continue without Redis (redis.on_failure)");
        return;
    }
    const char *problem = stream_trial(d->cfg, d->arena);
    if (problem != NULL)
        found(d, VERDICT_WARN, "redis",
              "allow scripts and the read and write commands on the keys under redis.prefix, and "
              "check that Redis has free memory",
              "streams do not work, so chunks and log lines are lost: %s", problem);
    else
        found(d, VERDICT_OK, "redis", NULL, "connected");
}

// Events that Kafka would not remember having: the relay leaves them for a person to decide about.
static void check_held_back(struct doctor *d, const char *topic, int64_t retention_ms)
{
    if (retention_ms < 0 || d->shards <= 0)
        return;
    struct db *db CLEANUP(session_db_drop) = session_db_new(d->cfg, true);
    int64_t held_back = 0;
    if (db_connect(db) != OUTCOME_OK)
        return; // said before
    for (int32_t shard = 0; shard < d->shards; shard++) {
        const struct position_in in = {.shard = shard, .max_age_ms = DB_INT(retention_ms)};
        struct ledger_position *row;
        size_t n;
        if (db_call(db, &relay_position, &in, NULL, d->arena, &row, &n) == OUTCOME_OK && n == 1)
            held_back += row->held_back;
    }
    if (held_back > 0)
        found(d, VERDICT_FAIL, "relay.held_back",
              arena_printf(d->arena,
                           "raise retention.ms of %s above their age to have them published",
                           topic),
              "%lld events are older than the retention of the results topic and are not published",
              (long long)held_back);
}

// A group that is set back to the topic's beginning meets records whose answers are forgotten.
static void check_request_keep(struct doctor *d, const struct broker_topic_state *tasks)
{
    if (!tasks->reports_retention || d->shards <= 0 ||
        (tasks->retention_ms >= 0 && tasks->retention_ms <= d->request_keep_ms))
        return;
    found(d, VERDICT_WARN, "requests.keep",
          "lower retention.ms of the tasks topic, or raise request_keep_ms in the control table",
          "the tasks topic's retention exceeds request_keep_ms (%lld ms); older records are "
          "dead-lettered as too_old if read",
          (long long)d->request_keep_ms);
}

// A transaction that its coordinator has forgotten never ends, and nobody can read what follows it.
static void check_readable(struct doctor *d, struct broker *broker, const char *topic)
{
    struct broker_error error = {.text = ""};
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    int longest_ms = (int)d->cfg->relay.transaction_timeout_ms + READABLE_MARGIN_MS;
    if (broker_all_readable(broker, topic, longest_ms, &ends, &error) == BROKER_OK || !error.hidden)
        return; // not reachable: said before
    found(d, VERDICT_FAIL, arena_printf(d->arena, "topic %s", topic),
          arena_printf(d->arena,
                       "kafka-transactions.sh abort --topic %s --partition %d --start-offset %lld"
                       "; if the service refuses that, ask its operator",
                       topic, (int)error.hidden_partition, (long long)error.hidden_from),
          "partition %d: a hanging transaction blocks consumers at offset %lld. Aborting it on the "
          "results topic can lose events; see docs/operations/monitoring.md",
          (int)error.hidden_partition, (long long)error.hidden_from);
}

static void check_position(struct doctor *d, struct broker *broker, const char *group,
                           const char *topic)
{
    struct broker_group_position position;
    struct broker_error error;
    const char *check = arena_printf(d->arena, "offsets %s", topic);
    if (broker_group_position(broker, group, topic, KAFKA_MS, &position, &error) != BROKER_OK)
        found(d, VERDICT_WARN, check,
              "check that the topic exists, and grant DESCRIBE on the group",
              "cannot read the offsets of group %s: %s", group, error.text);
    else if (position.lost > 0)
        found(d, VERDICT_FAIL, check,
              "send the records again, and raise the topic's retention.ms or retention.bytes",
              "Kafka removed %lld records before group %s read them", (long long)position.lost,
              group);
    else if (position.maybe_lost > 0)
        found(d, VERDICT_WARN, check,
              "send again any records that were produced while no pod was running",
              "Kafka removed %lld records, and group %s has no offset to show that it read them",
              (long long)position.maybe_lost, group);
    else
        found(d, VERDICT_OK, check, NULL, "group %s is %lld records behind", group,
              (long long)position.lag);
}

static bool check_group(struct doctor *d, struct broker *broker, const char *group,
                        const char *topic)
{
    bool denied = broker_group_is_denied(broker, group, topic, KAFKA_MS);
    if (denied)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "group %s", group),
              "allow the login of the pods to READ the group",
              "Kafka denies this login the consumer group, so a pod cannot read %s", topic);
    return !denied;
}

// The pods commit no leader epochs, so they cannot notice that a partition was cut back.
static void check_source_election(struct doctor *d, struct broker *broker, const char *name)
{
    struct broker_topic topic = {.partitions = 1};
    struct broker_topic_state state;
    (void)snprintf(topic.name, sizeof topic.name, "%s", name);
    if (config_first_source(d->cfg, span_of(name)) != NULL &&
        broker_topics_check(broker, &topic, 1, KAFKA_MS, &state, NULL) == BROKER_OK &&
        state.unclean_election)
        found(d, VERDICT_WARN, arena_printf(d->arena, "election %s", name),
              "set unclean.leader.election.enable=false for the topic",
              "may elect an unclean leader, after which pods can skip events unnoticed");
}

static void check_positions(struct doctor *d, struct broker *broker, const char *completions)
{
    const char *topics[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(d->cfg, topics, d->arena);
    bool allowed = check_group(d, broker, d->cfg->ingest.group, topics[0]);
    for (size_t i = 0; allowed && i < n; i++)
        if (broker_topic_is_denied(broker, d->cfg->ingest.group, topics[i], KAFKA_MS))
            found(d, VERDICT_FAIL, arena_printf(d->arena, "topic access %s", topics[i]),
                  "allow the login of the pods to READ the topic",
                  "Kafka denies this login the topic, so a pod cannot read it");
        else
            check_position(d, broker, d->cfg->ingest.group, topics[i]);
    for (size_t i = 0; i < n; i++)
        check_source_election(d, broker, topics[i]);
    const char *group = arena_printf(d->arena, "%s-completions", d->cfg->dispatch.group);
    if (d->cfg->dispatch.completions && check_group(d, broker, group, completions))
        check_position(d, broker, group, completions);
}

static bool write_is_denied(struct doctor *d, struct broker *broker, const char *topic)
{
    struct broker_error error = {.text = ""};
    int timeout_ms = session_claims_wait(d->cfg) ? ADMIN_MS : KAFKA_MS; // may lack transactions
    enum broker_access access =
        d->cannot_test_writes
            ? BROKER_UNTESTED
            : broker_try_write_access(broker, d->cfg->topics.prefix, topic, timeout_ms, &error);
    if (access == BROKER_UNTESTED && !d->cannot_test_writes)
        found(d, VERDICT_WARN, "kafka.write_access",
              "check that the pods may WRITE their topics; see docs/operations/deployment.md",
              "cannot be tested without writing, because that needs a transaction: %s", error.text);
    d->cannot_test_writes = access == BROKER_UNTESTED;
    return access == BROKER_DENIED;
}

static void check_routes(struct doctor *d, struct broker *broker)
{
    struct config_route routes[CONFIG_ROUTES_MAX];
    for (size_t i = 0, n = config_routes(d->cfg, routes); i < n; i++) {
        struct broker_topic topic = {.partitions = 1};
        struct broker_topic_state state;
        struct broker_error error;
        memcpy(topic.name, routes[i].topic, sizeof topic.name);
        const char *check = arena_printf(d->arena, "publish %s", topic.name);
        if (broker_topics_check(broker, &topic, 1, ADMIN_MS, &state, &error) != BROKER_OK)
            found(d, VERDICT_FAIL, check, "grant the login DESCRIBE_CONFIGS", "%s", error.text);
        else if (!state.exists)
            found(d, VERDICT_FAIL, check, "create the topic, and allow READ and WRITE",
                  "the topic does not exist, or this login may not describe it");
        else if (write_is_denied(d, broker, topic.name))
            found(d, VERDICT_FAIL, check, "allow the login of the pods to READ and WRITE it",
                  "Kafka denies this login WRITE, so its messages wait in the outbox");
        else
            found(d, VERDICT_OK, check, NULL, "%d partitions", (int)state.partitions);
    }
}

static bool is_relays(const struct broker_topic *topic)
{
    return span_eq_text(span_of(topic->role), "relay") ||
           span_eq_text(span_of(topic->role), "results");
}

// Returns false if a write would fail.
static bool check_writable(struct doctor *d, struct broker *broker,
                           const struct broker_topic *topic, const struct broker_topic_state *s)
{
    if (s->in_sync < s->replication)
        found(d, s->in_sync < s->min_insync ? d->outage : VERDICT_WARN,
              arena_printf(d->arena, "replicas %s", topic->name), "restore the missing brokers",
              "a partition has %d of %d replicas in sync, and writes need %d", (int)s->in_sync,
              (int)s->replication, (int)s->min_insync);
    if (!s->exists || s->in_sync == 0 || s->in_sync < s->min_insync)
        return false;
    if (!broker_pods_write(d->cfg, topic))
        return true;
    const char *check = arena_printf(d->arena, "topic access %s", topic->name);
    if (write_is_denied(d, broker, topic->name)) {
        found(d, is_relays(topic) ? VERDICT_FAIL : d->outage, check,
              "allow the login of the pods to WRITE the topic",
              "Kafka denies this login WRITE, so calls, results or dead letters wait");
        return false;
    }
    if (is_relays(topic) && session_claims_wait(d->cfg) &&
        broker_topic_is_denied(broker, d->cfg->ingest.group, topic->name, KAFKA_MS))
        found(d, VERDICT_FAIL, check, "allow the login of the pods to READ the topic",
              "Kafka denies this login READ, so the relay cannot compare it with the database");
    return true;
}

// Opening a relay's own ID would fence it, so this has its own. `hint` may be NULL.
static bool try_transaction(struct doctor *d, struct broker *broker,
                            const struct broker_message *hint, enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    const char *check = "kafka.transactions", *prefix = d->cfg->topics.prefix;
    const char *id = arena_printf(d->arena, "%srelay-doctor", prefix);
    enum broker_result result = broker_try_transaction(
        broker, id, (int)d->cfg->relay.transaction_timeout_ms, hint, ADMIN_MS, &error);
    if (result == BROKER_OK || result == BROKER_FENCED) // by another doctor
        return true;
    d->cannot_test_writes = true;
    if (error.for_a_person) // an ACL may list the relays' IDs alone
        found(d, d->relay_has_started ? VERDICT_WARN : VERDICT_FAIL, check,
              arena_printf(d->arena,
                           "allow the pods to WRITE the transactional IDs that start with %srelay-",
                           prefix),
              "Kafka denies this login the transactional ID %s", id);
    else
        found(d, otherwise, check,
              "use brokers or a service tier with transactions, and a relay.transaction_timeout_ms "
              "that they allow; or set relay.mode = at_least_once and run holdfast migrate",
              "a transaction failed, so no task will run: %s", error.text);
    return false;
}

static void check_join(struct doctor *d, struct broker *broker, const char *topic,
                       enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    char *group CLEANUP(memory_drop) = broker_wakeups_group(d->cfg->topics.prefix);
    if (broker_try_join(broker, group, topic, ADMIN_MS, &error) == BROKER_OK)
        found(d, VERDICT_OK, "kafka.consumer", NULL, "can join a group");
    else if (error.for_a_person)
        found(d, VERDICT_WARN, "kafka.consumer",
              "allow the login of the pods to READ the group and the topic",
              "cannot read %s in group %s, so work is found only by polling: %s", topic, group,
              error.text);
    else
        found(d, otherwise, "kafka.consumer",
              "use a kafka.consumer.group.protocol and session.timeout.ms that the brokers allow",
              "cannot join group %s, so no task will run: %s", group, error.text);
}

// The only records that doctor writes are wake-ups for no run, which make a pod look for work.
static void check_clients(struct doctor *d, struct broker *broker, const char *wakeups,
                          bool writable, bool transactional, enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    const struct broker_message hint = {
        .topic = wakeups, .value = wakeup_encode(&(struct wakeup){uuid_v4(), 0}, d->arena)};
    if (writable && broker_try_produce(broker, &hint, ADMIN_MS, &error) != BROKER_OK) {
        found(d, otherwise, "kafka.producer",
              "allow IDEMPOTENT_WRITE on the cluster, and use a service tier with idempotent "
              "producers",
              "an idempotent producer cannot write to %s: %s", wakeups, error.text);
        writable = false;
    } else if (writable) {
        found(d, VERDICT_OK, "kafka.producer", NULL, "can write idempotently");
    }
    if (writable && transactional && try_transaction(d, broker, &hint, otherwise))
        found(d, VERDICT_OK, "kafka.transactions", NULL, "can commit");
    check_join(d, broker, wakeups, otherwise);
}

static void check_settings(struct doctor *d, const struct broker_topic *topic,
                           const struct broker_topic_state *s)
{
    struct durability durable = durability_of_topic(d->arena, topic->name, s);
    if (s->ok)
        found_durability(d, &durable);
    else
        found(d, VERDICT_FAIL, durable.check, "holdfast topics apply", "%s", s->detail);
    if (s->exists && topic->compact_only && !s->reports_cleanup)
        found(d, VERDICT_WARN, arena_printf(d->arena, "compaction %s", topic->name),
              "check in the service's console that the topic is compacted and never expires",
              "the broker does not report cleanup.policy");
    if (topic->only_copy && s->reports_retention && s->retention_ms >= 0 &&
        s->retention_ms < MIN_RETENTION_MS)
        found(d, VERDICT_WARN, arena_printf(d->arena, "retention %s", topic->name),
              "set the topic's retention.ms to 2592000000 (30 days)",
              "Kafka removes its records after %.1f hours, even if they are unread",
              (double)s->retention_ms / 3600000);
}

static void check_topics(struct doctor *d, struct broker *broker)
{
    struct broker_topic topics[BROKER_TOPICS_MAX];
    struct broker_topic_state states[BROKER_TOPICS_MAX];
    struct broker_error error;
    size_t n = broker_configured_topics(d->cfg, d->shards > 0 ? d->shards : 1, false, topics);
    if (broker_topics_check(broker, topics, n, ADMIN_MS, states, &error) != BROKER_OK) {
        found(d, VERDICT_FAIL, "kafka.topics", "grant DESCRIBE and DESCRIBE_CONFIGS", "%s",
              error.text);
        return;
    }
    bool writable[BROKER_TOPICS_MAX] = {false};
    enum verdict failure = VERDICT_FAIL;
    for (size_t i = 0; i < n; i++)
        if (states[i].exists &&
            (states[i].in_sync == 0 || states[i].in_sync < states[i].min_insync))
            failure = d->outage; // the missing brokers may be the cause
    bool transactional = session_claims_wait(d->cfg) && try_transaction(d, broker, NULL, failure);
    for (size_t i = 0; i < n; i++) {
        check_settings(d, &topics[i], &states[i]);
        writable[i] = check_writable(d, broker, &topics[i], &states[i]);
    }
    if (states[BROKER_WAKEUPS].exists)
        check_clients(d, broker, topics[BROKER_WAKEUPS].name, writable[BROKER_WAKEUPS],
                      transactional, failure);
    check_routes(d, broker);
    check_request_keep(d, &states[BROKER_TASKS]);
    if (states[BROKER_TASKS].exists)
        check_positions(d, broker, topics[BROKER_COMPLETIONS].name);
    if (states[BROKER_RELAY].exists && states[BROKER_RESULTS].exists) {
        check_readable(d, broker, topics[BROKER_RELAY].name);
        check_readable(d, broker, topics[BROKER_RESULTS].name);
    }
    if (session_claims_wait(d->cfg))
        check_held_back(d, topics[BROKER_RESULTS].name, states[BROKER_RESULTS].retention_ms);
}

static void check_registry(struct doctor *d)
{
    if (*d->cfg->schema_registry.url == '\0')
        return;
    const char *problem = registry_check(d->cfg, d->arena);
    must(d, problem == NULL, VERDICT_FAIL, "schema_registry", "connected", problem,
         "start the registry, or correct [schema_registry]");
}

static void check_overlap(struct doctor *d, struct broker *broker)
{
    enum { AGAIN_MS = 250 };
    const struct json_value *installation =
        d->shards > 0 ? admin_query(d->admin, &query_installation, NULL).value : NULL;
    if (installation == NULL)
        return; // the other checks report what is wrong with the database
    // A new cluster has no group coordinator for a moment after the first request for one.
    int64_t deadline = clock_deadline_us(KAFKA_MS * CLOCK_MS);
    struct broker_error error = {.text = ""};
    struct overlap overlap;
    enum broker_result result;
    for (;;) {
        result = ownership_check(broker, d->cfg, installation, false, d->arena, &overlap, &error);
        if (result != BROKER_RETRY || clock_mono_us() >= deadline)
            break;
        (void)poll(NULL, 0, AGAIN_MS);
    }
    if (result != BROKER_OK)
        found(d, VERDICT_WARN, "kafka.overlap_unknown",
              result == BROKER_RETRY ? "check Kafka; the pods of a new database wait for its answer"
                                     : OWNERSHIP_REFUSED_FIX,
              "cannot look for another installation: %s", error.text);
    bool is_new = json_bool(json_get(installation, "is_new"));
    if (overlap.problem != NULL)
        found(d, is_new ? VERDICT_FAIL : VERDICT_WARN, "kafka.overlap", overlap.fix, "%s; %s",
              overlap.problem,
              is_new ? "this database is new, so its pods wait"
                     : "after a takeover, this ends when the pods have started");
}

static void check_kafka(struct doctor *d)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (!config_has(d->cfg, CONFIG_NEEDS_KAFKA, &errors)) {
        found(d, VERDICT_FAIL, "kafka", "set kafka.bootstrap.servers", "not configured");
        return;
    }
    struct broker *broker = admin_broker(d->admin);
    struct broker_error error = {.text = ""};
    char cluster[128];
    if (broker == NULL) {
        d->kafka_error = d->admin->failure.error;
        found(d, VERDICT_FAIL, "kafka.properties", "correct the kafka.* options", "refused");
        return;
    }
    if (broker_cluster_id(broker, KAFKA_MS, cluster, sizeof cluster, &error) != BROKER_OK) {
        found(d, VERDICT_FAIL, "kafka.connect", "start Kafka, or correct kafka.bootstrap.servers",
              "%s", error.text);
        return;
    }
    if (broker_cluster_is_mock(cluster)) {
        found(d, in_production(d), "kafka.connect", "use a real Kafka",
              "the embedded mock broker delivers at least once and loses its records at exit");
        return; // it has no admin API to ask
    }
    found(d, VERDICT_OK, "kafka.connect", NULL, "cluster %s", cluster);
    struct span known = SPAN_NULL;
    if (d->shards > 0)
        known = value_text(admin_query(d->admin, &query_failover, NULL).value, "cluster");
    if (known.n > 0 && !span_eq_text(known, cluster))
        found(d, VERDICT_FAIL, "kafka.cluster",
              "correct kafka.bootstrap.servers, or accept the move with holdfast failover kafka",
              "the stored records came from cluster %s, so pods read none from this one", known.p);
    check_overlap(d, broker);
    check_topics(d, broker);
}

struct admin_reply admin_doctor(struct admin *a, bool fail_on_outage)
{
    struct doctor d = {
        .cfg = a->cfg, .admin = a, .arena = a->arena, .b = json_builder_new(a->arena)};
    d.outage = fail_on_outage ? VERDICT_FAIL : VERDICT_WARN;
    d.checks = json_new_array(d.b);
    check_postgres(&d);
    check_programs(&d);
    check_redis(&d);
    check_registry(&d);
    check_kafka(&d);
    struct json_node *root = json_new_object(d.b);
    json_put_integer(d.b, root, "failed", (int64_t)d.failed);
    json_put_integer(d.b, root, "warned", (int64_t)d.warned);
    json_put_node(d.b, root, "checks", d.checks);
    return admin_reply(d.failed == 0 ? OUTCOME_OK : OUTCOME_CHECK_FAILED, d.b, root,
                       span_of(d.kafka_error));
}
