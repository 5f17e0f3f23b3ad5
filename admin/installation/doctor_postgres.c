// Checks of PostgreSQL: the server, the login, and the state that the pods have stored there.
#include "admin/installation/doctor_int.h"

#include <stdlib.h>

#include "admin/pod_config.h"
#include "admin/query_int.h"
#include "admin/retention.h"
#include "base/clock.h"
#include "db/migrate.h"
#include "fence/calls/admin.h"
#include "fence/calls/failover.h"

enum { MIN_VERSION = 140000, CLOCK_WARN_MS = 500 };

static const char pooler_fix[] =
    "set postgres.pooler = true, unless the pooler keeps one server connection for each session";

// A transaction pooler mixes up prepared statements, which looks like a wrong schema.
static const char *call_fix(const struct doctor *d, const char *otherwise)
{
    return d->undeclared_pooler ? pooler_fix : otherwise;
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

void check_postgres(struct doctor *d)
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
