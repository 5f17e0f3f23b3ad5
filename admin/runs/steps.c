// The steps of an SDK run, read from its journal (sdk/worker-protocol.md).
#include "admin/repair_int.h"

#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

enum { STORY_ROWS = 200 };

struct listing {
    struct admin *admin;
    struct json_builder *b;
    struct span handler, name;
    struct json_node *items;
    size_t n;
    struct span unreadable; // why a row could not be decrypted
};

struct admin_reply admin_journal(struct admin *a, const struct json_value *query)
{
    struct admin_reply reply = admin_query(a, &query_journal, query);
    if (reply.error != NULL)
        return reply;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    const struct seal_scope none = {0};
    const struct json_limits limits = {.any_number = true};
    struct span why;
    struct json_error problem;
    CHECK(seal_document(seal, SEAL_ACT_SHOW, reply.json, &none, a->arena, &reply.json, &why) ==
          SEAL_OPENED);
    if (!json_parse(reply.json, &limits, a->arena, &reply.value, &problem))
        return admin_fail(a, OUTCOME_CHECK_FAILED, NULL, "the journal cannot be read: %s",
                          problem.detail.p);
    return reply;
}

// The journal holds values as JSON text. A step often returns what a tool did, so the masks of the
// tools apply too.
static void put_value(const struct listing *l, struct json_node *step, const char *key,
                      struct span json)
{
    const struct json_limits limits = {.any_number = true};
    const struct config *cfg = l->admin->cfg;
    struct arena *arena = l->admin->arena;
    const struct json_value *value = NULL;
    struct json_error problem;
    if (span_is_null(json)) {
        json_put_copy(l->b, step, key, NULL);
    } else if (json_parse(json, &limits, arena, &value, &problem)) {
        value = mask_tool_value(cfg, NULL, mask_run_value(cfg, l->handler, value, arena), arena);
        json_put_copy(l->b, step, key, value);
    } else { // it has U+0000 or a lone surrogate, or is nested too deeply, so masks cannot apply
        bool masked = mask_is_on(cfg, NULL);
        for (size_t i = 0; i < cfg->n_handlers; i++)
            masked |= cfg->handlers[i].masks.n > 0;
        json_put_copy(l->b, step, key, NULL);
        json_set(l->b, step, SPAN_LIT("raw"),
                 json_new_text(l->b, masked ? SPAN_LIT("[masked]") : json));
    }
}

static void add_entry(struct listing *l, const struct json_value *row,
                      const struct json_value *entry)
{
    struct span name = value_text(entry, "name"), type = value_text(entry, "type");
    bool retried = span_eq_text(type, "attempt");
    bool done = span_eq_text(type, "done") && span_eq_text(value_text(entry, "kind"), "step");
    if (!(retried || done) || span_is_null(name) ||
        !(span_is_null(l->name) || span_eq(name, l->name)))
        return;
    const struct json_value *error = json_get(entry, "error"), *ms = json_get(entry, "ms");
    const char *status = retried ? "attempt_failed" : error != NULL ? "failed" : "succeeded";
    int64_t failures = (int64_t)json_number(json_get(entry, "failures"));
    struct json_node *step = json_new_object(l->b);
    json_put_text(l->b, step, "name", name);
    json_put_text(l->b, step, "status", span_of(status));
    json_put_copy(l->b, step, "at", json_get(row, "at"));
    json_put_copy(l->b, step, "build", json_get(row, "build"));
    if (retried || ms != NULL) // earlier SDKs recorded neither with a result
        json_put_integer(l->b, step, "attempt", failures + done);
    else
        json_put_copy(l->b, step, "attempt", NULL);
    json_put_copy(l->b, step, "duration_ms", ms);
    put_value(l, step, "result", value_text(entry, "value"));
    put_value(l, step, "error", json_text(error));
    json_push(l->b, l->items, step);
    l->n++;
}

static void add_rows(struct listing *l, const struct json_value *journal)
{
    l->handler = value_text(journal, "handler");
    l->items = json_new_array(l->b);
    for (struct json_iter row = json_iter(json_get(journal, "rows")); json_next(&row);) {
        const struct json_value *entries = json_get(row.value, "entries");
        if (json_is(entries, JSON_STRING))
            l->unreadable = json_text(entries);
        for (struct json_iter it = json_iter(entries); json_next(&it);)
            add_entry(l, row.value, it.value);
    }
}

void admin_put_steps(struct admin *a, struct json_builder *b, struct json_node *run,
                     struct span run_id, int64_t *bytes_left)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "run", run_id);
    query = value_with_integer(a->arena, query, "rows", STORY_ROWS);
    struct admin_reply journal =
        admin_journal(a, value_with_integer(a->arena, query, "bytes", *bytes_left));
    if (journal.error != NULL) {
        json_set(b, run, SPAN_LIT("steps_error"), json_new_text(b, span_of(journal.error)));
        return;
    }
    *bytes_left -= (int64_t)journal.json.n;
    struct listing l = {.admin = a, .b = b};
    add_rows(&l, journal.value);
    json_set(b, run, SPAN_LIT("steps"), l.items);
    json_set(b, run, SPAN_LIT("steps_truncated"),
             json_new_copy(b, json_get(journal.value, "truncated")));
    json_set(b, run, SPAN_LIT("steps_error"), json_new_text(b, l.unreadable));
}

struct admin_reply admin_steps(struct admin *a, struct span tenant, const char *task_or_run,
                               struct span name)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "run", span_of(task_or_run));
    query = value_with_text(a->arena, query, "task", span_of(task_or_run));
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, query, "tenant", tenant));
    if (found.error != NULL)
        return found;
    struct span run_id = value_text(json_get(found.value, "run"), "run_id");
    if (span_is_null(run_id))
        return admin_fail(a, OUTCOME_MISSING, "check the spelling and the tenant",
                          "there is no task or run %s", task_or_run);
    struct admin_reply journal = admin_journal(a, value_with_text(a->arena, NULL, "run", run_id));
    if (journal.error != NULL)
        return journal;
    struct listing l = {.admin = a, .b = json_builder_new(a->arena), .name = name};
    add_rows(&l, journal.value);
    if (!span_is_null(l.unreadable))
        return admin_fail(a, OUTCOME_CHECK_FAILED,
                          "add the pods' [key.NAME] section to this configuration",
                          "the journal cannot be decrypted: %s", l.unreadable.p);
    if (l.n == 0 && !span_is_null(name))
        return admin_fail(a, OUTCOME_MISSING,
                          "a reused step is recorded in the run that executed it",
                          "run %s has executed no step \"%.*s\"", run_id.p, SPAN_ARG(name));
    struct json_node *result = json_new_object(l.b);
    json_put_text(l.b, result, "run_id", run_id);
    json_put_node(l.b, result, "items", l.items);
    json_put_copy(l.b, result, "truncated", json_get(journal.value, "truncated"));
    return admin_reply(OUTCOME_OK, l.b, result, SPAN_NULL);
}
