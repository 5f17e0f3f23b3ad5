// Connections and replies for operator requests.
#include "admin/admin_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "db/migrate.h"
#include "fence/reasons.h"

struct admin_reply admin_fail(struct admin *a, enum outcome outcome, const char *fix,
                              const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const char *error = arena_vprintf(a->arena, format, args);
    va_end(args);
    a->failure = (struct admin_reply){.outcome = outcome, .error = error, .fix = fix};
    return a->failure;
}

struct admin_reply admin_reply(enum outcome outcome, struct json_builder *b,
                               const struct json_node *root, struct span note)
{
    return (struct admin_reply){
        .outcome = outcome, .json = json_build(b, root), .value = json_seal(b, root), .note = note};
}

struct admin_reply admin_total(struct admin *a, size_t total)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_integer(b, o, "total", (int64_t)total);
    return admin_reply(OUTCOME_OK, b, o, SPAN_NULL);
}

void admin_emit(struct admin *a, struct json_builder *b, const struct json_node *item,
                struct span note)
{
    if (a->on_item != NULL)
        a->on_item(a->opaque, json_seal(b, item), note);
}

void admin_put_time(struct json_builder *b, struct json_node *o, const char *key, struct db_time t)
{
    char text[CLOCK_TEXT_SIZE];
    json_put_text(b, o, key, t.is_null ? SPAN_NULL : span_of(clock_format(t.us, text)));
}

struct db *session_db_new(const struct config *cfg, bool any_server)
{
    char *iface = migrate_iface(cfg->postgres.schema);
    struct db_options options = {
        .dsn = cfg->postgres.dsn,
        .dsn_file = cfg->postgres.dsn_file,
        .schema = cfg->postgres.schema,
        .iface = iface,
        .name = "holdfast cli",
        .connect_timeout_ms = cfg->postgres.connect_timeout_ms,
        .call_timeout_ms = cfg->postgres.call_timeout_ms,
        .pooler = cfg->postgres.pooler,
        .no_timeline = cfg->failover.mode == FAILOVER_STORAGE,
        .any_server = any_server,
    };
    struct db *db = db_new(&options);
    free(iface);
    return db;
}

void session_db_drop(struct db **db)
{
    if (*db != NULL)
        db_free(*db);
}

static const char *fix_of(enum outcome outcome)
{
    switch (outcome_class(outcome)) {
    case CLASS_BUG:
        return outcome == OUTCOME_DB_DRIFT ? "holdfast migrate; if the schema is already current, "
                                             "repair the object named in the error"
                                           : "check the login's role: pods need holdfast_worker, "
                                             "commands marked (operator) holdfast_operator, the "
                                             "others holdfast_viewer";
    case CLASS_UNKNOWN:
        return "check with holdfast show whether the request was applied before repeating it";
    case CLASS_RETRY:
        return "check postgres.dsn and that the server is up: holdfast doctor";
    case CLASS_DONE:
    case CLASS_REFUSED:
        break;
    }
    return "holdfast doctor";
}

static bool db_succeeded(struct admin *a, enum outcome outcome)
{
    const char *message = db_error(a->db)->message, *fix = db_error(a->db)->fix;
    if (outcome != OUTCOME_OK)
        admin_fail(a, outcome, fix != NULL ? fix : fix_of(outcome), "PostgreSQL: %s%s%s",
                   outcome_sentence(outcome), *message != '\0' ? ": " : "", message);
    return outcome == OUTCOME_OK;
}

static void report_timeout(struct admin *a, const struct db_call *call, enum outcome outcome)
{
    bool by_server = db_error(a->db)->sqlstate[0] != '\0';
    admin_fail(a, outcome,
               by_server ? "narrow the request, or raise the login's statement_timeout"
                         : "narrow the request, or raise postgres.call_timeout_ms; if small "
                           "requests time out too, run holdfast doctor",
               "PostgreSQL: the statement %s timed out, and changed nothing", call->name);
}

bool admin_is_connected(struct admin *a)
{
    if (a->db != NULL)
        db_close_if_broken(a->db);
    if (a->db != NULL && db_is_connected(a->db))
        return true;
    fence_close(a->lane); // the same restart will have broken it
    a->lane = NULL;
    return false;
}

bool admin_connect(struct admin *a)
{
    if (a->db == NULL)
        a->db = session_db_new(a->cfg, a->any_server);
    return db_is_connected(a->db) || db_succeeded(a, db_connect(a->db));
}

bool admin_call(struct admin *a, const struct db_call *call, const void *scalars,
                const struct db_group *groups, struct arena *arena, void *ret_rows, size_t *ret_n)
{
    if (!admin_connect(a))
        return false;
    struct seal *seal CLEANUP(seal_drop) = a->cfg->n_keys > 0 ? seal_new(a->cfg) : NULL;
    if (seal != NULL)
        reasons_seal(seal, call, &scalars, &groups, arena);
    size_t n = 1;
    enum outcome outcome =
        db_call(a->db, call, scalars, groups, arena, ret_rows, ret_n != NULL ? ret_n : &n);
    if (seal != NULL && outcome == OUTCOME_OK)
        reasons_open(seal, call, ret_rows, ret_n != NULL ? *ret_n : n, arena);
    if (outcome_class(outcome) == CLASS_RETRY && db_error(a->db)->timed_out) {
        report_timeout(a, call, outcome);
        return false;
    }
    return db_succeeded(a, outcome == OUTCOME_OK && n != 1 ? OUTCOME_DB_DRIFT : outcome);
}

struct server_row *admin_server_facts(struct admin *a)
{
    struct server_row *row;
    return admin_call(a, &read_server, NULL, NULL, a->arena, &row, NULL) ? row : NULL;
}

struct broker *admin_broker(struct admin *a)
{
    struct broker_error error;
    if (a->broker == NULL &&
        broker_open_config(a->cfg, NULL, NULL, &a->broker, &error) != BROKER_OK)
        admin_fail(a, OUTCOME_KAFKA_ERROR, "correct the kafka.* options", "Kafka: %s", error.text);
    return a->broker;
}

void admin_close(struct admin *a)
{
    session_db_drop(&a->db);
    fence_close(a->lane);
    broker_producer_close(a->producer);
    broker_close(a->broker);
    arena_free(a->arena);
}

bool session_claims_wait(const struct config *cfg)
{
    return cfg->relay.enabled && cfg->relay.mode == RELAY_EXACTLY_ONCE;
}

const char *session_failover_word(const struct config *cfg)
{
    switch (cfg->failover.mode) {
    case FAILOVER_STRICT:
        return "strict";
    case FAILOVER_STORAGE:
        return "storage";
    case FAILOVER_ASYNC:
        break;
    }
    return "async";
}
